//! Uploads large local files and copies objects.

use std::{
    fs::{self, File},
    hash::{BuildHasher as _, Hasher as _, RandomState},
    io::{self, Read as _},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::{
        LazyLock,
        atomic::{AtomicU32, Ordering},
    },
};

use bytes::Bytes;
use futures::StreamExt as _;
use object_store::{ObjectStoreExt as _, PutPayload, WriteMultipart, path::Path as Key};

use crate::{
    Error, Store,
    durable::sync_dir,
    store::{local_error, parse_key},
};

/// Minimum part size for multipart uploads. S3 requires at least 5 MiB.
///
/// Files up to this size are uploaded in a single request.
const PART_BYTES: u64 = 8 << 20;
/// Maximum number of parts, safely below S3's limit of 10,000.
const MAX_PARTS: u64 = 9_000;
/// Number of parts that a multipart upload sends concurrently. Together they use 32 MiB of memory, unless the file
/// exceeds 72 GB and needs larger parts.
const PARTS_IN_FLIGHT: usize = 4;

impl Store {
    /// Writes a local file as an object and returns its size. The object is durable when this returns.
    ///
    /// At most a few parts are held in memory. If the store is on the same local file system as the file, the object is
    /// a hard link to the file, so the file must not be modified afterwards.
    ///
    /// `progress` receives the number of newly written bytes and may cancel the upload. After a cancellation, this
    /// function waits for the requests in flight and returns [`Error::Cancelled`]. A small object may have been written
    /// completely by then.
    pub async fn put_file(
        &self,
        key: &str,
        file: &Path,
        progress: impl Fn(u64) -> ControlFlow<()>,
    ) -> Result<u64, Error> {
        self.put_content(key, file, true, progress).await
    }

    /// Like `put_file`, but always copies, so the file may be modified afterwards.
    pub async fn put_copy(&self, key: &str, file: &Path) -> Result<u64, Error> {
        self.put_content(key, file, false, |_| ControlFlow::Continue(())).await
    }

    async fn put_content(
        &self,
        key: &str,
        file: &Path,
        may_link: bool,
        progress: impl Fn(u64) -> ControlFlow<()>,
    ) -> Result<u64, Error> {
        let cancelled = || Error::Cancelled { key: key.to_owned() };
        let progress = |bytes| if progress(bytes).is_break() { Err(cancelled()) } else { Ok(()) };
        let path = parse_key(key).map_err(|source| Error::Put { key: key.to_owned(), source: Box::new(source) })?;
        self.ensure_marker().await?;
        if self.probes_before_write {
            self.ensure_conditional_writes().await?;
        }
        if let Some(target) = self.local_path(key) {
            let file = file.to_owned();
            let result = tokio::task::spawn_blocking(move || link_or_copy(&file, &target, may_link)).await;
            let result = result.map_err(io::Error::other).flatten();
            let to_error = |source| Error::Put { key: key.to_owned(), source: Box::new(local_error(source)) };
            let bytes = result.map_err(to_error)?;
            self.sync_ancestors(&path).await?;
            progress(bytes)?;
            return Ok(bytes);
        }
        self.upload(&path, file, progress).await
    }

    /// Copies an object within this store. S3 copies server-side, up to 5 GB.
    pub async fn copy(&self, from: &str, to: &str) -> Result<(), Error> {
        let to_error = |source| Error::Put { key: to.to_owned(), source: Box::new(source) };
        let (source, target) = (parse_key(from).map_err(to_error)?, parse_key(to).map_err(to_error)?);
        self.ensure_marker().await?;
        if let (Some(source), Some(target_path)) = (self.local_path(from), self.local_path(to)) {
            let result = tokio::task::spawn_blocking(move || link_or_copy(&source, &target_path, true)).await;
            result.map_err(io::Error::other).flatten().map_err(|error| to_error(local_error(error)))?;
            return self.sync_ancestors(&target).await;
        }
        if self.is_azure() {
            return self.copy_via_download(from, source, &target).await;
        }
        self.inner.objects.copy(&source, &target).await.map_err(to_error)
    }

    /// Copies an object by downloading and uploading it. This is needed for Azure, where a server-side copy is
    /// asynchronous and the client library does not report when the copy completes.
    async fn copy_via_download(&self, from: &str, source: Key, target: &Key) -> Result<(), Error> {
        let to_error = |source| Error::Put { key: target.to_string(), source: Box::new(source) };
        let found = self.inner.objects.get(&source).await.map_err(to_error)?;
        let mut chunks = self.resumable_stream(from, source, found);
        let chunk = usize::try_from(PART_BYTES).expect("a part fits in memory");
        let upload = self.inner.objects.put_multipart(target).await.map_err(to_error)?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, chunk);
        while let Some(piece) = chunks.next().await {
            let capacity = upload.wait_for_capacity(PARTS_IN_FLIGHT).await.map_err(to_error);
            match capacity.and(piece) {
                Ok(piece) => upload.put(piece),
                Err(error) => {
                    let _ = upload.abort().await;
                    return Err(error);
                }
            }
        }
        upload.finish().await.map_err(to_error)?;
        Ok(())
    }

    async fn upload(&self, key: &Key, path: &Path, progress: impl Fn(u64) -> Result<(), Error>) -> Result<u64, Error> {
        let to_error = |source| Error::Put { key: key.to_string(), source: Box::new(source) };
        let unreadable = |source| Error::File { file: path.to_owned(), source };
        let mut file = open_source(path).map_err(unreadable)?;
        let size = file.metadata().map_err(unreadable)?.len();
        if size <= PART_BYTES {
            let (_, bytes) = read_part(file, PART_BYTES).await.map_err(unreadable)?;
            let written = bytes.len() as u64;
            self.inner.objects.put(key, PutPayload::from_bytes(bytes)).await.map_err(to_error)?;
            progress(written)?;
            return Ok(written);
        }
        let part_bytes = PART_BYTES.max(size.div_ceil(MAX_PARTS));
        let chunk = usize::try_from(part_bytes).expect("a part fits in memory");
        let upload = self.inner.objects.put_multipart(key).await.map_err(to_error)?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, chunk);
        let mut written = 0;
        loop {
            let (rest, part) = match read_part(file, part_bytes).await {
                Ok(read) => read,
                Err(source) => {
                    // If the abort fails, the bucket's lifecycle rules must remove the parts.
                    let _ = upload.abort().await;
                    return Err(unreadable(source));
                }
            };
            file = rest;
            if part.is_empty() {
                break;
            }
            let capacity = upload.wait_for_capacity(PARTS_IN_FLIGHT).await.map_err(to_error);
            if let Err(error) = capacity.and_then(|()| progress(part.len() as u64)) {
                let _ = upload.abort().await;
                return Err(error);
            }
            written += part.len() as u64;
            upload.put(part);
        }
        upload.finish().await.map_err(to_error)?; // aborts the upload on failure
        Ok(written)
    }
}

async fn read_part(mut file: File, limit: u64) -> io::Result<(File, Bytes)> {
    let read = tokio::task::spawn_blocking(move || {
        let mut part = Vec::new();
        (&mut file).take(limit).read_to_end(&mut part)?;
        Ok((file, part.into()))
    });
    read.await.map_err(io::Error::other)?
}

/// Atomically links or copies a file to `target`.
fn link_or_copy(file: &Path, target: &Path, may_link: bool) -> io::Result<u64> {
    let dir = target.parent().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidFilename))?;
    fs::create_dir_all(dir)?;
    let staged = stage(file, target, may_link)?;
    let result = (|| {
        let staged_file = File::open(&staged)?;
        staged_file.sync_all()?;
        fs::rename(&staged, target)?;
        sync_dir(dir)?;
        Ok(staged_file.metadata()?.len())
    })();
    // The staged file remains after an error. It also remains if `target` was already a link to it, because `rename`
    // then does nothing.
    let _ = fs::remove_file(&staged);
    result
}

/// Opens a file to be copied. Leaves the file's access time unchanged if the process is permitted to use `O_NOATIME`.
fn open_source(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt as _;
    File::options().read(true).custom_flags(nix::libc::O_NOATIME).open(path).or_else(|_| File::open(path))
}

/// Copies a file's content but not its permissions, so that all objects in the store have the same default permissions
/// and are readable by the same users.
fn copy(file: &Path, staged: &Path) -> io::Result<u64> {
    io::copy(&mut open_source(file)?, &mut File::create(staged)?)
}

/// Links or copies `file` to a temporary name next to `target`. The name ends in `#` and digits, and listings skip such
/// names.
fn stage(file: &Path, target: &Path, may_link: bool) -> io::Result<PathBuf> {
    /// A counter that makes temporary file names unique among threads.
    static NEXT: AtomicU32 = AtomicU32::new(0);
    /// A random ID that makes temporary file names unique among processes. A PID would not be unique, because
    /// containers that share a directory may each have PID 1.
    static PROCESS_ID: LazyLock<u64> = LazyLock::new(|| RandomState::new().build_hasher().finish());
    loop {
        let mut staged = target.as_os_str().to_owned();
        staged.push(format!("#{}{:03}", *PROCESS_ID, NEXT.fetch_add(1, Ordering::Relaxed)));
        let staged = PathBuf::from(staged);
        let linked = if may_link { fs::hard_link(file, &staged) } else { Err(io::ErrorKind::Unsupported.into()) };
        match linked {
            Ok(()) => return Ok(staged),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(error),
            Err(_) => {
                // The caller asked for a copy, the file is on another file system, or hard links are unsupported.
                return match copy(file, &staged) {
                    Ok(_) => Ok(staged),
                    Err(error) => {
                        let _ = fs::remove_file(&staged);
                        Err(error)
                    }
                };
            }
        }
    }
}
