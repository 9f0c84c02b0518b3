//! Chooses the segments to merge next. Only the leader makes this choice, but the state machine validates each merge
//! independently.
//!
//! Merges are size-tiered: the largest input is at most twice as large as the other inputs combined. The output is
//! therefore at least 1.5 times as large as any input, so each file takes part in O(log n) merges.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{
    BASE_SEGMENT_BYTES, CorpusId, MAX_SEGMENT_BYTES, MAX_SEGMENT_FILES, SegmentDescriptor, SegmentOrdinal, Timestamp,
};

use super::MAX_MERGE_SOURCES;
use crate::{Corpus, Coverage, State};

/// Minimum number of small segments in a merge while new files are still arriving. Fewer are enough if they fill a
/// segment.
const MIN_SOURCES_WHILE_GROWING: usize = 16;
/// Maximum number of findings per ruleset in one merge. The worker holds them in memory.
pub(super) const MAX_FINDINGS: u64 = 50_000;
/// Maximum number of archive members in one merge, if the corpus opens containers. An identities object holds that many
/// with paths of 250 bytes.
pub(super) const MAX_MEMBERS: u64 = 1 << 20;
/// Part of a worker's error for a merge whose members do not fit in an identities object.
const TOO_MANY_MEMBERS: &str = "list more archive members than one segment can";
/// Maximum estimated size of a merged content index. The worker holds it in memory twice.
pub(super) const MAX_INDEX_BYTES: u64 = 256 << 20;
/// Number of mergeable segments from which one merge's sources are chosen. Sorting them takes a few milliseconds.
const WINDOW: usize = 8_192;
/// The [size] of a full segment.
const FULL: u64 = MAX_SEGMENT_FILES as u64;

/// Returns how full a segment is, where `FULL` means at its limit. Uses the file count or the byte count, whichever is
/// closer to its limit.
fn size(segment: &SegmentDescriptor, max_bytes: u64) -> u64 {
    u64::from(segment.files).max(segment.bytes.div_ceil(max_bytes / FULL))
}

/// Returns whether a segment is at most half full, and may therefore be merged into one of up to `max_bytes`.
pub(super) fn has_room(segment: &SegmentDescriptor, max_bytes: u64) -> bool {
    size(segment, max_bytes) <= FULL / 2
}

/// Returns the segments, from `first` onward, that are small enough for [`State::compaction_candidates`].
pub(super) fn small_segments(corpus: &Corpus, first: SegmentOrdinal) -> impl Iterator<Item = u32> {
    corpus.segments_from(first).filter(|(_, it)| has_room(it, BASE_SEGMENT_BYTES)).map(|(ordinal, _)| ordinal.0)
}

/// Estimates the size of the content index for files of `bytes`, whose archive members count for up to 4 times as much.
pub(super) fn estimate_index_bytes(percent: u64, bytes: u64, member_bytes: u64) -> u64 {
    bytes.saturating_add(member_bytes.min(bytes.saturating_mul(4))).saturating_mul(percent) / 100
}

impl State {
    /// Returns the segments to merge in a corpus's next compaction, in ascending order. Returns `None` if no compaction
    /// is needed.
    ///
    /// While files keep arriving, a merge needs 16 segments, or enough to fill one new segment. If `is_quiet` is set, 2
    /// segments are enough. Runs in O(segments). Use a [`MergePlanner`](super::MergePlanner) for repeated calls.
    pub fn compaction_candidates(&self, id: CorpusId, now: Timestamp, is_quiet: bool) -> Option<Vec<SegmentOrdinal>> {
        self.candidates_among(id, &small_segments(self.corpus(id)?, SegmentOrdinal(0)).collect(), now, is_quiet)
    }

    /// Like [`Self::compaction_candidates`], given the corpus's [small segments](small_segments).
    pub(super) fn candidates_among(
        &self,
        id: CorpusId,
        small: &RoaringBitmap,
        now: Timestamp,
        is_quiet: bool,
    ) -> Option<Vec<SegmentOrdinal>> {
        let corpus = self.corpus(id).filter(|it| !it.spec.no_compaction && it.compaction.lease.is_none())?;
        let shrinkable = corpus.expiry.keys().filter(|segment| corpus.files_to_omit(**segment).is_some());
        let shrinkable: RoaringBitmap = shrinkable.map(|segment| segment.0).collect();
        if (small.len() < 2 && shrinkable.is_empty()) || !self.is_schedulable(id) {
            return None;
        }
        let idle = self.idle_segments(id, corpus, small | &shrinkable, now);
        let mut newest_first = (&idle & small).into_iter().rev();
        let windows = std::iter::repeat_with(|| Vec::from_iter(newest_first.by_ref().take(WINDOW)));
        let windows = windows.take_while(|window| !window.is_empty());
        let mut groups = windows.flat_map(|window| self.groups(id, corpus, window.into_iter().rev().collect()));
        let merge = groups.find_map(|group| self.choose(id, &group, BASE_SEGMENT_BYTES, is_quiet));
        merge.or_else(|| (idle & shrinkable).min().map(|segment| vec![SegmentOrdinal(segment)]))
    }

    /// Returns the mergeable subset of `segments`. Excludes any segment that an active hunt has yet to scan.
    pub(super) fn idle_segments(
        &self,
        id: CorpusId,
        corpus: &Corpus,
        segments: RoaringBitmap,
        now: Timestamp,
    ) -> RoaringBitmap {
        let mut idle = segments - &corpus.leased - self.segments_with_alert_history(corpus);
        idle -= self.segments_with_missing(id);
        // The merge would discard the job's work, including the first-seen times of the files that it hashes.
        idle -= &corpus.index.running;
        for (segment, _) in corpus.compaction.backoffs.iter().filter(|(_, backoff)| backoff.until > now) {
            idle.remove(segment.0);
        }
        for (_, version, coverage) in self.active_hunts(id) {
            idle &= coverage.done_at(version).unwrap_or(&RoaringBitmap::new());
        }
        for (_, coverage) in self.coverage_of(id) {
            idle -= coverage.unmergeable(&idle);
        }
        idle
    }

    /// Divides segments into groups whose members can be merged.
    ///
    /// Members must also have failed the same number of merges. This keeps a damaged segment out of the merges of new
    /// segments.
    pub(super) fn groups(&self, id: CorpusId, corpus: &Corpus, segments: RoaringBitmap) -> Vec<RoaringBitmap> {
        let mut by_failures: BTreeMap<u32, RoaringBitmap> = BTreeMap::new();
        for segment in segments {
            by_failures.entry(corpus.compaction.failures_of(SegmentOrdinal(segment))).or_default().insert(segment);
        }
        let mut groups: Vec<_> = by_failures.into_values().collect();
        for (_, coverage) in self.coverage_of(id) {
            groups =
                groups.into_iter().flat_map(|it| coverage.split_by_progress(it)).filter(|it| it.len() > 1).collect();
        }
        groups
    }

    /// Estimates the size of a segment's content index. Returns `None` if the corpus has no index.
    fn index_bytes(&self, id: CorpusId, segment: SegmentOrdinal) -> Option<u64> {
        let corpus = self.corpus(id)?;
        let (percent, bytes) = (corpus.spec.index?.percent, corpus.segment(segment)?.bytes.min(MAX_SEGMENT_BYTES));
        let archives = self.coverage_of(id).filter_map(|(_, coverage)| coverage.archives_of(segment));
        let members = archives.map(|it| it.totals().expanded_bytes).max().unwrap_or(0);
        Some(estimate_index_bytes(percent.into(), bytes, members))
    }

    /// Returns the number of a segment's members that count towards [`MAX_MEMBERS`], as far as hunts have seen them.
    fn counted_members(&self, id: CorpusId, corpus: &Corpus, segment: SegmentOrdinal) -> u64 {
        if corpus.spec.max_container_bytes() == 0 {
            return 0;
        }
        let archives = self.coverage_of(id).filter_map(|(_, coverage)| coverage.archives_of(segment));
        archives.map(|it| it.totals().members).max().unwrap_or(0)
    }

    /// Chooses segments to merge from `group`, smallest first. Returns `None` if no merge is worthwhile.
    pub(super) fn choose(
        &self,
        id: CorpusId,
        group: &RoaringBitmap,
        max_bytes: u64,
        is_quiet: bool,
    ) -> Option<Vec<SegmentOrdinal>> {
        let corpus = self.corpus(id)?;
        let size_of = |ordinal| {
            let index_bytes = if max_bytes > BASE_SEGMENT_BYTES { self.index_bytes(id, ordinal) } else { None };
            let by_index = index_bytes.map_or(0, |bytes| bytes / (MAX_INDEX_BYTES / FULL));
            Some((size(corpus.segment(ordinal)?, max_bytes).max(by_index), ordinal))
        };
        let mut sizes: Vec<_> = group.iter().map(SegmentOrdinal).filter_map(size_of).collect();
        sizes.sort_unstable();
        // Each failure halves the number of sources, which isolates a damaged segment by bisection.
        let failures = corpus.compaction.failures_of(sizes.first()?.1);
        let max_sources = (MAX_MERGE_SOURCES.min(sizes.len()) >> failures.min(u16::BITS)).max(2);
        // Bisection has reached pairs by then. Unlike damage, too many members are never repaired.
        let is_overfull = corpus.compaction.last_error.as_ref().is_some_and(|it| it.contains(TOO_MANY_MEMBERS));
        if is_overfull && failures >= MAX_MERGE_SOURCES.ilog2() {
            return None;
        }

        let mut findings: Vec<_> = self.coverage_of(id).map(|(_, coverage)| (coverage, 0)).collect();
        let (mut chosen, mut total, mut balanced, mut is_full) = (Vec::new(), 0, 0, false);
        let mut all_members = 0;
        for (size, segment) in sizes {
            let members = self.counted_members(id, corpus, segment);
            let found = |coverage: &Coverage| coverage.findings_of(segment).map_or(0, |it| u64::from(it.findings));
            if members > MAX_MEMBERS / 2 || findings.iter().any(|(coverage, _)| found(coverage) > MAX_FINDINGS / 2) {
                continue;
            }
            findings.iter_mut().for_each(|(coverage, sum)| *sum += found(coverage));
            all_members += members;
            is_full = chosen.len() == max_sources
                || total + size > FULL
                || all_members > MAX_MEMBERS
                || findings.iter().any(|it| it.1 > MAX_FINDINGS);
            if is_full {
                break;
            }
            chosen.push(segment);
            if size <= 2 * total {
                balanced = chosen.len();
            }
            total += size;
        }
        let min_sources = if is_quiet || (is_full && balanced == chosen.len()) { 2 } else { MIN_SOURCES_WHILE_GROWING };
        chosen.truncate(balanced);
        chosen.sort_unstable();
        (balanced >= min_sources).then_some(chosen)
    }
}
