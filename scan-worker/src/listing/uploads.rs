//! Finds the objects of a gated corpus that were uploaded again with the same ETag.
//!
//! Such an upload has no tag yet, and may have other content, because many ETags are MD5 hashes. It therefore counts as
//! a new file. [`super::rewrites`] selects the suspects.
//!
//! Google Cloud Storage can also give a version another `Content-Encoding`, which only an event reveals.

use corpus::{FileEntry, Hashes, Identities, Manifest, TouchedFile};
use futures::future::try_join_all;
use types::{FileOrdinal, Timestamp};

use super::{Error, rewrites::Content};
use crate::{
    job::new_encoding::has_changed,
    origin::{Bucket, CONCURRENT_HEADS},
};

/// The records of the versions that scans read in one segment.
pub(super) struct ScannedVersions<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) manifest: &'a Manifest,
    pub(super) hashes: &'a Hashes,
    pub(super) identities: &'a Identities,
    pub(super) is_being_read: bool,
    /// The files that events named, ascending.
    pub(super) named: &'a [FileOrdinal],
}

impl ScannedVersions<'_> {
    /// Compares each suspect's current version with the scanned one.
    pub(super) async fn compare(
        &self,
        suspects: &[TouchedFile],
    ) -> Result<Vec<(TouchedFile, FileEntry, Content)>, Error> {
        let mut compared = Vec::new();
        for batch in suspects.chunks(CONCURRENT_HEADS) {
            let entry = |it: &TouchedFile| Some((*it, self.manifest.files.get(it.file.0 as usize)?));
            let batch: Vec<_> = batch.iter().filter_map(entry).collect();
            let requests: Vec<_> = batch.iter().map(|(touched, entry)| self.content(touched.file, entry)).collect();
            let contents = try_join_all(requests).await?;
            compared.extend(batch.into_iter().zip(contents).map(|((it, entry), content)| (it, entry.clone(), content)));
        }
        Ok(compared)
    }

    async fn content(&self, file: FileOrdinal, entry: &FileEntry) -> Result<Content, Error> {
        let (identity, scanned_id) = (self.identities.get(file), self.identities.versions.get(&file));
        if identity.is_none() && scanned_id.is_none() {
            return Ok(match self.hashes.get(file) {
                _ if self.is_being_read => Content::Unknown,
                // The identities are lost. A later listing compares the file with their replacement.
                Some(_) => Content::Gone,
                // No scan has read the object, and the first will read its current version.
                None => Content::Same,
            });
        }
        let current = match self.bucket.current_version(entry).await {
            Ok(Some(current)) => current,
            Ok(None) => return Ok(Content::Gone),
            Err(error) if self.bucket.is_outage(&error, entry).await => return Err(Error::Compare(error.summary())),
            Err(_) => return Ok(Content::Unreadable),
        };
        let times = identity.and_then(|it| it.modified_at).zip(current.modified_ms().map(Timestamp));
        let is_same = match (scanned_id, &current.id) {
            (None, None) => times.is_none_or(|(scanned, current)| scanned == current),
            (scanned, current) => scanned == current.as_ref(),
        };
        let has_new_encoding = self.named.binary_search(&file).is_ok()
            && has_changed(current.encoding, entry, file, self.hashes, self.identities);
        Ok(if is_same && !has_new_encoding { Content::Same } else { Content::Different })
    }
}
