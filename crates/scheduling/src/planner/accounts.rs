//! Whose turn it is: tenants share the workers by the time of scanners that their jobs take.
//!
//! Deficit round robin: in each round a tenant gets time by its weight, and who has used it up waits for the next one. What a job takes is
//! known only when it has ended. So it is paid ahead at what the tenant's jobs took before, and the difference is settled in the end: a tenant
//! whose jobs take longer than they used to has fewer turns until the others have caught up.
//!
//! Source: Shreedhar and Varghese, Efficient Fair Queuing using Deficit Round Robin, SIGCOMM 1995.

use std::collections::BTreeMap;

use types::Tenant;

use crate::Share;

/// What a weight of 1 gets in one round, in milliseconds: with the usual weight a second. Less would only mean more rounds.
const MS_PER_WEIGHT: i64 = 10;
/// What the first job of a tenant is taken to last.
const FIRST_MS: i64 = 1_000;
/// The newest job counts for one in so many, so that one that is unlike the others changes little.
const MEMORY: i64 = 8;
/// More is forgiven: a job that hung for days must not keep its tenant out for as long.
const LARGEST_DEBT_MS: i64 = 3_600_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Accounts {
    accounts: BTreeMap<Tenant, Account>,
    /// Rounds that have passed.
    round: u64,
    last: Option<Tenant>,
}

#[derive(Clone, Copy, Debug)]
struct Account {
    /// Time left in this round, in milliseconds; below zero: used ahead of the others.
    balance: i64,
    /// The last round that it got its time of; none before the first.
    round: Option<u64>,
    /// What its last jobs took together, about [`MEMORY`] of them.
    recent_ms: i64,
}

impl Default for Account {
    fn default() -> Self {
        Self { balance: 0, round: None, recent_ms: FIRST_MS * MEMORY }
    }
}

impl Account {
    /// What a job is paid ahead.
    fn price(&self) -> i64 {
        (self.recent_ms / MEMORY).max(1)
    }

    fn add(&mut self, ms: i64) {
        self.balance = self.balance.saturating_add(ms).max(-LARGEST_DEBT_MS);
    }
}

impl Accounts {
    /// Chooses one of those that wait, ascending and at least one, and has it pay for a job. Returns its place among them.
    ///
    /// Cost: O(tenants).
    pub(super) fn choose(&mut self, waiting: &[(&Tenant, Share)]) -> usize {
        for (tenant, share) in waiting {
            self.welcome(tenant, *share);
        }
        let rounds = |(tenant, share): &(&Tenant, Share)| {
            let missing = 1 - self.accounts.get(*tenant).map_or(0, |account| account.balance);
            u64::try_from(missing).map_or(0, |missing| missing.div_ceil(per_round(*share).unsigned_abs()))
        };
        let rounds = waiting.iter().map(rounds).min().unwrap_or(0);
        if rounds > 0 {
            self.pass(rounds, waiting);
        }
        // One job each in turn, as long as there is time left in the round.
        let has_time = |tenant: &Tenant| self.accounts.get(tenant).is_some_and(|account| account.balance > 0);
        let after = waiting.iter().position(|(tenant, _)| Some(*tenant) > self.last.as_ref() && has_time(tenant));
        let chosen = after.or_else(|| waiting.iter().position(|(tenant, _)| has_time(tenant))).unwrap_or(0);
        let tenant = waiting[chosen].0;
        let account = self.accounts.entry(tenant.clone()).or_default();
        account.add(-account.price());
        if self.last.as_ref() != Some(tenant) {
            self.last = Some(tenant.clone());
        }
        chosen
    }

    /// Who comes in the middle of a round, for the first time or again, has its time as the others have.
    fn welcome(&mut self, tenant: &Tenant, share: Share) {
        if !self.accounts.contains_key(tenant) {
            self.accounts.insert(tenant.clone(), Account::default());
        }
        if let Some(account) = self.accounts.get_mut(tenant)
            && account.round != Some(self.round)
        {
            account.add(per_round(share));
            account.round = Some(self.round);
        }
    }

    /// Rounds pass. Who wants nothing saves nothing up, and pays its debts as the others do.
    fn pass(&mut self, rounds: u64, waiting: &[(&Tenant, Share)]) {
        self.round += rounds;
        let rounds = i64::try_from(rounds).unwrap_or(i64::MAX);
        let usual = per_round(Share::default()).saturating_mul(rounds);
        for (tenant, account) in &mut self.accounts {
            match waiting.binary_search_by(|(other, _)| (*other).cmp(tenant)) {
                Ok(place) => {
                    account.add(per_round(waiting[place].1).saturating_mul(rounds));
                    account.round = Some(self.round);
                }
                Err(_) => account.balance = account.balance.saturating_add(usual).min(0),
            }
        }
    }

    /// What a job of the tenant is paid ahead.
    pub(super) fn price(&self, tenant: &Tenant) -> i64 {
        self.accounts.get(tenant).copied().unwrap_or_default().price()
    }

    /// Gives back what was paid for a job that was not granted.
    pub(super) fn refund(&mut self, tenant: &Tenant) {
        if let Some(account) = self.accounts.get_mut(tenant) {
            account.add(account.price());
        }
    }

    /// A job has ended for which `paid` was paid.
    pub(super) fn settle(&mut self, tenant: &Tenant, paid: i64, took_ms: u64) {
        let took = i64::try_from(took_ms).unwrap_or(i64::MAX).clamp(1, LARGEST_DEBT_MS);
        let account = self.accounts.entry(tenant.clone()).or_default();
        account.add(paid.saturating_sub(took));
        account.recent_ms = (account.recent_ms - account.recent_ms / MEMORY).saturating_add(took);
    }
}

fn per_round(share: Share) -> i64 {
    i64::from(share.weight) * MS_PER_WEIGHT
}
