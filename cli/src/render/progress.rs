//! Progress, throughput and remaining time of hunts.

use client::progress::{Amount, Estimator, Sample};
use protocol::v1;
use tokio::time::Instant;

use super::{count, number};

/// The progress of one hunt, or the total of several. Includes the files that running jobs have scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Progress {
    pub files_done: u64,
    pub files: u64,
    pub bytes_done: u64,
    pub bytes: u64,
}

impl Progress {
    pub fn from_hunt(hunt: &v1::Hunt) -> Self {
        Self::sum(std::slice::from_ref(hunt))
    }

    /// Returns the combined progress of several hunts.
    ///
    /// Files are counted once per hunt, because each hunt has its own result for a file. Bytes are counted as in
    /// [`Sample::from_hunts`].
    pub fn sum(hunts: &[v1::Hunt]) -> Self {
        let Sample { done, total, .. } = Sample::from_hunts(hunts);
        Self {
            files_done: hunts.iter().map(|hunt| Sample::from_hunt(hunt).done.files).sum(),
            files: hunts.iter().map(|hunt| hunt.stored_files).sum(),
            bytes_done: done.bytes,
            bytes: total.bytes,
        }
    }

    /// Returns the progress from 0 to 1000. Both files and bytes count, because scan time depends on both.
    pub fn per_mille(&self) -> u64 {
        let Sample { done, total, .. } = self.sample();
        let share = u128::from(done.work()) * 1000 / u128::from(total.work().max(1));
        u64::try_from(share).unwrap_or(1000).min(1000)
    }

    /// Formats the progress, as in `1,234/20,000 files  1.2 GiB of 2.0 GiB`.
    pub fn amounts(&self, noun: &str) -> String {
        let files = format!("{}/{} {noun}", count(self.files_done), count(self.files));
        format!("{files}  {} of {}", number::bytes(self.bytes_done), number::bytes(self.bytes))
    }

    fn sample(&self) -> Sample {
        Sample {
            done: Amount { files: self.files_done, bytes: self.bytes_done },
            total: Amount { files: self.files, bytes: self.bytes },
            is_total_known: true,
        }
    }
}

/// Measures and formats throughput and remaining time.
#[derive(Debug, Default)]
pub struct Speed(Estimator);

impl Speed {
    /// Records the progress of work other than hunts, such as a local scan.
    pub fn sample(&mut self, now: Instant, progress: &Progress) {
        self.0.record(now, progress.sample());
    }

    /// Records the combined progress of hunts.
    pub fn sample_hunts(&mut self, now: Instant, hunts: &[v1::Hunt]) {
        self.0.record(now, Sample::from_hunts(hunts));
    }

    /// Formats the speed and remaining time, as in `310 MiB/s  12 s left`. Omits whichever is unknown.
    pub fn text(&self) -> String {
        let Some(rate) = self.0.rate() else { return String::new() };
        #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and the rate is rounded")]
        let speed = format!("{}/s", number::bytes(rate.bytes.round() as u64));
        match self.0.time_left() {
            Some(left) if left.as_secs() < 10 => format!("{speed}  {} s left", left.as_secs()),
            Some(left) => format!("{speed}  {} left", number::elapsed(left)),
            None => speed,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn time_left_is_shown_in_whole_seconds_while_files_remain() {
        let (start, mut speed) = (Instant::now(), Speed::default());
        let text = |second: u64| {
            let running =
                v1::Hunt { uncommitted_files: second * 5, uncommitted_bytes: (second * 5) << 20, ..hunt(1, 0) };
            speed.sample_hunts(start + Duration::from_secs(second), &[running]);
            speed.text()
        };
        let texts: Vec<_> = (0..=20).map(text).collect();
        let expected = ["", "5.0 MiB/s", "5.0 MiB/s  15 s left", "5.0 MiB/s  1 s left", "5.0 MiB/s"];
        assert_eq!([0, 4, 5, 19, 20].map(|second| texts[second].as_str()), expected);
    }

    #[test]
    fn speed_forgets_old_samples() {
        let (start, mut speed) = (Instant::now(), Speed::default());
        for second in 0..=600_u64 {
            let bytes_done = (second.min(10) * 100 + second.saturating_sub(10) * 10) << 20;
            let progress = Progress { files_done: 0, files: 1, bytes_done, bytes: 7_200 << 20 };
            speed.sample(start + Duration::from_secs(second), &progress);
        }
        assert_eq!(speed.text(), "10.0 MiB/s  30 s left");
    }

    /// Returns a hunt over 100 files of 1 MiB each. `done` is the number of files that have a result.
    fn hunt(corpus_id: u32, done: u64) -> v1::Hunt {
        v1::Hunt {
            corpus_id,
            stored_files: 100,
            pending_files: 100 - done,
            stored_bytes: 100 << 20,
            done_bytes: done << 20,
            listed_once: true,
            ..v1::Hunt::default()
        }
    }

    /// Formats the progress line for hunts that advanced from `before` to `after` in one second.
    fn line(before: &[v1::Hunt], after: &[v1::Hunt]) -> String {
        let (start, progress) = (Instant::now(), Progress::sum(after));
        let mut speed = Speed::default();
        speed.sample_hunts(start, before);
        speed.sample_hunts(start + Duration::from_secs(1), after);
        format!("{}  {}", progress.amounts("results"), speed.text())
    }

    #[test]
    fn total_counts_each_byte_once_for_all_rulesets() {
        let (before, after) = (vec![hunt(1, 0); 16], vec![hunt(1, 48); 16]);
        let expected = Progress { files_done: 768, files: 1_600, bytes_done: 48 << 20, bytes: 100 << 20 };
        assert_eq!(Progress::sum(&after), expected);
        assert!(line(&before, &after).ends_with("  48.0 MiB/s"), "{}", line(&before, &after));
    }

    #[test]
    fn total_adds_corpora_and_follows_the_slowest_hunt_of_each() {
        let before = [hunt(1, 100), hunt(2, 0), hunt(1, 10)];
        let after = [hunt(1, 100), hunt(2, 5), hunt(1, 30)];
        let expected = Progress { files_done: 135, files: 300, bytes_done: 35 << 20, bytes: 200 << 20 };
        assert_eq!(Progress::sum(&after), expected);
        assert!(line(&before, &after).ends_with("  25.0 MiB/s"), "{}", line(&before, &after));
    }

    #[test]
    fn new_version_resets_the_speed() {
        let start = Instant::now();
        let mut speed = Speed::default();
        for (second, done) in [(0, 40), (1, 50), (2, 0)] {
            speed.sample_hunts(start + Duration::from_secs(second), &[hunt(1, done)]);
        }
        assert_eq!(speed.text(), "");
    }

    #[test]
    fn progress_uses_bytes_and_file_counts() {
        let progress = Progress { files_done: 1, files: 2, bytes_done: 1 << 30, bytes: 1 << 30 };
        assert_eq!(progress.per_mille(), 999);
        assert_eq!(Progress { files_done: 1, files: 2, ..Progress::default() }.per_mille(), 500);
        assert_eq!(Progress::default().per_mille(), 0);
    }
}
