//! Measures a job's progress, and the scanner time that it uses, which is charged to the job's tenant.
//!
//! Time is measured on the thread that feeds each scanner, not in the scanner process. The cost therefore includes
//! waiting for downloads, compiling rules and waiting for a hung scanner.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use types::{FileOrdinal, Lock as _};

/// Accounting for one job. Clones share the same totals.
#[derive(Clone, Debug, Default)]
pub struct Meter(Arc<Mutex<Totals>>);

#[derive(Debug, Default)]
struct Totals {
    /// Total across all scanners.
    scanners: Duration,
    /// Total time that the job spent queued or running in the scanner pool.
    in_pool: Duration,
    /// The files that have a result. A file can get several, for example one per ruleset after a timeout.
    scanned: BTreeSet<FileOrdinal>,
    scanned_bytes: u64,
    /// The furthest position in each container that has no result yet.
    positions: BTreeMap<FileOrdinal, u64>,
    /// Number of archive members whose identities the job has loaded.
    members: u64,
    scans_ended: CancellationToken,
}

impl Meter {
    pub fn add_scanner_time(&self, time: Duration) {
        let mut totals = self.0.locked();
        totals.scanners = totals.scanners.saturating_add(time);
    }

    pub fn scanner_time(&self) -> Duration {
        self.0.locked().scanners
    }

    pub fn set_members(&self, members: u64) {
        self.0.locked().members = members;
    }

    /// Returns the number of archive members whose identities the job has loaded.
    pub fn members(&self) -> u64 {
        self.0.locked().members
    }

    /// Records that the job has scanned all of its files with few findings, and waits only for their hashes.
    pub fn end_scans(&self) {
        self.0.locked().scans_ended.cancel();
    }

    /// Waits for [`Self::end_scans`], which most jobs never call.
    pub async fn scans_ended(&self) {
        let ended = self.0.locked().scans_ended.clone();
        ended.cancelled().await;
    }

    pub fn add_time_in_pool(&self, time: Duration) {
        self.0.locked().in_pool += time;
    }

    pub(super) fn record_scanned(&self, file: FileOrdinal, size: u64) {
        let mut totals = self.0.locked();
        if totals.scanned.insert(file) {
            totals.positions.remove(&file);
            totals.scanned_bytes = totals.scanned_bytes.saturating_add(size);
        }
    }

    pub(super) fn record_position(&self, file: FileOrdinal, bytes: u64) {
        let mut totals = self.0.locked();
        if !totals.scanned.contains(&file) {
            let position = totals.positions.entry(file).or_default();
            *position = bytes.max(*position);
        }
    }

    /// Returns the number of files that have a result, and their total size plus the scanned parts of containers.
    pub fn scanned(&self) -> (u32, u64) {
        let totals = self.0.locked();
        let bytes = totals.positions.values().copied().fold(totals.scanned_bytes, u64::saturating_add);
        (u32::try_from(totals.scanned.len()).unwrap_or(u32::MAX), bytes)
    }

    /// Returns the scanner time to charge for a job that took `elapsed`.
    ///
    /// Time outside the scanner pool, such as waiting for storage, counts as the use of one scanner. A worker runs
    /// about one job per scanner, so a waiting job keeps one scanner idle.
    pub fn cost(&self, elapsed: Duration) -> Duration {
        let totals = self.0.locked();
        totals.scanners.saturating_add(elapsed.saturating_sub(totals.in_pool))
    }
}

/// A stopwatch that charges a scanner thread's time to jobs. Holds the current job's meter and the time at which timing
/// started.
#[derive(Debug, Default)]
pub(super) struct BillingInterval(Option<(Meter, Instant)>);

impl BillingInterval {
    /// Charges the time up to `now` to the current meter, then switches to `next`.
    pub(super) fn switch_to(&mut self, next: Option<&Meter>, now: Instant) {
        if let Some((meter, since)) = std::mem::replace(&mut self.0, next.map(|next| (next.clone(), now))) {
            meter.add_scanner_time(now - since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_with_several_results_counts_once() {
        let meter = Meter::default();
        for (file, size) in [(0, 10), (7, 5), (0, 10)] {
            meter.record_scanned(FileOrdinal(file), size);
        }
        assert_eq!(meter.scanned(), (2, 15));
    }

    #[test]
    fn position_in_a_container_counts_until_its_result_and_never_decreases() {
        let (meter, file) = (Meter::default(), FileOrdinal(3));
        meter.record_position(file, 6);
        meter.record_position(file, 2);
        assert_eq!(meter.scanned(), (0, 6));
        meter.record_scanned(file, 10);
        meter.record_position(file, 4);
        assert_eq!(meter.scanned(), (1, 10));
    }

    #[test]
    fn job_is_charged_for_scanner_time_but_not_queueing() {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let (first, second) = (Meter::default(), Meter::default());
        for _slot in 0..2 {
            let mut interval = BillingInterval::default();
            for (at, next) in [(1, Some(&first)), (4, Some(&first)), (9, Some(&second)), (10, None), (60, None)] {
                interval.switch_to(next, start + seconds(at));
            }
        }
        first.add_time_in_pool(seconds(8));
        second.add_time_in_pool(seconds(9));
        assert_eq!(first.cost(seconds(9)), seconds(2 * 8 + 1));
        assert_eq!(second.cost(seconds(10)), seconds(2 + 1));
    }
}
