//! Decides in which segments a hash index rules out some hashes. Does no I/O.

use corpus::hash_index::{Row, key_of};
use protocol::v1::CoverageGapKind;
use roaring::RoaringBitmap;
use scheduling::{HashIndex, IndexedSegment, Lacking};
use types::{FileHash, FileOrdinal, HashKind};

use super::counts;
use crate::leader::hash_index::INCOMPLETE_ARCHIVES;

/// The hashes to rule out, in the form that an index needs.
#[derive(Debug)]
pub(crate) struct WantedHashes {
    /// Ascending and distinct.
    pub(super) keys: Vec<u64>,
    kinds: Vec<HashKind>,
}

impl WantedHashes {
    pub(crate) fn new(hashes: &[FileHash]) -> Self {
        let mut keys: Vec<_> = hashes.iter().map(key_of).collect();
        keys.sort_unstable();
        keys.dedup();
        let is_used = |kind: &HashKind| hashes.iter().any(|hash| hash.kind() == *kind);
        Self { keys, kinds: HashKind::ALL.into_iter().filter(is_used).collect() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns whether the index has the wanted kinds of hashes for all of a segment's files and members, apart from
    /// `excepted` and deleted files.
    pub(crate) fn can_rule_out(&self, record: &IndexedSegment, excepted: &[FileOrdinal]) -> bool {
        has_hashes(record, &self.kinds, excepted)
    }
}

/// Returns whether only `excepted` files can lack one of these `kinds` of hashes. They must include the deleted files.
fn has_hashes(record: &IndexedSegment, kinds: &[HashKind], excepted: &[FileOrdinal]) -> bool {
    if record.counts.iter().any(|(counter, _)| *counter == INCOMPLETE_ARCHIVES) {
        return false;
    }
    match &record.lacking {
        Lacking::Nothing => true,
        Lacking::Files(files) if files.iter().all(|file| excepted.contains(file)) => true,
        // The files may lack only other kinds.
        Lacking::Files(_) | Lacking::Many => {
            let totals = record.counts.iter().map(|(counter, count)| (*counter, u64::from(*count))).collect();
            let (_, coverage) = counts::decode(&totals, "", kinds);
            coverage.gaps.iter().all(|gap| gap.kind() == CoverageGapKind::DeletedFiles)
        }
    }
}

/// Removes the segments that may have a hash. `rows` has the hashes' encoded rows in each of the index's runs.
pub(super) fn remove_found(segments: &mut RoaringBitmap, index: &HashIndex, rows: &[Vec<u8>]) {
    for (run, rows) in index.runs().values().zip(rows) {
        for row in Row::decode_all(rows) {
            if row.is_overflow() {
                *segments -= &run.segments; // the hash is common, and the run lists only some of its places
            } else {
                segments.remove(row.segment);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1;
    use scheduling::{Command, HashIndexCommand};
    use types::{CorpusId, SegmentOrdinal};

    use super::*;
    use crate::testing::fixtures::{commit, state_with};

    fn record(counts: Vec<(u16, u32)>, lacking: Lacking) -> IndexedSegment {
        IndexedSegment { pack: 1, start: 0, rows: 1, counts, lacking }
    }

    #[test]
    fn scanned_file_without_the_kind_of_hash_needs_a_job() {
        let gap = |kind, hash| {
            let gaps = vec![v1::CoverageGap::new(kind, "files", 1).for_hash(hash)];
            counts::encode(&v1::HashCoverage::default(), &v1::AnswerCoverage { gaps, skipped: None })
        };
        let lacks = |file| Lacking::Files(vec![FileOrdinal(file)]);
        for (record, expected) in [
            (record(Vec::new(), Lacking::Nothing), [true, true]),
            (record(vec![(INCOMPLETE_ARCHIVES, 1)], Lacking::Nothing), [false, false]),
            (record(gap(CoverageGapKind::TooLarge, None), lacks(7)), [true, true]),
            (record(gap(CoverageGapKind::TooLarge, None), lacks(8)), [false, false]),
            (record(gap(CoverageGapKind::HashNotStored, Some(HashKind::Md5)), Lacking::Many), [true, false]),
            (record(gap(CoverageGapKind::NotUnpacked, None), Lacking::Many), [false, false]),
        ] {
            let known = [HashKind::Sha256, HashKind::Md5].map(|kind| has_hashes(&record, &[kind], &[FileOrdinal(7)]));
            assert_eq!(known, expected, "{record:?}");
        }
    }

    #[test]
    fn row_removes_its_segment_and_a_capped_hash_its_whole_run() {
        let (mut state, corpus) = (state_with(&[("red", 4)]), CorpusId(1));
        for (id, ordinals) in [(1, [0, 1]), (2, [2, 3])] {
            let segments = ordinals.map(SegmentOrdinal);
            let records = segments.map(|it| (it, IndexedSegment { pack: id, ..record(Vec::new(), Lacking::Nothing) }));
            let command = HashIndexCommand::BeginBuild { id, segments: segments.into() };
            commit(&mut state, 100 * id, Command::HashIndex { corpus, command });
            let command = HashIndexCommand::FinishBuild { id, buckets: 1, segments: records.into() };
            commit(&mut state, 100 * id + 1, Command::HashIndex { corpus, command });
        }
        let rows = [1, u32::MAX].map(|segment| {
            let mut bytes = Vec::new();
            Row { key: 5, segment, block: 0 }.encode(&mut bytes);
            bytes
        });
        let mut segments = (0..4_u32).collect();
        remove_found(&mut segments, &state.corpus(corpus).unwrap().hash_index, &rows);
        assert_eq!(Vec::from_iter(segments), [0]);
    }
}
