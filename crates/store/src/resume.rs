//! Resumes downloads after connection failures.
//!
//! The client's own retries are limited in number and total time, which is not enough for the largest objects. This
//! module resumes with a new range request as long as the previous request delivered some data, or else under the
//! task's [`crate::OutageRetries`].

use std::io;

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use object_store::{GetOptions, GetRange, GetResult, ObjectStore as _, path::Path};

use crate::{
    Error, ReadObserver, Store,
    outage::Attempts,
    read_errors::is_storage_failure,
    store::local_error,
    version::{UNKNOWN_SIZE, is_strong},
};

pub(crate) type ChunkStream = BoxStream<'static, Result<Bytes, Error>>;

struct Download {
    store: Store,
    key: String,
    path: Path,
    /// The ETag, if the download can be resumed safely. That requires a strong one, and a known length.
    etag: Option<String>,
    version_id: Option<String>,
    offset: u64,
    end: u64,
    chunks: BoxStream<'static, Result<Bytes, object_store::Error>>,
    /// Whether any data has arrived since the last request.
    made_progress: bool,
    observer: Option<ReadObserver>,
}

impl Store {
    /// Returns an object's content as a resumable stream. [`Error::NotFound`] means that the object was replaced or
    /// removed during the read.
    pub(crate) fn resumable_stream(&self, key: &str, path: Path, found: GetResult) -> ChunkStream {
        self.observed_stream(key, path, found, None)
    }

    /// Like [`Store::resumable_stream`], but reports further requests to `observer`.
    pub(crate) fn observed_stream(
        &self,
        key: &str,
        path: Path,
        found: GetResult,
        observer: Option<ReadObserver>,
    ) -> ChunkStream {
        let download = Download {
            store: self.clone(),
            key: key.to_owned(),
            path,
            etag: found
                .meta
                .e_tag
                .clone()
                .filter(|etag| !self.is_local() && is_strong(etag) && found.meta.size != UNKNOWN_SIZE),
            version_id: found.meta.version.clone(),
            offset: found.range.start,
            end: found.range.end,
            chunks: found.into_stream(),
            made_progress: false,
            observer,
        };
        stream::try_unfold(download, Download::next).boxed()
    }
}

impl Download {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Error> {
        let mut attempts = None;
        loop {
            let error = match self.chunks.next().await {
                Some(Ok(chunk)) => {
                    self.offset += chunk.len() as u64;
                    self.made_progress = true;
                    return Ok(Some((chunk, self)));
                }
                None if self.offset >= self.end || self.etag.is_none() => return Ok(None),
                None => local_error(io::ErrorKind::UnexpectedEof.into()),
                Some(Err(error)) => error,
            };
            if self.offset >= self.end || self.etag.is_none() {
                return Err(self.convert_error(error));
            }
            if !self.made_progress {
                attempts = attempts.or_else(Attempts::start);
                let error = self.convert_error(error);
                let Some(attempts) = attempts.as_mut().filter(|_| error.is_retryable()) else { return Err(error) };
                if !attempts.back_off(&error.summary()).await {
                    return Err(error);
                }
            }
            self.resume().await?;
        }
    }

    async fn resume(&mut self) -> Result<(), Error> {
        self.made_progress = false;
        let range = Some(GetRange::Bounded(self.offset..self.end));
        let mut options = GetOptions { range, if_match: self.etag.clone(), ..GetOptions::default() };
        if let Some(observer) = self.observer.clone() {
            options.extensions.insert(observer);
        }
        let found = self.store.inner.objects.get_opts(&self.path, options).await;
        let found = found.map_err(|error| self.convert_error(error))?;
        // Some servers ignore `If-Match`, and two versions can have the same ETag.
        if (found.meta.e_tag.is_some() && found.meta.e_tag != self.etag) || found.meta.version != self.version_id {
            return Err(Error::NotFound { key: self.key.clone() });
        }
        self.chunks = found.into_stream();
        Ok(())
    }

    fn convert_error(&self, error: object_store::Error) -> Error {
        let key = self.key.clone();
        match error {
            source if is_storage_failure(&source) => Error::Get { key, source: Box::new(source) },
            object_store::Error::NotFound { .. } | object_store::Error::Precondition { .. } => Error::NotFound { key },
            source => Error::Get { key, source: Box::new(source) },
        }
    }
}

/// Collects a stream into one buffer.
pub(crate) async fn collect(mut chunks: ChunkStream) -> Result<Bytes, Error> {
    let mut buffer = Vec::new();
    while let Some(chunk) = chunks.next().await {
        buffer.extend_from_slice(&chunk?);
    }
    Ok(buffer.into())
}
