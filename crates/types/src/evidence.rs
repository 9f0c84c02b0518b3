//! Weighs the bytes that were searched against those that were skipped.

use serde::{Deserialize, Serialize};

/// The searched and the skipped bytes of a file, or of a group of files such as a host's.
///
/// A file or member that was searched in full counts with its own size. A container with a problem counts with its
/// members instead, so wrapping it in further containers changes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct EvidenceBytes {
    pub searched: u64,
    pub skipped: u64,
}

impl EvidenceBytes {
    pub fn include(&mut self, other: Self) {
        self.searched = self.searched.saturating_add(other.searched);
        self.skipped = self.skipped.saturating_add(other.skipped);
    }

    pub const fn total(self) -> u64 {
        self.searched.saturating_add(self.skipped)
    }

    /// Returns whether too little was searched to support the answer "not seen".
    pub const fn is_mostly_skipped(self) -> bool {
        self.skipped > self.searched
    }
}
