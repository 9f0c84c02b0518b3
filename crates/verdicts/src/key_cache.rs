//! Caches a hash of every key in a manifest, so that finding a file reads each manifest once.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    mem,
    sync::{Arc, Mutex, PoisonError},
};

use corpus::Manifest;
use store::{Store, keys};
use tokio::sync::OnceCell;
use types::{Digest, FileOrdinal, SegmentDescriptor};

use crate::{ReadError, objects};

/// Number of keys in each of the cache's two generations. At 16 bytes each, both take at most 128 MiB.
const GENERATION_KEYS: usize = 4 << 20;
/// The memory of an empty entry, as a number of keys.
const ENTRY_KEYS: usize = 16;

/// The hash and the ordinal of each key, sorted. Concurrent calls share one read.
type Keys = Arc<OnceCell<Vec<(u64, FileOrdinal)>>>;

#[derive(Default)]
pub(crate) struct KeyCache {
    hasher: RandomState,
    generations: Mutex<Generations>,
}

#[derive(Default)]
struct Generations {
    young: HashMap<Digest, Keys>,
    young_keys: usize,
    old: HashMap<Digest, Keys>,
}

impl KeyCache {
    /// Returns the files of a segment whose keys have the hash of `key`. There are none if the manifest is lost.
    pub(crate) async fn find(
        &self,
        store: &Store,
        segment: SegmentDescriptor,
        key: &[u8],
    ) -> Result<Vec<FileOrdinal>, ReadError> {
        let hasher = self.hasher.clone();
        let decode = move |bytes: bytes::Bytes| {
            let files = Manifest::decode(&segment.manifest, &bytes).ok()?.files;
            let mut keys: Vec<_> =
                files.iter().map(|it| hasher.hash_one(&it.key[..])).zip((0..).map(FileOrdinal)).collect();
            keys.sort_unstable();
            Some(keys)
        };
        let load = || async { objects::read(store, keys::manifest(&segment.manifest), decode).await?.ok_or(None) };
        let (entry, hash) = (self.entry(&segment), self.hasher.hash_one(key));
        let keys = match entry.get_or_try_init(load).await {
            Ok(keys) => &keys[keys.partition_point(|(it, _)| *it < hash)..],
            Err(None) => &[],
            Err(Some(error)) => return Err(error),
        };
        Ok(keys.iter().take_while(|(it, _)| *it == hash).map(|(_, file)| *file).collect())
    }

    fn entry(&self, segment: &SegmentDescriptor) -> Keys {
        let cache = &mut *self.generations.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(keys) = cache.young.get(&segment.manifest) {
            return Arc::clone(keys);
        }
        let keys = cache.old.remove(&segment.manifest).unwrap_or_default();
        if cache.young_keys >= GENERATION_KEYS {
            (cache.old, cache.young_keys) = (mem::take(&mut cache.young), 0);
        }
        cache.young_keys += segment.files as usize + ENTRY_KEYS;
        cache.young.insert(segment.manifest, Arc::clone(&keys));
        keys
    }
}
