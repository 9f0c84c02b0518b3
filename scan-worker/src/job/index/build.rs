//! Writes a segment's content index. The file signatures for the index come either from a normal scan or from a
//! dedicated index job.

use std::collections::BTreeMap;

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
    pool::{FindingsBudget, Meter, SegmentFiles, Task, TaskOwner, plan::Pass},
};

impl Runner {
    /// Runs an index job. Returns `None` if the job was cancelled, or an error message if the index could not be
    /// written.
    pub async fn run_index(
        &self,
        lease: LeaseId,
        job: v1::IndexJob,
        meter: &Meter,
        cancel: &CancellationToken,
    ) -> Option<Result<(), String>> {
        Box::pin(self.index_segment(lease, job, meter, cancel)).await.transpose()
    }

    async fn index_segment(
        &self,
        lease: LeaseId,
        v1::IndexJob { corpus, segment, gone }: v1::IndexJob,
        meter: &Meter,
        cancel: &CancellationToken,
    ) -> Result<Option<()>, String> {
        let job = v1::ScanJob { corpus, segment, gone, ..v1::ScanJob::default() };
        let job = ScanJob::from_wire(lease, job).map_err(|error| chain(&error))?;
        let files = self.open_for_indexing(&job).await?;
        // Run a pass without rules. Its hashes are not stored, because stored hashes must identify the content that
        // rules scanned.
        let pass = Pass { pass_targets: Vec::new(), files: files.ordinals().collect() };
        let owner = TaskOwner { tenant: job.corpus.key.tenant.clone(), meter: meter.clone(), lease: None };
        let (task, result) = Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default());
        let Some(result) = self.run_task(task, result, cancel).await else { return Ok(None) };
        if let Some(reason) = result.transient_failure {
            return Err(reason);
        }
        if result.results.len() < job.segment.files as usize {
            return Err("the scanners failed before they had read all files".to_owned());
        }
        self.write_index(&job, result.signatures).await.map(Some).map_err(|error| chain(&error))
    }

    async fn open_for_indexing(&self, job: &ScanJob) -> Result<SegmentFiles, String> {
        let percent = job.corpus.index_percent.ok_or("the corpus has no content index")?;
        let (manifest, source) = self.open_segment(job).await.map_err(|verdict| match verdict {
            Verdict::Failed(reason) | Verdict::Hindered(reason) => reason,
            Verdict::Done(_) => "the segment's manifest is lost, and all its files are gone".to_owned(),
        })?;
        let files = SegmentFiles::new(source, manifest, Some(Hashes::default()), job.corpus.max_file_bytes);
        Ok(SegmentFiles { gone: job.gone.clone(), index_percent: Some(percent), ..files })
    }

    /// Writes the content index that a scan has built, and returns whether it did. A failure does not affect the scan's
    /// result.
    pub(in crate::job) async fn write_scanned_index(
        &self,
        job: &ScanJob,
        signatures: Option<BTreeMap<FileOrdinal, Signature>>,
    ) -> bool {
        let Some(signatures) = signatures else { return false };
        let written = self.write_index(job, signatures).await;
        if let Err(error) = &written {
            warn!(segment = %job.ordinal, reason = chain(error), "failed to write the content index");
        }
        written.is_ok()
    }

    async fn write_index(&self, job: &ScanJob, mut signatures: BTreeMap<FileOrdinal, Signature>) -> Result<(), Error> {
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
    /// Takes the signatures out of `scanned`, and returns them if they make up a content index to write.
    ///
    /// A file may lack its signature, for example after a rule timed out. An index job then builds the index later.
    pub(in crate::job) fn take_signatures(
        &self,
        scanned: &mut ScannedSegment,
    ) -> Option<BTreeMap<FileOrdinal, Signature>> {
        let (files, signatures) = (&scanned.files, std::mem::take(&mut scanned.result.signatures));
        let is_missing = |file| files.is_opened(file) && !signatures.contains_key(&file);
        let is_complete = self.percent_to_build().is_some() && !files.ordinals().any(is_missing);
        is_complete.then_some(signatures)
    }
}

/// Records in a scan's result that the scan wrote the segment's content index.
pub(in crate::job) fn report_written(done: &mut v1::ScanDone) {
    (done.index_written, done.index_lost) = (FORMAT, false);
}
