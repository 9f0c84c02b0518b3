//! Tests backups to object storage and restores from them.

use std::{
    fs,
    sync::{Arc, Mutex},
};

use protocol::v1;
use testcluster::S3Server;
use tonic::Code;

use crate::{
    cluster::{Cluster, eventually},
    faults::{SEGMENTS, accepted_count, check_complete, script},
    worker::{FakeWorker, Ledger},
};

fn backup_url(cluster: &Cluster) -> String {
    format!("file://{}/backups", cluster.dir.path().display())
}

async fn back_up(cluster: &Cluster, keep: u32) -> v1::BackupResponse {
    let leader = cluster.wait_for_leader().await;
    let request = v1::BackupRequest { url: backup_url(cluster), keep };
    cluster.node(leader).backup(request).await.unwrap().into_inner()
}

async fn list(cluster: &Cluster, index: usize) -> Vec<v1::BackupInfo> {
    let request = v1::ListBackupsRequest { url: backup_url(cluster), cluster_prefix: None };
    cluster.node(index).list_backups(request).await.unwrap().into_inner().backups
}

fn restore(url: String, name: &str) -> v1::RestoreRequest {
    v1::RestoreRequest { url, cluster_id: name.to_owned(), from_cluster_id: String::new() }
}

#[tokio::test]
async fn cluster_lost_during_a_sweep_is_restored_with_correct_receipts() {
    let mut cluster = Cluster::start_uninitialized(4, &["--session-ttl-ms", "2000"]).await;
    cluster.init(0, "blue").await;
    cluster.add(1).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let before: Arc<Mutex<Ledger>> = Arc::default();
    let worker = FakeWorker::start(script(&cluster, "w", &before));
    eventually("the sweep is running", async || (accepted_count(&before) > 50).then_some(())).await;
    drop(worker); // so that the sweep does not finish before the backup

    let taken = back_up(&cluster, 0).await.backup.unwrap();

    assert_eq!(taken.cluster_id, "blue");
    let worker = FakeWorker::start(script(&cluster, "w2", &before));
    eventually("more results are committed after the backup", async || {
        (accepted_count(&before) > 200 || accepted_count(&before) == SEGMENTS as usize).then_some(())
    })
    .await;
    drop(worker);
    for index in [0, 1] {
        cluster.kill(index);
    }

    let refused = cluster.node(2).restore(restore(backup_url(&cluster), "blue")).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    let role = cluster.node(2).restore(restore(backup_url(&cluster), "green")).await.unwrap().into_inner();
    assert_eq!((role.cluster_id.as_str(), role.restored.unwrap().url), ("green", taken.url));
    assert!(role.node_id > 2, "the old cluster may have used node ID {}", role.node_id);
    let status =
        eventually("the node is the leader", async || cluster.status(2).await.filter(|status| status.ready)).await;
    assert_eq!((status.leader_id, status.members.len()), (role.node_id, 1));
    assert_eq!((status.sessions, status.leased_segments), (0, 0), "no session or lease of the old cluster remains");
    assert!(status.applied_index > 1 << 32, "new lease and session IDs are above those of the old cluster");
    let repeated = cluster.node(2).restore(restore(backup_url(&cluster), "green")).await.unwrap().into_inner();
    assert_eq!(repeated.node_id, role.node_id);

    let hunts = cluster.hunts().await;
    let (done, pending) = (hunts[0].outcomes.unwrap(), hunts[0].pending_files);
    assert_eq!(done.matched + done.timed_out + done.clean + pending, u64::from(SEGMENTS) * 10);
    assert!(pending > 0 && done.matched > 0);
    let third = cluster.add(3).await;
    assert!(third > role.node_id);
    let after: Arc<Mutex<Ledger>> = Arc::default();
    let _worker = FakeWorker::start(script(&cluster, "w", &after));
    check_complete(&cluster, &after, 1).await;
    assert!(accepted_count(&after) < SEGMENTS as usize, "what was done before the backup is not done again");

    // The restored cluster survives a restart like any other.
    for index in [2, 3] {
        cluster.kill(index);
    }
    for index in [2, 3] {
        cluster.spawn_uninitialized(index).await;
    }
    eventually("a leader is elected", async || cluster.leader().await).await;
    assert_eq!(cluster.hunts().await[0].pending_files, 0);

    // A member of the old cluster cannot interfere.
    cluster.spawn_uninitialized(0).await;
    let old = cluster.wait_for_status(0).await;
    assert_eq!((old.cluster_id.as_str(), old.ready), ("blue", false));
    let request = v1::JoinRequest { addresses: cluster.addresses(), cluster_id: "green".to_owned() };
    assert_eq!(cluster.node(0).join(request).await.unwrap_err().code(), Code::AlreadyExists);
}

#[tokio::test]
async fn cluster_that_outlives_its_restore_stops_until_its_record_is_deleted() {
    let mut cluster = Cluster::not_started(2, &["--home-tenant", "red", "--storage-heartbeat-s", "1"]);
    let flags = ["--await-bootstrap", "--advertise", "main-0.main.red.invalid:7601"];
    for index in [0, 1] {
        cluster.spawn(index, &flags);
        cluster.wait_for_status(index).await;
    }
    cluster.init(0, "blue").await;
    let storage = store::Store::open(&cluster.storage_url()).unwrap();
    eventually("blue has a heartbeat", async || storage.get_optional("clusters/blue").await.unwrap()).await;
    cluster.node(0).backup(v1::BackupRequest { url: backup_url(&cluster), keep: 0 }).await.unwrap();

    cluster.node(1).restore(restore(backup_url(&cluster), "green")).await.unwrap();

    assert!(!cluster.wait_for_exit(0).await.success());
    cluster.spawn(0, &flags);
    assert!(!cluster.wait_for_exit(0).await.success());
    let log = cluster.log(0);
    let last_line = log.lines().last().unwrap();
    assert!(last_line.contains("was replaced by green") && last_line.contains("/successors/blue"), "{log}");
    eventually("green runs", async || cluster.status(1).await.filter(|status| status.ready)).await;

    cluster.kill(1);
    storage.remove("successors/blue").await.unwrap();
    cluster.spawn(0, &flags);
    eventually("blue runs again", async || cluster.status(0).await.filter(|status| status.ready)).await;
}

/// Uses the operator's configuration: no schedule, but a default location for on-demand backups.
#[tokio::test]
async fn on_demand_backup_uses_the_default_url() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let cluster = Cluster::start_uninitialized(2, &["--backup-default-url", &url]).await;
    cluster.init(0, "blue").await;
    let leader = cluster.wait_for_leader().await;
    let before = cluster.wait_for_status(leader).await;
    cluster.put_corpus("a").await;
    assert!(
        cluster.wait_for_status(leader).await.log_appended_bytes > before.log_appended_bytes,
        "the status reports log growth"
    );
    let by_default = v1::ListBackupsRequest::default();
    for index in [0, 1] {
        let listed = cluster.node(index).list_backups(by_default.clone()).await.unwrap().into_inner().backups;
        assert_eq!(listed, [], "no backup was requested yet");
    }
    let request = v1::BackupRequest { url: String::new(), keep: 1 };
    let taken = cluster.node(leader).backup(request).await.unwrap().into_inner().backup.unwrap();
    assert!(taken.url.starts_with(&url), "{taken:?}");
    let listed = cluster.node(1).list_backups(by_default).await.unwrap().into_inner().backups;
    assert_eq!(listed, [taken], "an uninitialized node also uses the default location");
}

#[tokio::test]
async fn backups_are_verified_listed_and_pruned() {
    let cluster = Cluster::start_uninitialized(2, &[]).await;
    cluster.init(0, "blue").await;
    assert_eq!(list(&cluster, 1).await, [], "an uninitialized node can list backups");
    cluster.put_corpus("a").await;
    let first = back_up(&cluster, 2).await;
    let repeated = back_up(&cluster, 2).await;
    assert_eq!(first, repeated, "nothing happened in between, so nothing is written");
    let state = cluster.wait_for_status(0).await.last_backup.unwrap();
    assert_eq!((state.backup, state.error.as_str()), (first.backup.clone(), ""));

    let foreign = cluster.dir.path().join("backups/20200101T000000Z-green-7.backup");
    fs::write(&foreign, "another cluster's backup").unwrap();
    cluster.put_corpus("b").await;
    let second = back_up(&cluster, 2).await;
    assert_eq!(second.removed, [] as [String; 0]);
    cluster.put_corpus("c").await;
    let third = back_up(&cluster, 2).await;

    assert_eq!(third.removed, [first.backup.unwrap().url]);
    let listed = list(&cluster, 1).await;
    assert_eq!(listed[..2], [third.backup.clone().unwrap(), second.backup.clone().unwrap()]);
    assert_eq!((listed.len(), listed[2].cluster_id.as_str()), (3, "green"), "other clusters' backups are kept");

    let newest = third.backup.unwrap().url;
    let path = newest.strip_prefix("file://").unwrap();
    let mut bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, &bytes).unwrap();
    let refused = cluster.node(1).restore(restore(backup_url(&cluster), "new")).await.unwrap_err();
    assert_eq!(refused.code(), Code::DataLoss, "{refused:?}");
    assert!(refused.message().contains("checksum mismatch"), "{refused:?}");
    assert_eq!(cluster.wait_for_status(1).await.role(), v1::MemberRole::Awaiting, "the node accepts another request");
    let missing = restore(format!("{}/20200101T000000Z-blue-1.backup", backup_url(&cluster)), "new");
    assert_eq!(cluster.node(1).restore(missing).await.unwrap_err().code(), Code::NotFound);
    fs::remove_file(path).unwrap();
    let request = v1::RestoreRequest { from_cluster_id: "blue".to_owned(), ..restore(backup_url(&cluster), "new") };
    let role = cluster.node(1).restore(request).await.unwrap().into_inner();
    assert_eq!(role.restored, second.backup);
    eventually("the node is the leader", async || cluster.status(1).await.filter(|status| status.ready)).await;
}

#[tokio::test]
async fn empty_node_finds_the_cluster_that_uses_its_storage() {
    let cluster = Cluster::start_uninitialized(2, &["--storage-heartbeat-s", "1"]).await;
    let request = v1::ListBackupsRequest { url: backup_url(&cluster), cluster_prefix: Some("main-".to_owned()) };
    let search = async || cluster.node(1).list_backups(request.clone()).await.unwrap().into_inner();
    assert_eq!(search().await.search, Some(v1::ClusterSearch::default()));

    cluster.init(0, "main-1").await;
    let backup = back_up(&cluster, 0).await.backup.unwrap();
    let (backups, found) = eventually("the cluster has written a heartbeat", async || {
        let response = search().await;
        let found = response.search?.clusters.pop()?;
        (found.heartbeat_interval_ms == 1000).then_some((response.backups, found))
    })
    .await;
    let expected = v1::StoredCluster {
        cluster_id: "main-1".to_owned(),
        address: cluster.address(0).to_owned(),
        in_storage: true,
        took_backups: true,
        other_storage_url: String::new(),
        ..found.clone()
    };
    assert_eq!((backups, found), (vec![backup], expected));
    let refused = cluster.node(0).list_backups(request.clone()).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn restore_fails_without_the_storage_that_records_revocations() {
    let mut cluster = Cluster::start_uninitialized(2, &[]).await;
    cluster.init(0, "blue").await;
    back_up(&cluster, 0).await;
    cluster.kill(0);
    let marker = format!("{}/markers/blue", cluster.storage_url().strip_prefix("file://").unwrap());
    fs::remove_file(&marker).unwrap();

    let refused = cluster.node(1).restore(restore(backup_url(&cluster), "green")).await.unwrap_err();
    assert!(refused.message().contains("lacks markers/blue"), "{refused:?}");
    fs::write(&marker, "").unwrap();
    cluster.node(1).restore(restore(backup_url(&cluster), "green")).await.unwrap();
}

#[tokio::test]
async fn newest_backup_is_chosen_by_log_index_not_time() {
    let cluster = Cluster::start_uninitialized(1, &[]).await;
    cluster.init(0, "blue").await;
    cluster.put_corpus("a").await;
    let dir = cluster.dir.path().join("backups");
    fs::create_dir(&dir).unwrap();
    let write = |name: &str| {
        fs::write(dir.join(name), "another leader's backup").unwrap();
        format!("{}/{name}", backup_url(&cluster))
    };

    let ahead = write("20990101T000000Z-blue-1.backup");
    let taken = back_up(&cluster, 1).await;
    assert_eq!(taken.removed, [ahead]);
    assert_eq!(list(&cluster, 0).await, [taken.backup.unwrap()]);

    let earlier = write("20200101T000000Z-blue-5000000.backup");
    let request = v1::BackupRequest { url: backup_url(&cluster), keep: 1 };
    let refused = cluster.node(0).backup(request).await.unwrap_err();
    assert!(refused.message().contains("another cluster was also named"), "{refused:?}");
    assert_eq!(list(&cluster, 0).await[0].url, earlier, "nothing is removed");
}

#[tokio::test]
async fn leader_takes_scheduled_backups_and_reports_failures() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/kept", dir.path().display());
    let flags = ["--backup-url", &url, "--backup-interval-s", "1", "--backup-keep", "2"];
    let cluster = Cluster::start_with(3, &flags).await;
    let mut seen = 0;
    for number in 0..3 {
        cluster.put_corpus(&format!("corpus-{number}")).await;
        let leader = cluster.wait_for_leader().await;
        let index = cluster.wait_for_status(leader).await.applied_index;
        eventually("a backup includes the change", async || {
            let listed = cluster.node(leader).list_backups(v1::ListBackupsRequest::default()).await.ok()?;
            let backups = listed.into_inner().backups;
            seen = seen.max(backups.len());
            backups.first().filter(|newest| newest.index >= index).map(drop)
        })
        .await;
    }
    assert!(seen <= 3, "2 backups are kept, plus 1 until pruning finishes: {seen}");

    // Replace the directory with a file, so that writes fail even for root.
    eventually("a file is in the way", async || {
        drop(fs::remove_dir_all(dir.path().join("kept"))); // a backup may recreate it at any time
        fs::write(dir.path().join("kept"), "in the way").ok()
    })
    .await;
    cluster.put_corpus("one-more").await;
    eventually("the status reports the failure", async || {
        let status = cluster.status(cluster.leader().await?).await?;
        status.last_backup.filter(|last| !last.error.is_empty())
    })
    .await;
    eventually("the leader has counted a failure", async || {
        let (_, metrics) = cluster.get(cluster.leader().await?, "/metrics").await?;
        let failed = metrics.lines().find_map(|line| line.split_once("backups_total{outcome=\"failed\"} "))?;
        (failed.1 != "0").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_cluster_can_be_restored_by_a_flag() {
    let mut cluster = Cluster::start_uninitialized(1, &[]).await;
    cluster.init(0, "blue").await;
    cluster.put_corpus("kept").await;
    back_up(&cluster, 0).await;
    cluster.kill(0);
    fs::remove_dir_all(cluster.member_dir(0)).unwrap();

    cluster.spawn(0, &["--restore", &backup_url(&cluster)]);

    let status =
        eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;
    assert_ne!(status.cluster_id, "blue");
    assert_eq!(cluster.corpora().await.len(), 1);
    let refused = cluster.node(0).backup(v1::BackupRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    assert!(refused.message().contains("--backup-url"), "{refused:?}");
}

#[tokio::test]
#[ignore = "needs an S3 server; run by `make e2e`"]
async fn backups_use_separate_credentials() {
    let Some(s3) = S3Server::start_or_skip("backups") else { return };
    let flags = ["--backup-url", "s3://backups/of/all", "--backup-interval-s", "1"];
    let mut cluster = Cluster::not_started(1, &flags);
    let own = s3.environment().into_iter().map(|(name, value)| (format!("DRAGNET_BACKUP_STORAGE_{name}"), value));
    let mut command = cluster.command(0);
    command
        .arg("--bootstrap")
        .envs([
            ("AWS_ENDPOINT", "https://127.0.0.1:1"),
            ("AWS_REGION", "nowhere"),
            ("AWS_SESSION_TOKEN", "other-token"),
        ])
        .envs([("AWS_ACCESS_KEY_ID", "other"), ("AWS_SECRET_ACCESS_KEY", "wrong")])
        .envs(own);
    cluster.spawn_command(0, &mut command);

    let backup = eventually("a backup is listed", async || {
        let listed = cluster.node(0).list_backups(v1::ListBackupsRequest::default()).await.ok()?;
        listed.into_inner().backups.into_iter().next()
    })
    .await;

    let name = backup.url.strip_prefix("s3://backups/of/all/").unwrap();
    assert!(s3.bucket().join("of/all").join(name).is_file(), "{backup:?}");
}
