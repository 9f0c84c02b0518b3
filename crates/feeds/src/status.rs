//! The results of polls, which the leader keeps in memory.

use types::Timestamp;

use crate::policy;

/// The result of a poll that fetched the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PollOutcome {
    /// The source has no new rules.
    Unchanged { revision: String },
    /// The revision became a new version of the ruleset.
    Updated { revision: String, version: u32 },
    /// The revision compiles, but waits for a user to accept it.
    Held { revision: String, reason: String },
    /// The revision cannot be used.
    Rejected { revision: String, reason: String },
}

/// The progress of polling one feed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PollStatus {
    /// The time at which the last poll ended.
    pub last_poll_at: Option<Timestamp>,
    pub last_success_at: Option<Timestamp>,
    /// The time at which the next poll is due. `None` before the first poll, which is due immediately.
    pub next_poll_at: Option<Timestamp>,
    /// The reason why the last poll failed.
    pub error: Option<String>,
    /// The number of consecutive failures.
    pub failures: u32,
    pub is_polling: bool,
}

impl PollStatus {
    /// Returns whether a poll should start.
    pub fn is_due(&self, now: Timestamp) -> bool {
        !self.is_polling && self.next_poll_at.is_none_or(|at| at <= now)
    }

    /// Records the end of a poll, and schedules the next one.
    pub fn record(&mut self, now: Timestamp, interval_ms: u64, error: Option<String>) {
        self.failures = if error.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.last_success_at = if error.is_some() { self.last_success_at } else { Some(now) };
        self.last_poll_at = Some(now);
        self.next_poll_at = Some(now.plus_ms(policy::delay_ms(interval_ms, self.failures)));
        self.error = error;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_retried_sooner_until_a_poll_succeeds() {
        let mut status = PollStatus::default();
        assert!(status.is_due(Timestamp(0)));
        status.record(Timestamp(1), 60_000, None);
        assert!(!status.is_due(Timestamp(60_000)) && status.is_due(Timestamp(60_001)));
        for now in [100_000, 105_000] {
            status.record(Timestamp(now), 60_000, Some("down".to_owned()));
        }
        assert_eq!((status.failures, status.last_success_at), (2, Some(Timestamp(1))));
        assert_eq!(status.next_poll_at, Some(Timestamp(115_000)));
        status.record(Timestamp(115_000), 60_000, None);
        assert_eq!((status.failures, status.error, status.next_poll_at), (0, None, Some(Timestamp(175_000))));
    }
}
