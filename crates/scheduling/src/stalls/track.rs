//! The clock of one piece of due work, and the rules by which a running job resets it.

use types::{CorpusId, SessionId, Timestamp};

use super::{PATIENT_STALL_AFTER_MS, STALL_AFTER_MS, Subject};

/// Number of lost jobs from which only a job that gets further than all of them counts as progress. The work may
/// otherwise start over forever.
const MAX_RESTARTS: u32 = 3;
/// Time after which a retry's activity counts. A job that hangs in the same place as before is active only at its start.
const RETRY_WARM_UP_MS: u64 = 15_000;

#[derive(Clone, Debug)]
pub(super) struct Track {
    /// The time at which the work became due or last advanced.
    pub(super) since: Timestamp,
    pub(super) lost_jobs: u32,
    /// The worker of the last lost job.
    pub(super) last_worker: Option<String>,
    /// Whether a lost job failed or hung, instead of being cancelled or ending with its worker.
    pub(super) has_failed: bool,
    /// The furthest position of any lost job.
    furthest: u64,
}

/// A running job, with its worker's latest reports.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) key: (CorpusId, Subject),
    pub(super) session: SessionId,
    pub(super) worker: String,
    started_at: Timestamp,
    pub(super) steps: Option<u64>,
    pub(super) bytes: u64,
    pub(super) max_quiet_ms: u64,
}

impl Track {
    pub(super) fn new(now: Timestamp) -> Self {
        Self { since: now, lost_jobs: 0, last_worker: None, has_failed: false, furthest: 0 }
    }

    /// Returns whether new activity of `job` is progress.
    pub(super) fn is_advanced_by(&self, job: &Job, now: Timestamp) -> bool {
        let is_warm = job.started_at.plus_ms(RETRY_WARM_UP_MS) <= now;
        let is_further = job.position() > self.furthest;
        match self.lost_jobs {
            0 => true,
            1..MAX_RESTARTS => is_warm || (is_further && job.is_scan()),
            // The same listing does not always take the same number of steps.
            _ => is_further && (is_warm || job.is_scan()),
        }
    }

    /// Returns the time without progress after which the work is stalled, while `job` runs. `is_worker_scanning` means
    /// that scans advance on its worker.
    pub(super) fn limit_ms(&self, job: &Job, is_worker_scanning: bool) -> u64 {
        if !self.was_only_interrupted() {
            STALL_AFTER_MS
        } else if job.steps.is_none() || (job.is_scan() && is_worker_scanning) {
            PATIENT_STALL_AFTER_MS
        } else {
            job.max_quiet_ms.max(STALL_AFTER_MS)
        }
    }

    /// Returns whether nothing worse has happened to the work than a few cancellations or restarts of its workers.
    pub(super) fn was_only_interrupted(&self) -> bool {
        !self.has_failed && self.lost_jobs < MAX_RESTARTS
    }

    pub(super) fn lose(&mut self, job: Job, has_failed: bool) {
        self.lost_jobs = self.lost_jobs.saturating_add(1);
        self.furthest = self.furthest.max(job.position());
        self.has_failed |= has_failed;
        self.last_worker = Some(job.worker);
    }
}

impl Job {
    pub(super) fn new(key: (CorpusId, Subject), session: SessionId, worker: String, now: Timestamp) -> Self {
        Self { key, session, worker, started_at: now, steps: None, bytes: 0, max_quiet_ms: 0 }
    }

    pub(super) fn is_scan(&self) -> bool {
        matches!(self.key.1, Subject::Segment(_))
    }

    /// Returns how far the job has got: the bytes of a scan, or the steps of any other job.
    fn position(&self) -> u64 {
        if self.is_scan() { self.bytes } else { self.steps.unwrap_or(0) }
    }
}
