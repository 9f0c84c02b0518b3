//! Estimates the speed and remaining time of a hunt.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// Period over which a hunt's scan rate is averaged. It is long enough to smooth out a large file, and short enough to
/// follow changes in the number of workers.
const WINDOW: Duration = Duration::from_secs(120);
/// Minimum time for which a hunt must be observed before its remaining time is estimated.
const MIN_OBSERVATION: Duration = Duration::from_secs(3);

/// Recent progress samples.
#[derive(Debug, Default)]
pub(super) struct Speed {
    samples: VecDeque<(Instant, u64)>,
}

impl Speed {
    /// Records `done`, the total number of files finished by `now`. If the total has decreased, earlier samples are
    /// discarded.
    pub(super) fn record(&mut self, now: Instant, done: u64) {
        if self.samples.back().is_some_and(|(_, before)| *before > done) {
            self.samples.clear();
        }
        self.samples.push_back((now, done));
        while self.samples.len() > 2 && now.duration_since(self.samples[1].0) >= WINDOW {
            self.samples.pop_front();
        }
    }

    /// Estimates the time for `remaining` more files, or returns `None` without enough data.
    pub(super) fn estimate(&self, remaining: u64) -> Option<Duration> {
        let ((start, first), (end, last)) = (self.samples.front()?, self.samples.back()?);
        let elapsed = end.duration_since(*start);
        let done = last - first;
        if elapsed < MIN_OBSERVATION || done == 0 {
            return None;
        }
        let millis = elapsed.as_millis().checked_mul(u128::from(remaining))? / u128::from(done);
        Some(Duration::from_millis(u64::try_from(millis).ok()?))
    }
}

/// Formats a duration coarsely, so that it does not change every second: `10s`, `3m`, `2h`, `4d`.
pub(crate) fn format_eta(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{}s", seconds.div_ceil(10).max(1) * 10),
        60..3_600 => format!("{}m", seconds.div_ceil(60)),
        3_600..172_800 => format!("{}h", seconds.div_ceil(3_600)),
        _ => format!("{}d", seconds.div_ceil(86_400)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn estimate_extrapolates_the_observed_speed() {
        let (mut speed, start) = (Speed::default(), Instant::now());
        assert_eq!(speed.estimate(100), None);
        speed.record(start, 50);
        speed.record(start + secs(1), 60);
        assert_eq!(speed.estimate(100), None, "too few samples");
        speed.record(start + secs(10), 150);
        assert_eq!(speed.estimate(100), Some(secs(10)));
    }

    #[test]
    fn old_samples_are_dropped() {
        let (mut speed, start) = (Speed::default(), Instant::now());
        speed.record(start, 0);
        speed.record(start + secs(100), 1_000_000);
        speed.record(start + secs(200), 1_000_100);
        speed.record(start + secs(300), 1_000_200);
        assert_eq!(speed.estimate(100), Some(secs(100)));
    }

    #[test]
    fn decrease_restarts_the_measurement() {
        let (mut speed, start) = (Speed::default(), Instant::now());
        speed.record(start, 0);
        speed.record(start + secs(10), 1_000);
        speed.record(start + secs(20), 10);
        assert_eq!(speed.estimate(100), None);
    }

    #[test]
    fn eta_is_rounded_up_coarsely() {
        let formatted = |seconds| format_eta(secs(seconds));
        assert_eq!([formatted(0), formatted(7), formatted(11), formatted(59)], ["10s", "10s", "20s", "60s"]);
        assert_eq!([formatted(61), formatted(3_599), formatted(3_601), formatted(200_000)], ["2m", "60m", "2h", "3d"]);
    }
}
