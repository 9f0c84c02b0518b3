//! Tests `--format` of `dragnet scan` and `dragnet findings`, and `findings --follow` and `--cursor`.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    os::unix::fs::symlink,
    path::Path,
    process::Output,
};

use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::Process;

use crate::cluster::{Cluster, dragnet, eventually, stderr, stdout};

const NEEDLE: &str = r#"rule needle { meta: severity = "high" strings: $a = /needle [a-z]+/ condition: $a }"#;
const HAY: &str = r#"rule hay { strings: $a = "hay" condition: $a }"#;

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn scan(dir: &Path, args: &[&str]) -> Output {
    dragnet(&[&["scan", "--rules", "words.yar", "in"], args].concat()).current_dir(dir).output().unwrap()
}

/// Returns the ID and the URI of each notification in a SARIF log.
fn notifications(log: &Value) -> Value {
    let all = log["runs"][0]["invocations"][0]["toolExecutionNotifications"].as_array().unwrap().iter();
    let uri = |it: &Value| it["locations"][0]["physicalLocation"]["artifactLocation"]["uri"].clone();
    all.map(|it| json!([it["descriptor"]["id"], uri(it)])).collect()
}

#[test]
fn scan_prints_only_the_format_on_standard_output() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    fs::create_dir(dir.join("in")).unwrap();
    fs::write(dir.join("words.yar"), NEEDLE).unwrap();
    fs::write(dir.join("in/a\u{202e} b"), "a needle confidential").unwrap();
    fs::write(dir.join("in/cut.gz"), b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff").unwrap();
    symlink("cut.gz", dir.join("in/link")).unwrap();

    let output = scan(dir, &["--format", "sarif", "--fail-on", "findings"]);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(stderr(&output).contains("1 finding in 2 files: 1 matched, 0 clean, "), "{output:?}");
    assert!(!stdout(&output).contains("confidential") && !stdout(&output).contains('\u{202e}'), "{output:?}");
    let log = parse(&stdout(&output));
    assert_eq!(
        log["runs"][0]["results"][0]["locations"][0]["physicalLocation"],
        json!({
            "artifactLocation": {"uri": "in/a%E2%80%AE%20b", "uriBaseId": "%SRCROOT%"},
            "region": {"byteOffset": 2, "byteLength": 19, "startLine": 1},
        })
    );
    assert_eq!(notifications(&log), json!([["unreadable", "in/cut.gz"], ["not_listed", null]]));
    assert_eq!(log["runs"][0]["properties"]["receipt"]["unreadable"], 1);

    let csv = stdout(&scan(dir, &["--format", "csv", "--matches"]));
    let id = csv.lines().last().unwrap().split(',').next().unwrap();
    let cells = r#""$a@0x2=""needle confidential""","false","high","false","","","false","""#;
    let end = format!(r#",{cells},{id},{id},{id},"opened","","""#);
    assert!(csv.lines().count() == 2 && csv.trim_end().ends_with(&end), "{csv}");
    assert_eq!(parse(&stdout(&scan(dir, &["--format", "ecs"])))["file"]["path"], "in/a\u{202e} b");
    let json = stdout(&scan(dir, &["--format", "json"]));
    assert_eq!(parse(json.lines().last().unwrap())["receipt"]["findings"], 1);
    let conflict = scan(dir, &["--format", "csv", "--json"]);
    assert!(conflict.status.code() == Some(64) && stderr(&conflict).contains("use only one"), "{conflict:?}");
}

/// A cluster with the corpus `files`.
struct Hunt(Cluster);

impl Hunt {
    fn push(&self, rules: &[&str]) {
        let dir = self.0.write_dir("words", &[("words.yar", &rules.join("\n"))]);
        self.0.ok(&["rules", "push", dir.to_str().unwrap()]);
    }

    fn add_file(&self, name: &str, content: &str) {
        let staged = self.0.write_dir("staged", &[(name, content)]).join(name);
        fs::rename(staged, self.0.dir.path().join("files").join(name)).unwrap();
    }

    /// Waits until the cluster has this many findings, and returns their IDs.
    fn wait_findings(&self, count: usize) -> BTreeSet<String> {
        let mut found = Vec::new();
        eventually(&format!("there are {count} findings"), || {
            found = ids(&stdout(&self.0.run(&["findings", "--format", "ecs"])));
            found.len() == count
        });
        found.into_iter().collect()
    }
}

/// Returns the IDs in the complete lines of ECS output.
fn ids(text: &str) -> Vec<String> {
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| parse(line)["event"]["id"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn findings_are_exported_and_followed() {
    let mut hunt = Hunt(Cluster::start());
    let large = "x".repeat(2000);
    let files = hunt.0.write_dir("files", &[("a", "needle in hay"), ("b", "needle too"), ("too large", &large)]);
    let options = ["--list-every", "100ms", "--max-file-size", "1KiB"];
    hunt.0.ok(&[&["corpus", "add", "files", files.to_str().unwrap()], &options[..]].concat());
    hunt.push(&[NEEDLE]);
    hunt.0.ok(&["hunt", "watch", "--until-caught-up"]);
    exports_have_triage_and_unscanned_files(&hunt, &files);
    cursor_prints_each_finding_once(&mut hunt);
}

fn exports_have_triage_and_unscanned_files(hunt: &Hunt, files: &Path) {
    let id = hunt.wait_findings(2).pop_first().unwrap();
    hunt.0.ok(&["triage", "set", "false_positive", &id, "--note", "=1+1"]);
    let export = |format| hunt.0.ok(&["findings", "--state", "false_positive", "--format", format]);
    assert!(export("csv").contains(r#","false_positive","'=1+1","#), "{}", export("csv"));
    let ocsf = parse(&export("ocsf"));
    assert_eq!([&ocsf["finding_info"]["uid"], &ocsf["status"]], [id.as_str(), "Suppressed"]);
    let log = parse(&export("sarif"));
    assert_eq!(log["runs"][0]["results"][0]["suppressions"][0]["justification"], "=1+1");
    let uri = format!("file://{}/too%20large", fs::canonicalize(files).unwrap().display());
    assert_eq!(notifications(&log), json!([["too_large", uri]]));
    assert_eq!(hunt.0.run(&["findings", "--follow", "--format", "sarif"]).status.code(), Some(64));
}

fn cursor_prints_each_finding_once(hunt: &mut Hunt) {
    let [cursor, out] = ["cursor", "out"].map(|name| hunt.0.dir.path().join(name));
    let resume = ["findings", "--format", "ecs", "--cursor", cursor.to_str().unwrap()];
    let mut printed = ids(&hunt.0.ok(&[&resume[..], &["--limit", "1", "--since", "1h"]].concat()));
    assert_eq!(printed.len(), 1);

    // The follower prints the rest, survives a restart of the cluster, and does not repeat reused findings.
    let mut command = hunt.0.command(&[&resume[..], &["--follow"]].concat());
    let mut follower = Process::spawn_with_stdout(&mut command, Some(File::create(&out).unwrap()));
    let followed = || ids(&fs::read_to_string(&out).unwrap());
    eventually("the second finding is printed", || followed().len() == 1);
    assert!(stderr(&hunt.0.run(&resume)).contains("in use by another process"));
    hunt.0.stop();
    hunt.0.up(&["--scanners", "1"]);
    hunt.push(&[NEEDLE, HAY]);
    hunt.add_file("c", "needle three");
    follower.wait_until("the new findings are printed", || followed().len() >= 3);
    assert_eq!(follower.stop(Signal::TERM).code(), Some(143));
    printed.extend(followed());

    // An existing cursor ignores a new `--since`, so findings that arrived between two runs are not skipped.
    hunt.add_file("d", "needle four");
    let all = hunt.wait_findings(5);
    printed.extend(ids(&hunt.0.ok(&[&resume[..], &["--since", "1ms"]].concat())));
    printed.sort();
    assert_eq!(printed, Vec::from_iter(all));
    assert_eq!(hunt.0.ok(&resume), "");
}
