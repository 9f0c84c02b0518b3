//! Selects the listings that are due.
//!
//! Listings go first, because all other work depends on them. They can take hours, so while other tenants are waiting,
//! a tenant's listings are limited to its share of the workers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use types::{CorpusId, Tenant, Timestamp};

use super::Reservations;
use crate::{State, Work};

#[derive(Debug, Default)]
pub(super) struct Listings<'a> {
    /// Most overdue first.
    due: VecDeque<(CorpusId, &'a Tenant)>,
    /// Due listings of tenants that have used up their share.
    over_share: VecDeque<CorpusId>,
    /// Number of additional listings that fit in each tenant's share.
    remaining: BTreeMap<&'a Tenant, u64>,
}

impl<'a> Listings<'a> {
    /// Collects the due listings. The iterator `waiting` yields the tenants with grantable segments, and the argument
    /// `jobs` is the number of running jobs plus free slots.
    pub(super) fn new(
        state: &'a State,
        reservations: &Reservations,
        now: Timestamp,
        early: &BTreeSet<CorpusId>,
        waiting: impl Iterator<Item = &'a Tenant>,
        jobs: u64,
    ) -> Self {
        let mut running: BTreeMap<&Tenant, u64> = BTreeMap::new();
        let mut due = Vec::new();
        for (id, corpus) in state.corpora() {
            let (listing, tenant) = (&corpus.listing, &corpus.key.tenant);
            if listing.lease.is_some() || reservations.listings.contains(&id) {
                *running.entry(tenant).or_default() += 1;
            } else if (listing.due_at <= now || early.contains(&id)) && state.is_schedulable(id) {
                due.push((listing.due_at, id, tenant));
            }
        }
        if due.is_empty() {
            return Self::default();
        }
        due.sort_unstable();
        let tenants: BTreeSet<_> = waiting.chain(due.iter().map(|(.., tenant)| *tenant)).collect();
        let weight = |tenant: &Tenant| u64::from(state.share(tenant).weight);
        let all: u64 = tenants.iter().map(|tenant| weight(tenant)).sum();
        let remaining = tenants.into_iter().map(|tenant| {
            let part = (jobs * weight(tenant) / all).max(1);
            (tenant, part.saturating_sub(running.get(tenant).copied().unwrap_or(0)))
        });
        Self {
            remaining: remaining.collect(),
            over_share: VecDeque::new(),
            due: due.into_iter().map(|(_, id, tenant)| (id, tenant)).collect(),
        }
    }

    /// Takes the tenant's listing that has been due for longest. Must be called before [`Self::next`].
    pub(super) fn next_of(&mut self, tenant: &Tenant, is_eligible: impl Fn(CorpusId) -> bool) -> Option<Work> {
        let position = self.due.iter().position(|(corpus, owner)| *owner == tenant && is_eligible(*corpus))?;
        self.due.remove(position).map(|(corpus, _)| Work::List { corpus })
    }

    /// Takes the next listing that fits in its tenant's share, among the corpora that `is_eligible` accepts.
    pub(super) fn next(&mut self, is_eligible: impl Fn(CorpusId) -> bool) -> Option<Work> {
        while let Some(index) = self.due.iter().position(|(corpus, _)| is_eligible(*corpus)) {
            let (corpus, tenant) = self.due.remove(index)?;
            match self.remaining.get_mut(tenant) {
                Some(remaining @ 1..) => {
                    *remaining -= 1;
                    return Some(Work::List { corpus });
                }
                _ => self.over_share.push_back(corpus),
            }
        }
        None
    }

    /// Takes the next listing that exceeds its tenant's share. Used only for workers that would otherwise be idle.
    pub(super) fn next_over_share(&mut self, is_eligible: impl Fn(CorpusId) -> bool) -> Option<Work> {
        let index = self.over_share.iter().position(|corpus| is_eligible(*corpus))?;
        self.over_share.remove(index).map(|corpus| Work::List { corpus })
    }
}
