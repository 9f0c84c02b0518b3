//! The bounded queue of files between the directory walk and the threads that drive the scanners.

use std::{
    collections::VecDeque,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
};

use scanner::wire::{MAX_BYTES_PER_BATCH, MAX_FILES_PER_BATCH};
use types::Lock as _;

use crate::{ListedFile, ListingTotals};

/// Maximum number of queued files. This is enough for a few batches per core on large machines, and the paths take
/// about 1 MB. The caller bounds the files that it has already opened.
const MAX_QUEUED: usize = 8192;

/// A file and its index in the listing.
#[derive(Clone, Debug)]
pub(crate) struct QueuedFile {
    pub(crate) index: u64,
    pub(crate) file: ListedFile,
    /// Number of scans that were discarded because the file changed.
    pub(crate) rescans: u8,
}

/// A blocking queue of files to scan.
#[derive(Debug)]
pub struct Queue {
    scanners: usize,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    files: VecDeque<QueuedFile>,
    listed: ListingTotals,
    taken: u64,
    /// Number of threads that wait for a change. Notifying costs a system call even if there are none.
    waiting: usize,
    /// True once no more files will be added.
    closed: bool,
    stopped: bool,
}

/// A guard that stops the queue on drop.
pub(crate) struct StopOnDrop<'q>(&'q Queue);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Queue {
    pub(crate) fn new(scanners: usize) -> Self {
        Self { scanners, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Adds a file, blocking while the queue is full. Returns `false` if the queue has been stopped.
    pub fn put(&self, file: ListedFile) -> bool {
        let mut state = self.state.locked();
        while state.files.len() >= MAX_QUEUED && !state.stopped {
            state = self.wait(state);
        }
        let index = state.listed.files;
        state.listed.files += 1;
        state.listed.bytes += file.size;
        state.files.push_back(QueuedFile { index, file, rescans: 0 });
        if state.waiting > 0 {
            self.changed.notify_one();
        }
        !state.stopped
    }

    /// Takes the next batch for one scanner. The batch is empty if no files are queued. If `wait` is true, blocks until
    /// there are files or the queue has ended.
    ///
    /// The first batches are small, so that even a few files are spread over all cores.
    pub(crate) fn take(&self, wait: bool) -> Vec<QueuedFile> {
        let mut state = self.state.locked();
        while wait && state.files.is_empty() && !state.closed && !state.stopped {
            state = self.wait(state);
        }
        if state.stopped {
            return Vec::new();
        }
        let share = usize::try_from(state.taken).unwrap_or(usize::MAX) / (2 * self.scanners);
        let max_files = share.clamp(1, MAX_FILES_PER_BATCH);
        let (mut count, mut bytes) = (0, 0_u64);
        for waiting in state.files.iter().take(max_files) {
            bytes = bytes.saturating_add(waiting.file.size);
            if count > 0 && bytes > MAX_BYTES_PER_BATCH {
                break;
            }
            count += 1;
        }
        state.taken += count as u64;
        if state.files.len() >= MAX_QUEUED {
            self.changed.notify_all(); // `put` may be waiting
        }
        state.files.drain(..count).collect()
    }

    pub(crate) fn listed(&self) -> ListingTotals {
        self.state.locked().listed
    }

    pub(crate) fn close(&self) {
        let mut state = self.state.locked();
        state.closed = true;
        state.listed.is_complete = !state.stopped;
        drop(state);
        self.changed.notify_all();
    }

    pub(crate) fn stop(&self) {
        self.state.locked().stopped = true;
        self.changed.notify_all();
    }

    /// Returns whether the scan has been cancelled or has failed.
    pub fn is_stopped(&self) -> bool {
        self.state.locked().stopped
    }

    pub(crate) fn stop_on_drop(&self) -> StopOnDrop<'_> {
        StopOnDrop(self)
    }

    fn wait<'s>(&self, mut state: MutexGuard<'s, State>) -> MutexGuard<'s, State> {
        state.waiting += 1;
        state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        state.waiting -= 1;
        state
    }
}
