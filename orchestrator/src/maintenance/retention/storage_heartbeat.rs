//! Storage heartbeats, which detect other clusters on the same object storage and measure clock skew.
//!
//! A cluster would treat another cluster's objects as garbage. Each leader therefore writes a heartbeat object
//! periodically, and no objects are deleted while another cluster has a recent heartbeat. The operator also waits for
//! a cluster's heartbeats to stop before it restores that cluster automatically.
//!
//! Heartbeat times come from the storage's clock. Comparing them with cluster time keeps data from expiring early if
//! cluster time is ahead.

use std::{sync::atomic::Ordering, time::Duration};

use futures::TryStreamExt as _;
use store::{ObjectInfo, Store, keys};
use types::Timestamp;

use super::old_versions::{NO_RULE, OldVersions};
use crate::{
    jobs::{Failure, Pass},
    storage::{
        Storage,
        heartbeat::{Heartbeat, INTERVAL},
    },
};

/// Age at which another cluster's heartbeat is ignored.
const HEARTBEAT_TTL_MS: u64 = 7 * 24 * 3_600_000;
/// Tolerated skew between cluster time and the object storage's clock. Clocks normally differ by seconds, and some
/// storage timestamps have a resolution of only 1 s.
const TOLERANCE_MS: u64 = 300_000;

pub(super) struct StorageUsers {
    /// Time of this cluster's heartbeat.
    pub(super) at: Timestamp,
    /// Other clusters with a recent heartbeat.
    pub(super) others: Vec<String>,
}

impl StorageUsers {
    /// Returns how far cluster time is ahead of the storage's clock, in milliseconds, or 0 if within the tolerance.
    pub(super) fn skew_ms(&self, now: Timestamp) -> u64 {
        let ahead = now.0.saturating_sub(self.at.0);
        if ahead > TOLERANCE_MS { ahead } else { 0 }
    }
}

/// Writes an additional heartbeat, and reads those of all clusters.
pub(super) async fn write_heartbeat(storage: &Storage) -> Result<StorageUsers, store::Error> {
    exchange_heartbeats(&storage.store, &storage.replica.identity.cluster_id, &storage.replica.advertise).await
}

async fn exchange_heartbeats(store: &Store, cluster_id: &str, address: &str) -> Result<StorageUsers, store::Error> {
    let own = keys::heartbeat(cluster_id);
    let mut probed_at = None;
    match store.put(&own, Heartbeat::new(address, INTERVAL).encode()).await {
        // The periodic heartbeat reports this. The caller needs only the time, which any new object shows.
        Err(error) if error.is_version_limit() => {
            store.put(keys::CLOCK_PROBE, Vec::new().into()).await?;
            probed_at = Some(store.stat(keys::CLOCK_PROBE).await?.map_or(0, |probe| probe.written_at_ms));
        }
        written => written?,
    }
    let heartbeats: Vec<ObjectInfo> = store.list_with_times(keys::HEARTBEATS).try_collect().await?;
    let written_at = heartbeats.iter().find(|heartbeat| heartbeat.key == own).map(|heartbeat| heartbeat.written_at_ms);
    let at = probed_at.or(written_at).unwrap_or(0);
    let others = heartbeats
        .iter()
        .filter(|heartbeat| heartbeat.key != own && heartbeat.written_at_ms.saturating_add(HEARTBEAT_TTL_MS) > at);
    let name = |heartbeat: &ObjectInfo| heartbeat.key.rsplit('/').next().unwrap_or_default().to_owned();
    Ok(StorageUsers { at: Timestamp(at), others: others.map(name).collect() })
}

/// Reads the storage's clock by writing a heartbeat. Returns `None` if the storage is unavailable.
pub(crate) async fn storage_time(storage: &Storage) -> Option<Timestamp> {
    storage.await_adoption().await.ok()?;
    write_heartbeat(storage).await.ok().map(|users| users.at).filter(|at| at.0 > 0)
}

/// Writes the leader's periodic heartbeat, even if garbage collection is disabled. Fails while its old versions
/// accumulate.
pub(crate) async fn heartbeat(
    storage: &Storage,
    interval: Duration,
    old_versions: &mut OldVersions,
    pass: &mut Pass,
) -> Result<(), Failure> {
    storage.replica.ensure_leader().await?;
    storage.await_adoption().await?;
    let key = keys::heartbeat(&storage.replica.identity.cluster_id);
    let content = Heartbeat::new(&storage.replica.advertise, interval).encode();
    let version = match storage.store.put_with_version(&key, content).await {
        Err(error) if error.is_version_limit() => {
            storage.keeps_old_versions.store(true, Ordering::Relaxed);
            pass.next_in(interval);
            return Err(format!("{}; add a lifecycle rule that expires old versions", error.summary()).into());
        }
        written => written?,
    };
    Box::pin(old_versions.record(storage, version, interval)).await;
    if old_versions.lacks_rule() {
        pass.fail(NO_RULE.to_owned());
    }
    pass.next_in(interval);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[tokio::test]
    async fn clusters_on_one_storage_see_each_others_recent_heartbeats() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let others = async |cluster_id| exchange_heartbeats(&store, cluster_id, "a:1").await.unwrap().others;
        assert_eq!(others("blue").await, Vec::<String>::new());
        assert_eq!(others("green").await, ["blue"]);
        assert_eq!(others("blue").await, ["green"]);
        let eight_days = Duration::from_secs(8 * 24 * 3600);
        let green = File::options().write(true).open(dir.path().join("clusters/green")).unwrap();
        green.set_modified(green.metadata().unwrap().modified().unwrap() - eight_days).unwrap();
        assert_eq!(others("blue").await, Vec::<String>::new());
    }

    #[test]
    fn detects_a_clock_far_ahead_of_the_storage() {
        const YEAR_MS: u64 = 365 * 24 * 3_600_000;
        let users = StorageUsers { at: Timestamp(YEAR_MS), others: Vec::new() };
        assert_eq!(users.skew_ms(Timestamp(YEAR_MS + 2_000)), 0);
        assert_eq!(users.skew_ms(Timestamp(7)), 0);
        assert_eq!(users.skew_ms(Timestamp(2 * YEAR_MS)), YEAR_MS);
    }
}
