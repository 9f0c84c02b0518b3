//! Decides which of a task's files may wait for hashes, their own or those of a likely copy.

use std::{
    fs::File,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use hashing::LANES;
use rustix::fs::{FsWord, fstatfs};
use scanner::wire::ScanOutcome;
use tokio::sync::Notify;
use types::{FileOrdinal, Lock as _};

use super::{FindingsBudget, State, Task};

/// The magic numbers of FUSE, CIFS and SMB2. Depending on their options, they fetch a file again for each read.
const UNCACHED_FILE_SYSTEMS: [FsWord; 3] = [0x6573_5546, 0xff53_4d42, 0xfe53_4d42];

#[derive(Debug, Default)]
pub(super) struct Deferral {
    is_live: AtomicBool,
    /// Whether the page cache serves a second read. The task's first file stands for all of them.
    is_cached: OnceLock<bool>,
    scans_ended: Notify,
}

impl Task {
    /// Records that the task scans new files, which wait for no other file.
    pub(in crate::pool) fn set_live(&self) {
        self.deferral.is_live.store(true, Relaxed);
    }

    /// Returns whether the hashes of `file`, which is open as `open`, may be computed in a second read. It may block.
    pub(in crate::pool) fn may_defer_hashes(&self, file: FileOrdinal, open: &File) -> bool {
        !self.deferral.is_live.load(Relaxed) && self.is_page_cached(file, open)
    }

    /// Returns whether `file`, which is open as `open`, is on neither a FUSE nor an SMB mount. It may block.
    pub(in crate::pool) fn is_page_cached(&self, file: FileOrdinal, open: &File) -> bool {
        if let Some(is_cached) = self.deferral.is_cached.get() {
            return *is_cached;
        }
        // Other threads must not wait for this call, because it can hang.
        self.files.set_accessed(Some(file));
        let is_cached = fstatfs(open).is_ok_and(|status| !UNCACHED_FILE_SYSTEMS.contains(&status.f_type));
        self.files.set_accessed(None);
        *self.deferral.is_cached.get_or_init(|| is_cached)
    }

    /// Records that a file in flight has been scanned with this `outcome`, and waits for its hashes.
    pub(in crate::pool) fn add_unhashed(&self, outcome: &ScanOutcome) {
        let mut state = self.state.locked();
        state.unhashed += 1;
        state.unhashed_bytes += findings_bytes(outcome);
        self.report_end_of_scans(&state);
    }

    /// Reverses [`Self::add_unhashed`]. Call this before the file's result is recorded, or the file is requeued.
    pub(in crate::pool) fn remove_unhashed(&self, outcome: &ScanOutcome) {
        let mut state = self.state.locked();
        state.unhashed -= 1;
        state.unhashed_bytes -= findings_bytes(outcome);
    }

    /// Waits until the task needs little memory and no scanner, but has too few files left to fill the lanes.
    ///
    /// A file that then turns out to have changed is still scanned again.
    pub async fn scans_ended(&self) {
        self.deferral.scans_ended.notified().await;
    }

    pub(super) fn report_end_of_scans(&self, state: &State) {
        if (1..LANES).contains(&state.unhashed)
            && state.in_flight == state.unhashed
            && state.queue.is_empty()
            && state.steals.is_empty()
            && self.files.index_percent.is_none()
            && self.files.reindexed.is_empty()
            && state.result.is_small_with(state.unhashed_bytes)
        {
            self.deferral.scans_ended.notify_one();
        }
    }

    /// Returns whether a file of the same size is being hashed, whose result `file` can probably reuse.
    pub(super) fn awaits_copy(&self, file: FileOrdinal) -> bool {
        !self.deferral.is_live.load(Relaxed)
            && self.files.reuse.as_ref().is_some_and(|reuse| reuse.is_size_claimed(self.files.size(file)))
    }
}

fn findings_bytes(outcome: &ScanOutcome) -> usize {
    let ScanOutcome::Scanned { hits, unpacked, .. } = outcome else { return 0 };
    FindingsBudget::bytes_for(hits, unpacked.as_ref().map_or(0, |unpacked| unpacked.members.len()))
}
