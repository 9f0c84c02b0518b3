//! An in-memory cache for job inputs, which keeps only what the newest version of each ruleset uses.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use types::{Lock as _, RulesetId, RulesetVersion};

/// Time after which an unused entry is released. Workers are not told when a ruleset is retired or moved.
const MAX_IDLE: Duration = Duration::from_hours(24);

/// The ruleset version on whose behalf a job uses an entry.
pub(super) type User = (RulesetId, RulesetVersion);

/// An LRU cache bounded by total weight. A value heavier than the limit is returned but not cached.
#[derive(Debug)]
pub(super) struct Cache<K, V> {
    limit: usize,
    inner: Mutex<Inner<K, V>>,
}

#[derive(Debug)]
struct Inner<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    uses: u64,
    /// The newest version of each ruleset that was passed to [`Cache::release_superseded`].
    newest: BTreeMap<RulesetId, RulesetVersion>,
}

#[derive(Debug)]
struct Entry<V> {
    value: Arc<V>,
    weight: usize,
    last_use: u64,
    used_at: Instant,
    /// The newest version of each ruleset that has used the entry. A tenant's rulesets can share entries.
    users: BTreeMap<RulesetId, RulesetVersion>,
}

impl<K: Ord, V> Inner<K, V> {
    fn get(&mut self, key: &K, (ruleset, version): User) -> Option<Arc<V>> {
        let entry = self.entries.get_mut(key)?;
        self.uses += 1;
        (entry.last_use, entry.used_at) = (self.uses, Instant::now());
        entry.users.entry(ruleset).and_modify(|newest| *newest = version.max(*newest)).or_insert(version);
        Some(Arc::clone(&entry.value))
    }
}

impl<K: Ord + Clone, V> Cache<K, V> {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, inner: Mutex::new(Inner { entries: BTreeMap::new(), uses: 0, newest: BTreeMap::new() }) }
    }

    pub(super) fn get(&self, key: &K, user: User) -> Option<Arc<V>> {
        self.inner.locked().get(key, user)
    }

    pub(super) fn clear(&self) {
        let mut inner = self.inner.locked();
        inner.entries.clear();
        inner.newest.clear();
    }

    /// Inserts `value` unless the key is present. Returns the cached value, so that all callers share one copy.
    pub(super) fn insert(&self, key: K, user: User, weight: usize, value: V) -> Arc<V> {
        let mut inner = self.inner.locked();
        if let Some(cached) = inner.get(&key, user) {
            return cached;
        }
        let value = Arc::new(value);
        if weight > self.limit {
            return value;
        }
        inner.uses += 1;
        let (last_use, used_at, users) = (inner.uses, Instant::now(), BTreeMap::from([user]));
        inner.entries.insert(key, Entry { value: Arc::clone(&value), weight, last_use, used_at, users });
        // With a few dozen entries, a linear search is cheaper than an index.
        while inner.entries.values().map(|entry| entry.weight).sum::<usize>() > self.limit
            && let Some(oldest) = inner.entries.iter().min_by_key(|(_, it)| it.last_use).map(|(key, _)| key.clone())
        {
            inner.entries.remove(&oldest);
        }
        value
    }

    /// Records that a ruleset has reached `version`. If that is new, removes and returns the entries that only
    /// superseded versions have used, and those that have been idle for [`MAX_IDLE`].
    pub(super) fn release_superseded(&self, (ruleset, version): User, now: Instant) -> Vec<(K, Arc<V>)> {
        let mut inner = self.inner.locked();
        let Inner { entries, newest, .. } = &mut *inner;
        if newest.get(&ruleset) >= Some(&version) {
            return Vec::new();
        }
        newest.insert(ruleset, version);
        let is_needed = |entry: &Entry<V>| {
            now.duration_since(entry.used_at) < MAX_IDLE
                && entry.users.iter().any(|(id, used)| newest.get(id) <= Some(used))
        };
        entries.extract_if(.., |_, entry| !is_needed(entry)).map(|(key, entry)| (key, entry.value)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USER: User = user(1, 1);

    const fn user(ruleset: u32, version: u32) -> User {
        (RulesetId(ruleset), RulesetVersion(version))
    }

    #[test]
    fn evicts_least_recently_used() {
        let cache = Cache::new(2);
        cache.insert("a", USER, 1, 1);
        cache.insert("b", USER, 1, 2);
        cache.get(&"a", USER);
        cache.insert("c", USER, 1, 3);
        assert_eq!(["a", "b", "c"].map(|key| cache.get(&key, USER).map(|value| *value)), [Some(1), None, Some(3)]);
    }

    #[test]
    fn value_heavier_than_limit_is_not_cached() {
        let cache = Cache::new(2);
        assert_eq!(*cache.insert("a", USER, 3, 1), 1);
        assert_eq!(cache.get(&"a", USER), None);
    }

    #[test]
    fn insert_keeps_existing_value() {
        let cache = Cache::new(2);
        cache.insert("a", USER, 1, 1);
        assert_eq!(*cache.insert("a", USER, 1, 2), 1);
    }

    #[test]
    fn entry_is_released_once_no_newest_version_uses_it() {
        let cache = Cache::new(10);
        let released = |user, later: Duration| -> Vec<&str> {
            cache.release_superseded(user, Instant::now() + later).into_iter().map(|(key, _)| key).collect()
        };
        for key in ["old", "reused", "shared"] {
            cache.insert(key, user(1, 1), 1, 0);
        }
        cache.get(&"reused", user(1, 2));
        cache.get(&"reused", user(1, 1));
        cache.get(&"shared", user(2, 1));
        assert_eq!(released(user(1, 2), Duration::ZERO), ["old"]);
        assert_eq!(released(user(2, 2), Duration::ZERO), ["shared"]);
        assert!(released(user(1, 1), MAX_IDLE).is_empty(), "a late job of an old version");
        assert_eq!(released(user(2, 3), MAX_IDLE), ["reused"]);
    }
}
