//! Tests the events for triage changes.

use serde_json::{Value, json};

use super::{Fixture, NEEDLE, THREAD, receiver::Receiver, text};
use crate::router::start_site;

/// Returns the finding, the rule, the state and the revision of each event.
fn facts(events: &[Value]) -> Vec<Value> {
    let facts = |data: &Value| json!([data["finding_id"], data["rule"], data["triage"]["state"], data["revision"]]);
    events.iter().map(|event| facts(&event["data"])).collect()
}

#[test]
fn changes_pass_the_filter_and_survive_a_restart_and_a_move() {
    let site = start_site();
    site.ok(&["tenant", "pin", "default", "a"]);
    site.ok(&["tenant", "unpin", "default"]);
    let (mut fixture, receiver) = (Fixture::of(site), Receiver::start());
    fixture.ok(&format!("alerts add tickets --url {}/tickets --triage --min-severity high", receiver.origin()));
    fixture.ok(&format!("alerts add plain --url {}/plain", receiver.origin()));
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.add_files("first", 1, "needle and thread");
    fixture.wait_receipt("tickets", [1, 0, 0, 0]);
    let id = |rule: &str| fixture.finding_ids(&format!("--rule {rule}")).pop_first().unwrap();
    let (needle, thread) = (id("needle"), id("thread"));

    // A lowered severity must not keep the ticket open, and a repeated request is no change.
    fixture.ok("alerts pause tickets");
    fixture.ok(&format!("triage set in_progress {needle} {thread}"));
    fixture.ok("rules severity words needle low --reason noisy");
    for _ in 0..2 {
        fixture.ok(&format!("triage set resolved {needle}"));
    }
    fixture.wait_receipt("tickets", [1, 2, 0, 0]);
    assert!(fixture.cluster.stop().success());
    fixture.cluster.up(&["--scanners", "1"]);
    fixture.wait_receipt("tickets", [1, 2, 0, 0]);
    fixture.ok("tenant move default --to b");
    fixture.ok("alerts resume tickets");
    fixture.wait_receipt("tickets", [3, 0, 0, 0]);
    let events = receiver.alerts("/tickets").split_off(1);
    assert_eq!(facts(&events), [json!([needle, "needle", "in_progress", 1]), json!([needle, "needle", "resolved", 2])]);

    fixture.ok("alerts replay tickets");
    fixture.wait_receipt("tickets", [4, 0, 0, 0]);
    assert_eq!(text(&receiver.alerts("/tickets")[3]["id"]), text(&events[1]["id"]));
    assert_eq!(receiver.values("/plain", "/type"), ["dragnet.finding".to_owned()].into());
    assert_eq!(fixture.objects("alerts set tickets --clear triage")[0]["triage"], false);
}

#[test]
fn closing_a_finding_whose_corpus_was_removed_still_describes_it() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("first", 1, "needle");
    fixture.wait_scanned(1);
    let (id, unknown) = (fixture.finding_ids("").pop_first().unwrap(), "ab".repeat(16));
    fixture.ok(&format!("triage assign ada {id}"));
    fixture.ok("corpus remove files");
    fixture.ok(&format!("alerts add tickets --url {}/tickets --triage --tag sharp", receiver.origin()));
    for id in [&id, &unknown] {
        fixture.ok(&format!("triage set resolved {id}"));
    }
    fixture.wait_receipt("tickets", [2, 0, 0, 0]);
    let expected = [json!([id, "needle", "resolved", 2]), json!([unknown, null, "resolved", 3])];
    assert_eq!(facts(&receiver.alerts("/tickets")), expected);
}

#[test]
fn summary_counts_only_findings_and_copies_that_exist() {
    let fixture = Fixture::start();
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("first", 1, "needle");
    fixture.wait_scanned(1);
    let id = fixture.finding_ids("").pop_first().unwrap();
    let unknown = "01".repeat(16);

    let (output, notes) = fixture.streams(&format!("triage set resolved {unknown}"), 0);
    assert_eq!(output, "set 0 findings to resolved; the change is saved for 1 unknown ID\n");
    assert!(notes.contains(&format!("warning: there is no finding {unknown}")), "{notes}");
    let note = format!("triage note seen {id} {unknown}");
    assert_eq!(fixture.ok(&note), "set the note of 1 finding; the change is saved for 1 unknown ID\n");
    assert_eq!(fixture.objects(&note)[0]["findings"], 2);

    let output = fixture.ok(&format!("triage set false_positive {id} --all-copies"));
    assert_eq!(output.lines().next(), Some("set 1 finding to false_positive"));
    let output = fixture.ok(&format!("triage set false_positive {unknown} --all-copies"));
    assert_eq!(output, "set 0 findings to false_positive; the change is saved for 1 unknown ID\n");
}
