//! Groups alerts into requests, and remembers each alert's outcome until that progress is committed.
//!
//! Requests are sent in small concurrent groups, called waves. A rejected batch is halved until the offending alert is
//! isolated.
//!
//! A misconfigured receiver that rejects everything must not cause alerts to be lost. An alert is therefore marked as
//! failed only if, since its first rejection, the receiver has accepted another one.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use formats::AlertId;
use scheduling::Cursor;

/// Number of times that an alert must be rejected in a single-alert request before the alert is marked as failed.
const REJECTIONS_TO_FAIL: u32 = 3;

/// Identifies a message to send: either an alert from the outbox, or a notice about held-back alerts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    Notice(AlertId),
    Alert(Cursor),
}

/// The kind of response to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    Accepted,
    /// The receiver rejected the request's body, with status 400, 413 or 422.
    Rejected,
    /// Any other failure.
    Unavailable,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Delivered,
    Failed,
}

/// A destination's maximum batch size and number of concurrent requests.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) batch_size: usize,
    pub(crate) concurrency: usize,
}

struct Rejections {
    first_wave: u64,
    last_wave: u64,
    alone: u32,
}

pub(crate) struct Ledger {
    outcomes: BTreeMap<Key, Outcome>,
    rejections: BTreeMap<Key, Rejections>,
    limits: Limits,
    /// The current batch size, which shrinks on rejections and grows back.
    batch_size: usize,
    /// Sequence number of the latest wave (group of concurrent requests), counting from 1. `accepting_wave` is the
    /// latest wave in which the receiver accepted a request.
    wave: u64,
    accepting_wave: u64,
    /// Whether the receiver accepted every request in the last concurrent group. If not, requests are sent one at a
    /// time.
    is_healthy: bool,
}

impl Ledger {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            outcomes: BTreeMap::new(),
            rejections: BTreeMap::new(),
            limits,
            batch_size: limits.batch_size,
            wave: 0,
            accepting_wave: 0,
            is_healthy: false,
        }
    }

    /// Resets the ledger after a configuration change. Only the recorded outcomes of alerts are kept.
    pub(crate) fn reconfigure(&mut self, limits: Limits) {
        *self = Self { outcomes: std::mem::take(&mut self.outcomes), ..Self::new(limits) };
    }

    /// Drops the recorded outcomes and rejections that are no longer needed. Keeps only the records for `notices` and
    /// for alerts at or after the outbox position `cursor`.
    pub(crate) fn advance_to(&mut self, cursor: Cursor, notices: &[Key]) {
        let is_needed = |key: &Key| *key >= Key::Alert(cursor) || notices.contains(key);
        self.outcomes.retain(|key, _| is_needed(key));
        self.rejections.retain(|key, _| is_needed(key));
    }

    pub(crate) fn outcome(&self, key: Key) -> Option<Outcome> {
        self.outcomes.get(&key).copied()
    }

    pub(crate) fn has_rejections(&self) -> bool {
        !self.rejections.is_empty()
    }

    /// Returns whether the latest wave had an alert's first rejection.
    pub(crate) fn has_new_rejections(&self) -> bool {
        self.rejections.values().any(|rejections| rejections.first_wave == self.wave)
    }

    /// Returns the next group of concurrent requests. Each request is a list of indices into `keys`.
    ///
    /// The result is empty if every remaining alert was rejected individually and the receiver has accepted nothing
    /// since. The receiver may then be misconfigured, so these alerts cannot be marked as failed yet.
    pub(crate) fn next_wave(&self, keys: &[Key]) -> Vec<Vec<usize>> {
        let can_fail = |key: &Key| self.rejected_alone(key).is_some_and(|it| it.first_wave < self.accepting_wave);
        if self.has_rejections()
            && let Some(index) = keys.iter().position(can_fail)
        {
            return vec![vec![index]];
        }
        let requests = if self.is_healthy { self.limits.concurrency } else { 1 };
        let is_open = |key: &Key| !self.outcomes.contains_key(key) && self.rejected_alone(key).is_none();
        let open = keys.iter().enumerate().filter(|(_, key)| is_open(key)).map(|(index, _)| index);
        let open: Vec<_> = open.take(requests * self.batch_size).collect();
        open.chunks(self.batch_size).map(<[usize]>::to_vec).collect()
    }

    /// Selects the rejected alert whose last attempt is the oldest, and returns its index in `keys`. The caller resends
    /// that alert to check whether the receiver has been fixed.
    pub(crate) fn next_probe(&self, keys: &[Key]) -> Option<usize> {
        let waves =
            keys.iter().enumerate().filter_map(|(index, key)| Some((self.rejected_alone(key)?.last_wave, index)));
        waves.min().map(|(_, index)| index)
    }

    /// Records the responses to a group of concurrent requests. Returns the keys of the alerts that are newly marked as
    /// failed.
    pub(crate) fn record(&mut self, wave: &[(Vec<Key>, Reply)]) -> Vec<Key> {
        self.wave += 1;
        let mut failed = Vec::new();
        for (keys, _) in wave.iter().filter(|(_, reply)| *reply == Reply::Rejected) {
            self.batch_size = self.batch_size.min(keys.len().div_ceil(2));
            failed.extend(keys.iter().copied().filter(|key| self.reject(*key, keys.len() == 1)));
        }
        for (keys, _) in wave.iter().filter(|(_, reply)| *reply == Reply::Accepted) {
            self.accepting_wave = self.wave;
            keys.iter().for_each(|key| self.settle(*key, Outcome::Delivered));
        }
        self.is_healthy = wave.iter().all(|(_, reply)| *reply == Reply::Accepted);
        if self.is_healthy {
            self.batch_size = self.limits.batch_size.min(self.batch_size + self.batch_size.div_ceil(4));
        }
        failed
    }

    /// Records that the receiver has accepted a request of the destination's other lane.
    pub(crate) fn record_other_acceptance(&mut self) {
        self.wave += 1;
        self.accepting_wave = self.wave;
    }

    /// Records that the receiver rejected an alert. Returns whether the alert has now failed permanently.
    fn reject(&mut self, key: Key, is_alone: bool) -> bool {
        let new = Rejections { first_wave: self.wave, last_wave: self.wave, alone: 0 };
        let rejections = self.rejections.entry(key).or_insert(new);
        (rejections.last_wave, rejections.alone) = (self.wave, rejections.alone.saturating_add(is_alone.into()));
        let fails = rejections.alone >= REJECTIONS_TO_FAIL && rejections.first_wave < self.accepting_wave;
        if fails {
            self.settle(key, Outcome::Failed);
        }
        fails
    }

    fn settle(&mut self, key: Key, outcome: Outcome) {
        self.rejections.remove(&key);
        self.outcomes.insert(key, outcome);
    }

    fn rejected_alone(&self, key: &Key) -> Option<&Rejections> {
        self.rejections.get(key).filter(|rejections| rejections.alone > 0)
    }
}
