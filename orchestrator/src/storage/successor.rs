//! Stops a cluster that returns after its Orchestrator was restored from a backup.
//!
//! The operator restores a cluster once it has been silent for a while, but silence does not prove that it is gone. If
//! it returned, it would repeat every scan and alert, and its outdated backups would be the next ones to be restored.
//! So a restore leaves a record for each earlier cluster of the same Orchestrator, and a member that finds its
//! cluster's record exits.
//!
//! Clusters belong to the same Orchestrator if their members' addresses differ only in the pod's name. Nothing is
//! recorded or checked outside Kubernetes.

use std::time::Duration;

use store::{Store, keys};
use tokio::time::{sleep, timeout};

use super::heartbeat::Heartbeat;

/// Prefix of the records. Each is named after the replaced cluster, and holds the ID of its successor.
const SUCCESSORS: &str = "successors";
/// Time limit of a check. A storage outage must not keep a member from starting.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between checks while the storage fails. A cluster is most likely to have been replaced during such an outage.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
#[error(
    "this cluster was replaced by {successor}, which was restored from a backup and uses the same storage; delete this \
     Orchestrator, or to run it again, stop {successor} and delete the object {url}"
)]
pub(crate) struct Replaced {
    successor: String,
    url: String,
}

fn key(cluster_id: &str) -> String {
    format!("{SUCCESSORS}/{cluster_id}")
}

fn domain(address: &str) -> Option<&str> {
    Some(address.split_once('.')?.1)
}

/// Records that the cluster `cluster_id`, which has a member at `address`, replaces its Orchestrator's earlier clusters.
pub(crate) async fn record(storage_url: &str, cluster_id: &str, address: &str) -> Result<(), store::Error> {
    let Some(own_domain) = domain(address) else { return Ok(()) };
    let store = Store::open_existing(storage_url)?;
    for object in store.list(keys::HEARTBEATS).await? {
        let Some((_, other)) = object.key.rsplit_once('/') else { continue };
        let Some(content) = store.get_optional(&object.key).await? else { continue };
        if other != cluster_id && domain(&Heartbeat::decode(&content).address) == Some(own_domain) {
            store.put(&key(other), cluster_id.to_owned().into()).await?;
        }
    }
    Ok(())
}

/// Fails if the cluster has been replaced. Otherwise returns whether the storage responded.
pub(crate) async fn check(store: &Store, cluster_id: &str) -> Result<bool, Replaced> {
    let key = key(cluster_id);
    match timeout(CHECK_TIMEOUT, store.get_optional(&key)).await {
        Ok(Ok(Some(content))) => {
            let successor = String::from_utf8_lossy(&content).escape_debug().take(100).collect();
            Err(Replaced { successor, url: format!("{}/{key}", store.url().trim_end_matches('/')) })
        }
        Ok(Ok(None)) => Ok(true),
        // The storage probe reports the failure.
        Ok(Err(_)) | Err(_) => Ok(false),
    }
}

/// Checks every `interval` until the cluster has been replaced.
pub(crate) async fn wait_until_replaced(store: &Store, cluster_id: &str, interval: Duration) -> Replaced {
    loop {
        match check(store, cluster_id).await {
            Ok(true) => sleep(interval).await,
            Ok(false) => sleep(RETRY_INTERVAL).await,
            Err(replaced) => return replaced,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::heartbeat::INTERVAL, *};

    #[tokio::test]
    async fn restore_replaces_only_the_earlier_clusters_of_its_orchestrator() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}", dir.path().display());
        let store = Store::open(&url).unwrap();
        let clusters = [
            ("first", "main-2.main.red.svc:1", true),
            ("second", "main-0.main.red.svc:1", true),
            ("new", "main-0.main.red.svc:1", false),
            ("other-namespace", "main-0.main.blue.svc:1", false),
            ("other-name", "side-0.side.red.svc:1", false),
            ("older-release", "", false),
        ];
        for (cluster_id, address, _) in clusters {
            store.put(&keys::heartbeat(cluster_id), Heartbeat::new(address, INTERVAL).encode()).await.unwrap();
        }

        record(&url, "new", "main-0.main.red.svc:1").await.unwrap();

        for (cluster_id, _, is_replaced) in clusters {
            assert_eq!(check(&store, cluster_id).await.is_err(), is_replaced, "{cluster_id}");
        }
    }
}
