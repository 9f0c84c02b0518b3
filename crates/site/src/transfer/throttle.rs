//! Limits the number of objects and bytes copied per second. Each limit has its own token bucket.

use std::time::Duration;

use super::objects::Amount;
use crate::Limits;

/// Number of batches per second when copying at the rate limit.
///
/// The value is high to keep batches small. A cell processes a whole batch at once, so large batches would delay its
/// other work.
const STEPS_PER_SECOND: u64 = 100;
/// Maximum credit that accumulates while idle, in batches. This limits the size of a burst.
const MAX_SAVED_STEPS: i128 = 10;
const MICROS_PER_SECOND: i128 = 1_000_000;

#[derive(Debug)]
pub(super) struct Throttle {
    updated_at: Duration,
    bytes: Bucket,
    objects: Bucket,
}

/// A token bucket, stored as a debt: positive when the copy is ahead of its rate limit, and negative when idle time has
/// built up credit.
///
/// Measured in millionths of a byte or of an object.
#[derive(Debug, Default)]
struct Bucket(i128);

impl Throttle {
    pub(super) fn new(now: Duration) -> Self {
        Self { updated_at: now, bytes: Bucket::default(), objects: Bucket::default() }
    }

    /// Returns the batch size, at most `max`, that keeps the copy rate steady. Batches grow when the copy falls behind,
    /// so that it reaches its rate limit even on high-latency storage.
    pub(super) fn step(&self, limits: Limits, max: Amount) -> Amount {
        Amount {
            objects: self.objects.step(limits.objects_per_second, max.objects),
            bytes: self.bytes.step(limits.bytes_per_second, max.bytes),
        }
    }

    /// Returns the time until the next batch may start.
    pub(super) fn delay(&mut self, now: Duration, limits: Limits) -> Duration {
        let passed = now.saturating_sub(std::mem::replace(&mut self.updated_at, now));
        self.bytes.refill(passed, limits.bytes_per_second).max(self.objects.refill(passed, limits.objects_per_second))
    }

    pub(super) fn charge(&mut self, batch: Amount) {
        self.bytes.0 += i128::from(batch.bytes) * MICROS_PER_SECOND;
        self.objects.0 += i128::from(batch.objects) * MICROS_PER_SECOND;
    }
}

impl Bucket {
    fn step(&self, per_second: u64, max: u64) -> u64 {
        let saved = u64::try_from(-self.0 / MICROS_PER_SECOND).unwrap_or(0);
        if per_second == 0 { max } else { max.min(saved.max(per_second / STEPS_PER_SECOND)) }
    }

    /// Accounts for the elapsed time, and returns how long to wait to stay within the rate limit.
    fn refill(&mut self, passed: Duration, per_second: u64) -> Duration {
        let rate = i128::from(per_second);
        if rate == 0 {
            self.0 = 0;
            return Duration::ZERO;
        }
        let earned = i128::try_from(passed.as_micros()).unwrap_or(i128::MAX).saturating_mul(rate);
        let max_saved = rate * MICROS_PER_SECOND * MAX_SAVED_STEPS / i128::from(STEPS_PER_SECOND);
        self.0 = self.0.saturating_sub(earned).max(-max_saved);
        Duration::from_micros(u64::try_from((self.0.max(0) + rate - 1) / rate).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: Amount = Amount { objects: 2, bytes: 1000 };

    /// Returns the time needed to send 100 batches, rounded to seconds. The throttle has been idle for 1 hour at the
    /// start, and each timer fires 5 ms late.
    fn seconds(bytes_per_second: u64, objects_per_second: u64) -> u64 {
        let (start, limits) = (Duration::from_secs(3600), Limits { bytes_per_second, objects_per_second });
        let (mut throttle, mut now) = (Throttle::new(Duration::ZERO), start);
        for _ in 0..=100 {
            while let delay @ 1.. = throttle.delay(now, limits).as_micros() {
                now += Duration::from_micros(u64::try_from(delay).unwrap() + 5000);
            }
            throttle.charge(BATCH);
        }
        (now - start + Duration::from_millis(500)).as_secs()
    }

    #[test]
    fn the_stricter_limit_sets_the_rate() {
        assert_eq!(seconds(10_000, 0), 10);
        assert_eq!(seconds(10_000, 4), 50);
        assert_eq!(seconds(100, 4), 1000);
        assert_eq!(seconds(0, 0), 0);
        assert_eq!(seconds(u64::MAX, u64::MAX), 0);
    }

    #[test]
    fn batches_are_small_unless_they_start_late() {
        let limits = Limits { bytes_per_second: 100_000, objects_per_second: 0 };
        let step_after = |ms| {
            let mut throttle = Throttle::new(Duration::ZERO);
            throttle.delay(Duration::from_millis(ms), limits);
            throttle.step(limits, Amount { objects: 64, bytes: 1 << 20 })
        };
        assert_eq!(step_after(0), Amount { objects: 64, bytes: 1_000 });
        assert_eq!([50, 60_000].map(|ms| step_after(ms).bytes), [5_000, 10_000]);
    }

    #[test]
    fn a_raised_limit_shortens_the_current_wait() {
        let mut throttle = Throttle::new(Duration::ZERO);
        throttle.charge(BATCH);
        let mut delay = |bytes_per_second| throttle.delay(Duration::ZERO, Limits { bytes_per_second, ..Limits::NONE });
        assert_eq!([delay(1), delay(500), delay(0)].map(|delay| delay.as_secs()), [1000, 2, 0]);
    }
}
