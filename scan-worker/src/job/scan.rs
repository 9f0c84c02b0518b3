//! The scan step of a job: runs a segment's files through the pool, with dataset lookups before and after.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::Hashes;
use protocol::v1::ruleset_result::Verdict;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};
use types::{FileOrdinal, Name, SegmentOrdinal};

use super::{
    Runner, Target,
    lookups::LookupResults,
    merge::{Merged, SegmentContext, merge},
    prepare::PreparedTarget,
};
use crate::{
    metrics::Outcome,
    pool::{
        self, FileOutcome, FindingsBudget, SegmentFiles, Task, TaskOwner, TaskResult,
        plan::{Pass, passes},
    },
};

/// The reason why a scan produced no results.
pub(super) enum ScanError {
    Cancelled,
    /// The environment failed, so a retry may succeed.
    Transient(String),
}

/// The results of a scan, before they are merged with earlier findings.
pub(super) struct ScannedSegment {
    task: Arc<Task>,
    passes: Vec<Pass>,
    result: TaskResult,
    lookups: LookupResults,
    /// The stored hashes, plus those that this scan computed.
    pub(super) hashes: Hashes,
}

impl Runner {
    /// Scans the files that the targets need, reading each once for all targets.
    pub(super) async fn scan_files(
        &self,
        owner: TaskOwner,
        mut files: SegmentFiles,
        prepared: &[PreparedTarget],
        datasets: &[Name],
        cancel: &CancellationToken,
    ) -> Result<ScannedSegment, ScanError> {
        let file_count = u32::try_from(files.manifest.files.len()).expect("a segment's file count fits in u32");
        let passes = passes(file_count, &prepared.iter().map(PreparedTarget::work).collect::<Vec<_>>());

        let mut lookups = LookupResults::default();
        if !datasets.is_empty() && prepared.iter().any(PreparedTarget::uses_enrichment) {
            let planned: Vec<_> = passes.iter().flat_map(|pass| pass.files.iter().copied()).collect();
            files = self.hash_files(&owner, files, &planned, cancel).await?;
            if let Some(hashes) = &files.hashes {
                lookups.look_up(&self.datasets, datasets, hashes, planned.into_iter()).await;
            }
            files.enrichment = lookups.variables();
        }

        let parts = prepared.iter().map(|prepared| prepared.parts.clone()).collect();
        let (task, result) = Task::new(owner, files, parts, passes.clone(), findings_budget(prepared));
        let result = self.run_task(Arc::clone(&task), result, cancel).await.ok_or(ScanError::Cancelled)?;
        if let Some(reason) = result.transient_failure {
            return Err(ScanError::Transient(reason));
        }
        let mut hashes = task.files.hashes.clone().unwrap_or_else(|| Hashes::unknown(task.files.manifest.files.len()));
        collect_hashes(&mut hashes, &result);
        Ok(ScannedSegment { task, passes, result, lookups, hashes })
    }

    /// Looks up each file that has findings in the datasets, unless the file was already looked up before the scan.
    pub(super) async fn enrich_findings(&self, scanned: &mut ScannedSegment, datasets: &[Name]) {
        scanned.lookups.look_up(&self.datasets, datasets, &scanned.hashes, files_with_hits(&scanned.result)).await;
    }

    /// Computes the missing hashes of the `wanted` files. Files that cannot be hashed are not enriched.
    ///
    /// Hashing runs in the scanners, so that a read that hangs blocks a scanner and not the worker. The scan then reads
    /// the files again, from the page cache if the segment fits there.
    async fn hash_files(
        &self,
        owner: &TaskOwner,
        files: SegmentFiles,
        wanted: &[FileOrdinal],
        cancel: &CancellationToken,
    ) -> Result<SegmentFiles, ScanError> {
        let mut hashes = files.hashes.clone().unwrap_or_else(|| Hashes::unknown(files.manifest.files.len()));
        let missing: Vec<_> = wanted.iter().copied().filter(|file| hashes.get(*file).is_none()).collect();
        if missing.is_empty() {
            return Ok(files);
        }
        let pass = Pass { pass_targets: Vec::new(), files: missing };
        let (task, scanned) =
            Task::new(owner.clone(), files.without_hashes(), Vec::new(), vec![pass], FindingsBudget::default());
        let scanned = self.run_task(task, scanned, cancel).await.ok_or(ScanError::Cancelled)?;
        if let Some(reason) = &scanned.transient_failure {
            info!(reason, "failed to hash files before the scan");
        }
        collect_hashes(&mut hashes, &scanned);
        Ok(SegmentFiles { hashes: Some(hashes), ..files })
    }

    /// Submits `task` to the pool and waits for it. Returns `None` if the job was cancelled.
    pub(super) async fn run_task(
        &self,
        task: Arc<Task>,
        scanned: tokio::sync::oneshot::Receiver<TaskResult>,
        cancel: &CancellationToken,
    ) -> Option<TaskResult> {
        self.pool.submit(Arc::clone(&task));
        let _cancel_on_drop = CancelOnDrop { pool: self.pool.clone(), task, since: Instant::now() };
        tokio::select! {
            scanned = scanned => scanned.ok(),
            () = cancel.cancelled() => None,
        }
    }

    /// Updates the metrics. Each file's outcome is counted once, regardless of the number of rulesets and passes.
    pub(super) fn record_metrics(&self, scanned: &ScannedSegment) {
        let mut outcomes: BTreeMap<FileOrdinal, Outcome> = BTreeMap::new();
        for file_result in &scanned.result.results {
            if let FileOutcome::Scanned { bytes, .. } = &file_result.outcome {
                self.metrics.record_scanned_bytes(*bytes);
            }
            let outcome = Outcome::from(&file_result.outcome);
            let worst = outcomes.entry(file_result.file).or_insert(outcome);
            *worst = outcome.max(*worst);
        }
        outcomes.into_values().for_each(|outcome| self.metrics.record_file(outcome));
    }
}

impl ScannedSegment {
    /// Merges the results with each target's earlier findings. An error is the verdict for that target.
    pub(super) fn merge(
        mut self,
        corpus: &str,
        ordinal: SegmentOrdinal,
        prepared: Vec<PreparedTarget>,
    ) -> Vec<(Target, Result<Merged, Verdict>)> {
        let segment = SegmentContext {
            corpus,
            ordinal,
            manifest: &self.task.files.manifest,
            hashes: &self.hashes,
            source: &self.task.files.source,
            lookups: &self.lookups,
            now: findings::now(),
        };
        let merge_one = |prepared: PreparedTarget| {
            (prepared.target.clone(), merge_target(&segment, prepared, &self.passes, &mut self.result))
        };
        prepared.into_iter().map(merge_one).collect()
    }
}

/// Guard that removes a task from the pool's queue when its job ends.
struct CancelOnDrop {
    pool: pool::Handle,
    task: Arc<Task>,
    since: Instant,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.pool.cancel(&self.task);
        self.task.owner.meter.add_time_in_pool(self.since.elapsed());
    }
}

/// Returns the memory budget for new findings, after deducting the earlier findings that the targets may reuse.
fn findings_budget(prepared: &[PreparedTarget]) -> FindingsBudget {
    // A full scan reuses only the timestamps of the earlier findings.
    let incremental = prepared.iter().filter(|prepared| prepared.target.from.is_some());
    FindingsBudget::after_reused(incremental.flat_map(|prepared| &prepared.prior.rows))
}

fn merge_target(
    segment: &SegmentContext<'_>,
    prepared: PreparedTarget,
    passes: &[Pass],
    scanned: &mut TaskResult,
) -> Result<Merged, Verdict> {
    let PreparedTarget { index, target, parts, prior } = prepared;
    if scanned.over_budget.contains(&index) {
        return Err(Verdict::Hindered(
            "the findings of the job's rulesets together exceed the worker's limit".to_owned(),
        ));
    }
    if let Some(reason) = scanned.failed.get(&index) {
        return Err(Verdict::Failed(reason.clone()));
    }
    let planned: BTreeSet<FileOrdinal> = passes
        .iter()
        .filter(|pass| pass.pass_targets.iter().any(|pass_target| pass_target.target == index))
        .flat_map(|pass| pass.files.iter().copied())
        .collect();
    merge(segment, index, &target, &parts, &planned, prior, &mut scanned.results).map_err(|missing| {
        error!(%missing, "a scan ended early; this is a bug");
        Verdict::Hindered(missing.to_string())
    })
}

/// Returns the files that have at least one hit.
fn files_with_hits(scanned: &TaskResult) -> impl Iterator<Item = FileOrdinal> {
    let found = scanned
        .results
        .iter()
        .filter(|file_result| matches!(&file_result.outcome, FileOutcome::Scanned { hits, .. } if !hits.is_empty()));
    found.map(|file_result| file_result.file).collect::<BTreeSet<_>>().into_iter()
}

fn collect_hashes(hashes: &mut Hashes, scanned: &TaskResult) {
    for file_result in &scanned.results {
        if let FileOutcome::Scanned { sha256: Some(sha256), .. } = &file_result.outcome {
            hashes.set(file_result.file, *sha256);
        }
    }
}
