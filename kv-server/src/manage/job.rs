//! The background job of a `DatasetReconciler`. A reconciler runs at most one job at a time.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use dataset::VersionId;
use kv_admin::{Announcement, Progress, State};
use tokio_util::sync::CancellationToken;

use super::error::Error;

/// A running job.
pub(super) struct Job {
    pub(super) number: u64,
    pub(super) version: VersionId,
    pub(super) work: Work,
    pub(super) cancel: CancellationToken,
    pub(super) done_bytes: Arc<AtomicU64>,
    pub(super) total_bytes: Arc<AtomicU64>,
    /// A one-shot signal that a download's transfer is complete. Despite its type, it stops no work.
    pub(super) verifying: CancellationToken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Download,
    Verify,
    Open,
}

pub(super) enum TaskResult {
    Poll(Result<Announcement, Error>),
    Job { number: u64, result: Result<(), Error> },
}

/// Completes when a download moves on to verification, so that the caller can report the new state.
///
/// Never completes if `job` is not a download, or if the last `reported` state is not [`State::Downloading`].
pub(super) async fn transfer_complete(job: &Option<Job>, reported: State) {
    match job {
        Some(job) if job.work == Work::Download && reported == State::Downloading => job.verifying.cancelled().await,
        _ => std::future::pending().await,
    }
}

impl Job {
    pub(super) fn new(number: u64, version: VersionId, work: Work) -> Self {
        Self {
            number,
            version,
            work,
            cancel: CancellationToken::new(),
            done_bytes: Arc::default(),
            total_bytes: Arc::default(),
            verifying: CancellationToken::new(),
        }
    }

    /// Returns the progress if the job is a download.
    pub(super) fn progress(&self) -> Option<Progress> {
        let [bytes, total] = [&self.done_bytes, &self.total_bytes].map(|bytes| bytes.load(Ordering::Relaxed));
        (self.work == Work::Download).then_some(Progress { bytes, total })
    }

    pub(super) fn state(&self) -> State {
        match self.work {
            Work::Download if self.verifying.is_cancelled() => State::Verifying,
            Work::Download => State::Downloading,
            Work::Verify => State::Verifying,
            Work::Open => State::Opening,
        }
    }
}
