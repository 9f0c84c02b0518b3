//! Runs a scan job: one leased segment, from assignment to result.
//!
//! ```text
//!  prepare: manifest, hashes, identities, rules, and prior findings under their rules' new names
//!     └──► scan: passes ──► content index and stored hashes ──► cached results ──► pool ──► results and lookups
//!             └──► merge with prior findings ──► compare with earlier versions ──► output to object storage ──► verdicts
//! ```
//!
//! Files are hashed and looked up before the scan only if a rule uses the enrichment variables. A check of dataset
//! values then adds the files whose values have changed to the scan.
//!
//! All inputs are read concurrently, and all output is written concurrently, to save round trips to the storage.
//!
//! Output is written to storage before the verdict is reported, and takes effect when the verdict is committed.

#![expect(clippy::result_large_err, reason = "a job returns a verdict as an error at most once for each ruleset")]

mod analysis;
pub mod answers;
mod bucket_reads;
mod cache;
mod changes;
mod containers;
mod disabled;
mod disk_cache;
mod enrich;
mod estimate;
mod exceptions;
pub mod false_negatives;
mod identities;
pub(crate) mod index;
mod inputs;
mod lifecycle;
mod lineage;
pub mod lookups;
mod lost;
pub mod merge;
pub(crate) mod new_encoding;
mod on_demand;
mod output;
mod predecessors;
mod prepare;
mod reasons;
mod request;
mod reservation;
mod reuse;
mod rounds;
mod rule_test;
mod scan;
mod search;
mod stolen;
mod unmatchable;
mod unsettled;
mod values;
pub mod variables;
mod verdict;
mod versions;

pub use answers::CorpusDatasets;
pub use disk_cache::RulesetDiskCache;
pub use inputs::{Error as InputError, Inputs, RulesetCache};
pub use on_demand::OnDemandFile;
pub use request::{Corpus, ScanJob, Target};

use std::{pin::pin, sync::Arc};

use download::Usage;
use enrichment::Datasets;
use protocol::{
    client::LeaderClient,
    v1::{self, ruleset_result::Verdict},
};
use tokio_util::sync::CancellationToken;

use crate::{
    metrics::Metrics,
    origin::Buckets,
    passwords::CurrentPasswords,
    pool::{self, Meter, TaskOwner},
    stopwatch::Stopwatch,
};
use lookups::LookupResults;
use output::Unwritten;
use prepare::{LoadedSegment, PreparedTarget, false_negative_count};
use reservation::NeedsBudget;
use scan::{ScanError, plan_passes};
use verdict::{limit_report, ruleset_result, transient_failure};

/// Runs scan jobs.
#[derive(Debug)]
pub struct Runner {
    pub inputs: Inputs,
    pub pool: pool::Handle,
    pub leader: Arc<LeaderClient>,
    pub datasets: Arc<Datasets>,
    pub buckets: Arc<Buckets>,
    pub passwords: CurrentPasswords,
    pub metrics: Metrics,
    pub false_negatives: false_negatives::Cache,
}

/// The reason why the scan steps of a job produced nothing to write.
enum Stop {
    Cancelled,
    /// The verdict to report for every ruleset.
    Failed(Box<Verdict>),
    NeedsBudget,
}

impl From<Verdict> for Stop {
    fn from(verdict: Verdict) -> Self {
        Self::Failed(Box::new(verdict))
    }
}

/// One attempt at a job.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    meter: &'a Meter,
    cancel: &'a CancellationToken,
    /// Whether a short scan may start without a findings budget, and a scan may return its budget before its hashes.
    may_defer_budget: bool,
    /// The downloads of the abandoned attempts.
    earlier_reads: &'a Usage,
}

impl Runner {
    /// Scans the segment and writes its findings.
    ///
    /// Returns one result per ruleset, as far as they fit in one report, or no results if the job was cancelled.
    /// Failures are reported within those results.
    pub async fn run(&self, job: &ScanJob, meter: &Meter, cancel: &CancellationToken) -> Vec<v1::RulesetResult> {
        let earlier_reads = Usage::default();
        let mut attempt = Attempt { meter, cancel, may_defer_budget: true, earlier_reads: &earlier_reads };
        loop {
            match Box::pin(self.try_run(job, attempt)).await {
                Ok(results) => return results,
                Err(NeedsBudget) => attempt.may_defer_budget = false,
            }
        }
    }

    async fn try_run(&self, job: &ScanJob, attempt: Attempt<'_>) -> Result<Vec<v1::RulesetResult>, NeedsBudget> {
        let mut stopwatch = Stopwatch::start();
        let store = self.inputs.store();
        let refresh_marker = async {
            // Most scans of an indexed segment write nothing, and so need no marker.
            if job.index_format == 0 {
                store.refresh_marker().await;
            }
        };
        let ((), segment, loaded, known) = tokio::join!(
            Box::pin(refresh_marker),
            Box::pin(self.load_segment(job)),
            Box::pin(self.inputs.targets(job)),
            Box::pin(self.false_negatives.load(store, &job.results_epoch)),
        );
        stopwatch.finish("load inputs");
        let segment = match segment {
            Ok(segment) => segment,
            Err(Verdict::Done(all_gone)) => return Ok(Box::pin(self.keep_all_findings(job, all_gone)).await),
            Err(verdict) => {
                return Ok(job.targets.iter().map(|target| ruleset_result(target, verdict.clone())).collect());
            }
        };
        attempt.meter.set_members(segment.identities.members());
        let source = segment.files.source.clone();
        let (prepared, mut results) = Box::pin(self.prepare_targets(job, loaded, &segment)).await;
        stopwatch.finish("prepare rulesets");
        let look_up = Box::pin(self.look_up_segment(job, &segment, &prepared));
        let Some(lookups) = attempt.cancel.run_until_cancelled(look_up).await else { return Ok(Vec::new()) };
        let prepared = Box::pin(self.plan_checks(job, &segment.files, &lookups, prepared, &mut results)).await;
        stopwatch.finish("look up stored hashes");
        let known = known.as_deref();
        let scan = self.scan_segment(job, (segment, lookups), &prepared, known, attempt);
        let mut unwritten = match Box::pin(scan).await {
            Ok(unwritten) => unwritten,
            Err(Stop::Cancelled) => return Ok(Vec::new()),
            Err(Stop::NeedsBudget) => {
                if let Some(usage) = source.usage() {
                    attempt.earlier_reads.add(usage.requests(), usage.bytes());
                }
                return Err(NeedsBudget);
            }
            Err(Stop::Failed(verdict)) => {
                results
                    .extend(prepared.iter().map(|prepared| ruleset_result(&prepared.target, Verdict::clone(&verdict))));
                return Ok(results);
            }
        };
        let manifest = Arc::clone(&unwritten.scanned.files.manifest);
        let _memory = std::mem::take(&mut unwritten.scanned.memory); // held until the output is written
        let mut stopwatch = Stopwatch::start();
        let verdicts = Box::pin(self.write_all(job, prepared, unwritten)).await;
        stopwatch.finish("write output");
        results.extend(verdicts.into_iter().map(|(target, verdict)| ruleset_result(&target, verdict)));
        limit_report(&mut results);
        bucket_reads::charge(&source, attempt.earlier_reads, &mut results);
        reasons::report_hung_files(&manifest, &mut results);
        Ok(results)
    }

    /// Runs the scan steps that all rulesets of the job share.
    ///
    /// `known` is the list of prefilter false negatives at the start of the job, if it could be read.
    async fn scan_segment(
        &self,
        job: &ScanJob,
        (LoadedSegment { mut files, identities }, lookups): (LoadedSegment, LookupResults),
        prepared: &[PreparedTarget],
        known: Option<&false_negatives::KnownUnits>,
        Attempt { meter, cancel, may_defer_budget, .. }: Attempt<'_>,
    ) -> Result<Unwritten, Stop> {
        let mut stopwatch = Stopwatch::start();
        let sync_failed = |error| transient_failure(job, "failed to synchronize prefilter false negatives", &error);
        self.apply_false_negatives(known, prepared).await.map_err(sync_failed)?;
        let (false_negatives_before, stored_hashes) = (false_negative_count(prepared), files.hashes.clone());

        let mut passes = plan_passes(&files, prepared);
        // The index and the stored members may predate an object's `Content-Encoding`, which only a download shows.
        let may_skip = !(job.is_full_rescan && files.decodes_objects());
        let mut index = Box::pin(self.plan_index(job, &files, &identities.known, prepared, &lookups.unlisted())).await;
        if !may_skip {
            index.exclude_nothing();
        }
        let unread = index.restrict(&mut passes, job.lease);
        files.index_percent = index.percent_to_build();
        files.reindexed = index.reindexed();
        files.copies_changed = true;
        identities.request(job, prepared, &mut files);
        if may_skip {
            self.skip_unmatchable(&files, prepared, &mut passes).await;
        }
        files.reuse = self.plan_reuse(job, &files, &identities.known, prepared, &passes);
        stopwatch.finish("plan scan");

        // Omit the lease to disable work stealing while building an index. Relaying signatures through the leader pays
        // only for a large segment.
        let lease = (files.index_percent.is_none() || job.segment.is_large()).then_some(job.lease);
        let owner =
            TaskOwner { tenant: job.corpus.key.tenant.clone(), meter: meter.clone(), lease, job: Some(job.lease) };
        let reserve = self.reserve_findings(job, &files, &passes, may_defer_budget, meter);
        let mut reservation = cancel.run_until_cancelled(reserve).await.ok_or(Stop::Cancelled)?;
        let mut scan = pin!(self.scan_passes(owner, files, passes, prepared, lookups, cancel));
        let scanned = tokio::select! {
            biased;
            scanned = &mut scan => scanned,
            () = meter.scans_ended(), if may_defer_budget => {
                reservation.return_budget();
                scan.await
            }
        };
        let mut scanned = match scanned {
            Ok(scanned) => scanned,
            Err(ScanError::Cancelled) => return Err(Stop::Cancelled),
            Err(ScanError::Transient(reason)) => return Err(Verdict::Hindered(reason).into()),
        };
        stopwatch.finish("scan files");
        if scanned.result.is_small() {
            // The next job can scan while this one writes.
            drop(reservation);
        } else {
            let budget = reservation.for_large_findings(self.pool.memory());
            scanned.memory.extend(budget.map_err(|NeedsBudget| Stop::NeedsBudget)?);
        }

        scanned.superseded = changes::superseded(stored_hashes.as_ref(), &scanned.result);
        if job.corpus.is_gated {
            scanned.superseded.extend(versions::replaced(&identities.known, &scanned));
        } else if scanned.files.decodes_objects() {
            let affected =
                new_encoding::affected(&scanned.files, stored_hashes.as_ref(), &identities.known, job.is_full_rescan);
            scanned.superseded.extend(affected);
        }
        Box::pin(unsettled::record_reasons(&scanned, prepared)).await;
        scanned.excluded_archives = index.excluded_archives(&scanned.files, &identities.known);
        // The leader requests identities only once every member reads log format 12.
        scanned.follows_moves = !job.corpus.identity_level.is_none();
        scanned.result.signatures.retain(|file, _| !scanned.superseded.contains(file));
        let checked = Box::pin(self.check_index(job, &index, prepared, &scanned)).await;
        if false_negative_count(prepared) > false_negatives_before {
            self.sync_false_negatives(prepared).await.map_err(sync_failed)?;
        }
        checked?;
        let checked = Box::pin(self.check_encodings(job, &mut index, &mut scanned)).await;
        checked.map_err(|error| transient_failure(job, "failed to check the content index", &error))?;
        self.record_metrics(&scanned);
        self.metrics.record_index_excluded(unread as u64);
        let hashes = Box::pin(self.hashes_to_store(job, stored_hashes.as_ref(), &scanned)).await?;
        Box::pin(self.enrich_findings(&mut scanned)).await;
        let identities = self.identities_to_store(job, identities, stored_hashes.as_ref(), &hashes, &mut scanned);
        let identities = Box::pin(identities).await?;
        let hashes = (stored_hashes.as_ref() != Some(&hashes)).then_some(hashes);
        stopwatch.finish("check results");
        Ok(Unwritten { scanned, index, hashes, identities })
    }
}
