//! Tests `--await-bootstrap`: bootstrapping, joining, growing and shrinking, with each step retried and interrupted.

use protocol::{client::identity_hint, v1};
use tonic::Code;

use crate::cluster::{Cluster, eventually};

fn init_request(name: &str) -> v1::FoundRequest {
    v1::FoundRequest { cluster_id: name.to_owned() }
}

fn join_request(cluster: &Cluster, name: &str) -> v1::JoinRequest {
    v1::JoinRequest { addresses: cluster.addresses(), cluster_id: name.to_owned() }
}

async fn remove(cluster: &Cluster, node_id: u64) {
    let request = v1::RemoveMemberRequest { node_id, force: false };
    cluster.call_leader(|mut client| async move { client.remove_member(request).await }).await;
}

async fn remove_at(cluster: &Cluster, index: usize, node_id: u64) -> Result<(), tonic::Status> {
    let request = v1::RemoveMemberRequest { node_id, force: false };
    cluster.node(index).remove_member(request).await.map(drop)
}

#[tokio::test]
async fn uninitialized_node_reports_its_state_and_accepts_init() {
    let cluster = Cluster::start_uninitialized(1, &[]).await;

    let status = cluster.wait_for_status(0).await;
    assert_eq!((status.role(), status.node_id, status.ready), (v1::MemberRole::Awaiting, 0, false));
    assert_eq!(status.advertised_address, cluster.address(0));
    assert_eq!(cluster.wait_for_page(0, "/healthz").await.0, 200);
    assert_eq!(cluster.wait_for_page(0, "/readyz").await, (503, "waiting for bootstrap\n".to_owned()));
    let mut other = protocol::v1::scan_client::ScanClient::new(protocol::client::channel(cluster.address(0)).unwrap());
    let refused = other.list_corpora(v1::ListCorporaRequest::default()).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "waiting for bootstrap"));
    let refused = cluster.node(0).found(init_request("No Name")).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");

    let initialized = cluster.init(0, "blue").await;

    assert_eq!((initialized.cluster_id.as_str(), initialized.node_id), ("blue", 1));
    assert_eq!(cluster.wait_for_page(0, "/readyz").await.0, 200);
    let status = cluster.wait_for_status(0).await;
    assert_eq!((status.role(), status.cluster_id.as_str()), (v1::MemberRole::Voter, "blue"));
    for repeated in ["blue", ""] {
        let repeated = cluster.node(0).found(init_request(repeated)).await.unwrap().into_inner();
        assert_eq!((repeated.cluster_id.as_str(), repeated.node_id), ("blue", 1));
    }
    let refused = cluster.node(0).found(init_request("green")).await.unwrap_err();
    assert_eq!(refused.code(), Code::AlreadyExists);
    assert_eq!(identity_hint(&refused), Some(("blue".to_owned(), 1)));
    let refused = cluster.node(0).join(join_request(&cluster, "")).await.unwrap_err();
    assert_eq!(refused.code(), Code::AlreadyExists);
}

#[tokio::test]
async fn a_cluster_grows_to_three_and_shrinks_to_one_without_losing_anything() {
    let mut cluster = Cluster::start_uninitialized(3, &[]).await;
    cluster.init(0, "blue").await;
    cluster.put_corpus("one").await;

    let second = cluster.join(1).await;
    assert_eq!(cluster.wait_for_status(1).await.role(), v1::MemberRole::Joining);
    assert_eq!(cluster.members().await, (vec![1], vec![]), "reserving an ID does not add a member");
    cluster.add_learner(1, &second).await;
    cluster.add_learner(1, &second).await;
    assert_eq!(cluster.members().await, (vec![1], vec![2]));
    eventually("the learner is ready", async || {
        let learner = cluster.status(1).await?.role() == v1::MemberRole::Learner;
        cluster.get(1, "/readyz").await.filter(|(status, _)| learner && *status == 200)
    })
    .await;
    cluster.promote(2).await;
    cluster.promote(2).await;
    assert_eq!(cluster.members().await, (vec![1, 2], vec![]));
    cluster.add(2).await;
    cluster.wait_for_voters(3).await;
    cluster.put_corpus("three").await;
    cluster.check_replicas_agree().await;

    let leader = cluster.wait_for_leader().await;
    let leader_id = cluster.wait_for_status(leader).await.node_id;
    let refused = remove_at(&cluster, leader, leader_id).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(refused.message().contains("is the leader"), "{refused:?}");

    let to = cluster.wait_for_status((leader + 1) % 3).await.node_id;
    for _ in 0..2 {
        cluster
            .call_leader(|mut client| async move { client.transfer_leader(v1::TransferLeaderRequest { to }).await })
            .await;
    }
    eventually("the new leader reaches every member", async || {
        let status = cluster.status(cluster.leader().await?).await?;
        let is_reachable = |member: &v1::Member| {
            member.node_id == status.node_id || member.silent_ms.is_some_and(|silent| silent < 2_000)
        };
        (status.node_id == to && status.members.iter().all(is_reachable)).then_some(())
    })
    .await;
    remove(&cluster, leader_id).await;
    remove(&cluster, leader_id).await;
    assert!(cluster.stop(leader).await.success());
    let last = cluster.wait_for_status((leader + 2) % 3).await.node_id;
    remove(&cluster, last).await;
    assert_eq!(cluster.members().await, (vec![to], vec![]));
    let only = cluster.wait_for_leader().await;
    let refused = remove_at(&cluster, only, to).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    cluster.put_corpus("alone").await;
    assert_eq!(cluster.corpora().await.len(), 3);

    // A removed member whose volume was kept restarts with its old identity.
    cluster.spawn_uninitialized(leader).await;
    let back = cluster.wait_for_status(leader).await;
    assert_eq!((back.node_id, back.cluster_id.as_str(), back.ready), (leader_id, "blue", false));
    let role = v1::RoleResponse { cluster_id: "blue".to_owned(), node_id: leader_id, restored: None };
    cluster.add_learner(leader, &role).await;
    cluster.promote(leader_id).await;
    assert_eq!(cluster.members().await.0.len(), 2);
    eventually("the member is ready again", async || cluster.status(leader).await.filter(|status| status.ready)).await;
}

#[tokio::test]
async fn bootstrap_survives_a_crash_at_any_step() {
    let mut cluster = Cluster::start_uninitialized(2, &[]).await;
    cluster.node(0).found(init_request("blue")).await.unwrap();
    cluster.kill(0);
    cluster.spawn_uninitialized(0).await;
    eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;
    assert_eq!(cluster.node(0).found(init_request("blue")).await.unwrap().into_inner().node_id, 1);

    let request = join_request(&cluster, "blue");
    let role = cluster.node(1).join(request.clone()).await.unwrap().into_inner();
    cluster.kill(1);
    cluster.spawn_uninitialized(1).await;
    let repeated = eventually("the node has loaded its identity", async || {
        cluster.node(1).join(request.clone()).await.ok().map(tonic::Response::into_inner)
    })
    .await;
    assert_eq!(repeated.node_id, role.node_id, "a repeated request does not create a second member");

    cluster.add_learner(1, &role).await;
    cluster.kill(1);
    cluster.spawn_uninitialized(1).await;
    cluster.promote(role.node_id).await;
    cluster.wait_for_voters(2).await;
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn node_joins_only_the_requested_cluster() {
    let cluster = Cluster::start_uninitialized(2, &[]).await;
    cluster.init(0, "blue").await;

    let refused = cluster.node(1).join(join_request(&cluster, "green")).await.unwrap_err();

    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(refused.message().contains("this is cluster blue"), "{refused:?}");
    assert_eq!(cluster.wait_for_status(1).await.role(), v1::MemberRole::Awaiting, "the node accepts another request");
    let refused = cluster.node(1).join(v1::JoinRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    let foreign = v1::AddMemberRequest {
        node_id: 7,
        address: cluster.address(1).to_owned(),
        cluster_id: "green".to_owned(),
        learner_only: true,
    };
    assert_eq!(cluster.node(0).add_member(foreign).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(cluster.add(1).await, 2);
}

#[tokio::test]
async fn node_with_a_lost_volume_rejoins_under_a_new_id() {
    let mut cluster = Cluster::start_uninitialized(3, &[]).await;
    cluster.init(0, "blue").await;
    cluster.add(1).await;
    cluster.add(2).await;
    cluster.put_corpus("before").await;
    let lost = (cluster.wait_for_leader().await + 1) % 3;
    let old = cluster.wait_for_status(lost).await.node_id;
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.member_dir(lost)).unwrap();
    cluster.spawn_uninitialized(lost).await;
    assert_eq!(cluster.wait_for_status(lost).await.role(), v1::MemberRole::Awaiting);

    remove(&cluster, old).await;
    let new = cluster.add(lost).await;

    assert!(new > 3, "an ID is never reused");
    let (voters, learners) = cluster.members().await;
    assert_eq!((voters.len(), voters.contains(&old), voters.contains(&new)), (3, false, true));
    assert!(learners.is_empty());
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn rejects_a_removal_that_would_lose_the_majority() {
    let mut cluster = Cluster::start_uninitialized(3, &[]).await;
    cluster.init(0, "blue").await;
    cluster.add(1).await;
    cluster.add(2).await;
    let leader = cluster.wait_for_leader().await;
    let (dead, alive) = ((leader + 1) % 3, (leader + 2) % 3);
    let dead_id = cluster.wait_for_status(dead).await.node_id;
    let alive_id = cluster.wait_for_status(alive).await.node_id;
    cluster.kill(dead);
    eventually("the leader reports the member as unreachable", async || {
        let members = cluster.status(leader).await?.members;
        let member = members.into_iter().find(|member| member.node_id == dead_id)?;
        member.silent_ms.is_none_or(|silent| silent > 5_500).then_some(())
    })
    .await;

    let refused = remove_at(&cluster, leader, alive_id).await.unwrap_err();

    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(refused.message().contains("only 1 of the 2 remaining voters"), "{refused:?}");
    remove(&cluster, dead_id).await;
    assert_eq!(cluster.members().await.0.len(), 2);
    let unknown = v1::PromoteMemberRequest { node_id: 99, wait_ms: 0 };
    let refused = cluster.node(cluster.wait_for_leader().await).promote_member(unknown).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotFound);
}

#[tokio::test]
async fn unreachable_learner_is_not_promoted() {
    let mut cluster = Cluster::start_uninitialized(2, &[]).await;
    cluster.init(0, "blue").await;
    let role = cluster.join(1).await;
    cluster.kill(1);
    cluster.add_learner(1, &role).await;

    let request = v1::PromoteMemberRequest { node_id: role.node_id, wait_ms: 200 };
    let refused = cluster.node(0).promote_member(request).await.unwrap_err();

    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert_eq!(cluster.members().await, (vec![1], vec![role.node_id]));
    cluster.put_plain_corpus("nobody-waits-for-a-learner").await;
}

#[tokio::test]
async fn member_is_reached_by_name_after_its_ip_changes() {
    let mut cluster = Cluster::not_started(2, &[]);
    let hosts = cluster.dir.path().join("hosts");
    let write_hosts = |ip: &str| std::fs::write(&hosts, format!("127.0.0.1 localhost\n{ip} member.test\n")).unwrap();
    write_hosts("127.0.0.2");
    if !cluster.with_hosts(&hosts) {
        return testkit::skip("this user cannot create a mount namespace");
    }
    let port = cluster.address(1).rsplit_once(':').unwrap().1.to_owned();
    let name = format!("member.test:{port}");
    cluster.spawn_uninitialized(0).await;
    cluster.init(0, "blue").await;
    cluster.move_to(1, &format!("127.0.0.2:{port}"));
    cluster.spawn(1, &["--await-bootstrap", "--advertise", &name]);
    eventually("the node responds", async || cluster.status(1).await).await;
    let role = cluster.join(1).await;
    let request = v1::AddMemberRequest {
        node_id: role.node_id,
        address: name.clone(),
        cluster_id: role.cluster_id,
        learner_only: true,
    };
    cluster.node(0).add_member(request).await.unwrap();
    cluster.promote(role.node_id).await;
    cluster.wait_for_voters(2).await;

    cluster.kill(1);
    write_hosts("127.0.0.3");
    cluster.move_to(1, &format!("127.0.0.3:{port}"));
    cluster.spawn(1, &["--await-bootstrap", "--advertise", &name]);

    // Test replication in both directions. The test process itself cannot resolve the name.
    for to in [1, role.node_id] {
        eventually("the target is the leader and reaches the other member", async || {
            let leader = cluster.leader().await?;
            cluster.node(leader).transfer_leader(v1::TransferLeaderRequest { to }).await.ok()?;
            cluster.status(cluster.leader().await?).await.filter(|status| status.leader_id == to && status.ready)
        })
        .await;
        cluster.check_replicas_agree().await;
    }
}
