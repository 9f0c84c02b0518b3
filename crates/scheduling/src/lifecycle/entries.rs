//! Records why the entries of a corpus's files ended.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{
    FileOrdinal, SegmentOrdinal,
    lifecycle::{EndReason, Ended},
};

use super::arrivals::Arrivals;
use crate::{Corpus, compaction::Layout, paged::PagedMap};

/// The listings' reports about ended entries. A record is dropped with its segment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EntryRecords {
    /// The ended files of each segment, by [`EndReason::to_byte`]. The bitmaps are disjoint and non-empty.
    reasons: PagedMap<SegmentOrdinal, Arc<BTreeMap<u8, RoaringBitmap>>>,
    /// The segments whose listing reported ended entries.
    tracked: Arc<RoaringBitmap>,
    #[serde(default, skip_serializing_if = "Arrivals::is_empty")]
    pub(crate) arrivals: Arrivals,
}

impl EntryRecords {
    pub(crate) fn is_empty(&self) -> bool {
        self.reasons.is_empty() && self.tracked.is_empty() && self.arrivals.is_empty()
    }

    /// Returns the segments whose reasons differ from those in `other`.
    pub(crate) fn differing<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = SegmentOrdinal> {
        self.reasons.differing(&other.reasons)
    }

    /// Removes the records of a segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        self.arrivals.forget(segment);
        if self.reasons.get(segment).is_some() {
            self.reasons.remove(segment);
        }
        if self.tracked.contains(segment.0) {
            Arc::make_mut(&mut self.tracked).remove(segment.0);
        }
    }

    /// Returns whether every record belongs to a file of `corpus`.
    pub(crate) fn is_within(&self, corpus: &Corpus) -> bool {
        self.tracked.is_subset(&corpus.live())
            && self.arrivals.is_within(corpus)
            && self.reasons.iter().all(|(segment, it)| it.values().all(|files| corpus.has_files(segment, files)))
    }

    fn set(&mut self, segment: SegmentOrdinal, file: FileOrdinal, reason: u8) {
        let reasons = Arc::make_mut(self.reasons.get_or_default(segment));
        reasons.retain(|_, files| !files.remove(file.0) || !files.is_empty());
        reasons.entry(reason).or_default().insert(file.0);
    }
}

impl Corpus {
    /// Returns why a file's entry ended, or `None` if no listing has reported a reason.
    pub fn end_reason(&self, segment: SegmentOrdinal, file: FileOrdinal) -> Option<EndReason> {
        let (reason, _) = self.entries.reasons.get(segment)?.iter().find(|(_, files)| files.contains(file.0))?;
        EndReason::from_byte(*reason)
    }

    /// Stores the reason, and returns whether it did. Ignores a file that does not exist or already has a reason.
    pub(crate) fn end_entry(&mut self, ended: &Ended) -> bool {
        let is_new = self.has_file(ended.segment, ended.file) && self.end_reason(ended.segment, ended.file).is_none();
        if is_new {
            self.entries.set(ended.segment, ended.file, ended.reason.to_byte());
        }
        is_new
    }

    /// Records that a replaced file kept its content.
    pub(crate) fn mark_touched(&mut self, segment: SegmentOrdinal, file: FileOrdinal) {
        if self.end_reason(segment, file) == Some(EndReason::Replaced) {
            self.entries.set(segment, file, EndReason::Touched.to_byte());
        }
    }

    /// Marks the segments from `first` onward as tracked.
    pub(crate) fn track_from(&mut self, first: SegmentOrdinal) {
        let segments = first.0..self.next_ordinal().0;
        Arc::make_mut(&mut self.entries.tracked).extend(segments);
    }

    /// Returns whether the earlier entries of a segment's files were reported as ended. A first listing and the
    /// successors of a lost manifest know no earlier entries.
    pub(crate) fn is_tracked(&self, segment: SegmentOrdinal) -> bool {
        self.entries.tracked.contains(segment.0)
            && !self.discovery.is_first_listed(segment)
            && self.predecessors.lost_before(segment).is_empty()
    }

    /// Copies the records of a merge's sources to the merged segment, which must be the last one.
    pub(crate) fn copy_entry_records(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        self.copy_arrivals(layout, merged);
        for part in layout.parts() {
            let Some(reasons) = self.entries.reasons.get(part.ordinal()).cloned() else { continue };
            for (reason, files) in &*reasons {
                for file in files.iter().filter_map(|file| part.renumber(FileOrdinal(file))) {
                    self.entries.set(merged, file, *reason);
                }
            }
        }
        if layout.parts().all(|part| self.is_tracked(part.ordinal())) {
            self.track_from(merged);
        }
    }

    pub(super) fn has_file(&self, segment: SegmentOrdinal, file: FileOrdinal) -> bool {
        self.segment(segment).is_some_and(|descriptor| file.0 < descriptor.files)
    }

    pub(super) fn has_files(&self, segment: SegmentOrdinal, files: &RoaringBitmap) -> bool {
        files.max().is_some_and(|last| self.has_file(segment, FileOrdinal(last)))
    }
}
