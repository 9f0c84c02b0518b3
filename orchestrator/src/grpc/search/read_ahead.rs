//! Keeps the reports that lie beyond a page until the search asks for its next page. Losing them only repeats work.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use protocol::v1;
use tokio::time::Instant;

use super::{reports::Reports, snapshots::Corpora};

/// Maximum number of searches whose reports are kept. Each takes up to about 10 MB.
const MAX_SEARCHES: usize = 16;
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

    fn equals(&self, other: &Self) -> bool {
        self.snapshot.ptr_eq(&other.snapshot) && self.pattern == other.pattern && self.cursor == other.cursor
    }
}

/// The reports of recent searches, oldest first, each with the time at which it was stored.
#[derive(Default)]
pub(super) struct ReadAhead(Mutex<VecDeque<(Key, Instant, Reports)>>);

impl ReadAhead {
    /// Removes and returns the reports for a page. Returns an empty set if there are none.
    pub(super) fn take(&self, key: &Key) -> Reports {
        let mut searches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        searches.retain(|(_, stored_at, _)| stored_at.elapsed() < IDLE_TIMEOUT);
        let position = searches.iter().position(|(stored, ..)| stored.equals(key));
        position.and_then(|position| searches.remove(position)).map(|(.., reports)| reports).unwrap_or_default()
    }

    /// Replaces the reports for a page.
    pub(super) fn put(&self, key: Key, mut reports: Reports) {
        reports.trim();
        let mut searches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        searches.retain(|(stored, ..)| !stored.equals(&key));
        // The empty cursor ends one search, but also starts the next.
        if reports.is_empty() || key.cursor.is_empty() {
            return;
        }
        if searches.len() >= MAX_SEARCHES {
            searches.pop_front();
        }
        searches.push_back((key, Instant::now(), reports));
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
}
