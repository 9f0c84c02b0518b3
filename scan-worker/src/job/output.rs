//! The last step of a job: writes hashes, identities, findings, rule failures and dataset values to object storage.

use corpus::Hashes;
use findings::{Finding, RuleFailureRecord};
use futures::{StreamExt as _, stream};
use protocol::v1::ruleset_result::Verdict;
use store::keys;
use telemetry::chain;
use tokio::task::spawn_blocking;
use tracing::{debug, warn};

use super::{
    Runner, ScanJob, Target,
    identities::{Identified, IdentityUpdate},
    index::{IndexPlan, report_written},
    inputs::CONCURRENT_TARGETS,
    lifecycle::{Baseline, ComparedSegment},
    merge::Merged,
    prepare::PreparedTarget,
    scan::ScannedSegment,
    values::ValuesUpdate,
    verdict::transient_failure,
};

/// The results of the steps that all rulesets of a job share.
pub(super) struct Unwritten {
    pub(super) scanned: ScannedSegment,
    pub(super) index: IndexPlan,
    /// The hashes to store. `None` if the stored ones are current.
    pub(super) hashes: Option<Hashes>,
    /// `None` if the job records no identities.
    pub(super) identities: Option<IdentityUpdate>,
}

impl Runner {
    /// Merges a scan's results with the earlier findings, writes all objects, and returns each ruleset's verdict.
    ///
    /// The writes are concurrent. They need no order, because findings count only once their verdict is committed.
    pub(super) async fn write_all(
        &self,
        job: &ScanJob,
        mut prepared: Vec<PreparedTarget>,
        Unwritten { mut scanned, index, hashes, identities }: Unwritten,
    ) -> Vec<(Target, Verdict)> {
        let signatures = index.take_signatures(&mut scanned);
        let segment = &ComparedSegment::new(&scanned);
        let values = &ValuesUpdate::for_all(job, &mut prepared, &scanned);
        let baselines: Vec<_> = prepared.iter().map(Baseline::new).collect();
        let merged = scanned.merge(job.corpus.key.name.as_str(), job.ordinal, prepared);
        let index = &index;
        let writes =
            merged.into_iter().zip(baselines).enumerate().map(|(position, ((target, merged), baseline))| async move {
                let verdict = match merged {
                    Ok(merged) => {
                        let merged = index.report(position, merged);
                        let values = values[position].as_ref();
                        Box::pin(self.compare_and_write(job, &target, segment, baseline, values, merged)).await
                    }
                    Err(verdict) => verdict,
                };
                (target, verdict)
            });
        let writes: Vec<_> = writes.collect();
        let writes_hashes = hashes.as_ref().is_some_and(has_any_hash);
        let (hashes_written, identified, is_indexed, mut verdicts) = tokio::join!(
            self.write_hashes(job, hashes),
            Box::pin(write_identities(job, identities)),
            self.write_scanned_index(job, signatures),
            stream::iter(writes).buffered(CONCURRENT_TARGETS).collect::<Vec<_>>(),
        );
        let written = hashes_written.and(identified);
        for (_, verdict) in &mut verdicts {
            match (&written, verdict) {
                (Err(failure), verdict) => verdict.clone_from(failure),
                (Ok(identified), Verdict::Done(done)) => {
                    done.identity_level = identified.map(|it| it.level.0);
                    done.identities_unchanged = !writes_hashes && !identified.is_some_and(|it| it.is_changed);
                    done.member_counts = identified.map(|it| it.members);
                    if is_indexed {
                        report_written(done);
                    }
                }
                (Ok(_), Verdict::Failed(_) | Verdict::Hindered(_)) => {}
            }
        }
        verdicts
    }

    /// Writes the segment's file hashes. Listings rely on them to tell whether a file with a new ctime really has new
    /// content.
    async fn write_hashes(&self, job: &ScanJob, hashes: Option<Hashes>) -> Result<(), Verdict> {
        let Some(hashes) = hashes.filter(has_any_hash) else { return Ok(()) };
        let put = self.inputs.store().put(&keys::hashes(&job.segment.manifest), hashes.encode()).await;
        put.map_err(|error| transient_failure(job, "failed to write the segment's hashes", &error))
    }

    /// Relates one ruleset's findings to those of their files' earlier entries, and then writes them.
    async fn compare_and_write(
        &self,
        job: &ScanJob,
        target: &Target,
        segment: &ComparedSegment,
        baseline: Option<Baseline>,
        values: Option<&ValuesUpdate>,
        mut merged: Merged,
    ) -> Verdict {
        let inherited = match Box::pin(self.inherit_findings(job, target, &mut merged.rows)).await {
            Ok(files) => files,
            Err(error) => {
                return transient_failure(job, "failed to load the earlier findings of the segment's files", &error);
            }
        };
        if let Some(baseline) = baseline
            && let Err(error) =
                Box::pin(self.compare_versions(job, target, segment, &baseline, inherited, &mut merged)).await
        {
            return error.verdict(job);
        }
        let Some(values) = values else { return self.write_output(job, target, merged).await };
        merged.done.values = Some(values.report(&merged.rows));
        let (recorded, verdict) =
            tokio::join!(values.write(self.inputs.store(), job, target), self.write_output(job, target, merged));
        recorded.err().unwrap_or(verdict)
    }

    /// Writes one ruleset's findings and rule failures unless they are unchanged, and returns the verdict to report to
    /// the leader.
    pub(super) async fn write_output(&self, job: &ScanJob, target: &Target, merged: Merged) -> Verdict {
        let Merged { rows, rule_failures, done } = merged;
        if done.unchanged {
            return Verdict::Done(done);
        }
        let (failures, findings) =
            tokio::join!(self.put_rule_failures(job, target, &rule_failures), self.put_findings(job, target, rows));
        failures.and(findings).err().unwrap_or(Verdict::Done(done))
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

fn has_any_hash(hashes: &Hashes) -> bool {
    hashes.0.iter().any(Option::is_some)
}

/// Adds a scan's results to the segment's identities, and returns the level to report.
async fn write_identities(job: &ScanJob, update: Option<IdentityUpdate>) -> Result<Option<Identified>, Verdict> {
    let Some(update) = update else { return Ok(None) };
    match update.write().await {
        Ok(identified) => Ok(Some(identified)),
        Err(error) => Err(transient_failure(job, "failed to write the segment's identities", &error)),
    }
}
