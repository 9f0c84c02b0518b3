//! Caches a hash of every key in a manifest, so that finding a file reads each manifest once.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

use corpus::Manifest;
use service::budget;
use store::Store;
use tokio::sync::OnceCell;
use types::{FileOrdinal, SegmentDescriptor, WeightedCache};

use crate::{READ_TIMEOUT, ReadError};

/// Size of each of the cache's two generations. One holds 4 million keys.
const GENERATION_BYTES: usize = 64 << 20;
/// Approximate memory of an empty entry.
const ENTRY_BYTES: usize = 256;
/// Approximate size of a file in a stored manifest.
const FILE_BYTES: usize = 64;
/// The owner of the charges for manifests. No tenant can have this name.
const OWNER: &str = "(keys)";

/// The hash and the ordinal of each key, sorted. Concurrent calls share one read.
type Keys = Arc<OnceCell<Vec<(u64, FileOrdinal)>>>;

#[derive(Default)]
pub(crate) struct KeyCache {
    hasher: RandomState,
    entries: WeightedCache<Keys, GENERATION_BYTES>,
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
        let hash_keys = move |Manifest { files, .. }| {
            let mut keys: Vec<_> =
                files.iter().map(|it| hasher.hash_one(&it.key[..])).zip((0..).map(FileOrdinal)).collect();
            keys.sort_unstable();
            keys
        };
        let load = || async {
            let account = budget::process().account(OWNER).without_refusals();
            let _memory = account.charge(segment.files as usize * FILE_BYTES).await;
            objects::manifest(segment.manifest).map(hash_keys).read_within(store, READ_TIMEOUT).await?.map_err(|_| None)
        };
        let bytes = ENTRY_BYTES + segment.files as usize * size_of::<(u64, FileOrdinal)>();
        let entry = self.entries.get_or_insert(segment.manifest, Keys::default(), bytes);
        let hash = self.hasher.hash_one(key);
        let keys = match entry.get_or_try_init(load).await {
            Ok(keys) => &keys[keys.partition_point(|(it, _)| *it < hash)..],
            Err(None) => &[],
            Err(Some(error)) => return Err(error),
        };
        Ok(keys.iter().take_while(|(it, _)| *it == hash).map(|(_, file)| *file).collect())
    }
}
