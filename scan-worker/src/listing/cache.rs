//! Caches each corpus's [`CorpusIndex`] between listings, and detects corpora that may have been removed.
//!
//! Workers are not notified when a corpus is removed; the corpus's listings just stop. If a listing is overdue, the
//! worker therefore asks the leader whether the corpus still exists. The check repeats with backoff.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use types::CorpusId;

use super::index::CorpusIndex;

/// Minimum time to wait after a listing before checking that the corpus still exists.
pub(crate) const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between checks, which bounds how long a removed corpus stays cached.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct IndexCache(BTreeMap<CorpusId, Entry>);

#[derive(Debug)]
struct Entry {
    index: CorpusIndex,
    url: String,
    used_at: Instant,
    /// The time from `used_at` to the next check.
    check_after: Duration,
}

impl IndexCache {
    /// Takes a corpus's index out of the cache for use in a listing. Also returns how long the index was unused.
    pub(super) fn take(&mut self, corpus: CorpusId, now: Instant) -> (CorpusIndex, Duration) {
        self.0.remove(&corpus).map(|entry| (entry.index, now - entry.used_at)).unwrap_or_default()
    }

    /// Puts a corpus's index back into the cache after a listing.
    ///
    /// `unused` is the gap between the last two listings, as returned by [`IndexCache::take`]. If twice that time
    /// passes without another listing, the worker checks that the corpus still exists. This delay is clamped between
    /// `MIN_CHECK_INTERVAL` and `MAX_CHECK_INTERVAL`.
    pub(super) fn put(&mut self, corpus: CorpusId, url: String, index: CorpusIndex, unused: Duration, now: Instant) {
        let check_after = (unused * 2).clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL);
        self.0.insert(corpus, Entry { index, url, used_at: now, check_after });
    }

    /// Returns the corpora that are due for an existence check. Also schedules the next check for each one.
    pub(super) fn overdue(&mut self, now: Instant) -> Vec<CorpusId> {
        let mut overdue = Vec::new();
        for (corpus, entry) in &mut self.0 {
            let unused = now - entry.used_at;
            if unused >= entry.check_after {
                entry.check_after = unused + unused.min(MAX_CHECK_INTERVAL);
                overdue.push(*corpus);
            }
        }
        overdue
    }

    /// Drops a corpus's entry and returns its URL.
    pub(super) fn remove(&mut self, corpus: CorpusId) -> Option<String> {
        self.0.remove(&corpus).map(|entry| entry.url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORPUS: CorpusId = CorpusId(1);

    #[test]
    fn corpus_is_checked_with_backoff_once_its_listings_stop() {
        let (mut cache, start) = (IndexCache::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        cache.put(CORPUS, "file:///c".to_owned(), CorpusIndex::default(), Duration::ZERO, start);
        let (index, unused) = cache.take(CORPUS, at(5));
        cache.put(CORPUS, "file:///c".to_owned(), index, unused, at(5));

        let checks: Vec<_> = (5..1_000).filter(|seconds| cache.overdue(at(*seconds)) == [CORPUS]).collect();
        assert_eq!(checks, [15, 25, 45, 85, 165, 325, 625, 925]);

        assert_eq!(cache.remove(CORPUS).as_deref(), Some("file:///c"));
        assert_eq!(cache.overdue(at(10_000)), []);
    }
}
