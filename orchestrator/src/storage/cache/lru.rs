//! Holds the entries of several caches, and evicts the least recently used. Does no locking.

use std::{any::Any, collections::BTreeMap};

use types::Digest;

/// Approximate memory of an entry's place in both maps. It also bounds the number of empty entries.
pub(super) const OVERHEAD_BYTES: usize = 192;

/// The ID of a cache, and a key in it.
type Key = (u64, Digest);

pub(super) struct Entry {
    pub(super) value: Box<dyn Any + Send>,
    bytes: usize,
    /// The value of [`Lru::clock`] at the last use. No other entry has the same.
    used_at: u64,
}

/// Entries that take at most `limit` bytes together, and at most one entry that alone exceeds the limit.
pub(super) struct Lru {
    limit: usize,
    entries: BTreeMap<Key, Entry>,
    /// The keys by their last use, except for the oversized one.
    order: BTreeMap<u64, Key>,
    /// The memory of the entries in `order`.
    bytes: usize,
    /// The latest entry that exceeds the limit. Rejecting it would make each request read it again, and counting it
    /// would evict everything else.
    oversized: Option<Key>,
    clock: u64,
    last_cache_id: u64,
}

impl Lru {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            entries: BTreeMap::new(),
            order: BTreeMap::new(),
            bytes: 0,
            oversized: None,
            clock: 0,
            last_cache_id: 0,
        }
    }

    pub(super) fn new_cache_id(&mut self) -> u64 {
        self.last_cache_id += 1;
        self.last_cache_id
    }

    /// Returns an entry, and marks it as the most recently used.
    pub(super) fn touch(&mut self, key: Key) -> Option<&Entry> {
        let entry = self.entries.get_mut(&key)?;
        if self.order.remove(&entry.used_at).is_some() {
            self.clock += 1;
            entry.used_at = self.clock;
            self.order.insert(self.clock, key);
        }
        Some(&*entry)
    }

    /// Inserts a value that takes `bytes` of memory. Returns the entries that it replaces or evicts.
    pub(super) fn insert(&mut self, key: Key, value: Box<dyn Any + Send>, bytes: usize) -> Vec<Entry> {
        let bytes = bytes.saturating_add(OVERHEAD_BYTES);
        let mut evicted = Vec::new();
        evicted.extend(self.remove(key));
        self.clock += 1;
        if bytes > self.limit {
            if let Some(previous) = self.oversized {
                evicted.extend(self.remove(previous));
            }
            self.oversized = Some(key);
        } else {
            while self.bytes + bytes > self.limit {
                let Some(oldest) = self.order.values().next().copied() else { break };
                evicted.extend(self.remove(oldest));
            }
            self.order.insert(self.clock, key);
            self.bytes += bytes;
        }
        self.entries.insert(key, Entry { value, bytes, used_at: self.clock });
        evicted
    }

    pub(super) fn remove(&mut self, key: Key) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        if self.order.remove(&entry.used_at).is_some() {
            self.bytes -= entry.bytes;
        } else {
            self.oversized = None;
        }
        Some(entry)
    }

    /// Removes and returns the selected entries of one cache. Does not visit those of other caches.
    pub(super) fn remove_where(&mut self, cache_id: u64, is_selected: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let first = (cache_id, Digest::from_bytes([0; 32]));
        let last = (cache_id, Digest::from_bytes([u8::MAX; 32]));
        let mut keys = Vec::new();
        for (key, entry) in self.entries.range(first..=last) {
            if is_selected(entry) {
                keys.push(*key);
            }
        }
        keys.into_iter().filter_map(|key| self.remove(key)).collect()
    }
}
