//! Counts missing files. A file is missing if a scan did not find it and no listing has confirmed that it is gone.

use roaring::RoaringBitmap;
use types::{Exception, FileOrdinal, RulesetVersion, SegmentOrdinal};

use super::Coverage;
use crate::Corpus;

impl Coverage {
    /// Returns the missing files of a segment.
    pub(crate) fn missing_of(&self, segment: SegmentOrdinal, corpus: &Corpus) -> impl Iterator<Item = FileOrdinal> {
        let not_found = self.excepted_of(segment).filter(|(_, exception)| *exception == Exception::Gone);
        not_found.map(|(file, _)| file).filter(move |file| !corpus.is_gone(segment, *file))
    }

    /// Returns the number of missing files in each segment that was scanned with `version`. Omits segments that have no
    /// missing files or that await a rescan.
    pub(crate) fn missing_at(&self, version: RulesetVersion) -> impl Iterator<Item = (SegmentOrdinal, u64)> {
        let settled = self.missing.iter().filter(move |(segment, _)| !self.is_pending(**segment, version));
        settled.map(|(segment, files)| (*segment, *files as u64))
    }

    pub(crate) fn has_missing(&self, segment: SegmentOrdinal) -> bool {
        self.missing.contains_key(&segment)
    }

    /// Recounts a segment's missing files. Call this after a change to the segment's exceptions or to its list of files
    /// that are gone.
    pub(crate) fn count_missing(&mut self, segment: SegmentOrdinal, corpus: &Corpus) {
        let files = self.missing_of(segment, corpus).count();
        if files == 0 {
            self.missing.remove(&segment);
        } else {
            self.missing.insert(segment, files);
        }
    }

    pub(crate) fn count_all_missing(&mut self, corpus: &Corpus) {
        let segments: Vec<_> = self.excepted.keys().copied().collect();
        for segment in segments {
            self.count_missing(segment, corpus);
        }
    }

    /// Marks the segments with missing files for a rescan. Returns the number of segments marked.
    pub(crate) fn rescan_missing(&mut self, version: RulesetVersion, corpus: &Corpus) -> u32 {
        let segments: RoaringBitmap = self.missing.keys().map(|segment| segment.0).collect();
        self.mark_for_rescan(segments, version, corpus)
    }
}
