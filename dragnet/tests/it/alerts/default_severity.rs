//! Tests a ruleset's default severity in alerts and findings, and the warnings that suggest one.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Fixture, THREAD, receiver::Receiver, text};
use crate::{
    cluster::{eventually, stderr},
    feeds::server::Server,
};

const PLAIN: &str = r#"rule plain { strings: $a = "plain" condition: $a }"#;
const REMEDY: &str = "dragnet rules default-severity words high";

/// Returns the severity level of each rule that a command reports.
fn levels(fixture: &Fixture, command: &str) -> Value {
    let files = fixture.objects(command);
    let rules = files.iter().filter_map(|file| file["rules"].as_array()).flatten();
    json!(BTreeMap::from_iter(rules.map(|rule| (text(&rule["identifier"]), &rule["severity_level"]))))
}

#[test]
fn default_severity_applies_to_the_first_alerts_and_to_existing_findings() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.add_files("a", 1, "plain thread");
    fixture.ok(&format!("alerts add hook --url {}/hook --min-severity high", receiver.origin()));
    fixture.write("words.yar", &[PLAIN, THREAD].join("\n"));
    assert!(fixture.ok("rules push words.yar --default-severity high").contains("now has the default severity high"));
    fixture.wait_scanned(1);
    fixture.wait_receipt("hook", [1, 0, 0, 0]);
    assert!(receiver.alerts("/hook")[0].to_string().contains("\"plain\""));

    fixture.ok("rules push words.yar");
    let expected = json!({"plain": "high", "thread": "low"});
    assert_eq!(levels(&fixture, "findings"), expected);
    assert_eq!(levels(&fixture, "scan --on-cluster files/a/0"), expected);

    fixture.ok("rules default-severity words critical");
    assert_eq!(levels(&fixture, "findings --min-severity critical"), json!({"plain": "critical"}));
    let rows = fixture.cluster.objects(&["sql", "select rule from findings where severity_level = 'critical'"]);
    assert_eq!(rows, [json!({"rule": "plain"})]);
    fixture.ok("rules severity words plain medium --reason tuned");
    assert_eq!(levels(&fixture, "findings")["plain"], "medium");

    fixture.ok("rules severity words plain --reset");
    assert_eq!(fixture.ok("rules default-severity words none"), "words now has no default severity\n");
    assert_eq!(levels(&fixture, "findings"), json!({"plain": null, "thread": "low"}));
    assert_eq!(fixture.objects("rules show words")[0]["versions"].as_array().unwrap().len(), 1);
    eventually("the changes are audited", || fixture.ok("audit --json").contains("default severity high -> critical"));
}

#[test]
fn refused_push_keeps_the_default_severity() {
    let fixture = Fixture::start();
    fixture.add_files("a", 1, "plain");
    fixture.write("words.yar", PLAIN);
    fixture.ok("rules query words.yar --name words --detach");
    let default = || fixture.objects("rules default-severity words")[0]["default_severity"].clone();
    fixture.fails("rules push words.yar --default-severity high", "is a query");
    assert_eq!(default(), Value::Null);

    fixture.ok("rules default-severity words low");
    fixture.fails("rules push words.yar --default-severity none --selective-first", "is a query");
    assert_eq!(default(), "low");
}

#[test]
fn feed_and_destination_name_unrouted_rules_and_the_remedy() {
    let (fixture, receiver, server) = (Fixture::start(), Receiver::start(), Server::start());
    let warnings = |line: &str| stderr(&fixture.command(line).output().unwrap());
    fixture.add_files("a", 1, "plain");
    fixture.write("ca.pem", &server.ca_pem);
    fixture.write("token", crate::feeds::server::TOKEN);
    server.publish("public.yar", PLAIN.as_bytes());
    fixture.ok(&format!("alerts add hook --url {}/hook --min-severity high", receiver.origin()));

    let add = format!("feeds add words --url {} --ca-file ca.pem --token-file token", server.url("files/public.yar"));
    let message = "no alert destination would receive the findings of 1 rule: plain; a rule without a severity passes \
                   no minimum severity";
    let warning = format!("{message}; to send the findings of such rules: {REMEDY}");
    assert_eq!(warnings(&add), format!("warning: {warning}\n"));
    assert!(fixture.ok("feeds show words").contains(&warning));
    assert!(fixture.ok("alerts show hook").contains(&format!("in ruleset words, {warning}")));
    assert!(warnings("alerts set hook --min-severity critical").contains("default-severity words critical"));

    assert_eq!(warnings(&format!("{add} --default-severity critical")), "");
    assert_eq!(warnings(&add), "", "adding the feed again keeps the default severity");
    assert_eq!(fixture.objects("feeds show words")[0]["default_severity"], "critical");
    assert_eq!(fixture.objects("alerts show hook")[0]["warnings"], json!({"unrouted": [], "unchecked": []}));

    fixture.fails(&format!("{add} --default-severity low --interval 1ms"), "poll interval");
    assert_eq!(fixture.objects("rules default-severity words")[0]["default_severity"], "critical");
}

#[test]
fn new_known_bad_ruleset_is_high_and_a_users_setting_stays() {
    let fixture = Fixture::start();
    let default = || fixture.objects("rules default-severity known-bad")[0]["default_severity"].clone();
    fixture.ok("corpus set files --dataset malware:bad");
    assert_eq!(default(), "high");

    fixture.ok("rules default-severity known-bad none");
    fixture.cluster.write_dir("other", &[]);
    fixture.ok("corpus add other other --dataset malware:bad");
    assert!(default().is_null());
}
