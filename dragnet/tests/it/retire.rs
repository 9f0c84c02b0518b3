//! Tests what retiring a ruleset does with its findings, in the CLI and the HTTP API.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead as _, BufReader},
    process::{Output, Stdio},
};

use serde_json::{Value, json};
use testkit::receiver::Receiver;

use crate::{
    cluster::{Cluster, Suspended, eventually, processes_using, stderr, stdout},
    feeds::server::{Server, TOKEN},
    web::Web,
};

const NEEDLE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;
const CLOSE: &str = "rules retire trial --close-findings";

/// Hunts with the ruleset `trial` in files with these names, each of which matches.
fn hunt(cluster: &Cluster, tenant: &str, names: &[&str]) {
    for name in names {
        cluster.write_dir(tenant, &[(name, &format!("needle {name}"))]);
    }
    cluster.write_dir("trial", &[("words.yar", NEEDLE)]);
    cluster.ok(&format!("corpus add files {tenant} --list-every 200ms --tenant {tenant}"));
    cluster.ok(&format!("rules push trial --tenant {tenant}"));
    cluster.ok(&format!("hunt watch --until-caught-up --tenant {tenant}"));
}

/// Returns the IDs of the findings that `dragnet findings` selects with `options`.
fn ids(cluster: &Cluster, options: &str) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for file in cluster.objects(&format!("findings {options}")) {
        ids.extend(file["rules"].as_array().unwrap().iter().map(|rule| rule["id"].as_str().unwrap().to_owned()));
    }
    ids
}

fn id_in(cluster: &Cluster, file: &str) -> String {
    ids(cluster, &format!("--ruleset trial --path /{file}")).pop_first().unwrap()
}

fn undo(cluster: &Cluster, change: &Output) -> String {
    let note = stderr(change);
    let (_, file) = note.split('`').nth(1).unwrap().split_once("triage undo ").unwrap();
    cluster.ok(&["triage", "undo", file])
}

#[test]
fn closes_only_the_untouched_findings_of_the_ruleset() {
    let cluster = Cluster::start();
    hunt(&cluster, "default", &["plain", "gone", "hidden", "started", "assigned", "noted", "judged"]);
    hunt(&cluster, "red", &["plain"]);
    cluster.ok("rules push trial --name real");
    cluster.ok("hunt watch --until-caught-up");
    let [started, assigned, noted, judged] =
        ["started", "assigned", "noted", "judged"].map(|file| id_in(&cluster, file));
    cluster.ok(&format!("triage set in_progress {started}"));
    cluster.ok(&format!("triage assign ada {assigned}"));
    cluster.ok(&format!("triage note odd {noted}"));
    cluster.ok(&format!("triage set false_positive {judged}"));
    cluster.ok("suppression add --ruleset trial --rule needle --path */hidden --reason known");
    fs::remove_file(cluster.dir.path().join("default/gone")).unwrap();
    eventually("the file is gone", || ids(&cluster, "--ruleset trial").len() == 6);
    let before = ids(&cluster, "--open --ruleset trial");

    let expected = "trial is now retired\n\
        5 findings stay open: 2 untouched, and 3 in progress, assigned or with a note\n\
        to close its untouched findings: dragnet rules retire trial --close-findings\n";
    assert_eq!(cluster.ok("rules retire trial"), expected);
    assert_eq!(ids(&cluster, "--open --ruleset trial"), before);

    let closing = cluster.exits_with(CLOSE, 0);
    let expected = "trial is now retired\n\
        closed 3 untouched findings, including 1 suppressed\n\
        3 findings stay open: in progress, assigned or with a note\n\
        to list its open findings: dragnet findings --open --ruleset trial\n";
    assert_eq!(stdout(&closing), expected);
    assert_eq!(ids(&cluster, "--open --ruleset trial"), BTreeSet::from([started, assigned, noted]));
    assert_eq!(ids(&cluster, "--state false_positive"), BTreeSet::from([judged]));
    assert_eq!(ids(&cluster, "--open --ruleset real").len(), 7);
    let open = json!({"untouched": 0, "started": 3, "suppressed": 0, "warnings": []});
    let repeated: Value = serde_json::from_str(&cluster.ok(&format!("{CLOSE} --json"))).unwrap();
    assert_eq!(repeated, json!({"name": "trial", "state": "retired", "closed": 0, "open": open}));

    let expected = "trial is now retired\n\
        1 finding stays open\n\
        to close its untouched findings: dragnet rules retire trial --close-findings --tenant red\n";
    assert_eq!(cluster.ok("rules retire trial --tenant red"), expected);

    assert_eq!(undo(&cluster, &closing), "restored the triage of 3 findings\n");
    assert_eq!(ids(&cluster, "--open --ruleset trial"), before);
}

#[test]
fn reactivation_reopens_the_findings_and_their_tickets() {
    let (cluster, receiver) = (Cluster::start(), Receiver::start());
    hunt(&cluster, "default", &["plain", "reviewed"]);
    cluster.ok(&format!("alerts add tickets --triage --url {}", receiver.url("/tickets")));
    let [plain, reviewed] = ["plain", "reviewed"].map(|file| id_in(&cluster, file));
    cluster.ok(CLOSE);
    cluster.ok(&format!("triage note harmless {reviewed}"));

    // A paused ruleset is not active yet.
    cluster.ok("rules pause trial");
    assert!(stderr(&cluster.exits_with("rules show trial", 0)).contains("the inbox lacks 1 finding"));
    for command in ["rules resume trial", "rules push trial"] {
        let output = cluster.ok(command);
        assert!(output.contains("\nreopened 1 finding closed when the ruleset was retired\n"), "{output}");
        assert_eq!(ids(&cluster, "--open"), BTreeSet::from([plain.clone()]));
        assert_eq!(stderr(&cluster.exits_with("rules show trial", 0)), "");
        assert!(cluster.ok(CLOSE).ends_with("closed 1 untouched finding\nno findings stay open\n"));
    }
    let states = || {
        let mut events = receiver.alerts("/tickets");
        events.retain(|event| event["data"]["finding_id"] == plain);
        events.sort_by_key(|event| event["data"]["revision"].as_u64());
        Value::from_iter(events.iter().map(|event| event["data"]["triage"]["state"].clone()))
    };
    eventually("every change is sent", || states() == json!(["resolved", "new", "resolved", "new", "resolved"]));
}

/// Makes the ruleset `trial` follow a file with its rule, and returns the file's server.
fn add_feed(cluster: &Cluster, tenant: &str) -> Server {
    let server = Server::start();
    server.publish("words.yar", NEEDLE.as_bytes());
    cluster.write_dir("feed", &[("ca.pem", &server.ca_pem), ("token", TOKEN)]);
    let url = server.url("files/words.yar");
    cluster.ok(&format!("feeds add trial --url {url} --ca-file feed/ca.pem --token-file feed/token --tenant {tenant}"));
    server
}

#[test]
fn leader_reopens_the_findings_when_a_feed_reactivates_the_ruleset() {
    let (cluster, receiver) = (Cluster::start(), Receiver::start());
    hunt(&cluster, "default", &["plain", "reviewed"]);
    hunt(&cluster, "red", &["plain"]);
    cluster.write_dir("removed", &[("ended", "needle ended")]);
    cluster.ok("corpus add removed removed");
    cluster.ok("hunt watch --until-caught-up");
    cluster.ok(&format!("alerts add tickets --triage --url {}", receiver.url("/tickets")));
    let [plain, reviewed, ended] = ["plain", "reviewed", "ended"].map(|file| id_in(&cluster, file));
    cluster.ok(CLOSE);
    cluster.ok(&format!("{CLOSE} --tenant red"));
    cluster.ok(&format!("triage note harmless {reviewed}"));
    cluster.ok("corpus remove removed");

    let _server = add_feed(&cluster, "default");
    eventually("only the analyst's decision is left", || {
        let resolved = cluster.ok("triage list --state resolved --json");
        resolved.contains(&reviewed) && !resolved.contains(&plain) && !resolved.contains(&ended)
    });
    assert_eq!(ids(&cluster, "--open"), BTreeSet::from([plain.clone()]));
    assert!(ids(&cluster, "--open --tenant red").is_empty());
    let reopened_tickets = || {
        let mut events = receiver.alerts("/tickets");
        events.retain(|event| event["data"]["triage"]["state"] == "new");
        Value::from_iter(events.iter().map(|event| event["data"]["finding_id"].clone()))
    };
    eventually("the ticket reopens", || reopened_tickets() == json!([plain]));

    cluster.ok("corpus add removed removed");
    cluster.ok("hunt watch --until-caught-up");
    assert_eq!(ids(&cluster, "--open"), BTreeSet::from([plain, ended]));
}

#[test]
fn removing_a_feed_says_how_to_close_its_findings() {
    let cluster = Cluster::start();
    hunt(&cluster, "red", &["plain"]);
    let _server = add_feed(&cluster, "red");
    let command = format!("{CLOSE} --tenant red");
    let expected = format!(
        "removed the feed of trial; the ruleset keeps running, and its findings stay open\n\
         to retire it and close its untouched findings: dragnet {command}\n"
    );
    assert_eq!(cluster.ok("feeds remove trial --tenant red"), expected);
    cluster.ok("hunt watch --until-caught-up --tenant red");
    assert!(cluster.ok(&command).contains("closed 1 untouched finding"));
}

#[test]
fn rollback_reopens_the_findings() {
    let cluster = Cluster::start();
    hunt(&cluster, "default", &["plain"]);
    cluster.write_dir("trial", &[("more.yar", "rule never { condition: false }")]);
    cluster.ok("rules push trial");
    cluster.ok("hunt watch --until-caught-up");
    cluster.ok(CLOSE);
    assert!(cluster.ok("rules rollback trial --yes").contains("reopened 1 finding"));
    assert_eq!(ids(&cluster, "--open").len(), 1);
}

#[test]
fn finding_that_ended_while_retired_is_open_when_it_returns() {
    let cluster = Cluster::start();
    hunt(&cluster, "default", &["plain"]);
    let before = ids(&cluster, "--open");
    cluster.ok(CLOSE);
    cluster.ok("corpus remove files");
    assert_eq!(cluster.ok("rules resume trial"), "trial is now active\n");
    cluster.ok("corpus add files default");
    cluster.ok("hunt watch --until-caught-up");
    assert_eq!(ids(&cluster, "--open"), before);
}

#[test]
fn closing_waits_for_a_running_scan() {
    let cluster = Cluster::start();
    hunt(&cluster, "default", &["plain"]);
    let worker = Suspended::new(processes_using(&cluster.data().join("worked-out"))[0]);
    cluster.write_dir("late", &[("late.yar", r#"rule late { strings: $a = "plain" condition: $a }"#)]);
    cluster.ok("rules push late");
    eventually("the scan is granted", || cluster.ok("status --json").contains(r#""leased_segments":1"#));

    let retired = cluster.exits_with("rules retire late", 0);
    assert_eq!(stderr(&retired), "warning: scans that are still running may add findings\n");
    assert!(stdout(&retired).contains("some findings may stay open\nto close its untouched"), "{retired:?}");

    let mut closing = cluster.command(&["rules", "retire", "late", "--close-findings"]);
    let mut closing = closing.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(closing.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "late is now retired");
    drop(worker);
    assert_eq!(Vec::from_iter(lines), ["closed 1 untouched finding", "no findings stay open"]);
    assert!(closing.wait().unwrap().success());
}

#[test]
fn closes_and_restores_more_findings_than_one_call_takes() {
    let cluster = Cluster::start();
    let names: Vec<_> = (0..101).map(|number| number.to_string()).collect();
    hunt(&cluster, "default", &Vec::from_iter(names.iter().map(String::as_str)));
    let rules: Vec<_> = (1..100).map(|number| format!("rule always_{number} {{ condition: true }}")).collect();
    cluster.write_dir("trial", &[("always.yar", &rules.join("\n"))]);
    cluster.ok("rules push trial");
    cluster.ok("hunt watch --until-caught-up");

    let closing = cluster.exits_with(CLOSE, 0);
    assert!(stdout(&closing).contains("closed 10,100 untouched findings"), "{closing:?}");
    assert!(ids(&cluster, "--open").is_empty());
    assert_eq!(undo(&cluster, &closing), "restored the triage of 10,100 findings\n");
}

#[test]
fn unreadable_findings_are_reported() {
    let cluster = Cluster::start();
    hunt(&cluster, "default", &["plain"]);
    cluster.ok("rules retire trial");
    fs::remove_dir_all(cluster.data().join("objects/findings/default/trial")).unwrap();
    assert!(stderr(&cluster.exits_with("rules retire trial", 0)).contains("warning: 1 finding could not be read"));
    let closing = cluster.run(&["rules", "retire", "trial", "--close-findings"]);
    assert_eq!(closing.status.code(), Some(1));
    assert!(stderr(&closing).contains("some findings may not be closed: 1 finding could not be read"), "{closing:?}");
    assert!(stdout(&closing).contains("closed 0 untouched findings\nsome findings may stay open"), "{closing:?}");
}

#[test]
fn api_closes_undoes_and_reopens() {
    const RULESET: &str = "/tenants/default/rulesets/trial";
    let web = Web::start();
    let (cluster, analyst) = (&web.cluster, web.login("analyst", Some("default")));
    hunt(cluster, "default", &["plain", "assigned"]);
    cluster.ok(&format!("triage assign ada {}", id_in(cluster, "assigned")));
    let open = |untouched: u64| json!({"untouched": untouched, "started": 1, "suppressed": 0, "warnings": []});
    let count = || analyst.get(&format!("{RULESET}/open-findings")).ok();
    let close = json!({"state": "retired", "close_findings": true, "undoable": true});

    let viewer = web.login("viewer", Some("default"));
    viewer.patch(RULESET, &close).error(403);
    viewer.get(&format!("{RULESET}/open-findings")).error(403);
    web.login("analyst", Some("red")).patch(RULESET, &close).error(403);
    analyst.patch("/tenants/default/rulesets/absent", &close).error(404);
    analyst.get("/tenants/default/rulesets/absent/open-findings").error(404);
    analyst.patch(RULESET, &json!({"state": "paused", "close_findings": true})).error(400);
    assert_eq!(analyst.get(RULESET).ok()["state"], "active");
    assert_eq!(count(), open(1));

    let retired = analyst.patch(RULESET, &json!({"state": "retired"})).ok();
    assert_eq!(json!([retired["state"], retired["closed"], retired["open"]]), json!(["retired", 0, open(1)]));
    let closed = analyst.patch(RULESET, &close).ok();
    assert_eq!(json!([closed["closed"], closed["open"], count()]), json!([1, open(0), open(0)]));
    let undone = analyst.post("/tenants/default/findings/triage/undo", &json!({"steps": closed["undo"]})).ok();
    assert_eq!(json!([undone["restored"], count()]), json!([1, open(1)]));

    analyst.patch(RULESET, &close).ok();
    assert_eq!(analyst.patch(RULESET, &json!({"state": "active"})).ok()["reopened"], 1);
    analyst.patch(RULESET, &close).ok();
    let save = json!({"sources": [{"path": "words.yar", "text": NEEDLE}], "base_version": 1});
    assert_eq!(analyst.put(RULESET, &save).ok()["reopened"], 1);
    assert_eq!(count(), open(1));
}
