//! A bounded cache for values that are derived from immutable objects.

use std::{collections::HashMap, mem, sync::Mutex};

use crate::{Digest, Lock as _};

/// A cache with two generations of about `GENERATION_BYTES` each. It drops the entries that a whole generation has
/// not used.
#[derive(Debug)]
pub struct WeightedCache<V, const GENERATION_BYTES: usize>(Mutex<Generations<V>>);

#[derive(Debug)]
struct Generations<V> {
    young: HashMap<Digest, (V, usize)>,
    young_bytes: usize,
    old: HashMap<Digest, (V, usize)>,
}

impl<V, const GENERATION_BYTES: usize> Default for WeightedCache<V, GENERATION_BYTES> {
    fn default() -> Self {
        Self(Mutex::new(Generations { young: HashMap::new(), young_bytes: 0, old: HashMap::new() }))
    }
}

impl<V: Clone, const GENERATION_BYTES: usize> WeightedCache<V, GENERATION_BYTES> {
    pub fn get(&self, key: Digest) -> Option<V> {
        self.touch(key, None)
    }

    /// Returns the cached value. If there is none, first inserts `value`, which takes `bytes` of memory.
    pub fn get_or_insert(&self, key: Digest, value: V, bytes: usize) -> V {
        self.touch(key, Some((value, bytes))).expect("a missing entry was inserted")
    }

    pub fn clear(&self) {
        let cache = &mut *self.0.locked();
        (cache.young, cache.young_bytes, cache.old) = Default::default();
    }

    fn touch(&self, key: Digest, new: Option<(V, usize)>) -> Option<V> {
        let cache = &mut *self.0.locked();
        if let Some((value, _)) = cache.young.get(&key) {
            return Some(value.clone());
        }
        let (value, bytes) = cache.old.remove(&key).or(new)?;
        if cache.young_bytes >= GENERATION_BYTES {
            (cache.old, cache.young_bytes) = (mem::take(&mut cache.young), 0);
        }
        cache.young_bytes += bytes;
        cache.young.insert(key, (value.clone(), bytes));
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn used_entry_outlives_unused_ones() {
        let (cache, key) = (WeightedCache::<u8, 30>::default(), |n| Digest::from_bytes([n; 32]));
        for n in 0..10 {
            assert_eq!(cache.get_or_insert(key(n), n, 10), n);
            assert_eq!(cache.get(key(0)), Some(0));
        }
        assert_eq!(cache.get_or_insert(key(9), 99, 10), 9, "the first value stays");
        assert_eq!([1, 6, 7].map(|n| cache.get(key(n))), [None, None, Some(7)]);
        cache.clear();
        assert_eq!([7, 9].map(|n| cache.get(key(n))), [None, None]);
    }
}
