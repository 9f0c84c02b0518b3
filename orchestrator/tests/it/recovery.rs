//! Tests recovery from the log, from a snapshot, and from both, and the catch-up of a member that missed purged
//! entries.

use protocol::v1::{self, cluster_client::ClusterClient, triage_client::TriageClient};

use crate::cluster::{Cluster, eventually};

async fn snapshot(cluster: &Cluster, index: usize) -> u64 {
    let channel = protocol::client::channel(cluster.address(index)).unwrap();
    let taken = ClusterClient::new(channel).take_snapshot(v1::TakeSnapshotRequest {}).await.unwrap();
    taken.into_inner().index
}

async fn names(cluster: &Cluster) -> Vec<String> {
    let mut names: Vec<_> = cluster.corpora().await.into_iter().map(|corpus| corpus.key.unwrap().name).collect();
    names.sort();
    names
}

async fn restart(cluster: &mut Cluster) {
    cluster.kill(0);
    cluster.restart(0);
    eventually("the node is the leader again", async || cluster.status(0).await.filter(|status| status.ready)).await;
}

#[tokio::test]
async fn restart_recovers_from_the_log() {
    let mut cluster = Cluster::start(1).await;
    for name in ["a", "b", "c"] {
        cluster.put_corpus(name).await;
    }

    restart(&mut cluster).await;

    assert_eq!(names(&cluster).await, ["a", "b", "c"]);
}

#[tokio::test]
async fn restart_recovers_from_a_snapshot_and_the_log() {
    let mut cluster = Cluster::start(1).await;
    cluster.put_corpus("a").await;
    assert!(snapshot(&cluster, 0).await > 0);
    cluster.put_corpus("b").await;

    restart(&mut cluster).await;

    assert_eq!(names(&cluster).await, ["a", "b"]);
    assert!(cluster.wait_for_status(0).await.snapshot_index > 0);
}

#[tokio::test]
async fn restart_recovers_from_a_snapshot() {
    let mut cluster = Cluster::start_with(1, &["--keep-log-entries", "0"]).await;
    for name in ["a", "b"] {
        cluster.put_corpus(name).await;
    }
    // The background jobs of a new leader also append entries.
    eventually("the snapshot covers the whole log", async || {
        let index = snapshot(&cluster, 0).await;
        cluster.wait_for_status(0).await.last_log_index <= index
    })
    .await;

    restart(&mut cluster).await;

    assert_eq!(names(&cluster).await, ["a", "b"]);
    cluster.put_corpus("c").await;
    assert_eq!(names(&cluster).await, ["a", "b", "c"]);
}

#[tokio::test]
async fn log_of_few_large_entries_is_purged() {
    let cluster = Cluster::start_with(1, &["--snapshot-log-mib", "1"]).await;
    let mut client = TriageClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    // Each request adds 180 KB to the log.
    let (findings, state) = ((0..10_000_u128).flat_map(u128::to_be_bytes).collect(), v1::TriageState::Resolved.into());
    let request = v1::SetTriageRequest { tenant: "default".to_owned(), findings, state, ..Default::default() };
    for _ in 0..2 {
        let before = cluster.wait_for_status(0).await.snapshot_index;
        for _ in 0..7 {
            client.set_triage(request.clone()).await.unwrap();
        }
        eventually("a snapshot is taken", async || cluster.status(0).await.filter(|it| it.snapshot_index > before))
            .await;
    }
    eventually("the log starts after a snapshot", async || {
        let checked = cluster.node(0).check(v1::CheckRequest::default()).await.ok()?.into_inner();
        (checked.first_index > 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn member_that_missed_purged_entries_gets_a_snapshot() {
    let mut cluster = Cluster::start_with(3, &["--keep-log-entries", "0"]).await;
    let leader = cluster.wait_for_leader().await;
    let away = (leader + 1) % 3;
    cluster.kill(away);
    for number in 0..20 {
        cluster.put_plain_corpus(&format!("corpus-{number}")).await;
    }
    for index in (0..3).filter(|index| *index != away) {
        snapshot(&cluster, index).await;
    }

    cluster.restart(away);

    cluster.check_replicas_agree().await;
    assert_eq!(names(&cluster).await.len(), 20);
}

#[tokio::test]
async fn a_new_member_joins_after_the_log_was_purged() {
    let mut cluster = Cluster::start_with(3, &["--keep-log-entries", "0"]).await;
    for number in 0..5 {
        cluster.put_corpus(&format!("corpus-{number}")).await;
    }
    let leader = cluster.wait_for_leader().await;
    for index in 0..3 {
        snapshot(&cluster, index).await;
    }
    let lost = (leader + 2) % 3;
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.member_dir(lost)).unwrap();

    cluster.restart(lost);

    cluster.check_replicas_agree().await;
    cluster.wait_for_voters(3).await;
}

#[tokio::test]
async fn cluster_recovers_after_all_members_crash() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("a").await;
    cluster.put_ruleset("r", "rule r {condition: true}").await;
    for index in 0..3 {
        cluster.kill(index);
    }

    for index in 0..3 {
        cluster.restart(index);
    }

    cluster.wait_for_leader().await;
    assert_eq!(names(&cluster).await, ["a"]);
    let again = cluster.put_ruleset("r", "rule r {condition: true}").await;
    assert!(!again.created, "the same sources make no new version");
}
