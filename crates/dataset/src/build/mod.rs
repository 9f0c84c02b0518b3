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
mod publish;
mod shards;
mod sort;
mod source;

use std::{
    collections::BTreeSet,
    future,
    path::PathBuf,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tempfile::TempDir;
use types::{Name, Timestamp};

pub use distributed::{BuildId, BuildIdError, Part};
pub use error::{Error, RowError, RowLocation};
pub use publish::Built;
pub use source::Format;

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
    pub key: String,
    pub value: Value,
    pub shards: u16,
    /// The prefix that clients prepend to source keys in lookups.
    pub key_prefix: String,
    pub on_duplicate: OnDuplicate,
    /// Approximate memory budget in bytes for buffered rows and writer state. At least [`MIN_MEMORY`] is used.
    ///
    /// The budget is exceeded if a single row is larger than it. If the budget per core is small, shards are split into
    /// smaller files.
    pub memory: usize,
    /// Directory for sorted runs and shards, which need about twice the size of the keys and values.
    ///
    /// Defaults to the dataset's directory if it is local, so that finished files can be linked instead of copied, and
    /// to the system's temporary directory otherwise.
    pub temp_dir: Option<PathBuf>,
    pub announce: bool,
    pub builder: Builder,
    pub now: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceFile {
    pub path: PathBuf,
    pub format: Format,
    /// Partition columns that apply to all rows of the file.
    pub partitions: Vec<PartitionColumn>,
}

/// A Hive-style partition column. Spark, Hive and data warehouses encode it in a directory name, such as
/// `day=2026-12-01/`, and omit it from the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionColumn {
    pub name: String,
    /// The value, or `None` for null.
    pub value: Option<String>,
}

impl PartitionColumn {
    /// Parses a `name=value` directory name, decoding percent escapes and Hive's null marker. Returns `None` for other
    /// names.
    pub fn parse(dir: &str) -> Option<Self> {
        const NULL: &str = "__HIVE_DEFAULT_PARTITION__";
        let (name, value) = dir.split_once('=').filter(|(name, _)| !name.is_empty())?;
        Some(Self { name: percent_decode(name), value: (value != NULL).then(|| percent_decode(value)) })
    }
}

fn percent_decode(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, after @ ..] = rest {
        let escaped = after.get(..2).filter(|_| *first == b'%').and_then(|digits| hex::decode(digits).ok());
        match escaped {
            Some(byte) => {
                bytes.extend(byte);
                rest = &after[2..];
            }
            None => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    String::from_utf8(bytes).unwrap_or_else(|_| text.to_owned())
}

impl SourceFile {
    pub fn new(path: PathBuf, format: Format) -> Self {
        Self { path, format, partitions: Vec::new() }
    }
}

/// The columns that form a key's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Column(String),
    /// All columns except the key, as one compact JSON object with sorted field names.
    Json,
    /// The given columns, as one compact JSON object with sorted field names.
    Columns(BTreeSet<String>),
}

/// The policy for rows with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDuplicate {
    Error,
    First,
    Last,
}

/// A progress report from a build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BuildProgress {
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

    /// Builds one version, cancelling the build if `stop` completes first.
    ///
    /// Cancellation removes the uploaded files and returns [`Error::Cancelled`]. Cancellation is ignored once the
    /// upload is complete. In contrast, dropping the future leaves the uploaded files behind.
    pub async fn run_until(
        self,
        repository: &Repository,
        on_progress: ProgressFn,
        stop: impl Future<Output = ()>,
    ) -> Result<Built, Error> {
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

    /// Reads and sorts the sources, then writes the shards to the local disk. If `only` is set, writes only that shard.
    async fn prepare(
        self: &Arc<Self>,
        only: Option<u16>,
        dir: TempDir,
        on_progress: &ProgressFn,
    ) -> Result<(shards::WrittenShards, TempDir), Error> {
        let stop = CancelGuard::default();
        let (build, cancelled, on_progress) = (Arc::clone(self), Arc::clone(&stop.0), Arc::clone(on_progress));
        // The thread owns the directory, so it is removed if the thread exits early.
        let prepared = tokio::task::spawn_blocking(move || {
            let sorted = sort::sort(&build, only, dir.path(), &on_progress, &cancelled)?;
            let written = shards::write(&build, only, sorted, dir.path(), &on_progress, &cancelled)?;
            Ok::<_, Error>((written, dir))
        });
        prepared.await.map_err(|_| Error::Panicked)?
    }

    fn create_temp_dir(&self, repository: &Repository) -> Result<TempDir, Error> {
        let default_parent = || repository.local_root().unwrap_or_else(std::env::temp_dir);
        let parent = self.temp_dir.clone().unwrap_or_else(default_parent);
        let created = tempfile::Builder::new().prefix(layout::BUILD_DIR_PREFIX).tempdir_in(&parent);
        created.map_err(|source| Error::Temp { path: parent, source })
    }
}

/// Runs `work`, dropping it if `stop` completes first. Do not use it for work that writes to the dataset.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_partition_directory_names() {
        let column = |name: &str, value: Option<&str>| {
            Some(PartitionColumn { name: name.to_owned(), value: value.map(str::to_owned) })
        };
        assert_eq!(PartitionColumn::parse("day=2026-12-01"), column("day", Some("2026-12-01")));
        assert_eq!(PartitionColumn::parse("at=08%3A30=%C3%A9 100%"), column("at", Some("08:30=é 100%")));
        assert_eq!(PartitionColumn::parse("day=__HIVE_DEFAULT_PARTITION__"), column("day", None));
        assert_eq!((PartitionColumn::parse("older"), PartitionColumn::parse("=x")), (None, None));
    }
}
