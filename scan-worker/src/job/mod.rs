//! Runs a scan job: one leased segment, from assignment to result.
//!
//! ```text
//!  Grant ──► Inputs: manifest, hashes, programs, prior findings ──► plan: passes ──► pool: results
//!                │                            prior findings ──► merge ◄─────────────────┘
//!                └──► pool: hashes ──► facts ──────────────────────┤
//!                     findings and hashes to storage, then the verdicts ◄──┘
//! ```
//!
//! Files are hashed and looked up before the scan only if a rule uses the enrichment variables.
//!
//! Output is written to storage before the verdict is reported, and takes effect when the verdict is committed.

mod cache;
mod disk_cache;
pub mod false_negatives;
mod inputs;
pub mod lookups;
mod lost;
pub mod merge;
mod on_demand;
mod reasons;
mod request;
mod stolen;
pub mod variables;

pub use disk_cache::RulesetDiskCache;
pub use inputs::{Error as InputError, Inputs};
pub use on_demand::OnDemandFile;
pub use request::{Corpus, ScanJob, Target};

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::{Hashes, Manifest};
use enrichment::Datasets;
use findings::{Finding, RuleFailureRecord};
use protocol::{
    client::LeaderClient,
    v1::{self, ruleset_result::Verdict},
};
use store::keys;
use telemetry::chain;
use tokio::{task::spawn_blocking, time::Instant};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};
use types::FileOrdinal;

use crate::{
    metrics::{Metrics, Outcome},
    origin::{Buckets, Origin, unmounted},
    pool::{
        self, FileOutcome, FindingsBudget, Meter, SegmentFiles, TargetParts, Task, TaskOwner, TaskResult,
        plan::{Pass, TargetWork, passes},
    },
};
use lookups::LookupResults;
use merge::{Merged, Prior, SegmentContext, merge};

/// Runs scan jobs.
#[derive(Debug)]
pub struct Runner {
    pub inputs: Inputs,
    pub pool: pool::Handle,
    pub leader: Arc<LeaderClient>,
    pub datasets: Arc<Datasets>,
    pub buckets: Arc<Buckets>,
    pub metrics: Metrics,
}

/// A target with its loaded inputs.
struct PreparedTarget {
    index: usize,
    target: Target,
    parts: TargetParts,
    prior: Prior,
}

impl Runner {
    /// Scans the segment and writes its findings. Returns one result per target; failures are reported as verdicts.
    pub async fn run(&self, job: &ScanJob, meter: &Meter, cancel: &CancellationToken) -> Vec<v1::RulesetResult> {
        let inputs = async {
            let (manifest, source) = self.open_segment(job).await?;
            let hashes = self.inputs.hashes(job).await;
            Ok::<_, Verdict>((
                manifest,
                hashes.map_err(|error| input_failure(job, "the segment cannot be had", &error))?,
                source,
            ))
        };
        let (manifest, hashes, source) = match inputs.await {
            Ok(segment) => segment,
            Err(verdict) => return job.targets.iter().map(|target| ruleset_result(target, verdict.clone())).collect(),
        };
        let mut results = Vec::new();
        let mut prepared = Vec::new();
        for target in &job.targets {
            match self.prepare(job, target, hashes.is_some()).await {
                Ok((target, parts, prior)) => {
                    prepared.push(PreparedTarget { index: prepared.len(), target, parts, prior })
                }
                Err(verdict) => results.push(ruleset_result(target, verdict)),
            }
        }
        let hinder = |verdict: Verdict, prepared: &[PreparedTarget], mut results: Vec<_>| {
            results.extend(prepared.iter().map(|prepared| ruleset_result(&prepared.target, verdict.clone())));
            results
        };
        let not_shared = |error| transient_failure(job, "a wrong proof may hide findings", &error);
        if let Err(error) = self.sync_false_negatives(&prepared).await {
            return hinder(not_shared(error), &prepared, results);
        }
        let false_negative_count = || prepared.iter().map(PreparedTarget::false_negative_count).sum::<usize>();
        let wrong_before = false_negative_count();
        let needs: Vec<_> = prepared.iter().map(PreparedTarget::work).collect();
        let passes = passes(job.segment.files, &needs);
        let stored_hashes = hashes.clone();
        let mut files = SegmentFiles::new(source, Arc::clone(&manifest), hashes, job.corpus.max_file_bytes);
        files.gone.clone_from(&job.gone);
        let uses_enrichment =
            prepared.iter().any(|prepared| prepared.parts.delta.uses_enrichment || prepared.parts.full.uses_enrichment);
        let mut lookups = LookupResults::default();
        let owner = TaskOwner { tenant: job.corpus.key.tenant.clone(), meter: meter.clone(), lease: Some(job.lease) };
        if uses_enrichment && !job.corpus.datasets.is_empty() {
            let wanted: Vec<_> = passes.iter().flat_map(|pass| pass.files.iter().copied()).collect();
            let Some(hashed) = self.hash_files(&owner, files, &wanted, cancel).await else {
                return Vec::new();
            };
            files = hashed;
            if let Some(hashes) = &files.hashes {
                lookups.look_up(&self.datasets, &job.corpus.datasets, hashes, wanted.into_iter()).await;
            }
            files.enrichment = lookups.variables();
        }
        let parts = prepared.iter().map(|prepared| prepared.parts.clone()).collect();
        // A full scan reuses only the timestamps of the earlier findings.
        let carrying = prepared.iter().filter(|prepared| prepared.target.from.is_some());
        let room = FindingsBudget::after_reused(carrying.flat_map(|prepared| &prepared.prior.rows));
        let (task, scanned) = Task::new(owner, files, parts, passes.clone(), room);
        let Some(mut scanned) = self.run_task(Arc::clone(&task), scanned, cancel).await else { return Vec::new() };
        if let Some(reason) = scanned.transient_failure {
            return hinder(Verdict::Hindered(reason), &prepared, results);
        }
        if false_negative_count() > wrong_before
            && let Err(error) = self.sync_false_negatives(&prepared).await
        {
            return hinder(not_shared(error), &prepared, results);
        }
        self.record_metrics(&scanned);
        let mut all_hashes = task.files.hashes.clone().unwrap_or_else(|| Hashes::unknown(manifest.files.len()));
        collect_hashes(&mut all_hashes, &scanned);
        // Listings compare these with files whose change time moved, so a file that is read late needs one too.
        if stored_hashes.as_ref() != Some(&all_hashes)
            && all_hashes.0.iter().any(Option::is_some)
            && let Err(error) = self.put_hashes(job, &all_hashes).await
        {
            return hinder(transient_failure(job, "the files' hashes cannot be written", &error), &prepared, results);
        }
        lookups.look_up(&self.datasets, &job.corpus.datasets, &all_hashes, files_with_hits(&scanned)).await;
        let segment = SegmentContext {
            lookups: &lookups,
            now: findings::now(),
            corpus: job.corpus.key.name.as_str(),
            ordinal: job.ordinal,
            manifest: &manifest,
            hashes: &all_hashes,
            source: &task.files.source,
        };
        let mut merged = Vec::new();
        for prepared in prepared {
            let target = prepared.target.clone();
            match merge_target(&segment, prepared, &passes, &mut scanned) {
                Ok(file_result) => merged.push((target, file_result)),
                Err(verdict) => results.push(ruleset_result(&target, verdict)),
            }
        }
        for (target, Merged { rows, rule_failures, done }) in merged {
            let put = async {
                self.put_rule_failures(job, &target, &rule_failures).await?;
                self.put_findings(job, &target, rows).await
            };
            let verdict = match put.await {
                Ok(()) => Verdict::Done(done),
                Err(verdict) => verdict,
            };
            results.push(ruleset_result(&target, verdict));
        }
        results
    }

    async fn open_segment(&self, job: &ScanJob) -> Result<(Arc<Manifest>, Origin), Verdict> {
        let manifest = match self.inputs.manifest(job).await {
            Ok(manifest) => manifest,
            Err(error) => return Err(self.handle_missing_manifest(job, &error).await),
        };
        let (url, buckets) = (job.corpus.url.clone(), Arc::clone(&self.buckets));
        let approved = job.corpus.approved_url.clone();
        match spawn_blocking(move || buckets.open(&url, approved.as_deref())).await {
            Ok(Ok(source)) => match unmounted::check_root(&job.corpus.mounts, &source).await {
                Ok(()) => Ok((manifest, source)),
                Err(error) => Err(transient_failure(job, "the corpus cannot be opened", &error)),
            },
            Ok(Err(error)) if error.is_permanent() => Err(Verdict::Failed(chain(&error))),
            // An unmounted directory does not mean that its files are gone.
            Ok(Err(error)) => Err(transient_failure(job, "the corpus cannot be opened", &error)),
            Err(error) => Err(transient_failure(job, "the corpus cannot be opened", &error)),
        }
    }

    async fn prepare(
        &self,
        job: &ScanJob,
        target: &Target,
        has_hashes: bool,
    ) -> Result<(Target, TargetParts, Prior), Verdict> {
        if target.key.tenant != job.corpus.key.tenant {
            return Err(Verdict::Failed("the ruleset and the corpus belong to different tenants".to_owned()));
        }
        let mut target = target.clone();
        let (parts, prior) = self.load_target(job, &mut target, has_hashes).await?;
        match parts.delta.failure.get().or(parts.full.failure.get()) {
            Some(failure) => Err(Verdict::Failed(failure.clone())),
            None => Ok((target, parts, prior)),
        }
    }

    /// Synchronizes prefilter false negatives with the cluster. After an error, the scan could miss findings.
    async fn sync_false_negatives(&self, prepared: &[PreparedTarget]) -> Result<(), false_negatives::Error> {
        let parts =
            prepared.iter().flat_map(|PreparedTarget { target, parts: TargetParts { delta, full }, .. }| {
                [delta, full].map(|part| (&target.key, Arc::clone(part)))
            });
        false_negatives::sync(self.inputs.store(), &self.leader, &parts.collect::<Vec<_>>()).await
    }

    /// Computes the missing hashes of the `wanted` files. Files that cannot be hashed are not enriched.
    ///
    /// Hashing runs in the scanners, so that a read that hangs blocks a scanner and not the worker. The scan then reads
    /// the files again, from the page cache if the segment fits there.
    ///
    /// Returns `None` if the job was cancelled.
    async fn hash_files(
        &self,
        owner: &TaskOwner,
        files: SegmentFiles,
        wanted: &[FileOrdinal],
        cancel: &CancellationToken,
    ) -> Option<SegmentFiles> {
        let mut hashes = files.hashes.clone().unwrap_or_else(|| Hashes::unknown(files.manifest.files.len()));
        let missing: Vec<_> = wanted.iter().copied().filter(|file| hashes.get(*file).is_none()).collect();
        if missing.is_empty() {
            return Some(files);
        }
        let pass = Pass { pass_targets: Vec::new(), files: missing };
        let (task, scanned) =
            Task::new(owner.clone(), files.without_hashes(), Vec::new(), vec![pass], FindingsBudget::default());
        let scanned = self.run_task(task, scanned, cancel).await?;
        if let Some(reason) = &scanned.transient_failure {
            info!(reason, "files cannot be hashed before the scan");
        }
        collect_hashes(&mut hashes, &scanned);
        Some(SegmentFiles { hashes: Some(hashes), ..files })
    }

    /// Submits `task` to the pool and waits for it. Returns `None` if the job was cancelled.
    async fn run_task(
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
    fn record_metrics(&self, scanned: &TaskResult) {
        let mut outcomes: BTreeMap<FileOrdinal, Outcome> = BTreeMap::new();
        for file_result in &scanned.results {
            if let FileOutcome::Scanned { bytes, .. } = &file_result.outcome {
                self.metrics.record_scanned_bytes(*bytes);
            }
            let outcome = Outcome::from(&file_result.outcome);
            let worst = outcomes.entry(file_result.file).or_insert(outcome);
            *worst = outcome.max(*worst);
        }
        outcomes.into_values().for_each(|outcome| self.metrics.record_file(outcome));
    }

    async fn put_hashes(&self, job: &ScanJob, hashes: &Hashes) -> Result<(), store::Error> {
        self.inputs.store().put(&keys::hashes(&job.segment.manifest), hashes.encode()).await
    }

    /// Writes the list of failed rules next to the findings.
    async fn put_rule_failures(
        &self,
        job: &ScanJob,
        target: &Target,
        rule_failures: &[RuleFailureRecord],
    ) -> Result<(), Verdict> {
        let Some(RuleFailureRecord { path, rule, reason, .. }) = rule_failures.first() else { return Ok(()) };
        warn!(ruleset = %target.key, gaps = rule_failures.len(), rule, path, reason, "rules have no answer about some files");
        let key = keys::rule_failures(&target.key, target.to.number, &job.corpus.key, job.ordinal, job.lease);
        let put = self.inputs.store().put(&key, RuleFailureRecord::encode(rule_failures).into()).await;
        put.map_err(|error| transient_failure(job, "what has no answer cannot be written", &error))
    }

    async fn put_findings(&self, job: &ScanJob, target: &Target, rows: Vec<Finding>) -> Result<(), Verdict> {
        if rows.is_empty() {
            return Ok(());
        }
        let count = rows.len();
        let bytes = match spawn_blocking(move || findings::encode(&rows)).await {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(error)) => return Err(Verdict::Failed(chain(&error))),
            Err(error) => return Err(transient_failure(job, "findings cannot be encoded", &error)),
        };
        let key = keys::findings(&target.key, target.to.number, &job.corpus.key, job.ordinal, job.lease);
        debug!(key, count, bytes = bytes.len(), "findings written");
        let put = self.inputs.store().put(&key, bytes).await;
        put.map_err(|error| transient_failure(job, "findings cannot be written", &error))?;
        self.metrics.record_findings(count as u64);
        Ok(())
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

impl PreparedTarget {
    fn work(&self) -> TargetWork {
        TargetWork { adds_units: self.parts.delta.adds_units(), excepted: self.target.excepted.clone() }
    }

    fn false_negative_count(&self) -> usize {
        self.parts.delta.units.false_negative_count() + self.parts.full.units.false_negative_count()
    }
}

fn merge_target(
    segment: &SegmentContext<'_>,
    prepared: PreparedTarget,
    passes: &[Pass],
    scanned: &mut TaskResult,
) -> Result<Merged, Verdict> {
    let PreparedTarget { index, target, parts, prior } = prepared;
    if scanned.over_budget.contains(&index) {
        return Err(Verdict::Hindered("there was no room for its findings beside those of other rulesets".to_owned()));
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

fn ruleset_result(target: &Target, verdict: Verdict) -> v1::RulesetResult {
    v1::RulesetResult { ruleset_id: target.id.0, to: target.to.number.0, verdict: Some(verdict) }
}

fn input_failure(job: &ScanJob, context: &str, error: &InputError) -> Verdict {
    if error.is_transient() { transient_failure(job, context, error) } else { Verdict::Failed(chain(error)) }
}

fn transient_failure(job: &ScanJob, context: &str, error: &dyn std::error::Error) -> Verdict {
    let reason = format!("{context}: {}", chain(error));
    error!(lease = %job.lease, corpus = %job.corpus.key, segment = %job.ordinal, reason, "job hindered; it will be tried again");
    Verdict::Hindered(reason)
}
