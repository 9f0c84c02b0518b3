//! Fair sharing of scanner time between tenants, by deficit round robin.
//!
//! In each round a tenant is credited time in proportion to its weight, and waits for the next round once that credit
//! is spent. A job's cost is known only when it ends, so the tenant prepays an estimate based on its recent jobs, and
//! the difference is charged afterwards. A tenant whose jobs get slower receives fewer turns until the others catch up.
//!
//! Source: Shreedhar and Varghese, Efficient Fair Queuing using Deficit Round Robin, SIGCOMM 1995.

use std::collections::BTreeMap;

use types::Tenant;

use crate::Share;

/// Converts a tenant's weight to its scanner time per round, in milliseconds. The default weight yields one second.
/// Shorter rounds would give the same shares and only take more iterations.
const MS_PER_WEIGHT: i64 = 10;
/// Initial estimate of a tenant's job cost, in milliseconds.
const INITIAL_ESTIMATE_MS: i64 = 1_000;
/// Smoothing factor for the moving average of job cost. Each new job contributes only `1 / SMOOTHING`, so outliers have
/// little effect.
const SMOOTHING: i64 = 8;
/// Maximum scanner time that a tenant can owe. Without this cap, a job that hung for days would also lock its tenant
/// out for days.
const MAX_DEBT_MS: i64 = 3_600_000;

#[derive(Clone, Debug, Default)]
pub(super) struct DeficitRoundRobin {
    accounts: BTreeMap<Tenant, Account>,
    /// The current round number.
    round: u64,
    last: Option<Tenant>,
}

#[derive(Clone, Copy, Debug)]
struct Account {
    /// Time left in this round, in milliseconds. A negative value is debt.
    balance: i64,
    /// The last round for which the tenant was credited, if any.
    round: Option<u64>,
    /// The approximate total cost of the last [`SMOOTHING`] jobs, kept as a moving sum.
    recent_ms: i64,
}

impl Default for Account {
    fn default() -> Self {
        Self { balance: 0, round: None, recent_ms: INITIAL_ESTIMATE_MS * SMOOTHING }
    }
}

impl Account {
    /// Returns the estimated cost of a job. The tenant is charged this amount in advance.
    fn estimate_ms(&self) -> i64 {
        (self.recent_ms / SMOOTHING).max(1)
    }

    fn add(&mut self, ms: i64) {
        self.balance = self.balance.saturating_add(ms).max(-MAX_DEBT_MS);
    }
}

impl DeficitRoundRobin {
    /// Chooses the next tenant and charges that tenant for one job. Returns the tenant's index in `waiting`. `waiting`
    /// must be sorted and non-empty.
    ///
    /// Runs in O(tenants).
    pub(super) fn choose(&mut self, waiting: &[(&Tenant, Share)]) -> usize {
        for (tenant, share) in waiting {
            self.activate(tenant, *share);
        }
        let rounds = |(tenant, share): &(&Tenant, Share)| {
            let missing = 1 - self.accounts.get(*tenant).map_or(0, |account| account.balance);
            u64::try_from(missing).map_or(0, |missing| missing.div_ceil(quantum_ms(*share).unsigned_abs()))
        };
        let rounds = waiting.iter().map(rounds).min().unwrap_or(0);
        if rounds > 0 {
            self.advance(rounds, waiting);
        }
        // Round robin, one job each, among the tenants with time left.
        let has_time = |tenant: &Tenant| self.accounts.get(tenant).is_some_and(|account| account.balance > 0);
        let after = waiting.iter().position(|(tenant, _)| Some(*tenant) > self.last.as_ref() && has_time(tenant));
        let chosen = after.or_else(|| waiting.iter().position(|(tenant, _)| has_time(tenant))).unwrap_or(0);
        let tenant = waiting[chosen].0;
        let account = self.accounts.entry(tenant.clone()).or_default();
        account.add(-account.estimate_ms());
        if self.last.as_ref() != Some(tenant) {
            self.last = Some(tenant.clone());
        }
        chosen
    }

    /// Gives the current round's time credit to a tenant that becomes active mid-round.
    fn activate(&mut self, tenant: &Tenant, share: Share) {
        if !self.accounts.contains_key(tenant) {
            self.accounts.insert(tenant.clone(), Account::default());
        }
        if let Some(account) = self.accounts.get_mut(tenant)
            && account.round != Some(self.round)
        {
            account.add(quantum_ms(share));
            account.round = Some(self.round);
        }
    }

    /// Skips ahead by `rounds` rounds and credits each tenant with its time for them. Idle tenants pay off debt, but
    /// cannot save up credit.
    fn advance(&mut self, rounds: u64, waiting: &[(&Tenant, Share)]) {
        self.round += rounds;
        let rounds = i64::try_from(rounds).unwrap_or(i64::MAX);
        let default_credit = quantum_ms(Share::default()).saturating_mul(rounds);
        for (tenant, account) in &mut self.accounts {
            match waiting.binary_search_by(|(other, _)| (*other).cmp(tenant)) {
                Ok(index) => {
                    account.add(quantum_ms(waiting[index].1).saturating_mul(rounds));
                    account.round = Some(self.round);
                }
                Err(_) => account.balance = account.balance.saturating_add(default_credit).min(0),
            }
        }
    }

    /// Returns the estimated cost of the tenant's next job.
    pub(super) fn estimate_ms(&self, tenant: &Tenant) -> i64 {
        self.accounts.get(tenant).copied().unwrap_or_default().estimate_ms()
    }

    /// Charges a tenant for a job that did not wait for its turn.
    pub(super) fn prepay(&mut self, tenant: &Tenant) {
        let account = self.accounts.entry(tenant.clone()).or_default();
        account.add(-account.estimate_ms());
    }

    /// Refunds the prepayment for a job that was not granted.
    pub(super) fn refund(&mut self, tenant: &Tenant) {
        if let Some(account) = self.accounts.get_mut(tenant) {
            account.add(account.estimate_ms());
        }
    }

    /// Charges the difference between a finished job's cost and the prepaid amount, and updates the estimate.
    pub(super) fn settle(&mut self, tenant: &Tenant, prepaid_ms: i64, elapsed_ms: u64) {
        let cost = i64::try_from(elapsed_ms).unwrap_or(i64::MAX).clamp(1, MAX_DEBT_MS);
        let account = self.accounts.entry(tenant.clone()).or_default();
        account.add(prepaid_ms.saturating_sub(cost));
        account.recent_ms = (account.recent_ms - account.recent_ms / SMOOTHING).saturating_add(cost);
    }
}

fn quantum_ms(share: Share) -> i64 {
    i64::from(share.weight) * MS_PER_WEIGHT
}
