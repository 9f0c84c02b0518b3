//! Spot-checks the content index and the stored hashes for false negatives. Each job scans a few files that they
//! excluded, and a finding in one of them proves the exclusion wrong.

use std::collections::BTreeSet;

use content_index::FORMAT;
use protocol::v1::ruleset_result::Verdict;
use store::keys;
use telemetry::chain;
use tracing::{error, warn};
use types::FileOrdinal;

use super::IndexPlan;
use crate::{
    job::{Runner, ScanJob, prepare::PreparedTarget, scan::ScannedSegment},
    pool::{FileOutcome, FileResult},
};

impl Runner {
    /// Fails the job if an excluded file has a finding, because other files may have been wrongly excluded too.
    ///
    /// So that the retry is correct, also disables the prefilter for the rule unit that matched. If the content index
    /// excluded the file, deletes the index for the next scan to rebuild. The caller must then share the false negative
    /// with the cluster.
    ///
    /// An excluded archive whose number of members differs from the index's also fails the job and deletes the index.
    ///
    /// The identities are kept, because their first-seen times cannot be rebuilt. They exclude nothing for that unit.
    pub(in crate::job) async fn check_index(
        &self,
        job: &ScanJob,
        plan: &IndexPlan,
        prepared: &[PreparedTarget],
        scanned: &ScannedSegment,
    ) -> Result<(), Verdict> {
        let misses = self.record_index_misses(plan, prepared, scanned);
        let has_wrong_members = has_wrong_members(plan, scanned);
        if misses.is_empty() && !has_wrong_members {
            return Ok(());
        }
        if (has_wrong_members || misses.iter().any(|(target, file)| plan.index_excludes(*target, *file)))
            && let Err(error) = self.delete_index(job).await
        {
            warn!(segment = %job.ordinal, reason = chain(&error), "failed to delete a content index");
        }
        let file = if misses.is_empty() { "an archive that has other members" } else { "a matching file" };
        Err(Verdict::Hindered(format!("an index excluded {file}; the segment will be scanned again")))
    }

    /// Deletes the segment's content index in all formats, because searches would fall back to an older one.
    pub(super) async fn delete_index(&self, job: &ScanJob) -> Result<(), store::Error> {
        let mut result = Ok(());
        for format in 1..=FORMAT {
            let removed = self.inputs.store().remove(&keys::index(format, &job.segment.manifest)).await;
            result = result.and(removed);
        }
        result
    }

    /// Looks for matches in excluded files, and returns the ruleset's position and the file for each. Disables the
    /// prefilter for each rule unit with such a match.
    fn record_index_misses(
        &self,
        plan: &IndexPlan,
        prepared: &[PreparedTarget],
        scanned: &ScannedSegment,
    ) -> BTreeSet<(usize, FileOrdinal)> {
        let (mut misses, mut disabled) = (BTreeSet::new(), BTreeSet::new());
        for FileResult { file, pass_targets, outcome } in &scanned.result.results {
            let FileOutcome::Scanned { hits, .. } = outcome else { continue };
            for hit in hits {
                let Some(pass_target) = pass_targets.get(hit.part) else { continue };
                let part = prepared[pass_target.target].parts.part(pass_target);
                if plan.can_verify(pass_target.target, *file)
                    && !scanned.superseded.contains(file)
                    // The rule is not at fault if the member was never indexed. See `check_encodings`.
                    && (hit.member.is_none() || !scanned.files.is_encoded(*file))
                    && let Some(unit) = part.owners.get(&hit.namespace, &hit.rule)
                {
                    misses.insert((pass_target.target, *file));
                    if !disabled.insert((pass_target.target, unit)) {
                        continue;
                    }
                    let path = scanned.files.source.path_of(&scanned.files.manifest.files[file.0 as usize]);
                    let by_hash = !plan.index_excludes(pass_target.target, *file);
                    error!(
                        ruleset = part.name, rule = hit.rule, %unit, by_hash, file = %String::from_utf8_lossy(&path),
                        "content index false negative; the rule now runs on every file"
                    );
                    self.metrics.record_false_negative();
                    part.units.disable_prefilter(&BTreeSet::from([unit]));
                }
            }
        }
        misses
    }
}

/// Returns whether the scan unpacked an excluded archive completely, and found other members than the index has.
fn has_wrong_members(plan: &IndexPlan, scanned: &ScannedSegment) -> bool {
    scanned.result.results.iter().any(|FileResult { file, outcome, .. }| {
        let (FileOutcome::Scanned { archive, .. }, Some(indexed)) = (outcome, plan.archives.get(file)) else {
            return false;
        };
        let differs =
            archive.as_ref().is_none_or(|it| it.report.problems.is_empty() && it.report.members != indexed.members);
        differs && !scanned.superseded.contains(file)
    })
}
