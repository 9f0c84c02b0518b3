//! Live alerts during a retrohunt. Segment 0 is older than the hunt, and segment 1 is newer.

use scheduling::Command;
use testkit::{
    asynchronous::eventually,
    receiver::{Behaviour, Receiver},
};
use types::{AlertFormat, DestinationSpec, lifecycle::Change};

use crate::cluster::{Cluster, sorted};

async fn start(behaviour: Behaviour) -> (Cluster, Receiver) {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::with(behaviour));
    cluster.member.apply(Command::EnableFormat13);
    cluster.list(1).await;
    cluster.add("hook", &receiver);
    (cluster, receiver)
}

#[tokio::test]
async fn live_alert_overtakes_the_stalled_alert_of_its_earlier_version() {
    let (mut cluster, receiver) = start(Behaviour::HangOn("retroactive")).await;
    let old = cluster.scan(0, &["a"; 2], &[]).await;
    eventually("the retrohunt stalls", async || (receiver.attempts() > 0).then_some(())).await;
    cluster.scan_next_version(1, Change::SameMatches, false).await;
    let item = vec![old.ids[1].clone()];
    cluster.receipt("hook", [1, 2, 0, 0]).await;
    assert_eq!(receiver.ids(), item);

    receiver.set_default(Behaviour::Accept);
    cluster.restart().await;
    cluster.receipt("hook", [3, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&old.ids, &item]));
}

#[tokio::test]
async fn retrohunt_does_not_use_up_the_hourly_cap_of_live_alerts() {
    let (cluster, receiver) = start(Behaviour::Accept).await;
    let spec = DestinationSpec { max_per_rule_per_hour: 2, ..cluster.spec(AlertFormat::Json, &receiver) };
    cluster.put("hook", spec, true);
    cluster.scan(0, &["a"; 5], &[]).await;
    cluster.receipt("hook", [2, 0, 3, 0]).await;
    cluster.scan(1, &["a"; 3], &[]).await;
    cluster.receipt("hook", [4, 0, 4, 0]).await;
}

#[tokio::test]
async fn rejected_alert_fails_once_the_other_lane_is_accepted() {
    let (cluster, receiver) = start(Behaviour::RejectContaining("retroactive")).await;
    cluster.scan(0, &["a"], &[]).await;
    cluster.failure("hook", "400").await;
    let live = cluster.scan(1, &["a"], &[]).await;
    cluster.receipt("hook", [1, 0, 0, 1]).await;
    assert_eq!(receiver.ids(), live.ids);
}

#[tokio::test]
async fn request_from_before_the_receiver_broke_fails_no_alert_of_the_other_lane() {
    let (cluster, receiver) = start(Behaviour::Hold).await;
    cluster.scan(1, &["a"], &[]).await;
    eventually("the live alert is sent", async || (receiver.attempts() > 0).then_some(())).await;
    receiver.set_default(Behaviour::Status(400));
    cluster.scan(0, &["a"], &[]).await;
    cluster.failure("hook", "400").await;
    receiver.release();
    cluster.receipt("hook", [1, 1, 0, 0]).await;

    let attempts = receiver.attempts();
    eventually("the alert is still retried", async || (receiver.attempts() >= attempts + 3).then_some(())).await;
    receiver.set_default(Behaviour::Accept);
    cluster.receipt("hook", [2, 0, 0, 0]).await;
}
