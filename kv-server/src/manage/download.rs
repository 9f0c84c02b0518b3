//! Downloads one dataset version from object storage, resuming if it was interrupted. The version's final directory
//! appears only when the download is complete and verified.
//!
//! Each chunk is checked against its SHA-256 on arrival, so corruption is reported early, with the file and offset. A
//! second pass reads all records, because even intact files may differ from the manifest's description of them.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use dataset::{FetchOptions, FetchProgress, Manifest, RateLimit, VersionId, manifest::ShardEntry};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    disk::{DatasetDir, free_bytes},
    error::Error,
    open_versions::read_manifest,
    reconciler::Config,
    storage::Storage,
    throttle::Throttle,
    verify,
};
use crate::catalog::ShardSelection;

pub(crate) struct Download {
    pub(crate) storage: Storage,
    pub(crate) dataset_dir: DatasetDir,
    pub(crate) version: VersionId,
    /// The version being served during the download.
    pub(crate) served: Option<VersionId>,
    pub(crate) config: Arc<Config>,
    pub(crate) rate: RateLimit,
    /// Throttle for reading local files.
    pub(crate) throttle: Throttle,
    pub(crate) cancel: CancellationToken,
    /// Number of bytes of this download that are on disk so far.
    pub(crate) done_bytes: Arc<AtomicU64>,
    pub(crate) total_bytes: Arc<AtomicU64>,
    /// Total bytes fetched from storage, across all versions.
    pub(crate) fetched_bytes: Arc<AtomicU64>,
    /// A one-shot signal that the transfer is complete and verification has started. Despite its type, it stops no
    /// work.
    pub(crate) verifying: CancellationToken,
}

impl Download {
    pub(crate) async fn run(self) -> Result<(), Error> {
        let version = self.version;
        tokio::select! {
            () = self.cancel.cancelled() => return Err(Error::Cancelled),
            fetched = self.fetch() => fetched?,
        }
        self.verifying.cancel();
        let (dir, selection) = (self.dataset_dir.download(version), self.config.shards.clone());
        verify::records(dir, version, selection, self.cancel.clone(), self.throttle.clone()).await?;
        let dataset_dir = self.dataset_dir.clone();
        let committed = tokio::task::spawn_blocking(move || dataset_dir.commit_download(version)).await;
        Ok(committed.map_err(|panic| Error::Panicked { reason: panic.to_string() })??)
    }

    async fn fetch(&self) -> Result<(), Error> {
        let version = self.version;
        let manifest = self.manifest().await?;
        let shards = selected_shards(&manifest, &self.config)?;
        self.check_slot_coverage(&manifest, &shards)?;
        self.check_free_space(&shards)?;
        let dir = self.dataset_dir.download(version);
        let (done, fetched) = (self.done_bytes.clone(), self.fetched_bytes.clone());
        let options = FetchOptions {
            rate: self.rate.clone(),
            check_rate: self.throttle.rate(),
            low_priority: self.throttle.is_low_priority(),
            chunk_timeout: self.config.storage_timeout,
            progress: Arc::new(move |arrived: FetchProgress| {
                done.fetch_add(arrived.bytes(), Ordering::Relaxed);
                if let FetchProgress::Fetched(bytes) = arrived {
                    fetched.fetch_add(bytes, Ordering::Relaxed);
                }
            }),
            ..FetchOptions::default()
        };
        let indexes: Vec<u16> = shards.iter().map(|shard| shard.index).collect();
        let fetched = self.storage.repository().await?.fetch(&manifest, &indexes, &dir, &options).await;
        fetched.map_err(|source| Error::Fetch { version, source: Box::new(source) })
    }

    async fn manifest(&self) -> Result<Manifest, Error> {
        let (version, max_wait) = (self.version, self.config.storage_timeout);
        let stalled =
            |_| Error::StorageTimeout { object: format!("the manifest of version {version}"), timeout: max_wait };
        let repository = self.storage.repository().await?;
        let read = timeout(max_wait, repository.manifest(&version)).await.map_err(stalled)?;
        read.map_err(|source| Error::Manifest { version, source })
    }

    /// Checks that this server would still hold all of its current hash slots in the new dataset version.
    ///
    /// If the shard count changes, the same shard number covers different slots. Clients would not learn of the change,
    /// and would ask this server for keys that it no longer holds.
    fn check_slot_coverage(&self, manifest: &Manifest, shards: &[&ShardEntry]) -> Result<(), Error> {
        let (ShardSelection::Only(_), Some(served)) = (&self.config.shards, self.served) else { return Ok(()) };
        let Ok(before) = read_manifest(&self.dataset_dir.version(served), served) else { return Ok(()) };
        let is_held = |slot: &u16| shards.iter().any(|shard| (shard.slots.first..=shard.slots.last).contains(slot));
        let mut slots = verify::selected_shards(&before, &self.config.shards)
            .flat_map(|shard| shard.slots.first..=shard.slots.last);
        match slots.find(|slot| !is_held(slot)) {
            None => Ok(()),
            Some(slot) => Err(Error::SlotsChanged { version: self.version, shards: manifest.shards.len(), slot }),
        }
    }

    fn check_free_space(&self, shards: &[&ShardEntry]) -> Result<(), Error> {
        let needed = shards.iter().map(|shard| shard.file_bytes()).fold(0, u64::saturating_add);
        self.total_bytes.store(needed, Ordering::Relaxed);
        let (version, dir, reserve) = (self.version, self.dataset_dir.path().to_owned(), self.config.reserve);
        let free = free_bytes(&dir)?;
        let needed = needed.saturating_sub(self.dataset_dir.downloaded(version, shards));
        match needed.saturating_add(reserve) <= free {
            true => Ok(()),
            false => Err(Error::NoSpace { version, dir, needed, reserve, free }),
        }
    }
}

/// Returns the shards in `manifest` that this server is configured to hold. Fails if there are none.
fn selected_shards<'a>(manifest: &'a Manifest, config: &'a Config) -> Result<Vec<&'a ShardEntry>, Error> {
    let held: Vec<_> = verify::selected_shards(manifest, &config.shards).collect();
    match held.is_empty() {
        true => Err(Error::NoSelectedShard { version: manifest.version, shards: manifest.shards.len() }),
        false => Ok(held),
    }
}
