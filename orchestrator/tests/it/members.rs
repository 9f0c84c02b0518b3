//! Tests leadership and membership changes.

use protocol::{
    client::{channel, leader_hint},
    v1::{self, cluster_client::ClusterClient, scan_client::ScanClient},
};
use testkit::{free_address, workspace_program};
use tonic::Code;

use crate::cluster::{Cluster, eventually};

#[tokio::test]
async fn follower_redirects_clients_to_the_leader() {
    let cluster = Cluster::start(3).await;
    let (follower, refused) = eventually("a follower redirects to the leader", async || {
        let leader = cluster.leader().await?;
        let follower = (leader + 1) % 3;
        let mut direct = ScanClient::new(channel(cluster.address(follower)).unwrap());
        let refused = direct.list_corpora(v1::ListCorporaRequest { tenant: String::new() }).await.err()?;
        let has_hint = leader_hint(&refused).as_deref() == Some(cluster.address(leader));
        has_hint.then_some((follower, refused))
    })
    .await;
    assert_eq!(refused.code(), Code::FailedPrecondition);

    let client = protocol::client::LeaderClient::new(vec![cluster.address(follower).to_owned()]);
    let list = |channel| async move {
        ScanClient::new(channel).list_corpora(v1::ListCorporaRequest { tenant: String::new() }).await
    };
    client.call(crate::cluster::TIMEOUT, list).await.expect("the client follows the redirect to a new address");
}

#[tokio::test]
async fn sigterm_transfers_leadership_and_exits_cleanly() {
    let mut cluster = Cluster::start(3).await;
    // Expect exactly one election. Retry, because a stalled machine can cause additional ones.
    for tries in 0.. {
        let leader = cluster.wait_for_leader().await;
        let term = cluster.wait_for_status(leader).await.term;
        assert!(cluster.stop(leader).await.success());
        let next = cluster.wait_for_leader().await;
        let log = cluster.log(leader);
        let is_handed_over = next != leader && log.contains("leadership transferred");
        if is_handed_over && cluster.wait_for_status(next).await.term == term + 1 {
            break;
        }
        assert!(tries < 3, "{log}");
        cluster.restart(leader);
        cluster.wait_for_voters(3).await;
    }
}

#[tokio::test]
async fn follower_with_a_lost_directory_rejoins_as_a_new_member() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("before").await;
    let leader = cluster.wait_for_leader().await;
    let lost = (leader + 1) % 3;
    let old_id = cluster.wait_for_status(lost).await.node_id;
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.member_dir(lost)).unwrap();

    cluster.restart(lost);

    let new_id = eventually("the node is a voter with a new ID", async || {
        let status = cluster.status(cluster.leader().await?).await?;
        let address = cluster.address(lost);
        let voters: Vec<_> = status.members.iter().filter(|member| member.voter).collect();
        let member = voters.iter().find(|member| member.address == address && member.node_id != old_id)?;
        (status.members.len() == 3 && voters.len() == 3).then_some(member.node_id)
    })
    .await;
    assert!(new_id > 3);
    cluster.check_replicas_agree().await;
    cluster.put_corpus("after").await;
}

#[tokio::test]
async fn leader_with_a_lost_directory_rejoins_as_a_new_member() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("before").await;
    let lost = cluster.wait_for_leader().await;
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.member_dir(lost)).unwrap();

    cluster.restart(lost);

    eventually("three voters again, one of them new", async || {
        let status = cluster.status(cluster.leader().await?).await?;
        let new = status.members.iter().any(|member| member.voter && member.node_id > 3);
        (status.members.len() == 3 && new).then_some(())
    })
    .await;
    cluster.check_replicas_agree().await;
    assert_eq!(cluster.corpora().await.len(), 1);
}

#[tokio::test]
async fn learner_is_promoted_after_a_restart() {
    let mut cluster = Cluster::start_uninitialized(2, &[]).await;
    cluster.init(0, "blue").await;
    let role = cluster.join(1).await;
    cluster.add_learner(1, &role).await;
    eventually("the node is a learner", async || {
        cluster.status(1).await.filter(|status| status.role() == v1::MemberRole::Learner)
    })
    .await;
    cluster.kill(1);
    assert_eq!(cluster.members().await, (vec![1], vec![role.node_id]));

    cluster.restart(1);

    cluster.wait_for_voters(2).await;
}

#[tokio::test]
async fn leadership_is_transferred_on_request() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.wait_for_leader().await;
    let to = cluster.wait_for_status((leader + 1) % 3).await.node_id;

    let transfer =
        |channel| async move { ClusterClient::new(channel).transfer_leader(v1::TransferLeaderRequest { to }).await };
    cluster.client().call(crate::cluster::TIMEOUT, transfer).await.unwrap();

    eventually("the target is the leader", async || {
        cluster.status(cluster.leader().await?).await.filter(|status| status.leader_id == to)
    })
    .await;
}

#[tokio::test]
async fn empty_directory_without_bootstrap_or_join_fails_with_a_hint() {
    let cluster = Cluster::start(1).await;
    let output = std::process::Command::new(workspace_program("orchestrator"))
        .arg("--dir")
        .arg(cluster.dir.path().join("fresh"))
        .args(["--listen", &free_address(), "--storage", &cluster.storage_url()])
        .output()
        .unwrap();

    assert!(!output.status.success());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("--bootstrap") && error.contains("--join"), "{error}");
}

#[tokio::test]
async fn a_second_process_in_one_directory_is_refused() {
    let cluster = Cluster::start(1).await;
    let output = std::process::Command::new(workspace_program("orchestrator"))
        .arg("--dir")
        .arg(cluster.member_dir(0))
        .args(["--listen", &free_address(), "--storage", &cluster.storage_url()])
        .output()
        .unwrap();

    assert!(!output.status.success());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("another orchestrator is running in"), "{error}");
}

#[tokio::test]
async fn error_names_a_port_that_is_in_use() {
    let cluster = Cluster::start(1).await;
    let output = std::process::Command::new(workspace_program("orchestrator"))
        .arg("--dir")
        .arg(cluster.dir.path().join("other"))
        .args(["--listen", cluster.address(0), "--storage", &cluster.storage_url(), "--bootstrap"])
        .output()
        .unwrap();

    assert!(!output.status.success());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains(cluster.address(0)), "{error}");
}

#[tokio::test]
async fn rejects_the_object_storage_as_a_corpus() {
    let cluster = Cluster::start(1).await;
    let storage = cluster.storage_url();
    let above = storage.strip_suffix("objects").unwrap();
    for url in [
        storage.clone(),
        format!("{storage}/findings"),
        format!("{above}%6fbjects/findings"),
        format!("{above}logs/..//objects/%2Ffindings"),
    ] {
        let request = v1::PutCorpusRequest {
            key: Some(crate::cluster::key("own")),
            url,
            max_file_bytes: 0,
            listing_interval_ms: 0,
            datasets: Vec::new(),
            ..v1::PutCorpusRequest::default()
        };
        let mut client = ScanClient::new(channel(cluster.address(0)).unwrap());
        let refused = client.put_corpus(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().contains("own object storage"), "{}", refused.message());
    }
}
