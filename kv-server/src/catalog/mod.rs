//! Routes keys to datasets and tracks the version that each dataset serves.
//!
//! ```text
//! (database, key) ─► Serving ─► dataset ─► version ─► shard of the key's hash slot
//!                       ▲
//!          Catalog::switch, one pointer store
//! ```
//!
//! Each event loop holds a [`Serving`], an immutable snapshot of the current versions, and checks for a newer one on
//! every wakeup. A version is closed when the last snapshot that refers to it is dropped. The `manage` module
//! downloads, verifies and selects versions.

mod read_mode;
mod serving;
mod version;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use dataset::{KeyLoss, Manifest, VersionId};
use types::Lock as _;

pub use read_mode::MemoryBudget;
pub use serving::{Route, ServedDataset, Serving};
pub(crate) use version::get_nonblocking;
pub use version::{OpenError, ShardSelection, Version, VersionShard};

/// Configuration of one dataset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatasetSpec {
    pub name: String,
    /// Database number that clients `SELECT` to reach the dataset.
    pub db: u32,
    /// Prefix that clients add to keys. Stored keys do not include it.
    pub prefix: Vec<u8>,
    pub source: Source,
    /// Column family of a [`Source::Directory`]. Default: the only one that has records.
    pub column_family: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// Versions in object storage.
    Repository(url::Url),
    /// An externally built RocksDB directory, served as is.
    Directory(PathBuf),
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("unknown dataset {name:?}")]
    UnknownDataset { name: String },
    #[error("duplicate dataset name {name:?}; append ',name=NAME' to one of the datasets")]
    DuplicateName { name: String },
    #[error("{first:?} and {second:?} have the same database and prefix; append ',db=N' or ',prefix=TEXT' to one")]
    DuplicateRoute { first: String, second: String },
}

/// The datasets being served. Shared by all threads. Only switching a dataset's version takes a lock.
pub struct Catalog {
    specs: Vec<DatasetSpec>,
    selection: ShardSelection,
    memory: MemoryBudget,
    serving: ArcSwap<Serving>,
    generation: AtomicU64,
    /// For each dataset, the versions that are open, whether they are served or not.
    opened: Vec<ArcSwap<BTreeMap<VersionId, Arc<Version>>>>,
    /// For each dataset, the versions that await confirmation. They are not part of `serving`, because a new snapshot
    /// invalidates the caches of clients.
    unconfirmed: Vec<ArcSwap<BTreeMap<VersionId, KeyLoss>>>,
    /// Serializes version switches. Held while a new `Serving` snapshot is derived from the current snapshot.
    switching: Mutex<()>,
    listeners: Mutex<Vec<Box<dyn Fn() + Send + Sync>>>,
}

impl Catalog {
    /// Creates a catalog that serves nothing yet. `selection` selects the shards that this server holds.
    pub fn new(specs: Vec<DatasetSpec>, selection: ShardSelection, memory: MemoryBudget) -> Result<Self, Error> {
        for (index, spec) in specs.iter().enumerate() {
            for other in &specs[..index] {
                if other.name == spec.name {
                    return Err(Error::DuplicateName { name: spec.name.clone() });
                }
                if (other.db, &other.prefix) == (spec.db, &spec.prefix) {
                    return Err(Error::DuplicateRoute { first: other.name.clone(), second: spec.name.clone() });
                }
            }
        }
        Ok(Self {
            serving: ArcSwap::from_pointee(Serving::empty(&specs)),
            generation: AtomicU64::new(0),
            opened: specs.iter().map(|_| ArcSwap::default()).collect(),
            unconfirmed: specs.iter().map(|_| ArcSwap::default()).collect(),
            switching: Mutex::new(()),
            listeners: Mutex::new(Vec::new()),
            specs,
            selection,
            memory,
        })
    }

    /// Returns the datasets in command-line order, which is also their order in [`Serving::datasets`].
    pub fn specs(&self) -> &[DatasetSpec] {
        &self.specs
    }

    /// Returns a dataset's position in [`Catalog::specs`].
    pub fn index_of(&self, name: &[u8]) -> Option<usize> {
        self.specs.iter().position(|spec| spec.name.as_bytes() == name)
    }

    /// Replaces the list of a dataset's open versions.
    pub fn set_opened(&self, name: &str, versions: BTreeMap<VersionId, Arc<Version>>) {
        if let Some(index) = self.index_of(name.as_bytes()) {
            self.opened[index].store(Arc::new(versions));
        }
    }

    /// Returns a version of the dataset at `index`, if it is open.
    pub fn opened(&self, index: usize, version: VersionId) -> Option<Arc<Version>> {
        self.opened[index].load().get(&version).cloned()
    }

    /// Replaces the list of a dataset's versions that await confirmation.
    pub fn set_unconfirmed(&self, name: &str, versions: BTreeMap<VersionId, KeyLoss>) {
        if let Some(index) = self.index_of(name.as_bytes()) {
            self.unconfirmed[index].store(Arc::new(versions));
        }
    }

    /// Returns the key loss of a version of the dataset at `index`, if it awaits confirmation.
    pub fn key_loss(&self, index: usize, version: VersionId) -> Option<KeyLoss> {
        self.unconfirmed[index].load().get(&version).copied()
    }

    /// Opens the version in `dir` without serving it.
    ///
    /// With a manifest, the shards are `shard-0000` and so on. Without a manifest, `dir` itself is the only shard.
    /// Blocks while RocksDB reads metadata.
    pub fn open(&self, name: &str, dir: &Path, manifest: Option<Arc<Manifest>>) -> Result<Version, OpenError> {
        let index = self.index_of(name.as_bytes());
        if let (Some(manifest), Some(index)) = (&manifest, index) {
            let (built_for, served_as) = (manifest.key_prefix.as_bytes(), self.specs[index].prefix.as_slice());
            // The prefix affects which shard a key belongs to, so it must match the prefix used for the build. The
            // exception is a single-shard version that was built without a prefix.
            let may_differ = manifest.shards.len() == 1 && built_for.is_empty();
            if built_for != served_as && !may_differ {
                let (built_for, served_as) = (manifest.key_prefix.clone(), String::from_utf8_lossy(served_as).into());
                return Err(OpenError::Prefix { built_for, served_as });
            }
        }
        let serving = self.serving();
        let others = serving.datasets().iter().enumerate().filter(|(other, _)| Some(*other) != index);
        let other_bytes =
            others.filter_map(|(_, dataset)| dataset.current.as_ref()).map(|version| version.bytes()).sum();
        let column_family = index.and_then(|index| self.specs[index].column_family.as_deref());
        Version::open(dir, manifest, column_family, &self.selection, &self.memory, other_bytes)
    }

    /// Starts serving `version` and returns the previous version. A caller that keeps the previous version can switch
    /// back to it immediately.
    pub fn switch(&self, name: &str, version: Arc<Version>) -> Result<Option<Arc<Version>>, Error> {
        let index = self.index_of(name.as_bytes());
        let index = index.ok_or_else(|| Error::UnknownDataset { name: name.to_owned() })?;
        let replaced = {
            let _guard = self.switching.locked();
            let (next, replaced) = self.serving.load().with_version(index, version);
            let generation = next.generation();
            // Store the generation before the snapshot. Otherwise one thread could serve the new version while other
            // threads, which poll the generation, cannot yet detect the switch.
            self.generation.store(generation, Ordering::Release);
            self.serving.store(Arc::new(next));
            replaced
        };
        // Wake idle event loops, which would otherwise keep the old snapshot and its version alive.
        self.listeners.locked().iter().for_each(|listener| listener());
        Ok(replaced)
    }

    /// Returns a snapshot of the dataset versions that are being served.
    pub fn serving(&self) -> Arc<Serving> {
        self.serving.load_full()
    }

    /// Returns the current [`Serving::generation`]. Costs one atomic load, so it is cheap to poll.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Registers `listener` to be called after each switch of a dataset version. The call runs on the thread that made
    /// the switch.
    pub fn on_change(&self, listener: impl Fn() + Send + Sync + 'static) {
        self.listeners.locked().push(Box::new(listener));
    }
}
