//! Decides which corpora get a hash index, and which runs to merge.

use roaring::RoaringBitmap;

use super::HashIndex;
use crate::Corpus;

/// Number of segments from which a corpus gets a hash index. Searching fewer directly takes about as many requests.
const MIN_SEGMENTS: u32 = 32;
/// The same for a corpus that has datasets, or that a hash list scans. Without an index, each update takes about 3
/// requests per segment.
const MIN_SEGMENTS_FOR_LISTS: u32 = 10;
/// A run is merged with all smaller ones once it has at most this many times their rows. A billion files then have
/// about 6 runs.
const TIER_RATIO: u64 = 8;
/// Number of rows below which all runs count as equal.
const MIN_TIER_ROWS: u64 = 16_384;
const MAX_SOURCES: usize = 32;
/// Maximum number of parts that a merge reads for each part that it writes, however few of their rows are valid.
const MAX_PARTS_PER_STEP: u64 = 8;

impl Corpus {
    /// Returns whether the corpus has a hash index, or is large enough for one.
    pub fn wants_hash_index(&self) -> bool {
        self.segment_count() >= MIN_SEGMENTS || !self.hash_index.runs.is_empty()
    }

    /// Returns whether the corpus is large enough for a hash index if it has datasets, or a hash list scans it.
    pub fn wants_hash_index_for_lists(&self) -> bool {
        self.segment_count() >= MIN_SEGMENTS_FOR_LISTS
    }

    /// Returns the live segments that the hash index does not cover.
    pub fn uncovered(&self) -> RoaringBitmap {
        self.live() - self.hash_index.covered()
    }

    /// Returns the uncovered segments that no job is working on.
    pub fn segments_to_cover(&self) -> RoaringBitmap {
        self.uncovered() - &self.leased - &self.index.running
    }

    /// Returns the covered segments that no job is working on, and whose identities lack nothing.
    pub fn stably_covered(&self) -> RoaringBitmap {
        self.hash_index.covered() - self.unidentified() - &self.leased - &self.index.running
    }
}

impl HashIndex {
    /// Returns the runs to merge next, and the number of rows for which to lay out the result. A run is rewritten alone
    /// once most of its rows are invalid.
    pub fn next_merge(&self) -> Option<(Vec<u64>, u64)> {
        let mut free: Vec<_> = self.runs.iter().filter(|(id, _)| !self.is_merging(**id)).collect();
        free.sort_by_key(|(_, run)| run.valid_rows);
        let (mut smaller, mut count) = (0, 0);
        for (position, (_, run)) in free.iter().enumerate().take(MAX_SOURCES) {
            let rows = run.valid_rows.max(MIN_TIER_ROWS);
            if rows <= TIER_RATIO * smaller || run.written_rows > 2 * rows {
                count = position + 1;
            }
            smaller += rows;
        }
        let sources = &free[..count];
        let rows = sources.iter().map(|(_, run)| run.valid_rows.max(run.written_rows / MAX_PARTS_PER_STEP)).sum();
        (count > 0).then(|| (sources.iter().map(|(id, _)| **id).collect(), rows))
    }

    pub(super) fn is_merging(&self, run: u64) -> bool {
        self.merges.values().any(|merge| merge.sources.contains(&run))
    }
}
