//! Builds the verdict (success or failure) that a scan job reports to the leader for each ruleset.

use protocol::v1::{self, ruleset_result::Verdict};
use telemetry::chain;
use tracing::error;

use super::{InputError, ScanJob, Target};

pub(super) fn ruleset_result(target: &Target, verdict: Verdict) -> v1::RulesetResult {
    v1::RulesetResult { ruleset_id: target.id.0, to: target.to.number.0, verdict: Some(verdict) }
}

/// Returns a transient or a permanent failure, depending on `error`.
pub(super) fn input_failure(job: &ScanJob, context: &str, error: &InputError) -> Verdict {
    if error.is_transient() { transient_failure(job, context, error) } else { Verdict::Failed(chain(error)) }
}

/// Logs a failure of the environment, and returns the verdict that makes the leader retry the job.
pub(super) fn transient_failure(job: &ScanJob, context: &str, error: &dyn std::error::Error) -> Verdict {
    let reason = format!("{context}: {}", chain(error));
    error!(lease = %job.lease, corpus = %job.corpus.key, segment = %job.ordinal, reason, "job failed transiently and will be retried");
    Verdict::Hindered(reason)
}
