//! Events for triage changes. Segment 0 is older than the hunt, and segment 1 is newer.

use std::collections::BTreeSet;

use findings::Finding;
use scheduling::{
    AlertCommand, Command, ReportChange, ReportCommand, ReportRules, SetTriage,
    TriageState::{self, FalsePositive, InProgress, Resolved},
};
use serde_json::{Value, json};
use testkit::{
    asynchronous::eventually,
    receiver::{Behaviour, Receiver},
};
use types::{AlertFilter, AlertFormat, CorpusSelection, DestinationSpec, Digest, RulesetKey, Severity, Tenant};

use crate::cluster::{Cluster, PATH, key};

async fn start(behaviour: Behaviour) -> (Cluster, Receiver) {
    let (cluster, receiver) = (Cluster::start(1).await, Receiver::with(behaviour));
    cluster.member.apply(Command::EnableFormat13);
    cluster.list(1).await;
    (cluster, receiver)
}

fn tickets(cluster: &Cluster, format: AlertFormat, receiver: &Receiver) -> DestinationSpec {
    DestinationSpec { triage: true, ..cluster.spec(format, receiver) }
}

fn set(cluster: &Cluster, ids: &[String], state: TriageState) {
    let findings = ids.iter().map(|id| u128::from_str_radix(id, 16).unwrap()).collect();
    let set = SetTriage { tenant: Tenant::default(), findings, state, note: None, user: "ada".to_owned() };
    cluster.member.apply(Command::UpdateTriage(set.into()));
}

fn events(receiver: &Receiver) -> Vec<Value> {
    receiver.alerts(PATH).into_iter().filter(|alert| alert["type"] == "dragnet.triage").collect()
}

#[tokio::test]
async fn changes_have_their_own_ids_which_a_new_leader_and_a_replay_keep() {
    let (mut cluster, receiver) = start(Behaviour::Accept).await;
    let ids = cluster.scan(0, &["a"], &[]).await.ids;
    cluster.put("tickets", tickets(&cluster, AlertFormat::Json, &receiver), true);
    cluster.add("plain", &receiver);

    // The first leader delivers both changes, but cannot record that.
    cluster.stop().await;
    cluster.member.lacks_quorum.store(true, std::sync::atomic::Ordering::SeqCst);
    set(&cluster, &ids, InProgress);
    set(&cluster, &ids, FalsePositive);
    cluster.restart().await;
    cluster.failure("tickets", "no quorum").await;
    cluster.stop().await;
    cluster.member.lacks_quorum.store(false, std::sync::atomic::Ordering::SeqCst);
    cluster.restart().await;
    cluster.receipt("tickets", [2, 0, 0, 0]).await;
    cluster.member.apply(Command::Alerts(AlertCommand::Replay { key: key("tickets") }));
    cluster.receipt("tickets", [3, 0, 1, 0]).await;
    cluster.receipt("plain", [0, 0, 0, 0]).await;

    let events = events(&receiver);
    let (first, second) = (events[0].clone(), events[1].clone());
    assert_eq!(events, [&first, &second, &first, &second, &second].map(Value::clone));
    let facts = |it: &Value| json!([it["data"]["finding_id"], it["data"]["revision"], it["data"]["triage"]["state"]]);
    assert_eq!(
        [facts(&first), facts(&second)],
        [json!([ids[0], 1, "in_progress"]), json!([ids[0], 2, "false_positive"])]
    );
    assert!(first["id"] != second["id"] && first["id"] != ids[0]);
}

#[tokio::test]
async fn filter_applies_unless_the_finding_is_not_in_storage() {
    let (cluster, receiver) = start(Behaviour::Accept).await;
    let mut ids = cluster.scan(0, &["high_a", "high_b", "a"], &[]).await.ids;
    ids.push("ab".repeat(16));
    let spec = DestinationSpec { paused: true, ..tickets(&cluster, AlertFormat::Json, &receiver) };
    let elsewhere = AlertFilter { corpora: vec!["other".parse().unwrap()], ..AlertFilter::default() };
    cluster.put("tickets", DestinationSpec { filter: elsewhere, ..spec.clone() }, true);
    set(&cluster, &ids, Resolved);
    cluster.receipt("tickets", [0, 1, 0, 0]).await;

    let filter =
        AlertFilter { rules: vec!["*a".to_owned()], min_severity: Some(Severity::High), ..AlertFilter::default() };
    cluster.put("tickets", DestinationSpec { filter, paused: false, ..spec }, true);
    cluster.receipt("tickets", [2, 0, 0, 0]).await;
    let named = |it: &Value| json!([it["data"]["finding_id"], it["data"]["rule"]]).to_string();
    let expected = [json!([ids[0], "high_a"]), json!([ids[3], null])].map(|it| it.to_string());
    assert_eq!(events(&receiver).iter().map(named).collect::<BTreeSet<_>>(), expected.into());
}

#[tokio::test]
async fn filtered_destination_gets_no_note_about_an_unknown_finding() {
    let (cluster, filtered) = start(Behaviour::Accept).await;
    let (all, chat) = (Receiver::start(), Receiver::start());
    let known = u128::from_str_radix(&cluster.scan(0, &["a"], &[]).await.ids[0], 16).unwrap();
    let filter = AlertFilter { rules: vec!["a".to_owned()], ..AlertFilter::default() };
    cluster.put("all", tickets(&cluster, AlertFormat::Json, &all), true);
    for (name, format, receiver) in [("filtered", AlertFormat::Json, &filtered), ("chat", AlertFormat::Slack, &chat)] {
        cluster.put(name, DestinationSpec { filter: filter.clone(), ..tickets(&cluster, format, receiver) }, true);
    }
    let (findings, note) = (vec![7, known], Some("payroll server".to_owned()));
    let set = SetTriage { tenant: Tenant::default(), findings, state: Resolved, note, user: "ada".to_owned() };
    cluster.member.apply(Command::UpdateTriage(set.into()));
    for (name, delivered) in [("all", 2), ("filtered", 2), ("chat", 1)] {
        cluster.receipt(name, [delivered, 0, 0, 0]).await;
    }
    let notes = |receiver: &Receiver| events(receiver).iter().filter(|it| it.to_string().contains("payroll")).count();
    assert_eq!([notes(&all), notes(&filtered)], [2, 1]);
}

#[tokio::test]
async fn report_sends_no_changes_until_it_is_activated() {
    let (cluster, receiver) = start(Behaviour::Accept).await;
    let in_report = |row: Finding| if row.rule == "a" { Finding { ruleset: "report".to_owned(), ..row } } else { row };
    let ids = cluster.scan_with(0, &["a", "b"], &[], in_report).await.ids;
    let change_report = |change| {
        let key = RulesetKey { tenant: Tenant::default(), name: "report".parse().unwrap() };
        cluster.member.apply(Command::Report(Box::new(ReportCommand { key, change })));
    };
    let rules = |source: &str| {
        let digest = Digest::of(source.as_bytes());
        ReportRules { digest, units: vec![digest], source_bytes: 1, by: "ada".to_owned() }
    };
    let (title, corpora) = ("report".to_owned(), CorpusSelection::All);
    change_report(ReportChange::Put { title, indicators: 1, needs_scan: false, corpora, rules: rules("text") });
    cluster.put("tickets", tickets(&cluster, AlertFormat::Json, &receiver), true);
    set(&cluster, &ids, InProgress);
    cluster.receipt("tickets", [1, 0, 0, 0]).await;

    change_report(ReportChange::Activate { rules: rules("text and hashes") });
    set(&cluster, &ids[..1], Resolved);
    cluster.receipt("tickets", [2, 0, 0, 0]).await;
    let facts = |it: &Value| json!([it["data"]["finding_id"], it["data"]["triage"]["state"]]);
    let expected = [json!([ids[1], "in_progress"]), json!([ids[0], "resolved"])];
    assert_eq!(events(&receiver).iter().map(facts).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn bulk_change_is_one_event_per_finding_but_one_message_in_chat() {
    let (cluster, receiver) = start(Behaviour::Accept).await;
    let (ids, chat) = (cluster.scan(0, &["a"; 250], &[]).await.ids, Receiver::start());
    let capped = DestinationSpec { max_per_rule_per_hour: 1, ..tickets(&cluster, AlertFormat::Json, &receiver) };
    cluster.put("tickets", capped, true);
    cluster.put("chat", tickets(&cluster, AlertFormat::Slack, &chat), true);
    set(&cluster, &ids, Resolved);
    set(&cluster, &ids[..2], InProgress);
    cluster.receipt("tickets", [252, 0, 0, 0]).await;
    cluster.receipt("chat", [3, 0, 249, 0]).await;
    assert_eq!(receiver.ids().into_iter().collect::<BTreeSet<_>>().len(), 252);
    let summaries = chat.accepted().into_iter().map(|it| it.body.contains("changed 249 other findings"));
    assert_eq!(summaries.collect::<Vec<_>>(), [true, false, false]);
}

#[tokio::test]
async fn change_does_not_overtake_the_alert_of_its_finding() {
    for segment in [0, 1] {
        let (mut cluster, receiver) = start(Behaviour::HangOn("dragnet.finding")).await;
        cluster.put("tickets", tickets(&cluster, AlertFormat::Json, &receiver), true);
        let ids = cluster.scan(segment, &["a"], &[]).await.ids;
        eventually("the alert stalls", async || (receiver.attempts() > 0).then_some(())).await;
        set(&cluster, &ids, Resolved);
        cluster.receipt("tickets", [0, 2, 0, 0]).await;

        cluster.stop().await;
        receiver.set_default(Behaviour::Accept);
        cluster.restart().await;
        cluster.receipt("tickets", [2, 0, 0, 0]).await;
        let types: Vec<_> = receiver.alerts(PATH).into_iter().map(|mut alert| alert["type"].take()).collect();
        assert_eq!(types, ["dragnet.finding", "dragnet.triage"]);
    }
}

#[tokio::test]
async fn rejected_alert_does_not_hold_up_changes() {
    for segment in [0, 1] {
        let (cluster, receiver) = start(Behaviour::RejectContaining("dragnet.finding")).await;
        cluster.put("tickets", tickets(&cluster, AlertFormat::Json, &receiver), true);
        let ids = cluster.scan(segment, &["a"], &[]).await.ids;
        cluster.failure("tickets", "400").await;
        set(&cluster, &ids, Resolved);
        cluster.receipt("tickets", [1, 0, 0, 1]).await;
    }
}
