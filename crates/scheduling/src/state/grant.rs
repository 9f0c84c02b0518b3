//! Grants leases, and releases them when their session ends.

use types::{CorpusId, LeaseId, RulesetId, SegmentOrdinal, SessionId};

use super::{LOST_ATTEMPTS_LIMIT, State, malformed};
use crate::{Corpus, Event, Grant, Lease, MAX_GRANTS_PER_COMMAND, Rejection, SegmentGrant, Stamp, Target, Work};

impl State {
    /// Runs the tenant-level checks on each of `grants`, and calls `grant_one` if they pass. Emits one event per grant.
    pub(super) fn grant_each<G>(
        &mut self,
        stamp: Stamp,
        grants: Vec<G>,
        corpus_of: impl Fn(&G) -> CorpusId,
        grant_one: fn(&mut Self, LeaseId, G) -> Result<Event, Rejection>,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        if grants.len() > MAX_GRANTS_PER_COMMAND {
            return Err(malformed(format!("at most {MAX_GRANTS_PER_COMMAND} grants in one command")));
        }
        let count = u32::try_from(grants.len()).unwrap_or(u32::MAX);
        let Some(end) = stamp.first_slot.checked_add(count) else {
            return Err(malformed("the entry has used up its id slots".to_owned()));
        };
        let index = self.lease_index(stamp.index);
        for (slot, grant) in (stamp.first_slot..end).zip(grants) {
            if !self.admits_grant(corpus_of(&grant)) {
                events.push(Event::Rejected { rejection: Rejection::NotPending });
                continue;
            }
            match grant_one(self, LeaseId { index, slot }, grant) {
                Ok(event) => events.push(event),
                Err(rejection) => events.push(Event::Rejected { rejection }),
            }
        }
        Ok(())
    }

    /// Grants a lease if the work is still pending and the session is still live (compare-and-set).
    pub(super) fn grant(&mut self, id: LeaseId, grant: Grant) -> Result<Event, Rejection> {
        let Grant { session, work } = grant;
        self.session(session).ok_or(Rejection::SessionNotLive)?;
        let attempt = match &work {
            Work::Scan { corpus, segment, targets } => {
                let stored = self.check_free(*corpus, *segment, targets.iter().map(|target| target.ruleset))?;
                for target in targets {
                    if self.pending_target(*corpus, stored, *segment, target.ruleset)? != *target {
                        return Err(Rejection::NotPending);
                    }
                }
                self.acquire(*corpus, *segment, targets)
            }
            Work::List { corpus } => self.grant_listing(id, *corpus)?,
            Work::ListRange { corpus, start, end } => self.grant_ranges(id, *corpus, (start, end.as_deref()))?,
            Work::LookUp { corpus } => self.grant_look_up(id, *corpus)?,
            Work::Compact { corpus, sources } => self.grant_merge(id, *corpus, sources)?,
            Work::Index { corpus, segment } => self.grant_index(*corpus, *segment)?,
        };
        Ok(self.put_lease(id, Lease { session, work, attempt, granted_at: self.now }))
    }

    /// Like `grant`, but takes the more compact `SegmentGrant`. That type omits the ruleset versions, so they are read
    /// from the state.
    pub(super) fn grant_segment(&mut self, id: LeaseId, grant: SegmentGrant) -> Result<Event, Rejection> {
        let SegmentGrant { session, corpus, segment, rulesets } = grant;
        self.session(session).ok_or(Rejection::SessionNotLive)?;
        let stored = self.check_free(corpus, segment, rulesets.iter().copied())?;
        let mut targets = Vec::with_capacity(rulesets.len());
        for ruleset in rulesets {
            targets.push(self.pending_target(corpus, stored, segment, ruleset)?);
        }
        let attempt = self.acquire(corpus, segment, &targets);
        let work = Work::Scan { corpus, segment, targets };
        Ok(self.put_lease(id, Lease { session, work, attempt, granted_at: self.now }))
    }

    fn put_lease(&mut self, id: LeaseId, lease: Lease) -> Event {
        let session = lease.session;
        self.leases.insert(id, lease);
        if let Some(session) = self.sessions.get_mut(&session) {
            session.leases.insert(id);
        }
        Event::LeaseGranted { lease: id, session }
    }

    /// Checks that the segment exists and can be leased, and that `rulesets` is sorted. Returns the corpus.
    fn check_free(
        &self,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        rulesets: impl ExactSizeIterator<Item = RulesetId>,
    ) -> Result<&Corpus, Rejection> {
        if rulesets.len() == 0 || !rulesets.is_sorted_by(|a, b| a < b) {
            return Err(malformed("a job's targets are sorted, unique and at least one".to_owned()));
        }
        let stored = self.corpus(corpus).ok_or(Rejection::UnknownCorpus)?;
        if stored.segment(segment).is_none() || stored.leased.contains(segment.0) || self.is_suspended(corpus) {
            return Err(Rejection::NotPending);
        }
        Ok(stored)
    }

    /// Returns the ruleset versions for a segment's next scan. `from` is the version that produced the existing result,
    /// if any, and `to` is the current version. Fails if the segment needs no scan with this ruleset.
    fn pending_target(
        &self,
        corpus: CorpusId,
        stored: &Corpus,
        segment: SegmentOrdinal,
        id: RulesetId,
    ) -> Result<Target, Rejection> {
        let ruleset = self.ruleset(id).ok_or(Rejection::UnknownRuleset)?;
        let coverage = self.coverage(corpus, id).ok_or(Rejection::NotPending)?;
        let (from, to) = (coverage.done_version(segment), ruleset.current().number);
        let is_pending = self.hunts_in(ruleset, stored) && coverage.is_runnable(segment, to);
        if is_pending { Ok(Target { ruleset: id, from, to }) } else { Err(Rejection::NotPending) }
    }

    /// Marks the segment as leased and returns the attempt number.
    fn acquire(&mut self, corpus: CorpusId, segment: SegmentOrdinal, targets: &[Target]) -> u32 {
        if let Some(corpus) = self.corpus_mut(corpus) {
            corpus.leased.insert(segment.0);
        }
        let mut attempt = 1;
        for target in targets {
            if let Some(coverage) = self.coverage_mut(corpus, target.ruleset) {
                let attempts = coverage.attempts.update(segment, |row| row.acquired = row.acquired.saturating_add(1));
                attempt = attempt.max(attempts.acquired);
            }
        }
        attempt
    }

    pub(super) fn end_sessions(&mut self, sessions: &[SessionId], events: &mut Vec<Event>) -> Result<(), Rejection> {
        for id in sessions {
            let Some(session) = self.sessions.remove(id) else {
                continue; // already ended; the command is idempotent
            };
            for lease in session.leases {
                self.end_lost_lease(lease, events);
            }
            events.push(Event::SessionEnded { session: *id });
        }
        Ok(())
    }

    /// Ends a lease whose worker was lost. The job need not be requeued, because pending work is computed from the
    /// results and the remaining leases.
    fn end_lost_lease(&mut self, id: LeaseId, events: &mut Vec<Event>) {
        let Some(lease) = self.take_lease(id, events) else {
            return;
        };
        let (corpus, segment, targets) = match lease.work {
            Work::Scan { corpus, segment, targets } => (corpus, segment, targets),
            Work::Compact { corpus, sources } => return self.lose_compaction(corpus, &sources, events),
            Work::Index { corpus, segment } => return self.fail_index(corpus, segment, "the worker was lost"),
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => return,
        };
        for target in targets {
            let Some(coverage) = self.coverage_mut(corpus, target.ruleset) else {
                continue;
            };
            let attempts = coverage.attempts.update(segment, |attempts| attempts.lost += 1);
            if attempts.lost >= LOST_ATTEMPTS_LIMIT {
                self.abandon(id, corpus, segment, target, events);
            }
        }
    }

    /// Ends a lease. The hash index stops covering the segment of a scan or an index job, which may have changed its
    /// objects.
    pub(super) fn take_lease(&mut self, id: LeaseId, events: &mut Vec<Event>) -> Option<Lease> {
        let lease = self.remove_lease(id, events)?;
        if let Work::Scan { corpus, segment, .. } | Work::Index { corpus, segment } = lease.work {
            self.uncover_after_job(corpus, segment, None);
        }
        Some(lease)
    }

    /// Removes a lease and all references to it.
    pub(super) fn remove_lease(&mut self, id: LeaseId, events: &mut Vec<Event>) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        if let Some(session) = self.sessions.get_mut(&lease.session) {
            session.leases.remove(&id);
        }
        if let Some(corpus) = self.corpus_mut(lease.work.corpus()) {
            match &lease.work {
                Work::Scan { segment, .. } => _ = corpus.leased.remove(segment.0),
                Work::List { .. } => corpus.listing.lease = None,
                Work::ListRange { .. } => _ = corpus.discovery.jobs.remove(&id),
                Work::LookUp { .. } => corpus.discovery.look_up = None,
                Work::Compact { sources, .. } => corpus.end_compaction(sources),
                Work::Index { segment, .. } => _ = corpus.index.running.remove(segment.0),
            }
        }
        events.push(Event::LeaseEnded { lease: id, session: lease.session });
        Some(lease)
    }
}
