//! Builds a dataset version in object storage from source files.
//!
//! ```text
//! source ──rows──► sort (arenas in memory, runs on disk) ──sorted rows of one shard──► shards ──► publish
//! ```
//! One thread reads and one sorts. Then each core writes one shard at a time. Memory is bounded by [`Build::memory`].
//! [`Build::run_part`] distributes the shards across machines. The manifest is written last, and the version is
//! invisible until then.

mod distributed;
mod error;
mod finish;
mod listing;
mod parameters;
mod part;
mod publish;
mod shards;
mod sort;
mod source;
mod source_file;
mod unchanged;

use std::{
    collections::BTreeSet,
    fs, future,
    path::{Path, PathBuf},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tempfile::TempDir;
use types::{Name, Timestamp};

pub use distributed::{BuildId, BuildIdError};
pub use error::{Error, RowError, RowLocation};
pub use listing::{ListError, Listing, RemoteObject, SourceSpec, is_tool_metadata, list_files};
pub use parameters::ParameterMismatch;
pub use part::Part;
pub use publish::Built;
pub use source::{Format, is_hash};
pub use source_file::{DatabaseFile, PartitionColumn, SourceFile};
pub use unchanged::Unchanged;

use crate::{Manifest, Repository, layout, manifest::Builder};

/// Maximum key size in bytes.
pub const MAX_KEY_BYTES: usize = 64 << 10;
/// Maximum value size in bytes, the same as in Redis.
pub const MAX_VALUE_BYTES: usize = 512 << 20;
/// Lower bound for [`Build::memory`]. With less, sorting would spend most of its time opening files.
pub const MIN_MEMORY: usize = 16 << 20;

/// The configuration of a build.
#[derive(Clone, Debug)]
pub struct Build {
    pub name: Name,
    /// Source files, read in this order. The order determines which duplicate row [`OnDuplicate`] treats as the first
    /// or the last.
    pub sources: Vec<SourceFile>,
    /// The listing that `sources` came from. It is needed to detect whether the source has changed.
    pub listing: Option<Listing>,
    /// Whether the source is already partitioned by shard. If so, all rows of a file belong to its
    /// [`SourceFile::shard`], and [`Build::run_part`] skips the files of other shards.
    pub partitioned: bool,
    /// The key column. Empty for [`Value::Record`].
    pub key: String,
    pub value: Value,
    pub shards: u16,
    /// The prefix that clients prepend to source keys in lookups.
    pub key_prefix: String,
    pub on_duplicate: OnDuplicate,
    /// Approximate memory budget in bytes for buffered rows and writer state. At least [`MIN_MEMORY`] is used.
    ///
    /// A single very large row can exceed the budget. If the budget per core is small, shards are split into smaller
    /// files.
    pub memory: usize,
    /// Directory for temporary sort files and shards. They need about twice the size of the keys and values.
    ///
    /// For a local dataset, the default is the dataset's directory, so that finished files can be linked instead of
    /// copied. Otherwise, the default is the system's temporary directory.
    pub temp_dir: Option<PathBuf>,
    pub announce: bool,
    pub builder: Builder,
    pub now: Timestamp,
}

/// The columns that form a key's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Column(String),
    /// All columns except the key, as one compact JSON object with sorted field names.
    Json,
    /// The given columns, as one compact JSON object with sorted field names.
    Columns(BTreeSet<String>),
    /// The stored value of a RocksDB record. Without a column family, the only one that has records is read.
    Record {
        column_family: Option<String>,
    },
}

/// The policy for rows with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDuplicate {
    /// Fails, unless the source is a hash set. Then the smallest value is kept, whatever the order of the rows.
    Auto,
    Error,
    First,
    Last,
}

/// A progress report from a build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BuildProgress {
    /// Downloading the source files, in bytes.
    Download { done: u64, total: u64 },
    /// Reading the source files, in bytes.
    Read { done: u64, total: u64 },
    /// Writing shards, in rows.
    Write { done: u64, total: u64 },
    /// Hashing shard files, in bytes.
    Hash { done: u64, total: u64 },
    /// Uploading shard files, in bytes.
    Upload { done: u64, total: u64 },
}

/// A progress callback. It is called from several threads, at most a few hundred times per second.
pub type ProgressFn = Arc<dyn Fn(BuildProgress) + Send + Sync>;

impl Build {
    /// Builds one version, and announces it if `announce` is set.
    ///
    /// Fails on the first invalid row, with its file and row number. After any error except [`Error::NotAnnounced`],
    /// nothing is published and the temporary files are removed.
    pub async fn run(self, repository: &Repository, on_progress: ProgressFn) -> Result<Built, Error> {
        self.run_until(repository, on_progress, future::pending()).await
    }

    /// Builds one version, cancelling the build if `stop` completes before the upload does.
    ///
    /// A cancelled build removes its uploaded files and returns [`Error::Cancelled`]. Prefer `stop` to dropping the
    /// future, which leaves those files behind.
    pub async fn run_until(
        self,
        repository: &Repository,
        on_progress: ProgressFn,
        stop: impl Future<Output = ()>,
    ) -> Result<Built, Error> {
        self.check_options()?;
        let mut stop = pin!(stop);
        let parent = cancellable(stop.as_mut(), async { Ok(repository.announcement().await?.target()) }).await?;
        let dir = self.create_temp_dir(repository)?;
        let build = Arc::new(self);
        let (written, dir) = cancellable(stop.as_mut(), build.prepare(None, dir, &on_progress)).await?;
        let built = publish::publish(repository, &build, written, parent, dir.path(), &on_progress, stop).await;
        // Removing many files can block.
        let _ = tokio::task::spawn_blocking(move || drop(dir)).await;
        built
    }

    fn check_options(&self) -> Result<(), Error> {
        if self.partitioned && matches!(self.on_duplicate, OnDuplicate::First | OnDuplicate::Last) {
            return Err(Error::UnorderedDuplicates);
        }
        if self.sources.iter().any(|source| (source.format == Format::RocksDb) != self.reads_rocksdb()) {
            return Err(Error::RecordsAndColumns);
        }
        Ok(())
    }

    fn reads_rocksdb(&self) -> bool {
        matches!(self.value, Value::Record { .. })
    }

    /// Checks that writing to `dir` would not modify a local RocksDB source.
    fn check_outside_source(&self, dir: &Path) -> Result<(), Error> {
        let Some(canonical) = dir.canonicalize().ok().filter(|_| self.reads_rocksdb()) else { return Ok(()) };
        let roots = self.listing.iter().flat_map(|listing| listing.local_roots.iter().cloned());
        // A database may be a symbolic link that leads out of the listed directory.
        let databases = self.sources.iter().filter_map(|source| source.path.canonicalize().ok());
        if roots.chain(databases).any(|source| canonical.starts_with(source)) {
            return Err(Error::InsideSource { dir: dir.to_owned() });
        }
        Ok(())
    }

    /// Returns the source's listing if the build requires a stable source. A stable source is identical on every
    /// machine and does not change during the build.
    fn stable_listing(&self) -> Option<&Listing> {
        self.listing.as_ref().filter(|listing| self.partitioned || listing.must_be_stable())
    }

    /// Returns the source files to read, with their indexes in `sources`. If `only` is set, returns just the files
    /// needed for that shard.
    fn sources_for(&self, only: Option<u16>) -> impl Iterator<Item = (usize, &SourceFile)> {
        let sources = self.sources.iter().enumerate();
        sources.filter(move |(_, source)| source.shard.zip(only).is_none_or(|(shard, only)| shard == only))
    }

    /// Writes the shards to the local disk. If `only` is set, writes just that shard.
    ///
    /// Fails if the source is required to be stable but has changed.
    async fn prepare(
        self: &Arc<Self>,
        only: Option<u16>,
        dir: TempDir,
        on_progress: &ProgressFn,
    ) -> Result<(shards::WrittenShards, TempDir), Error> {
        let written = self.write_shards(only, dir, on_progress).await;
        let Some(listing) = self.stable_listing() else { return written };
        match (listing.check_unchanged().await, written) {
            (Ok(()), written) => written,
            // If the source changed, report that in preference to a build error. The change is the likely cause of
            // errors such as a missing or truncated file.
            (Err(error @ Error::SourceChanged { .. }), _) | (Err(error), Ok(_)) | (Err(_), Err(error)) => Err(error),
        }
    }

    /// Downloads, reads and sorts the sources, then writes the shards.
    async fn write_shards(
        self: &Arc<Self>,
        only: Option<u16>,
        dir: TempDir,
        on_progress: &ProgressFn,
    ) -> Result<(shards::WrittenShards, TempDir), Error> {
        listing::download(self, only, dir.path(), on_progress).await?;
        let stop = CancelGuard::default();
        let (build, cancelled, on_progress) = (Arc::clone(self), Arc::clone(&stop.0), Arc::clone(on_progress));
        // The thread owns the temporary directory, so the directory is removed if the thread exits early.
        let prepared = tokio::task::spawn_blocking(move || {
            let sorted = sort::sort(&build, only, dir.path(), &on_progress, &cancelled)?;
            let downloads = listing::download_dir(dir.path());
            fs::remove_dir_all(&downloads).map_err(|source| Error::Temp { path: downloads, source })?;
            let written = shards::write(&build, only, sorted, dir.path(), &on_progress, &cancelled)?;
            Ok::<_, Error>((written, dir))
        });
        prepared.await.map_err(|_| Error::Panicked)?
    }

    fn create_temp_dir(&self, repository: &Repository) -> Result<TempDir, Error> {
        let default_parent = || repository.local_root().unwrap_or_else(std::env::temp_dir);
        let parent = self.temp_dir.clone().unwrap_or_else(default_parent);
        self.check_outside_source(&parent)?;
        if let Some(root) = repository.local_root() {
            self.check_outside_source(&root)?;
        }
        // The path of a source in object storage is its URL.
        let url = Path::new(repository.url());
        if self.reads_rocksdb() && self.sources.iter().any(|source| url.starts_with(&source.path)) {
            return Err(Error::InsideSource { dir: url.to_owned() });
        }
        let created = tempfile::Builder::new().prefix(layout::BUILD_DIR_PREFIX).tempdir_in(&parent);
        created.map_err(|source| Error::Temp { path: parent, source })
    }
}

/// Runs `work`, and drops it if `stop` completes first. `work` must not write to the dataset, because it gets no chance
/// to clean up.
async fn cancellable<T>(
    stop: Pin<&mut impl Future<Output = ()>>,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        biased;
        done = work => done,
        () = stop => Err(Error::Cancelled),
    }
}

/// A guard that cancels the build's threads when dropped.
#[derive(Default)]
struct CancelGuard(Arc<AtomicBool>);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Built {
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }
}
