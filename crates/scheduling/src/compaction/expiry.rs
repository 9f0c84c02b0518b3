//! Tracks the retention period of files that are gone (deleted or changed).
//!
//! ```text
//! gone ──a retention run──► stamped ──a run after the retention period──► expired ──► dropped or omitted
//! ```
//!
//! A segment stores only one timestamp. Files that disappear after it was set are not stamped until the earlier files
//! have expired. A file therefore expires one to two retention periods after the first run that sees it as gone.

use std::sync::Arc;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{FileOrdinal, SegmentOrdinal, Timestamp};

use super::Layout;
use crate::Corpus;

/// The threshold for removing expired files during compaction: at least 1 in this many of the segment's files must have
/// expired.
const OMIT_RATIO: u64 = 4;

/// Tracks the retention period of one segment's deleted or changed files. A file enters `stamped` when its period
/// starts, and moves to `expired` when it ends.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Expiry {
    pub(crate) expired: RoaringBitmap,
    /// Files that were gone at `stamped_at`.
    pub(crate) stamped: RoaringBitmap,
    pub(crate) stamped_at: Timestamp,
}

impl Expiry {
    pub(crate) fn is_within(&self, gone: &RoaringBitmap) -> bool {
        self.expired.is_subset(gone) && self.stamped.is_subset(gone) && self.expired.is_disjoint(&self.stamped)
    }

    /// Returns whether [`Self::advance`] would change anything.
    fn is_due(&self, gone: &RoaringBitmap, before: Timestamp) -> bool {
        if self.stamped.is_empty() { self.expired.len() < gone.len() } else { self.stamped_at <= before }
    }

    /// Marks the files in `stamped` as expired. Then starts a new retention period at `now` for the unexpired files in
    /// `gone`.
    fn advance(&mut self, gone: &RoaringBitmap, now: Timestamp) {
        self.expired.extend(&self.stamped);
        // Build the bitmap from an iterator, so that its encoding depends only on its contents.
        self.stamped = gone.iter().filter(|file| !self.expired.contains(*file)).collect();
        self.stamped_at = now;
    }
}

impl Corpus {
    /// Returns the number of a segment's files that have been gone for longer than the retention period.
    pub fn expired_files_of(&self, segment: SegmentOrdinal) -> u64 {
        self.expiry.get(&segment).map_or(0, |expiry| expiry.expired.len())
    }

    /// Returns the number of deleted or changed files that have not expired yet.
    pub fn unexpired_gone_files(&self) -> u64 {
        self.gone_files - self.expiry.values().map(|expiry| expiry.expired.len()).sum::<u64>()
    }

    /// Returns the files that a compaction of the segment leaves out, if any.
    pub(crate) fn files_to_omit(&self, segment: SegmentOrdinal) -> Option<&RoaringBitmap> {
        let expired = &self.expiry.get(&segment)?.expired;
        (expired.len() * OMIT_RATIO >= u64::from(self.segment(segment)?.files)).then_some(expired)
    }

    /// Returns the segments that [`Self::expire`] would change.
    ///
    /// Leased segments wait for a later run. The lease may belong to a compaction, which needs the set of expired files
    /// to stay fixed while it removes them.
    pub(crate) fn due_for_expiry(&self, before: Timestamp) -> impl Iterator<Item = SegmentOrdinal> {
        let free = self.gone().filter(|(segment, _)| !self.leased.contains(segment.0));
        let due = free.filter(move |(segment, gone)| self.expiry.get(segment).is_none_or(|it| it.is_due(gone, before)));
        due.map(|(segment, _)| segment)
    }

    /// Expires the deleted or changed files whose retention period has ended. Starts the retention period for files
    /// that were newly deleted or changed.
    ///
    /// Returns the segments in which all files have now expired. The caller must drop those segments.
    pub(crate) fn expire(&mut self, before: Timestamp, now: Timestamp) -> Vec<SegmentOrdinal> {
        let mut due: Vec<_> = self.due_for_expiry(before).collect();
        for segment in &due {
            let gone = self.gone_bitmap(*segment).cloned().unwrap_or_default();
            Arc::make_mut(&mut self.expiry).entry(*segment).or_default().advance(&gone, now);
        }
        due.retain(|it| {
            self.segment(*it).is_some_and(|segment| self.expired_files_of(*it) == u64::from(segment.files))
        });
        due
    }

    /// Copies the records of deleted or changed files from the source segments to the merged segment.
    ///
    /// The source segments may have started their retention periods at different times. The merged segment uses the
    /// latest time, so that no file expires early.
    pub(crate) fn copy_gone(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        let (mut gone, mut times, mut expiry) = (Vec::new(), Vec::new(), Expiry::default());
        for part in layout.parts() {
            gone.extend(self.gone_of(part.ordinal()).filter_map(|file| part.renumber(file)));
            times.extend(self.gone_times.of(part.ordinal()).filter_map(|(file, at)| Some((part.renumber(file)?, at))));
            let Some(source) = self.expiry.get(&part.ordinal()) else { continue };
            let renumber = |file| part.renumber(FileOrdinal(file)).map(|file| file.0);
            expiry.expired.extend(source.expired.iter().filter_map(renumber));
            expiry.stamped.extend(source.stamped.iter().filter_map(renumber));
            expiry.stamped_at = expiry.stamped_at.max(source.stamped_at);
        }
        gone.into_iter().for_each(|file| self.mark_gone(merged, file, None));
        times.into_iter().for_each(|(file, at)| self.gone_times.insert(merged, file, at));
        if !expiry.expired.is_empty() || !expiry.stamped.is_empty() {
            Arc::make_mut(&mut self.expiry).insert(merged, expiry);
        }
    }
}
