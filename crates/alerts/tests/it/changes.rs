//! Tests that a changed file is exempt from a new alert only if its previous version has alerted.

use scheduling::PolicyChange;
use testkit::asynchronous::eventually;
use types::{AlertFilter, AlertFormat, DestinationSpec, Digest, Severity, SuppressionTarget};

use crate::{
    cluster::{Cluster, sorted},
    policy::{change, override_rule, suppress, target},
    receiver::{Behavior, Receiver},
};

/// Commits the next versions of the file in segment 0, with the same match. Returns their finding IDs.
async fn change_twice(cluster: &Cluster) -> Vec<String> {
    let mut ids = Vec::new();
    for segment in [1, 2] {
        cluster.replace(segment);
        ids.extend(cluster.scan(segment, &["a"], &[]).await.ids);
    }
    ids
}

fn first_version() -> SuppressionTarget {
    SuppressionTarget::Hash(Digest::of(&0_u32.to_le_bytes()))
}

#[tokio::test]
async fn file_alerts_once_after_its_suppression_ends() {
    for suppression in [first_version(), target("a", "/data/0")] {
        let (cluster, receiver) = (Cluster::start(3).await, Receiver::start(Behavior::Accept).await);
        cluster.add("hook", &receiver);
        suppress(&cluster, suppression.clone(), None);
        cluster.scan(0, &["a"], &[]).await;
        cluster.receipt("hook", [0, 0, 1, 0]).await;
        change(&cluster, PolicyChange::Unsuppress { id: suppression.id() });
        let ids = change_twice(&cluster).await;
        cluster.receipt("hook", [1, 0, 1, 0]).await;
        assert_eq!(receiver.ids(), ids[..1]);
    }
}

#[tokio::test]
async fn file_alerts_once_after_its_severity_is_raised() {
    let (cluster, receiver) = (Cluster::start(3).await, Receiver::start(Behavior::Accept).await);
    let filter = AlertFilter { min_severity: Some(Severity::High), ..AlertFilter::default() };
    cluster.put("hook", DestinationSpec { filter, ..cluster.spec(AlertFormat::Json, &receiver) }, true);
    let first = cluster.scan(0, &["a", "high_b"], &[]).await;
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    override_rule(&cluster, "a", false, Some(Severity::High));
    let ids = change_twice(&cluster).await;
    cluster.receipt("hook", [2, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&first.ids[1..], &ids[..1]]));
}

#[tokio::test]
async fn file_alerts_only_the_destination_that_missed_it() {
    let cluster = Cluster::start(3).await;
    let (early, late) = (Receiver::start(Behavior::Accept).await, Receiver::start(Behavior::Accept).await);
    cluster.add("early", &early);
    let first = cluster.scan(0, &["a"], &[]).await;
    cluster.add("late", &late);
    let ids = change_twice(&cluster).await;
    for name in ["early", "late"] {
        cluster.receipt(name, [1, 0, 0, 0]).await;
    }
    assert_eq!((early.ids(), late.ids()), (first.ids, ids[..1].to_vec()));
}

#[tokio::test]
async fn pending_versions_alert_once() {
    let (cluster, receiver) = (Cluster::start(3).await, Receiver::start(Behavior::Accept).await);
    let spec = cluster.spec(AlertFormat::Json, &receiver);
    cluster.put("hook", spec.clone(), false);
    let first = cluster.scan(0, &["a"], &[]).await;
    change_twice(&cluster).await;
    cluster.put("hook", spec, true);
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), first.ids);
}

#[tokio::test]
async fn new_leader_repeats_nothing_for_a_destination_that_got_every_alert() {
    let (mut cluster, receiver) = (Cluster::start(3).await, Receiver::start(Behavior::Accept).await);
    cluster.add("hook", &receiver);
    let added_at = findings::now();
    eventually("the destination is older than new findings", async || (findings::now() > added_at).then_some(())).await;
    let first = cluster.scan(0, &["a"], &[]).await;
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    cluster.restart().await;
    change_twice(&cluster).await;
    cluster.list(1).await;
    let last = cluster.scan(3, &["b"], &[]).await;
    eventually("the last alert arrives", async || receiver.ids().contains(&last.ids[0]).then_some(())).await;
    cluster.receipt("hook", [2, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&first.ids, &last.ids]));
}
