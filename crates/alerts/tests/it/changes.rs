//! Tests that a changed file is exempt from a new alert only if its previous version has alerted.

use findings::Finding;
use scheduling::PolicyChange;
use testkit::{asynchronous::eventually, receiver::Receiver};
use types::{AlertFilter, AlertFormat, DestinationSpec, Digest, Severity, SuppressionTarget, Timestamp};

use crate::{
    cluster::{Cluster, PATH, sorted},
    policy::{change, override_rule, suppress, target},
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
        let (cluster, receiver) = (Cluster::start(3).await, Receiver::start());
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
    let (cluster, receiver) = (Cluster::start(3).await, Receiver::start());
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
    let (early, late) = (Receiver::start(), Receiver::start());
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
    let (cluster, receiver) = (Cluster::start(3).await, Receiver::start());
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
    let (mut cluster, receiver) = (Cluster::start(3).await, Receiver::start());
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

/// Starts a destination after a file's first scan, and then touches the file. The second finding has the time `again`.
async fn touch_older_file(receiver: &Receiver, again: Timestamp) -> (Cluster, Vec<String>) {
    let cluster = Cluster::start(3).await;
    let found_at = |time| move |row: Finding| Finding { sha256: Digest::of(b"same"), first_found: Some(time), ..row };
    let first = cluster.scan_with(0, &["a"], &[], found_at(Timestamp(1))).await;
    cluster.add("hook", receiver);
    cluster.replace(1);
    cluster.scan_with(1, &["a"], &[], found_at(again)).await;
    (cluster, first.ids)
}

#[tokio::test]
async fn new_leader_alerts_for_the_change_of_a_touched_file_that_never_alerted() {
    let receiver = Receiver::start();
    let (mut cluster, _) = touch_older_file(&receiver, Timestamp(1)).await;
    cluster.restart().await;
    cluster.replace(2);
    let changed = cluster.scan(2, &["a"], &[]).await;
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), changed.ids);
}

#[tokio::test]
async fn touched_file_that_never_alerted_does_so_if_its_finding_lost_its_time() {
    let receiver = Receiver::start();
    let (cluster, ids) = touch_older_file(&receiver, findings::now().plus_ms(60_000)).await;
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), ids);
}

#[tokio::test]
async fn unscanned_file_of_a_lost_manifest_alerts_once() {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::start());
    cluster.put("hook", DestinationSpec { unscanned: true, ..cluster.spec(AlertFormat::Json, &receiver) }, true);
    cluster.scan(0, &[], &[8]).await;
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    cluster.relist(0).await;
    cluster.scan(1, &[], &[8, 9]).await;
    cluster.receipt("hook", [2, 0, 0, 0]).await;
    let paths: Vec<_> = receiver.alerts(PATH).iter().map(|alert| alert["data"]["path"].clone()).collect();
    assert_eq!(paths, ["/data/8", "/data/9"]);
}
