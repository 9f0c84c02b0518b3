//! Uses a corpus's hash index to skip the segments that have none of a report's hashes.

use std::collections::{BTreeMap, BTreeSet};

use corpus::hash_index::{Row, key_of};
use protocol::{
    look_up::{MAX_HASHES, Query},
    v1::{self, OrderKind},
};
use scheduling::{Corpus, HashIndex};
use types::{HashKind, SegmentOrdinal};

use super::Records;
use crate::{
    low_priority::run_blocking,
    maintenance::hash_index::{counts, find_rows},
};

/// The covered segments that may have a wanted hash.
#[derive(Default)]
pub(super) struct Prefilter(BTreeSet<u32>);

impl Prefilter {
    /// Returns `None` if the index cannot answer. Every segment must then be searched.
    pub(super) async fn read(
        records: &Records,
        corpus: &Corpus,
        reference: v1::CorpusRef,
        queries: &[Query],
    ) -> Option<Self> {
        let Records { store, proposer, dispatcher, .. } = records;
        let mut keys = BTreeSet::new();
        for query in queries {
            if let Query::Hashes(hashes) = query {
                keys.extend(hashes.iter().map(key_of));
            }
        }
        let (keys, mut done, mut prefilter) = (Vec::from_iter(keys), 0, Self::default());
        while done < keys.len() {
            if corpus.hash_index.runs().is_empty() || !dispatcher.supports(&corpus.key.tenant, OrderKind::HashIndex) {
                return None;
            }
            let page = &keys[done..keys.len().min(done + MAX_HASHES)];
            let found = find_rows(store, proposer, dispatcher, corpus, reference.clone(), page).await.ok()?;
            done += found.keys_done as usize;
            run_blocking(|| prefilter.add(&corpus.hash_index, &found.rows));
        }
        Some(prefilter)
    }

    /// Adds the encoded rows of each run.
    fn add(&mut self, index: &HashIndex, rows: &[Vec<u8>]) {
        for (run, rows) in index.runs().values().zip(rows) {
            if Row::decode_all(rows).any(Row::is_overflow) {
                self.0.extend(run.segments.iter());
            } else {
                self.0.extend(Row::decode_all(rows).map(|row| row.segment));
            }
        }
    }

    /// Removes the segments that need no look-up, and returns their gaps.
    pub(super) fn narrow(
        &self,
        corpus: &Corpus,
        segments: &mut Vec<SegmentOrdinal>,
        kinds: &[HashKind],
    ) -> v1::AnswerCoverage {
        let mut totals = BTreeMap::<u16, u64>::new();
        segments.retain(|segment| {
            let skipped = corpus.hash_index.segment(*segment).filter(|_| !self.0.contains(&segment.0));
            for (counter, count) in skipped.into_iter().flat_map(|it| &it.counts) {
                *totals.entry(*counter).or_default() += u64::from(*count);
            }
            skipped.is_none()
        });
        counts::decode(&totals, corpus.key.name.as_str(), kinds).1
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, HashIndexCommand, IndexedSegment, Lacking};
    use types::CorpusId;

    use super::*;
    use crate::{
        leader::hash_index::INCOMPLETE_ARCHIVES,
        testing::fixtures::{commit, state_with},
    };

    #[test]
    fn covered_segment_without_a_row_is_skipped_and_keeps_its_gaps() {
        let (mut state, corpus, covered) = (state_with(&[("red", 4)]), CorpusId(1), [0, 1, 2].map(SegmentOrdinal));
        let counts = vec![(INCOMPLETE_ARCHIVES, 1)];
        let record = IndexedSegment { pack: 1, start: 0, rows: 3, counts, lacking: Lacking::Nothing };
        let begin = HashIndexCommand::BeginBuild { id: 1, segments: covered.to_vec() };
        let segments = covered.map(|it| (it, record.clone())).to_vec();
        for (index, command) in [(100, begin), (101, HashIndexCommand::FinishBuild { id: 1, buckets: 1, segments })] {
            commit(&mut state, index, Command::HashIndex { corpus, command });
        }
        let corpus = state.corpus(corpus).unwrap();
        for (segment, searched, archives) in [(1, vec![1, 3], 2), (u32::MAX, vec![0, 1, 2, 3], 0)] {
            let (mut prefilter, mut rows) = (Prefilter::default(), Vec::new());
            Row { key: 7, segment, block: 0 }.encode(&mut rows);
            prefilter.add(&corpus.hash_index, &[rows]);
            let mut segments: Vec<_> = (0..4).map(SegmentOrdinal).collect();
            let gaps = prefilter.narrow(corpus, &mut segments, &[HashKind::Sha256]).gaps;
            assert_eq!(segments.iter().map(|it| it.0).collect::<Vec<_>>(), searched);
            assert_eq!(gaps.iter().map(|gap| gap.count).sum::<u64>(), archives);
        }
    }
}
