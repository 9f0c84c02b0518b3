//! Detects a bucket in which the old versions of the heartbeat accumulate.
//!
//! That is a problem only if the bucket's lifecycle rules show that nothing expires them. An old version's age proves
//! nothing, because a rule that cannot be read may have any period.

use std::{sync::atomic::Ordering, time::Duration};

use store::keys;
use tokio::time::{Instant, timeout};

use crate::storage::Storage;

const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// Number of heartbeats between the checks while a rule is missing, so that a new one is noticed soon.
const RECHECK_HEARTBEATS: u32 = 10;
/// Time limit of a check, which delays the next heartbeat.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) const NO_RULE: &str = "the bucket keeps every heartbeat as an old version, and some servers refuse more \
                                  than 10,000; add a lifecycle rule that expires noncurrent versions after 1 day, or \
                                  turn versioning off";

/// A leader's knowledge of the heartbeat's old versions.
#[derive(Default)]
pub(crate) struct OldVersions {
    /// The version ID of the last heartbeat, if the storage returned one.
    version: Option<String>,
    checked_at: Option<Instant>,
    lacks_rule: bool,
}

impl OldVersions {
    /// Returns whether the last check found old versions, and lifecycle rules that do not expire them.
    pub(super) fn lacks_rule(&self) -> bool {
        self.lacks_rule
    }

    /// Records the `version` of a new heartbeat, and checks the one that it replaced if that is due.
    pub(super) async fn record(&mut self, storage: &Storage, version: Option<String>, heartbeat_interval: Duration) {
        if version.is_none() {
            *self = Self::default();
            storage.keeps_old_versions.store(false, Ordering::Relaxed);
        }
        let Some(replaced) = std::mem::replace(&mut self.version, version) else { return };
        let pause = if self.lacks_rule { heartbeat_interval * RECHECK_HEARTBEATS } else { CHECK_INTERVAL };
        if self.checked_at.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        self.checked_at = Some(Instant::now());
        match timeout(CHECK_TIMEOUT, self.check(storage, &replaced)).await {
            Ok(Ok(())) => {}
            // Servers without versioning may reject the request.
            Ok(Err(error)) => tracing::debug!(error = error.summary(), "failed to check for old versions"),
            Err(_) => tracing::debug!("timed out checking for old versions"),
        }
    }

    async fn check(&mut self, storage: &Storage, replaced: &str) -> Result<(), store::Error> {
        let key = keys::heartbeat(&storage.replica.identity.cluster_id);
        let is_kept = storage.store.keeps_version(&key, replaced).await?;
        let is_removed = if is_kept { storage.store.expires_old_versions(&key).await } else { Some(true) };
        self.lacks_rule = is_removed == Some(false);
        let was_kept = storage.keeps_old_versions.swap(is_removed != Some(true), Ordering::Relaxed);
        if is_removed.is_none() && !was_kept {
            tracing::warn!(key, "bucket keeps every heartbeat; make sure that a lifecycle rule expires old versions");
        }
        Ok(())
    }
}
