//! Exponential backoff for range listings, look-ups and index jobs.

use serde::{Deserialize, Serialize};
use types::Timestamp;

/// The consecutive failures of a job, and the earliest time for its next attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    pub failures: u32,
    pub until: Timestamp,
}

impl Backoff {
    /// Counts a failure. The delay starts at 1 s, and doubles at most `max_doublings` times.
    pub(crate) fn fail(&mut self, now: Timestamp, max_doublings: u32) {
        self.until = now.plus_ms(1_000 << self.failures.min(max_doublings));
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns the number of the next attempt, starting at 1.
    pub(crate) fn attempt(&self) -> u32 {
        self.failures.saturating_add(1)
    }
}
