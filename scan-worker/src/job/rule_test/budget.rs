//! Divides a rule test's time and byte budgets among the tested corpora, and chooses how much to scan in each round.

use std::time::Duration;

use protocol::v1;
use tokio::time::Instant;

use super::files::SampledFile;

/// Extra time for a batch of files to finish scanning after the rule test's time limit.
const GRACE_PERIOD: Duration = Duration::from_secs(3);
const TARGET_ROUND_US: u64 = 200_000;
/// Fixed overhead of a file, as an equivalent number of scanned bytes.
const FILE_WEIGHT: u64 = 16 << 10;
const MAX_ROUND_FILES: usize = 1024;

/// The remaining time and bytes of a rule test. The known-good corpus gets half, and the other corpora share the rest
/// equally.
pub(super) struct Budget {
    deadline: Instant,
    bytes: u64,
    /// The total number of budget shares held by the corpora that have not been scanned yet.
    shares: u32,
    known_good_shares: u32,
}

/// One corpus's part of the budget.
#[derive(Clone, Copy)]
pub(super) struct Allowance {
    stop_at: Instant,
    bytes: u64,
    /// The hard deadline, at which even a scan in progress is abandoned.
    pub(super) abort_at: Instant,
}

impl Budget {
    /// Starts the clock and sorts `samples` into scan order. Small corpora come first, so that larger corpora can use
    /// any budget that is left over.
    pub(super) fn new(time: Duration, bytes: u64, samples: &mut [v1::CorpusSample]) -> Self {
        let count =
            |known_good| samples.iter().filter(|sample| sample.known_good == known_good).map(|_| 1).sum::<u32>();
        let known_good_shares = count(false).max(1);
        let shares = count(false) + count(true) * known_good_shares;
        samples.sort_by_key(|sample| {
            let weight = sample.bytes.saturating_add(sample.files.saturating_mul(FILE_WEIGHT));
            weight / if sample.known_good { known_good_shares.into() } else { 1 }
        });
        Self { deadline: Instant::now() + time, bytes, shares, known_good_shares }
    }

    /// Returns the time and byte budget for the next corpus.
    pub(super) fn allot(&mut self, known_good: bool) -> Allowance {
        let (own, all) = (if known_good { self.known_good_shares } else { 1 }, self.shares.max(1));
        self.shares = self.shares.saturating_sub(own);
        let now = Instant::now();
        Allowance {
            stop_at: now + self.deadline.saturating_duration_since(now) / all * own,
            bytes: self.bytes / u64::from(all) * u64::from(own),
            abort_at: self.deadline + GRACE_PERIOD,
        }
    }

    pub(super) fn spend(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

impl Allowance {
    pub(super) fn is_spent(&self, scanned_bytes: u64) -> bool {
        scanned_bytes >= self.bytes || Instant::now() >= self.stop_at
    }
}

/// The size limit for the next round, in bytes. A round is one batch of files to scan, and its size includes a per-file
/// overhead.
///
/// The first round has only one file, because the speed of the rules is not known yet.
#[derive(Default)]
pub(in crate::job) struct RoundSize(u64);

impl RoundSize {
    /// Splits `files` into the next batch to scan and the remainder. The batch has at least one file unless `files` is
    /// empty.
    pub(in crate::job) fn split<'f>(
        &mut self,
        files: &'f [SampledFile],
        max_file_bytes: u64,
    ) -> (&'f [SampledFile], &'f [SampledFile]) {
        let (mut count, mut total) = (0, 0_u64);
        for SampledFile { entry, .. } in files.iter().take(MAX_ROUND_FILES) {
            let with_file =
                total.saturating_add(FILE_WEIGHT + if entry.size > max_file_bytes { 0 } else { entry.size });
            if count > 0 && with_file > self.0 {
                break;
            }
            (count, total) = (count + 1, with_file);
        }
        self.0 = total;
        files.split_at(count)
    }

    /// Adjusts the size so that the next round takes about `TARGET_ROUND_US`. The size grows by at most a factor of 4.
    pub(in crate::job) fn adapt(&mut self, elapsed: Duration) {
        let elapsed_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        self.0 = self.0.saturating_mul(TARGET_ROUND_US) / elapsed_us.max(TARGET_ROUND_US / 4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_good_corpus_gets_half_and_inherits_what_small_corpora_leave() {
        let sample = |known_good, bytes| v1::CorpusSample { known_good, bytes, ..Default::default() };
        let mut samples = [sample(true, 9000), sample(false, 8000), sample(false, 100)];
        let mut budget = Budget::new(Duration::from_secs(5), 1000, &mut samples);
        let allot = |sample: &v1::CorpusSample| {
            let allowed = budget.allot(sample.known_good).bytes;
            budget.spend(allowed.min(sample.bytes));
            (sample.bytes, allowed)
        };
        assert_eq!(samples.iter().map(allot).collect::<Vec<_>>(), [(100, 250), (9000, 600), (8000, 300)]);
    }
}
