//! Plans the jobs of live slots, which let new files overtake the long jobs that fill a worker's ordinary slots.
//!
//! A live slot takes a look-up, or the scan of a small segment of new files. A worker's live slots are used only while
//! it runs a bulk job, which is any other scan, an index job or a compaction.

use std::collections::BTreeSet;

use types::{CorpusId, CorpusSpec, SegmentDescriptor, SegmentOrdinal, SessionId, Tenant, Timestamp};

use super::{FreeSlots, Listings, Planner, Reservations, Round, TenantWork, interleave_sessions};
use crate::{Grant, State, Work};

/// Maximum size of a live scan with several files. The full segments of a large listing exceed one of the limits.
const MAX_LIVE_BYTES: u64 = 128 << 20;
const MAX_LIVE_FILES: u32 = 1_024;
/// Time after which an overdue listing may take a live slot. A listing cannot start beside a look-up, so a steady
/// stream of events could otherwise keep it from ever finding a free slot.
const MAX_LISTING_DELAY_MS: u64 = 60_000;

/// The kind of slots that a planning pass fills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlotKind {
    Ordinary,
    Live,
}

impl State {
    /// Returns whether `work` is the first scan of a small segment of new files.
    pub fn is_live_scan(&self, work: &Work) -> bool {
        matches!(work, Work::Scan { corpus, segment, .. } if self.is_live_segment(*corpus, *segment))
    }

    fn is_live_segment(&self, id: CorpusId, segment: SegmentOrdinal) -> bool {
        let Some(corpus) =
            self.corpus(id).filter(|corpus| corpus.segment(segment).is_some_and(|it| is_small(it, &corpus.spec)))
        else {
            return false;
        };
        let is_hunting = |ruleset| self.ruleset(ruleset).is_some_and(|ruleset| self.hunts_in(ruleset, corpus));
        !corpus.discovery.is_first_listed(segment)
            && self.coverage_of(id).any(|(ruleset, coverage)| coverage.is_fresh(segment) && is_hunting(ruleset))
    }
}

pub(super) fn is_small(segment: &SegmentDescriptor, spec: &CorpusSpec) -> bool {
    // A container could hold a live slot for hours.
    let may_be_container = segment.bytes > spec.max_file_bytes && segment.bytes <= spec.max_stored_bytes();
    (segment.files == 1 && !may_be_container) || (segment.files <= MAX_LIVE_FILES && segment.bytes <= MAX_LIVE_BYTES)
}

pub(super) fn is_bulk(state: &State, work: &Work) -> bool {
    match work {
        Work::Scan { .. } => !state.is_live_scan(work),
        Work::Index { .. } | Work::Compact { .. } => true,
        Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => false,
    }
}

impl Planner {
    /// Returns whether [`Self::plan_live`] may find a job. Takes O(corpora).
    pub fn may_have_live_work(&self, now: Timestamp) -> bool {
        let backlog = self.backlog.as_ref().filter(|backlog| backlog.is_valid_at(now));
        !self.due.look_ups.is_empty() || backlog.is_none_or(|it| it.corpora.iter().any(|corpus| corpus.has_live()))
    }

    /// Fills free live slots. Call this after the grants of [`Self::plan`] have been reserved.
    ///
    /// Look-ups go first, and corpora are served round robin. Scans are charged to their tenant's share. One of them
    /// may exceed the tenant's quota, if the tenant has no other live scan.
    pub fn plan_live(
        &mut self,
        state: &State,
        reservations: &Reservations,
        now: Timestamp,
        free: &[FreeSlots],
    ) -> Vec<Grant> {
        let busy: BTreeSet<_> = self.running.values().filter_map(|job| job.bulk_session).collect();
        let free: Vec<_> = free.iter().copied().filter(|free| busy.contains(&free.session)).collect();
        let grants = self.fill(state, reservations, now, &free, SlotKind::Live);
        self.prepay_live(state, &grants);
        grants
    }

    /// Chooses the jobs for the live slots in `free`. `avoids` is as in [`Self::plan_dedicated`].
    pub(super) fn fill_live(
        &mut self,
        round: Round<'_>,
        free: &[FreeSlots],
        tenant_work: &mut [TenantWork<'_>],
        listings: &mut Listings<'_>,
        avoids: &dyn Fn(SessionId, CorpusId, Option<&Work>) -> bool,
    ) -> Vec<Grant> {
        for work in tenant_work.iter_mut().filter(|work| work.remaining_quota == 0) {
            work.remaining_quota = u64::from(!has_live_scan(round, work.tenant));
        }
        let (mut grants, mut without_work) = (Vec::new(), BTreeSet::new());
        for session in interleave_sessions(round.state, free) {
            if without_work.contains(&session) {
                continue;
            }
            let is_eligible =
                |work: &Work| self.is_live_discovery(round, work) && !avoids(session, work.corpus(), Some(work));
            let listing = listings.next(session, is_eligible);
            match listing.or_else(|| self.next_live_scan(tenant_work, &|corpus| avoids(session, corpus, None))) {
                Some(work) => grants.push(Grant { session, work }),
                None => _ = without_work.insert(session),
            }
        }
        grants
    }

    fn is_live_discovery(&self, round: Round<'_>, work: &Work) -> bool {
        match work {
            Work::LookUp { .. } => true,
            Work::List { corpus } | Work::ListRange { corpus, .. } => {
                let due_at = round.state.corpus(*corpus).map(|corpus| corpus.listing.due_at);
                self.due.look_ups.contains(corpus)
                    && due_at.is_some_and(|at| at.plus_ms(MAX_LISTING_DELAY_MS) <= round.now)
            }
            Work::Scan { .. } | Work::Index { .. } | Work::Compact { .. } => false,
        }
    }

    fn next_live_scan(
        &mut self,
        tenant_work: &mut [TenantWork<'_>],
        avoids: &dyn Fn(CorpusId) -> bool,
    ) -> Option<Work> {
        let mut order = Vec::new();
        for (tenant, work) in tenant_work.iter().enumerate().filter(|(_, work)| work.remaining_quota > 0) {
            let corpora = work.corpora.iter().enumerate().filter(|(_, it)| it.has_live());
            order.extend(corpora.map(|(position, it)| (it.corpus().0, tenant, position)));
        }
        order.sort_unstable_by_key(|(corpus, ..)| (Some(*corpus) <= self.last_live, *corpus));
        order.into_iter().filter(|(corpus, ..)| !avoids(*corpus)).find_map(|(corpus, tenant, position)| {
            let work = &mut tenant_work[tenant];
            let scan = work.corpora[position].take_live()?;
            work.remaining_quota -= 1;
            self.last_live = Some(corpus);
            Some(scan)
        })
    }

    /// Charges the estimated cost of the scans that were planned for the live slots of shared workers.
    fn prepay_live(&mut self, state: &State, grants: &[Grant]) {
        for Grant { session, work } in grants {
            if let (Work::Scan { .. }, Some(tenant)) = (work, super::tenant_of(state, work))
                && !self.dedicated.contains_key(session)
            {
                self.fair_share.prepay(tenant);
            }
        }
    }
}

/// Returns whether a live scan of the tenant is running or reserved.
fn has_live_scan(round: Round<'_>, tenant: &Tenant) -> bool {
    round.state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant).any(|(id, corpus)| {
        let mut segments = corpus.leased.iter().chain(round.reservations.segments(id).into_iter().flatten());
        segments.any(|segment| round.state.is_live_segment(id, SegmentOrdinal(segment)))
    })
}
