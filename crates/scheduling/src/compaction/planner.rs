//! Limits how often the leader searches for segments to merge. Also detects when a corpus is quiet, meaning that no new
//! files have arrived recently.
//!
//! This state is not replicated, so a new leader waits for the full quiet period again.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{CorpusId, SegmentOrdinal, Timestamp};

use super::candidates::small_segments;
use crate::State;

/// Time without new files after which a corpus is quiet.
const QUIET_MS: u64 = 30_000;
/// Minimum time between two searches for mergeable segments in a corpus. Does not apply if a merge has ended since the
/// last search.
const SEARCH_INTERVAL_MS: u64 = 1_000;

/// Finds the next compaction of each corpus.
#[derive(Clone, Debug, Default)]
pub struct MergePlanner {
    corpora: BTreeMap<CorpusId, MergeSearch>,
}

#[derive(Clone, Debug, Default)]
struct MergeSearch {
    /// Number of segments added to the corpus, not counting merge outputs. A change means that new files have arrived,
    /// and updates `arrived_at`.
    arrivals: u64,
    arrived_at: Timestamp,
    /// The corpus's merge count when the planner last searched for segments to merge.
    merges: u64,
    search_at: Timestamp,
    found: Option<Vec<SegmentOrdinal>>,
    /// The small segments before `unexamined`. A segment's size never changes, so each is examined once.
    small: RoaringBitmap,
    unexamined: SegmentOrdinal,
}

impl MergePlanner {
    /// Returns the segments to merge in a corpus's next compaction.
    ///
    /// Before granting the job, the caller must check that no listing is running. This method checks all other
    /// conditions.
    ///
    /// Calls are cheap, because the result of [`State::compaction_candidates`] is cached for 1 s.
    pub fn next(&mut self, state: &State, id: CorpusId, now: Timestamp) -> Option<Vec<SegmentOrdinal>> {
        let corpus = state.corpus(id)?;
        if !self.corpora.contains_key(&id) {
            self.corpora.retain(|id, _| state.corpus(*id).is_some());
        }
        let watch = self.corpora.entry(id).or_insert_with(|| MergeSearch { arrived_at: now, ..MergeSearch::default() });
        let merges = corpus.compaction.merges;
        let arrivals = u64::from(corpus.next_ordinal().0).saturating_sub(merges);
        if arrivals != watch.arrivals {
            (watch.arrivals, watch.arrived_at) = (arrivals, now);
        }
        if corpus.compaction.lease.is_some() {
            (watch.found, watch.search_at) = (None, now);
            return None;
        }
        let is_stale = watch.found.as_ref().is_some_and(|sources| state.check_merge_grant(id, sources).is_err());
        if is_stale || merges != watch.merges || now >= watch.search_at {
            watch.small.extend(small_segments(corpus, watch.unexamined));
            watch.small -= corpus.dropped();
            watch.unexamined = corpus.next_ordinal();
            watch.found = state.candidates_among(id, &watch.small, now, now >= watch.arrived_at.plus_ms(QUIET_MS));
            (watch.merges, watch.search_at) = (merges, now.plus_ms(SEARCH_INTERVAL_MS));
        }
        watch.found.clone()
    }

    /// Returns whether a search within the last second found nothing to merge in a corpus.
    pub(crate) fn is_idle(&self, id: CorpusId, now: Timestamp) -> bool {
        self.corpora.get(&id).is_some_and(|watch| watch.found.is_none() && now < watch.search_at)
    }

    /// Returns whether the corpus was quiet at the last call of [`Self::next`], which must have been at `now`.
    pub(crate) fn is_quiet(&self, id: CorpusId, now: Timestamp) -> bool {
        self.corpora.get(&id).is_some_and(|watch| now >= watch.arrived_at.plus_ms(QUIET_MS))
    }
}
