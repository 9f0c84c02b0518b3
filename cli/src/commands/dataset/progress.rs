//! A progress bar on standard error. It is hidden with `--json` or without a terminal.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use dataset::build::BuildProgress;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::render::{bytes, count};

#[derive(Clone, Debug)]
pub(super) struct Bar {
    bar: ProgressBar,
    done: Arc<AtomicU64>,
}

impl Bar {
    pub(super) fn new(json: bool) -> Self {
        let target = if json { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr_with_hz(10) };
        let bar = ProgressBar::with_draw_target(Some(0), target);
        let style = ProgressStyle::with_template("{prefix:9} [{bar:30}] {percent:>3}%  {msg}");
        bar.set_style(style.expect("the template is a constant").progress_chars("=> "));
        Self { bar, done: Arc::default() }
    }

    pub(super) fn step(&self, step: BuildProgress) {
        let in_bytes = |done, total| format!("{} of {}", bytes(done), bytes(total));
        let (stage, done, total, text) = match step {
            BuildProgress::Download { done, total } => ("fetching", done, total, in_bytes(done, total)),
            BuildProgress::Read { done, total } => ("reading", done, total, in_bytes(done, total)),
            BuildProgress::Write { done, total } => {
                ("sorting", done, total, format!("{} of {} rows", count(done), count(total)))
            }
            BuildProgress::Hash { done, total } => ("hashing", done, total, in_bytes(done, total)),
            BuildProgress::Upload { done, total } => ("uploading", done, total, in_bytes(done, total)),
        };
        self.show(stage, done, total, text);
    }

    /// Advances the bar by `increment` bytes out of a total of `total`.
    pub(super) fn add(&self, stage: &'static str, increment: u64, total: u64) {
        let done = self.done.fetch_add(increment, Ordering::Relaxed) + increment;
        self.show(stage, done, total, format!("{} of {}", bytes(done), bytes(total)));
    }

    fn show(&self, stage: &'static str, done: u64, total: u64, text: String) {
        self.bar.set_prefix(stage);
        self.bar.set_length(total);
        self.bar.set_message(text);
        self.bar.set_position(done);
    }
}

/// Clears the bar when its last clone is dropped, including on errors.
impl Drop for Bar {
    fn drop(&mut self) {
        if Arc::strong_count(&self.done) == 1 {
            self.bar.finish_and_clear();
        }
    }
}
