//! Finds the objects of a bucket without a gate that have changed although their ETag has not.
//!
//! Listings show no sign of such a change, so only the objects that an event or a scan puts in doubt are checked.

use corpus::{FileEntry, Hashes, Identities};
use futures::future::try_join_all;
use tokio_util::sync::CancellationToken;
use types::{ContentEncoding, FileOrdinal};

use super::{
    Error,
    doubts::Doubt,
    rewrites::{Content, compare_file},
};
use crate::{
    job::{Corpus, new_encoding::has_changed},
    origin::{Bucket, CONCURRENT_HEADS, Origin},
};

/// The records of the objects that scans read in one segment.
pub(super) struct ScannedObjects<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) corpus: &'a Corpus,
    pub(super) hashes: &'a Hashes,
    pub(super) identities: &'a Identities,
    pub(super) is_being_read: bool,
    pub(super) cancel: &'a CancellationToken,
}

impl ScannedObjects<'_> {
    /// Compares each suspect with the object that was scanned.
    pub(super) async fn compare(
        &self,
        suspects: Vec<(FileOrdinal, FileEntry, Doubt)>,
    ) -> Result<Vec<(FileOrdinal, FileEntry, Content)>, Error> {
        let mut compared = Vec::new();
        let mut named = Vec::new();
        for (file, entry, doubt) in suspects {
            if doubt == Doubt::Missing {
                let content = Box::pin(self.compare_download(file, &entry)).await?;
                compared.push((file, entry, content));
            } else if self.corpus.archives.is_some() {
                named.push((file, entry));
            }
        }
        for batch in named.chunks(CONCURRENT_HEADS) {
            let requests: Vec<_> = batch.iter().map(|(file, entry)| self.compare_header(*file, entry)).collect();
            let contents = try_join_all(requests).await?;
            compared.extend(batch.iter().zip(contents).map(|((file, entry), content)| (*file, entry.clone(), content)));
        }
        Ok(compared)
    }

    async fn compare_download(&self, file: FileOrdinal, entry: &FileEntry) -> Result<Content, Error> {
        let max_bytes = self.corpus.max_file_bytes;
        // Downloading a container would hold up the listing, so the scan that missed its hashed content is believed.
        if entry.size > max_bytes {
            return Ok(match self.compare_header(file, entry).await? {
                Content::Same if self.hashes.get(file).is_some() => Content::Different,
                content => content,
            });
        }
        let Some(expected) = self.hashes.get(file) else { return Ok(Content::Same) };
        let origin = Origin::Bucket(self.bucket.clone());
        let listed = entry.clone();
        let cancel = self.cancel.clone();
        let compare = move || {
            let content = compare_file(&origin, &listed, expected, max_bytes, &cancel);
            (content, origin.object_reads(&listed).encoding)
        };
        Ok(match crate::stall::blocking(compare).await? {
            (Ok(Content::Same), encoding) => self.compare_encoding(file, entry, encoding),
            (Ok(Content::Different), _) => Content::Different,
            // The next scan records why the object cannot be read.
            _ => Content::Gone,
        })
    }

    async fn compare_header(&self, file: FileOrdinal, entry: &FileEntry) -> Result<Content, Error> {
        match self.bucket.current_version(entry).await {
            Ok(Some(current)) => Ok(self.compare_encoding(file, entry, current.encoding)),
            Ok(None) => Ok(Content::Gone),
            Err(error) if self.bucket.is_outage(&error, entry).await => Err(Error::Compare(error.summary())),
            Err(_) => Ok(Content::Unreadable),
        }
    }

    fn compare_encoding(&self, file: FileOrdinal, entry: &FileEntry, encoding: ContentEncoding) -> Content {
        if self.corpus.archives.is_none() {
            Content::Same
        } else if has_changed(encoding, entry, file, self.hashes, self.identities) {
            Content::Different
        } else if self.is_being_read && (self.hashes.get(file).is_none() || self.identities.get(file).is_none()) {
            Content::Unknown
        } else {
            Content::Same
        }
    }
}
