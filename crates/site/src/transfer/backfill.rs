//! Copies the objects that a tenant had when its move began, and estimates the remaining time.

use std::{collections::BTreeSet, time::Duration};

use store::keys;
use tonic::Status;

use super::{
    Link,
    objects::{self, Amount, Difference},
};
use crate::{Limits, clock::millis};

/// The fixed overhead of copying an object, expressed as the number of bytes that could be copied in the same time.
const OBJECT_COST_BYTES: u64 = 256 << 10;

pub(crate) struct Backfill {
    remaining: BTreeSet<Difference>,
    /// Total number of objects, including those that the target already had.
    objects_total: u64,
    bytes_copied: u64,
    /// Keys of the objects that store file ctimes. They must be compared again after the backfill, because a listing
    /// can rewrite them without any visible change to the tenant's state.
    pub(super) change_times: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct BackfillProgress {
    pub(crate) objects_copied: u64,
    pub(crate) objects_total: u64,
    pub(crate) bytes_copied: u64,
    pub(crate) eta_ms: Option<u64>,
}

impl Backfill {
    /// Finds the objects to copy to the target cell. These are the missing objects, plus any stale copies of mutable
    /// objects left by an earlier move.
    pub(super) async fn plan(link: &Link, keys: BTreeSet<String>) -> Result<Self, Status> {
        let (existing, remaining) = objects::compare(link, keys).await?;
        let objects_total = existing.len() as u64;
        let is_change_times = |key: &String| keys::parse_manifest(key).is_some_and(|it| keys::ctimes(&it) == *key);
        let change_times = existing.into_iter().filter(is_change_times).collect();
        Ok(Self { remaining, objects_total, bytes_copied: 0, change_times })
    }

    /// Copies the remaining objects no faster than the current `limits`.
    pub(crate) async fn run(
        &mut self,
        link: &Link,
        limits: impl Fn() -> Limits,
        report: impl Fn(BackfillProgress),
    ) -> Result<(), Status> {
        let Self { remaining, objects_total, bytes_copied, .. } = self;
        let mut left = Amount { objects: remaining.len() as u64, bytes: remaining.iter().map(|it| it.bytes).sum() };
        let mut estimate = Estimate { since: link.clock.elapsed(), left_then: left, limits: limits() };
        let mut update = |copied: Amount| {
            left = Amount { objects: left.objects - copied.objects, bytes: left.bytes - copied.bytes };
            *bytes_copied += copied.bytes;
            report(BackfillProgress {
                objects_copied: *objects_total - left.objects,
                objects_total: *objects_total,
                bytes_copied: *bytes_copied,
                eta_ms: estimate.remaining_ms(link.clock.elapsed(), left, limits()),
            });
        };
        update(Amount::default());
        objects::copy(link, remaining, &limits, update).await
    }
}

/// Estimates the remaining copy time from the measured speed. The measurement restarts whenever the rate limits change.
struct Estimate {
    since: Duration,
    left_then: Amount,
    limits: Limits,
}

impl Estimate {
    fn remaining_ms(&mut self, now: Duration, left: Amount, limits: Limits) -> Option<u64> {
        if limits != self.limits {
            *self = Self { since: now, left_then: left, limits };
        }
        let passed_ms = millis(now.saturating_sub(self.since));
        let done = Amount { objects: self.left_then.objects - left.objects, bytes: self.left_then.bytes - left.bytes };
        let at_limits = |amount: Amount| {
            scale(amount.bytes, 1000, limits.bytes_per_second).max(scale(
                amount.objects,
                1000,
                limits.objects_per_second,
            ))
        };
        // If the copy is running at a rate limit, estimate from the limit. That is more accurate than the measured
        // speed, because objects differ in size.
        let is_limited = at_limits(done).is_some_and(|ms| ms >= passed_ms / 10 * 9);
        let cost = |amount: Amount| amount.bytes + amount.objects * OBJECT_COST_BYTES;
        let measured = scale(passed_ms, cost(left), cost(done)).filter(|_| !is_limited);
        measured.max(at_limits(left)).filter(|_| left.objects > 0)
    }
}

/// Returns `value * multiplier / divisor`, or `None` if the divisor is 0.
fn scale(value: u64, multiplier: u64, divisor: u64) -> Option<u64> {
    let scaled = (u128::from(value) * u128::from(multiplier)).checked_div(u128::from(divisor))?;
    Some(u64::try_from(scaled).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_follows_the_limit_or_else_the_measured_speed() {
        let left = |objects| Amount { objects, bytes: objects * 1000 };
        let limited = Limits { bytes_per_second: 2000, objects_per_second: 0 };
        let mut estimate = Estimate { since: Duration::ZERO, left_then: left(100), limits: limited };
        let mut at = |secs, objects, limits| estimate.remaining_ms(Duration::from_secs(secs), left(objects), limits);
        assert_eq!(at(0, 100, limited), Some(50_000));
        assert_eq!(at(10, 80, limited), Some(40_000));
        assert_eq!(at(50, 50, limited), Some(50_000), "slower than the limit");
        assert_eq!(at(50, 50, Limits::NONE), None, "the speed without a limit is not known yet");
        assert_eq!(at(51, 40, Limits::NONE), Some(4000));
        assert_eq!(at(55, 0, Limits::NONE), None);
    }
}
