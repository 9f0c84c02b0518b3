//! Tests which alerts a destination receives, and what the requests contain.

use std::collections::BTreeSet;

use alerts::TestError;
use findings::Finding;
use outbound::{Secret, SigningKey};
use scheduling::{AlertCommand, CATCH_UP_FORMAT, Command, SetTriage, TriageState};
use testkit::{
    asynchronous::eventually,
    receiver::{Behaviour, Receiver},
};
use types::{AlertFilter, AlertFormat, DestinationSpec, Severity, Tenant, Timestamp};

use crate::cluster::{Cluster, PATH, SECRET, key, sorted};

#[tokio::test]
async fn only_new_findings_alert_until_a_replay() {
    let (cluster, receiver) = (Cluster::start(2).await, Receiver::start());
    let before = cluster.scan(0, &["a"], &[]).await;
    cluster.add("hook", &receiver);
    cluster.scan(1, &["a", "b"], &[]).await;
    cluster.push("second");
    let rescanned = cluster.scan(1, &["a", "b", "c"], &[]).await;
    cluster.list(1).await;
    let fresh = cluster.scan(2, &["live"], &[]).await;

    let status = cluster.receipt("hook", [4, 0, 0, 0]).await;
    assert_eq!((status.due(), status.oldest_pending, status.last_success.is_some()), (4, None, true));
    assert_eq!(receiver.ids(), sorted(&[&rescanned.ids, &fresh.ids]));
    for alert in receiver.alerts(PATH) {
        let data = &alert["data"];
        assert_eq!(data["discovery"], if data["rule"] == "live" { "live" } else { "retroactive" });
        assert!(data["url"].as_str().unwrap().starts_with("https://dragnet.example/"), "{data}");
    }

    cluster.member.apply(Command::Alerts(AlertCommand::Replay { key: key("hook") }));
    cluster.receipt("hook", [9, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&before.ids, &rescanned.ids, &rescanned.ids, &fresh.ids, &fresh.ids]));
}

#[tokio::test]
async fn late_destination_gets_each_finding_since_its_start_once() {
    let mut cluster = Cluster::start(2).await;
    cluster.member.apply(Command::EnableFormat(CATCH_UP_FORMAT));
    let punctual = Receiver::start();
    let late = Receiver::start();
    cluster.add("punctual", &punctual);
    let with_time = |row: Finding| {
        let first_found = [None, Some(Timestamp(99)), Some(Timestamp(100))][row.file as usize];
        Finding { first_found, ..row }
    };
    let early = cluster.scan_with(0, &["unknown", "older", "missed"], &[], with_time).await;
    cluster.receipt("punctual", [3, 0, 0, 0]).await;

    let spec = Box::new(cluster.spec(AlertFormat::Json, &late));
    let since = Some(Timestamp(100));
    let put = Command::Alerts(AlertCommand::Put { key: key("late"), spec, by: "ada".to_owned(), approve: true, since });
    cluster.member.apply(put.clone());
    cluster.receipt("late", [1, 0, 0, 0]).await;
    cluster.restart().await;
    cluster.member.apply(put);
    let later = cluster.scan(1, &["later"], &[]).await;

    cluster.receipt("late", [2, 0, 0, 0]).await;
    cluster.receipt("punctual", [4, 0, 0, 0]).await;
    assert_eq!(late.ids(), sorted(&[&early.ids[2..], &later.ids]));
}

#[tokio::test]
async fn requests_are_authenticated_and_have_matched_bytes_only_on_request() {
    let cluster = Cluster::start(1).await;
    let (hook, splunk) = (Receiver::start(), Receiver::start());
    cluster.put("hook", DestinationSpec { batch_size: 1, ..cluster.spec(AlertFormat::Json, &hook) }, true);
    let spec = DestinationSpec { include_matches: true, ..cluster.spec(AlertFormat::SplunkHec, &splunk) };
    cluster.put("splunk", spec, true);
    let scanned = cluster.scan(0, &["a"], &[]).await;
    cluster.receipt("hook", [1, 0, 0, 0]).await;
    cluster.receipt("splunk", [1, 0, 0, 0]).await;

    let (hook, splunk) = (hook.accepted().remove(0), splunk.accepted().remove(0));
    let timestamp = hook.headers["webhook-timestamp"].parse().unwrap();
    let signature =
        SigningKey::new(&Secret::new(SECRET)).unwrap().sign(&scanned.ids[0], timestamp, hook.body.as_bytes());
    assert_eq!(hook.headers["webhook-id"], scanned.ids[0]);
    assert_eq!(hook.headers["webhook-signature"], signature);
    assert_eq!(splunk.headers["authorization"], format!("Splunk {SECRET}"));
    assert!(!hook.headers.contains_key("authorization") && !splunk.headers.contains_key("webhook-signature"));
    assert_eq!((hook.body.contains("payload"), splunk.body.contains("payload")), (false, true));
}

#[tokio::test]
async fn pending_alerts_follow_the_current_filter_and_triage() {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::start());
    let spec = DestinationSpec { unscanned: true, ..cluster.spec(AlertFormat::Json, &receiver) };
    cluster.put("hook", spec.clone(), false);
    let scanned = cluster.scan(0, &["high_a", "high_b", "high_other", "a"], &[9]).await;
    assert!(cluster.receipt("hook", [0, 5, 0, 0]).await.oldest_pending.is_some());
    assert_eq!(cluster.engine.test(&key("hook")).await, Err(TestError::NotApproved));

    let filter =
        AlertFilter { rules: vec!["*a".into(), "*b".into()], min_severity: Some(Severity::High), ..spec.filter };
    let spec = DestinationSpec { filter, ..spec };
    cluster.put("hook", DestinationSpec { paused: true, ..spec.clone() }, true);
    cluster.receipt("hook", [0, 3, 0, 0]).await;
    assert_eq!(receiver.attempts(), 0);

    let (findings, state) = (vec![u128::from_str_radix(&scanned.ids[1], 16).unwrap()], TriageState::FalsePositive);
    let triage = SetTriage { tenant: Tenant::default(), findings, state, note: None, user: "bob".to_owned() };
    cluster.member.apply(Command::SetTriage(triage));
    cluster.put("hook", spec, true);
    cluster.receipt("hook", [2, 0, 1, 0]).await;
    let alerts = receiver.alerts(PATH);
    assert_eq!((alerts.len(), &alerts[0]["id"]), (2, &scanned.ids[0].as_str().into()));
    assert_eq!([&alerts[1]["data"]["path"], &alerts[1]["data"]["reason"]], ["/data/9", "timed_out"]);
}

#[tokio::test]
async fn summary_and_cap_survive_a_new_leader() {
    let (mut cluster, chat) = (Cluster::start(2).await, Receiver::start());
    let spec = DestinationSpec { max_per_rule_per_hour: 2, ..cluster.spec(AlertFormat::Slack, &chat) };
    cluster.put("chat", spec, true);
    cluster.scan(0, &["old"; 30], &[]).await;
    cluster.list(2).await;
    cluster.scan(2, &["new"; 3], &[]).await;
    cluster.receipt("chat", [2, 0, 31, 0]).await;

    cluster.restart().await;
    cluster.scan(3, &["new"; 4], &[]).await;
    cluster.scan(1, &["old"; 12], &[]).await;
    let messages = eventually("both notices arrive", async || Some(chat.accepted()).filter(|all| all.len() >= 4)).await;
    assert!(messages[2].body.contains("Held back 5 findings of rule new"), "{}", messages[2].body);
    assert!(messages[3].body.contains("has caught up: 42 new findings"), "{}", messages[3].body);
    cluster.receipt("chat", [2, 0, 47, 0]).await;
    assert_eq!(chat.attempts(), 4);
}

/// One window has 8,000 findings.
#[tokio::test]
async fn large_result_is_delivered_once_across_windows_and_leaders() {
    let mut cluster = Cluster::start(1).await;
    let receiver = Receiver::with(Behaviour::HangAfter(3));
    let spec = cluster.spec(AlertFormat::Json, &receiver);
    let filter = AlertFilter { rules: vec!["wanted".into()], ..spec.filter.clone() };
    cluster.put("hook", DestinationSpec { unscanned: true, batch_size: 10, filter, ..spec }, true);
    let rules: Vec<_> = (0..8_500).map(|number| if number % 20 == 0 { "wanted" } else { "other" }).collect();
    // The segment has 1,000 files, and the last one times out.
    let in_segment = |row: Finding| Finding { file: row.file % 999, ..row };
    let scanned = cluster.scan_with(0, &rules, &[999], in_segment).await;
    let is_counted = async || cluster.engine.status(&key("hook")).filter(|status| status.due() == 426);
    eventually("all windows are counted", is_counted).await;

    cluster.stop().await;
    receiver.set_default(Behaviour::Accept);
    cluster.restart().await;
    cluster.receipt("hook", [426, 0, 0, 0]).await;
    let received: BTreeSet<_> = receiver.ids().into_iter().collect();
    assert_eq!(received.len(), 426);
    assert!(scanned.ids.iter().step_by(20).all(|id| received.contains(id)));
}
