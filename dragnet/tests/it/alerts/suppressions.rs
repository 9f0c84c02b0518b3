//! Tests suppressions, rule overrides and assignees, and their effect on alerts.

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};

use super::{Fixture, NEEDLE, THREAD, receiver::Receiver, text};
use crate::cluster::eventually;

const PIN: &str = r#"rule pin { meta: severity = "medium" strings: $a = "pin" condition: $a }"#;

#[test]
fn suppressed_findings_are_kept_but_do_not_alert() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.cluster.write_dir("words", &[("a.yar", NEEDLE), ("b.yar", &[THREAD, PIN].join("\n"))]);
    fixture.ok("rules push words");
    fixture.add_files("vendor", 2, "needle thread");
    fixture.add_files("uploads", 1, "needle pin");
    fixture.wait_scanned(3);
    fixture.wait_receipt("hook", [6, 0, 0, 0]);

    let suppression = add_policy(&fixture);
    policy_applies_to_existing_findings(&fixture, &suppression);
    renamed_folder_sends_no_alert(&fixture);
    triage_survives_a_moved_rule(&fixture);
    assert_eq!(receiver.values("/hook", "/id").len(), 6);

    fixture.ok(&format!("suppression remove {suppression}"));
    assert_eq!(fixture.finding_ids("--suppressed true"), BTreeSet::new());
    fixture.wait_receipt("hook", [6, 0, 2, 0]);
}

#[test]
fn disabled_rule_keeps_its_findings_and_catches_up_when_enabled() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.cluster.write_dir("words", &[("a.yar", NEEDLE), ("b.yar", THREAD)]);
    fixture.ok("rules push words");
    fixture.add_files("early", 1, "needle thread");
    fixture.wait_scanned(1);
    fixture.wait_receipt("hook", [2, 0, 0, 0]);
    let before = fixture.finding_ids("--rule thread");
    let caught_up = || {
        fixture.ok("hunt watch --until-caught-up --timeout 60s");
        fixture.objects("receipt").remove(0)
    };

    fixture.ok("rules disable words thread --reason noisy");
    let receipt = caught_up();
    assert_eq!(json!([receipt["version"], receipt["scanned_bytes"], receipt["disabled_rules"]]), json!([2, 0, 1]));

    // The rule is edited and moves to another file.
    fixture.write("words/a.yar", &[NEEDLE, &THREAD.replace("low", "high")].join("\n"));
    fs::remove_file(fixture.cluster.dir.path().join("words/b.yar")).unwrap();
    fixture.ok("rules push words");
    fixture.add_files("late", 1, "needle thread");
    fixture.wait_scanned(2);
    assert_eq!(fixture.finding_ids("--rule thread"), before);
    let has_note = |rule: &str| fixture.ok(&format!("findings --rule {rule}")).contains("1 disabled rule not run");
    assert_eq!(["thread", "needle"].map(has_note), [true, false]);
    fixture.wait_receipt("hook", [3, 0, 0, 0]);

    assert_eq!(fixture.ok("rules enable words thread"), "enabled thread in words\n");
    assert_eq!(caught_up()["findings"], 4);
    assert!(fixture.finding_ids("--rule thread --suppressed false").is_superset(&before));
    fixture.wait_receipt("hook", [4, 0, 0, 0]);
}

#[test]
fn silenced_match_does_not_hide_an_archive_that_was_not_fully_scanned() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook --unscanned", receiver.origin()));
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.ok("suppression add --rule needle --reason noisy");
    fixture.ok("rules disable words thread --reason noisy");
    fixture.add_files("suppressed", 1, "PK\x03\x04\x14\0\0\0 needle");
    fixture.add_files("disabled", 1, "PK\x03\x04\x14\0\0\0 thread");
    fixture.wait_scanned(2);
    fixture.wait_receipt("hook", [2, 0, 1, 0]);
    assert_eq!(receiver.values("/hook", "/type"), ["dragnet.unscanned_file".to_owned()].into());
    let receipt = fixture.objects("receipt").remove(0);
    assert_eq!([&receipt["matched"], &receipt["partly_scanned"], &receipt["unreadable"]], [1, 1, 1]);

    // Neither a rescan nor the match of an enabled rule repeats the alerts.
    fixture.ok("hunt rescan words --exceptions");
    fixture.ok("rules enable words thread");
    fixture.wait_scanned(2);
    fixture.wait_receipt("hook", [3, 0, 1, 0]);
    assert_eq!(fixture.objects("receipt")[0]["partly_scanned"], 2);
}

/// Returns the findings that `options` select, in the order of the output.
fn findings(fixture: &Fixture, options: &str) -> Vec<Value> {
    fixture
        .objects(&format!("findings {options}"))
        .iter()
        .flat_map(|it| it["rules"].as_array().unwrap().clone())
        .collect()
}

/// Suppresses `needle` below `vendor*`, and disables `thread`. Returns the suppression's ID.
fn add_policy(fixture: &Fixture) -> String {
    let add = "suppression add --rule needle --path vendor*/*";
    let preview = fixture.objects(&format!("{add} --dry-run")).remove(0);
    assert_eq!(preview["rules"], json!([{ "ruleset": "words", "rule": "needle", "findings": 2 }]));
    assert_eq!(fixture.objects("suppression list").len(), 0);
    for path in ["*", "file:///"] {
        fixture.fails(&format!("suppression add --path {path} --reason all"), "every rule in every path");
    }
    let whole = fixture.objects("suppression add --path **/files/** --dry-run").remove(0);
    assert_eq!([&preview["whole_corpora"], &whole["whole_corpora"]], [&json!([]), &json!(["files"])]);

    let added = fixture.objects(&format!("{add} --reason reviewed\x1b --expires 30d")).remove(0);
    fixture.ok("rules disable words thread --reason noisy");
    assert_eq!(fixture.ok("rules disable words thread --reason noisy"), "nothing changed for thread in words\n");
    assert_eq!(fixture.objects("rules overrides")[0]["disabled"], true);
    text(&added["id"])
}

fn renamed_folder_sends_no_alert(fixture: &Fixture) {
    let files = fixture.cluster.dir.path().join("files");
    fs::rename(files.join("vendor"), files.join("vendor-2")).unwrap();
    fixture.wait_scanned(5);
    eventually("the old paths are gone", || fixture.finding_ids("").len() == 4);
    fixture.wait_receipt("hook", [6, 0, 2, 0]);
}

fn policy_applies_to_existing_findings(fixture: &Fixture, suppression: &str) {
    fixture.ok("hunt watch --until-caught-up --timeout 60s");
    let suppressed = findings(fixture, "--suppressed true --sort severity");
    let reasons: Value =
        suppressed.iter().map(|it| json!([it["suppression"]["id"], it["suppression"]["reason"]])).collect();
    let (reviewed, noisy) = (json!([suppression, "reviewed\x1b"]), json!([null, "noisy"]));
    assert_eq!(reasons, json!([reviewed, reviewed, noisy, noisy]));
    let shown = fixture.ok("findings");
    assert!(shown.contains(&format!("\n    suppressed: reviewed\\x1b ({suppression}, until 2")), "{shown}");
    assert!(shown.contains("\n6 findings by 3 rules\n4 suppressed;"), "{shown}");
    assert_eq!(fixture.objects("suppression list --count")[0]["findings"], 2);

    let most_severe = || findings(fixture, "--open --sort severity --limit 1")[0]["identifier"].clone();
    assert_eq!(most_severe(), "needle");
    fixture.ok("rules severity words pin critical --reason targeted");
    assert_eq!(most_severe(), "pin");
}

fn triage_survives_a_moved_rule(fixture: &Fixture) {
    let id = fixture.finding_ids("--rule pin").pop_first().unwrap();
    fixture.ok(&format!("triage set in_progress {id} --note asked"));
    fixture.ok(&format!("triage set false_positive {id} --note signed"));
    assert_eq!(fixture.ok(&format!("triage assign ada {id}")), "assigned 1 finding to ada\n");
    let before = fixture.finding_ids("");

    fixture.cluster.write_dir("words", &[("a.yar", &[NEEDLE, THREAD, PIN].join("\n"))]);
    fs::remove_file(fixture.cluster.dir.path().join("words/b.yar")).unwrap();
    fixture.ok("rules push words");
    fixture.ok("hunt watch --until-caught-up --timeout 60s");

    assert_eq!((fixture.finding_ids(""), fixture.finding_ids("--suppressed true").len()), (before, 2));
    let [moved] = findings(fixture, "--assignee ada").try_into().unwrap();
    let fields = json!([moved["id"], moved["namespace"], moved["triage"]["state"], moved["severity_level"]]);
    assert_eq!(fields, json!([id, "a", "false_positive", "critical"]));
    let history = fixture.objects(&format!("triage history {id}"));
    let history: Value = history.iter().map(|it| json!([it["note"], it["assignee"]])).collect();
    assert_eq!(history, json!([["signed", "ada"], ["signed", null], ["asked", null]]));

    let [found] = fixture.objects("rules find PI").try_into().unwrap();
    let fields = json!([found["ruleset"], found["name"], found["file"], found["line"], found["private"]]);
    assert_eq!(fields, json!(["words", "pin", "a.yar", 3, false]));
    let rule = fixture.objects("rules show words pin").remove(0);
    let fields = json!([rule["definitions"][0]["source"], rule["findings"]["false_positive_share"]]);
    assert_eq!(fields, json!([PIN, 1.0]));
    fixture.ok(&format!("triage unassign {id}"));
    assert_eq!(fixture.objects("triage list --assignee ada").len(), 0);
}
