//! Checks and repairs the cluster's object storage. The storage must be the right volume, and must contain every object
//! referenced by the replicated state.
//!
//! ```text
//! adoption ──► the storage has the cluster's marker, or nothing is written to it
//! scrub    ──► reads each object in turn ──► damage: missing or corrupt ──► repair: list or scan again
//! ```
//!
//! `maintenance` runs the scrub. The Raft log records repairs but not damage, so a new leader must detect the damage
//! again. The scrub's checkpoint tells it where to look first.

mod adoption;
pub(crate) mod audited_revocations;
pub(crate) mod cache;
pub(crate) mod damage;
mod health;
pub(crate) mod heartbeat;
pub(crate) mod ledger;
pub(crate) mod object;
pub(crate) mod repair;
pub(crate) mod revocations;
pub(crate) mod rounds;
pub(crate) mod successor;

use std::{
    path::Path,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use store::{Error, Store};
use tokio::time::timeout;

use crate::{cluster::Replica, disk::Disks};
use adoption::Adoption;
use damage::Damage;
use health::StorageHealth;
pub(crate) use health::probe;
use rounds::Rounds;

/// Maximum time that a call waits for the cluster's marker object to be written to the storage.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster's object storage, with its health and known damage.
pub(crate) struct Storage {
    pub(crate) replica: Arc<Replica>,
    adoption: Adoption,
    pub(crate) store: Store,
    pub(crate) disks: Arc<Disks>,
    pub(crate) health: StorageHealth,
    pub(crate) damage: Damage,
    pub(crate) rounds: Rounds,
    /// Whether the bucket keeps old heartbeats, and no known rule expires them. Only the leader finds that out.
    pub(crate) keeps_old_versions: AtomicBool,
}

impl Storage {
    /// Wraps `store`. The member uses its local directory `dir` to remember whether it has seen the cluster's marker
    /// object.
    pub(crate) fn new(replica: Arc<Replica>, store: Store, disks: Arc<Disks>, dir: &Path) -> Self {
        let adoption = Adoption::load(dir, &store);
        Self {
            replica,
            adoption,
            store,
            disks,
            health: StorageHealth::default(),
            damage: Damage::default(),
            rounds: Rounds::default(),
            keeps_old_versions: AtomicBool::new(false),
        }
    }

    /// Checks that the storage contains this cluster's marker object. If the marker is missing, the leader writes it,
    /// but only if the storage clearly belongs to this cluster.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        match self.store.check_marker().await {
            Ok(()) => {}
            Err(error @ Error::MarkerMissing { .. }) => {
                // Only the leader may adopt: a follower's stale state could make an empty directory look correct.
                if !self.replica.raft.is_leader() || self.replica.ensure_leader().await.is_err() {
                    return Err(error);
                }
                let oldest = self.replica.view.read(adoption::oldest_objects);
                if !adoption::is_adoptable(&self.store, &oldest, self.adoption.has_seen_marker()).await? {
                    return Err(error);
                }
                self.store.write_marker().await?;
                tracing::info!(url = self.store.url(), "object storage adopted");
            }
            Err(error) => return Err(error),
        }
        self.adoption.record_marker_seen().await;
        Ok(())
    }

    /// Waits until the storage has the cluster's marker object. A new cluster needs the marker before its first write.
    /// Returns `Ok` on timeout, because the caller's next write will report the problem.
    pub(crate) async fn await_adoption(&self) -> Result<(), Error> {
        if self.adoption.has_seen_marker() {
            return Ok(());
        }
        timeout(ADOPTION_TIMEOUT, self.check()).await.unwrap_or(Ok(()))
    }

    /// Like [`Self::await_adoption`], but returns whether the marker may still be written soon. That ends with the first
    /// conclusive [`probe`].
    pub(crate) async fn is_adoption_pending(&self) -> bool {
        let is_storage_usable = matches!(self.await_adoption().await, Ok(()) | Err(Error::MarkerMissing { .. }));
        is_storage_usable && !self.adoption.has_seen_marker() && self.health.last_error().is_none()
    }

    /// Writes the cluster's marker object at an administrator's request. Returns false if the marker already existed.
    pub(crate) async fn force_adoption(&self) -> Result<bool, Error> {
        match self.store.check_marker().await {
            Err(Error::MarkerMissing { .. }) => self.store.write_marker().await?,
            checked => return checked.map(|()| false),
        }
        tracing::warn!(url = self.store.url(), "object storage adopted on request");
        self.adoption.record_marker_seen().await;
        self.health.record(String::new());
        self.rounds.request(self.replica.view.cluster_time());
        Ok(true)
    }
}
