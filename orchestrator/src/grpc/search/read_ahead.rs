//! Keeps the reports that lie beyond a page until the search asks for its next page. Losing them only repeats work.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use protocol::v1;
use tokio::time::Instant;
use types::Digest;

use super::{reports::Reports, snapshots::Corpora};
use crate::storage::cache::SharedCache;

/// Time between two pages after which the reports are discarded.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The page that reports are kept for.
pub(super) struct Key {
    /// The search's segments. Reports on another snapshot, and so those of another tenant, are never used.
    snapshot: Weak<Corpora>,
    pattern: v1::SearchPattern,
    cursor: String,
}

impl Key {
    pub(super) fn new(snapshot: &Arc<Corpora>, pattern: &v1::SearchPattern, cursor: &str) -> Self {
        Self { snapshot: Arc::downgrade(snapshot), pattern: pattern.clone(), cursor: cursor.to_owned() }
    }

    /// Returns the key in the cache. A stored key keeps its snapshot's address from being reused.
    fn digest(&self) -> Digest {
        let snapshot = self.snapshot.as_ptr().addr().to_le_bytes();
        let text = self.pattern.digest();
        let modifiers = [self.pattern.hex, self.pattern.wide, self.pattern.nocase].map(u8::from);
        let cursor = self.cursor.as_bytes();
        Digest::of_parts([snapshot.as_slice(), text.as_bytes().as_slice(), modifiers.as_slice(), cursor])
    }

    fn equals(&self, other: &Self) -> bool {
        self.snapshot.ptr_eq(&other.snapshot) && self.pattern == other.pattern && self.cursor == other.cursor
    }
}

/// The reports for one page.
struct Stored {
    key: Key,
    stored_at: Instant,
    reports: Reports,
}

/// The reports of recent searches.
#[derive(Default)]
pub(super) struct ReadAhead(SharedCache<Stored>);

impl ReadAhead {
    /// Removes and returns the reports for a page. Returns an empty set if there are none.
    pub(super) fn take(&self, key: &Key) -> Reports {
        let now = Instant::now();
        self.0.remove_where(|stored| stored.stored_at + IDLE_TIMEOUT <= now);
        match self.0.remove(key.digest()) {
            Some(stored) if stored.key.equals(key) => stored.reports,
            Some(_) | None => Reports::default(),
        }
    }

    /// Replaces the reports for a page.
    pub(super) fn put(&self, key: Key, mut reports: Reports) {
        reports.trim();
        let digest = key.digest();
        // The empty cursor ends one search, but also starts the next.
        if reports.is_empty() || key.cursor.is_empty() {
            self.0.remove(digest);
            return;
        }
        let bytes = size_of::<Stored>() + key.pattern.query.len() + reports.memory();
        self.0.insert(digest, Stored { key, stored_at: Instant::now(), reports }, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::search::reports::tests::report;

    #[test]
    fn reports_serve_only_the_next_page_of_the_same_search() {
        let (read_ahead, snapshot, other) = (ReadAhead::default(), Arc::default(), Arc::default());
        let key = |snapshot: &Arc<Corpora>, query: &str, cursor: &str| {
            Key::new(snapshot, &v1::SearchPattern { query: query.to_owned(), ..Default::default() }, cursor)
        };
        let mut reports = Reports::default();
        reports.insert((5, 0), report((6, 0), b'a', 1));
        read_ahead.put(key(&snapshot, "needle", "1"), reports);
        for wrong in [key(&other, "needle", "1"), key(&snapshot, "thread", "1"), key(&snapshot, "needle", "2")] {
            assert!(read_ahead.take(&wrong).is_empty());
        }
        assert!(read_ahead.take(&key(&snapshot, "needle", "1")).contains((5, 0)));
    }

    #[test]
    fn oldest_search_is_evicted_by_the_memory_of_its_reports() {
        let read_ahead = ReadAhead(SharedCache::with_limit(250_000));
        let snapshot = Arc::<Corpora>::default();
        let key = |cursor: &str| Key::new(&snapshot, &v1::SearchPattern::default(), cursor);
        let cursors = ["1", "2", "3"];
        for cursor in cursors {
            let mut reports = Reports::default();
            reports.insert((5, 0), report((6, 0), b'a', 100));
            read_ahead.put(key(cursor), reports);
        }
        assert_eq!(cursors.map(|cursor| read_ahead.take(&key(cursor)).contains((5, 0))), [false, true, true]);
    }
}
