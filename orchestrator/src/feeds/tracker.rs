//! Tracks the status of each feed in memory, and allows only one poll per feed at a time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use ::feeds::{CachedDownload, PollStatus};
use tokio::sync::OwnedMutexGuard;
use types::{Digest, Lock as _, RulesetKey, Timestamp};

use crate::raft::clock::TOLERANCE_MS;

/// Delay before a scheduled poll is repeated while a worker is starting.
const DEFER_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Tracker(Mutex<BTreeMap<RulesetKey, Entry>>);

#[derive(Default)]
struct Entry {
    /// The generation of the feed that `status` and `cache` belong to.
    generation: u64,
    status: PollStatus,
    cache: PollCache,
    /// The time at which the last poll stopped because a worker was starting. `None` if it finished.
    deferred_at: Option<Timestamp>,
    /// The lock that serializes polls of the feed. Each running or waiting poll holds a clone of this `Arc`.
    turn: Arc<tokio::sync::Mutex<()>>,
}

/// The data that lets a poll skip the work of earlier polls.
#[derive(Clone, Default)]
pub(super) struct PollCache {
    pub(super) download: Option<CachedDownload>,
    /// Identifies the set of workers that were connected at the start of the last successful poll.
    pub(super) workers: Option<Digest>,
}

/// The exclusive right to poll a feed.
pub(super) struct PollGuard<'t> {
    tracker: &'t Tracker,
    key: &'t RulesetKey,
    _guard: OwnedMutexGuard<()>,
}

impl Entry {
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.turn) > 1
    }
}

impl Tracker {
    pub(super) fn status(&self, key: &RulesetKey) -> PollStatus {
        let status = |entry: &Entry| PollStatus { is_polling: entry.is_in_use(), ..entry.status.clone() };
        self.0.locked().get(key).map(status).unwrap_or_default()
    }

    /// Stops tracking feeds that are neither in use nor listed in `feeds`. The list holds `(key, generation)` pairs and
    /// must be sorted.
    pub(super) fn retain(&self, feeds: &[(RulesetKey, u64)]) {
        self.0.locked().retain(|key, entry| {
            entry.is_in_use() || feeds.binary_search_by_key(&(key, entry.generation), |it| (&it.0, it.1)).is_ok()
        });
    }

    /// Returns the feeds that should be polled, the most overdue first.
    pub(super) fn due(&self, feeds: &[(RulesetKey, u64)], now: Timestamp) -> Vec<RulesetKey> {
        let statuses = feeds.iter().map(|(key, _)| (key, self.status(key)));
        let last_try = |key: &RulesetKey, status: &PollStatus| status.last_poll_at.max(self.deferred_at(key));
        // A poll in the future shows that the log's time has been rewound since.
        let is_due = |key: &RulesetKey, it: &PollStatus| {
            it.is_due(now) || (!it.is_polling && last_try(key, it) > Some(now.plus_ms(TOLERANCE_MS)))
        };
        let due = statuses.filter(|(key, status)| is_due(key, status)).map(|(key, status)| (status.next_poll_at, key));
        let mut due: Vec<_> = due.collect();
        due.sort();
        due.into_iter().map(|(_, key)| key.clone()).collect()
    }

    fn deferred_at(&self, key: &RulesetKey) -> Option<Timestamp> {
        self.0.locked().get(key)?.deferred_at
    }

    /// Waits until no other poll of the feed is running.
    pub(super) async fn turn<'t>(&'t self, key: &'t RulesetKey) -> PollGuard<'t> {
        let turn = Arc::clone(&self.0.locked().entry(key.clone()).or_default().turn);
        PollGuard { tracker: self, key, _guard: turn.lock_owned().await }
    }
}

impl PollGuard<'_> {
    /// Starts a poll, and returns the feed's cache. A new `generation` means that the feed's settings have changed, so
    /// it resets the status and the cache.
    pub(super) fn start(&self, generation: u64) -> PollCache {
        let mut entries = self.tracker.0.locked();
        let Some(entry) = entries.get_mut(self.key) else { return PollCache::default() };
        if entry.generation != generation {
            *entry = Entry { generation, turn: Arc::clone(&entry.turn), ..Entry::default() };
        }
        entry.cache.clone()
    }

    /// Returns whether the previous poll stopped because a worker was starting.
    pub(super) fn was_deferred(&self) -> bool {
        self.tracker.deferred_at(self.key).is_some()
    }

    /// Ends a poll that needs a worker that is still starting. It counts neither as a success nor as a failure. A
    /// scheduled poll is due again soon, while a requested one is repeated by its client.
    pub(super) fn defer(self, now: Timestamp, is_scheduled: bool) {
        if let Some(entry) = self.tracker.0.locked().get_mut(self.key) {
            entry.deferred_at = Some(now);
            if is_scheduled {
                entry.status.next_poll_at = Some(now.plus_ms(DEFER_MS));
            }
        }
    }

    pub(super) fn finish(self, now: Timestamp, interval_ms: u64, error: Option<String>, cache: PollCache) {
        if let Some(entry) = self.tracker.0.locked().get_mut(self.key) {
            entry.status.record(now, interval_ms, error);
            (entry.cache, entry.deferred_at) = (cache, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::slice;

    use super::*;

    #[tokio::test]
    async fn feed_is_due_after_its_interval_or_a_change_but_not_during_a_poll() {
        let (tracker, key) =
            (Tracker::default(), RulesetKey { tenant: Default::default(), name: "a".parse().unwrap() });
        let is_due = |generation, now| {
            let feeds = [(key.clone(), generation)];
            tracker.retain(&feeds);
            tracker.due(&feeds, Timestamp(now)) == slice::from_ref(&key)
        };
        assert!(is_due(1, 0));
        let turn = tracker.turn(&key).await;
        turn.start(1);
        assert!(tracker.status(&key).is_polling && !is_due(1, 0) && !is_due(2, 0));
        turn.finish(Timestamp(10), 1_000, Some("down".to_owned()), PollCache::default());
        assert!(!is_due(1, 1_009) && is_due(1, 1_010));
        assert!(is_due(2, 11));
        assert_eq!(tracker.status(&key), PollStatus::default());
    }

    #[tokio::test]
    async fn deferred_poll_changes_only_the_schedule() {
        let key = RulesetKey { tenant: Default::default(), name: "a".parse().unwrap() };
        for (is_scheduled, next_poll_at) in [(true, Some(Timestamp(5_010))), (false, None)] {
            let tracker = Tracker::default();
            tracker.turn(&key).await.defer(Timestamp(10), is_scheduled);
            assert_eq!(tracker.status(&key), PollStatus { next_poll_at, ..PollStatus::default() });
            let turn = tracker.turn(&key).await;
            assert!(turn.was_deferred());
            turn.finish(Timestamp(20), 1_000, None, PollCache::default());
            assert_eq!(tracker.deferred_at(&key), None);
        }
    }
}
