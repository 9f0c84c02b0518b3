//! Tests that look-ups, searches, file pages and rule tests report the same gaps and verdicts.

use std::{
    fs::{self, OpenOptions},
    io::Write as _,
    os::unix::fs::symlink,
    process::Command,
};

use serde_json::{Value, json};
use types::Digest;

use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    runner::json_lines,
    web::Web,
};

const T: &str = "/tenants/default";
const ABSENT: &str = "in no file";

/// Returns the exit code and the JSON lines of a command.
fn run(cluster: &Cluster, args: &[&str]) -> (i32, Vec<Value>) {
    let output = cluster.run(&[args, &["--json"]].concat());
    let lines = json_lines(&output);
    (output.status.code().unwrap(), lines)
}

fn kinds(report: &Value) -> Vec<&str> {
    report["gaps"].as_array().unwrap().iter().map(|gap| gap["kind"].as_str().unwrap()).collect()
}

fn sha256(content: &str) -> String {
    Digest::of(content.as_bytes()).to_string()
}

#[test]
fn permanent_gaps_are_counted_and_a_failed_listing_makes_every_answer_unknown() {
    let web = Web::start();
    let cluster = &web.cluster;
    let files = cluster.write_dir("files", &[("note", "present"), ("large", &"x".repeat(2000)), ("member", "secret")]);
    let zip = ["-qm", "-P", "unguessable", "locked.zip", "member"];
    assert!(Command::new("zip").args(zip).current_dir(&files).status().unwrap().success());
    symlink("note", files.join("link")).unwrap();
    let mail = cluster.write_dir("mail", &[("letter", "dear reader")]);
    for (name, dir) in [("files", &files), ("mail", &mail)] {
        cluster.ok(&["corpus", "add", name, dir.to_str().unwrap(), "--list-every", "200ms", "--max-file-size", "1KiB"]);
    }
    let rules = cluster.write_dir("words", &[("words.yar", "rule never { strings: $a = \"needle\" condition: $a }")]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    let absent = sha256(ABSENT);
    eventually("every file is hashed", || cluster.run(&["lookup", &absent]).status.success());
    permanent_gaps_allow_not_seen(&web);

    let away = mail.with_file_name("away");
    fs::rename(&mail, &away).unwrap();
    eventually("the listing fails", || cluster.run(&["lookup", &absent]).status.code() == Some(4));
    hashes_are_unknown_unless_they_are_seen(&web);
    let (_, lines) = run(cluster, &["lookup", "--path", ABSENT]);
    assert_eq!(kinds(&lines[0]["summary"]), ["listing_failed", "incomplete_archives", "too_large", "symlinks"]);
    let (code, lines) = run(cluster, &["lookup", "--path", ABSENT, "--no-members"]);
    assert_eq!((code, &lines[0]["summary"]["verdict"]), (4, &json!("unknown")));
    assert_eq!(kinds(&lines[0]["summary"]), ["listing_failed", "symlinks"]);
    let (code, lines) = run(cluster, &["search", ABSENT, "--corpus", "mail"]);
    let summary = &lines.last().unwrap()["summary"];
    assert_eq!((code, &summary["verdict"], kinds(summary)[0]), (4, &json!("unknown"), "listing_failed"));
    let (_, lines) = run(cluster, &["rules", "test", rules.to_str().unwrap()]);
    assert_eq!(kinds(&lines[0])[0], "listing_failed");

    fs::rename(&away, &mail).unwrap();
    eventually("the listing recovers", || cluster.run(&["lookup", &absent]).status.success());
}

#[test]
fn answers_and_receipts_count_a_file_whose_rescan_is_backed_off() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("log", "started"), ("note", "present")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "200ms"]);
    let rules = cluster.write_dir("words", &[("words.yar", "rule never { strings: $a = \"needle\" condition: $a }")]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    let absent = sha256(ABSENT);
    let summary = || run(&cluster, &["lookup", &absent]).1.pop().unwrap()["summary"].take();
    let receipt = || run(&cluster, &["receipt"]).1.remove(0);
    let grow = || OpenOptions::new().append(true).open(files.join("log")).unwrap().write_all(b"a line\n").unwrap();

    let gap = eventually("a look-up counts the log", || {
        grow();
        summary()["gaps"].as_array().unwrap().iter().find(|gap| gap["kind"] == "changing_files").cloned()
    });
    assert_eq!(gap["message"], "1 frequently changing file not rescanned yet in corpus files");
    assert_eq!((&gap["count"], &gap["permanent"]), (&json!(1), &json!(true)));
    eventually("the receipt counts the log", || {
        grow();
        receipt()["changing_files"] == 1
    });

    cluster.wait_until_stored("files");
    eventually("nothing is counted", || receipt()["changing_files"] == 0);
    assert!(!kinds(&summary()).contains(&"changing_files"));
}

#[test]
fn empty_corpus_allows_not_seen_with_a_warning() {
    let cluster = Cluster::start();
    cluster.ok(&["corpus", "add", "mail", cluster.write_dir("mail", &[]).to_str().unwrap()]);
    let look_up = || cluster.run(&["lookup", &sha256(ABSENT)]);
    eventually("the corpus is listed", || look_up().status.success());
    let text = stderr(&look_up());
    assert!(text.contains("warning: no files in corpus mail\n") && text.contains("volume is mounted"), "{text}");
}

fn permanent_gaps_allow_not_seen(web: &Web) {
    let (cluster, absent) = (&web.cluster, sha256(ABSENT));
    let answer = "not seen; compared with 3 files; 1 archive not fully opened in corpus files; 1 file above the size \
                  limit in corpus files; 1 symbolic link not followed in corpus files";
    assert_eq!(cluster.ok(&["lookup", &absent]), format!("{absent}  {answer}\n"));
    assert_eq!(web.admin().get(&format!("{T}/files/{absent}")).error(404), format!("{absent}: {answer}"));
    assert_eq!(cluster.run(&["file", "show", &absent]).status.code(), Some(1));
    for command in [&["lookup", "--path", ABSENT][..], &["search", ABSENT, "--corpus", "mail"]] {
        let (code, lines) = run(cluster, command);
        assert_eq!((code, &lines[0]["summary"]["verdict"]), (0, &json!("not_seen")), "{command:?}");
    }
}

fn hashes_are_unknown_unless_they_are_seen(web: &Web) {
    let (cluster, present, absent) = (&web.cluster, sha256("present"), sha256(ABSENT));
    assert_eq!(run(cluster, &["lookup", &present]).0, 0);
    assert_eq!(run(cluster, &["lookup", &absent, "--corpus", "files"]).0, 0);
    let text = cluster.run(&["lookup", &absent]);
    assert!(stdout(&text).contains("  unknown; compared with 3 files; listing failed in corpus mail; "), "{text:?}");
    assert!(stderr(&text).contains("help: fix the error, and try again once `dragnet corpus show mail`"), "{text:?}");

    let (code, lines) = run(cluster, &["lookup", &present, &absent]);
    let summary = &lines[2]["summary"];
    assert_eq!(json!([code, summary["seen"], summary["not_seen"], summary["unknown"]]), json!([4, 1, 0, 1]));
    let admin = web.admin();
    let report = admin.post(&format!("{T}/lookup/hashes"), &json!({"text": format!("{present} {absent}")})).ok();
    assert_eq!(kinds(&report), ["listing_failed", "incomplete_archives", "too_large", "symlinks"]);
    for (position, expected) in [json!(["seen", true]), json!(["unknown", null])].into_iter().enumerate() {
        for result in [&lines[position]["result"], &report["results"][position]] {
            assert_eq!(json!([result["verdict"], result["seen"]]), expected);
        }
    }
    assert!(admin.get(&format!("{T}/files/{absent}")).error(409).contains(": unknown; "));
    assert_eq!(cluster.run(&["file", "show", &absent]).status.code(), Some(4));
}
