//! Conditional writes for objects with several writers: create-if-absent and compare-and-swap.
//!
//! If a response is lost, the client's retry may be rejected because of its own first attempt. A write with such an
//! attempt is therefore decided by reading the object.

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::Path as FilePath,
    time::Duration,
};

use bytes::Bytes;
use object_store::{ObjectStore as _, ObjectStoreExt as _, PutMode, PutOptions, PutPayload, UpdateVersion, path::Path};
use tokio::time::timeout;
use types::Digest;

use crate::{
    Error, Store,
    http_client::ConditionalWrite,
    read_errors::is_storage_failure,
    store::{local_error, parse_key},
};

/// Timeout for the read that decides a write with an unknown outcome.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(10);

/// An opaque version of a mutable object, for use with [`Store::compare_and_swap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectVersion(VersionKind);

#[derive(Clone, Debug, PartialEq, Eq)]
enum VersionKind {
    Remote(UpdateVersion),
    Local(Digest),
}

/// The result of [`Store::compare_and_swap`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum CasResult {
    Done,
    /// The object changed since it was read, so nothing was written. Read it again and retry.
    Conflict,
}

/// The result of a conditional write that did not fail.
enum Outcome {
    Written,
    Rejected,
    /// The object has other content, but may have had the new content before.
    Superseded,
}

impl Store {
    /// Creates an object if it does not exist. Among concurrent writers, only one gets `true`.
    ///
    /// If a response is lost, the result is whether the object has this content. If others may replace the object and
    /// that matters, use [`Store::compare_and_swap`]. After an error, the object may have been created.
    pub async fn put_new(&self, key: &str, bytes: Bytes) -> Result<bool, Error> {
        let to_error = |source| Error::Put { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        self.ensure_marker().await?;
        self.ensure_conditional_writes().await?;
        match self.put_and_confirm(&path, bytes, PutMode::Create).await.map_err(to_error)? {
            Outcome::Written => self.sync_ancestors(&path).await.map(|()| true),
            Outcome::Rejected | Outcome::Superseded => Ok(false),
        }
    }

    /// Reads a mutable object and its version tag. Returns `None` if it does not exist.
    pub async fn get_versioned(&self, key: &str) -> Result<Option<(Bytes, ObjectVersion)>, Error> {
        self.repeat_if_local(|| Box::pin(self.try_get_versioned(key))).await
    }

    async fn try_get_versioned(&self, key: &str) -> Result<Option<(Bytes, ObjectVersion)>, Error> {
        let to_error = |source| Error::Get { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        let object = match self.inner.objects.get(&path).await {
            Ok(object) => object,
            Err(object_store::Error::NotFound { .. }) => return self.ensure_marker().await.map(|()| None),
            Err(source) => return Err(to_error(source)),
        };
        let version = UpdateVersion { e_tag: object.meta.e_tag.clone(), version: object.meta.version.clone() };
        let bytes = object.bytes().await.map_err(to_error)?;
        let kind = match self.is_local() {
            true => VersionKind::Local(Digest::of(&bytes)),
            false => VersionKind::Remote(version),
        };
        Ok(Some((bytes, ObjectVersion(kind))))
    }

    /// Replaces an object if it still matches `expected`. If `expected` is `None`, the object must not exist.
    ///
    /// Content that changes and then changes back counts as unchanged (the ABA problem). To detect such changes,
    /// include a counter in the content.
    ///
    /// If a response is lost, the write is done if the object has this content. If another writer has changed the
    /// object by then, the outcome is unknown, which is an error. After an error, the write may have been applied.
    pub async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<&ObjectVersion>,
        bytes: Bytes,
    ) -> Result<CasResult, Error> {
        let to_error = |source| Error::Put { key: key.to_owned(), source: Box::new(source) };
        let path = parse_key(key).map_err(to_error)?;
        // Only the check is repeated, because a write that fails may have been applied.
        self.repeat_if_local(|| Box::pin(self.ensure_marker())).await?;
        let etag_form = self.ensure_conditional_writes().await?;
        let _lock = match self.local_path(key) {
            Some(file) => Some(lock(&file).await.map_err(|source| to_error(local_error(source)))?),
            None => None,
        };
        let mode = match expected {
            None => PutMode::Create,
            Some(ObjectVersion(VersionKind::Remote(version))) => etag_form.if_match(version.clone()),
            Some(ObjectVersion(VersionKind::Local(digest))) => {
                if !self.has_digest(&path, digest).await.map_err(to_error)? {
                    return Ok(CasResult::Conflict);
                }
                PutMode::Overwrite
            }
        };
        match self.put_and_confirm(&path, bytes, mode).await.map_err(to_error)? {
            Outcome::Written => self.sync_ancestors(&path).await.map(|()| CasResult::Done),
            Outcome::Rejected => Ok(CasResult::Conflict),
            Outcome::Superseded => Err(to_error(unknown_outcome())),
        }
    }

    /// Sends a conditional write, and reads the object if the responses do not show whether the write was applied.
    async fn put_and_confirm(&self, path: &Path, bytes: Bytes, mode: PutMode) -> Result<Outcome, object_store::Error> {
        let state = ConditionalWrite::default();
        let failure = match self.put_if(path, bytes.clone(), mode, state.clone()).await {
            Ok(true) => return Ok(Outcome::Written),
            result if !state.is_in_doubt() => return result.map(|_| Outcome::Rejected),
            result => result.err(),
        };
        let read_back = async { self.inner.objects.get(path).await?.bytes().await };
        match (timeout(READ_BACK_TIMEOUT, Box::pin(read_back)).await, failure) {
            (Ok(Ok(stored)), _) if stored == bytes => Ok(Outcome::Written),
            (_, Some(failure)) => Err(failure),
            (Ok(Ok(_)), None) => Ok(Outcome::Superseded),
            (Ok(Err(_)) | Err(_), None) => Err(unknown_outcome()),
        }
    }

    /// Sends a conditional write. Returns `false` if the server rejects its last attempt because of the precondition.
    pub(crate) async fn put_if(
        &self,
        path: &Path,
        bytes: Bytes,
        mode: PutMode,
        state: ConditionalWrite,
    ) -> Result<bool, object_store::Error> {
        let is_update = matches!(mode, PutMode::Update(_));
        let mut options = PutOptions::from(mode);
        options.extensions.insert(state);
        use object_store::Error as Failure;
        match self.inner.objects.put_opts(path, PutPayload::from_bytes(bytes), options).await {
            Ok(_) => Ok(true),
            // A missing bucket is a 404 too.
            Err(source) if is_storage_failure(&source) => Err(source),
            Err(Failure::AlreadyExists { .. } | Failure::Precondition { .. }) => Ok(false),
            // Some stores report a deleted object as not found instead of as a failed precondition.
            Err(Failure::NotFound { .. }) if is_update => Ok(false),
            Err(source) => Err(source),
        }
    }

    pub(crate) fn is_local(&self) -> bool {
        self.inner.dirs.is_some()
    }

    async fn has_digest(&self, path: &Path, digest: &Digest) -> Result<bool, object_store::Error> {
        match self.inner.objects.get(path).await {
            Ok(object) => Ok(Digest::of(&object.bytes().await?) == *digest),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn unknown_outcome() -> object_store::Error {
    let reason = "the write may have been applied, but its response was lost; check its effect before you repeat it";
    object_store::Error::Generic { store: "bucket", source: reason.into() }
}

/// Takes a file lock, so that only one writer at a time changes an object. The lock replaces conditional writes, which
/// local disks lack. Readers need no lock.
async fn lock(file: &FilePath) -> io::Result<File> {
    let lock = lock_path(file);
    let locked = tokio::task::spawn_blocking(move || {
        if let Some(dir) = lock.parent() {
            fs::create_dir_all(dir)?;
        }
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&lock)?;
        file.lock()?;
        Ok(file)
    });
    locked.await.map_err(io::Error::other)?
}

/// Returns the path of the lock file for a local object.
pub(crate) fn lock_path(file: &FilePath) -> std::path::PathBuf {
    file.with_file_name(format!(".{}.lock", file.file_name().unwrap_or_default().to_string_lossy()))
}
