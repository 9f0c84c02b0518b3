//! The verdicts of one segment's files.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{FileOrdinal, FileVerdict};

/// The files of a segment that are not clean, or only because of a release, in disjoint sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentVerdicts {
    pub pending: RoaringBitmap,
    pub matched: RoaringBitmap,
    pub incomplete: RoaringBitmap,
    /// The clean files that a withdrawal blocks, even if a rescan has discarded their causes. Added in log format 14.
    #[serde(default, skip_serializing_if = "RoaringBitmap::is_empty")]
    pub released: RoaringBitmap,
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

    /// Returns the files in any of the sets.
    pub(super) fn listed(&self) -> RoaringBitmap {
        self.not_clean() | &self.released
    }

    /// Returns whether the verdicts or the released files differ from those in `other`.
    pub fn differs_from(&self, other: &Self) -> bool {
        !(self.changes_from(other) | (&self.released ^ &other.released)).is_empty()
    }

    /// Returns the files that had another verdict in `earlier`.
    pub fn changes_from(&self, earlier: &Self) -> RoaringBitmap {
        (&self.pending ^ &earlier.pending)
            | (&self.matched ^ &earlier.matched)
            | (&self.incomplete ^ &earlier.incomplete)
    }
}
