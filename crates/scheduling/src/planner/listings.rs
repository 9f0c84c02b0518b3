//! Orders the listings, look-ups and compactions that are due. This module calls all of them listings.
//!
//! Listings go first, because all other work depends on them. They can take hours, so while other tenants are waiting,
//! a tenant's listings are limited to its share of the workers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use types::{CorpusId, SessionId, Tenant, Timestamp};

use super::due::{DueJobs, Round};
use crate::Work;

#[derive(Debug, Default)]
pub(super) struct Listings<'a> {
    /// The jobs that are due, in the order in which to assign them. Corpora with a pending look-up come first. The
    /// others follow, most overdue first.
    due: VecDeque<(Work, &'a Tenant)>,
    /// Listings that are due, but whose tenants have used up their share of the workers.
    over_share: VecDeque<Work>,
    /// How many more listings each tenant may start without exceeding its share of the workers.
    remaining: BTreeMap<&'a Tenant, u64>,
    /// The session and corpus of each running range listing. Used to limit a worker to one range listing per corpus,
    /// which bounds its memory and leaves slots for other jobs.
    range_listers: BTreeSet<(SessionId, CorpusId)>,
}

impl<'a> Listings<'a> {
    /// Collects the listings that are due, and computes each tenant's share of the workers.
    ///
    /// `jobs` is the capacity to divide: running jobs plus free slots. `waiting` yields the tenants that compete for it
    /// with pending scans.
    pub(super) fn new(
        round: Round<'a>,
        due_jobs: &mut DueJobs,
        waiting: impl Iterator<Item = &'a Tenant>,
        jobs: u64,
    ) -> Self {
        let state = round.state;
        let mut running: BTreeMap<&Tenant, u64> = BTreeMap::new();
        let mut due = Vec::new();
        for (id, corpus) in state.corpora() {
            let tenant = &corpus.key.tenant;
            let leased = corpus.discovery.jobs.len() + usize::from(corpus.has_exclusive_job());
            if let count @ 1.. = leased + round.reservations.listings_of(id).count() {
                *running.entry(tenant).or_default() += count as u64;
            }
            let own = due_jobs.of(round, id, corpus);
            let has_look_up = own.iter().any(|work| matches!(work, Work::LookUp { .. }));
            let due_at = if has_look_up { Timestamp(0) } else { corpus.listing.due_at };
            due.extend(own.into_iter().map(|work| (due_at, work, tenant)));
        }
        if due.is_empty() {
            return Self::default();
        }
        due.sort_by_key(|(due_at, ..)| *due_at); // stable, so a corpus's jobs keep their order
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
            due: due.into_iter().map(|(_, work, tenant)| (work, tenant)).collect(),
            range_listers: due_jobs.range_listers(round),
        }
    }

    /// Takes the tenant's next eligible listing for a dedicated worker, ignoring the tenant's share. Must not be called
    /// after [`Self::next`], which removes listings that exceed the share from the queue.
    pub(super) fn next_of(
        &mut self,
        tenant: &Tenant,
        session: SessionId,
        is_eligible: impl Fn(&Work) -> bool,
    ) -> Option<Work> {
        let suits = |work| self.has_room(session, work) && is_eligible(work);
        let position = self.due.iter().position(|(work, owner)| *owner == tenant && suits(work))?;
        self.due.remove(position).map(|(work, _)| self.take(session, work))
    }

    /// Takes the next listing that passes `is_eligible` and fits in its tenant's share of the workers.
    ///
    /// Look-ups are exempt from the share. They are short, and the sender of the change notification is waiting for the
    /// result.
    pub(super) fn next(&mut self, session: SessionId, is_eligible: impl Fn(&Work) -> bool) -> Option<Work> {
        while let Some(index) = self.due.iter().position(|(work, _)| self.has_room(session, work) && is_eligible(work))
        {
            let (work, tenant) = self.due.remove(index)?;
            let remaining = self.remaining.entry(tenant).or_default();
            if *remaining > 0 || matches!(work, Work::LookUp { .. }) {
                *remaining = remaining.saturating_sub(1);
                return Some(self.take(session, work));
            }
            self.over_share.push_back(work);
        }
        None
    }

    /// Takes the next listing that exceeds its tenant's share. Used only for workers that would otherwise be idle.
    pub(super) fn next_over_share(&mut self, session: SessionId, is_eligible: impl Fn(&Work) -> bool) -> Option<Work> {
        let index = self.over_share.iter().position(|work| self.has_room(session, work) && is_eligible(work))?;
        self.over_share.remove(index).map(|work| self.take(session, work))
    }

    fn has_room(&self, session: SessionId, work: &Work) -> bool {
        !matches!(work, Work::ListRange { corpus, .. } if self.range_listers.contains(&(session, *corpus)))
    }

    /// Removes the queued jobs that conflict with `work`, and returns `work`.
    fn take(&mut self, session: SessionId, work: Work) -> Work {
        let is_range = matches!(work, Work::ListRange { .. });
        if is_range {
            self.range_listers.insert((session, work.corpus()));
        }
        let may_follow = |other: &Work| {
            other.corpus() != work.corpus()
                || (is_range && matches!(other, Work::ListRange { .. } | Work::LookUp { .. }))
        };
        self.due.retain(|(other, _)| may_follow(other));
        self.over_share.retain(may_follow);
        work
    }
}
