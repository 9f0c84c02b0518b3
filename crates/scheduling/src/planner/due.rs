//! Finds the listings, look-ups and compactions that may start in a corpus.
//!
//! These kinds of job usually cannot run at the same time. To prevent starvation, the kind that has waited longest goes
//! first.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, SegmentOrdinal, SessionId, Timestamp};

use super::{Reservations, large_merges::LargeMerges};
use crate::{Corpus, Grant, MAX_RANGES_PER_JOB, MergePlanner, RangeView, State, Work, discovery::contains};

/// Throttles early listings of corpora that are large enough to have key ranges. If the last listing took 1 minute of
/// job time, an early one may start no sooner than this many minutes after it.
const EARLY_COST_FACTOR: u64 = 4;
/// Maximum number of key ranges to combine into one listing job. It is well below the limit on ranges in a job's
/// result, because the job may split them.
const MAX_COALESCED: usize = MAX_RANGES_PER_JOB / 16;

/// The leader's state for scheduling listings, look-ups and compactions.
#[derive(Clone, Debug, Default)]
pub(super) struct DueJobs {
    /// Corpora to list ahead of their schedule.
    pub(super) early: BTreeSet<CorpusId>,
    /// Corpora that have keys to look up.
    pub(super) look_ups: BTreeSet<CorpusId>,
    merges: MergePlanner,
    pub(super) large: LargeMerges,
    /// When each [`kind`] of job was last planned in each corpus, using `grants` as a clock. The kind that has waited
    /// longest goes next.
    turns: BTreeMap<CorpusId, [u64; 3]>,
    grants: u64,
    /// Grants that were planned for range listings. They may not be in the replicated state yet.
    planned: Vec<Grant>,
}

/// The inputs of one planning pass.
#[derive(Clone, Copy)]
pub(super) struct Round<'a> {
    pub(super) state: &'a State,
    pub(super) reservations: &'a Reservations,
    pub(super) now: Timestamp,
    /// Number of sessions that have a free slot and support range listings, look-ups and compactions.
    pub(super) capable: usize,
}

impl DueJobs {
    /// Returns the jobs that may start in a corpus, in priority order. Granting one job may prevent the later ones from
    /// starting.
    pub(super) fn of(&mut self, round: Round<'_>, id: CorpusId, corpus: &Corpus) -> Vec<Work> {
        let Round { state, reservations, now, capable } = round;
        let is_reserved = reservations.listings_of(id).any(|work| !matches!(work, Work::ListRange { .. }));
        if corpus.has_exclusive_job() || is_reserved {
            return Vec::new();
        }
        let is_due = self.is_listing_due(id, corpus, now);
        let mut jobs = Vec::new();
        if capable > 0 && self.look_ups.contains(&id) && corpus.discovery.look_up_backoff.until <= now {
            jobs.push(Work::LookUp { corpus: id });
        }
        if !corpus.discovery.has_ranges() {
            jobs.extend(is_due.then_some(Work::List { corpus: id }));
        } else if capable > 0 && (is_due || corpus.is_listing()) {
            jobs.extend(range_jobs(round, id, corpus));
        }
        if capable > 0 && corpus.discovery.jobs.is_empty() && reservations.listings_of(id).next().is_none() {
            jobs.extend(self.next_merge(round, id, corpus).map(|sources| Work::Compact { corpus: id, sources }));
        }
        if jobs.is_empty() || !state.is_schedulable(id) {
            return Vec::new();
        }
        let turns = self.turns.get(&id).copied().unwrap_or_default();
        jobs.sort_by_key(|work| kind(work).map(|kind| turns[kind]));
        jobs
    }

    /// Returns the sources of a corpus's next compaction. Small merges go before large ones.
    fn next_merge(&mut self, round: Round<'_>, id: CorpusId, corpus: &Corpus) -> Option<Vec<SegmentOrdinal>> {
        let Round { state, now, .. } = round;
        // The search for small segments examines the whole corpus, so it is not repeated after each large merge.
        if self.merges.is_idle(id, now)
            && let Some(sources) = self.large.next_to_commit(round, id)
        {
            return Some(sources);
        }
        // Merge only segments that are not waiting for a scan, so that a merge delays no finding. All sources have the
        // same scan progress, so checking the first is enough.
        let is_done = |sources: &Vec<_>| sources.first().is_some_and(|first| !state.is_pending(id, *first));
        let small = self.merges.next(state, id, now).filter(is_done);
        self.large.search(round, (id, corpus), small.is_none() && self.merges.is_quiet(id, now));
        small.or_else(|| self.large.next_to_commit(round, id))
    }

    /// Returns the session and corpus of each running or planned range listing.
    pub(super) fn range_listers(&mut self, round: Round<'_>) -> BTreeSet<(SessionId, CorpusId)> {
        let Round { state, reservations, .. } = round;
        self.planned.retain(|grant| reservations.listings_of(grant.work.corpus()).any(|work| *work == grant.work));
        let leases = state.corpora().flat_map(|(_, corpus)| corpus.discovery.range_leases());
        let running = leases.filter_map(|lease| state.lease(lease)).map(|lease| (lease.session, lease.work.corpus()));
        running.chain(self.planned.iter().map(|grant| (grant.session, grant.work.corpus()))).collect()
    }

    pub(super) fn on_planned(&mut self, grant: &Grant) {
        let Some(kind) = kind(&grant.work) else { return };
        self.large.on_planned(&grant.work);
        self.grants += 1;
        self.turns.entry(grant.work.corpus()).or_default()[kind] = self.grants;
        if matches!(grant.work, Work::ListRange { .. }) {
            self.planned.push(grant.clone());
        }
    }

    /// Removes the entries of deleted corpora.
    pub(super) fn prune(&mut self, state: &State) {
        self.turns.retain(|id, _| state.corpus(*id).is_some());
        self.large.prune(state);
    }

    fn is_listing_due(&self, id: CorpusId, corpus: &Corpus, now: Timestamp) -> bool {
        let pause_ms = corpus.discovery.cost_ms.saturating_mul(EARLY_COST_FACTOR);
        let has_paused = || corpus.listing.last_done_at.is_none_or(|done| done.plus_ms(pause_ms) <= now);
        corpus.listing.due_at <= now || (self.early.contains(&id) && (!corpus.discovery.has_ranges() || has_paused()))
    }
}

/// Maps a job to its array index in `DueJobs::turns`. Returns `None` for scans and index jobs, which are not part of
/// that round robin.
fn kind(work: &Work) -> Option<usize> {
    match work {
        Work::LookUp { .. } => Some(0),
        Work::List { .. } | Work::ListRange { .. } => Some(1),
        Work::Compact { .. } => Some(2),
        Work::Scan { .. } | Work::Index { .. } => None,
    }
}

/// Plans listing jobs for the corpus's key ranges. Returns at most one job per available worker session.
///
/// Small adjacent ranges share a job, up to half the file count of a full range to leave room for growth. The largest
/// range ever seen is taken as full. A range of unknown size gets its own job.
fn range_jobs(round: Round<'_>, id: CorpusId, corpus: &Corpus) -> Vec<Work> {
    let discovery = &corpus.discovery;
    let is_reserved = |key: &[u8]| {
        let covers =
            |work: &Work| matches!(work, Work::ListRange { start, end, .. } if contains(start, end.as_deref(), key));
        round.reservations.listings_of(id).any(covers)
    };
    let is_free = |it: &RangeView<'_>| {
        (it.range.pending || !corpus.is_listing())
            && it.range.backoff.until <= round.now
            && !discovery.is_being_listed(it.start)
            && !is_reserved(it.start)
    };
    // A range that has failed is also listed alone, so that it does not hold back its neighbours again.
    let size = |it: &RangeView<'_>| it.range.files.filter(|_| it.range.backoff.failures == 0);
    let mut free = discovery.ranges().filter(is_free).peekable();
    let mut jobs = Vec::new();
    while jobs.len() < round.capable
        && let Some(first) = free.next()
    {
        let (mut end, mut files) = (first.end, size(&first));
        for _ in 1..MAX_COALESCED {
            let sum = |next: &RangeView<'_>| {
                files?.checked_add(size(next)?).filter(|sum| *sum <= discovery.largest_range / 2)
            };
            let Some(next) = free.next_if(|next| Some(next.start) == end && sum(next).is_some()) else { break };
            (end, files) = (next.end, sum(&next));
        }
        jobs.push(Work::ListRange { corpus: id, start: first.start.to_vec(), end: end.map(<[u8]>::to_vec) });
    }
    jobs
}
