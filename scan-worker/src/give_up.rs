//! Reports a job that has stalled, so that its slot is free and the leader retries it later.

use protocol::{
    causes::STORAGE_SILENT,
    v1::{self, grant::Job, ruleset_result::Verdict, settle_job, settle_listing},
};
use tokio::time::Instant;
use tracing::warn;
use types::LeaseId;

use crate::{leader, metrics::JobEnd, pool::Meter};

/// The part of a job that its report needs.
pub(crate) enum Report {
    /// The results have no verdict yet.
    Scan {
        results: Vec<v1::RulesetResult>,
        started: Instant,
    },
    Listing,
    Maintenance,
}

impl Report {
    pub(crate) fn of(job: &Job) -> Self {
        match job {
            Job::Scan(job) => Self::Scan { results: results_of(job, None), started: Instant::now() },
            Job::List(_) | Job::ListRange(_) | Job::LookUp(_) => Self::Listing,
            Job::Compact(_) | Job::Index(_) => Self::Maintenance,
        }
    }

    /// Ends the lease with a result that blames no file.
    pub(crate) async fn send(self, session: &leader::Handle, lease: LeaseId, meter: &Meter, reason: &str) -> JobEnd {
        warn!(reason, "job stalled; giving up its slot");
        let reason = store::summarize(reason);
        // This report makes the leader back off from the corpus, which is not at fault if the cluster's storage is.
        if !reason.starts_with(STORAGE_SILENT) {
            session.report_stall(lease, reason.clone()).await;
        }
        match self {
            Self::Scan { mut results, started } => {
                for result in &mut results {
                    result.verdict = Some(Verdict::Hindered(reason.clone()));
                }
                session.settle(lease, results, meter, started.elapsed()).await
            }
            Self::Listing => session.settle_listing(lease, settle_listing::Result::Failed(reason)).await,
            Self::Maintenance => session.settle_job(lease, settle_job::Result::Failed(reason)).await,
        };
        JobEnd::Stalled
    }
}

/// Returns the same result for each of a job's targets.
pub(crate) fn results_of(job: &v1::ScanJob, verdict: Option<Verdict>) -> Vec<v1::RulesetResult> {
    let result = |target: &v1::ScanTarget| v1::RulesetResult {
        ruleset_id: target.ruleset_id,
        to: target.to.as_ref().map_or(0, |to| to.number),
        verdict: verdict.clone(),
    };
    job.targets.iter().map(result).collect()
}
