//! Schedules further attempts for the objects whose verification had no result.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use types::Backoff;

use crate::storage::object::Object;

/// Maximum number of objects that wait for a retry. If a round leaves more unverified, the next one starts early.
pub(super) const MAX_RETRIES: usize = 32;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(60), Duration::from_secs(6 * 3600));
/// Number of attempts without a result after which the scrub fails.
const REPORTED_ATTEMPTS: u32 = 3;

#[derive(Default)]
pub(super) struct Retries(BTreeMap<Object, Retry>);

struct Retry {
    attempts: u32,
    due_at: Instant,
}

impl Retries {
    /// Counts an attempt without a result, and schedules the next one.
    pub(super) fn postpone(&mut self, object: Object, now: Instant) {
        if self.0.len() < MAX_RETRIES || self.contains(object) {
            let attempts = self.0.get(&object).map_or(1, |retry| retry.attempts.saturating_add(1));
            self.0.insert(object, Retry { attempts, due_at: now + BACKOFF.after(attempts) });
        }
    }

    pub(super) fn remove(&mut self, object: Object) {
        self.0.remove(&object);
    }

    pub(super) fn contains(&self, object: Object) -> bool {
        self.0.contains_key(&object)
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = Object> {
        self.0.keys().copied()
    }

    /// Returns an object whose retry is due.
    pub(super) fn next_due(&self, now: Instant) -> Option<Object> {
        self.0.iter().find(|(_, retry)| retry.due_at <= now).map(|(object, _)| *object)
    }

    /// Returns an object that has had no result for several attempts.
    pub(super) fn stuck(&self) -> Option<Object> {
        self.0.iter().find(|(_, retry)| retry.attempts >= REPORTED_ATTEMPTS).map(|(object, _)| *object)
    }
}

#[cfg(test)]
mod tests {
    use types::{CorpusId, SegmentOrdinal};

    use super::*;

    #[test]
    fn delay_doubles_up_to_6_hours_and_the_third_attempt_is_reported() {
        let object = Object::Hashes(CorpusId(1), SegmentOrdinal(0));
        let mut retries = Retries::default();
        let mut now = Instant::now();
        for minutes in [1, 2, 4, 8, 16, 32, 64, 128, 256, 360, 360] {
            retries.postpone(object, now);
            assert_eq!(retries.stuck().is_some(), minutes >= 4);
            now += Duration::from_secs(minutes * 60 - 1);
            assert_eq!(retries.next_due(now), None);
            now += Duration::from_secs(1);
            assert_eq!(retries.next_due(now), Some(object));
        }
    }
}
