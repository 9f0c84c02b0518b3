//! Chooses the read mode of a version: memory-mapped if it fits in the memory budget, otherwise through a block cache.

use shard::{BlockCache, ReadMode};

/// Percentage of the server's memory budget that memory-mapped shards may use. The rest is for connections, the indexes
/// of other dataset versions, and the OS.
const MAPPED_PERCENT: u64 = 75;
/// Percentage of the server's memory budget for RocksDB's block cache, if a block cache is needed. The rest is left to
/// the page cache.
const CACHE_PERCENT: u64 = 30;

/// The server's memory budget, shared by all versions.
#[derive(Clone)]
pub struct MemoryBudget {
    budget: u64,
    cache: BlockCache,
}

impl MemoryBudget {
    /// Creates a budget of `budget` bytes, including the page cache.
    pub fn new(budget: u64) -> Self {
        let cache = usize::try_from(budget / 100 * CACHE_PERCENT).unwrap_or(usize::MAX);
        Self { budget, cache: BlockCache::new(cache) }
    }

    pub fn budget(&self) -> u64 {
        self.budget
    }

    /// Chooses how to read a dataset version of size `bytes`. It is memory-mapped if it fits in memory alongside the
    /// other datasets, which take `other_bytes`. Otherwise it is read through the block cache.
    ///
    /// The version that it replaces is not counted, because those pages are the first to be evicted after the switch.
    pub(super) fn read_mode(&self, bytes: u64, other_bytes: u64) -> ReadMode {
        match bytes.saturating_add(other_bytes) <= self.budget / 100 * MAPPED_PERCENT {
            true => ReadMode::Mapped,
            false => ReadMode::Cached(self.cache.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_a_version_only_if_it_fits_with_the_others() {
        let memory = MemoryBudget::new(1000);
        assert!(matches!(memory.read_mode(750, 0), ReadMode::Mapped));
        assert!(matches!(memory.read_mode(751, 0), ReadMode::Cached(_)));
        assert!(matches!(memory.read_mode(400, 351), ReadMode::Cached(_)));
    }
}
