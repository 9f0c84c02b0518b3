//! Polls for a condition until a deadline.

#![expect(clippy::disallowed_types, reason = "a real cluster does not use tokio's clock")]

use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use testkit::Wait;

/// Bounds on the pause between polls. They keep expensive polls, such as `kubectl exec`, from starving the cluster.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The point in time at which a wait fails.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(Instant);

impl Deadline {
    #[must_use]
    pub fn after(timeout: Duration) -> Self {
        Self(Instant::now() + timeout)
    }

    /// Returns the earlier of two deadlines.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self(self.0.min(other.0))
    }

    #[must_use]
    pub fn has_passed(self) -> bool {
        Instant::now() >= self.0
    }
}

/// Polls `poll` until it returns a value. Errors are retried, because requests can fail while a cluster is changing.
///
/// Unlike [`testkit::eventually`], it returns an error, so that the caller can collect diagnostics from the cluster.
///
/// # Errors
/// If the deadline passes first. Includes the last poll's error, if any.
pub fn eventually<T>(description: &str, deadline: Deadline, mut poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let timeout = deadline.0.saturating_duration_since(Instant::now());
    let outcome = || poll().map_err(|error| format!("{error:#}"))?.ok_or_else(String::new);
    Wait { timeout, min_pause: MIN_PAUSE, max_pause: MAX_PAUSE }.until(description, outcome).map_err(Error::msg)
}
