//! Builds the verdict (success or failure) that a scan job reports to the leader for each ruleset.

use protocol::v1::{self, ruleset_result::Verdict};
use telemetry::chain;
use tracing::error;

use super::{InputError, ScanJob, Target};

/// Maximum number of listed archives in one report, over all rulesets. Each takes about 70 bytes.
const MAX_REPORTED_ARCHIVES: usize = 1 << 19;

/// Removes the results that would make the report too large to send. The leader assigns their rulesets again.
pub(super) fn limit_report(results: &mut Vec<v1::RulesetResult>) {
    let mut archives = 0;
    results.retain(|result| {
        let Some(Verdict::Done(done)) = &result.verdict else { return true };
        archives += done.archives.as_ref().map_or(0, |archives| archives.listed.len());
        archives <= MAX_REPORTED_ARCHIVES
    });
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_keeps_the_first_results_that_fit_and_all_failures() {
        let listed = vec![v1::ListedArchive::default(); types::MAX_SEGMENT_FILES];
        let archives = Some(v1::SegmentArchives { listed, ..v1::SegmentArchives::default() });
        let done = Verdict::Done(v1::ScanDone { archives, ..v1::ScanDone::default() });
        let result = |ruleset_id, verdict| v1::RulesetResult { ruleset_id, to: 1, verdict: Some(verdict) };
        let mut results: Vec<_> = (0..129).map(|id| result(id, done.clone())).collect();
        results.push(result(129, Verdict::Failed("invalid rule".to_owned())));

        limit_report(&mut results);
        assert!(results.iter().map(|result| result.ruleset_id).eq((0..128).chain([129])));
    }
}
