//! The verdicts of one segment's files.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{FileOrdinal, FileVerdict};

/// The files of a segment that are not clean, in disjoint sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentVerdicts {
    pub pending: RoaringBitmap,
    pub matched: RoaringBitmap,
    pub incomplete: RoaringBitmap,
}

impl SegmentVerdicts {
    pub fn of(&self, file: FileOrdinal) -> FileVerdict {
        if self.matched.contains(file.0) {
            FileVerdict::Matched
        } else if self.incomplete.contains(file.0) {
            FileVerdict::Incomplete
        } else if self.pending.contains(file.0) {
            FileVerdict::Pending
        } else {
            FileVerdict::Clean
        }
    }

    pub(super) fn not_clean(&self) -> RoaringBitmap {
        &self.pending | &self.matched | &self.incomplete
    }

    /// Returns the files that had another verdict in `earlier`.
    pub fn changes_from(&self, earlier: &Self) -> RoaringBitmap {
        (&self.pending ^ &earlier.pending)
            | (&self.matched ^ &earlier.matched)
            | (&self.incomplete ^ &earlier.incomplete)
    }
}
