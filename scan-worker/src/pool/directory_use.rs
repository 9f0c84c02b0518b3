//! Times a scanner thread while it has files of a directory open.
//!
//! Opening, checking and closing those files can block, and so can their scanner and their hasher. A thread therefore has
//! files of only one such task at a time, and a hang affects only the job that caused it.

use std::{collections::BTreeSet, io::IoSliceMut, num::NonZeroU64, sync::Arc, time::Duration};

use rustix::{
    fs::{Advice, fadvise},
    io::{ReadWriteFlags, preadv2},
};
use scanner::{
    driver::{Driver, ScanInput},
    wire::{MAX_BYTES_PER_BATCH, RuleFailure, ScanOutcome},
};
use tokio::time::Instant;
use types::{ArchiveProblem, Exception, FileOrdinal};

use super::{Task, scanners::InFlight, threads::Seat};
use crate::stall::{Call, Entered};

/// Minimum time for which a scanner must be seen blocked before its file's timeout is attributed to the storage.
const MIN_BLOCKED: Duration = Duration::from_millis(500);

/// A scanner thread's use of a task's directory. Drop it after the last file has been closed.
pub(super) struct DirectoryUse {
    pub(super) task: Arc<Task>,
    seat: Arc<Seat>,
    call: Call,
    _entered: Entered,
    blocked_since: Option<Instant>,
    /// The files on which the scanner has waited for the storage.
    delayed: BTreeSet<FileOrdinal>,
}

impl DirectoryUse {
    /// Starts timing the current thread. Returns `None` unless the task reads a directory for a job.
    pub(super) fn start(task: &Arc<Task>, seat: &Arc<Seat>) -> Option<Self> {
        let call = Call::start(task.directory_activity()?);
        seat.set_call(Some(call.clone()));
        let task = Arc::clone(task);
        let seat = Arc::clone(seat);
        Some(Self { task, seat, _entered: call.enter(), call, blocked_since: None, delayed: BTreeSet::new() })
    }

    /// Records a step, unless the scanner waits for the storage.
    pub(super) fn check(&mut self, driver: &mut Driver<InFlight>) {
        if !driver.check_blocked() {
            self.task.files.set_accessed(None);
            self.blocked_since = None;
            return self.call.heartbeat().beat();
        }
        let blocked_for = self.blocked_since.get_or_insert_with(Instant::now).elapsed();
        if let Some(InFlight { file, .. }) = driver.current_file() {
            self.task.files.set_accessed(Some(*file));
            if blocked_for >= MIN_BLOCKED {
                self.delayed.insert(*file);
            }
        }
    }

    /// Starts the same readahead as [`Driver::scan`], which then has nothing left to wait for. Readahead blocks on some
    /// FUSE mounts, and the driver does not reveal on which file.
    pub(super) fn read_ahead(&self, batch: &[ScanInput<InFlight>]) {
        let files = &self.task.files;
        let begin = |file: FileOrdinal| {
            files.set_accessed(Some(file));
            self.call.heartbeat().beat();
        };
        let is_cached = |input: &ScanInput<InFlight>| {
            begin(input.context.file);
            let last_byte = input.size.saturating_sub(1);
            preadv2(&*input.file, &mut [IoSliceMut::new(&mut [0])], last_byte, ReadWriteFlags::NOWAIT) == Ok(1)
        };
        if !batch.last().is_some_and(is_cached) {
            for input in batch {
                if let Some(length) = NonZeroU64::new(input.size.min(MAX_BYTES_PER_BATCH)) {
                    begin(input.context.file);
                    let _ = fadvise(&*input.file, 0, Some(length), Advice::WillNeed); // only a hint
                }
            }
        }
        files.set_accessed(None);
    }

    pub(super) fn is_scanner_blocked(&self) -> bool {
        self.blocked_since.is_some()
    }

    pub(super) fn was_delayed(&self, file: FileOrdinal) -> bool {
        self.delayed.contains(&file)
    }
}

impl Drop for DirectoryUse {
    fn drop(&mut self) {
        self.seat.set_call(None);
    }
}

/// Returns whether waiting for the storage can explain why a scan is incomplete.
pub(super) fn may_be_caused_by_storage(outcome: &ScanOutcome) -> bool {
    match outcome {
        ScanOutcome::TimedOut | ScanOutcome::Unreadable => true,
        ScanOutcome::Scanned { rule_failures, unpacked, .. } => {
            let mut problems = unpacked.iter().flat_map(|unpacked| &unpacked.report.problems);
            rule_failures.iter().any(|RuleFailure { exception, .. }| *exception == Exception::TimedOut)
                || problems.any(|part| matches!(part.problem, ArchiveProblem::TimeLimit | ArchiveProblem::ScanFailed))
        }
        ScanOutcome::Skipped { .. } | ScanOutcome::Failed { .. } => false,
    }
}
