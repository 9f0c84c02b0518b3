//! Adds archive members to an existing content index, without reading the segment's other files.
//!
//! An index lacks an archive's members if an earlier release built it, or if the limits or passwords have changed.

use std::collections::{BTreeMap, BTreeSet};

use content_index::{Index, Signature};
use store::keys;
use telemetry::chain;
use tracing::warn;
use types::FileOrdinal;

use super::{Error, read};
use crate::{
    job::{Runner, ScanJob},
    pool::SegmentFiles,
};

/// Returns the files that can have a signature, and that may have members that `index` does not cover.
pub(super) fn unindexed_archives(files: &SegmentFiles, index: &Index) -> BTreeSet<FileOrdinal> {
    let is_unindexed = |file: &FileOrdinal| files.is_scanned_whole(*file) && index.lacks_members(file.0 as usize);
    files.ordinals().filter(|file| files.unpack.is_some() && is_unindexed(file)).collect()
}

impl Runner {
    /// Returns the [`unindexed_archives`] of the segment's stored index, or `None` if it has no usable one.
    pub(super) async fn archives_to_index(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
    ) -> Result<Option<BTreeSet<FileOrdinal>>, Error> {
        if job.index_format == 0 || job.corpus.index_percent.is_none() {
            return Ok(None);
        }
        match read::open(self.inputs.store(), &job.segment.manifest, job.index_format, files).await {
            Ok(index) => Ok(Some(unindexed_archives(files, &index))),
            Err(error) if error.is_lost() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the segment's index in the current format, from the stored one and the `new` signatures.
    ///
    /// Deletes a stored index that is damaged, so that the next job builds it from the files.
    pub(super) async fn update_index(
        &self,
        job: &ScanJob,
        sizes: Vec<u64>,
        mut new: BTreeMap<FileOrdinal, Signature>,
    ) -> Result<(), Error> {
        let (store, manifest) = (self.inputs.store(), job.segment.manifest);
        let stored = read::signatures(store, manifest, job.index_format, sizes).await;
        if matches!(stored, Err(Error::Damaged(_)))
            && let Err(error) = store.remove(&keys::index(job.index_format, &manifest)).await
        {
            warn!(segment = %job.ordinal, reason = chain(&error), "failed to delete a content index");
        }
        for (file, signature) in (0..).map(FileOrdinal).zip(stored?) {
            if let Some(signature) = signature {
                new.entry(file).or_insert(signature);
            }
        }
        self.write_index(job, new).await
    }
}
