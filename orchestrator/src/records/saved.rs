//! Keeps saved records in memory, so that the readers of a record share one copy.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
};

use types::{Digest, Lock as _};

use super::Record;
use crate::storage::cache::SharedCache;

/// The saved records that are in memory, by digest.
#[derive(Default)]
pub(super) struct SavedRecords {
    cache: SharedCache<Arc<Record>>,
    /// Each record with its memory. It finds evicted records that are still in use, which each further reader would
    /// otherwise load again.
    loaded: Mutex<BTreeMap<Digest, (Weak<Record>, usize)>>,
}

impl SavedRecords {
    /// Returns a record if it is cached or in use.
    pub(super) fn get(&self, digest: Digest) -> Option<Arc<Record>> {
        if let Some(record) = self.cache.get(digest) {
            return Some(record);
        }
        let (record, bytes) = self.loaded.locked().get(&digest).cloned()?;
        let record = record.upgrade()?;
        Some(self.cache.get_or_insert(digest, record, bytes))
    }

    /// Returns the cached record. If there is none, inserts and returns `record`, which takes `bytes` of memory.
    pub(super) fn get_or_insert(&self, digest: Digest, record: Arc<Record>, bytes: usize) -> Arc<Record> {
        let record = self.cache.get_or_insert(digest, record, bytes);
        let mut loaded = self.loaded.locked();
        loaded.retain(|_, (other, _)| other.strong_count() > 0);
        loaded.insert(digest, (Arc::downgrade(&record), bytes));
        record
    }

    pub(super) fn clear(&self) {
        self.loaded.locked().clear();
        self.cache.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicted_record_is_shared_while_it_is_in_use() {
        let saved = SavedRecords { cache: SharedCache::with_limit(1_500), loaded: Mutex::default() };
        let [first, second] = [Digest::of(b"first"), Digest::of(b"second")];
        let in_use = saved.get_or_insert(first, Arc::default(), 1_000);
        saved.get_or_insert(second, Arc::default(), 1_000);
        assert_eq!(Arc::strong_count(&in_use), 1, "the first record is evicted");
        assert!(Arc::ptr_eq(&saved.get(first).unwrap(), &in_use));
        assert!(saved.get(second).is_none(), "an evicted record without readers is freed");
    }
}
