//! Progress, throughput and remaining time of hunts.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use protocol::v1;
use tokio::time::Instant;

use super::{count, number};

/// Window for measuring throughput. Short enough to track changes, and long enough to smooth over segment boundaries.
const WINDOW: Duration = Duration::from_secs(8);

/// The progress of one hunt, or the total of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Progress {
    pub files_done: u64,
    pub files: u64,
    pub bytes_done: u64,
    pub bytes: u64,
}

impl Progress {
    pub fn from_hunt(hunt: &v1::Hunt) -> Self {
        Self {
            files_done: hunt.stored_files.saturating_sub(hunt.pending_files),
            files: hunt.stored_files,
            bytes_done: hunt.done_bytes,
            bytes: hunt.stored_bytes,
        }
    }

    /// Returns the combined progress of several hunts.
    ///
    /// Files are counted once per hunt, because each hunt has its own result for a file. Bytes are counted once per
    /// corpus, because a worker reads a file once for all rulesets. A corpus's completed bytes are taken from its
    /// slowest hunt.
    pub fn sum<'a>(hunts: impl IntoIterator<Item = &'a v1::Hunt>) -> Self {
        let mut corpora: BTreeMap<u32, Self> = BTreeMap::new();
        for hunt in hunts {
            let progress = Self::from_hunt(hunt);
            let merge = |corpus: &mut Self| {
                corpus.files_done += progress.files_done;
                corpus.files += progress.files;
                corpus.bytes_done = corpus.bytes_done.min(progress.bytes_done);
                corpus.bytes = corpus.bytes.max(progress.bytes);
            };
            corpora.entry(hunt.corpus_id).and_modify(merge).or_insert(progress);
        }
        corpora.into_values().fold(Self::default(), |a, b| Self {
            files_done: a.files_done + b.files_done,
            files: a.files + b.files,
            bytes_done: a.bytes_done + b.bytes_done,
            bytes: a.bytes + b.bytes,
        })
    }

    /// Returns the progress from 0 to 1000. Progress is measured in bytes, because scan time depends on size. If all
    /// files are empty, the file count is used instead.
    pub fn per_mille(&self) -> u64 {
        let (part, total) = if self.bytes > 0 { (self.bytes_done, self.bytes) } else { (self.files_done, self.files) };
        let share = u128::from(part) * 1000 / u128::from(total.max(1));
        u64::try_from(share).unwrap_or(1000).min(1000)
    }

    /// Formats the progress, as in `1,234/20,000 files  1.2 GiB of 2.0 GiB`.
    pub fn amounts(&self, noun: &str) -> String {
        let files = format!("{}/{} {noun}", count(self.files_done), count(self.files));
        format!("{files}  {} of {}", number::bytes(self.bytes_done), number::bytes(self.bytes))
    }
}

/// A sliding-window measurement of bytes per second.
#[derive(Debug, Default)]
pub struct Speed {
    /// Samples of time and completed bytes, oldest first. At most one sample is older than [`WINDOW`].
    samples: VecDeque<(Instant, u64)>,
}

impl Speed {
    pub fn sample(&mut self, now: Instant, bytes_done: u64) {
        if self.samples.back().is_some_and(|&(_, before)| bytes_done < before) {
            self.samples.clear(); // a new version restarts from 0
        }
        self.samples.push_back((now, bytes_done));
        while self.samples.get(1).is_some_and(|&(at, _)| now.duration_since(at) >= WINDOW) {
            self.samples.pop_front();
        }
    }

    /// Returns bytes per second, or 0 if there is no progress or too few samples.
    pub fn per_second(&self) -> u64 {
        let (Some(&(first_at, first)), Some(&(last_at, last))) = (self.samples.front(), self.samples.back()) else {
            return 0;
        };
        let millis = last_at.duration_since(first_at).as_millis();
        let per_second = (u128::from(last - first) * 1000).checked_div(millis).unwrap_or(0);
        u64::try_from(per_second).unwrap_or(u64::MAX)
    }

    /// Formats the speed and remaining time, as in `310 MiB/s  12 s left`. Omits the time if no work remains. Returns
    /// an empty string if the speed is unknown.
    pub fn text(&self, progress: &Progress) -> String {
        let per_second = self.per_second();
        if per_second == 0 {
            return String::new();
        }
        if progress.bytes_done >= progress.bytes {
            return format!("{}/s", number::bytes(per_second));
        }
        let left = Duration::from_secs(progress.bytes.saturating_sub(progress.bytes_done) / per_second);
        format!("{}/s  {} left", number::bytes(per_second), number::elapsed(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speed_covers_only_the_window() {
        let start = Instant::now();
        let mut speed = Speed::default();
        for second in 0..=20_u64 {
            let fast = second.min(10) * 100 + second.saturating_sub(10) * 10;
            speed.sample(start + Duration::from_secs(second), fast << 20);
        }
        assert_eq!(speed.per_second(), 10 << 20);
        let progress = Progress { bytes_done: 1100 << 20, bytes: 1400 << 20, ..Progress::default() };
        assert_eq!(speed.text(&progress), "10.0 MiB/s  30 s left");
    }

    /// Returns a hunt over 100 files of 1 MiB each. `done` is the number of files that have a result.
    fn hunt(corpus_id: u32, done: u64) -> v1::Hunt {
        v1::Hunt {
            corpus_id,
            stored_files: 100,
            pending_files: 100 - done,
            stored_bytes: 100 << 20,
            done_bytes: done << 20,
            ..v1::Hunt::default()
        }
    }

    /// Formats the progress line for hunts that advanced from `before` to `after` in one second.
    fn line(before: &[v1::Hunt], after: &[v1::Hunt]) -> String {
        let (start, progress) = (Instant::now(), Progress::sum(after));
        let mut speed = Speed::default();
        speed.sample(start, Progress::sum(before).bytes_done);
        speed.sample(start + Duration::from_secs(1), progress.bytes_done);
        format!("{}  {}", progress.amounts("results"), speed.text(&progress))
    }

    #[test]
    fn total_counts_each_byte_once_for_all_rulesets() {
        let (before, after) = (vec![hunt(1, 0); 16], vec![hunt(1, 48); 16]);
        let expected = Progress { files_done: 768, files: 1_600, bytes_done: 48 << 20, bytes: 100 << 20 };
        assert_eq!(Progress::sum(&after), expected);
        assert!(line(&before, &after).contains("  48.0 MiB/s  "), "{}", line(&before, &after));
    }

    #[test]
    fn total_adds_corpora_and_follows_the_slowest_hunt_of_each() {
        let before = [hunt(1, 100), hunt(2, 0), hunt(1, 10)];
        let after = [hunt(1, 100), hunt(2, 5), hunt(1, 30)];
        let expected = Progress { files_done: 135, files: 300, bytes_done: 35 << 20, bytes: 200 << 20 };
        assert_eq!(Progress::sum(&after), expected);
        assert!(line(&before, &after).contains("  25.0 MiB/s  "), "{}", line(&before, &after));
    }

    #[test]
    fn new_version_resets_the_speed() {
        let start = Instant::now();
        let mut speed = Speed::default();
        speed.sample(start, 500);
        speed.sample(start + Duration::from_secs(1), 0);
        assert_eq!(speed.per_second(), 0);
    }

    #[test]
    fn progress_uses_bytes_or_else_file_counts() {
        let progress = Progress { files_done: 1, files: 2, bytes_done: 999, bytes: 1000 };
        assert_eq!(progress.per_mille(), 999);
        assert_eq!(Progress { files_done: 1, files: 2, ..Progress::default() }.per_mille(), 500);
        assert_eq!(Progress::default().per_mille(), 0);
    }
}
