//! Finds the clusters that have used an object storage or a backup location, for a node that has no cluster yet.
//!
//! This module only collects the evidence. The operator decides which of the clusters are predecessors of the new one.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1::StoredCluster;
use store::{Store, keys};

use super::{Backup, BackupLocation, Error};
use crate::storage::heartbeat::{self, Heartbeat};

/// Clusters by ID.
pub(crate) type Clusters = BTreeMap<String, StoredCluster>;

/// Returns the clusters with a marker or heartbeat in the storage at `url` whose ID starts with `prefix`.
///
/// If there are any, writes one empty object to read the storage's clock, because this node's clock may be wrong.
pub(crate) async fn in_storage(url: &str, prefix: &str) -> Result<Clusters, store::Error> {
    let store = Store::open_existing(url)?;
    let mut ids = names(&store, keys::MARKERS, prefix).await?;
    ids.extend(names(&store, keys::HEARTBEATS, prefix).await?);
    if ids.is_empty() {
        return Ok(Clusters::new());
    }
    let marks = names(&store, keys::BACKUP_MARKS, prefix).await?;
    let backed_up: BTreeSet<&str> = marks.iter().filter_map(|mark| Some(mark.rsplit_once('-')?.0)).collect();

    // Read the clock before the heartbeats, so that a delay cannot make them look older.
    store.put(keys::CLOCK_PROBE, Vec::new().into()).await?;
    let now_ms = written_at_ms(&store, keys::CLOCK_PROBE).await?;
    let mut clusters = Clusters::new();
    for cluster_id in ids {
        let (heartbeat, seen_at_ms) = last_sign_of_life(&store, &cluster_id).await?;
        let cluster = StoredCluster {
            cluster_id: cluster_id.clone(),
            address: heartbeat.address,
            in_storage: true,
            silent_ms: now_ms.zip(seen_at_ms).map_or(0, |(now, seen_at)| now.saturating_sub(seen_at)),
            heartbeat_interval_ms: heartbeat.interval_ms,
            took_backups: backed_up.contains(cluster_id.as_str()),
            other_storage_url: String::new(),
        };
        clusters.insert(cluster_id, cluster);
    }
    Ok(clusters)
}

/// Lists the backups at `url`, and adds what the newest backup of each cluster with the `prefix` says about it.
pub(crate) async fn add_backups(
    clusters: &mut Clusters,
    url: &str,
    prefix: &str,
    storage_url: &str,
) -> Result<Vec<Backup>, Error> {
    let location = BackupLocation::open(url)?;
    let backups = location.list().await?;
    let mut seen = BTreeSet::new();
    for backup in &backups {
        if !backup.cluster_id.starts_with(prefix) || !seen.insert(backup.cluster_id.clone()) {
            continue;
        }
        let header = location.header(backup).await?;
        let cluster = clusters.entry(backup.cluster_id.clone()).or_default();
        cluster.cluster_id.clone_from(&backup.cluster_id);
        let Some(header) = header else { continue };
        if cluster.address.is_empty() {
            cluster.address = header.address;
        }
        if header.storage_url.trim_end_matches('/') != storage_url.trim_end_matches('/') {
            cluster.other_storage_url = header.storage_url;
        }
    }
    Ok(backups)
}

/// Returns the names of the objects in `dir` that start with `prefix`.
async fn names(store: &Store, dir: &str, prefix: &str) -> Result<BTreeSet<String>, store::Error> {
    let objects = store.list(dir).await?;
    let names = objects.iter().filter_map(|object| object.key.strip_prefix(dir)?.strip_prefix('/'));
    Ok(names.filter(|name| name.starts_with(prefix) && !name.contains('/')).map(str::to_owned).collect())
}

/// Returns a cluster's heartbeat and the time at which it was written.
async fn last_sign_of_life(store: &Store, cluster_id: &str) -> Result<(Heartbeat, Option<u64>), store::Error> {
    let key = keys::heartbeat(cluster_id);
    if let Some(content) = store.get_optional(&key).await? {
        return Ok((Heartbeat::decode(&content), written_at_ms(store, &key).await?));
    }
    // Every release writes its first heartbeat seconds after its marker.
    Ok((Heartbeat::new("", heartbeat::INTERVAL), written_at_ms(store, &keys::marker(cluster_id)).await?))
}

/// Returns an object's modification time, or `None` if the storage does not report one.
async fn written_at_ms(store: &Store, key: &str) -> Result<Option<u64>, store::Error> {
    Ok(store.stat(key).await?.map(|object| object.written_at_ms).filter(|at| *at > 0))
}

#[cfg(test)]
mod tests {
    use std::{fs, time::Duration};

    use super::*;

    #[tokio::test]
    async fn empty_storage_is_not_written_to() {
        let dir = tempfile::tempdir().unwrap();
        let clusters = in_storage(&format!("file://{}", dir.path().display()), "main-").await.unwrap();
        assert_eq!((clusters.len(), fs::read_dir(dir.path()).unwrap().count()), (0, 0));
    }

    #[tokio::test]
    async fn heartbeats_of_all_releases_give_their_age_and_interval() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}", dir.path().display());
        let store = Store::open(&url).unwrap();
        let put = async |key: String, content: bytes::Bytes, minutes_ago: u64| {
            store.put(&key, content).await.unwrap();
            let file = fs::File::options().write(true).open(dir.path().join(key)).unwrap();
            // The extra 30 s keep the age clear of the rounding below.
            let age = Duration::from_secs(minutes_ago * 60 + 30);
            file.set_modified(file.metadata().unwrap().modified().unwrap() - age).unwrap();
        };
        put(keys::marker("main-new"), "".into(), 100).await;
        put(keys::heartbeat("main-new"), Heartbeat::new("a:1", Duration::from_secs(5)).encode(), 2).await;
        put(keys::heartbeat("main-old"), "main-old".into(), 50).await;
        put(keys::backup_mark("main-old", 7), "".into(), 60).await;
        put(keys::marker("main-young"), "".into(), 1).await;
        put(keys::marker("other-1"), "".into(), 1).await;

        let clusters = in_storage(&url, "main-").await.unwrap();

        let describe = |cluster: &StoredCluster| {
            let StoredCluster { cluster_id, address, silent_ms, heartbeat_interval_ms, took_backups, .. } = cluster;
            format!("{cluster_id} {address:?} {}m {heartbeat_interval_ms} {took_backups}", silent_ms / 60_000)
        };
        let expected =
            [r#"main-new "a:1" 2m 5000 false"#, r#"main-old "" 50m 3600000 true"#, r#"main-young "" 1m 30000 false"#];
        assert_eq!(clusters.values().map(describe).collect::<Vec<_>>(), expected);
    }

    #[tokio::test]
    async fn old_backup_names_its_storage_and_a_damaged_one_is_still_reported() {
        const NAME: &str = "20261226T042440Z-569c348f4f805501-46.backup";
        let dir = tempfile::tempdir().unwrap();
        fs::copy(testkit::package_path("testdata/61ba717").join(NAME), dir.path().join(NAME)).unwrap();
        fs::write(dir.path().join("20261226T042441Z-57-1.backup"), "").unwrap();
        fs::write(dir.path().join("20261226T042442Z-other-1.backup"), "").unwrap();
        let (url, mut clusters) = (format!("file://{}", dir.path().display()), Clusters::new());

        let backups = add_backups(&mut clusters, &url, "5", "s3://bucket/x").await.unwrap();

        assert_eq!((backups.len(), clusters.len()), (3, 2));
        assert!(clusters["569c348f4f805501"].other_storage_url.starts_with("file://"), "{clusters:?}");
        assert_eq!(clusters["57"], StoredCluster { cluster_id: "57".to_owned(), ..StoredCluster::default() });
    }
}
