//! Polls for a condition until a deadline.

#![expect(clippy::disallowed_types, reason = "blocking waits do not use tokio's clock")]

use std::fmt::Display;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout for waits in tests. Long enough for unoptimized programs on a busy machine, and reached only on failure.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The result of one poll. `false`, `None` and `Err` continue the wait, and a timeout reports the last `Err`.
pub trait Outcome {
    /// The value that a successful wait returns.
    type Value;

    /// Returns the value, or a description of the failure, which may be empty.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("{error:#}"))
    }
}

/// Calls `poll` until it succeeds, and returns its value. `what` completes the phrase "waiting until".
///
/// # Panics
/// After [`TIMEOUT`].
#[track_caller]
pub fn eventually<O: Outcome>(what: &str, poll: impl FnMut() -> O) -> O::Value {
    match Wait::DEFAULT.until(what, poll) {
        Ok(value) => value,
        Err(message) => panic!("{message}"),
    }
}

/// The limits of a wait, for cases that [`eventually`] does not suit.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    pub timeout: Duration,
    /// Bounds on the pause between polls. Slow polls and long waits pause longer, to leave CPU time for the program
    /// under test.
    pub min_pause: Duration,
    pub max_pause: Duration,
}

impl Wait {
    pub const DEFAULT: Self =
        Self { timeout: TIMEOUT, min_pause: Duration::from_millis(10), max_pause: Duration::from_millis(300) };

    /// Like [`eventually`], but returns the timeout message instead of panicking.
    pub fn until<O: Outcome>(self, what: &str, mut poll: impl FnMut() -> O) -> Result<O::Value, String> {
        let started = Instant::now();
        loop {
            let polled = Instant::now();
            match poll().into_result() {
                Ok(value) => return Ok(value),
                Err(last) => sleep(self.next_pause(what, &last, started.elapsed(), polled.elapsed())?),
            }
        }
    }

    /// Returns the pause after a failed poll, or the timeout message.
    fn next_pause(self, what: &str, last: &str, waited: Duration, poll_time: Duration) -> Result<Duration, String> {
        if waited >= self.timeout {
            let label = if last.is_empty() { "" } else { "; last result: " };
            return Err(format!("timed out after {waited:.0?} waiting until {what}{label}{last}"));
        }
        Ok((poll_time * 2).max(waited / 20).clamp(self.min_pause, self.max_pause))
    }
}

/// Waits for async tests. They use tokio's clock, so they also work while it is paused.
#[cfg(feature = "tokio")]
pub mod asynchronous {
    use tokio::time::{Instant, sleep};

    use super::{Duration, Outcome, TIMEOUT, Wait};

    /// Like [`crate::eventually`], but lets other tasks run.
    pub async fn eventually<O: Outcome>(what: &str, poll: impl AsyncFnMut() -> O) -> O::Value {
        eventually_within(TIMEOUT, what, poll).await
    }

    /// Like [`eventually`], with another timeout.
    pub async fn eventually_within<O: Outcome>(
        timeout: Duration,
        what: &str,
        mut poll: impl AsyncFnMut() -> O,
    ) -> O::Value {
        let (wait, started) = (Wait { timeout, ..Wait::DEFAULT }, Instant::now());
        loop {
            let polled = Instant::now();
            let pause = match poll().await.into_result() {
                Ok(value) => return value,
                Err(last) => wait.next_pause(what, &last, started.elapsed(), polled.elapsed()),
            };
            sleep(pause.unwrap_or_else(|message| panic!("{message}"))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_until_the_condition_holds() {
        let mut numbers = 1..;
        assert_eq!(eventually("the third poll", || numbers.next().filter(|number| *number >= 3)), 3);
    }

    #[test]
    fn timeout_message_includes_the_last_result() {
        let wait = Wait { timeout: Duration::ZERO, ..Wait::DEFAULT };
        let message = wait.until("pigs fly", || Err::<(), _>("no wings")).unwrap_err();
        assert!(message.ends_with("waiting until pigs fly; last result: no wings"), "{message}");
    }
}
