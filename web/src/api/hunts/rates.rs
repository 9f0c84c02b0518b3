//! Measures the throughput of running hunts by comparing their progress between API requests.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use client::receipt::Receipt;
use tokio::time::Instant;

/// The period over which throughput is measured. Progress advances by whole segments, so a shorter period would make
/// the rate fluctuate.
const WINDOW: Duration = Duration::from_secs(15);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum age of a hunt's latest progress sample. Beyond this age, the hunt's samples no longer reflect the current
/// rate and are discarded.
const MAX_AGE: Duration = Duration::from_secs(5 * 60);
/// Maximum number of tracked hunts. At this limit, all samples are discarded.
const MAX_HUNTS: usize = 20_000;

/// Throughput per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Rate {
    pub(super) files: f64,
    pub(super) bytes: f64,
}

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    version: u32,
    files: u64,
    bytes: u64,
}

/// The samples of each hunt, by tenant, ruleset and corpus.
#[derive(Default)]
pub(super) struct Rates(Mutex<HashMap<[String; 3], Samples>>);

/// A hunt's recent progress samples, oldest first. At most one sample is older than [`WINDOW`].
#[derive(Default)]
struct Samples(VecDeque<Sample>);

impl Rates {
    /// Records a hunt's progress, and returns its rate if there is a suitable earlier sample.
    pub(super) fn measure(&self, receipt: &Receipt<'_>, at: Instant) -> Option<Rate> {
        let mut hunts = self.lock();
        if hunts.len() >= MAX_HUNTS {
            hunts.clear();
        }
        let sample = Sample { at, version: receipt.version, files: receipt.done_files(), bytes: receipt.done_bytes };
        hunts.entry(key(receipt)).or_default().add(sample)
    }

    /// Discards the progress samples of a hunt that is not running. Otherwise, the idle time would lower the rate
    /// measured after the hunt resumes.
    pub(super) fn forget(&self, receipt: &Receipt<'_>) {
        self.lock().remove(&key(receipt));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<[String; 3], Samples>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(receipt: &Receipt<'_>) -> [String; 3] {
    [receipt.tenant, receipt.ruleset, receipt.corpus].map(str::to_owned)
}

impl Samples {
    fn add(&mut self, now: Sample) -> Option<Rate> {
        let age = |sample: &Sample| now.at.duration_since(sample.at);
        let has_restarted = |last: &Sample| last.version != now.version || last.files > now.files;
        if self.0.back().is_some_and(|last| has_restarted(last) || age(last) > MAX_AGE) {
            self.0.clear();
        }
        if self.0.back().is_none_or(|last| age(last) >= SAMPLE_INTERVAL) {
            self.0.push_back(now);
        }
        while self.0.get(1).is_some_and(|second| age(second) >= WINDOW) {
            self.0.pop_front();
        }
        let first = self.0.front().filter(|first| age(first) >= SAMPLE_INTERVAL)?;
        let per_second = |before: u64, after: u64| after.saturating_sub(before) as f64 / age(first).as_secs_f64();
        Some(Rate { files: per_second(first.files, now.files), bytes: per_second(first.bytes, now.bytes) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_the_window_and_restarts_with_the_hunt() {
        let (start, mut samples) = (Instant::now(), Samples::default());
        let mut add = |second, version, files| {
            let at = start + Duration::from_secs(second);
            samples.add(Sample { at, version, files, bytes: files * 1000 }).map(|rate| (rate.files, rate.bytes))
        };
        assert_eq!([add(0, 1, 0), add(0, 1, 0), add(2, 1, 200)], [None, None, Some((100.0, 100_000.0))]);
        let slower = (3..=40).map(|second| add(second, 1, 200 + (second - 2) * 10)).collect::<Vec<_>>();
        assert_eq!(slower.last(), Some(&Some((10.0, 10_000.0))));
        assert_eq!(add(41, 1, 0), None, "a rescan");
        assert_eq!(add(42, 2, 50), None, "a new version");
        assert_eq!(add(1000, 2, 60), None, "a long pause between requests");
    }
}
