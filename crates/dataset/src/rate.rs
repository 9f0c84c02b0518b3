//! Rate limiting for downloads and background reads.

use std::{
    num::NonZeroU64,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};
use types::Lock as _;

/// Maximum amount of oversleeping that the rate limiter makes up for by shortening later waits.
///
/// On busy cores, every sleep lasts longer than requested, so reads would otherwise never reach the configured rate.
const MAX_CATCH_UP: Duration = Duration::from_millis(20);

/// A limit in bytes per second for downloads or background reads. Clones share one limit.
#[derive(Clone, Debug, Default)]
pub struct RateLimit(Option<Arc<Limit>>);

#[derive(Debug)]
struct Limit {
    bytes_per_second: NonZeroU64,
    /// The earliest time at which the next read may start without exceeding the rate.
    next_free: Mutex<Option<Instant>>,
}

impl RateLimit {
    /// Creates a limit. `None` means unlimited.
    pub fn new(bytes_per_second: Option<NonZeroU64>) -> Self {
        Self(bytes_per_second.map(|bytes_per_second| Arc::new(Limit { bytes_per_second, next_free: Mutex::default() })))
    }

    /// Waits until the rate limit allows reading `bytes`. Idle time earns at most `MAX_CATCH_UP` of credit.
    pub(crate) async fn wait_for(&self, bytes: u64) {
        if let Some(limit) = &self.0 {
            sleep_until(limit.reserve(Instant::now(), bytes)).await;
        }
    }

    /// Records a completed read of `bytes`, and returns how long to sleep to stay within the rate limit. Intended for
    /// callers that cannot wait asynchronously.
    pub fn pause_after(&self, bytes: u64) -> Duration {
        self.pause_at(Instant::now(), bytes)
    }

    fn pause_at(&self, now: Instant, bytes: u64) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |limit| limit.reserve(now, bytes).duration_since(now))
    }
}

impl Limit {
    /// Reserves `bytes` at time `now` and returns when they may be read.
    fn reserve(&self, now: Instant, bytes: u64) -> Instant {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.get() as f64);
        let mut next_free = self.next_free.locked();
        let start = next_free.map_or(now, |free_at| free_at.max(now.checked_sub(MAX_CATCH_UP).unwrap_or(now)));
        *next_free = Some(start + cost);
        start.max(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_share_the_rate_and_idle_time_is_not_credited() {
        let limit = RateLimit::new(NonZeroU64::new(1000));
        let other = limit.clone();
        let start = Instant::now();
        let after = |limit: &RateLimit, seconds, bytes| {
            let granted =
                limit.0.as_ref().expect("the rate is limited").reserve(start + Duration::from_secs(seconds), bytes);
            (granted - start).as_millis()
        };
        assert_eq!(after(&limit, 0, 500), 0, "the first read starts at once");
        assert_eq!(after(&other, 0, 2500), 500);
        assert_eq!(after(&limit, 1, 1000), 3000);
        assert_eq!(after(&limit, 60, 1000), 60_000);
        assert_eq!(
            after(&limit, 60, 1),
            61_000 - MAX_CATCH_UP.as_millis(),
            "idle time is credited only up to MAX_CATCH_UP"
        );
    }

    #[test]
    fn read_time_counts_toward_the_pause() {
        let limit = RateLimit::new(NonZeroU64::new(1000));
        let start = Instant::now();
        let pause = |millis, bytes| limit.pause_at(start + Duration::from_millis(millis), bytes).as_millis();
        assert_eq!(pause(0, 500), 0, "the duration of the first read is unknown");
        assert_eq!(pause(200, 500), 300, "the read took 200 ms of its 500 ms");
        assert_eq!(pause(500, 500), 500);
        assert_eq!(pause(3000, 500), 0, "a reader below the rate does not pause");
        assert_eq!(pause(3000, 500), 500 - MAX_CATCH_UP.as_millis(), "idle time is credited only up to MAX_CATCH_UP");
        assert_eq!(RateLimit::default().pause_after(u64::MAX), Duration::ZERO);
    }

    #[test]
    fn no_rate_means_unlimited() {
        assert!(RateLimit::new(None).0.is_none() && RateLimit::default().0.is_none());
    }
}
