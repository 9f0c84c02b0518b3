//! Tests the consistency check against the reference model.

use std::sync::Arc;

use protocol::v1;

use crate::{
    cluster::{Cluster, eventually},
    faults::{FEW_SEGMENTS, check_complete_with, script},
    worker::{FakeWorker, Script},
};

#[tokio::test]
async fn follower_replays_its_log_from_the_start_or_a_snapshot() {
    let cluster = Cluster::start_with(3, &["--keep-log-entries", "1"]).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger = Arc::default();
    let _worker = FakeWorker::start(Script { segments: FEW_SEGMENTS, ..script(&cluster, "a", &ledger) });
    check_complete_with(&cluster, &ledger, 1, FEW_SEGMENTS).await;
    cluster.check_replicas_agree().await;
    let follower = (cluster.wait_for_leader().await + 1) % 3;
    let check = async || cluster.node(follower).check(v1::CheckRequest::default()).await.unwrap().into_inner();

    let full = check().await;
    assert_eq!((full.first_index, full.disagreements, &full.examples), (0, 0, &Vec::new()));
    assert!(full.last_index >= Some(full.applied_index) && full.commands > u64::from(FEW_SEGMENTS), "{full:?}");

    cluster.node(follower).take_snapshot(v1::TakeSnapshotRequest {}).await.unwrap();
    cluster.put_ruleset("two", "rule two {condition: true}").await;
    check_complete_with(&cluster, &ledger, 2, FEW_SEGMENTS).await;
    let rest = eventually("the log starts after the snapshot", async || {
        Some(check().await).filter(|checked| checked.first_index > 0)
    })
    .await;
    assert_eq!((rest.disagreements, &rest.examples), (0, &Vec::new()));
    assert!(rest.commands > 0, "{rest:?}");
    let (_, metrics) = cluster.wait_for_page(follower, "/metrics").await;
    assert!(metrics.contains("dragnet_orchestrator_disagreements_total 0"), "{metrics}");
}

/// Returns the value of one of a member's metrics.
async fn metric(cluster: &Cluster, member: usize, name: &str) -> u64 {
    let (_, page) = cluster.wait_for_page(member, "/metrics").await;
    let prefix = format!("dragnet_orchestrator_{name} ");
    page.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}

#[tokio::test]
async fn followers_check_on_a_schedule_and_replay_each_entry_once() {
    let cluster = Cluster::start_with(3, &["--check-interval", "1s"]).await;
    cluster.put_corpus("files").await;
    let follower = (cluster.wait_for_leader().await + 1) % 3;
    let read = async |name| metric(&cluster, follower, name).await;
    let next_check = async || {
        let before = read("last_check_timestamp_seconds").await;
        eventually("another check", async || (read("last_check_timestamp_seconds").await > before).then_some(())).await;
        read("checked_commands_total").await
    };

    let replayed = eventually("a check replays nothing", async || {
        let before = next_check().await;
        (before > 0 && next_check().await == before).then_some(before)
    })
    .await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    eventually("the new entry is checked", async || (next_check().await > replayed).then_some(())).await;

    let total = read("checked_commands_total").await;
    let whole_log = cluster.node(follower).check(v1::CheckRequest::default()).await.unwrap().into_inner();
    assert!(total <= whole_log.commands, "{total} commands were replayed: {whole_log:?}");
    assert_eq!((read("disagreements_total").await, read("check_interval_seconds").await), (0, 1));
}
