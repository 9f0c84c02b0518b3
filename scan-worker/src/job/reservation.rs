//! Reserves the memory for a job's new findings.
//!
//! A scan of a few small files mostly waits for their downloads, and rarely finds much. If no findings budget is free,
//! it starts without one, as far as there is room for such scans. If its findings then turn out to be large, the job
//! drops them and starts again. So does a job that has returned its budget while it waited for hashes.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::{Runner, ScanJob};
use crate::pool::{MemoryPermit, Meter, SegmentFiles, SegmentMemory, plan::Pass};

/// Maximum number of files that a job scans without a findings budget.
const MAX_UNRESERVED_FILES: usize = 16;
/// Maximum size of those files together.
const MAX_UNRESERVED_BYTES: u64 = 4 << 20;

/// The error for a job that must start again, and wait for a findings budget before its scan.
#[derive(Debug)]
pub(super) struct NeedsBudget;

/// A job's claim on a findings budget.
#[derive(Debug)]
pub(super) enum Reservation {
    /// The job scans nothing, is live or has a live slot. Such jobs share no slot.
    Exempt,
    Held(MemoryPermit),
    /// The job scans without a budget.
    Deferred {
        _room: MemoryPermit,
    },
    /// The job has returned its budget.
    Returned,
}

impl Reservation {
    /// Lets another job use the budget. Call this only if the findings are known to be few.
    pub(super) fn return_budget(&mut self) {
        if let Self::Held(_) = self {
            *self = Self::Returned;
        }
    }

    /// Returns the budget that a job with large findings holds until it has written them.
    pub(super) fn for_large_findings(self, memory: &SegmentMemory) -> Result<Option<MemoryPermit>, NeedsBudget> {
        match self {
            Self::Exempt => Ok(None),
            Self::Held(permit) => Ok(Some(permit)),
            Self::Deferred { .. } | Self::Returned => memory.try_reserve_findings().map(Some).ok_or(NeedsBudget),
        }
    }
}

/// Returns room to run `passes` without a findings budget, if it is free and repeating them would be cheap.
fn reserve_short_scan(memory: &SegmentMemory, files: &SegmentFiles, passes: &[Pass]) -> Option<MemoryPermit> {
    let scanned: BTreeSet<_> = passes.iter().flat_map(|pass| pass.files.iter().copied()).collect();
    let bytes = scanned.iter().map(|file| files.size(*file)).fold(0, u64::saturating_add);
    if scanned.len() > MAX_UNRESERVED_FILES || bytes > MAX_UNRESERVED_BYTES {
        return None;
    }
    memory.try_reserve_short_scan(scanned.len(), bytes)
}

impl Runner {
    /// Reserves a findings budget for `passes`. Waits for one, unless the job is exempt, or `may_defer` and is short.
    pub(super) async fn reserve_findings(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        passes: &[Pass],
        may_defer: bool,
        meter: &Meter,
    ) -> Reservation {
        if passes.is_empty() || self.pool.is_prioritized(job.lease) || self.pool.is_in_live_slot(job.lease) {
            return Reservation::Exempt;
        }
        let memory = self.pool.memory();
        if let Some(permit) = memory.try_reserve_findings() {
            return Reservation::Held(permit);
        }
        if may_defer && let Some(room) = reserve_short_scan(memory, files, passes) {
            return Reservation::Deferred { _room: room };
        }
        let since = Instant::now();
        let permit = memory.reserve_findings().await;
        meter.add_time_in_pool(since.elapsed());
        Reservation::Held(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_findings_of_a_deferred_scan_need_a_free_budget() {
        let memory = SegmentMemory::new(1);
        let deferred = || Reservation::Deferred { _room: memory.try_reserve_short_scan(1, 0).unwrap() };
        let first = deferred().for_large_findings(&memory).unwrap();
        let second = deferred().for_large_findings(&memory).unwrap();
        assert!(first.is_some() && second.is_some());
        assert!(deferred().for_large_findings(&memory).is_err());
        assert!(Reservation::Exempt.for_large_findings(&memory).unwrap().is_none());
        drop(first);
        assert!(deferred().for_large_findings(&memory).unwrap().is_some());
    }

    #[test]
    fn returned_budget_serves_another_job_and_must_be_free_for_large_findings() {
        let memory = SegmentMemory::new(1);
        let mut reservations = [(); 2].map(|()| Reservation::Held(memory.try_reserve_findings().unwrap()));
        assert!(memory.try_reserve_findings().is_none());
        reservations.iter_mut().for_each(Reservation::return_budget);
        let _other_job = memory.try_reserve_findings().unwrap();

        let [first, second] = reservations.map(|reservation| reservation.for_large_findings(&memory));
        assert!(matches!((first, second), (Ok(Some(_)), Err(NeedsBudget))));
    }
}
