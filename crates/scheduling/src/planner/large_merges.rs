//! Schedules the merges that produce large segments.
//!
//! ```text
//! search ─► index jobs write the merged content indexes, in parallel ─► compactions commit them, one at a time
//! ```
//!
//! A compaction excludes the corpus's listings and look-ups, so it must be short. Nearly all of a large merge's bytes
//! are in its content index, whose key does not depend on when the merge is committed. An index job therefore writes it
//! first, under a lease on the first source. The compaction only checks that the index exists.
//!
//! This state is not replicated. A new leader searches again, and garbage collection deletes unused indexes.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{BASE_SEGMENT_BYTES, CorpusId, LeaseId, SegmentDescriptor, SegmentOrdinal, Timestamp};

use super::{Planner, due::Round};
use crate::{Command, Corpus, IndexResult, LARGE_MERGES_FORMAT, MergeSource, State, Work};

/// Maximum number of planned merges per corpus. Preparing one takes about 20 times as long as committing it.
const MAX_PLANNED: usize = 32;
/// Number of segments that one search examines. It takes a few milliseconds, however large the corpus is.
const WINDOW: usize = 4_096;
const SEARCH_INTERVAL_MS: u64 = 1_000;
/// Time after which a planned merge is dropped. It is well below the age at which an unused index is deleted.
const EXPIRY_MS: u64 = 15 * 60_000;

#[derive(Clone, Debug, Default)]
pub(super) struct LargeMerges {
    /// The content index format of all workers. `None` while a member or a worker does not support large merges.
    pub(super) index_format: Option<u32>,
    corpora: BTreeMap<CorpusId, Plan>,
}

#[derive(Clone, Debug, Default)]
struct Plan {
    merges: Vec<Merge>,
    /// The next search examines the segments before this ordinal, or the newest ones if it is `None`.
    before: Option<u32>,
    search_at: Timestamp,
}

#[derive(Clone, Debug)]
struct Merge {
    /// At least 2 segments, in ascending order.
    sources: Vec<SegmentOrdinal>,
    stage: Stage,
    expires_at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Unprepared,
    Preparing,
    Ready,
}

impl LargeMerges {
    /// Plans more merges in a corpus, at most once per second.
    pub(super) fn search(&mut self, round: Round<'_>, (id, corpus): (CorpusId, &Corpus), is_quiet: bool) {
        let Round { state, reservations, now, .. } = round;
        let Some(format) = self.index_format.filter(|_| corpus.max_merged_bytes() > BASE_SEGMENT_BYTES) else {
            self.corpora.remove(&id);
            return;
        };
        let plan = self.corpora.entry(id).or_default();
        if now < plan.search_at || corpus.is_listing() {
            return;
        }
        plan.search_at = now.plus_ms(SEARCH_INTERVAL_MS);
        plan.merges.retain(|merge| {
            let is_running = corpus.index.running.contains(merge.sources[0].0)
                || reservations.indexes.contains(&merge.index_job(id));
            if merge.stage == Stage::Preparing { is_running } else { now < merge.expires_at }
        });
        // A worker that prepares a merge steals no work, and a sweep of large segments needs that to end quickly.
        let mut scanned = corpus.leased.iter().filter_map(|segment| corpus.segment(SegmentOrdinal(segment)));
        if plan.merges.len() >= MAX_PLANNED || scanned.any(SegmentDescriptor::is_large) {
            return;
        }
        let mut live = corpus.live();
        live.remove_range(plan.before.unwrap_or(u32::MAX)..);
        let window: RoaringBitmap = live.iter().rev().take(WINDOW).collect();
        let segments = plan.available(corpus, window.clone(), format, now);
        let found = state.large_merges((id, corpus), &segments, now, is_quiet, MAX_PLANNED - plan.merges.len());
        if found.is_empty() {
            plan.before = window.min().filter(|_| window.len() < live.len());
        }
        let stage = if corpus.spec.index.is_some() { Stage::Unprepared } else { Stage::Ready };
        let expires_at = now.plus_ms(EXPIRY_MS);
        plan.merges.extend(found.into_iter().map(|sources| Merge { sources, stage, expires_at }));
    }

    /// Returns an index job that prepares a merge.
    pub(super) fn next_to_prepare(&mut self, round: Round<'_>, id: CorpusId) -> Option<Work> {
        self.next(round, id, Stage::Unprepared).map(|merge| merge.index_job(id))
    }

    /// Returns the sources of a merge that a compaction can commit.
    pub(super) fn next_to_commit(&mut self, round: Round<'_>, id: CorpusId) -> Option<Vec<SegmentOrdinal>> {
        self.next(round, id, Stage::Ready).map(|merge| merge.sources.clone())
    }

    /// Returns the first merge at `stage` whose sources no index job is reading. Drops those before it that are no
    /// longer possible.
    fn next(&mut self, round: Round<'_>, id: CorpusId, stage: Stage) -> Option<&Merge> {
        let Round { state, reservations, now, .. } = round;
        let is_enabled = self.index_format.is_some() && state.format() >= LARGE_MERGES_FORMAT;
        let corpus = state.corpus(id).filter(|it| is_enabled && !it.spec.no_compaction)?;
        let is_indexing = |segment: &SegmentOrdinal| {
            corpus.index.running.contains(segment.0)
                || reservations.indexes.contains(&Work::Index { corpus: id, segment: *segment })
        };
        let merges = &mut self.corpora.get_mut(&id)?.merges;
        loop {
            let position = merges.iter().position(|it| it.stage == stage && !it.sources.iter().any(is_indexing))?;
            let Merge { sources, expires_at, .. } = &merges[position];
            let is_idle = |source: &SegmentOrdinal| !corpus.leased.contains(source.0) && !state.is_pending(id, *source);
            if now < *expires_at && sources.iter().all(is_idle) && state.merge_layout(id, sources).is_some() {
                return merges.get(position);
            }
            merges.remove(position);
        }
    }

    /// Records that the job from [`Self::next_to_prepare`] was planned.
    pub(super) fn on_preparing(&mut self, work: &Work) {
        if let Some(merge) = self.merge_of(work) {
            merge.stage = Stage::Preparing;
        }
    }

    /// Forgets a merge whose compaction was planned.
    pub(super) fn on_planned(&mut self, work: &Work) {
        if let Work::Compact { corpus, sources } = work
            && let Some(plan) = self.corpora.get_mut(corpus)
        {
            plan.merges.retain(|merge| merge.sources != *sources);
        }
    }

    /// Records a worker's result before it is applied.
    pub(super) fn observe(&mut self, state: &State, lease: LeaseId, settlement: &Command) {
        if matches!(settlement, Command::SettleIndex { result: IndexResult::MergePrepared, .. })
            && let Some(merge) = state.lease(lease).and_then(|lease| self.merge_of(&lease.work))
        {
            merge.stage = Stage::Ready;
        }
    }

    /// Removes the plans of deleted corpora.
    pub(super) fn prune(&mut self, state: &State) {
        self.corpora.retain(|id, _| state.corpus(*id).is_some());
    }

    fn merge_of(&mut self, work: &Work) -> Option<&mut Merge> {
        let id = work.corpus();
        self.corpora.get_mut(&id)?.merges.iter_mut().find(|merge| merge.index_job(id) == *work)
    }
}

impl Plan {
    /// Returns the `segments` that are in no planned merge, and whose content index the workers can copy.
    fn available(&self, corpus: &Corpus, mut segments: RoaringBitmap, format: u32, now: Timestamp) -> RoaringBitmap {
        segments -= self.merges.iter().flat_map(|merge| &merge.sources).map(|it| it.0).collect::<RoaringBitmap>();
        if corpus.spec.index.is_some() {
            segments &= corpus.index.at_least(format) - corpus.index.at_least(format.saturating_add(1));
            for (segment, _) in corpus.index.backoffs.iter().filter(|(_, backoff)| backoff.until > now) {
                segments.remove(segment.0);
            }
        }
        segments
    }
}

impl Merge {
    fn index_job(&self, corpus: CorpusId) -> Work {
        Work::Index { corpus, segment: self.sources[0] }
    }
}

impl Planner {
    /// Returns whether merges are waiting for the log to use [`LARGE_MERGES_FORMAT`], which every member reads.
    pub fn awaits_large_merges_format(&self, state: &State) -> bool {
        let large = &self.due.large;
        state.format() < LARGE_MERGES_FORMAT
            && large.index_format.is_some()
            && large.corpora.values().any(|plan| !plan.merges.is_empty())
    }

    /// Returns the sources of the merge that the index job under `lease` prepares, or `None` for an ordinary index job.
    pub fn merge_to_prepare(&self, state: &State, lease: LeaseId) -> Option<Vec<MergeSource>> {
        let work = &state.lease(lease)?.work;
        let id = work.corpus();
        let mut merges = self.due.large.corpora.get(&id)?.merges.iter();
        let merge = merges.find(|merge| merge.stage == Stage::Preparing && merge.index_job(id) == *work)?;
        state.merge_sources(id, &merge.sources)
    }
}
