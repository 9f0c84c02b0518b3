//! Delays the likely copies of a file that was scanned, but whose result cannot be cached until it has been hashed.
//!
//! Only the first content of each size delays others, so distinct files of one size are still hashed together.

use std::{
    collections::btree_map::Entry,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use types::{CorpusId, Lock as _};

use super::{ResultCache, Reuse};

/// Size from which a file delays others. A smaller one is hashed soon, and often shares its size by chance.
const MIN_CLAIMED_BYTES: u64 = 128 << 10;
/// Maximum delay, which applies if reading the file hangs.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// A guard that delays a corpus's files of one size.
#[derive(Debug)]
pub(in crate::pool) struct SizeClaim {
    cache: Arc<Mutex<ResultCache>>,
    key: (CorpusId, u64),
}

impl Reuse {
    /// Delays the files of this size, unless the size is small, known or already claimed.
    pub(in crate::pool) fn claim_size(&self, size: u64) -> Option<SizeClaim> {
        if size < MIN_CLAIMED_BYTES {
            return None;
        }
        let key = (self.corpus, size);
        let mut cache = self.cache.locked();
        if cache.has_size(self.corpus, size) {
            return None;
        }
        let Entry::Vacant(entry) = cache.claimed_sizes.entry(key) else { return None };
        entry.insert(Instant::now() + MAX_DELAY);
        Some(SizeClaim { cache: Arc::clone(&self.cache), key })
    }

    /// Returns whether files of this size are delayed.
    pub(in crate::pool) fn is_size_claimed(&self, size: u64) -> bool {
        size >= MIN_CLAIMED_BYTES
            && self.cache.locked().claimed_sizes.get(&(self.corpus, size)).is_some_and(|until| Instant::now() < *until)
    }
}

impl Drop for SizeClaim {
    fn drop(&mut self) {
        self.cache.locked().claimed_sizes.remove(&self.key);
    }
}
