//! Progress bars for hunts and local scans, and a status line for other work.

use std::collections::BTreeMap;

use client::datasets::DatasetCheck;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use protocol::v1;
use tokio::time::Instant;

use super::{Progress, Speed, plural};

/// Maximum number of per-hunt bars, to fit a small terminal. The total bar still covers all hunts.
const MAX_BARS: usize = 16;

/// One progress bar per running hunt, plus a total. Callers print plain lines instead if there is no terminal.
#[derive(Debug)]
pub struct HuntBars {
    screen: MultiProgress,
    bars: BTreeMap<String, Bar>,
    total: Bar,
}

#[derive(Debug)]
struct Bar {
    bar: ProgressBar,
    speed: Speed,
}

impl HuntBars {
    pub fn new() -> Self {
        let screen = MultiProgress::with_draw_target(ProgressDrawTarget::stdout_with_hz(10));
        let total = Bar { bar: screen.add(bar()), speed: Speed::default() };
        Self { screen, bars: BTreeMap::new(), total }
    }

    /// Redraws the bar of each running hunt and the total bar.
    pub fn update(&mut self, hunts: &[v1::Hunt], now: Instant) {
        let running: Vec<_> = hunts.iter().filter(|hunt| hunt.state() == v1::HuntState::Running).collect();
        let shown = &running[..running.len().min(MAX_BARS)];
        let labels: BTreeMap<String, &v1::Hunt> = shown.iter().map(|hunt| (label(hunt), *hunt)).collect();
        self.bars.retain(|label, bar| {
            let keep = labels.contains_key(label);
            if !keep {
                bar.bar.finish_and_clear();
                self.screen.remove(&bar.bar);
            }
            keep
        });
        let width = labels.keys().map(|label| label.chars().count()).max().unwrap_or(0).max(12);
        for (label, hunt) in &labels {
            let entry = self.bars.entry(label.clone()).or_insert_with(|| {
                let bar = self.screen.insert_before(&self.total.bar, bar());
                Bar { bar, speed: Speed::default() }
            });
            let mut note = match hunt.outcomes.unwrap_or_default().matched {
                0 => String::new(),
                matched => format!("  {} matched", super::count(matched)),
            };
            let unchecked = DatasetCheck::from_hunt(hunt).unchecked_files;
            if unchecked > 0 {
                note += &format!("  {} unchecked", super::count(unchecked));
            }
            entry.speed.sample_hunts(now, std::slice::from_ref(*hunt));
            entry.show(&format!("{label:width$}"), &Progress::from_hunt(hunt), "files", &note);
        }
        let total_label = format!("{:width$}", plural(hunts.len() as u64, "hunt"));
        let note = format!("  {} caught up", hunts.len() - running.len());
        self.total.speed.sample_hunts(now, hunts);
        self.total.show(&total_label, &Progress::sum(hunts), "results", &note);
    }

    /// Removes the bars. Printed lines remain.
    pub fn clear(&self) {
        for bar in self.bars.values().chain([&self.total]) {
            bar.bar.finish_and_clear();
        }
    }

    /// Hides the bars until the next update, so that lines can be printed.
    pub fn hide(&self) {
        // Fails only if the terminal is closed.
        let _ = self.screen.clear();
    }
}

/// Clears the bars, including on errors.
impl Drop for HuntBars {
    fn drop(&mut self) {
        self.clear();
    }
}

impl Default for HuntBars {
    fn default() -> Self {
        Self::new()
    }
}

/// The progress bar of `dragnet scan`.
#[derive(Debug)]
pub struct ScanBar {
    screen: MultiProgress,
    bar: Bar,
}

impl ScanBar {
    pub fn new() -> Self {
        let screen = MultiProgress::with_draw_target(ProgressDrawTarget::stdout_with_hz(10));
        let bar = Bar { bar: screen.add(bar()), speed: Speed::default() };
        Self { screen, bar }
    }

    pub fn update(&mut self, progress: &Progress, matched: u64, now: Instant) {
        let note = if matched == 0 { String::new() } else { format!("  {} matched", super::count(matched)) };
        self.bar.speed.sample(now, progress);
        self.bar.show("scan", progress, "files", &note);
    }

    /// Hides the bar until the next update, so that lines can be printed.
    pub fn hide(&self) {
        // Fails only if the terminal is closed.
        let _ = self.screen.clear();
    }
}

impl Default for ScanBar {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for ScanBar {
    fn drop(&mut self) {
        self.bar.bar.finish_and_clear();
    }
}

/// A line of text that is redrawn in place, and removed when it is dropped.
#[derive(Debug)]
pub struct StatusLine(ProgressBar);

impl StatusLine {
    pub fn new() -> Self {
        let style = ProgressStyle::with_template("  {wide_msg}").expect("the template is a constant");
        Self(ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout_with_hz(10)).with_style(style))
    }

    pub fn update(&self, text: String) {
        self.0.set_message(text);
    }
}

impl Default for StatusLine {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

impl Bar {
    fn show(&self, label: &str, progress: &Progress, noun: &str, note: &str) {
        self.bar.set_position(progress.per_mille());
        self.bar.set_prefix(label.to_owned());
        self.bar.set_message(format!("{}  {}{note}", progress.amounts(noun), self.speed.text()));
        self.bar.tick();
    }
}

fn bar() -> ProgressBar {
    let style = ProgressStyle::with_template("  {prefix} {bar:20} {wide_msg}").expect("the template is a constant");
    ProgressBar::new(1000).with_style(style.progress_chars("━╸─"))
}

fn label(hunt: &v1::Hunt) -> String {
    let name = |key: &Option<v1::Key>| key.as_ref().map_or(String::new(), |key| key.name.clone());
    format!("{} in {}", name(&hunt.ruleset), name(&hunt.corpus))
}
