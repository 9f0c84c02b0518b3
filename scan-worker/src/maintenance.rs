//! Runs compaction and index jobs, and commits their results.

use protocol::v1::{self, settle_job};
use telemetry::chain;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::LeaseId;

use crate::{
    compaction,
    job::Runner,
    leader::{self, RequestOutcome},
    metrics::JobEnd,
    pool::Meter,
};

pub(crate) async fn compact(
    runner: &Runner,
    lease: LeaseId,
    job: &v1::CompactJob,
    session: &leader::Handle,
    cancel: &CancellationToken,
) -> JobEnd {
    match cancel.run_until_cancelled(Box::pin(compaction::run(runner.inputs.store(), lease, job))).await {
        Some(Ok(done)) => settle(session, lease, settle_job::Result::Compacted(done)).await,
        Some(Err(error)) => fail(session, lease, &chain(&error)).await,
        None => JobEnd::Dropped,
    }
}

pub(crate) async fn index(
    runner: &Runner,
    lease: LeaseId,
    job: v1::IndexJob,
    session: &leader::Handle,
    cancel: &CancellationToken,
) -> JobEnd {
    let result = if job.merge.is_empty() {
        Box::pin(runner.run_index(lease, job, &Meter::default(), cancel)).await
    } else {
        let prepare = compaction::prepare(runner.inputs.store(), runner.pool.memory(), &job.merge);
        let prepared = cancel.run_until_cancelled(Box::pin(prepare)).await;
        let done = v1::IndexDone { merge_prepared: true, ..Default::default() };
        prepared.map(|result| result.map(|()| done).map_err(|error| chain(&error)))
    };
    match result {
        Some(Ok(done)) => settle(session, lease, settle_job::Result::Indexed(done)).await,
        Some(Err(reason)) => fail(session, lease, &reason).await,
        None => JobEnd::Dropped,
    }
}

pub(crate) async fn fail(session: &leader::Handle, lease: LeaseId, reason: &str) -> JobEnd {
    warn!(reason, "job failed");
    settle(session, lease, settle_job::Result::Failed(store::summarize(reason))).await
}

async fn settle(session: &leader::Handle, lease: LeaseId, result: settle_job::Result) -> JobEnd {
    let outcome = session.settle_job(lease, result).await;
    if let RequestOutcome::Rejected(reason) = &outcome {
        debug!(reason, "result rejected");
    }
    JobEnd::from(outcome)
}
