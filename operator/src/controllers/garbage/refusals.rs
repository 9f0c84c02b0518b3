//! Tracks how long the API server has forbidden the operator to list a namespace's resources.
//!
//! Deleting a namespace deletes the operator's Role in it. Only the duration distinguishes that from a Role that is
//! being replaced.

use std::{collections::BTreeMap, ops::Range, sync::Mutex, time::Duration};

use tokio::time::Instant;
use types::Lock as _;

/// Time after which a forbidden namespace counts as deleted.
const GRACE_PERIOD: Duration = Duration::from_secs(15 * 60);
/// Longest time between two refusals of one series.
const MAX_GAP: Duration = Duration::from_secs(5 * 60);

/// The times of the first and the latest refusal, by the request's path.
#[derive(Default)]
pub(super) struct Refusals(Mutex<BTreeMap<String, Range<Instant>>>);

impl Refusals {
    /// Records a response, and returns whether all requests for `path` were forbidden throughout the grace period.
    pub(super) fn record(&self, path: &str, is_forbidden: bool, now: Instant) -> bool {
        let mut all = self.0.locked();
        all.retain(|_, series| now.duration_since(series.end) <= MAX_GAP);
        let start = all.remove(path).map_or(now, |series| series.start);
        if is_forbidden {
            all.insert(path.to_owned(), start..now);
        }
        is_forbidden && now.duration_since(start) >= GRACE_PERIOD
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_continuous_refusals_count_as_a_deletion() {
        let (refusals, start) = (Refusals::default(), Instant::now());
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        let refuse = |minute| refusals.record("red", true, at(minute));
        assert_eq!([0, 5, 10, 14, 15].map(refuse), [false, false, false, false, true]);
        assert!(!refusals.record("blue", true, at(15)));
        assert!(!refusals.record("red", false, at(16)));
        assert_eq!([17, 40].map(refuse), [false, false]);
    }
}
