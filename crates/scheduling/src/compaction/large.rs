//! Chooses the merges that produce large segments, which are those of more than 256 MiB.

use roaring::RoaringBitmap;
use types::{BASE_SEGMENT_BYTES, CorpusId, MAX_SEGMENT_BYTES, MAX_SEGMENT_FILES, SegmentOrdinal, Timestamp};

use super::candidates::{MAX_FINDINGS, MAX_INDEX_BYTES, MAX_MEMBERS, estimate_index_bytes, has_room};
use crate::{Corpus, State};

/// Number of segments that a corpus without a content index keeps at least, so that a sweep has a job for every worker.
const MIN_SEGMENTS: u64 = 1_024;
/// Number of adjacent candidates from which one merge's sources are chosen.
const NEIGHBOURS: usize = 128;
/// Maximum number of segments that [`State::merged_segment_count`] examines. Larger corpora are judged by their totals.
const MAX_EXAMINED: u32 = 256;

impl Corpus {
    /// Returns the size up to which the corpus's segments are merged.
    ///
    /// With a content index, a job costs about the same requests whatever its segment's size, and reads few files. Such
    /// a corpus therefore gets the largest segments, and relies on work stealing for rules that read many.
    pub(crate) fn max_merged_bytes(&self) -> u64 {
        if self.spec.no_compaction || self.bytes <= BASE_SEGMENT_BYTES {
            BASE_SEGMENT_BYTES
        } else if self.spec.index.is_some() {
            MAX_SEGMENT_BYTES
        } else {
            1 << (self.bytes / MIN_SEGMENTS).clamp(BASE_SEGMENT_BYTES, MAX_SEGMENT_BYTES).ilog2()
        }
    }
}

impl State {
    /// Returns up to `limit` disjoint merges among `segments`, newest first. Each produces a large segment.
    ///
    /// Unless the corpus `is_quiet`, leaves out the segments that [`Self::compaction_candidates`] may choose.
    pub(crate) fn large_merges(
        &self,
        (id, corpus): (CorpusId, &Corpus),
        segments: &RoaringBitmap,
        now: Timestamp,
        is_quiet: bool,
        limit: usize,
    ) -> Vec<Vec<SegmentOrdinal>> {
        let max_bytes = corpus.max_merged_bytes();
        let is_candidate = |ordinal: &u32| {
            let segment = corpus.segment(SegmentOrdinal(*ordinal));
            segment.is_some_and(|it| has_room(it, max_bytes) && (is_quiet || !has_room(it, BASE_SEGMENT_BYTES)))
        };
        let idle = self.idle_segments(id, corpus, segments.iter().filter(is_candidate).collect(), now);
        let mut merges = Vec::new();
        for group in self.groups(id, corpus, idle) {
            for neighbours in Vec::from_iter(group).rchunks(NEIGHBOURS) {
                let mut rest: RoaringBitmap = neighbours.iter().copied().collect();
                while merges.len() < limit
                    && let Some(sources) = self.choose(id, &rest, max_bytes, is_quiet)
                {
                    sources.iter().for_each(|source| _ = rest.remove(source.0));
                    let bytes: u64 = sources.iter().filter_map(|it| corpus.segment(*it)).map(|it| it.bytes).sum();
                    merges.extend((bytes > BASE_SEGMENT_BYTES).then_some(sources));
                }
            }
        }
        merges
    }

    /// Estimates the number of segments that a corpus has once they are merged into large ones. Returns `None` if no
    /// such merges are due. The cost does not grow with the corpus's files.
    pub fn merged_segment_count(&self, id: CorpusId) -> Option<u32> {
        let corpus = self.corpus(id).filter(|it| it.max_merged_bytes() > BASE_SEGMENT_BYTES)?;
        let needed = self.segments_by_limit(id, corpus);
        let count = corpus.segment_count();
        let is_due = if count > MAX_EXAMINED {
            // Merges end when nearly every segment is over half full, by any of the limits.
            let leftovers = u64::from(MAX_EXAMINED / 2 + count / 16);
            u64::from(count) > 2 * needed.iter().sum::<u64>() + leftovers
        } else {
            // A search leaves out the sources of running jobs.
            corpus.compaction.lease.is_some()
                || !corpus.index.running.is_empty()
                || !self.large_merges((id, corpus), &corpus.live(), self.now(), true, 1).is_empty()
        };
        u32::try_from(needed.into_iter().max()?).ok().filter(|merged| is_due && *merged < count)
    }

    /// Returns the number of full segments that a corpus needs under each limit of [`Self::choose`].
    fn segments_by_limit(&self, id: CorpusId, corpus: &Corpus) -> [u64; 5] {
        // Earlier versions count too, because a new version's totals start at 0.
        let hunts = || self.coverage_of(id).flat_map(|(_, coverage)| coverage.hunts()).map(|(_, hunt)| hunt);
        let members = hunts().map(|hunt| hunt.archives.expanded_bytes).max().unwrap_or(0);
        let with_containers = hunts().filter(|_| corpus.spec.max_container_bytes() > 0);
        let percent = corpus.spec.index.map_or(0, |index| u64::from(index.percent));
        [
            corpus.files.div_ceil(MAX_SEGMENT_FILES as u64),
            corpus.bytes.div_ceil(corpus.max_merged_bytes()),
            estimate_index_bytes(percent, corpus.bytes, members).div_ceil(MAX_INDEX_BYTES),
            hunts().map(|hunt| hunt.findings).max().unwrap_or(0).div_ceil(MAX_FINDINGS),
            with_containers.map(|hunt| hunt.archives.members).max().unwrap_or(0).div_ceil(MAX_MEMBERS),
        ]
    }
}
