//! Tracks a corpus's hash index: its runs, the segments that they cover, and the coverage counts of those segments.
//!
//! A look-up trusts the index for covered segments, and searches the others directly. A segment is therefore uncovered
//! by any command that may change its hashes or its counts. Losing the index costs only time.

mod command;
mod policy;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{FileOrdinal, SegmentOrdinal};

use crate::paged::PagedMap;
pub use command::HashIndexCommand;

/// The log format that introduced hash indexes.
pub const HASH_INDEX_FORMAT: u32 = 13;

/// The state of a corpus's hash index.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HashIndex {
    /// The runs by ID. Their sets of segments are disjoint and non-empty.
    runs: Arc<BTreeMap<u64, HashRun>>,
    /// The covered segments.
    segments: PagedMap<SegmentOrdinal, IndexedSegment>,
    /// The sums of the covered segments' counts. None is 0.
    totals: BTreeMap<u16, u64>,
    /// The ID of the run that is being built, and those of its segments that have not changed since.
    build: Option<(u64, RoaringBitmap)>,
    /// The running merges, by the ID of their output.
    merges: BTreeMap<u64, RunMerge>,
    /// Increases whenever the set of covered segments changes.
    revision: u64,
}

/// An immutable, sorted list of hash prefixes in object storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HashRun {
    /// Number of buckets, which determines the layout of the run's objects.
    pub buckets: u32,
    /// The segments whose rows are still valid.
    pub segments: RoaringBitmap,
    /// Number of rows of those segments.
    valid_rows: u64,
    written_rows: u64,
}

/// A merge of runs. The sources stay in use until it is finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunMerge {
    pub sources: Vec<u64>,
    /// Number of buckets of the output.
    pub buckets: u32,
}

/// The record of a covered segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexedSegment {
    /// The ID of the build whose pack holds the segment's places. The pack outlives that build's run.
    pub pack: u64,
    /// The offset of the places in the pack, in bytes.
    pub start: u32,
    pub rows: u32,
    /// The coverage counts and gaps of a look-up in this segment, by counter. The leader defines the counters.
    pub counts: Vec<(u16, u32)>,
    pub lacking: Lacking,
}

/// The existing files of a segment that lack a hash or a list of members. The cause that a look-up reports for such a
/// file depends on its scan results, and on whether it is gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lacking {
    Nothing,
    Files(Vec<FileOrdinal>),
    /// Too many files to list.
    Many,
}

impl HashIndex {
    pub fn runs(&self) -> &BTreeMap<u64, HashRun> {
        &self.runs
    }

    pub fn merges(&self) -> &BTreeMap<u64, RunMerge> {
        &self.merges
    }

    /// Returns the record of a segment, or `None` if it is not covered.
    pub fn segment(&self, segment: SegmentOrdinal) -> Option<&IndexedSegment> {
        self.segments.get(segment)
    }

    /// Returns the covered segments.
    pub fn covered(&self) -> RoaringBitmap {
        self.runs.values().fold(RoaringBitmap::new(), |all, run| all | &run.segments)
    }

    /// Returns the sums of the covered segments' [counts](IndexedSegment::counts).
    pub fn totals(&self) -> &BTreeMap<u16, u64> {
        &self.totals
    }

    /// Returns a number that increases whenever the set of covered segments changes.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns whether a segment is covered, or is part of the running build.
    pub fn tracks(&self, segment: SegmentOrdinal) -> bool {
        self.segment(segment).is_some() || self.build.as_ref().is_some_and(|(_, it)| it.contains(segment.0))
    }

    /// Returns the IDs whose objects are in use or being written. Runs in O(covered segments).
    pub fn objects(&self) -> BTreeSet<u64> {
        let packs = self.segments.iter().map(|(_, segment)| segment.pack);
        let build = self.build.as_ref().map(|(id, _)| *id);
        self.runs.keys().chain(self.merges.keys()).copied().chain(build).chain(packs).collect()
    }

    /// Stops covering a segment, and removes it from the running build.
    pub(crate) fn uncover(&mut self, segment: SegmentOrdinal) {
        if let Some((_, building)) = &mut self.build {
            building.remove(segment.0);
        }
        if self.segment(segment).is_none() {
            return;
        }
        let Some(record) = self.segments.remove(segment) else { return };
        for (counter, count) in record.counts {
            self.totals.entry(counter).and_modify(|total| *total -= u64::from(count));
        }
        self.totals.retain(|_, total| *total > 0);
        Arc::make_mut(&mut self.runs).retain(|_, run| {
            if run.segments.remove(segment.0) {
                run.valid_rows -= u64::from(record.rows);
            }
            !run.segments.is_empty()
        });
        self.merges.retain(|_, merge| {
            merge.sources.retain(|source| self.runs.contains_key(source));
            !merge.sources.is_empty()
        });
        self.revision += 1;
    }

    /// Uncovers a segment if the deletion or change of one of its files affects its counts.
    pub(crate) fn on_gone(&mut self, segment: SegmentOrdinal, file: FileOrdinal) {
        let is_unaffected = self.segment(segment).is_some_and(|record| match &record.lacking {
            Lacking::Nothing => true,
            Lacking::Files(files) => !files.contains(&file),
            Lacking::Many => false,
        });
        if !is_unaffected {
            self.uncover(segment);
        }
    }

    /// Uncovers the segments whose counts depend on scan results or on the size limit, and empties the running build.
    pub(crate) fn uncover_lacking(&mut self) {
        self.build.iter_mut().for_each(|(_, building)| building.clear());
        let lacking = self.segments.iter().filter(|(_, record)| record.lacking != Lacking::Nothing);
        for segment in lacking.map(|(segment, _)| segment).collect::<Vec<_>>() {
            self.uncover(segment);
        }
    }

    /// Forgets all runs. Garbage collection later deletes their objects.
    pub(crate) fn clear(&mut self) {
        *self = Self { revision: self.revision + u64::from(!self.runs.is_empty()), ..Self::default() };
    }
}
