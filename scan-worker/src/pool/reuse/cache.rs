//! The worker's bounded cache of scan results, by corpus and content.
//!
//! A content that was seen at two paths is *common*. Unique contents cannot evict the common ones from 3/4 of the cache.
//! Victims are random, because a hunt visits one host after another: LRU would have no hits once a host outgrew it.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash},
    sync::{Arc, Weak},
};

use scanner::wire::Fingerprint;
use tokio::time::Instant;
use types::{CorpusId, Digest};

use super::{result::CachedResult, round::Claim};

/// Limit of the cache's estimated size.
const MAX_BYTES: usize = 64 << 20;
/// Size limit for one result, with its hits, members and signature.
pub(super) const MAX_RESULT_BYTES: usize = MAX_BYTES / 16;
/// Size of an entry without its results. The tables can be half empty.
const ENTRY_BYTES: usize = 2 * (2 * size_of::<Key>() + size_of::<Entry>() + size_of::<(u64, Digest)>());
/// Maximum number of results per content. They differ in their rules, or in the name of the file.
const MAX_RESULTS: usize = 4;
/// Number of unusable results after which the copies of a content are neither delayed nor hashed for the cache.
const MAX_FAILURES: u8 = 3;
/// The self-check scans 1 in this many of the files that could reuse a result.
const CHECK_EVERY: u64 = 256;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    pub(super) corpus: CorpusId,
    pub(super) size: u64,
    pub(super) sha256: Digest,
}

#[derive(Debug, Default)]
pub(in crate::pool) struct ResultCache {
    entries: BTreeMap<Key, Entry>,
    /// The keys of `entries` in any order, for choosing a victim.
    keys: Vec<Key>,
    /// The latest content with each [`name_hash`].
    by_name: HashMap<u64, Digest>,
    bytes: usize,
    common_bytes: usize,
    /// Number of random choices so far, which seeds the next.
    draws: u64,
    /// Number of files that could have reused a result.
    hits: u64,
    /// The time at which each [`super::SizeClaim`] expires.
    pub(super) claimed_sizes: BTreeMap<(CorpusId, u64), Instant>,
}

#[derive(Debug)]
struct Entry {
    /// The hash of the first path that had the content.
    path: u64,
    /// The [`name_hash`] of that path.
    name: u64,
    is_common: bool,
    /// `None` until a scanner has hashed the content.
    fingerprint: Option<Fingerprint>,
    /// Oldest first.
    results: Vec<Arc<CachedResult>>,
    /// The scope of `claim` and `failures`.
    scope: Digest,
    claim: Weak<Claim>,
    /// Number of consecutive scans whose results could not be cached.
    failures: u8,
}

impl Entry {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.results.iter().map(|result| result.bytes).sum::<usize>()
    }

    fn common_bytes(&self) -> usize {
        if self.is_common { self.bytes() } else { 0 }
    }

    fn results_in(&self, scope: Digest) -> impl Iterator<Item = Arc<CachedResult>> {
        self.results.iter().filter(move |result| result.scope == scope).cloned()
    }
}

impl ResultCache {
    /// Records that `path` has this content, and returns the content's results in `scope`.
    pub(super) fn visit(&mut self, key: Key, scope: Digest, path: &[u8]) -> Vec<Arc<CachedResult>> {
        self.update(key, scope, path, |entry| entry.results_in(scope).collect())
    }

    /// Records a scan of the content. `result` is `None` if no copy can reuse it.
    pub(super) fn insert(&mut self, key: Key, scope: Digest, path: &[u8], result: Option<CachedResult>) {
        self.update(key, scope, path, |entry| {
            let Some(result) = result else {
                entry.failures = entry.failures.saturating_add(1);
                return;
            };
            if entry.results.len() == MAX_RESULTS {
                entry.results.remove(0);
            }
            entry.results.push(Arc::new(result));
            entry.failures = 0;
        });
    }

    /// Claims the scan of a content that was just visited. If it is already claimed, returns that claim instead.
    pub(super) fn claim(&mut self, key: Key, claim: &Arc<Claim>) -> Option<Arc<Claim>> {
        let entry = self.entries.get_mut(&key).filter(|entry| entry.failures < MAX_FAILURES)?;
        let earlier = entry.claim.upgrade().filter(|earlier| !earlier.has_ended());
        if earlier.is_none() {
            entry.claim = Arc::downgrade(claim);
        }
        earlier
    }

    /// Returns whether a copy will probably be able to reuse a result for this content.
    pub(super) fn expects_copies(&self, key: Key, scope: Digest) -> bool {
        let is_cacheable = |entry: &Entry| entry.failures < MAX_FAILURES || entry.results_in(scope).next().is_some();
        self.entries.get(&key).is_some_and(|entry| entry.is_common && is_cacheable(entry))
    }

    /// Returns the content's fingerprint, if a scan with any rules has recorded it.
    pub(super) fn fingerprint(&self, key: Key) -> Option<Fingerprint> {
        self.entries.get(&key)?.fingerprint
    }

    /// Records the fingerprint of a content that was just visited.
    pub(super) fn set_fingerprint(&mut self, key: Key, fingerprint: Fingerprint) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.fingerprint = Some(fingerprint);
        }
    }

    /// Returns whether any known content has this size.
    pub(super) fn has_size(&self, corpus: CorpusId, size: u64) -> bool {
        self.with_size(corpus, size).next().is_some()
    }

    fn with_size(&self, corpus: CorpusId, size: u64) -> impl Iterator<Item = (&Key, &Entry)> {
        let key = |byte| Key { corpus, size, sha256: Digest::from_bytes([byte; 32]) };
        self.entries.range(key(0)..=key(u8::MAX))
    }

    /// Returns the results of the contents that a file with this size and path most likely has.
    ///
    /// Each costs a comparison, so their number is proportional to the work that a hit saves.
    pub(super) fn guess(&self, corpus: CorpusId, scope: Digest, size: u64, path: &[u8]) -> Vec<Arc<CachedResult>> {
        let key = |sha256| Key { corpus, size, sha256 };
        let limit = usize::try_from(size >> 10).unwrap_or(usize::MAX).clamp(4, 256);
        let named = self.by_name.get(&name_hash(corpus, size, path)).copied();
        let of_size = self.with_size(corpus, size);
        let others = of_size.filter(|(other, _)| Some(other.sha256) != named).map(|(_, entry)| entry).take(limit);
        let entries = named.and_then(|sha256| self.entries.get(&key(sha256))).into_iter().chain(others);
        entries.flat_map(|entry| entry.results_in(scope)).collect()
    }

    /// Counts a file that could reuse a result, and returns whether the self-check scans it anyway.
    pub(super) fn is_check_due(&mut self) -> bool {
        // The position changes in each block, so that hosts with 256 files do not have the same one checked.
        let is_due = self.hits % CHECK_EVERY == CHECK_EVERY - 1 - self.hits / CHECK_EVERY % CHECK_EVERY;
        self.hits += 1;
        is_due
    }

    /// Applies `change` to the entry of the content at `path`, which is created if necessary.
    fn update<T>(&mut self, key: Key, scope: Digest, path: &[u8], change: impl FnOnce(&mut Entry) -> T) -> T {
        let Self { entries, keys, by_name, bytes, common_bytes, .. } = self;
        let path_hash = hash(path);
        let entry = entries.entry(key).or_insert_with(|| {
            let (name, results, claim) = (name_hash(key.corpus, key.size, path), Vec::new(), Weak::new());
            keys.push(key);
            by_name.insert(name, key.sha256);
            *bytes += ENTRY_BYTES;
            Entry { path: path_hash, name, is_common: false, fingerprint: None, results, scope, claim, failures: 0 }
        });
        *bytes -= entry.bytes();
        *common_bytes -= entry.common_bytes();
        entry.is_common |= entry.path != path_hash;
        if entry.scope != scope {
            (entry.scope, entry.claim, entry.failures) = (scope, Weak::new(), 0);
        }
        let changed = change(entry);
        *bytes += entry.bytes();
        *common_bytes += entry.common_bytes();
        self.shrink_to(MAX_BYTES);
        changed
    }

    fn shrink_to(&mut self, max_bytes: usize) {
        while self.bytes > max_bytes {
            self.draws += 1;
            let position = usize::try_from(hash(self.draws) % self.keys.len() as u64).expect("it is below a length");
            if self.common_bytes <= max_bytes / 4 * 3 && self.entries[&self.keys[position]].is_common {
                continue;
            }
            let key = self.keys.swap_remove(position);
            let entry = self.entries.remove(&key).expect("every key has an entry");
            if self.by_name.get(&entry.name) == Some(&key.sha256) {
                self.by_name.remove(&entry.name);
            }
            self.bytes -= entry.bytes();
            self.common_bytes -= entry.common_bytes();
        }
    }
}

/// Hashes a file's corpus, size and name. A collision only costs a scan.
fn name_hash(corpus: CorpusId, size: u64, path: &[u8]) -> u64 {
    hash((corpus.0, size, super::result::file_name(path)))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCOPE: Digest = Digest::from_bytes([1; 32]);

    fn key(size: u64) -> Key {
        Key { corpus: CorpusId(1), size, sha256: SCOPE }
    }

    #[test]
    fn unique_contents_do_not_evict_common_ones() {
        let mut cache = ResultCache::default();
        for size in 0..2_000 {
            cache.visit(key(size), SCOPE, b"a");
            cache.visit(key(size), SCOPE, if size < 70 { b"b" } else { b"a" });
            cache.shrink_to(100 * ENTRY_BYTES);
        }
        assert!((0..2_000).all(|size| cache.expects_copies(key(size), SCOPE) == (size < 70)));
        assert_eq!([cache.entries.len(), cache.keys.len(), cache.by_name.len()], [100; 3]);
        cache.shrink_to(0);
        assert_eq!([cache.entries.len(), cache.by_name.len(), cache.common_bytes], [0; 3]);
    }

    #[test]
    fn copies_stop_waiting_for_results_that_cannot_be_cached() {
        let (mut cache, claim) = (ResultCache::default(), Arc::new(Claim::default()));
        cache.visit(key(1), SCOPE, b"a");
        assert!(cache.claim(key(1), &claim).is_none());
        for _ in 0..MAX_FAILURES {
            assert!(cache.claim(key(1), &claim).is_some());
            cache.insert(key(1), SCOPE, b"b", None);
        }
        assert!(cache.claim(key(1), &claim).is_none() && !cache.expects_copies(key(1), SCOPE));
    }

    #[test]
    fn self_check_samples_one_file_of_each_block() {
        let mut cache = ResultCache::default();
        assert_eq!((0..768).filter(|_| cache.is_check_due()).collect::<Vec<_>>(), [255, 510, 765]);
    }
}
