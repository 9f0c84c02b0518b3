//! Estimates throughput and remaining time. Time is an argument, so the result depends only on the samples.

#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::time::Instant;

/// Fixed cost of a file, as an equivalent number of scanned bytes. Workers size their batches with the same value.
const FILE_WEIGHT: u64 = 16 << 10;
/// Time constant of the average throughput. It spans several runs of small and large files.
const RATE_HORIZON: Duration = Duration::from_secs(60);
/// Time constant with which the estimate follows a change in the throughput or the total.
const ESTIMATE_HORIZON: Duration = Duration::from_secs(5);
/// Measured time that is needed to report a throughput.
const MIN_RATE_TIME: Duration = Duration::from_secs(1);
/// Measured time that is needed to report an estimate.
const MIN_ESTIMATE_TIME: Duration = Duration::from_secs(5);
/// Number of measured advances that are needed to report an estimate.
const MIN_ADVANCES: u32 = 3;
/// Time without progress after which nothing is reported. Older workers report only whole segments, which can take
/// almost this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which progress may stay below its maximum, as it does until workers have reported to a new leader.
const SETBACK_TIMEOUT: Duration = Duration::from_secs(10);

/// A number of files and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub files: u64,
    pub bytes: u64,
}

impl Amount {
    /// Returns the cost of scanning the files, as an equivalent number of bytes.
    pub fn work(self) -> u64 {
        self.files.saturating_mul(FILE_WEIGHT).saturating_add(self.bytes)
    }

    pub(super) fn saturating_add(self, other: Self) -> Self {
        Self { files: self.files.saturating_add(other.files), bytes: self.bytes.saturating_add(other.bytes) }
    }

    fn saturating_sub(self, other: Self) -> Self {
        Self { files: self.files.saturating_sub(other.files), bytes: self.bytes.saturating_sub(other.bytes) }
    }
}

/// One observation of progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    pub done: Amount,
    pub total: Amount,
    /// `false` while the files are still being listed.
    pub is_total_known: bool,
}

/// Throughput per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rate {
    pub files: f64,
    pub bytes: f64,
}

/// Estimates throughput and remaining time from samples, which may arrive at any interval.
///
/// The remaining [work](Amount::work) is divided by an exponential moving average of the throughput. Only the time
/// between two advances is measured, so neither waiting to start nor sampling often distorts the result.
#[derive(Debug, Default)]
pub struct Estimator {
    latest: Sample,
    /// The greatest progress so far, and the time at which it was first seen.
    peak: Option<(Instant, Amount)>,
    phase: Phase,
    average: Average,
    seconds_left: Option<f64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// There is at most one sample.
    #[default]
    New,
    /// The work has not started, has stalled or is complete. The time until the next advance is not measured.
    Idle,
    Advancing,
}

/// A moving average of the throughput.
#[derive(Debug, Default)]
struct Average {
    sum: Rate,
    /// The total weight of the terms in `sum`. It approaches 1.
    weight: f64,
    time: Duration,
    advances: u32,
}

impl Estimator {
    /// Records the progress at the time `now`.
    pub fn record(&mut self, now: Instant, sample: Sample) {
        self.latest = sample;
        let (peak_at, peak) = *self.peak.get_or_insert((now, sample.done));
        let (elapsed, work) = (now.duration_since(peak_at), sample.done.work());
        if work < peak.work() / 2 || (work < peak.work() && elapsed > SETBACK_TIMEOUT) {
            // A new ruleset version, a rescan or a lost job has made files pending again.
            *self = Self { latest: sample, peak: Some((now, sample.done)), phase: Phase::Idle, ..Self::default() };
        } else if elapsed.is_zero() {
            // There is no time to measure. The next sample includes this one's progress.
        } else if work > peak.work() {
            if self.phase != Phase::Idle {
                self.average.add(sample.done.saturating_sub(peak), elapsed);
                self.seconds_left = self.next_estimate(elapsed);
            }
            (self.peak, self.phase) = (Some((now, sample.done)), Phase::Advancing);
        } else if self.phase == Phase::New || elapsed > STALL_TIMEOUT || self.remaining().files == 0 {
            (self.phase, self.seconds_left) = (Phase::Idle, None);
        }
    }

    /// Returns the throughput over about the last minute, or `None` if no progress has been measured in that time.
    pub fn rate(&self) -> Option<Rate> {
        (self.phase == Phase::Advancing && self.average.time >= MIN_RATE_TIME).then(|| self.average.rate())
    }

    /// Returns the remaining time in whole seconds, which is at least 1.
    ///
    /// Returns `None` if there are too few samples, the total is unknown, the work has stalled, or no files remain.
    pub fn time_left(&self) -> Option<Duration> {
        let seconds = self.seconds_left.filter(|_| self.latest.is_total_known && self.remaining().files > 0)?;
        Duration::try_from_secs_f64(seconds.round()).ok()
    }

    fn remaining(&self) -> Amount {
        self.latest.total.saturating_sub(self.latest.done)
    }

    /// Counts the previous estimate down by `elapsed`, and moves it towards the time that the throughput implies.
    fn next_estimate(&self, elapsed: Duration) -> Option<f64> {
        let is_measured = self.average.time >= MIN_ESTIMATE_TIME && self.average.advances >= MIN_ADVANCES;
        if !is_measured || !self.latest.is_total_known {
            return None;
        }
        let Rate { files, bytes } = self.average.rate();
        let implied = (self.remaining().work() as f64 / (files * FILE_WEIGHT as f64 + bytes)).max(1.0);
        let expected = self.seconds_left.map_or(implied, |seconds| (seconds - elapsed.as_secs_f64()).max(1.0));
        // The mean is geometric, so that an estimate that is far too high recovers as quickly as one that is too low.
        Some(expected * (implied / expected).powf(weight(elapsed, ESTIMATE_HORIZON)))
    }
}

impl Average {
    fn add(&mut self, advance: Amount, elapsed: Duration) {
        let new = weight(elapsed, RATE_HORIZON);
        let mix = |old: f64, amount: u64| old * (1.0 - new) + new * amount as f64 / elapsed.as_secs_f64();
        self.sum = Rate { files: mix(self.sum.files, advance.files), bytes: mix(self.sum.bytes, advance.bytes) };
        self.weight += (1.0 - self.weight) * new;
        self.time += elapsed;
        self.advances = self.advances.saturating_add(1);
    }

    fn rate(&self) -> Rate {
        Rate { files: self.sum.files / self.weight, bytes: self.sum.bytes / self.weight }
    }
}

/// Returns the weight, from 0 to 1, that the last `elapsed` has in an exponential moving average.
fn weight(elapsed: Duration, horizon: Duration) -> f64 {
    -(-elapsed.div_duration_f64(horizon)).exp_m1()
}
