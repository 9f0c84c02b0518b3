//! Keeps jobs away from the workers on which such jobs hang.
//!
//! A mount may be dead on one node only, so the backoff applies to one corpus on one worker. When it ends, the worker
//! gets a single job as a probe. A worker runs one probe at a time, however many corpora hang on it.

use std::collections::BTreeMap;

use types::{CorpusId, LeaseId, SegmentOrdinal, SessionId, Timestamp};

use super::FreeSlots;
use crate::{Grant, Lease, State, Work};

/// Initial backoff of a corpus on a worker. It doubles with each failed probe.
const CORPUS_BACKOFF_MS: u64 = 5_000;
const MAX_CORPUS_BACKOFF_MS: u64 = 60_000;
/// Maximum time that each other hung corpus of the worker adds to that limit.
const MAX_PROBE_MS: u64 = 120_000;
/// Initial backoff of a whole worker, and the time for which a stalled segment goes last. Both double, up to 64 minutes.
const LONG_BACKOFF_MS: u64 = 60_000;
const MAX_DOUBLINGS: u32 = 6;
/// Time after which a backoff that has ended is forgotten without a probe, because there was no work for one.
const EXPIRY_MS: u64 = 300_000;
/// Age from which a probe that still advances has succeeded. It may be a job of several hours.
const PROVEN_AFTER_MS: u64 = 60_000;
/// Maximum number of remembered segments per corpus.
const MAX_SEGMENTS: usize = 256;

/// The way in which a job uses storage. One hung directory or file does not stop the corpus's jobs of other kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Listing,
    Reading,
    Compaction,
}

impl Access {
    pub(super) fn of(work: &Work) -> Self {
        match work {
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => Self::Listing,
            Work::Scan { .. } | Work::Index { .. } => Self::Reading,
            Work::Compact { .. } => Self::Compaction,
        }
    }
}

/// The jobs that hang on a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    Worker,
    Corpus(CorpusId, Access),
}

impl Scope {
    pub(super) fn of(work: &Work) -> Self {
        Self::Corpus(work.corpus(), Access::of(work))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Hangs {
    /// The workers that have at least one backoff.
    workers: BTreeMap<SessionId, Worker>,
    /// The pending segments whose scans have stalled on any worker.
    segments: BTreeMap<CorpusId, BTreeMap<SegmentOrdinal, Backoff>>,
}

#[derive(Clone, Debug, Default)]
struct Worker {
    backoffs: BTreeMap<Scope, Backoff>,
    probe: Option<Probe>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    doublings: u32,
    /// The time of the last stall, or 0 before the first.
    stalled_at: Timestamp,
    until: Timestamp,
}

#[derive(Clone, Debug)]
enum Probe {
    Planned(Work),
    Running(LeaseId),
}

impl Backoff {
    /// Records a stall, and returns the factor for its delay. Jobs that hang together count once.
    fn count(&mut self, job: &Lease, now: Timestamp) -> u64 {
        if self.stalled_at > Timestamp(0) && job.granted_at >= self.stalled_at {
            self.doublings = MAX_DOUBLINGS.min(self.doublings + 1);
        }
        self.stalled_at = now;
        1 << self.doublings
    }
}

impl Hangs {
    /// Starts or extends the backoff of `scope` on a job's worker.
    pub(super) fn on_stalled(&mut self, id: LeaseId, job: &Lease, scope: Scope, now: Timestamp) {
        self.on_lease_ended(job.session, id);
        let backoffs = &mut self.workers.entry(job.session).or_default().backoffs;
        let others = backoffs.keys().filter(|other| **other != scope).count() as u64;
        let backoff = backoffs.entry(scope).or_default();
        let factor = backoff.count(job, now);
        if scope == Scope::Worker {
            backoff.until = now.plus_ms(LONG_BACKOFF_MS * factor);
            return;
        }
        // The limit leaves time for a probe of each other corpus, so that one that has recovered gets its turn.
        let probe_ms = now.0.saturating_sub(job.granted_at.0).min(MAX_PROBE_MS);
        let limit_ms = MAX_CORPUS_BACKOFF_MS + others * probe_ms;
        let delay_ms = if backoff.doublings == MAX_DOUBLINGS { limit_ms } else { CORPUS_BACKOFF_MS * factor };
        backoff.until = now.plus_ms(delay_ms.min(limit_ms));

        if let Work::Scan { corpus, segment, .. } = job.work {
            let segments = self.segments.entry(corpus).or_default();
            if segments.len() < MAX_SEGMENTS || segments.contains_key(&segment) {
                let backoff = segments.entry(segment).or_default();
                let factor = backoff.count(job, now);
                backoff.until = now.plus_ms(LONG_BACKOFF_MS * factor);
            }
        }
    }

    /// Records that a job has reported a result. If it is a probe, its storage responds again.
    pub(super) fn on_result(&mut self, id: LeaseId, job: &Lease) {
        let Some(worker) = self.workers.get_mut(&job.session) else { return };
        if !matches!(worker.probe, Some(Probe::Running(probe)) if probe == id) {
            return;
        }
        worker.probe = None;
        worker.backoffs.remove(&Scope::Worker);
        if worker.backoffs.remove(&Scope::of(&job.work)).is_some() {
            // The worker's other corpora may be on the same mount.
            worker.backoffs.values_mut().for_each(|backoff| backoff.until = backoff.stalled_at);
        }
        if worker.backoffs.is_empty() {
            self.workers.remove(&job.session);
        }
    }

    pub(super) fn on_advanced(&mut self, id: LeaseId, job: &Lease, now: Timestamp) {
        if job.granted_at.plus_ms(PROVEN_AFTER_MS) <= now {
            self.on_result(id, job);
        }
    }

    pub(super) fn on_planned(&mut self, Grant { session, work }: &Grant) {
        if let Some(worker) = self.workers.get_mut(session)
            && (worker.backoffs.contains_key(&Scope::Worker) || worker.backoffs.contains_key(&Scope::of(work)))
        {
            worker.probe = Some(Probe::Planned(work.clone()));
        }
    }

    /// Handles a planned grant that was applied. `lease` is `None` if it was rejected.
    pub(super) fn on_applied(&mut self, session: SessionId, work: &Work, lease: Option<LeaseId>) {
        if let Some(worker) = self.workers.get_mut(&session)
            && matches!(&worker.probe, Some(Probe::Planned(planned)) if super::is_same_job(planned, work))
        {
            worker.probe = lease.map(Probe::Running);
        }
    }

    pub(super) fn on_lease_ended(&mut self, session: SessionId, lease: LeaseId) {
        if let Some(worker) = self.workers.get_mut(&session) {
            worker.probe.take_if(|probe| matches!(probe, Probe::Running(running) if *running == lease));
        }
    }

    /// Forgets expired backoffs, ended sessions, deleted corpora and scanned segments.
    pub(super) fn prune(&mut self, state: &State, now: Timestamp) {
        self.workers.retain(|session, worker| {
            let is_probing = worker.probe.is_some();
            worker.backoffs.retain(|scope, backoff| match scope {
                Scope::Worker => true,
                Scope::Corpus(corpus, _) => {
                    state.corpus(*corpus).is_some() && (is_probing || now < backoff.until.plus_ms(EXPIRY_MS))
                }
            });
            state.session(*session).is_some() && !worker.backoffs.is_empty()
        });
        self.segments.retain(|corpus, segments| {
            let exists = |segment| state.corpus(*corpus).is_some_and(|corpus| corpus.segment(segment).is_some());
            segments.retain(|segment, _| exists(*segment) && state.is_pending(*corpus, *segment));
            !segments.is_empty()
        });
    }

    /// Limits each worker that may get a probe to one job in this pass, so that it cannot get two probes.
    pub(super) fn limit_slots(&self, free: &[FreeSlots], now: Timestamp) -> Vec<FreeSlots> {
        let may_probe = |worker: &Worker| {
            let is_open = |(scope, backoff): (&Scope, &Backoff)| *scope == Scope::Worker || backoff.until <= now;
            worker.probe.is_none() && worker.backoffs.iter().any(is_open)
        };
        let mut free = free.to_vec();
        for free in free.iter_mut().filter(|free| self.workers.get(&free.session).is_some_and(may_probe)) {
            free.slots = free.slots.min(1);
        }
        free
    }

    /// Returns whether `session` must not get `work` now. `None` stands for any scan of the corpus.
    pub(super) fn blocks(&self, now: Timestamp, session: SessionId, corpus: CorpusId, work: Option<&Work>) -> bool {
        let Some(worker) = self.workers.get(&session) else { return false };
        match worker.backoffs.get(&Scope::Corpus(corpus, work.map_or(Access::Reading, Access::of))) {
            Some(backoff) => now < backoff.until || worker.probe.is_some(),
            None => worker.probe.is_some() && worker.backoffs.contains_key(&Scope::Worker),
        }
    }

    /// Returns whether all jobs hung on the worker, and none has succeeded since.
    pub(super) fn is_hung(&self, session: SessionId) -> bool {
        self.workers.get(&session).is_some_and(|worker| worker.backoffs.contains_key(&Scope::Worker))
    }

    /// Returns whether a hung worker leaves `work` to any worker that is not hung. It is probed only with scans, because
    /// a listing that hangs stops its whole corpus.
    pub(super) fn prefers_others(&self, now: Timestamp, session: SessionId, work: Option<&Work>) -> bool {
        let backoff = self.workers.get(&session).and_then(|worker| worker.backoffs.get(&Scope::Worker));
        backoff.is_some_and(|backoff| now < backoff.until || work.is_some())
    }

    /// Returns the segments that go after the corpus's others, because one of their files may be the cause. The one
    /// whose turn comes first is at the end.
    pub(super) fn deferred(&self, corpus: CorpusId, now: Timestamp) -> Vec<SegmentOrdinal> {
        let Some(segments) = self.segments.get(&corpus) else { return Vec::new() };
        let mut deferred: Vec<_> = segments.iter().filter(|(_, backoff)| now < backoff.until).collect();
        deferred.sort_by_key(|(_, backoff)| backoff.until);
        deferred.into_iter().rev().map(|(segment, _)| *segment).collect()
    }
}
