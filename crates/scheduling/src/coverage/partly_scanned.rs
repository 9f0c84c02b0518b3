//! Tracks the files that count as matched although they were not fully scanned.
//!
//! Such a file is retried and alerted like a file with an exception. Only the receipt's sum treats it differently.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{ArchiveProblem, Cause, Exception, FileOrdinal, RulesetVersion, SegmentOrdinal};

use super::Coverage;
use crate::Corpus;

impl Coverage {
    /// Returns a segment's matched files that were not fully scanned, each with the outcome that it would have without
    /// its findings.
    pub fn partly_scanned_of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = (FileOrdinal, Exception)> {
        self.partly_scanned.get(segment).into_iter().flatten().map(|(file, exception)| (*file, *exception))
    }

    /// Returns a segment's exceptions, followed by its [partly scanned](Self::partly_scanned_of) files.
    pub(crate) fn unscanned_of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = (FileOrdinal, Exception)> {
        self.excepted_of(segment).chain(self.partly_scanned_of(segment))
    }

    /// Returns each file that a segment's latest result does not cover in full, once for each cause.
    pub fn causes_of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = (FileOrdinal, Cause)> {
        let archives = self.archives_of(segment);
        let problems_of =
            move |file| archives.and_then(|it| it.listed.get(&file)).into_iter().flat_map(|it| &it.problems);
        // An archive's problem is more precise than the exception that stands for it.
        let others =
            self.unscanned_of(segment).filter(move |(file, own)| problems_of(*file).all(|it| it.exception() != *own));
        let listed = archives.into_iter().flat_map(|it| it.listed.keys().copied());
        let problems = listed.flat_map(move |file| problems_of(file).map(move |it| (file, Cause::from(*it))));
        problems.chain(others.map(|(file, exception)| (file, exception.into())))
    }

    /// Returns the segments that have [unscanned](Self::unscanned_of) files, in ascending order.
    pub(crate) fn segments_with_unscanned(&self) -> impl Iterator<Item = SegmentOrdinal> + use<> {
        let segments = self.excepted.keys().chain(self.partly_scanned.keys());
        segments.map(|segment| segment.0).collect::<RoaringBitmap>().into_iter().map(SegmentOrdinal)
    }

    /// Counts the unscanned files of `version` that need no action: those that were deleted or replaced since, and the
    /// containers of which only the own bytes were not scanned. Files with the outcome `gone` are not counted.
    ///
    /// Runs in O(unscanned files).
    pub fn unscanned_without_action(&self, version: RulesetVersion, corpus: &Corpus) -> u64 {
        let mut count = 0;
        for segment in self.segments_with_unscanned().filter(|segment| self.done_version(*segment) == Some(version)) {
            let gone = corpus.gone_bitmap(segment);
            let archives = self.archives_of(segment);
            let is_scanned_container = |file: FileOrdinal| {
                let archive = archives.and_then(|archives| archives.listed.get(&file));
                archive.is_some_and(|archive| archive.problems.iter().eq([&ArchiveProblem::ContainerBytes]))
            };
            let excepted = self.excepted_of(segment).filter(|(_, exception)| *exception != Exception::Gone);
            for (file, exception) in excepted.chain(self.partly_scanned_of(segment)) {
                let is_gone = gone.is_some_and(|gone| gone.contains(file.0));
                count += u64::from(is_gone || (exception == Exception::TooLarge && is_scanned_container(file)));
            }
        }
        count
    }

    /// Returns whether any result or receipt has partly scanned files, which requires Raft log format 13.
    pub(crate) fn has_partly_scanned(&self) -> bool {
        !self.partly_scanned.is_empty() || self.hunts.values().any(|hunt| hunt.partly_scanned > 0)
    }

    pub(super) fn set_partly_scanned(&mut self, segment: SegmentOrdinal, files: BTreeMap<FileOrdinal, Exception>) {
        if !files.is_empty() {
            self.partly_scanned.insert(segment, files);
        } else if self.partly_scanned.get(segment).is_some() {
            self.partly_scanned.remove(segment);
        }
    }
}
