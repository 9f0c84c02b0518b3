//! Probes the object storage periodically, so that the status reports a failure before jobs encounter it.

use std::{sync::Mutex, time::Duration};

use store::Error;
use tokio::time::timeout;
use types::Lock as _;

use super::Storage;
use crate::jobs::{Failure, Pass};

/// Interval between probes of a healthy bucket. Also used as the timeout for all probes.
const BUCKET_INTERVAL: Duration = Duration::from_secs(30);
/// Probe interval for a bucket that failed its last probe or does not have the cluster's marker object yet.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// Probe interval for a local directory.
const LOCAL_INTERVAL: Duration = Duration::from_millis(500);

/// The error of the last probe: empty if it succeeded, and `None` before the first result.
#[derive(Debug, Default)]
pub(crate) struct StorageHealth(Mutex<Option<String>>);

impl StorageHealth {
    pub(crate) fn last_error(&self) -> Option<String> {
        self.0.locked().clone()
    }

    pub(crate) fn record(&self, error: String) {
        let before = self.0.locked().replace(error.clone());
        match (before.unwrap_or_default().is_empty(), error.is_empty()) {
            (true, false) => tracing::error!(error, "object storage is unavailable"),
            (false, true) => tracing::info!("object storage is available again"),
            _as_before => {}
        }
    }
}

/// Probes the storage and records its health.
pub(crate) async fn probe(storage: &Storage, pass: &mut Pass) -> Result<(), Failure> {
    let error = find_error(storage).await;
    pass.next_in(match error.as_deref() {
        _ if storage.store.local_root().is_some() => LOCAL_INTERVAL,
        Some("") => BUCKET_INTERVAL,
        Some(_) | None => RETRY_INTERVAL,
    });
    let Some(error) = error else {
        pass.defer();
        return Ok(());
    };
    storage.health.record(error.clone());
    if error.is_empty() { Ok(()) } else { Err(error.into()) }
}

/// Probes the storage and returns the error message, which is empty on success.
///
/// Returns `None` if the result is inconclusive. This happens when the cluster's marker object is missing but may still
/// be written by a leader.
async fn find_error(storage: &Storage) -> Option<String> {
    let is_decided = storage.adoption.has_seen_marker()
        || (storage.replica.raft.is_leader() && storage.replica.ensure_leader().await.is_ok());
    match timeout(BUCKET_INTERVAL, storage.check()).await {
        Ok(Ok(())) => Some(String::new()),
        Ok(Err(Error::MarkerMissing { .. })) if !is_decided => None,
        Ok(Err(error @ Error::MarkerMissing { .. })) => {
            Some(format!("{error}; if the storage is permanently lost, see `dragnet cluster storage --help`"))
        }
        Ok(Err(error)) => Some(error.summary()),
        Err(_) => Some(format!("timed out accessing {}", storage.store.url())),
    }
}
