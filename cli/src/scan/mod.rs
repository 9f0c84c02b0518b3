//! Scans local files without a cluster, using one sandboxed scanner process per core.
//!
//! ```text
//!  files ──► Queue ──► Slot (thread) ──fds──► scanner process (this executable in scanner mode)
//!                        └── Answer ──► bounded reordering into file order ──► the command
//! ```
//!
//! A file that crashes or hangs a scanner gets no result, and the scan continues. As in the scan worker, `supervision`
//! decides which file is at fault.

mod queue;
mod reorder;
mod slot;
mod walk;

pub use slot::{FileReport, Outcome, ScanFailure, ScanPlan};
pub use walk::{ListedFile, SkipReason, Walk};

use std::{
    sync::mpsc::{RecvTimeoutError, sync_channel},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use scanner::{Launcher, Sandbox, wire::Settings};
use tokio::time::Instant;

use crate::signals::Interrupted;

use queue::Queue;
use reorder::ReorderBuffer;
use slot::{Slot, SlotEvent};

/// Capacity of the result channel. Slots block when it is full.
const RESULT_CHANNEL_CAPACITY: usize = 256;
/// Interval at which the callback runs while there are no new results.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// The totals of the files listed so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListingTotals {
    pub files: u64,
    pub bytes: u64,
    /// True once the listing is complete.
    pub is_complete: bool,
}

/// The error for rules that the scanners cannot compile.
#[derive(Debug)]
pub struct RulesFailed(pub String);

impl std::fmt::Display for RulesFailed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for RulesFailed {}

/// Returns the number of cores available to this process.
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Scans all files that `list` produces and passes each result to `each`. While idle, periodically calls `each` with
/// `None`.
///
/// `list` receives a callback that queues a file and returns whether to continue. Returns the signal that interrupted
/// the scan, if any. Fails if `each` fails or the scanners cannot run. No thread or process outlives the call.
pub fn scan(
    plan: &ScanPlan,
    list: impl FnOnce(&mut dyn FnMut(ListedFile) -> bool) + Send,
    mut each: impl FnMut(Option<FileReport>, ListingTotals) -> Result<()>,
) -> Result<Option<Interrupted>> {
    // Each scanner has up to 2 batches of files open, so a few scanners can exceed a typical default limit.
    service::process::raise_file_limit();
    let queue = Queue::new(plan.scanners);
    let (sender, events) = sync_channel(RESULT_CHANNEL_CAPACITY);
    thread::scope(|scope| {
        let events = events; // dropped before the threads are joined, so that none blocks on sending
        // Wake all waiting threads on every exit path.
        let stop = queue.stop_on_drop();
        scope.spawn(|| {
            list(&mut |file| queue.put(file));
            queue.close();
        });
        for number in 0..plan.scanners {
            let slot = Slot::new(plan, &queue, sender.clone());
            let thread = thread::Builder::new().name(format!("slot-{number}"));
            thread.spawn_scoped(scope, move || slot.run()).context("failed to start a thread for a scanner")?;
        }
        drop(sender);
        let mut order = ReorderBuffer::default();
        let (mut interrupted, mut last_poll) = (None, Instant::now());
        loop {
            // On a signal, stop the slots and drain the results that they have already sent.
            if last_poll.elapsed() >= TICK_INTERVAL {
                last_poll = Instant::now();
                if let Some(signal) = plan.interrupt.as_ref().and_then(|interrupt| interrupt.try_recv()) {
                    interrupted = Some(signal);
                    queue.stop();
                }
            }
            match events.recv_timeout(TICK_INTERVAL) {
                Ok(SlotEvent::FileReport(report)) => {
                    order.put(report);
                    while let Some(report) = order.take() {
                        each(Some(report), queue.listed())?;
                    }
                }
                Ok(SlotEvent::RulesFailed(message)) => return Err(RulesFailed(message).into()),
                Ok(SlotEvent::NoScanner(reason)) => bail!("scanners do not work here: {reason}"),
                Err(RecvTimeoutError::Timeout) => each(None, queue.listed())?,
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        for report in order.into_remaining() {
            each(Some(report), queue.listed())?;
        }
        drop(stop);
        Ok(interrupted)
    })
}

/// Returns a launcher that starts this executable as a scanner.
///
/// Sets no memory limit beyond the inherited one, so that any ruleset that works with `yara` works here.
pub fn launcher(file_timeout: Duration, settings: Settings, prefilter: bool) -> Launcher {
    Launcher {
        // This path stays valid if the executable file is replaced.
        executable: "/proc/self/exe".into(),
        name: "dragnet",
        sandbox: Sandbox { memory_limit_bytes: u64::MAX },
        file_timeout,
        settings,
        prefilter,
    }
}
