//! Measures the throughput and remaining time of running hunts by comparing their progress between API requests.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use client::{
    progress::{Estimator, Rate, Sample},
    receipt::Receipt,
};
use tokio::time::Instant;
use types::Lock as _;

/// Maximum age of a hunt's latest progress sample. Beyond this age, the hunt's samples no longer reflect the current
/// rate and are discarded.
const MAX_AGE: Duration = Duration::from_secs(5 * 60);
/// Maximum number of tracked hunts. At this limit, all samples are discarded.
const MAX_HUNTS: usize = 20_000;

#[derive(Clone, Copy, Default)]
pub(super) struct Measurement {
    pub(super) rate: Option<Rate>,
    pub(super) time_left: Option<Duration>,
}

/// The history of each hunt, by tenant, ruleset and corpus.
#[derive(Default)]
pub(super) struct Rates(Mutex<HashMap<[String; 3], History>>);

#[derive(Default)]
struct History {
    /// The time and the ruleset version of the latest sample.
    latest: Option<(Instant, u32)>,
    estimator: Estimator,
}

impl Rates {
    /// Records a hunt's progress, and returns what can be derived from it and the earlier samples.
    pub(super) fn measure(&self, receipt: &Receipt<'_>, sample: Sample, now: Instant) -> Measurement {
        let mut hunts = self.0.locked();
        if hunts.len() >= MAX_HUNTS {
            hunts.clear();
        }
        hunts.entry(key(receipt)).or_default().add(now, receipt.version, sample)
    }

    /// Discards the progress samples of a hunt that is not running. Otherwise, the idle time would lower the rate
    /// measured after the hunt resumes.
    pub(super) fn forget(&self, receipt: &Receipt<'_>) {
        self.0.locked().remove(&key(receipt));
    }
}

fn key(receipt: &Receipt<'_>) -> [String; 3] {
    [receipt.tenant, receipt.ruleset, receipt.corpus].map(str::to_owned)
}

impl History {
    fn add(&mut self, now: Instant, version: u32, sample: Sample) -> Measurement {
        let previous = self.latest.replace((now, version));
        if previous.is_some_and(|(at, previous)| previous != version || now.duration_since(at) > MAX_AGE) {
            self.estimator = Estimator::default();
        }
        self.estimator.record(now, sample);
        Measurement { rate: self.estimator.rate(), time_left: self.estimator.time_left() }
    }
}

#[cfg(test)]
mod tests {
    use client::progress::Amount;

    use super::*;

    #[test]
    fn measurement_restarts_with_the_hunt() {
        let (start, mut history) = (Instant::now(), History::default());
        let amount = |files: u64| Amount { files, bytes: files * 1000 };
        let mut add = |second, version, files| {
            let sample = Sample { done: amount(files), total: amount(1000), is_total_known: true };
            let Measurement { rate, time_left } = history.add(start + Duration::from_secs(second), version, sample);
            rate.map(|rate| (rate.files.round(), rate.bytes.round(), time_left.map(|time| time.as_secs())))
        };
        assert_eq!([add(0, 1, 0), add(0, 1, 0), add(2, 1, 200)], [None, None, Some((100.0, 100_000.0, None))]);
        assert_eq!([add(4, 1, 400), add(6, 1, 600)], [None, Some(4)].map(|left| Some((100.0, 100_000.0, left))));
        assert_eq!(add(41, 1, 0), None, "a rescan");
        assert_eq!(add(42, 2, 50), None, "a new version");
        assert_eq!(add(1000, 2, 60), None, "a long pause between requests");
    }
}
