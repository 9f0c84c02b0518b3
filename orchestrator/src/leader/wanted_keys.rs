//! Queues look-ups for the unknown files whose verdicts are requested.
//!
//! Unlike events, these keys are rate-limited, are not retried and never cause a listing. A waiting call repeats its
//! request, so a dropped key only delays its verdict.

use std::collections::BTreeMap;

use types::{LeaseId, Timestamp};

/// Time for which the result of a key's look-up is reused.
const REUSE_MS: u64 = 2_000;
/// The rate limit: 50 keys per second, in bursts of 500.
const MS_PER_KEY: u64 = 20;
const BURST_MS: u64 = 500 * MS_PER_KEY;
/// Maximum number of keys of one corpus.
pub(super) const MAX_KEYS: usize = 1_000;
/// Maximum total length of one corpus's keys, which must fit in a job together with events.
const MAX_BYTES: usize = 1 << 20;

/// The queued and recently checked keys of one corpus.
#[derive(Default)]
pub(super) struct WantedKeys {
    keys: BTreeMap<Vec<u8>, Stage>,
    /// The total length of `keys`.
    bytes: usize,
    /// The look-up job that has the running keys.
    lease: Option<LeaseId>,
    /// The time at which a full burst is allowed again.
    refilled_at_ms: u64,
}

/// The result of one key's look-up. The state has every version of the file that the look-up found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyCheck {
    /// The time of the job's grant. The job saw every change before it.
    pub(crate) started_at: Timestamp,
    /// Whether listings skip the key.
    pub(crate) is_skipped: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Running(KeyCheck),
    /// The running job could not tell whether the file exists.
    Inconclusive,
    /// A job that failed or was inconclusive leaves no `check`.
    Done {
        check: Option<KeyCheck>,
        until: Timestamp,
    },
}

impl WantedKeys {
    /// Queues a key, unless it is queued, was just looked up or exceeds a limit. Returns whether it did.
    pub(super) fn push(&mut self, key: &[u8], now: Timestamp) -> bool {
        let refilled_at_ms = self.refilled_at_ms.max(now.0).saturating_add(MS_PER_KEY);
        let bytes = self.bytes + key.len();
        let fits = refilled_at_ms - now.0 <= BURST_MS && self.keys.len() < MAX_KEYS && bytes <= MAX_BYTES;
        if !fits || self.keys.contains_key(key) {
            return false;
        }
        (self.refilled_at_ms, self.bytes) = (refilled_at_ms, bytes);
        self.keys.insert(key.to_vec(), Stage::Waiting);
        true
    }

    /// Returns the result of the key's recent look-up, if that succeeded.
    pub(super) fn last_check(&self, key: &[u8]) -> Option<KeyCheck> {
        match self.keys.get(key)? {
            Stage::Done { check, .. } => *check,
            Stage::Waiting | Stage::Running(_) | Stage::Inconclusive => None,
        }
    }

    /// Returns the keys that wait for a job.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().filter(|(_, stage)| **stage == Stage::Waiting).map(|(key, _)| key.as_slice())
    }

    /// Returns the number of keys that are waiting or being looked up.
    pub(super) fn count(&self) -> usize {
        self.keys.values().filter(|stage| !matches!(stage, Stage::Done { .. })).count()
    }

    pub(super) fn has_lease(&self, lease: LeaseId) -> bool {
        self.lease == Some(lease)
    }

    /// Assigns the waiting keys that pass `is_allowed` to a job, and returns them.
    pub(super) fn start(&mut self, lease: LeaseId, now: Timestamp, is_allowed: &dyn Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let keys: Vec<_> = self.waiting().filter(|key| is_allowed(key)).map(<[u8]>::to_vec).collect();
        let running = Stage::Running(KeyCheck { started_at: now, is_skipped: false });
        self.keys.extend(keys.iter().map(|key| (key.clone(), running)));
        self.lease = Some(lease);
        keys
    }

    /// Records the running job's report that listings skip these keys.
    pub(super) fn mark_skipped(&mut self, keys: &[Vec<u8>]) {
        for key in keys {
            if let Some(Stage::Running(check)) = self.keys.get_mut(key) {
                check.is_skipped = true;
            }
        }
    }

    /// Records the running job's report that it could not tell whether these keys exist.
    pub(super) fn mark_unknown(&mut self, keys: &[Vec<u8>]) {
        for key in keys {
            if let Some(stage) = self.keys.get_mut(key)
                && matches!(stage, Stage::Running(_))
            {
                *stage = Stage::Inconclusive;
            }
        }
    }

    /// Records the end of the running job.
    pub(super) fn finish(&mut self, now: Timestamp, succeeded: bool) {
        self.lease = None;
        for stage in self.keys.values_mut() {
            let check = match *stage {
                Stage::Running(check) if succeeded => Some(check),
                Stage::Running(_) | Stage::Inconclusive => None,
                Stage::Waiting | Stage::Done { .. } => continue,
            };
            *stage = Stage::Done { check, until: now.plus_ms(REUSE_MS) };
        }
    }

    /// Removes the results that are too old to reuse. Returns whether any state remains.
    pub(super) fn expire(&mut self, now: Timestamp) -> bool {
        self.keys.retain(|_, stage| !matches!(*stage, Stage::Done { until, .. } if until <= now));
        self.bytes = self.keys.keys().map(Vec::len).sum();
        !self.keys.is_empty() || self.refilled_at_ms > now.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_queued_again_two_seconds_after_its_look_up() {
        let mut wanted = WantedKeys::default();
        assert_eq!([b"a", b"a", b"b", b"z"].map(|key| wanted.push(key, Timestamp(0))), [true, false, true, true]);
        assert_eq!(wanted.start(LeaseId { index: 1, slot: 0 }, Timestamp(0), &|key| key != b"z"), [b"a", b"b"]);
        wanted.mark_skipped(&[b"a".to_vec(), b"z".to_vec()]);
        assert!(wanted.expire(Timestamp(5_000)) && !wanted.push(b"a", Timestamp(5_000)));
        wanted.finish(Timestamp(5_000), true);
        let skipped = [b"a", b"b", b"z"].map(|key| wanted.last_check(key).map(|check| check.is_skipped));
        assert_eq!((skipped, wanted.count()), ([Some(true), Some(false), None], 1));
        for (now, is_due) in [(6_999, false), (7_000, true)] {
            wanted.expire(Timestamp(now));
            assert_eq!((wanted.push(b"a", Timestamp(now)), wanted.last_check(b"a").is_some()), (is_due, !is_due));
        }
    }

    #[test]
    fn only_a_successful_look_up_checks_a_key_as_of_its_start() {
        let check = KeyCheck { started_at: Timestamp(10), is_skipped: false };
        for (succeeded, expected) in [(true, Some(check)), (false, None)] {
            let mut wanted = WantedKeys::default();
            wanted.push(b"a", Timestamp(0));
            wanted.start(LeaseId { index: 1, slot: 0 }, Timestamp(10), &|_| true);
            assert_eq!(wanted.last_check(b"a"), None);
            wanted.finish(Timestamp(20), succeeded);
            assert_eq!(wanted.last_check(b"a"), expected);
        }
    }

    #[test]
    fn inconclusive_look_up_checks_only_the_other_keys() {
        let mut wanted = WantedKeys::default();
        wanted.push(b"a", Timestamp(0));
        wanted.push(b"b", Timestamp(0));
        wanted.start(LeaseId { index: 1, slot: 0 }, Timestamp(10), &|_| true);
        wanted.mark_unknown(&[b"a".to_vec()]);
        wanted.finish(Timestamp(20), true);
        assert_eq!([b"a", b"b"].map(|key| wanted.last_check(key).is_some()), [false, true]);
        wanted.expire(Timestamp(20 + REUSE_MS));
        assert!(wanted.push(b"a", Timestamp(20 + REUSE_MS)));
    }

    #[test]
    fn long_keys_share_a_size_limit() {
        let mut wanted = WantedKeys::default();
        for now in [Timestamp(0), Timestamp(60_000)] {
            wanted.expire(now);
            assert_eq!((0..300_u32).filter(|key| wanted.push(&key.to_be_bytes().repeat(1_000), now)).count(), 262);
            wanted.start(LeaseId { index: 1, slot: 0 }, now, &|_| true);
            wanted.finish(now, true);
        }
    }

    #[test]
    fn rate_and_number_of_keys_are_limited() {
        let mut wanted = WantedKeys::default();
        let accepted = [0, 1_000, 60_000, 120_000]
            .map(|now| (0..2_000_u32).filter(|key| wanted.push(&key.to_be_bytes(), Timestamp(now))).count());
        assert_eq!(accepted, [500, 50, 450, 0]);
    }
}
