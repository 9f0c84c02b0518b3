//! The last step of a job: writes hashes, findings and rule failures to object storage.

use corpus::Hashes;
use findings::{Finding, RuleFailureRecord};
use protocol::v1::ruleset_result::Verdict;
use store::keys;
use telemetry::chain;
use tokio::task::spawn_blocking;
use tracing::{debug, warn};

use super::{Runner, ScanJob, Target, merge::Merged, verdict::transient_failure};

impl Runner {
    /// Writes the segment's file hashes if they differ from `stored`, for example because a previously unreadable file
    /// now has one.
    ///
    /// Listings rely on these hashes to tell whether a file with a new ctime really has new content.
    pub(super) async fn write_hashes(
        &self,
        job: &ScanJob,
        stored: Option<&Hashes>,
        hashes: &Hashes,
    ) -> Result<(), Verdict> {
        if stored == Some(hashes) || hashes.0.iter().all(Option::is_none) {
            return Ok(());
        }
        let put = self.inputs.store().put(&keys::hashes(&job.segment.manifest), hashes.encode()).await;
        put.map_err(|error| transient_failure(job, "failed to write the segment's hashes", &error))
    }

    /// Writes one ruleset's findings and rule failures, and returns the verdict to report to the leader.
    pub(super) async fn write_output(&self, job: &ScanJob, target: &Target, merged: Merged) -> Verdict {
        let Merged { rows, rule_failures, done } = merged;
        let put = async {
            self.put_rule_failures(job, target, &rule_failures).await?;
            self.put_findings(job, target, rows).await
        };
        put.await.err().unwrap_or(Verdict::Done(done))
    }

    /// Writes the list of failed rules next to the findings.
    async fn put_rule_failures(
        &self,
        job: &ScanJob,
        target: &Target,
        rule_failures: &[RuleFailureRecord],
    ) -> Result<(), Verdict> {
        let Some(RuleFailureRecord { path, rule, reason, .. }) = rule_failures.first() else { return Ok(()) };
        warn!(ruleset = %target.key, failures = rule_failures.len(), rule, path, reason, "rules failed on some files");
        let key = keys::rule_failures(&target.key, target.to.number, &job.corpus.key, job.ordinal, job.lease);
        let put = self.inputs.store().put(&key, RuleFailureRecord::encode(rule_failures).into()).await;
        put.map_err(|error| transient_failure(job, "failed to write rule failures", &error))
    }

    async fn put_findings(&self, job: &ScanJob, target: &Target, rows: Vec<Finding>) -> Result<(), Verdict> {
        if rows.is_empty() {
            return Ok(());
        }
        let count = rows.len();
        let bytes = match spawn_blocking(move || findings::encode(&rows)).await {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(error)) => return Err(Verdict::Failed(chain(&error))),
            Err(error) => return Err(transient_failure(job, "failed to encode findings", &error)),
        };
        let key = keys::findings(&target.key, target.to.number, &job.corpus.key, job.ordinal, job.lease);
        debug!(key, count, bytes = bytes.len(), "findings written");
        let put = self.inputs.store().put(&key, bytes).await;
        put.map_err(|error| transient_failure(job, "failed to write findings", &error))?;
        self.metrics.record_findings(count as u64);
        Ok(())
    }
}
