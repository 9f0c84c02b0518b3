//! Provides access to a site's configuration file, cells, storage and tenant placement.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use store::Store;
use tonic::Status;

use crate::{
    Cells, Clock, Connections, Placement, SiteFile, SiteStore,
    clock::{SystemClock, within},
    storage::STORAGE_TIMEOUT,
    watched_file::WatchedFile,
};

const PLACEMENT_KEY: &str = "placement.json";
/// Maximum number of compare-and-swap attempts to update the placement. Each conflict means that another writer
/// succeeded.
const MAX_UPDATE_ATTEMPTS: usize = 64;

/// An error from opening a site, such as an invalid site file.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot use the site file {}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("--cell-identities {} is not a directory", .0.display())]
    Identities(PathBuf),
    #[error("failed to open the site's storage")]
    Storage(#[from] store::Error),
}

/// A handle to a site's configuration, cells and storage, used by routers and controllers. Clones are cheap.
#[derive(Clone)]
pub struct Site {
    file: Arc<WatchedFile>,
    pub(crate) cells: Arc<dyn Cells>,
    store: Arc<dyn SiteStore>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Site {
    /// Creates a site with a fixed configuration.
    pub fn new(file: SiteFile, cells: Arc<dyn Cells>, store: Arc<dyn SiteStore>, clock: Arc<dyn Clock>) -> Self {
        Self { file: Arc::new(WatchedFile::fixed(file)), cells, store, clock }
    }

    /// Reads a site file and opens the site's storage. Cells are contacted on first use.
    ///
    /// `identities` is a directory of client certificates. It has one subdirectory, named after the cell, for each cell
    /// that requires a certificate.
    pub fn open(file: &Path, identities: Option<&Path>) -> Result<(Self, Arc<Connections>), OpenError> {
        if let Some(dir) = identities.filter(|dir| !dir.is_dir()) {
            return Err(OpenError::Identities(dir.to_owned()));
        }
        let file = Arc::new(WatchedFile::open(file)?);
        let store = Arc::new(Store::open(&file.get().storage)?);
        let connections = Arc::new(Connections::new(Arc::clone(&file), identities.map(Path::to_owned)));
        Ok((Self { file, cells: connections.clone(), store, clock: Arc::new(SystemClock::new()) }, connections))
    }

    /// Returns the most recent valid content of the site file.
    pub fn file(&self) -> Arc<SiteFile> {
        self.file.get()
    }

    /// Reads the placement from storage. Returns `None` until a controller has created or rebuilt it.
    pub async fn placement(&self) -> Result<Option<Placement>, Status> {
        self.get(PLACEMENT_KEY).await?.as_deref().map(Placement::decode).transpose()
    }

    pub(crate) async fn existing_placement(&self) -> Result<Placement, Status> {
        self.placement().await?.ok_or_else(no_placement)
    }

    /// Stores the initial tenant placement. Does nothing if a placement already exists.
    pub(crate) async fn create_placement(&self, placement: &Placement) -> Result<(), Status> {
        self.swap(PLACEMENT_KEY, None, placement.encode()).await.map(drop)
    }

    /// Updates the tenant placement atomically, and returns the result.
    ///
    /// `change` must be idempotent. It runs again after a write conflict, and the conflicting write may be this call's
    /// own earlier attempt.
    pub(crate) async fn update(
        &self,
        change: impl Fn(&mut Placement) -> Result<(), Status>,
    ) -> Result<Placement, Status> {
        for _ in 0..MAX_UPDATE_ATTEMPTS {
            let stored = self.get(PLACEMENT_KEY).await?.ok_or_else(no_placement)?;
            let before = Placement::decode(&stored)?;
            let mut after = before.clone();
            change(&mut after)?;
            if after == before {
                return Ok(after);
            }
            after.revision += 1;
            if self.swap(PLACEMENT_KEY, Some(&stored), after.encode()).await? {
                return Ok(after);
            }
        }
        Err(Status::unavailable("failed to update the tenant placement: too many concurrent changes; try again"))
    }

    pub(crate) async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Status> {
        within(&*self.clock, STORAGE_TIMEOUT, self.store.get(key)).await
    }

    pub(crate) async fn swap(&self, key: &str, expected: Option<&[u8]>, new: Vec<u8>) -> Result<bool, Status> {
        within(&*self.clock, STORAGE_TIMEOUT, self.store.compare_and_swap(key, expected, new)).await
    }
}

fn no_placement() -> Status {
    protocol::client::failing(
        "the site has no placement yet; check that `dragnet site control` is running and reaches every cell",
    )
}
