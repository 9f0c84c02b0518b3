//! Tests the log format of a destination that starts at an earlier time.

use outbound::Keyring;
use protocol::v1::{self, alerts_client::AlertsClient};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use crate::{
    archives::serve_older_member,
    cluster::{Cluster, eventually, key},
};

/// Starts 3 members, and returns them with the directory of their keyring.
async fn start() -> (Cluster, TempDir) {
    let keys = tempfile::tempdir().unwrap();
    Keyring::create(keys.path()).unwrap();
    let cluster = Cluster::start_with(3, &["--keyring", keys.path().to_str().unwrap()]).await;
    (cluster, keys)
}

/// Adds a destination with an earlier start through the member `leader`, and returns whether the start took effect.
async fn put_since(cluster: &Cluster, leader: usize) -> Result<bool, Status> {
    put(cluster, leader, "hook", Some(1)).await
}

async fn put(cluster: &Cluster, leader: usize, name: &str, since_ms: Option<u64>) -> Result<bool, Status> {
    let request = v1::PutDestinationRequest {
        key: Some(key(name)),
        settings: Some(v1::DestinationSettings { format: v1::AlertFormat::Json.into(), ..Default::default() }),
        url: Some(v1::Secret::new("https://127.0.0.1:28999/alerts")),
        request_approval: true,
        since_ms,
        ..Default::default()
    };
    let mut client = AlertsClient::new(cluster.dialer.channel(cluster.address(leader)).unwrap());
    Ok(client.put_destination(request).await?.into_inner().has_applied_since)
}

#[tokio::test]
async fn late_destination_waits_for_a_member_that_is_down() {
    let (mut cluster, _keys) = start().await;
    let leader = cluster.wait_for_leader().await;
    // The first destination raises the log format, for which every member must respond.
    eventually("every member responds", async || put(&cluster, leader, "first", None).await.ok()).await;
    let away = (leader + 1) % 3;
    cluster.kill(away);
    let status = put_since(&cluster, leader).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().starts_with("cannot send earlier alerts to the destination: member "), "{status}");

    cluster.restart(away);
    assert!(eventually("the member responds", async || put_since(&cluster, leader).await.ok()).await);
}

#[tokio::test]
async fn late_destination_starts_at_once_while_a_member_runs_an_older_release() {
    let (mut cluster, _keys) = start().await;
    let leader = cluster.wait_for_leader().await;
    let away = (leader + 1) % 3;
    let node_id = cluster.wait_for_status(away).await.node_id;
    cluster.kill(away);
    let stop = CancellationToken::new();
    let mut older = JoinSet::new();
    let address = cluster.address(away).parse().unwrap();
    older.spawn(serve_older_member(address, node_id, scheduling::CATCH_UP_FORMAT - 1, stop.clone()));

    assert!(!eventually("the member responds", async || put_since(&cluster, leader).await.ok()).await);
    stop.cancel();
    older.join_all().await;
}
