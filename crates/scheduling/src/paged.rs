//! A sorted map that is cheap to clone, and cheap to change while a clone exists.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeMap as _};
use types::SegmentOrdinal;

/// A key of a [`PagedMap`].
pub(crate) trait Key: Copy + Ord {
    /// Returns the smallest key that shares a page with this one.
    fn page(self) -> Self;
}

/// Groups finding IDs into pages by their first byte. The IDs are hashes, so the pages fill evenly.
impl Key for u128 {
    fn page(self) -> Self {
        self >> 120 << 120
    }
}

/// Groups revisions and sequence numbers into pages of 1,024 consecutive values.
impl Key for u64 {
    fn page(self) -> Self {
        self >> 10 << 10
    }
}

impl Key for SegmentOrdinal {
    fn page(self) -> Self {
        Self(self.0 >> 10 << 10)
    }
}

/// A map of copy-on-write pages, none of which is empty. It is serialized as a plain map.
#[derive(Clone, PartialEq)]
pub(crate) struct PagedMap<K, V>(BTreeMap<K, Arc<BTreeMap<K, V>>>);

impl<K, V> Default for PagedMap<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Key, V: Clone> PagedMap<K, V> {
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.values().map(|page| page.len()).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, key: K) -> Option<&V> {
        self.0.get(&key.page())?.get(&key)
    }

    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        Arc::make_mut(self.0.get_mut(&key.page())?).get_mut(&key)
    }

    /// Returns a key's value, after inserting the default if it has none.
    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        Arc::make_mut(self.0.entry(key.page()).or_default()).entry(key).or_default()
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        Arc::make_mut(self.0.entry(key.page()).or_default()).insert(key, value)
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        let page = Arc::make_mut(self.0.get_mut(&key.page())?);
        let value = page.remove(&key);
        if page.is_empty() {
            self.0.remove(&key.page());
        }
        value
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.0.values().flat_map(|page| page.iter()).map(|(key, value)| (*key, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.values().flat_map(|page| page.keys())
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.values_mut().flat_map(|page| Arc::make_mut(page).values_mut())
    }

    /// Returns the entries whose keys are at least `first`.
    pub(crate) fn iter_from(&self, first: K) -> impl Iterator<Item = (K, &V)> {
        self.0.range(first.page()..).flat_map(move |(_, page)| page.range(first..)).map(|(key, value)| (*key, value))
    }
}

impl<K: Key, V: Clone + PartialEq> PagedMap<K, V> {
    /// Returns the keys whose values differ or that only one map has. Skips the pages that the maps share.
    pub(crate) fn differing<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = K> {
        let changed = self.unshared(other).filter(move |(key, value)| other.get(*key) != Some(*value));
        let removed = other.unshared(self).filter(move |(key, _)| self.get(*key).is_none());
        changed.chain(removed).map(|(key, _)| key)
    }

    fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (K, &'a V)> {
        let pages = self.0.iter().filter(move |(key, page)| !other.0.get(*key).is_some_and(|it| Arc::ptr_eq(it, page)));
        pages.flat_map(|(_, page)| page.iter()).map(|(key, value)| (*key, value))
    }
}

impl<K: Key + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for PagedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Key + Serialize, V: Clone + Serialize> Serialize for PagedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        self.iter().try_for_each(|(key, value)| map.serialize_entry(&key, value))?;
        map.end()
    }
}

impl<'de, K: Key + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for PagedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (mut entries, mut pages) = (BTreeMap::<K, V>::deserialize(deserializer)?, BTreeMap::new());
        while let Some(page) = entries.last_key_value().map(|(key, _)| key.page()) {
            pages.insert(page, Arc::new(entries.split_off(&page)));
        }
        Ok(Self(pages))
    }
}
