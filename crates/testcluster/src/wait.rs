//! Polls for a condition until a deadline.

#![expect(clippy::disallowed_types, reason = "a real cluster does not use tokio's clock")]

use std::fmt::Write as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Bounds on the pause between polls. The pause is twice the duration of the last poll, clamped to these bounds. This
/// keeps expensive polls, such as `kubectl exec`, from starving the cluster of CPU.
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
/// # Errors
/// If the deadline passes first. Includes the last poll's error, if any.
pub fn eventually<T>(description: &str, deadline: Deadline, mut poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    loop {
        let started = Instant::now();
        let result = poll();
        if let Ok(Some(result)) = result {
            return Ok(result);
        }
        if deadline.has_passed() {
            let mut message = format!("timed out waiting until {description}");
            if let Err(error) = result {
                let _infallible = write!(message, "; last error: {error:#}");
            }
            bail!(message);
        }
        sleep((started.elapsed() * 2).clamp(MIN_PAUSE, MAX_PAUSE));
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn polls_until_the_condition_holds() {
        let mut polls = 0;
        let result = eventually("the third poll", Deadline::after(Duration::from_secs(60)), || {
            polls += 1;
            Ok((polls == 3).then_some(polls))
        });
        assert_eq!(result.unwrap(), 3);
    }

    #[test]
    fn timeout_error_includes_the_last_failure() {
        let waited =
            eventually("pigs fly", Deadline::after(Duration::ZERO), || Err::<Option<()>, _>(anyhow!("no wings")));
        let error = waited.unwrap_err().to_string();
        assert!(error.contains("pigs fly") && error.contains("no wings"), "{error}");
    }
}
