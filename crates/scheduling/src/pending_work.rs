//! Sums the files and bytes of pending segments, for status responses and metrics.
//!
//! A segment's size never changes and its ordinal is never reused. The sum over a block of ordinals therefore stays
//! valid until one of its segments becomes or stops being pending. A block that is wholly pending, as after a new
//! ruleset version, is summed from stored totals.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{CorpusId, SegmentDescriptor, SegmentOrdinal, Tenant, Timestamp};

use crate::{Corpus, State, WorkClass, planner::CorpusBacklog};

/// Number of consecutive ordinals that are summed together. A power of 2.
const BLOCK_SEGMENTS: u32 = 4_096;

/// The amount of work that is pending and not leased.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct PendingWork {
    pub segments: u64,
    pub files: u64,
    pub bytes: u64,
}

impl PendingWork {
    /// Returns the work of scanning `segments`.
    pub(crate) fn of<'a>(segments: impl Iterator<Item = &'a SegmentDescriptor>) -> Self {
        let mut sum = Self::default();
        segments.for_each(|it| sum.merge(Self { segments: 1, files: it.files.into(), bytes: it.bytes }));
        sum
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.segments += other.segments;
        self.files += other.files;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

/// Computes [`State::pending_work`] repeatedly for one cluster, and reads only the segments near those that changed.
#[derive(Debug, Default)]
pub struct PendingWorkCache(BTreeMap<(CorpusId, WorkClass), BlockSums>);

#[derive(Debug, Default)]
struct BlockSums {
    segments: RoaringBitmap,
    /// The sums over `segments`, by the first ordinal of their block.
    blocks: BTreeMap<u32, PendingWork>,
}

impl PendingWorkCache {
    /// Returns the pending work of `state`.
    pub fn update(&mut self, state: &State) -> BTreeMap<(Tenant, WorkClass), PendingWork> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut work: BTreeMap<_, PendingWork> = BTreeMap::new();
        let end_of_time = Timestamp(u64::MAX);
        for (id, corpus) in state.corpora() {
            let pending = CorpusBacklog::new(state, end_of_time, id, corpus);
            for (class, segments) in WorkClass::ALL.into_iter().zip(pending.classes) {
                if segments.is_empty() {
                    continue;
                }
                let mut sums = earlier.remove(&(id, class)).unwrap_or_default();
                sums.update(corpus, segments);
                let total = work.entry((corpus.key.tenant.clone(), class)).or_default();
                sums.blocks.values().for_each(|sum| total.merge(*sum));
                self.0.insert((id, class), sums);
            }
        }
        work
    }
}

impl BlockSums {
    fn update(&mut self, corpus: &Corpus, segments: RoaringBitmap) {
        let mut changed = &self.segments ^ &segments;
        while let Some(ordinal) = changed.min() {
            let (first, last) = (ordinal & !(BLOCK_SEGMENTS - 1), ordinal | (BLOCK_SEGMENTS - 1));
            let whole = corpus.sum_of_segments(first, last);
            let sum = match segments.range_cardinality(first..=last) {
                0 => PendingWork::default(),
                pending if pending == whole.segments => whole,
                _ => {
                    let block = corpus.segments_from(SegmentOrdinal(first)).take_while(|(it, _)| it.0 <= last);
                    PendingWork::of(block.filter(|(it, _)| segments.contains(it.0)).map(|(_, segment)| segment))
                }
            };
            self.blocks.insert(first, sum);
            changed.remove_range(..=last);
        }
        self.segments = segments;
    }
}

impl State {
    /// Returns the pending work by tenant and class, including segments in backoff. Empty entries are omitted.
    ///
    /// Reads the segments of partly pending blocks. Use a [`PendingWorkCache`] for repeated calls.
    pub fn pending_work(&self) -> BTreeMap<(Tenant, WorkClass), PendingWork> {
        PendingWorkCache::default().update(self)
    }
}

#[cfg(test)]
mod tests {
    use types::{CorpusKey, CorpusSpec, Digest};

    use super::*;

    #[test]
    fn only_changed_blocks_are_summed_again() {
        let key = CorpusKey { tenant: Tenant::default(), name: "files".parse().unwrap() };
        let mut corpus = Corpus::new(key, CorpusSpec::default(), Timestamp(0));
        for number in 0..10_000_u64 {
            corpus.append(SegmentDescriptor { manifest: Digest::of(&number.to_le_bytes()), files: 2, bytes: number });
        }
        let mut sums = BlockSums::default();
        let bytes = |sums: &BlockSums| sums.blocks.values().map(|sum| sum.bytes).collect::<Vec<_>>();
        sums.update(&corpus, [1, 4_095, 4_096, 5_000, 9_999].into());
        assert_eq!(bytes(&sums), [4_096, 9_096, 9_999]);

        sums.blocks.insert(8_192, PendingWork { bytes: 7, ..PendingWork::default() });
        corpus.drop_segments(&[SegmentOrdinal(1), SegmentOrdinal(4_097)]);
        sums.update(&corpus, [4_096, 4_098, 9_999].into());
        assert_eq!(bytes(&sums), [0, 8_194, 7]);
        assert_eq!(sums.blocks[&4_096], PendingWork { segments: 2, files: 4, bytes: 8_194 });

        sums.update(&corpus, corpus.live());
        let sum = |ordinals: std::ops::Range<u64>| ordinals.sum::<u64>();
        assert_eq!(bytes(&sums), [sum(0..4_096) - 1, sum(4_096..8_192) - 4_097, sum(8_192..10_000)]);
    }
}
