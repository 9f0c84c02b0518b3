//! Discards a content index that describes an encoded object without its decoded content.
//!
//! Release 0.5 ignored `Content-Encoding`, and an object can get that header without a new ETag.

use content_index::Index;
use tracing::info;
use types::{ArchiveReport, FileOrdinal};

use super::{Error, IndexPlan, read};
use crate::{
    job::{Runner, ScanJob, scan::ScannedSegment},
    pool::{FileOutcome, FileResult},
};

impl Runner {
    /// Compares the objects that the scan decoded with the stored index. If they differ, deletes the index and marks it
    /// as lost, so that the leader has it built again.
    pub(in crate::job) async fn check_encodings(
        &self,
        job: &ScanJob,
        plan: &mut IndexPlan,
        scanned: &mut ScannedSegment,
    ) -> Result<(), Error> {
        if job.index_format == 0 || plan.percent_to_build().is_some() || decoded(scanned).next().is_none() {
            return Ok(());
        }
        let index = match read::open(self.inputs.store(), &job.segment.manifest, job.index_format, &scanned.files).await
        {
            Err(error) if error.is_lost() => return Ok(()),
            opened => opened?,
        };
        let is_outdated = decoded(scanned).any(|(file, report)| contradicts(&index, file, report));
        if is_outdated {
            info!(corpus = %job.corpus.key, segment = %job.ordinal, "content index lacks decoded objects; deleting it");
            self.delete_index(job).await?;
            plan.is_lost = true;
            scanned.result.signatures.clear();
        }
        Ok(())
    }
}

/// Returns the objects that the scan decoded, each with its report unless the rules may have cut that short.
fn decoded(scanned: &ScannedSegment) -> impl Iterator<Item = (FileOrdinal, Option<&ArchiveReport>)> {
    scanned.result.results.iter().filter_map(move |FileResult { file, outcome, .. }| {
        let FileOutcome::Scanned { archive: Some(archive), .. } = outcome else { return None };
        let report = (!outcome.may_be_caused_by_rules()).then_some(&archive.report);
        (scanned.files.is_encoded(*file) && !scanned.superseded.contains(file)).then_some((*file, report))
    })
}

/// Returns whether `index` could exclude a decoded object without knowing all its members.
fn contradicts(index: &Index, file: FileOrdinal, report: Option<&ArchiveReport>) -> bool {
    match index.archive_report(file.0 as usize) {
        Some(indexed) => report.is_some_and(|it| it.members != indexed.members || !it.problems.is_empty()),
        None => !index.lacks_members(file.0 as usize),
    }
}
