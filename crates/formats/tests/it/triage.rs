//! Tests the events for triage changes.

use formats::{Alert, Subject, TriageChange, TriageState};
use serde_json::{Value, json};
use types::{AlertFormat, Timestamp};

use crate::sample::{ALERT_FORMATS, OPTIONS, body, finding, text};

const AT: Timestamp = Timestamp(1_000_000_060_000);

fn resolved() -> TriageChange {
    TriageChange {
        finding_id: finding().id(),
        finding: Some(finding()),
        revision: 7,
        state: TriageState::Resolved,
        note: "host <!here> reimaged".to_owned(),
        assignee: "bob".to_owned(),
        user: "ada".to_owned(),
        others: 0,
        reason: None,
    }
}

fn ended() -> TriageChange {
    let (note, user) = ("The rule was removed.".to_owned(), "dragnet".to_owned());
    TriageChange { note, user, assignee: String::new(), reason: Some("rule_removed"), ..resolved() }
}

fn event(change: TriageChange) -> Alert {
    Alert { at: AT, subject: Subject::Triage(Box::new(change)) }
}

/// Returns a change of a finding that is in storage, and the same change without the finding.
pub(crate) fn changes() -> [Alert; 2] {
    [resolved(), TriageChange { finding: None, ..resolved() }].map(event)
}

fn pick<const N: usize>(document: &Value, pointers: [&str; N]) -> Value {
    pointers.iter().map(|pointer| document.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[test]
fn id_identifies_the_change_and_never_changes() {
    let [known, unknown] = changes().map(|alert| alert.id("acme"));
    assert_eq!(known, unknown);
    let other_finding = TriageChange { finding_id: [1; 16].into(), ..resolved() };
    assert_eq!(event(other_finding.clone()).id("acme").to_string(), "a21275f7f519ad8469d7df6c5518829b");
    let after_restore = Alert { at: Timestamp(AT.0 + 1), ..event(resolved()) };
    for other in [event(TriageChange { revision: 8, ..resolved() }), event(other_finding), after_restore] {
        assert_ne!(other.id("acme"), known);
    }
    assert_ne!(known, finding().id().into());
}

#[test]
fn every_format_has_both_ids_the_state_and_the_link() {
    for (alert, format) in changes().iter().flat_map(|alert| ALERT_FORMATS.map(|format| (alert, format))) {
        let text = text(format, std::slice::from_ref(alert), &OPTIONS);
        for part in [alert.id("acme").to_string(), format!("finding={}", finding().id()), "Triage (resolved)".into()] {
            assert!(text.contains(&part), "{format} lacks {part}: {text}");
        }
    }
}

#[test]
fn json_has_the_decision_and_if_possible_the_finding() {
    let triage = json!({
        "state": "resolved", "note": "host <!here> reimaged", "assignee": "bob", "user": "ada",
        "at": "2001-09-09T01:47:40.000Z",
    });
    for (alert, rule) in changes().into_iter().zip([json!("eval_post"), Value::Null]) {
        let expected = json!([alert.id("acme").to_string(), "dragnet.triage", finding().id(), 7, triage, rule]);
        let pointers = ["/id", "/type", "/data/finding_id", "/data/revision", "/data/triage", "/data/rule"];
        assert_eq!(pick(&body(AlertFormat::Json, alert.clone()), pointers), expected);
        assert_eq!(pick(&body(AlertFormat::SplunkHec, alert)["event"], pointers), expected);
    }
}

#[test]
fn ocsf_closes_the_finding_and_ecs_reports_a_change() {
    for alert in changes() {
        let (id, finding) = (alert.id("acme").to_string(), finding().id());
        let pointers =
            ["/metadata/uid", "/finding_info/uid", "/metadata/sequence", "/type_uid", "/status", "/is_alert"];
        let expected = json!([id, finding, 7, 200_403, "Resolved", false]);
        assert_eq!(pick(&body(AlertFormat::Ocsf, alert.clone()), pointers), expected);
        let pointers = ["/event/id", "/dragnet/finding_id", "/event/sequence", "/event/kind", "/event/dataset"];
        assert_eq!(pick(&body(AlertFormat::Ecs, alert), pointers), json!([id, finding, 7, "event", "dragnet.triage"]));
    }
}

#[test]
fn slack_shows_the_note_as_text_and_counts_the_other_findings() {
    let message = body(AlertFormat::Slack, event(TriageChange { others: 249, ..resolved() }));
    let lines = [
        "Triage (resolved): Rule eval_post matched /srv/up/x.php",
        "Rule author: Ada",
        "Changed by ada",
        "Assignee: bob",
        "Note: host &lt;!here&gt; reimaged",
        "The same request changed 249 other findings",
    ];
    assert_eq!(message["blocks"][0]["text"], json!({"type": "plain_text", "emoji": false, "text": lines.join("\n")}));
    assert_eq!(message["text"], "Triage changed for rule eval_post in www");
}

#[test]
fn ended_finding_is_a_resolution_with_a_reason() {
    for (format, triage) in [
        (AlertFormat::Json, "/data/triage"),
        (AlertFormat::SplunkHec, "/event/data/triage"),
        (AlertFormat::Ocsf, "/unmapped/triage"),
        (AlertFormat::Ecs, "/dragnet/triage"),
    ] {
        let document = body(format, event(ended()));
        let fields = pick(document.pointer(triage).unwrap(), ["/state", "/reason", "/user"]);
        assert_eq!(fields, json!(["resolved", "rule_removed", "dragnet"]), "{format}");
    }
    assert_eq!(body(AlertFormat::Ocsf, event(ended()))["activity_name"], "Close");
    assert_ne!(event(ended()).id("acme"), event(resolved()).id("acme"));
}

#[test]
fn slack_says_that_findings_ended_or_returned() {
    let message = body(AlertFormat::Slack, event(TriageChange { others: 20, ..ended() }));
    let lines = message["blocks"][0]["text"]["text"].as_str().unwrap();
    assert!(lines.starts_with("Finding ended: Rule eval_post matched /srv/up/x.php\n"), "{lines}");
    assert!(lines.ends_with("\nThe rule was removed.\n20 other findings ended too"), "{lines}");
    let returned = TriageChange { state: TriageState::New, reason: Some("returned"), ..ended() };
    assert_eq!(body(AlertFormat::Slack, event(returned))["text"], "A finding of rule eval_post in www returned");
}
