//! Reads the system's clocks. Wall-clock times are Unix times, and those before 1970 are reported as 0.

use std::{
    fs,
    sync::{LazyLock, Mutex},
    time::{Duration, SystemTime},
};

use types::Lock as _;

/// Maximum difference at which [`prefer_wall`] trusts the wall clock.
const MAX_ESTIMATE_ERROR_MS: u64 = 1_000;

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

/// Returns `wall_ms` if it agrees with `estimate_ms`, and otherwise the estimate. A correct wall clock is more precise
/// than a time that was received over the network.
pub fn prefer_wall(wall_ms: u64, estimate_ms: u64) -> u64 {
    if wall_ms.abs_diff(estimate_ms) <= MAX_ESTIMATE_ERROR_MS { wall_ms } else { estimate_ms }
}

/// Returns the milliseconds since the machine booted. Setting the wall clock does not affect this clock. Unlike
/// `Instant`, it includes the time during which the machine was suspended, from at most 1 s after it resumes.
#[expect(clippy::disallowed_types, reason = "this measures real time, also in programs without tokio")]
pub fn uptime_millis() -> u64 {
    use std::time::Instant;

    static LAST_READ: Mutex<Option<(Instant, Duration)>> = Mutex::new(None);
    let mut last_read = LAST_READ.locked();
    let uptime = match *last_read {
        Some((at, uptime)) if at.elapsed() < Duration::from_secs(1) => uptime + at.elapsed(),
        last => {
            let uptime = read_uptime().or(last.map(|(at, uptime)| uptime + at.elapsed())).unwrap_or_default();
            last_read.insert((Instant::now(), uptime)).1
        }
    };
    u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX)
}

fn read_uptime() -> Option<Duration> {
    let text = fs::read_to_string("/proc/uptime").ok()?;
    Duration::try_from_secs_f64(text.split_whitespace().next()?.parse().ok()?).ok()
}

/// Returns a number that identifies the running kernel, or 0 if it is unknown. Processes with the same number share a
/// wall clock, even in different containers.
pub fn machine_id() -> u64 {
    static ID: LazyLock<Option<u64>> = LazyLock::new(|| {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        u64::from_str_radix(boot_id.replace('-', "").get(..16)?, 16).ok()
    });
    ID.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uptime_is_the_kernels() {
        let (before, uptime, after) = (read_uptime().unwrap(), uptime_millis(), read_uptime().unwrap());
        let resolution = Duration::from_millis(20);
        assert!((before - resolution..after + resolution).contains(&Duration::from_millis(uptime)));
    }

    #[test]
    fn times_before_the_epoch_are_zero() {
        let second = Duration::from_secs(1);
        assert_eq!(since_epoch(SystemTime::UNIX_EPOCH + second), second);
        assert_eq!(since_epoch(SystemTime::UNIX_EPOCH - second), Duration::ZERO);
    }
}
