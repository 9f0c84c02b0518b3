//! Records who holds how much of a budget, and decides which waiting charges to grant. It has no clock.
//!
//! Small accounts have a quarter of the capacity and large ones the rest, so a quick call never queues behind a large
//! one. One account at a time may overdraw. It always proceeds, so accounts cannot deadlock by waiting for each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tokio::sync::oneshot;

use super::{Busy, Holder, MIB, UNMETERED_BYTES, Usage};

/// Number of an owner's waiting charges beyond which its requests are refused at once.
const MAX_WAITERS: usize = 1_024;

pub(super) struct Ledger {
    limits: Limits,
    /// The accounts that hold memory, by ID.
    accounts: BTreeMap<u64, (Arc<Holder>, usize)>,
    owners: BTreeMap<Arc<str>, Lanes>,
    /// The ID of the account that may exceed the limits.
    overdraft: Option<u64>,
    waiters: Vec<Waiter>,
    next_number: u64,
    refused: u64,
}

#[derive(Clone, Copy)]
struct Limits {
    capacity: usize,
    /// Maximum size of a small account.
    small_account: usize,
    /// Size beyond which an account may overdraw instead of waiting until it fits.
    oversized_account: usize,
    /// The most that the overdrawing account counts against the others.
    counted_overdraft: usize,
    owner: Lanes,
    all: Lanes,
}

/// The bytes in small and in large accounts.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Lanes {
    small: usize,
    large: usize,
}

struct Waiter {
    number: u64,
    holder: Arc<Holder>,
    bytes: usize,
    grant: oneshot::Sender<()>,
}

/// A new charge's place in the queue. The charge may have been granted already.
pub(super) struct Queued {
    pub(super) number: u64,
    /// As in [`Demand::is_further`].
    pub(super) is_further: bool,
}

/// The lane and the prospects of a charge.
struct Demand {
    is_small: bool,
    /// Whether the account already holds memory in that lane, for which others may be waiting.
    is_further: bool,
    outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Fits,
    Overdraws,
    OwnerFull,
    BudgetFull,
    OverdraftTaken,
}

impl Limits {
    fn new(capacity: usize) -> Self {
        let eighth = capacity / 8;
        Self {
            capacity,
            small_account: MIB.min(eighth / 2),
            oversized_account: 3 * eighth,
            counted_overdraft: 2 * eighth,
            owner: Lanes { small: eighth, large: 4 * eighth },
            all: Lanes { small: 2 * eighth, large: 6 * eighth },
        }
    }
}

impl Ledger {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            limits: Limits::new(capacity),
            accounts: BTreeMap::new(),
            owners: BTreeMap::new(),
            overdraft: None,
            waiters: Vec::new(),
            next_number: 0,
            refused: 0,
        }
    }

    pub(super) fn set_capacity(&mut self, capacity: usize) {
        let accounts: Vec<_> = self.accounts.values().cloned().collect();
        self.accounts.clear();
        self.owners.clear();
        self.limits = Limits::new(capacity);
        for (holder, bytes) in accounts {
            self.add(&holder, bytes);
        }
        self.dispatch();
    }

    pub(super) fn usage(&self) -> Usage {
        let used = self.owners.values().map(|lanes| lanes.small + lanes.large).sum();
        Usage { capacity: self.limits.capacity, used, waiting: self.waiters.len(), refused: self.refused }
    }

    /// Queues a charge. Once it is granted, it is recorded and `grant` is notified.
    pub(super) fn enqueue(
        &mut self,
        holder: &Arc<Holder>,
        bytes: usize,
        grant: oneshot::Sender<()>,
        may_refuse: bool,
    ) -> Result<Queued, Busy> {
        let is_further = self.demand(holder, bytes).is_further;
        let waiting = self.waiters.iter().filter(|waiter| waiter.holder.owner == holder.owner).count();
        if may_refuse && !is_further && waiting >= MAX_WAITERS {
            return Err(self.refuse());
        }
        let number = self.next_number;
        self.next_number += 1;
        self.waiters.push(Waiter { number, holder: Arc::clone(holder), bytes, grant });
        self.dispatch();
        Ok(Queued { number, is_further })
    }

    /// Removes a charge from the queue. Returns false if it has been granted.
    pub(super) fn cancel(&mut self, number: u64) -> bool {
        let Some(position) = self.waiters.iter().position(|waiter| waiter.number == number) else { return false };
        self.waiters.remove(position);
        self.dispatch();
        true
    }

    /// Counts a refusal.
    pub(super) fn refuse(&mut self) -> Busy {
        self.refused += 1;
        Busy
    }

    pub(super) fn add(&mut self, holder: &Arc<Holder>, bytes: usize) {
        self.set(holder, self.held(holder) + bytes);
    }

    /// Adds a charge if nothing waits, and at least half of the owner's share and of the budget stays free.
    pub(super) fn add_if_idle(&mut self, holder: &Arc<Holder>, bytes: usize) -> bool {
        let is_idle = self.waiters.is_empty()
            && self.demand(holder, bytes).outcome == Outcome::Fits
            && self.counted(&holder.owner).large + bytes <= self.limits.owner.large / 2
            && self.counted_in_all().large + bytes <= self.limits.all.large / 2;
        if is_idle {
            self.add(holder, bytes);
        }
        is_idle
    }

    pub(super) fn release(&mut self, holder: &Arc<Holder>, bytes: usize) {
        self.set(holder, self.held(holder) - bytes);
        if self.overdraft.is_some_and(|id| self.is_repaid(id)) {
            self.overdraft = None;
        }
        self.dispatch();
    }

    /// Returns the accounts whose memory would help a waiting charge.
    pub(super) fn rivals_of(&self, number: u64) -> Vec<Arc<Holder>> {
        let Some(waiter) = self.waiters.iter().find(|waiter| waiter.number == number) else { return Vec::new() };
        let Demand { is_small, is_further, outcome } = self.demand(&waiter.holder, waiter.bytes);
        let min_bytes = if is_small { UNMETERED_BYTES } else { self.limits.small_account };
        let is_rival = |holder: &Holder| {
            let has_overdraft = self.overdraft == Some(holder.id);
            match outcome {
                Outcome::OverdraftTaken => has_overdraft,
                Outcome::OwnerFull => holder.owner == waiter.holder.owner || (is_further && has_overdraft),
                Outcome::BudgetFull => true,
                // The charge is behind another one, which looks for its own rivals.
                Outcome::Fits | Outcome::Overdraws => false,
            }
        };
        let rivals = self.accounts.values().filter(|(holder, bytes)| *bytes > min_bytes && is_rival(holder));
        rivals.map(|(holder, _)| Arc::clone(holder)).collect()
    }

    /// Grants the charges that may proceed. The owner that holds least goes first, and then the oldest charge.
    fn dispatch(&mut self) {
        let mut waiters = std::mem::take(&mut self.waiters);
        waiters.sort_by_cached_key(|waiter| {
            let Lanes { small, large } = self.counted(&waiter.holder.owner);
            (small + large, waiter.number)
        });
        // A charge that lacks room closes its lane to later ones, which could otherwise starve it. `None` is all owners.
        let mut closed = BTreeSet::<(bool, Option<Arc<str>>)>::new();
        for waiter in waiters {
            let Demand { is_small, is_further, outcome } = self.demand(&waiter.holder, waiter.bytes);
            let own_lane = (is_small, Some(Arc::clone(&waiter.holder.owner)));
            let whole_lane = (is_small, None);
            let has_turn = is_further
                || self.overdraft == Some(waiter.holder.id)
                || !(closed.contains(&own_lane) || closed.contains(&whole_lane));
            match outcome {
                Outcome::Fits | Outcome::Overdraws if has_turn => {
                    if outcome == Outcome::Overdraws {
                        self.overdraft = Some(waiter.holder.id);
                    }
                    self.add(&waiter.holder, waiter.bytes);
                    _ = waiter.grant.send(()); // a caller that has gone releases the charge itself
                    continue;
                }
                Outcome::OwnerFull if has_turn => _ = closed.insert(own_lane),
                Outcome::BudgetFull if has_turn => _ = closed.insert(whole_lane),
                _ => {}
            }
            self.waiters.push(waiter);
        }
    }

    fn demand(&self, holder: &Holder, bytes: usize) -> Demand {
        let held = self.held(holder);
        let total = held + bytes;
        let is_small = total <= self.limits.small_account;
        let is_further = if is_small { held > 0 } else { held > self.limits.small_account };
        let outcome = match self.room(&holder.owner, is_small, if is_further { bytes } else { total }) {
            _ if self.overdraft == Some(holder.id) => Outcome::Fits,
            Outcome::Fits => Outcome::Fits,
            _ if is_further && self.overdraft.is_none() => Outcome::Overdraws,
            full if is_further || total <= self.limits.oversized_account => full,
            _ if self.overdraft.is_some() => Outcome::OverdraftTaken,
            _ => match self.room(&holder.owner, false, self.limits.counted_overdraft) {
                Outcome::Fits => Outcome::Overdraws,
                full => full,
            },
        };
        Demand { is_small, is_further, outcome }
    }

    /// Returns whether a lane has room for `bytes`, or else which limit they exceed.
    fn room(&self, owner: &str, is_small: bool, bytes: usize) -> Outcome {
        let own = self.counted(owner);
        let all = self.counted_in_all();
        let limits = self.limits;
        let (is_owner_full, is_budget_full) = if is_small {
            // Small calls can leave large responses, which are charged without waiting.
            let has_overshot = own.large > limits.owner.large + limits.owner.small;
            (has_overshot || own.small + bytes > limits.owner.small, all.small + bytes > limits.all.small)
        } else {
            (own.large + bytes > limits.owner.large, all.large + bytes > limits.all.large)
        };
        if is_owner_full {
            Outcome::OwnerFull
        } else if is_budget_full {
            Outcome::BudgetFull
        } else {
            Outcome::Fits
        }
    }

    /// Returns whether the overdrawing account is within the limits again.
    fn is_repaid(&self, id: u64) -> bool {
        let Some((holder, bytes)) = self.accounts.get(&id) else { return true };
        *bytes <= self.limits.counted_overdraft
            && self.room(&holder.owner, *bytes <= self.limits.small_account, 0) == Outcome::Fits
    }

    /// Returns an owner's memory, without the part of the overdraft that is beyond the budget.
    fn counted(&self, owner: &str) -> Lanes {
        let mut lanes = self.owners.get(owner).copied().unwrap_or_default();
        if let Some((holder, bytes)) = self.overdraft.and_then(|id| self.accounts.get(&id))
            && *holder.owner == *owner
        {
            lanes.large -= bytes.saturating_sub(self.limits.counted_overdraft);
        }
        lanes
    }

    /// Returns the memory of all owners. An owner that has exceeded its share delays only its own charges.
    fn counted_in_all(&self) -> Lanes {
        let mut all = Lanes::default();
        for owner in self.owners.keys() {
            let Lanes { small, large } = self.counted(owner);
            all.small += small.min(self.limits.owner.small);
            all.large += large.min(self.limits.owner.large);
        }
        all
    }

    fn held(&self, holder: &Holder) -> usize {
        self.accounts.get(&holder.id).map_or(0, |(_, bytes)| *bytes)
    }

    fn set(&mut self, holder: &Arc<Holder>, bytes: usize) {
        let before = self.held(holder);
        let small_account = self.limits.small_account;
        let lanes = self.owners.entry(Arc::clone(&holder.owner)).or_default();
        *lanes.of(before <= small_account) -= before;
        *lanes.of(bytes <= small_account) += bytes;
        if *lanes == Lanes::default() {
            self.owners.remove(&holder.owner);
        }
        if bytes == 0 {
            self.accounts.remove(&holder.id);
        } else {
            self.accounts.insert(holder.id, (Arc::clone(holder), bytes));
        }
    }
}

impl Lanes {
    fn of(&mut self, is_small: bool) -> &mut usize {
        if is_small { &mut self.small } else { &mut self.large }
    }
}
