//! Restores a backup into a member's directory without starting the member, for `dragnet up`.

use std::{path::Path, time::Duration};

use protocol::v1::StoredCluster;
use tokio::time::{Instant, sleep};

use super::{RestoreOptions, restore, search};
use crate::{cluster::identity::Identity, storage::heartbeat};

const POLL_INTERVAL: Duration = Duration::from_millis(700);
/// Number of missed heartbeats after which a cluster counts as stopped.
const MISSED_HEARTBEATS: u64 = 2;

/// A failed restore.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Error(Cause);

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Backup(super::Error),
    #[error("failed to check whether a cluster still uses the object storage")]
    Storage(#[source] store::Error),
    #[error("the cluster {0} is still running on this object storage; stop it first")]
    Running(String),
}

impl Error {
    /// Returns whether the object storage is not that of the cluster that was backed up.
    pub fn is_wrong_storage(&self) -> bool {
        matches!(self.0, Cause::Backup(super::Error::WrongStorage { .. }))
    }
}

/// The backup that was restored.
#[derive(Debug)]
pub struct Restored {
    pub url: String,
    /// The time of the backup, in RFC 3339 format.
    pub taken_at: String,
}

/// Returns whether a member's directory has, or may have, the data of a cluster.
pub fn has_data(dir: &Path) -> bool {
    !matches!(Identity::load(dir), Ok(None))
}

/// Restores the backup at `url`, or the newest one under it, as a new cluster whose first member has `dir` and
/// `address`. Check [`has_data`] first.
pub async fn restore_into(dir: &Path, address: &str, url: &str, storage_url: &str) -> Result<Restored, Error> {
    let created = std::fs::create_dir_all(dir);
    created.map_err(|source| Error(Cause::Backup(super::Error::Disk { dir: dir.to_owned(), source })))?;
    let options = RestoreOptions { url, from_cluster_id: "", cluster_id: "", storage_url, home_tenant: "" };
    let (_, backup) = Box::pin(restore(dir, address, options)).await.map_err(|error| Error(Cause::Backup(error)))?;
    Ok(Restored { url: backup.url, taken_at: backup.taken_at.to_string() })
}

/// Waits until every cluster of an object storage has missed its heartbeats, which takes at most 1 minute. Fails as soon
/// as one writes a heartbeat. Calls `on_wait` once if it has to wait.
pub async fn wait_until_unused(storage_url: &str, on_wait: impl FnOnce()) -> Result<(), Error> {
    let read =
        async || Box::pin(search::in_storage(storage_url, "")).await.map_err(|error| Error(Cause::Storage(error)));
    // Releases up to 0.6 write a heartbeat only once per hour, which is too long to wait for.
    let max_interval_ms = u64::try_from(heartbeat::INTERVAL.as_millis()).unwrap_or(u64::MAX);
    let mut before = read().await?;
    let mut on_wait = Some(on_wait);
    let is_recent = |cluster: &StoredCluster| {
        cluster.silent_ms < MISSED_HEARTBEATS * cluster.heartbeat_interval_ms.min(max_interval_ms)
    };
    // A heartbeat that is dated in the future never looks old.
    let deadline = Instant::now() + Duration::from_millis(MISSED_HEARTBEATS * max_interval_ms);
    while before.values().any(is_recent) && Instant::now() < deadline {
        if let Some(on_wait) = on_wait.take() {
            on_wait();
        }
        sleep(POLL_INTERVAL).await;
        let now = read().await?;
        for (name, cluster) in &now {
            if before.get(name).is_none_or(|earlier| cluster.silent_ms < earlier.silent_ms) {
                return Err(Error(Cause::Running(name.clone())));
            }
        }
        before = now;
    }
    Ok(())
}
