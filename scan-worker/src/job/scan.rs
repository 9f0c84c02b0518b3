//! The scan step of a job: runs a segment's files through the pool, with dataset lookups before and after.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::Hashes;
use protocol::v1::ruleset_result::Verdict;
use tokio_util::sync::CancellationToken;
use tracing::error;
use types::{ArchiveReport, ContentHashes, Digest, FileOrdinal, SegmentOrdinal};

use super::{
    CorpusDatasets, Runner, Target,
    lookups::{LookupResults, distinct},
    merge::{Merged, SegmentContext, merge},
    prepare::PreparedTarget,
    rounds::{CancelOnDrop, PoolScan},
};
use crate::{
    metrics::Outcome,
    pool::{
        FileOutcome, FileResult, FindingsBudget, MemoryPermit, SegmentFiles, Task, TaskOwner, TaskResult,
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
    pub(super) files: SegmentFiles,
    passes: Vec<Pass>,
    pub(super) result: TaskResult,
    pub(super) lookups: LookupResults,
    /// The stored hashes, plus those that this scan computed.
    pub(super) hashes: Hashes,
    /// See [`super::changes::superseded`].
    pub(super) superseded: BTreeSet<FileOrdinal>,
    /// See [`SegmentContext::excluded_archives`].
    pub(super) excluded_archives: BTreeMap<FileOrdinal, ArchiveReport>,
    /// See [`SegmentContext::follows_moves`].
    pub(super) follows_moves: bool,
    /// The memory that a scan of more than 256 MiB has reserved, and that for many findings.
    pub(super) memory: Vec<MemoryPermit>,
}

impl Runner {
    /// Scans the files that the job's rulesets need. Each file is read once for all rulesets.
    pub(super) async fn scan_files(
        &self,
        owner: TaskOwner,
        files: SegmentFiles,
        prepared: &[PreparedTarget],
        datasets: CorpusDatasets,
        cancel: &CancellationToken,
    ) -> Result<ScannedSegment, ScanError> {
        let passes = plan_passes(&files, prepared);
        self.scan_passes(owner, files, passes, prepared, LookupResults::new(datasets), cancel).await
    }

    /// Scans the files listed in `passes`. When results are merged later, all other files count as having no new
    /// findings.
    pub(super) async fn scan_passes(
        &self,
        owner: TaskOwner,
        mut files: SegmentFiles,
        passes: Vec<Pass>,
        prepared: &[PreparedTarget],
        mut lookups: LookupResults,
        cancel: &CancellationToken,
    ) -> Result<ScannedSegment, ScanError> {
        let mut uses_enrichment = false;
        for PreparedTarget { prior, .. } in prepared.iter().filter(|prepared| prepared.uses_enrichment()) {
            prior.rows.iter().for_each(|row| lookups.watch(row));
            // After the last dataset is removed, the rounds still show which of its findings have ended.
            uses_enrichment |=
                !lookups.datasets.names.is_empty() || prior.rows.iter().any(|row| !row.enrichment.is_empty());
        }
        let mut pending: BTreeSet<_> = passes.iter().flat_map(|pass| pass.files.iter().copied()).collect();
        let mut result = TaskResult::new(findings_budget(files.scale(), prepared));
        // Adding archives to a content index rewrites all of it.
        let scale = if files.reindexed.is_empty() { files.scale_of(pending.iter().copied()) } else { files.scale() };
        let mut scan = PoolScan {
            pool: &self.pool,
            owner: &owner,
            passes: &passes,
            prepared,
            scale,
            memory: None,
            is_last_run: false,
        };
        while !pending.is_empty() {
            let batch = if uses_enrichment {
                self.enrich_round(&owner, &mut files, &pending, &mut lookups, cancel).await?
            } else {
                std::mem::take(&mut pending)
            };
            pending.retain(|file| !batch.contains(file));
            scan.is_last_run = pending.is_empty();
            let scanned = cancel.run_until_cancelled(Box::pin(scan.run(&mut files, batch, result))).await;
            result = scanned.ok_or(ScanError::Cancelled)??;
            lookups.retain_members(&members_with_hits(&result));
        }
        // Updating the identities would otherwise copy them.
        lookups.stored = Arc::default();
        let memory = Vec::from_iter(scan.memory);
        let mut hashes = files.hashes.clone().unwrap_or_else(|| Hashes::unknown(files.manifest.files.len()));
        collect_hashes(&mut hashes, &result);
        Ok(ScannedSegment {
            files,
            passes,
            result,
            lookups,
            hashes,
            superseded: BTreeSet::new(),
            excluded_archives: BTreeMap::new(),
            follows_moves: false,
            memory,
        })
    }

    /// Runs dataset lookups for the files and archive members that have findings. Skips any that were looked up before
    /// the scan.
    pub(super) async fn enrich_findings(&self, scanned: &mut ScannedSegment) {
        let ScannedSegment { result, lookups, hashes, .. } = scanned;
        if lookups.datasets.names.is_empty() {
            return;
        }
        let (files, members) = matched_hashes(result, hashes);
        lookups.look_up_matches(&self.datasets, files, members).await;
    }

    /// Submits `task` to the pool and waits for it. Returns `None` if the job was cancelled.
    pub(super) async fn run_task(
        &self,
        task: Arc<Task>,
        scanned: tokio::sync::oneshot::Receiver<TaskResult>,
        cancel: &CancellationToken,
    ) -> Option<TaskResult> {
        let _cancel_on_drop = CancelOnDrop::new(&self.pool, &task);
        self.pool.submit(task);
        cancel.run_until_cancelled(scanned).await?.ok()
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
        let mut counts: BTreeMap<Outcome, u64> = BTreeMap::new();
        outcomes.into_values().for_each(|outcome| *counts.entry(outcome).or_default() += 1);
        counts.into_iter().for_each(|(outcome, files)| self.metrics.record_files(outcome, files));
        self.metrics.record_reused(scanned.result.reused.len() as u64);
        scanned.archive_reports().values().for_each(|report| self.metrics.record_archive(report));
    }
}

impl ScannedSegment {
    /// Returns a report for each file that was opened as an archive. The report combines the problems from every scan
    /// of the file, across all rulesets.
    pub(super) fn archive_reports(&self) -> BTreeMap<FileOrdinal, ArchiveReport> {
        let mut reports = BTreeMap::<_, ArchiveReport>::new();
        for FileResult { file, pass_targets, outcome } in &self.result.results {
            let FileOutcome::Scanned { archive: Some(archive), .. } = outcome else { continue };
            if archive.report.is_opaque_file() {
                continue;
            }
            let report = reports.entry(*file).or_default();
            report.members = report.members.max(archive.report.members);
            report.expanded_bytes = report.expanded_bytes.max(archive.report.expanded_bytes);
            let problems = (0..pass_targets.len()).flat_map(|part| archive.report_for(part).problems);
            problems.for_each(|unopened| report.add(unopened));
        }
        reports
    }

    /// Merges the scan results with each ruleset's earlier findings. For a ruleset that fails, returns an `Err` with
    /// the verdict to report to the leader.
    pub(super) fn merge(
        mut self,
        corpus: &str,
        ordinal: SegmentOrdinal,
        prepared: Vec<PreparedTarget>,
    ) -> Vec<(Target, Result<Merged, Verdict>)> {
        let copies = std::mem::take(&mut self.result.copies);
        let starved = std::mem::take(&mut self.result.starved);
        let segment = SegmentContext {
            corpus,
            ordinal,
            manifest: &self.files.manifest,
            hashes: &self.hashes,
            gone: &self.files.gone,
            superseded: &self.superseded,
            excluded_archives: &self.excluded_archives,
            copies: &copies,
            starved: &starved,
            source: &self.files.source,
            lookups: &self.lookups,
            unpack: self.files.unpack_settings(),
            follows_moves: self.follows_moves,
            now: crate::leader::cluster_time(),
        };
        let reused_files = self.result.reused.difference(&self.superseded).count();
        let reused_files = u32::try_from(reused_files).expect("a segment's file count fits in u32");
        let merge_one = |prepared: PreparedTarget| {
            let (index, target) = (prepared.index, prepared.target.clone());
            let mut merged = merge_target(&segment, prepared, &self.passes, &mut self.result);
            if let Ok(merged) = &mut merged
                && self.files.reuse.as_ref().is_some_and(|reuse| reuse.covers(index))
            {
                merged.done.reused_files = reused_files;
            }
            (target, merged)
        };
        prepared.into_iter().map(merge_one).collect()
    }
}

/// Groups the files to be scanned into passes. All files in a pass are scanned with the same rules.
pub(super) fn plan_passes(files: &SegmentFiles, prepared: &[PreparedTarget]) -> Vec<Pass> {
    let file_count = u32::try_from(files.manifest.files.len()).expect("a segment's file count fits in u32");
    passes(file_count, &prepared.iter().map(PreparedTarget::work).collect::<Vec<_>>())
}

/// Returns the memory budget that is left for new findings, after allowing for the earlier findings that incremental
/// scans may reuse. Those of disabled rules do not count.
fn findings_budget(scale: usize, prepared: &[PreparedTarget]) -> FindingsBudget {
    // A full scan reuses only the timestamps of the earlier findings.
    let incremental = prepared.iter().filter(|prepared| prepared.target.from.is_some());
    FindingsBudget::after_reused(
        scale,
        incremental.flat_map(|PreparedTarget { target, prior, .. }| {
            prior.rows.iter().filter(|row| !target.excepted.contains(&FileOrdinal(row.file)) && !target.disables(row))
        }),
    )
}

fn merge_target(
    segment: &SegmentContext<'_>,
    prepared: PreparedTarget,
    passes: &[Pass],
    scanned: &mut TaskResult,
) -> Result<Merged, Verdict> {
    let PreparedTarget { index, target, parts, prior, values } = prepared;
    if scanned.over_budget.contains(&index) {
        return Err(Verdict::Hindered(
            "the findings of the job's rulesets together exceed the worker's limit".to_owned(),
        ));
    }
    if let Some(reason) = scanned.failed.get(&index) {
        return Err(Verdict::Failed(reason.clone()));
    }
    let is_withdrawn = |file: FileOrdinal| values.as_ref().is_some_and(|values| values.is_withdrawn(file));
    let planned: BTreeSet<FileOrdinal> = passes
        .iter()
        .filter(|pass| pass.pass_targets.iter().any(|pass_target| pass_target.target == index))
        .flat_map(|pass| pass.files.iter().copied())
        .filter(|file| !is_withdrawn(*file))
        .collect();
    // Other rulesets may still need these results.
    let mut withdrawn: Vec<_> = scanned.results.extract_if(.., |result| is_withdrawn(result.file)).collect();
    let merged = merge(segment, index, &target, &parts, &planned, prior, &mut scanned.results);
    scanned.results.append(&mut withdrawn);
    merged.map_err(|missing| {
        error!(%missing, "a scan ended early; this is a bug");
        Verdict::Hindered(missing.to_string())
    })
}

/// Returns the known hashes of the files that matched a rule themselves, and those of the members that did.
fn matched_hashes(scanned: &TaskResult, known: &Hashes) -> (Vec<(FileOrdinal, ContentHashes)>, Vec<ContentHashes>) {
    let matched = members_with_hits(scanned);
    let mut files = BTreeMap::new();
    let mut members: Vec<_> = matched.iter().copied().map(ContentHashes::new).collect();
    for FileResult { file, outcome, .. } in &scanned.results {
        let FileOutcome::Scanned { hashes, hits, archive, .. } = outcome else { continue };
        if hits.iter().any(|hit| hit.member.is_none()) {
            files.extend(hashes.or(known.get(*file).map(ContentHashes::new)).map(|hashes| (*file, hashes)));
        }
        let listed = archive.iter().flat_map(|archive| &archive.members).map(|member| member.hashes);
        members.extend(listed.filter(|hashes| matched.contains(&hashes.sha256)));
    }
    (files.into_iter().collect(), distinct(members))
}

fn members_with_hits(scanned: &TaskResult) -> BTreeSet<Digest> {
    scanned.hits().filter_map(|(_, hit)| Some(hit.member.as_ref()?.sha256)).collect()
}

pub(super) fn collect_hashes(hashes: &mut Hashes, scanned: &TaskResult) {
    for file_result in &scanned.results {
        if let FileOutcome::Scanned { hashes: Some(computed), .. } = &file_result.outcome {
            hashes.set(file_result.file, computed.sha256);
        }
    }
}
