//! Assigns index jobs, which build content indexes, backfill identities and prepare large merges, to otherwise idle
//! workers.
//!
//! A worker runs one index job at a time, so that its other slots stay free to scan new files. No hunt waits for an
//! index job.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use types::{CorpusId, SegmentOrdinal, SessionId};

use super::{
    Capabilities, FreeSlots, capabilities::Fleet, due::Round, early_retries::EarlyRetries, large_merges::LargeMerges,
};
use crate::{Corpus, Grant, IDENTITIES_FORMAT, MAX_GRANTS_PER_COMMAND, Work};

/// Maximum number of unindexed segments to examine per worker and corpus in one plan.
const MAX_EXAMINED: usize = 4096;

#[derive(Clone, Debug, Default)]
pub(super) struct Backfill {
    /// The corpus last served, for round robin.
    last: Option<CorpusId>,
    /// Grants of index jobs that have been planned but may not be in the replicated state yet.
    planned: Vec<Grant>,
    pub(super) early_retries: EarlyRetries,
    /// See [`super::Planner::set_ruleset_wait`].
    pub(super) ruleset_wait_ms: u64,
}

impl Backfill {
    /// Adds index jobs to `grants` for sessions that still have a free slot.
    pub(super) fn plan(
        &mut self,
        round: Round<'_>,
        fleet: &Fleet,
        free: &[FreeSlots],
        is_eligible: impl Fn(SessionId, &Work) -> bool,
        merges: &mut LargeMerges,
        grants: &mut Vec<Grant>,
    ) {
        let state = round.state;
        self.planned.retain(|grant| round.reservations.indexes.contains(&grant.work));
        let has_identities = state.format() >= IDENTITIES_FORMAT;
        let has_jobs = |corpus: &Corpus| corpus.spec.index.is_some() || (has_identities && !corpus.is_identified());
        let corpora: Vec<_> = state.corpora().filter(|(id, it)| has_jobs(it) && state.is_schedulable(*id)).collect();
        if !fleet.supports_scale() || corpora.is_empty() {
            return;
        }
        // The corpora that may still have a job, by kind of worker. Idle workers do not each examine every corpus.
        let mut remaining = BTreeMap::new();
        for &FreeSlots { session, slots } in free {
            let worker = Capabilities { backfills: has_identities && fleet.of(session).backfills, ..fleet.of(session) };
            let is_capable = worker.index_format > 0 || worker.backfills;
            if !is_capable || grants.len() >= MAX_GRANTS_PER_COMMAND || !self.is_idle(round, session, slots, grants) {
                continue;
            }
            let candidates: &mut Vec<_> =
                remaining.entry((worker.index_format, worker.backfills)).or_insert_with(|| corpora.clone());
            candidates.sort_by_key(|(id, _)| (Some(*id) <= self.last, *id));
            let mut complete = BTreeSet::new();
            let work = candidates.iter().find_map(|&(id, corpus)| {
                let work = next_job(round, (id, corpus), self.missing(round, (id, corpus), worker), grants);
                let merge = if work.is_none() { next_merge_job(round, (id, corpus), merges, grants) } else { None };
                if work.is_none() && merge.is_none() {
                    complete.insert(id);
                }
                let merge = merge.filter(|work| is_eligible(session, work)).inspect(|work| merges.on_preparing(work));
                work.filter(|work| is_eligible(session, work)).or(merge)
            });
            candidates.retain(|(id, _)| !complete.contains(id));
            if let Some(work) = work {
                self.on_planned(Grant { session, work: work.clone() });
                grants.push(Grant { session, work });
            }
        }
    }

    fn on_planned(&mut self, grant: Grant) {
        if let Work::Index { corpus, segment } = grant.work {
            self.early_retries.on_planned(corpus, segment);
        }
        self.last = Some(grant.work.corpus());
        self.planned.push(grant);
    }

    /// Returns the segments to which an index job of `worker` would add a content index or identities, except for those
    /// that are backing off.
    fn missing(&self, round: Round<'_>, (id, corpus): (CorpusId, &Corpus), worker: Capabilities) -> RoaringBitmap {
        // While listings fail, the files are probably unreachable, and jobs would only lengthen their backoff.
        let mut missing = match worker.backfills && corpus.listing.failed == 0 {
            true => self.unidentified(round, id, corpus),
            false => RoaringBitmap::new(),
        };
        if worker.index_format > 0 && corpus.spec.index.is_some() {
            missing |= corpus.live() - corpus.index.at_least(worker.index_format);
        }
        for (segment, backoff) in corpus.index.backoffs.iter() {
            if backoff.until > round.now && !self.early_retries.allows(id, *segment) {
                missing.remove(segment.0);
            }
        }
        missing
    }

    /// Returns the segments whose identities are incomplete, and that no scan is expected to complete.
    fn unidentified(&self, Round { state, now, .. }: Round<'_>, id: CorpusId, corpus: &Corpus) -> RoaringBitmap {
        let mut segments = corpus.unidentified();
        if segments.is_empty() {
            return segments;
        }
        for (_, version, coverage) in state.active_hunts(id) {
            segments -= coverage.runnable(version, corpus);
        }
        if now < corpus.created_at.plus_ms(self.ruleset_wait_ms) {
            segments &= state.coverage_of(id).fold(RoaringBitmap::new(), |all, (_, coverage)| all | coverage.scanned());
        }
        segments - state.segments_with_missing(id)
    }

    /// Returns whether a session is live, has a slot left, and has no index job.
    fn is_idle(&self, round: Round<'_>, session: SessionId, slots: u32, grants: &[Grant]) -> bool {
        let is_index = |lease: &_| round.state.lease(*lease).is_some_and(|it| matches!(it.work, Work::Index { .. }));
        grants.iter().filter(|grant| grant.session == session).count() < slots as usize
            && round.state.session(session).is_some_and(|it| !it.leases.iter().any(is_index))
            && self.planned.iter().all(|grant| grant.session != session)
    }
}

/// Returns an index job for the oldest available segment in `missing`.
///
/// Skips segments that are about to be scanned, because a scan writes the index anyway. Also skips segments that are
/// about to be merged, because the merge would discard the index.
fn next_job(
    round: Round<'_>,
    (id, corpus): (CorpusId, &Corpus),
    missing: RoaringBitmap,
    grants: &[Grant],
) -> Option<Work> {
    let Round { state, reservations, .. } = round;
    let mut missing = missing - &corpus.index.running - &corpus.leased;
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

/// Returns an index job that prepares a large merge, unless one of `grants` has the same segment.
fn next_merge_job(
    round: Round<'_>,
    (id, corpus): (CorpusId, &Corpus),
    merges: &mut LargeMerges,
    grants: &[Grant],
) -> Option<Work> {
    let work = merges.next_to_prepare(round, id)?;
    (grants.iter().all(|grant| grant.work != work) && !is_at_quota(round, corpus, grants)).then_some(work)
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
