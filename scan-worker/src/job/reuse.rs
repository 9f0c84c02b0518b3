//! Decides which files of a scan job may reuse the results of identical files.

use std::sync::Arc;

use corpus::Identities;
use types::{ContentEncoding, Digest, FileOrdinal};

use super::{Runner, ScanJob, prepare::PreparedTarget};
use crate::{
    origin::Origin,
    pool::{Reuse, SegmentFiles, plan::Pass},
};

impl Runner {
    /// Returns the value for [`SegmentFiles::reuse`].
    ///
    /// Rescans reuse nothing, and neither do the files whose last scan failed.
    pub(super) fn plan_reuse(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        identities: &Identities,
        prepared: &[PreparedTarget],
        passes: &[Pass],
    ) -> Option<Arc<Reuse>> {
        if !job.may_reuse_results || !self.pool.uses_prefilter() {
            return None;
        }
        let pass = passes.iter().find(|pass| pass.pass_targets.iter().all(|it| !it.full))?;
        let may_stay_unread = |file: &FileOrdinal| {
            let has_exception = prepared.iter().any(|it| it.target.kept.contains_key(file));
            files.is_scanned_whole(*file)
                && !has_exception
                && is_verifiable(job, files, *file)
                && !may_be_decoded(files, identities, *file)
        };
        let with_hash = |file: FileOrdinal| Some((file, files.hashes.as_ref()?.get(file)?));
        let stored = pass.files.iter().copied().filter(may_stay_unread).filter_map(with_hash).collect();
        let parts: Vec<_> = prepared.iter().map(|it| it.parts.clone()).collect();
        let (corpus, settings) = (job.corpus.id, settings(job, files));
        Some(Arc::new(Reuse::new(&self.pool, corpus, settings, pass.pass_targets.clone(), &parts, stored)))
    }
}

/// Returns whether the job can rely on the file's stored hash without reading the file.
fn is_verifiable(job: &ScanJob, files: &SegmentFiles, file: FileOrdinal) -> bool {
    match files.source {
        Origin::Directory(_) => files.ctimes.as_ref().is_some_and(|ctimes| ctimes.get(file).is_some()),
        // A verdict belongs to the version that was read.
        Origin::Bucket(_) => !job.corpus.is_gated,
        Origin::Uploaded(_) => false,
    }
}

/// Returns whether a scan may decode the file. Equal bytes without its `Content-Encoding` have another result.
fn may_be_decoded(files: &SegmentFiles, identities: &Identities, file: FileOrdinal) -> bool {
    let members = || identities.get(file)?.contents.all_members(files.unpack_fingerprint()?);
    files.decodes_objects()
        && members().is_none_or(|members| {
            members.iter().filter_map(|it| it.path.first()).any(|name| name.starts_with(ContentEncoding::MEMBER_PREFIX))
        })
}

/// Identifies the corpus and the way that its files are unpacked. It also changes whenever results are discarded.
fn settings(job: &ScanJob, files: &SegmentFiles) -> Digest {
    let limits = files.unpack_fingerprint().map(|limits| limits.to_le_bytes().to_vec()).unwrap_or_default();
    let (corpus, passwords) = (job.corpus.scope.digest(), files.password_id.to_le_bytes());
    Digest::of_parts([&corpus.as_bytes()[..], &job.results_epoch[..], &limits[..], &passwords[..]])
}
