//! Delivery when receivers, the leader, the keyring or the storage fail.

use std::{fs, sync::atomic::Ordering};

use alerts::Host as _;
use outbound::ProxyArgs;
use scheduling::{AlertCommand, Command};
use testkit::{
    Tinyproxy,
    asynchronous::eventually,
    receiver::{Behaviour, Receiver},
};
use types::{AlertFormat, DestinationSpec};

use crate::cluster::{Cluster, PATH, key, sorted};

#[tokio::test]
async fn backlog_outlasts_an_outage_and_does_not_delay_other_destinations() {
    let mut cluster = Cluster::start(6).await;
    let (down, hanging) = (Receiver::with(Behaviour::Status(503)), Receiver::with(Behaviour::HangAfter(0)));
    let fast = Receiver::with(Behaviour::Status(204));
    for (name, receiver) in [("down", &down), ("hanging", &hanging), ("fast", &fast)] {
        cluster.add(name, receiver);
    }
    let mut ids = Vec::new();
    for segment in 0..6 {
        ids.extend(cluster.scan(segment, &["a"; 900], &[]).await.ids);
    }
    cluster.receipt("fast", [5400, 0, 0, 0]).await;
    cluster.receipt("hanging", [0, 5400, 0, 0]).await;
    let failure = cluster.failure("down", "503").await;
    assert_eq!(failure.message, "the receiver responded with 503 Service Unavailable");

    cluster.member.apply(Command::Alerts(AlertCommand::Delete { key: key("hanging") }));
    cluster.restart().await;
    cluster.receipt("down", [0, 5400, 0, 0]).await;
    down.set_default(Behaviour::Accept);
    cluster.receipt("down", [5400, 0, 0, 0]).await;
    eventually("the failure clears", async || cluster.engine.status(&key("down")).filter(|it| it.failure.is_none()))
        .await;
    assert_eq!((down.ids(), fast.accepted().len()), (sorted(&[&ids]), 54));
    assert!(cluster.member.state.lock().unwrap().alerts(&key("down").tenant).unwrap().entries().next().is_none());
}

#[tokio::test]
async fn backlog_is_read_in_one_round_trip() {
    const SEGMENTS: u32 = 10;
    let (mut cluster, receiver) = (Cluster::start(SEGMENTS).await, Receiver::start());
    cluster.stop().await;
    for segment in 0..SEGMENTS {
        cluster.scan(segment, &["a"], &[]).await;
    }
    cluster.add("hook", &receiver);
    cluster.push("second");
    let mut ids = Vec::new();
    for segment in 0..SEGMENTS {
        ids.push(cluster.scan(segment, &["a", "b"], &[]).await.ids.remove(1));
    }
    // The sender and the counter each read the new and the previous object of every segment.
    let bucket = testbucket::Bucket::new(&cluster.path("store"));
    bucket.expect_concurrent_reads(4 * SEGMENTS as usize);
    cluster.store = bucket.store();
    cluster.restart().await;
    cluster.receipt("hook", [SEGMENTS.into(), 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&ids]));
}

#[tokio::test]
async fn uncommitted_deliveries_are_repeated_only_by_a_new_leader_and_counted_once() {
    let (mut cluster, receiver) = (Cluster::start(1).await, Receiver::start());
    cluster.add("hook", &receiver);
    cluster.member.lacks_quorum.store(true, Ordering::SeqCst);
    let scanned = cluster.scan(0, &["a"; 3], &[]).await;
    eventually("it is retried", async || cluster.engine.status(&key("hook"))?.failure.filter(|it| it.attempts >= 2))
        .await;
    assert_eq!(receiver.ids(), sorted(&[&scanned.ids]));

    cluster.member.is_follower.store(true, Ordering::SeqCst);
    eventually("the old leader stops", async || cluster.engine.status(&key("hook")).filter(|it| it.failure.is_none()))
        .await;
    cluster.restart().await;
    cluster.member.lacks_quorum.store(false, Ordering::SeqCst);
    cluster.member.is_follower.store(false, Ordering::SeqCst);
    cluster.receipt("hook", [3, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&scanned.ids, &scanned.ids]));
}

#[tokio::test]
async fn retry_after_holds_until_the_destination_changes() {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::with(Behaviour::Respond(429, "retry-after", "3600")));
    let spec = cluster.spec(AlertFormat::Json, &receiver);
    cluster.put("hook", spec.clone(), true);
    let before = cluster.member.now();
    cluster.scan(0, &["a"], &[]).await;
    assert!(cluster.failure("hook", "429").await.retry_at >= before.plus_ms(3_600_000));

    receiver.set_default(Behaviour::Status(308));
    let outcome = cluster.engine.test(&key("hook")).await.unwrap();
    assert_eq!(outcome.http_status, Some(308));
    assert!(outcome.error.unwrap().ends_with("redirects are not followed, so set the final URL"));
    receiver.set_default(Behaviour::Accept);
    let outcome = cluster.engine.test(&key("hook")).await.unwrap();
    assert_eq!((outcome.error, receiver.ids()), (None, vec![outcome.id]));
    cluster.receipt("hook", [0, 1, 0, 0]).await;
    assert_eq!(receiver.attempts(), 3);

    cluster.put("hook", DestinationSpec { batch_size: 5, ..spec }, true);
    cluster.receipt("hook", [1, 0, 0, 0]).await;
}

#[tokio::test]
async fn rejected_alert_fails_only_once_the_receiver_accepts_another() {
    let (cluster, receiver) = (Cluster::start(2).await, Receiver::with(Behaviour::RejectContaining("poison")));
    cluster.add("hook", &receiver);
    let poison = cluster.scan(0, &["poison"], &[]).await;
    eventually("3 attempts are rejected", async || receiver.attempts() >= 3).await;
    cluster.failure("hook", "400 Bad Request").await;
    cluster.receipt("hook", [0, 1, 0, 0]).await;

    let good = cluster.scan(1, &["a"; 20], &[]).await;
    let status = cluster.receipt("hook", [20, 0, 0, 1]).await;
    assert!(status.last_loss.unwrap().starts_with(&format!("alert {} was rejected", poison.ids[0])));
    assert_eq!(receiver.ids(), sorted(&[&good.ids]));
}

#[tokio::test]
async fn gone_receiver_pauses_the_destination_until_it_is_saved_again() {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::with(Behaviour::Status(410)));
    let spec = cluster.spec(AlertFormat::Json, &receiver);
    let is_gone = || cluster.member.state.lock().unwrap().destination(&key("hook")).unwrap().gone_at.is_some();
    cluster.put("hook", spec.clone(), true);
    assert_eq!(cluster.engine.test(&key("hook")).await.unwrap().http_status, Some(410));
    assert!(!is_gone(), "a test alert pauses nothing");

    cluster.member.has_old_peer.store(true, Ordering::SeqCst);
    let scanned = cluster.scan(0, &["a"; 3], &[]).await;
    assert_eq!(cluster.failure("hook", "410").await.message, "the receiver responded with 410 Gone; check the URL");
    cluster.member.has_old_peer.store(false, Ordering::SeqCst);
    eventually("the destination is paused", async || is_gone()).await;
    let attempts = receiver.attempts();
    assert_eq!(cluster.receipt("hook", [0, 3, 0, 0]).await.failure, None);

    receiver.set_default(Behaviour::Accept);
    cluster.put("hook", spec, true);
    cluster.receipt("hook", [3, 0, 0, 0]).await;
    assert_eq!((receiver.ids(), receiver.attempts()), (sorted(&[&scanned.ids]), attempts + 1));
}

#[tokio::test]
async fn secret_headers_arrive_through_a_proxy_whose_credentials_are_reread() {
    let (mut cluster, receiver) = (Cluster::start(1).await, Receiver::start());
    let (proxy, credentials) = (Tinyproxy::start(Some(("dragnet", "right"))), cluster.path("proxy"));
    fs::create_dir(&credentials).unwrap();
    fs::write(credentials.join("username"), "dragnet").unwrap();
    fs::write(credentials.join("password"), "right").unwrap();
    let args = ProxyArgs {
        proxy: Some(proxy.url()),
        proxy_credentials: Some(credentials.clone()),
        proxy_trusted_hosts: Some("localhost".to_owned()),
        ..ProxyArgs::default()
    };
    cluster.proxy = args.load().unwrap();
    cluster.restart().await;
    fs::write(credentials.join("password"), "wrong").unwrap();
    let url = receiver.url(PATH).replace("127.0.0.1", "localhost");
    let headers = [("authorization", "Bearer abc"), ("x-api-key", "def")];
    cluster.put("hook", cluster.spec_with_headers(AlertFormat::Json, &url, &headers), true);
    cluster.scan(0, &["a"], &[]).await;
    cluster.failure("hook", "").await;
    assert_eq!(receiver.attempts(), 0);

    fs::write(credentials.join("password"), "right").unwrap();
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    let request = receiver.accepted().remove(0);
    for (name, value) in headers {
        assert_eq!(request.headers[name], value);
    }
    assert_eq!([request.method, request.target], ["POST", PATH]);
    assert!(request.headers.contains_key("webhook-signature"));
}

#[tokio::test]
async fn missing_key_keeps_alerts_pending() {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::start());
    cluster.add("hook", &receiver);
    fs::rename(cluster.path("keys/current.key"), cluster.path("moved")).unwrap();
    cluster.scan(0, &["a"], &[]).await;
    cluster.failure("hook", "restore the key, or set the URL and secret again").await;
    cluster.receipt("hook", [0, 1, 0, 0]).await;

    fs::rename(cluster.path("moved"), cluster.path("keys/restored.key")).unwrap();
    cluster.receipt("hook", [1, 0, 0, 0]).await;
}

#[tokio::test]
async fn secrets_of_a_replaced_key_work_while_a_copy_of_it_remains() {
    let cluster = Cluster::start(1).await;
    let receiver = Receiver::start();
    cluster.add("early", &receiver);
    fs::copy(cluster.path("keys/current.key"), cluster.path("keys/initial.key")).unwrap();
    fs::write(cluster.path("keys/current.key"), outbound::generate_key()).unwrap();
    cluster.add("late", &receiver);
    cluster.scan(0, &["a"], &[]).await;
    cluster.receipt("early", [1, 0, 0, 0]).await;
    cluster.receipt("late", [1, 0, 0, 0]).await;
}

#[tokio::test]
async fn lost_findings_count_as_failed_and_alert_after_a_rescan() {
    let (cluster, receiver) = (Cluster::start(3).await, Receiver::start());
    let spec = cluster.spec(AlertFormat::Json, &receiver);
    cluster.put("hook", DestinationSpec { paused: true, ..spec.clone() }, true);
    let (missing, corrupt) = (cluster.scan(0, &["a"; 2], &[]).await, cluster.scan(1, &["a"; 3], &[]).await);
    let intact = cluster.scan(2, &["a"], &[]).await;
    cluster.receipt("hook", [0, 6, 0, 0]).await;

    cluster.store.remove(&missing.object).await.unwrap();
    cluster.store.put(&corrupt.object, "garbage".into()).await.unwrap();
    cluster.put("hook", spec, true);
    let status = cluster.receipt("hook", [1, 0, 0, 5]).await;
    assert_eq!(status.last_loss, Some(format!("the object {} is missing or corrupt", missing.object)));

    cluster.push("second");
    cluster.scan(0, &["a"; 2], &[]).await;
    cluster.receipt("hook", [3, 0, 0, 5]).await;
    assert_eq!(receiver.ids(), sorted(&[&missing.ids, &intact.ids]));
}
