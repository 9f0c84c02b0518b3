//! The time by which a whole run of tests must end.

#![expect(clippy::disallowed_types, reason = "a real cluster does not use tokio's clock")]

use std::time::{Duration, Instant, SystemTime};

/// The time by which a run of tests must end. The default is no limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeLimit(Option<Instant>);

impl TimeLimit {
    /// Returns a limit at `seconds` since the Unix epoch.
    #[must_use]
    pub fn at_unix_time(seconds: u64) -> Self {
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let remaining = end.duration_since(SystemTime::now()).unwrap_or(Duration::ZERO);
        Self(Some(Instant::now() + remaining))
    }

    /// Returns the time until the limit, or `None` if there is no limit.
    #[must_use]
    pub fn remaining(self) -> Option<Duration> {
        self.0.map(|end| end.saturating_duration_since(Instant::now()))
    }

    /// Returns whether work of this duration ends in time if it starts now.
    #[must_use]
    pub fn allows(self, duration: Duration) -> bool {
        self.remaining().is_none_or(|remaining| duration <= remaining)
    }

    /// Returns `timeout`, or the remaining time if that is shorter.
    #[must_use]
    pub fn shorten(self, timeout: Duration) -> Duration {
        self.remaining().map_or(timeout, |remaining| remaining.min(timeout))
    }

    #[must_use]
    pub fn has_passed(self) -> bool {
        self.remaining() == Some(Duration::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn passed_limit_leaves_no_time() {
        let limit = TimeLimit::at_unix_time(1);
        assert!(limit.has_passed());
        assert!(!limit.allows(HOUR));
        assert_eq!(limit.shorten(HOUR), Duration::ZERO);
    }

    #[test]
    fn limit_allows_only_work_that_ends_before_it() {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let limit = TimeLimit::at_unix_time((now + 2 * HOUR).as_secs());
        assert!(!limit.has_passed());
        assert!(limit.allows(HOUR));
        assert!(!limit.allows(3 * HOUR));
        assert_eq!(limit.shorten(HOUR), HOUR);
    }

    #[test]
    fn default_allows_everything() {
        assert!(!TimeLimit::default().has_passed());
        assert!(TimeLimit::default().allows(Duration::MAX));
        assert_eq!(TimeLimit::default().shorten(HOUR), HOUR);
    }
}
