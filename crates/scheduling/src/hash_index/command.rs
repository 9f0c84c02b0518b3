//! The commands that build and merge the runs of a hash index.

use std::sync::Arc;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::SegmentOrdinal;

use super::{HashIndex, HashRun, IndexedSegment, RunMerge};
use crate::Corpus;

/// A change to a corpus's hash index. The parts that no longer apply are ignored.
///
/// The leader chooses IDs at random, so that no object is overwritten after a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HashIndexCommand {
    /// Starts to build a run, and abandons any earlier build. Segments that are covered or have a job are left out.
    BeginBuild {
        id: u64,
        segments: Vec<SegmentOrdinal>,
    },
    /// Adds the run. It covers those of `segments` that have not changed since the build began.
    FinishBuild {
        id: u64,
        buckets: u32,
        segments: Vec<(SegmentOrdinal, IndexedSegment)>,
    },
    BeginMerge {
        id: u64,
        merge: RunMerge,
    },
    /// Replaces the sources of a merge with its output.
    FinishMerge {
        id: u64,
    },
    /// Uncovers a segment whose job has changed its hashes or identities.
    Uncover {
        segment: SegmentOrdinal,
    },
    /// Uncovers the segments whose run or pack has one of these IDs, because an object is lost or corrupt.
    Discard {
        ids: Vec<u64>,
    },
}

impl Corpus {
    pub(crate) fn apply_to_hash_index(&mut self, command: HashIndexCommand) {
        match command {
            HashIndexCommand::BeginBuild { id, segments } => {
                let wanted: RoaringBitmap = segments.iter().map(|segment| segment.0).collect();
                self.hash_index.build = Some((id, wanted & self.segments_to_cover()));
            }
            HashIndexCommand::FinishBuild { id, buckets, segments } => {
                self.hash_index.finish_build(id, buckets, segments);
            }
            HashIndexCommand::BeginMerge { id, merge } => self.hash_index.begin_merge(id, merge),
            HashIndexCommand::FinishMerge { id } => self.hash_index.finish_merge(id),
            HashIndexCommand::Uncover { segment } => self.hash_index.uncover(segment),
            HashIndexCommand::Discard { ids } => self.hash_index.discard(&ids),
        }
    }
}

impl HashIndex {
    fn is_unused(&self, id: u64) -> bool {
        !self.runs.contains_key(&id) && !self.merges.contains_key(&id)
    }

    fn finish_build(&mut self, id: u64, buckets: u32, segments: Vec<(SegmentOrdinal, IndexedSegment)>) {
        let Some((_, mut unchanged)) = self.build.take_if(|(building, _)| *building == id) else { return };
        if buckets == 0 || !self.is_unused(id) {
            return;
        }
        let mut run = HashRun { buckets, segments: RoaringBitmap::new(), valid_rows: 0, written_rows: 0 };
        for (segment, record) in segments {
            run.written_rows += u64::from(record.rows);
            if !unchanged.remove(segment.0) {
                continue;
            }
            run.segments.insert(segment.0);
            run.valid_rows += u64::from(record.rows);
            for (counter, count) in record.counts.iter().filter(|(_, count)| *count > 0) {
                *self.totals.entry(*counter).or_default() += u64::from(*count);
            }
            self.segments.insert(segment, record);
        }
        if !run.segments.is_empty() {
            Arc::make_mut(&mut self.runs).insert(id, run);
            self.revision += 1;
        }
    }

    fn begin_merge(&mut self, id: u64, mut merge: RunMerge) {
        merge.sources.retain(|source| self.runs.contains_key(source) && !self.is_merging(*source));
        if !merge.sources.is_empty() && merge.buckets > 0 && self.is_unused(id) {
            self.merges.insert(id, merge);
        }
    }

    fn finish_merge(&mut self, id: u64) {
        let Some(RunMerge { sources, buckets }) = self.merges.remove(&id) else { return };
        let runs = Arc::make_mut(&mut self.runs);
        let (mut segments, mut rows) = (RoaringBitmap::new(), 0);
        for source in sources.iter().filter_map(|source| runs.remove(source)) {
            segments |= source.segments;
            rows += source.valid_rows;
        }
        runs.insert(id, HashRun { buckets, segments, valid_rows: rows, written_rows: rows });
    }

    fn discard(&mut self, ids: &[u64]) {
        let packed = self.segments.iter().filter(|(_, record)| ids.contains(&record.pack));
        let mut lost: RoaringBitmap = packed.map(|(segment, _)| segment.0).collect();
        for run in ids.iter().filter_map(|id| self.runs.get(id)) {
            lost |= &run.segments;
        }
        lost.into_iter().for_each(|segment| self.uncover(SegmentOrdinal(segment)));
    }
}
