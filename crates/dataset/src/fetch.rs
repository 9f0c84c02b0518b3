//! Resumable downloads of shards to a local directory, with SHA-256 verification of each chunk.
//!
//! ```text
//! object storage ──chunk──► SHA-256 ──► write at its offset ──► SHA-256 of the file ──► manifest, written last
//!                             ▲
//! existing local data ────────┘
//! ```
//! Chunks are downloaded concurrently, also across files, and written in order.
//!
//! Each chunk is retried a few times before the download fails. Completed chunks are kept, so a storage outage or a
//! killed process loses only the chunks in flight.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{sleep, timeout},
};
use tracing::info;
use types::{Backoff, Digest};

use crate::{
    Manifest, RateLimit, Repository, VersionId,
    hash::{FileHasher, hash_chunk},
    layout,
    low_priority::{BackgroundThread, try_in_slices},
    manifest::{CHUNK_BYTES, FileEntry, ShardEntry},
};

/// File name of the manifest's copy in a version's local directory.
pub const MANIFEST: &str = "manifest.json";

/// Number of bytes written between syncs. One large sync at the end of a file would stall reads of the version being
/// served.
const SYNC_INTERVAL_BYTES: u64 = 4 * CHUNK_BYTES;
/// Maximum number of concurrent requests. Only small files reach it before [`FetchOptions::chunks_in_flight`].
const MAX_REQUESTS: usize = 32;

/// Download options.
#[derive(Clone)]
pub struct FetchOptions {
    pub rate: RateLimit,
    /// Rate limit for verifying existing local data.
    pub check_rate: RateLimit,
    /// Memory for concurrent downloads, in chunks of 4 MiB. A shorter chunk takes only its own size.
    pub chunks_in_flight: usize,
    /// Timeout for downloading one chunk, excluding delays imposed by `rate`.
    pub chunk_timeout: Duration,
    /// Number of attempts per chunk, at least 1. With a 30 s timeout, 4 attempts outlast a 2-minute outage.
    pub attempts: u32,
    /// Initial retry backoff. It doubles after each attempt.
    pub backoff: Duration,
    /// Whether to hash and write at low priority.
    pub low_priority: bool,
    pub progress: Arc<dyn Fn(FetchProgress) + Send + Sync>,
}

/// A progress report: a number of bytes that are verified and on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchProgress {
    /// Downloaded from object storage.
    Fetched(u64),
    /// Reused from an earlier download.
    Reused(u64),
}

impl FetchProgress {
    pub fn bytes(self) -> u64 {
        let (Self::Fetched(bytes) | Self::Reused(bytes)) = self;
        bytes
    }
}

impl Default for FetchOptions {
    fn default() -> Self {
        Self {
            rate: RateLimit::default(),
            check_rate: RateLimit::default(),
            chunks_in_flight: 8,
            chunk_timeout: Duration::from_secs(60),
            attempts: 4,
            backoff: Duration::from_millis(250),
            low_priority: false,
            progress: Arc::new(|_| ()),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FetchError {
    #[error("version {version} has no shard {shard}")]
    NoShard { version: VersionId, shard: u16 },
    #[error("failed to download {file} at offset {offset}")]
    Download { file: String, offset: u64, source: store::Error },
    #[error("timed out downloading {file} at offset {offset} after {} s", timeout.as_secs_f32())]
    Stalled { file: String, offset: u64, timeout: Duration },
    #[error("{file} is truncated in object storage: found {found} of {expected} bytes")]
    Truncated { file: String, found: u64, expected: u64 },
    #[error(
        "{file} has a SHA-256 mismatch in the {length} bytes at offset {offset}; it was corrupted in object \
         storage or in transit"
    )]
    ChunkDigest { file: String, offset: u64, length: u64 },
    #[error("{file} has SHA-256 {found}, but the manifest lists {expected}")]
    FileDigest { file: String, found: Digest, expected: Digest },
    /// Writing to the local disk failed. `offset` is the start of the chunk, or `None` for operations on the whole
    /// file.
    #[error("failed to write {}{}", path.display(), offset_suffix(*offset))]
    Write { path: PathBuf, offset: Option<u64>, source: io::Error },
}

impl FetchError {
    /// Returns whether the disk is out of space.
    pub fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Write { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// Returns whether the partial download can be resumed. Returns `false` if the shard does not exist, the manifest's
    /// digests are inconsistent, or a local write failed.
    pub fn is_resumable(&self) -> bool {
        match self {
            Self::Download { .. } | Self::Stalled { .. } | Self::ChunkDigest { .. } | Self::Truncated { .. } => true,
            Self::NoShard { .. } | Self::FileDigest { .. } | Self::Write { .. } => false,
        }
    }

    /// Returns whether a retry may succeed without user intervention.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Download { source, .. } => source.is_retryable(),
            Self::Stalled { .. } | Self::Write { .. } | Self::ChunkDigest { .. } | Self::Truncated { .. } => true,
            Self::NoShard { .. } | Self::FileDigest { .. } => false,
        }
    }
}

impl Repository {
    /// Downloads shards of a version to `dir`, resuming any earlier download. Anything else in `dir` is deleted.
    ///
    /// The manifest is written last, so its presence means that all shards are complete and durable. Files are verified
    /// by SHA-256. To verify the records too, see [`crate::verify::content`].
    ///
    /// If the download fails or the future is dropped, valid chunks are kept for the next call. They are deleted only
    /// after an error that rules out resuming ([`FetchError::is_resumable`]), such as a full disk.
    pub async fn fetch(
        &self,
        manifest: &Manifest,
        shards: &[u16],
        dir: &Path,
        options: &FetchOptions,
    ) -> Result<(), FetchError> {
        let mut entries = Vec::new();
        for shard in shards {
            let no_shard = FetchError::NoShard { version: manifest.version, shard: *shard };
            entries.push(manifest.shards.get(usize::from(*shard)).ok_or(no_shard)?);
        }
        let to_error = |source| FetchError::Write { path: dir.to_owned(), offset: None, source };
        let worker = BackgroundThread::start("dataset-fetch", options.low_priority).map_err(to_error)?;
        let fetched = self.fetch_shards(manifest, &entries, dir, options, &worker).await;
        if fetched.as_ref().is_err_and(|error| !error.is_resumable()) {
            let dir = dir.to_owned();
            // Ignore a cleanup failure, because the original error is more useful.
            let _ = worker.run(move || fs::remove_dir_all(dir)).await;
        }
        fetched
    }

    async fn fetch_shards(
        &self,
        manifest: &Manifest,
        entries: &[&ShardEntry],
        dir: &Path,
        options: &FetchOptions,
        worker: &BackgroundThread,
    ) -> Result<(), FetchError> {
        let to_error = |path: &Path| {
            let path = path.to_owned();
            move |source| FetchError::Write { path, offset: None, source }
        };
        let cleared = clear(dir.to_owned(), entries);
        worker.run(cleared).await.flatten().map_err(to_error(dir))?;
        let mut files = Vec::new();
        for entry in entries {
            for file in &entry.files {
                let (version, path) = (manifest.version, dir.join(entry.dir_name()).join(&file.name));
                files.push(FetchFile { repository: self, version, shard: entry.index, file, path, options, worker });
            }
        }
        let paths: Vec<_> = files.iter().map(|file| file.path.clone()).collect();
        let local_lens = worker.run(move || paths.iter().map(|path| local_len(path)).collect::<Vec<_>>());
        let local_lens = local_lens.await.map_err(to_error(dir))?;
        let budget = usize::try_from(CHUNK_BYTES).expect("a chunk fits in memory") * options.chunks_in_flight.max(1);
        let budget = Semaphore::new(budget);
        let mut chunks = read_chunks(&files, &local_lens, &budget);
        for file in &files {
            file.write(&mut chunks).await?;
        }
        for entry in entries {
            let dir = dir.join(entry.dir_name());
            sync_dir(&dir).map_err(to_error(&dir))?;
        }
        let copy = dir.join(MANIFEST);
        write_synced(&copy, &manifest.to_json()).map_err(to_error(&copy))?;
        sync_dir(dir).map_err(to_error(dir))?;
        let parent = dir.parent().unwrap_or(Path::new("/"));
        sync_dir(parent).map_err(to_error(parent))
    }
}

/// A verified chunk that has not been written yet.
struct Chunk<'a> {
    bytes: Bytes,
    is_reused: bool,
    /// The chunk's part of the download's memory.
    permit: SemaphorePermit<'a>,
}

type Chunks<'a> = BoxStream<'a, Result<Chunk<'a>, FetchError>>;

/// Streams the chunks of all `files` in order, reading ahead as far as `budget` has bytes. `local_lens` are the lengths
/// that an earlier download left on disk.
fn read_chunks<'a>(files: &'a [FetchFile<'a>], local_lens: &[u64], budget: &'a Semaphore) -> Chunks<'a> {
    let mut chunks = Vec::new();
    for (index, (file, local_len)) in files.iter().zip(local_lens).enumerate() {
        let is_local = |offset| offset + file.length(offset) <= *local_len;
        chunks.extend(file.chunks().into_iter().map(|(offset, digest)| (index, offset, digest, is_local(offset))));
    }
    // Reserving in order ensures that the chunk that is needed next never waits for a later one.
    let reserved = stream::iter(chunks).then(move |(index, offset, digest, is_local)| async move {
        let length = u32::try_from(files[index].length(offset)).expect("a chunk has at most 4 MiB");
        let permit = budget.acquire_many(length).await.expect("the semaphore is never closed");
        (index, offset, digest, is_local, permit)
    });
    let reads =
        reserved.map(move |(index, offset, digest, is_local, permit): (usize, _, _, _, SemaphorePermit<'a>)| {
            files[index].read(offset, digest, is_local, permit)
        });
    reads.buffered(MAX_REQUESTS).boxed()
}

/// The download of one file.
struct FetchFile<'a> {
    repository: &'a Repository,
    version: VersionId,
    shard: u16,
    file: &'a FileEntry,
    path: PathBuf,
    options: &'a FetchOptions,
    worker: &'a BackgroundThread,
}

/// An I/O error, with the offset of the affected chunk if there is one.
type AtOffset = (Option<u64>, io::Error);

impl FetchFile<'_> {
    /// Takes this file's chunks from the front of `chunks`, and writes, verifies and syncs the file.
    async fn write(&self, chunks: &mut Chunks<'_>) -> Result<(), FetchError> {
        let Self { file, path, worker, .. } = self;
        let to_error = |(offset, source): AtOffset| FetchError::Write { path: path.clone(), offset, source };
        let without_offset = |source| (None, source);
        let (opened, size) = (path.clone(), file.size);
        let opened = worker.run(move || open(&opened, size)).await.flatten();
        let target = Arc::new(opened.map_err(without_offset).map_err(to_error)?);
        let mut hasher = FileHasher::default();
        for (offset, digest) in self.chunks() {
            let chunk = chunks.next().await.expect("the stream has every chunk of every file")?;
            let Chunk { bytes: chunk, is_reused, permit: _permit } = chunk;
            let (length, target) = (chunk.len() as u64, target.clone());
            let written = worker.run(move || {
                hasher.add_hashed(&chunk, digest);
                if !is_reused {
                    let mut offset = offset;
                    try_in_slices(&chunk, |slice| {
                        target.write_all_at(slice, offset)?;
                        offset += slice.len() as u64;
                        Ok::<_, io::Error>(())
                    })?;
                    if offset % SYNC_INTERVAL_BYTES == 0 {
                        target.sync_data()?;
                    }
                }
                Ok::<_, io::Error>(hasher)
            });
            hasher = written.await.flatten().map_err(|source| to_error((Some(offset), source)))?;
            (self.options.progress)(if is_reused {
                FetchProgress::Reused(length)
            } else {
                FetchProgress::Fetched(length)
            });
        }
        let found = hasher.finish(String::new()).sha256;
        if found != file.sha256 {
            return Err(FetchError::FileDigest { file: self.key(), found, expected: file.sha256 });
        }
        worker.run(move || target.sync_all()).await.flatten().map_err(without_offset).map_err(to_error)
    }

    /// Returns the offset and digest of each chunk.
    fn chunks(&self) -> Vec<(u64, Digest)> {
        (0_u64..).map(|index| index * CHUNK_BYTES).zip(self.file.chunks.iter().copied()).collect()
    }

    /// Returns the length of the chunk at `offset`.
    fn length(&self, offset: u64) -> u64 {
        (self.file.size - offset).min(CHUNK_BYTES)
    }

    fn key(&self) -> String {
        layout::file(self.version, self.shard, &self.file.name)
    }

    /// Returns a verified chunk. If `is_local`, tries the local file before downloading it.
    async fn read<'p>(
        &self,
        offset: u64,
        digest: Digest,
        is_local: bool,
        permit: SemaphorePermit<'p>,
    ) -> Result<Chunk<'p>, FetchError> {
        if is_local && let Some(bytes) = self.read_local(offset, digest).await {
            return Ok(Chunk { bytes, is_reused: true, permit });
        }
        Ok(Chunk { bytes: self.chunk(offset, digest).await?, is_reused: false, permit })
    }

    /// Reads a chunk from the local file, and returns it if it has the expected digest.
    async fn read_local(&self, offset: u64, digest: Digest) -> Option<Bytes> {
        let (length, path) = (self.length(offset), self.path.clone());
        self.options.check_rate.wait_for(length).await;
        let read = self.worker.run(move || {
            let target = File::open(path).ok()?;
            let mut chunk = vec![0; usize::try_from(length).ok()?];
            target.read_exact_at(&mut chunk, offset).ok()?; // an unreadable chunk is downloaded again
            (hash_chunk(&chunk) == digest).then(|| Bytes::from(chunk))
        });
        read.await.ok().flatten()
    }

    /// Downloads and verifies a chunk, retrying with backoff.
    async fn chunk(&self, offset: u64, digest: Digest) -> Result<Bytes, FetchError> {
        let mut backoff = Backoff::new(self.options.backoff, Duration::MAX);
        let mut attempts = 0;
        loop {
            attempts += 1;
            self.options.rate.wait_for(self.length(offset)).await;
            match self.download_chunk(offset, digest).await {
                Err(error) if error.is_retryable() && attempts < self.options.attempts => {
                    let cause = std::error::Error::source(&error).map(ToString::to_string);
                    info!(%error, cause, tries = attempts, "failed to download a chunk; retrying");
                    sleep(backoff.next_delay()).await;
                }
                result => return result,
            }
        }
    }

    async fn download_chunk(&self, offset: u64, digest: Digest) -> Result<Bytes, FetchError> {
        let (file, limit) = (|| self.key(), self.options.chunk_timeout);
        let chunk = timeout(limit, self.repository.chunk(self.version, self.shard, self.file, offset)).await;
        let chunk = chunk.map_err(|_| FetchError::Stalled { file: file(), offset, timeout: limit })?;
        let chunk = chunk.map_err(|source| FetchError::Download { file: file(), offset, source })?;
        let length = chunk.len() as u64;
        if length != self.length(offset) {
            return Err(FetchError::Truncated { file: file(), found: offset + length, expected: self.file.size });
        }
        let hashed = chunk.clone();
        let found = self.worker.run(move || hash_chunk(&hashed)).await;
        match found {
            Ok(found) if found == digest => Ok(chunk),
            _ => Err(FetchError::ChunkDigest { file: file(), offset, length }),
        }
    }
}

/// Returns a task that prepares `dir` for a download. The task creates a directory for each shard, and removes all
/// unrelated files.
fn clear(dir: PathBuf, shards: &[&ShardEntry]) -> impl FnOnce() -> io::Result<()> + Send + use<> {
    let shards = shards.iter().map(|shard| {
        let names: BTreeSet<String> = shard.files.iter().map(|file| file.name.clone()).collect();
        (dir.join(shard.dir_name()), names)
    });
    let shards: Vec<_> = shards.collect();
    move || {
        fs::create_dir_all(&dir)?;
        remove_others(&dir, |path, kind| kind.is_dir() && shards.iter().any(|(shard, _)| shard == path))?;
        for (shard, names) in &shards {
            fs::create_dir_all(shard)?;
            let belongs =
                |path: &Path| path.file_name().and_then(|name| name.to_str()).is_some_and(|it| names.contains(it));
            remove_others(shard, |path, kind| kind.is_file() && belongs(path))?;
        }
        Ok(())
    }
}

fn remove_others(dir: &Path, belongs: impl Fn(&Path, fs::FileType) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if belongs(&path, kind) {
            continue;
        }
        if kind.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    Ok(())
}

/// Returns the length of a file, or 0 if it cannot be found.
fn local_len(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |metadata| metadata.len())
}

/// Opens a file for writing, truncated to at most `size` bytes.
fn open(path: &Path, size: u64) -> io::Result<File> {
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    if file.metadata()?.len() > size {
        file.set_len(size)?;
    }
    Ok(file)
}

fn offset_suffix(offset: Option<u64>) -> String {
    offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default()
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
