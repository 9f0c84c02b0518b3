//! Waits for hunts and other slow work, and shows their progress.

use std::{fmt::Display, pin::pin, sync::mpsc::Receiver, time::Duration};

use anyhow::{Context as _, Result, bail};
use cli::render::{Out, Progress, Speed, StatusLine, plural};
use client::{Cluster, receipt::is_caught_up};
use futures::{StreamExt as _, future::LocalBoxFuture};
use protocol::v1;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// Interval between progress lines if the output is not a terminal. Most steps end before their first line.
const LINE_INTERVAL: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_millis(250);
/// Timeout for one wait. Far longer than any demo step on a healthy machine.
const TIMEOUT: Duration = Duration::from_secs(1200);

/// Waits for `work`, and shows `status` meanwhile.
pub(super) async fn during<T>(
    out: &mut Out,
    status: &dyn Display,
    mut work: LocalBoxFuture<'_, Result<T>>,
) -> Result<T> {
    let mut view = View::new();
    let mut tick = ticks();
    loop {
        tokio::select! {
            result = &mut work => return result,
            _ = tick.tick() => view.show(status, out)?,
        }
        if view.started.elapsed() > TIMEOUT {
            bail!("timed out after {} s: {status}", TIMEOUT.as_secs());
        }
    }
}

/// Like [`during`], for work that blocks its thread.
pub(super) async fn during_blocking<T: Send + 'static>(
    out: &mut Out,
    status: &dyn Display,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let task = tokio::task::spawn_blocking(work);
    during(out, status, Box::pin(async { task.await.context("a background task failed")? })).await
}

/// Shows the progress of the hunts that match `filter` until the callback `done` returns true. Returns the final state
/// of those hunts.
pub(super) async fn follow(
    cluster: &Cluster,
    out: &mut Out,
    notices: &Receiver<String>,
    filter: impl Fn(&v1::Hunt) -> bool,
    done: impl Fn(&[v1::Hunt]) -> bool,
) -> Result<Vec<v1::Hunt>> {
    let mut view = View::new();
    let mut speed = Speed::default();
    let mut watch = pin!(cluster.watch_hunts().changes());
    let mut tick = ticks();
    let mut hunts: Vec<v1::Hunt> = Vec::new();
    loop {
        tokio::select! {
            Some(update) = watch.next() => {
                hunts = update?;
                hunts.retain(&filter);
                if !hunts.is_empty() && done(&hunts) {
                    return Ok(hunts);
                }
            }
            _ = tick.tick() => {
                if !hunts.is_empty() {
                    speed.sample_hunts(Instant::now(), &hunts);
                    view.show(&describe(&hunts, &speed), out)?;
                }
            }
        }
        for notice in notices.try_iter() {
            view.print(&format!("  ! {notice}"), out)?;
        }
        if view.started.elapsed() > TIMEOUT {
            let left = hunts.iter().filter(|hunt| !is_caught_up(hunt)).count();
            bail!("{left} of {} have not caught up within {} s", plural(hunts.len() as u64, "hunt"), TIMEOUT.as_secs());
        }
    }
}

fn describe(hunts: &[v1::Hunt], speed: &Speed) -> String {
    format!("scanning: {}  {}", Progress::sum(hunts).amounts("results"), speed.text())
}

fn ticks() -> Interval {
    let mut ticks = interval_at(Instant::now() + TICK, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// The progress of one wait. A terminal shows it in a single line, which disappears at the end.
struct View {
    started: Instant,
    last_printed: Instant,
    status_line: Option<StatusLine>,
}

impl View {
    fn new() -> Self {
        let now = Instant::now();
        Self { started: now, last_printed: now, status_line: None }
    }

    fn show(&mut self, status: &dyn Display, out: &mut Out) -> Result<()> {
        let text = format!("[{:>3} s] {status}", self.started.elapsed().as_secs());
        if out.has_bars() {
            self.status_line.get_or_insert_with(StatusLine::new).update(text);
        } else if self.last_printed.elapsed() >= LINE_INTERVAL {
            self.print(&format!("  {text}"), out)?;
        }
        Ok(())
    }

    /// Prints a line that stays.
    fn print(&mut self, line: &str, out: &mut Out) -> Result<()> {
        self.status_line = None;
        self.last_printed = Instant::now();
        out.line(line)?;
        out.flush()
    }
}
