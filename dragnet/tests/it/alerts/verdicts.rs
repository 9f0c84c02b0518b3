//! Tests verdicts from the command line and over HTTP, and their events.

use std::{fs, process::Command};

use serde_json::{Value, json};
use types::Digest;

use super::{
    Fixture, NEEDLE, THREAD,
    receiver::{Behaviour, Receiver},
    text,
};
use crate::{
    cluster::{eventually, stdout},
    enrichment,
    router::start_site,
    web::Web,
};

impl Fixture {
    /// Returns the verdict that `dragnet verdict files` prints, and checks its exit code.
    #[track_caller]
    pub(super) fn verdict(&self, arguments: &str) -> String {
        let output = self.command(&format!("verdict files {arguments} --json")).output().unwrap();
        let answer: Value = serde_json::from_str(&stdout(&output)).unwrap_or_else(|_| panic!("{output:?}"));
        let verdict = text(&answer["verdict"]);
        let codes = json!({"clean": 0, "matched": 3, "pending": 4, "incomplete": 5});
        assert_eq!(codes[&verdict], output.status.code().unwrap());
        verdict
    }

    /// Gates the corpus by the ruleset `gate`, and sends only its verdicts to a new receiver.
    pub(super) fn gate(&self) -> Receiver {
        let receiver = Receiver::start();
        self.ok("corpus set files --gating-ruleset gate");
        self.ok(&format!(
            "alerts add app --url {}/app --verdicts --rule none --max-per-rule-per-hour 1",
            receiver.origin()
        ));
        receiver
    }
}

/// Returns a file's verdicts and causes in the order of arrival, and checks that their sequence numbers increase.
#[track_caller]
pub(super) fn history(receiver: &Receiver, key: &str) -> String {
    let mut events = receiver.alerts("/app");
    events.retain(|event| event["type"] == "dragnet.file_verdict" && event["data"]["key"] == key);
    assert!(events.is_sorted_by(|a, b| a["data"]["sequence"].as_u64() < b["data"]["sequence"].as_u64()), "{events:#?}");
    let data = events.iter().map(|event| &event["data"]);
    data.flat_map(|it| [&it["verdict"]].into_iter().chain(it["causes"].as_array().unwrap()))
        .map(text)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn verdicts_follow_rules_triage_and_suppressions_and_only_changes_are_sent() {
    let fixture = Fixture::start();
    fixture.fails("verdict files a", "--gating-ruleset");
    let receiver = fixture.gate();
    fixture.push("experiment", &["rule everything { condition: true }"]);
    for (dir, content) in [("hay", "hay"), ("needle", "needle"), ("thread", "thread"), ("large", &"x".repeat(2000))] {
        fixture.add_files(dir, 1, content);
    }
    fixture.wait_scanned(4);
    assert_eq!(fixture.verdict("hay/0"), "pending");

    fixture.push("gate", &[NEEDLE]);
    let verdicts = ["hay", "needle", "thread", "large"].map(|dir| fixture.verdict(&format!("{dir}/0 --wait 2m")));
    assert_eq!(verdicts, ["clean", "matched", "clean", "incomplete"]);
    let by_hash =
        ["hay hay 0", "other"].map(|it| fixture.verdict(&format!("hay/0 --sha256 {}", Digest::of(it.as_bytes()))));
    assert_eq!(by_hash, ["clean", "pending"]);
    assert_eq!(["unknown", "hay/0 --etag other", "hay/0 --version-id 1"].map(|it| fixture.verdict(it)), ["pending"; 3]);
    assert_eq!(fixture.verdict(&format!("large/0 --sha256 {} --wait 2m", Digest::of(b"unread"))), "incomplete");
    fixture.fails("verdict files hay/0 --etag=", "must not be empty");
    fixture.wait_receipt("app", [4, 0, 0, 0]);

    fixture.push("gate", &[NEEDLE, THREAD]);
    fixture.wait_scanned(4);
    assert_eq!(fixture.verdict("thread/0"), "matched");
    fixture.wait_receipt("app", [5, 0, 0, 0]);

    let id = fixture.finding_ids("--rule needle").pop_first().unwrap();
    for (state, verdict, events) in [("false_positive", "clean", 6), ("resolved", "matched", 7)] {
        fixture.ok(&format!("triage set {state} {id}"));
        assert_eq!(fixture.verdict("needle/0"), verdict);
        fixture.wait_receipt("app", [events, 0, 0, 0]);
    }
    let suppression = fixture.objects("suppression add --rule thread --ruleset gate --path ** --reason test").remove(0);
    fixture.wait_receipt("app", [8, 0, 0, 0]);
    fixture.ok(&format!("suppression remove {}", text(&suppression["id"])));
    fixture.wait_receipt("app", [9, 0, 0, 0]);

    let histories = ["hay/0", "needle/0", "thread/0", "large/0"].map(|key| history(&receiver, key));
    assert_eq!(histories, ["clean", "matched clean matched", "clean matched clean matched", "incomplete too_large"]);
    fs::remove_file(fixture.cluster.dir.path().join("files/hay/0")).unwrap();
    eventually("a deleted file has no verdict", || fixture.verdict("hay/0") == "pending");
}

#[test]
fn false_positive_clears_no_other_member_and_a_verdict_names_its_gaps() {
    let fixture = Fixture::start();
    let dir = fixture.cluster.dir.path();
    for content in ["needle 1", "needle 2"] {
        fixture.write("member", content);
        assert!(Command::new("tar").args(["-rf", "both.tar", "member"]).current_dir(dir).status().unwrap().success());
    }
    fixture.ok("corpus set files --gating-ruleset gate --archives --max-file-size 1MiB");
    fixture.push("gate", &[NEEDLE, THREAD]);
    fs::rename(dir.join("both.tar"), dir.join("files/both.tar")).unwrap();
    fixture.wait_scanned(1);
    let all = Vec::from_iter(fixture.finding_ids("--rule needle")).join(" ");
    let mut members = fixture.objects("findings --rule needle");
    members.retain(|line| line["member"].is_object());
    assert_eq!(members.len(), 2);
    for member in members {
        fixture.ok(&format!("triage set false_positive {all}"));
        assert_eq!(fixture.verdict("both.tar"), "clean");
        fixture.ok(&format!("triage set new {}", text(&member["rules"][0]["id"])));
        assert_eq!(fixture.verdict("both.tar"), "matched");
    }

    fixture.ok("rules disable gate thread --reason test");
    let answer = stdout(&fixture.command("verdict files both.tar --json").output().unwrap());
    assert!(answer.contains("disable 1 of the rules"), "{answer}");
}

#[test]
fn verdict_follows_a_dataset_and_says_while_it_is_unchecked() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::of(enrichment::up(&dir, &[("needle tool 0", json!({"known_good": true}))], 1));
    fixture.ok("corpus set files --dataset packages --gating-ruleset gate --gating-ruleset plain");
    fixture.push("gate", &[r#"rule needle { strings: $a = "needle" condition: $a and not known_good }"#]);
    fixture.push("plain", &[THREAD]);
    fixture.add_files("tool", 1, "needle");
    assert_eq!(fixture.verdict("tool/0 --wait 2m"), "clean");
    let answer = || {
        let output = fixture.command("verdict files tool/0 --json").output().unwrap();
        let answer: Value = serde_json::from_str(&stdout(&output)).unwrap();
        json!([answer["verdict"], answer["reasons"]])
    };

    // The pause delays the check.
    fixture.ok("rules pause gate");
    enrichment::build_named(dir.path(), "packages", &[("other", json!({"known_good": true}))], 1);
    let reason = "ruleset gate has yet to check the file against the current datasets";
    let unchecked = eventually("the verdict names the ruleset", || {
        let answer = answer();
        if answer[1].to_string().contains(reason) { Ok(answer) } else { Err(answer) }
    });
    assert_eq!(unchecked[0], "clean", "{unchecked}");
    fixture.ok("rules resume gate");
    eventually("the verdict is renewed", || answer() == json!(["matched", ["rule needle of ruleset gate matched"]]));
}

#[test]
fn gated_corpus_must_open_archives() {
    let fixture = Fixture::start();
    fixture.fails("corpus add other files --no-archives --gating-ruleset gate", "must open archives");
    fixture.ok("corpus set files --no-archives");
    fixture.fails("corpus set files --gating-ruleset gate", "must open archives");
    fixture.ok("corpus set files --gating-ruleset gate --archives");
    fixture.fails("corpus set files --no-archives", "must open archives");
}

#[test]
fn new_file_is_not_clean_while_all_rules_are_disabled() {
    let fixture = Fixture::start();
    let receiver = fixture.gate();
    fixture.push("gate", &[NEEDLE, THREAD, "private rule helper { condition: true }"]);
    fixture.ok("rules disable gate thread --reason test");
    fixture.add_files("old", 1, "thread");
    fixture.wait_receipt("app", [1, 0, 0, 0]);

    fixture.ok("rules disable gate needle --reason test");
    fixture.add_files("hay", 1, "hay");
    fixture.add_files("needle", 1, "needle");
    fixture.wait_scanned(3);
    let keys = ["old/0", "hay/0", "needle/0"];
    assert_eq!(keys.map(|key| fixture.verdict(key)), ["clean", "pending", "pending"]);
    let answer = stdout(&fixture.command("verdict files hay/0 --json").output().unwrap());
    assert!(answer.contains("all rules of ruleset gate were disabled"), "{answer}");

    fixture.ok("rules enable gate needle");
    fixture.wait_receipt("app", [3, 0, 0, 0]);
    assert_eq!(keys.map(|key| history(&receiver, key)), ["clean", "clean", "matched"]);

    fixture.ok("rules enable gate thread");
    fixture.push("gate", &["private rule helper { condition: true }"]);
    fixture.add_files("last", 1, "hay");
    fixture.wait_scanned(4);
    assert_eq!(fixture.verdict("last/0"), "pending");
}

#[test]
fn rule_that_was_enabled_during_a_pause_runs_before_the_first_verdict() {
    let fixture = Fixture::start();
    fixture.push("gate", &[NEEDLE, THREAD]);
    fixture.ok("rules disable gate needle --reason test");
    fixture.add_files("needle", 1, "needle");
    fixture.wait_scanned(1);
    fixture.ok("rules pause gate");
    fixture.ok("rules enable gate needle");
    let receiver = fixture.gate();
    fixture.ok("rules resume gate");
    eventually("the match is sent", || history(&receiver, "needle/0").ends_with("matched"));
    assert_eq!(history(&receiver, "needle/0"), "matched");
}

#[test]
fn rejected_verdict_delays_no_other_and_survives_a_merge_and_a_move() {
    let site = start_site();
    site.ok(&["tenant", "pin", "default", "a"]);
    site.ok(&["tenant", "unpin", "default"]);
    let fixture = Fixture::of(site);
    let receiver = fixture.gate();
    receiver.set("/app", Behaviour::RejectContaining("first/3"));
    fixture.push("gate", &[NEEDLE]);
    fixture.add_files("first", 8, "thread");
    fixture.wait_error("app", "first/3");
    for number in 0..17 {
        fixture.add_files(&format!("later{number}"), 1, "needle");
        assert_eq!(fixture.verdict(&format!("later{number}/0 --wait 2m")), "matched");
    }
    eventually("segments are merged", || fixture.objects("corpus show files")[0]["segments"].as_u64().unwrap() < 18);
    fixture.wait_receipt("app", [24, 1, 0, 0]);

    fixture.ok("tenant move default --to b");
    receiver.set("/app", Behaviour::Accept);
    fixture.wait_receipt("app", [25, 0, 0, 0]);
    fixture.push("gate", &[NEEDLE, THREAD]);
    fixture.wait_receipt("app", [33, 0, 0, 0]);
    assert_eq!((history(&receiver, "first/3").as_str(), receiver.alerts("/app").len()), ("clean matched", 33));
}

#[test]
fn only_curators_gate_and_a_verdict_token_can_do_nothing_else() {
    const CORPUS: &str = "/tenants/default/corpora/files";
    let fixture = Fixture::start_with_web();
    fixture.push("gate", &[NEEDLE]);
    fixture.add_files("a b", 1, "needle");
    let token = fixture.ok("token create app --role verdict");
    let web = Web::of(fixture.cluster);
    let (app, analyst) = (web.with_token(token.trim()), web.login("analyst", Some("default")));
    let (verdict, gate) = (format!("{CORPUS}/verdict?key=a%20b/0&wait_ms=50000"), json!({"gating_rulesets": ["gate"]}));
    app.get(&verdict).error(409);

    assert!(analyst.patch(CORPUS, &gate).error(403).contains("gating rulesets"));
    web.login("curator", Some("default")).patch(CORPUS, &gate).ok();
    for change in [json!({"gating_rulesets": []}), json!({"exclude": ["**"]})] {
        assert!(analyst.patch(CORPUS, &change).error(403).contains("gating rulesets"));
    }
    assert!(analyst.delete(CORPUS).error(403).contains("gating rulesets"));

    let answer = app.get(&verdict).ok();
    let expected = json!(["matched", {"gate": 1}, ["rule needle of ruleset gate matched"]]);
    assert_eq!(json!([answer["verdict"], answer["rulesets"], answer["reasons"]]), expected);
    for path in ["/tenants/default/corpora", "/tenants/default/findings", "/tenants/red/corpora/files/verdict?key=a"] {
        app.get(path).error(403);
    }
    app.get(&format!("{CORPUS}/verdict?key=a&versionId=1")).error(400);
}
