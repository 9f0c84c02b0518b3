//! Decides which of a task's files may wait for hashes, their own or those of a likely copy.

use std::{
    fs::File,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use rustix::fs::{FsWord, fstatfs};
use types::FileOrdinal;

use super::Task;

/// The magic numbers of FUSE, CIFS and SMB2. Depending on their options, they fetch a file again for each read.
const UNCACHED_FILE_SYSTEMS: [FsWord; 3] = [0x6573_5546, 0xff53_4d42, 0xfe53_4d42];

#[derive(Debug, Default)]
pub(super) struct Deferral {
    is_live: AtomicBool,
    /// Whether the page cache serves a second read. The task's first file stands for all of them.
    is_cached: OnceLock<bool>,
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

    /// Returns whether a file of the same size is being hashed, whose result `file` can probably reuse.
    pub(super) fn awaits_copy(&self, file: FileOrdinal) -> bool {
        !self.deferral.is_live.load(Relaxed)
            && self.files.reuse.as_ref().is_some_and(|reuse| reuse.is_size_claimed(self.files.size(file)))
    }
}
