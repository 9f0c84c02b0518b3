//! Tests voter changes that are interrupted.

use std::{fs, time::Duration};

use protocol::v1;
use rustix::process::Signal;
use tokio::time::timeout;

use crate::cluster::{Cluster, eventually};

async fn three_voters() -> Cluster {
    let cluster = Cluster::start_uninitialized(3, &[]).await;
    cluster.init(0, "blue").await;
    cluster.add(1).await;
    cluster.add(2).await;
    cluster
}

/// Returns a cluster with an uncommitted joint configuration: the first voter is the leader, the second is stalled, and
/// the client that replaced the third has disconnected.
async fn interrupted() -> Cluster {
    let mut cluster = three_voters().await;
    cluster.kill(2);
    fs::remove_dir_all(cluster.member_dir(2)).unwrap();
    cluster.spawn_uninitialized(2).await;
    let third = cluster.join(2).await;
    cluster.add_learner(2, &third).await;
    eventually("the learner has caught up", async || {
        let status = cluster.status(0).await?;
        status.members.iter().find(|member| member.node_id == third.node_id)?.lag.filter(|lag| *lag == 0)
    })
    .await;
    assert_eq!(cluster.wait_for_status(0).await.leader_id, 1);
    cluster.signal(1, Signal::STOP);
    let mut leader = cluster.node(0);
    let request = v1::PromoteMemberRequest { node_id: third.node_id, wait_ms: 0 };
    // Cancel the call as soon as the entry is written.
    let promoted = leader.promote_member(request);
    tokio::select! {
        promoted = promoted => panic!("{promoted:?}"),
        () = eventually("the first step is written", async || {
            cluster.status(0).await.filter(|status| status.voters_change).map(drop)
        }) => {}
    }
    cluster
}

async fn assert_tolerates_one_failure(mut cluster: Cluster) {
    eventually("the change has ended", async || {
        let status = cluster.status(cluster.leader().await?).await?;
        let voters = status.members.iter().filter(|member| member.voter).count();
        (voters == 3 && !status.voters_change).then_some(())
    })
    .await;
    cluster.kill(1);
    timeout(Duration::from_secs(60), cluster.put_plain_corpus("after"))
        .await
        .expect("two of three voters are a majority");
}

#[tokio::test]
async fn change_of_one_voter_is_reported_until_it_is_committed() {
    let cluster = three_voters().await;
    let third = cluster.wait_for_status(2).await.node_id;
    cluster.signal(1, Signal::STOP);
    let mut leader = cluster.node(0);
    let removed = leader.remove_member(v1::RemoveMemberRequest { node_id: third, force: true });
    let has_two_members = async || cluster.status(0).await.filter(|status| status.members.len() == 2);
    tokio::select! {
        removed = removed => panic!("{removed:?}"),
        status = eventually("the change is written", has_two_members) => assert!(status.voters_change),
    }
    cluster.signal(1, Signal::CONT);
    eventually("the change is committed", async || cluster.status(0).await.filter(|status| !status.voters_change))
        .await;
}

#[tokio::test]
async fn change_completes_after_the_client_disconnects() {
    let cluster = interrupted().await;
    cluster.signal(1, Signal::CONT);
    assert_tolerates_one_failure(cluster).await;
}

#[tokio::test]
async fn next_leader_completes_an_interrupted_change() {
    let mut cluster = interrupted().await;
    cluster.kill(0);
    cluster.signal(1, Signal::CONT);
    cluster.restart(0);
    assert_tolerates_one_failure(cluster).await;
}
