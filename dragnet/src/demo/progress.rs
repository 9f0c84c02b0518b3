//! Waits for hunts and other slow work, and shows their progress.

use std::{fmt::Display, pin::pin, sync::mpsc::Receiver, time::Duration};

use anyhow::{Context as _, Result, bail};
use cli::render::{HuntBars, Out, Progress, Speed, plural};
use client::{Cluster, receipt::is_caught_up};
use futures::{StreamExt as _, future::LocalBoxFuture};
use protocol::v1;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

/// Time after which work other than a hunt gets its first progress line.
const FIRST_LINE_DELAY: Duration = Duration::from_secs(1);
/// Interval between progress lines.
const LINE_INTERVAL: Duration = Duration::from_secs(3);
const TICK: Duration = Duration::from_millis(250);
/// Timeout for one wait. Far longer than any demo step on a healthy machine.
const TIMEOUT: Duration = Duration::from_secs(1200);

/// Waits for `work`, and prints `status` periodically if that takes more than a moment.
pub(super) async fn during<T>(
    out: &mut Out,
    status: &dyn Display,
    mut work: LocalBoxFuture<'_, Result<T>>,
) -> Result<T> {
    let started = Instant::now();
    let mut tick = interval_at(started + FIRST_LINE_DELAY, LINE_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            result = &mut work => return result,
            _ = tick.tick() => print_line(out, started, status)?,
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

fn print_line(out: &mut Out, started: Instant, status: &dyn Display) -> Result<()> {
    out.line(format!("  [{:>3} s] {status}", started.elapsed().as_secs()))?;
    out.flush()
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
    let started = Instant::now();
    let mut view = View::new(out.has_bars());
    let mut watch = pin!(cluster.watch_hunts().changes());
    let mut tick = interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut hunts: Vec<v1::Hunt> = Vec::new();
    loop {
        tokio::select! {
            Some(update) = watch.next() => {
                hunts = update?;
                hunts.retain(&filter);
                if !hunts.is_empty() && done(&hunts) {
                    view.show(&hunts, started, out, true)?;
                    view.clear();
                    return Ok(hunts);
                }
            }
            _ = tick.tick() => view.show(&hunts, started, out, false)?,
        }
        for notice in notices.try_iter() {
            view.print(&format!("  ! {notice}"), out)?;
        }
        if started.elapsed() > TIMEOUT {
            view.clear();
            let left = hunts.iter().filter(|hunt| !is_caught_up(hunt)).count();
            bail!("{left} of {} have not caught up within {} s", plural(hunts.len() as u64, "hunt"), TIMEOUT.as_secs());
        }
    }
}

enum View {
    Bars(HuntBars),
    Lines { last: Option<Instant>, speed: Speed },
}

impl View {
    fn new(bars: bool) -> Self {
        if bars { Self::Bars(HuntBars::new()) } else { Self::Lines { last: None, speed: Speed::default() } }
    }

    fn show(&mut self, hunts: &[v1::Hunt], started: Instant, out: &mut Out, force: bool) -> Result<()> {
        if hunts.is_empty() {
            return Ok(());
        }
        let now = Instant::now();
        match self {
            Self::Bars(bars) => bars.update(hunts, now),
            Self::Lines { last, speed } => {
                let progress = Progress::sum(hunts);
                speed.sample_hunts(now, hunts);
                let due = last.is_none_or(|last| now.duration_since(last) >= LINE_INTERVAL);
                if !due && !force {
                    return Ok(());
                }
                *last = Some(now);
                let caught_up = hunts.iter().filter(|hunt| is_caught_up(hunt)).count();
                let hunts = plural(hunts.len() as u64, "hunt");
                let (amounts, speed) = (progress.amounts("results"), speed.text());
                print_line(out, started, &format!("{hunts}, {caught_up} caught up: {amounts}  {speed}"))?;
            }
        }
        Ok(())
    }

    fn print(&self, line: &str, out: &mut Out) -> Result<()> {
        if let Self::Bars(bars) = self {
            bars.hide();
        }
        out.line(line)?;
        out.flush()
    }

    fn clear(&self) {
        if let Self::Bars(bars) = self {
            bars.clear();
        }
    }
}
