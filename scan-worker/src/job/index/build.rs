//! Writes a segment's content index. The file signatures for the index come either from a normal scan or from a
//! dedicated index job.

use std::collections::{BTreeMap, BTreeSet};

use content_index::{FORMAT, Signature};
use corpus::Hashes;
use protocol::v1::{self, ruleset_result::Verdict};
use store::keys;
use telemetry::chain;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::{FileOrdinal, LeaseId};

use super::{Error, IndexPlan};
use crate::{
    job::{Runner, ScanJob, scan::ScannedSegment},
    pool::{FindingsBudget, Meter, SegmentFiles, Task, TaskOwner, TaskResult, plan::Pass},
};

/// The signatures that a job has built.
pub(in crate::job) enum NewSignatures {
    /// The signatures of a whole index.
    Whole(BTreeMap<FileOrdinal, Signature>),
    /// Signatures that replace those without members in the stored index. `sizes` holds the sizes in the manifest.
    Archives { signatures: BTreeMap<FileOrdinal, Signature>, sizes: Vec<u64> },
}

impl NewSignatures {
    fn new(files: &SegmentFiles, mut signatures: BTreeMap<FileOrdinal, Signature>) -> Self {
        if files.index_percent.is_some() {
            return Self::Whole(signatures);
        }
        signatures.retain(|_, signature| !signature.lacks_members());
        Self::Archives { signatures, sizes: files.sizes() }
    }

    /// Returns whether storing the signatures would change anything.
    fn is_useful(&self) -> bool {
        !matches!(self, Self::Archives { signatures, .. } if signatures.is_empty())
    }
}

impl Runner {
    /// Runs an index job, which builds a segment's content index, backfills its identities, or both. Returns `None` if
    /// the job was cancelled, or an error message if it failed.
    pub async fn run_index(
        &self,
        lease: LeaseId,
        job: v1::IndexJob,
        meter: &Meter,
        cancel: &CancellationToken,
    ) -> Option<Result<v1::IndexDone, String>> {
        Box::pin(self.index_segment(lease, job, meter, cancel)).await.transpose()
    }

    async fn index_segment(
        &self,
        lease: LeaseId,
        v1::IndexJob {
            corpus,
            segment,
            gone,
            findings_keys,
            skip_content_index,
            identity_level,
            predecessors,
            index_format,
            merge: _,
        }: v1::IndexJob,
        meter: &Meter,
        cancel: &CancellationToken,
    ) -> Result<Option<v1::IndexDone>, String> {
        // A leader of release 0.4 sends no format, so try the likely one.
        let index_format = index_format.unwrap_or(if skip_content_index { FORMAT } else { FORMAT - 1 });
        let job =
            v1::ScanJob { corpus, segment, gone, index_format, identity_level, predecessors, ..v1::ScanJob::default() };
        let job = ScanJob::from_wire(lease, job).map_err(|error| chain(&error))?;
        let mut files = self.open_for_indexing(&job).await?;
        let Some(_memory) = cancel.run_until_cancelled(self.pool.memory().reserve(files.scale())).await else {
            return Ok(None);
        };
        let percent = job.corpus.index_percent;
        let writes_index = percent.is_some() && !skip_content_index;
        let backfill = Box::pin(self.plan_backfill(&job, &findings_keys, &mut files)).await?;
        if !writes_index && backfill.is_none() {
            return Err("the segment needs neither a content index nor identities".to_owned());
        }
        let mut to_read: BTreeSet<_> = backfill.iter().flat_map(|backfill| backfill.files.iter().copied()).collect();
        match Box::pin(self.archives_to_index(&job, &files)).await.map_err(|error| chain(&error))? {
            Some(mut archives) => {
                // After a change of the limits, a backfill reads the archives anyway.
                archives.retain(|file| writes_index || to_read.contains(file));
                to_read.extend(&archives);
                files.reindexed = archives.into_iter().filter_map(|file| Some((file, percent?))).collect();
            }
            None if writes_index => {
                files.index_percent = percent;
                to_read.extend(files.ordinals().filter(|file| !files.is_oversized(*file)));
            }
            None => {}
        }
        let to_read = to_read.into_iter().collect();
        let Some(mut result) = self.read_files(&job, files.clone(), to_read, meter, cancel).await? else {
            return Ok(None);
        };
        let mut done = v1::IndexDone { identities_unchanged: true, ..Default::default() };
        let new = NewSignatures::new(&files, std::mem::take(&mut result.signatures));
        if writes_index {
            Box::pin(self.store_signatures(&job, new)).await.map_err(|error| chain(&error))?;
            done.format = FORMAT;
        } else {
            Box::pin(self.write_scanned_index(&job, Some(new).filter(NewSignatures::is_useful))).await;
        }
        if let Some(backfill) = backfill {
            let identified = Box::pin(self.finish_backfill(&job, backfill, &files, &mut result.results)).await?;
            (done.identity_level, done.identities_unchanged) = (Some(identified.level.0), !identified.is_changed);
            done.member_counts = Some(identified.members);
        }
        Ok(Some(done))
    }

    async fn open_for_indexing(&self, job: &ScanJob) -> Result<SegmentFiles, String> {
        let (manifest, source) = self.open_segment(job).await.map_err(|verdict| match verdict {
            Verdict::Failed(reason) | Verdict::Hindered(reason) => reason,
            Verdict::Done(_) => "the segment's manifest is lost, and all its files are gone".to_owned(),
        })?;
        let mut files = SegmentFiles::new(source, manifest, Some(Hashes::default()), job.corpus.max_file_bytes);
        self.enable_archives(&mut files, job.corpus.archives).await;
        Ok(SegmentFiles { gone: job.gone.clone(), ..files })
    }

    /// Runs a pass without rules. Returns `None` if the job was cancelled.
    async fn read_files(
        &self,
        job: &ScanJob,
        files: SegmentFiles,
        to_read: Vec<FileOrdinal>,
        meter: &Meter,
        cancel: &CancellationToken,
    ) -> Result<Option<TaskResult>, String> {
        let count = to_read.len();
        if count == 0 {
            return Ok(Some(TaskResult::default()));
        }
        let pass = Pass { pass_targets: Vec::new(), files: to_read };
        let owner = TaskOwner { tenant: job.corpus.key.tenant.clone(), meter: meter.clone(), lease: None, job: None };
        let budget = FindingsBudget::new(files.scale());
        let (task, result) = Task::new(owner, files, Vec::new(), vec![pass], budget);
        let Some(result) = self.run_task(task, result, cancel).await else { return Ok(None) };
        if let Some(reason) = result.transient_failure {
            return Err(reason);
        }
        if result.results.len() < count {
            return Err("the scanners failed before they had read all files".to_owned());
        }
        Ok(Some(result))
    }

    /// Writes the content index that a scan has built, and returns whether it did. A failure does not affect the scan's
    /// result.
    pub(in crate::job) async fn write_scanned_index(&self, job: &ScanJob, signatures: Option<NewSignatures>) -> bool {
        let Some(signatures) = signatures else { return false };
        let written = Box::pin(self.store_signatures(job, signatures)).await;
        if let Err(error) = &written {
            warn!(segment = %job.ordinal, reason = chain(error), "failed to write the content index");
        }
        written.is_ok()
    }

    async fn store_signatures(&self, job: &ScanJob, new: NewSignatures) -> Result<(), Error> {
        match new {
            NewSignatures::Whole(signatures) => self.write_index(job, signatures).await,
            NewSignatures::Archives { signatures, sizes } => self.update_index(job, sizes, signatures).await,
        }
    }

    pub(super) async fn write_index(
        &self,
        job: &ScanJob,
        mut signatures: BTreeMap<FileOrdinal, Signature>,
    ) -> Result<(), Error> {
        let manifest = job.segment.manifest;
        let signatures: Vec<_> = (0..job.segment.files).map(|file| signatures.remove(&FileOrdinal(file))).collect();
        let bytes = spawn_blocking(move || content_index::encode(&manifest, &signatures)).await?;
        let (key, len) = (keys::index(FORMAT, &manifest), bytes.len());
        self.inputs.store().put(&key, bytes.into()).await?;
        debug!(key, bytes = len, "content index written");
        Ok(())
    }
}

impl IndexPlan {
    /// Takes the signatures out of `scanned`, and returns them if they make up or improve a content index.
    ///
    /// A file may lack its signature, for example after a rule timed out. An index job then builds the index later.
    pub(in crate::job) fn take_signatures(&self, scanned: &mut ScannedSegment) -> Option<NewSignatures> {
        let (files, signatures) = (&scanned.files, std::mem::take(&mut scanned.result.signatures));
        let is_missing = |file| files.is_scanned_whole(file) && !signatures.contains_key(&file);
        if self.percent_to_build().is_some() && files.ordinals().any(is_missing) {
            return None;
        }
        Some(NewSignatures::new(files, signatures)).filter(NewSignatures::is_useful)
    }
}

/// Records in a scan's result that the scan wrote the segment's content index.
pub(in crate::job) fn report_written(done: &mut v1::ScanDone) {
    (done.index_written, done.index_lost) = (FORMAT, false);
}
