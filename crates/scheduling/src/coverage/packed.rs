//! Tracks the UPX-packed programs in each segment. They are only counted, and change no outcome.
//!
//! The counts are stored by file, because most scans read only some of a segment's files.

use std::collections::BTreeMap;

use types::{FileOrdinal, SegmentOrdinal};

use super::Coverage;
use crate::compaction::Layout;

impl Coverage {
    /// Returns the files of a segment's latest result that are or contain packed programs, each with their number.
    pub fn packed_of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = (FileOrdinal, u32)> {
        self.packed.get(segment).into_iter().flatten().map(|(file, programs)| (*file, *programs))
    }

    /// Returns the number of packed programs in a segment's latest result.
    pub(super) fn packed_programs_of(&self, segment: SegmentOrdinal) -> u64 {
        self.packed_of(segment).map(|(_, programs)| u64::from(programs)).sum()
    }

    /// Returns whether a result or a receipt counts packed programs, which requires log format 15.
    pub(crate) fn has_packed(&self) -> bool {
        !self.packed.is_empty() || self.hunts.values().any(|hunt| hunt.packed_programs > 0)
    }

    pub(super) fn set_packed(&mut self, segment: SegmentOrdinal, files: BTreeMap<FileOrdinal, u32>) {
        if !files.is_empty() {
            self.packed.insert(segment, files);
        } else if self.packed.get(segment).is_some() {
            self.packed.remove(segment);
        }
    }

    /// Copies the counts of the files that a merge keeps to the `merged` segment.
    pub(super) fn copy_packed(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        let mut packed = BTreeMap::new();
        for part in layout.parts() {
            let files = self.packed_of(part.ordinal());
            packed.extend(files.filter_map(|(file, programs)| Some((part.renumber(file)?, programs))));
        }
        self.set_packed(merged, packed);
    }
}
