//! Assigns jobs that build content indexes to otherwise idle workers.
//!
//! A worker runs one index job at a time, so that its other slots stay free to scan new files.

use std::collections::BTreeSet;

use types::{CorpusId, SegmentOrdinal, SessionId};

use super::{FreeSlots, capabilities::Fleet, due::Round};
use crate::{Corpus, Grant, MAX_GRANTS_PER_COMMAND, Work};

/// Maximum number of unindexed segments to examine per worker and corpus in one plan.
const MAX_EXAMINED: usize = 4096;

#[derive(Clone, Debug, Default)]
pub(super) struct Backfill {
    /// The corpus last served, for round robin.
    last: Option<CorpusId>,
    /// Grants of index jobs that have been planned but may not be in the replicated state yet.
    planned: Vec<Grant>,
}

impl Backfill {
    /// Adds index jobs to `grants` for sessions that still have a free slot.
    pub(super) fn plan(
        &mut self,
        round: Round<'_>,
        fleet: &Fleet,
        free: &[FreeSlots],
        is_eligible: impl Fn(SessionId, &Work) -> bool,
        grants: &mut Vec<Grant>,
    ) {
        let state = round.state;
        self.planned.retain(|grant| round.reservations.indexes.contains(&grant.work));
        let mut corpora: Vec<_> =
            state.corpora().filter(|(id, it)| it.spec.index.is_some() && state.is_schedulable(*id)).collect();
        if !fleet.supports_scale() || corpora.is_empty() {
            return;
        }
        let mut complete = BTreeSet::new();
        for &FreeSlots { session, slots } in free {
            let format = fleet.of(session).index_format;
            if format == 0 || grants.len() >= MAX_GRANTS_PER_COMMAND || !self.is_idle(round, session, slots, grants) {
                continue;
            }
            corpora.sort_by_key(|(id, _)| (Some(*id) <= self.last, *id));
            let work = corpora.iter().find_map(|&(id, corpus)| {
                if complete.contains(&(id, format)) {
                    return None;
                }
                let work = next_job(round, (id, corpus), format, grants);
                if work.is_none() {
                    complete.insert((id, format));
                }
                work.filter(|work| is_eligible(session, work))
            });
            if let Some(work) = work {
                self.last = Some(work.corpus());
                self.planned.push(Grant { session, work: work.clone() });
                grants.push(Grant { session, work });
            }
        }
    }

    /// Returns whether a session is live, has a slot left, and has no index job.
    fn is_idle(&self, round: Round<'_>, session: SessionId, slots: u32, grants: &[Grant]) -> bool {
        let is_index = |lease: &_| round.state.lease(*lease).is_some_and(|it| matches!(it.work, Work::Index { .. }));
        grants.iter().filter(|grant| grant.session == session).count() < slots as usize
            && round.state.session(session).is_some_and(|it| !it.leases.iter().any(is_index))
            && self.planned.iter().all(|grant| grant.session != session)
    }
}

/// Returns an index job for the oldest segment that lacks an index in `format` or a newer format.
///
/// Skips segments that are about to be scanned, because a scan writes the index anyway. Also skips segments that are
/// about to be merged, because the merge would discard the index.
fn next_job(round: Round<'_>, (id, corpus): (CorpusId, &Corpus), format: u32, grants: &[Grant]) -> Option<Work> {
    let Round { state, reservations, now, .. } = round;
    let mut missing = corpus.live() - corpus.index.at_least(format) - &corpus.index.running - &corpus.leased;
    for (segment, _) in corpus.index.backoffs.iter().filter(|(_, backoff)| backoff.until > now) {
        missing.remove(segment.0);
    }
    if missing.is_empty() || is_at_quota(round, corpus, grants) {
        return None;
    }
    let unapplied = reservations.indexes.iter().chain(reservations.listings_of(id));
    for work in unapplied.chain(grants.iter().map(|grant| &grant.work)).filter(|work| work.corpus() == id) {
        match work {
            Work::Index { segment, .. } => _ = missing.remove(segment.0),
            Work::Compact { sources, .. } => sources.iter().for_each(|source| _ = missing.remove(source.0)),
            Work::Scan { .. } | Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => {}
        }
    }
    let segment = missing.iter().take(MAX_EXAMINED).map(SegmentOrdinal).find(|it| !state.is_pending(id, *it))?;
    Some(Work::Index { corpus: id, segment })
}

/// Returns whether the tenant that owns `corpus` has reached its job quota. Both scans and index jobs count towards the
/// quota.
fn is_at_quota(Round { state, reservations, .. }: Round<'_>, corpus: &Corpus, grants: &[Grant]) -> bool {
    let tenant = &corpus.key.tenant;
    state.share(tenant).max_jobs.is_some_and(|max| {
        let own = state.corpora().filter(|(_, it)| it.key.tenant == *tenant);
        let running: u64 = own.map(|(_, it)| it.index.running.len()).sum();
        let unapplied = reservations.indexes.iter().chain(grants.iter().map(|grant| &grant.work));
        let unapplied = unapplied.filter(|work| matches!(work, Work::Scan { .. } | Work::Index { .. }));
        let unapplied = unapplied.filter(|work| super::tenant_of(state, work) == Some(tenant)).count() as u64;
        super::jobs_of(state, reservations, tenant) + running + unapplied >= u64::from(max)
    })
}
