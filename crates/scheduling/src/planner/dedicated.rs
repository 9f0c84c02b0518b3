//! Plans jobs for dedicated sessions, whose workers serve a single tenant.
//!
//! Tenants do not compete for these workers, so jobs on these workers are not charged to the tenant's fair share.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, SessionId, Tenant};

use super::{FreeSlots, Listings, Planner, SCAN_SHARE_PERIOD, TenantWork, count_since_scan, interleave_sessions};
use crate::{Grant, MAX_GRANTS_PER_COMMAND, State, Work};

type ByTenant = BTreeMap<Tenant, Vec<FreeSlots>>;

impl Planner {
    /// Restricts a session to the jobs of `tenant`. With `None`, it serves all tenants, which is the default.
    pub fn dedicate(&mut self, session: SessionId, tenant: Option<Tenant>) {
        match tenant {
            Some(tenant) => self.dedicated.insert(session, tenant),
            None => self.dedicated.remove(&session),
        };
    }

    /// Splits free slots by kind of session. Returns the shared slots, and the dedicated slots grouped by tenant.
    pub(super) fn partition(&self, free: &[FreeSlots]) -> (Vec<FreeSlots>, ByTenant) {
        let (mut shared, mut dedicated) = (Vec::with_capacity(free.len()), ByTenant::new());
        for slots in free {
            match self.dedicated.get(&slots.session) {
                Some(tenant) => dedicated.entry(tenant.clone()).or_default().push(*slots),
                None => shared.push(*slots),
            }
        }
        (shared, dedicated)
    }

    /// Assigns jobs to the free slots of single-tenant workers. As on shared workers, listings have priority, but scans
    /// get a minimum share.
    ///
    /// `tenant_work` must be sorted by tenant. `avoids(session, corpus, job)` returns whether the job should go to
    /// another worker. It is called with `None` to ask about the corpus's scans in general.
    pub(super) fn plan_dedicated(
        &mut self,
        state: &State,
        dedicated: &ByTenant,
        tenant_work: &mut [TenantWork<'_>],
        listings: &mut Listings<'_>,
        avoids: impl Fn(SessionId, CorpusId, Option<&Work>) -> bool,
    ) -> Vec<Grant> {
        let mut grants = Vec::new();
        for (tenant, free) in dedicated {
            let own = tenant_work.binary_search_by(|work| work.tenant.cmp(tenant)).ok();
            let round_robin = self.round_robin.entry(tenant.clone()).or_default();
            let mut without_work = BTreeSet::new();
            for session in interleave_sessions(state, free).into_iter().take(MAX_GRANTS_PER_COMMAND - grants.len()) {
                if without_work.contains(&session) {
                    continue;
                }
                let is_eligible = |work: &Work| !avoids(session, work.corpus(), Some(work));
                let listing_first = round_robin.dedicated_listings + 1 < SCAN_SHARE_PERIOD;
                let mut scan = || {
                    let own = &mut tenant_work[own?];
                    for candidates in &mut own.corpora {
                        candidates.is_hidden = avoids(session, candidates.corpus().0, None);
                    }
                    if !own.is_waiting() {
                        return None;
                    }
                    own.remaining_quota -= 1;
                    round_robin.next(&mut own.corpora)
                };
                let work = match listing_first {
                    true => listings.next_of(tenant, session, is_eligible).or_else(scan),
                    false => scan().or_else(|| listings.next_of(tenant, session, is_eligible)),
                };
                let Some(work) = work else {
                    without_work.insert(session);
                    continue;
                };
                round_robin.dedicated_listings = count_since_scan(round_robin.dedicated_listings, &work);
                grants.push(Grant { session, work });
            }
        }
        grants
    }
}
