//! Tests `dragnet rules query`: its output and exit codes, its names, and that its matches show nowhere else.

use std::{
    fs::{self, File},
    process::Command,
};

use serde_json::{Value, json};
use testkit::Process;
use types::Digest;

use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    corpus_fixture::CorpusFixture,
    runner::json_lines,
};

const NEEDLE: &str = r#"rule Find_Needle { strings: $a = "needle" condition: $a }"#;
const ABSENT: &str = r#"rule absent { strings: $a = "no such text" condition: $a }"#;

/// Starts a worker on a listed corpus of 2 hosts, with a match in a file and one in an archive member.
fn start() -> (CorpusFixture, Process) {
    let fixture = CorpusFixture::start();
    fixture.write("files/ws-1/plain", "a needle");
    fixture.write("files/ws-1/hay", "hay");
    fixture.write("files/ws-2/member", &"needle ".repeat(100));
    let zipped = Command::new("zip").args(["-qm", "a.zip", "member"]).current_dir(fixture.path("files/ws-2")).status();
    assert!(zipped.unwrap().success());
    fixture.write("needle.yar", NEEDLE);
    fixture.write("absent.yar", ABSENT);
    let worker = fixture.worker("worker-a");
    fixture.ok(&["corpus", "add", "files", "files", "--list-every", "100ms", "--host-pattern", "{host}/"]);
    fixture.next_listing();
    (fixture, worker)
}

/// Runs `rules query` with JSON output, and returns its exit code, its matches and its summary.
fn query(fixture: &CorpusFixture, args: &[&str]) -> (i32, Vec<Value>, Value) {
    let output = fixture.run(&[&["rules", "query"], args, &["--json"]].concat());
    let lines = json_lines(&output);
    let summary = lines.last().unwrap_or_else(|| panic!("{}", stderr(&output)))["summary"].clone();
    let mut matches: Vec<_> = lines.iter().filter_map(|line| line.get("match").cloned()).collect();
    matches.sort_by_key(|found| found["path"].to_string());
    (output.status.code().unwrap(), matches, summary)
}

#[test]
fn query_lists_files_and_members_with_both_engines_and_as_csv() {
    let (fixture, _worker) = start();
    for (engine, name) in [("libyara", "find-needle"), ("yara-x", "find-needle-2")] {
        let (code, matches, summary) = query(&fixture, &["needle.yar", "--engine", engine]);
        let row = |found: &Value| json!([found["host"], found["member"], found["occurrences"][0]["offset"]]);
        let rows: Value = matches.iter().map(row).collect();
        assert_eq!((code, rows), (0, json!([["ws-1", null, 2], ["ws-2", "member", 0]])));
        let fields = ["name", "engine", "state", "verdict", "complete"].map(|field| &summary[field]);
        assert_eq!(json!(fields), json!([name, engine, "finished", "seen", true]));
        assert_eq!((&summary["counts"]["files"], &summary["counts"]["matched_files"]), (&json!(3), &json!(2)));
    }
    let csv =
        fixture.ok(&["rules", "query", "show", "find-needle", "--format", "csv", "--limit", "1"]).replace('"', "");
    let lines: Vec<_> = csv.lines().collect();
    assert_eq!(lines[0], "corpus,path,member,sha256,member_sha256,bytes,offset,text,error,host,rule,author");
    assert!(lines[1].ends_with(",Find_Needle,") && lines[2].contains("stopped at the limit"), "{csv}");

    fixture.write("variable.yar", "rule variable { condition: filesize == wanted }");
    let (_, matches, _) = query(&fixture, &["variable.yar", "--define", "wanted=3", "--corpus", "files"]);
    assert_eq!(matches.iter().map(|found| &found["sha256"]).collect::<Vec<_>>(), [&json!(Digest::of(b"hay"))]);
}

#[test]
fn matches_reach_no_list_table_host_or_scan_until_the_query_is_deployed() {
    let (fixture, _worker) = start();
    fixture.ok(&["rules", "push", "absent.yar"]);
    fixture.ok(&["rules", "query", "needle.yar", "--name", "secret"]);
    fixture.catch_up();
    let commands: [&[&str]; 7] = [
        &["findings"],
        &["rules", "list"],
        &["receipt"],
        &["sql", "select ruleset from findings"],
        &["sql", "select * from rulesets"],
        &["sql", "select * from hunts"],
        &["scan", "--on-cluster", "files/ws-1/plain"],
    ];
    let showing = || {
        let shows = |args: &&&[&str]| stdout(&fixture.run(&[**args, &["--json"]].concat())).contains("secret");
        commands.iter().filter(shows).count()
    };
    assert_eq!((showing(), fixture.ok(&["report", "list", "--json"])), (0, String::new()));
    let host_findings = || fixture.objects(&["host", "show", "ws-1"]).remove(0)["findings"]["total"].take();
    assert_eq!(host_findings(), 0);
    let named = fixture.run(&["scan", "--on-cluster", "--ruleset", "secret", "files/ws-1/plain"]);
    assert!(stderr(&named).contains("there is no ruleset secret"), "{}", stderr(&named));

    let deployed = fixture.run(&["rules", "query", "deploy", "secret", "--existing", "quiet"]);
    assert!(stderr(&deployed).contains("there is no alert destination"), "{}", stderr(&deployed));
    assert_eq!((showing(), host_findings()), (commands.len(), json!(1)));
    assert!(fixture.error(&["rules", "query", "show", "secret"]).contains("is a deployed ruleset"));
}

#[test]
fn answer_without_matches_is_unknown_until_every_file_is_searched() {
    let (fixture, worker) = start();
    let verdict = |args: &[&str]| {
        let (code, _, summary) = query(&fixture, args);
        json!([code, summary["state"], summary["verdict"]])
    };
    drop(worker);
    assert_eq!(fixture.ok(&["rules", "query", "absent.yar", "--detach"]), "absent\n");
    assert_eq!(verdict(&["show", "absent", "--no-wait"]), json!([4, "running", "unknown"]));
    fixture.ok(&["rules", "query", "cancel", "absent"]);
    let _worker = fixture.worker("worker-b");
    assert_eq!(verdict(&["show", "absent"]), json!([4, "cancelled", "unknown"]));
    assert_eq!(verdict(&["refresh", "absent"]), json!([0, "finished", "not_seen"]));

    fixture.ok(&["corpus", "set", "files", "--max-file-size", "1KiB"]);
    fixture.write("files/ws-1/large", &"x".repeat(2_000));
    fixture.next_listing();
    assert_eq!(verdict(&["absent.yar"]), json!([4, "finished", "unknown"]));
    assert_eq!(verdict(&["needle.yar"]), json!([4, "finished", "seen"]));
    assert_eq!(fixture.run(&["search", "needle"]).status.code(), Some(4));
    assert!(fixture.ok(&["receipt", "absent", "--exceptions"]).contains("large"));
}

#[test]
fn private_rules_neither_name_a_query_nor_answer_it() {
    let (fixture, _worker) = start();
    fixture.write("private.yar", &format!("private {NEEDLE}"));
    let error = fixture.error(&["rules", "query", "private.yar"]);
    assert!(error.contains("a query needs a rule that is not private"), "{error}");

    // This file name is not a valid name, so the cluster derives one.
    fixture.write("_.yar", &format!("private {NEEDLE} rule Uses_Needle {{ condition: Find_Needle }}"));
    let (code, _, summary) = query(&fixture, &["_.yar"]);
    let result = json!([code, summary["name"], summary["rules"], summary["verdict"]]);
    assert_eq!(result, json!([0, "uses-needle", 1, "seen"]));
}

#[test]
fn taken_name_is_rejected_and_a_deleted_query_is_listed_for_garbage_collection() {
    let (fixture, _worker) = start();
    fixture.ok(&["rules", "push", "absent.yar", "--name", "live"]);
    fixture.ok(&["rules", "query", "needle.yar", "--name", "draft"]);
    for (args, message) in [
        (&["query", "needle.yar", "--name", "live", "--replace"][..], "a ruleset, a feed or a report is already named"),
        (&["query", "absent.yar", "--name", "draft"], "another query is already named draft"),
        (&["push", "absent.yar", "--name", "draft"], "draft is a query"),
        (&["query", "absent.yar", "--corpus", "typo"], "there is no corpus typo"),
        (&["query", "delete", "live"], "live is a deployed ruleset"),
    ] {
        let error = fixture.error(&[&["rules"], args].concat());
        assert!(error.contains(message), "{error}");
    }

    let (code, matches, _) = query(&fixture, &["absent.yar", "--name", "draft", "--replace"]);
    assert_eq!((code, matches.len()), (0, 0));
    let lists = fs::read_dir(fixture.path("objects/replaced")).unwrap();
    let listed: String = lists.map(|list| fs::read_to_string(list.unwrap().path()).unwrap() + "\n").collect();
    let own: Vec<_> = listed.lines().filter(|key| key.contains("/draft/")).collect();
    assert!(own.len() == 1 && fixture.path("objects").join(own[0]).exists(), "{listed}");

    fixture.ok(&["rules", "query", "delete", "draft"]);
    assert_eq!(fixture.objects(&["rules", "query", "list"]), [Value::Null; 0]);
    eventually("the changes are audited", || {
        let audit = fixture.ok(&["audit", "--json"]);
        ["created; rules 1; engine libyara; corpora all", "replaced; rules 1", "deleted"]
            .iter()
            .all(|it| audit.contains(it))
    });
}

#[test]
fn query_from_standard_input_survives_a_restart() {
    let mut cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("a", "a needle")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let rules = File::open(cluster.write_dir("rules", &[("draft.yar", NEEDLE)]).join("draft.yar")).unwrap();
    let started = cluster.command(&["rules", "query", "-", "--detach"]).stdin(rules).output().unwrap();
    assert_eq!(stdout(&started), "find-needle\n", "{}", stderr(&started));
    cluster.stop();
    cluster.up(&[]);
    let shown = cluster.ok(&["rules", "query", "show", "find-needle"]);
    assert_eq!(shown, format!("Find_Needle  {}/a  0x2  needle\n", files.display()));
}
