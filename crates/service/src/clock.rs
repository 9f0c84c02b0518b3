//! Reads the system clock as Unix time. Times before 1970 are reported as 0.

use std::time::{Duration, SystemTime};

/// Returns the time from the Unix epoch to `time`.
pub fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Returns the current Unix time.
pub fn unix_time() -> Duration {
    since_epoch(SystemTime::now())
}

/// Returns the current Unix time in seconds.
pub fn unix_secs() -> u64 {
    unix_time().as_secs()
}

/// Returns the current Unix time in milliseconds.
pub fn unix_millis() -> u64 {
    u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_before_the_epoch_are_zero() {
        let second = Duration::from_secs(1);
        assert_eq!(since_epoch(SystemTime::UNIX_EPOCH + second), second);
        assert_eq!(since_epoch(SystemTime::UNIX_EPOCH - second), Duration::ZERO);
    }
}
