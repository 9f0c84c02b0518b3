//! Tests that scans outside hunts get the values of good and bad sets, or say that they have none.

use std::{fs, path::Path, process::Command};

use md5::{Digest as _, Md5};
use serde_json::{Value, json};
use types::{Digest, FileHash};

use super::Web;
use crate::{cluster::eventually, runner::Cli};

const RULES: &str = "rule unknown { condition: not known_good } rule bad { condition: known_bad }";

fn sha256(content: &str) -> String {
    Digest::of(content.as_bytes()).to_string()
}

fn md5(content: &str) -> String {
    FileHash::Md5(Md5::digest(content).into()).to_string()
}

/// Builds the dataset `name` with one key, and returns its URL.
fn build(dir: &Path, name: &str, key: &str) -> String {
    let source = dir.join(format!("{name}.csv"));
    fs::write(&source, format!("hash,source\n{key},test\n")).unwrap();
    let url = format!("file://{}", dir.join(name).display());
    let source = source.to_str().unwrap();
    Cli::without_cluster(dir).ok(&[
        "dataset",
        "build",
        "--from",
        source,
        "--key",
        "hash",
        "--value-json",
        "--to",
        &url,
    ]);
    url
}

/// Returns the `field` of each of `objects`, sorted.
fn sorted(objects: &Value, field: &str) -> Vec<String> {
    let values = objects.as_array().unwrap().iter().map(|object| object[field].as_str().unwrap().to_owned());
    let mut values: Vec<_> = values.collect();
    values.sort();
    values
}

#[test]
fn uploads_stored_files_and_rule_tests_get_the_values_of_declared_sets() {
    let dir = tempfile::tempdir().unwrap();
    let good = build(dir.path(), "good", &sha256("harmless"));
    let bad = build(dir.path(), "bad", &md5("malware").to_uppercase());
    let web = Web::start_with(&["--orchestrators", "1", "--dataset", &good, "--dataset", &bad]);
    let cluster = &web.cluster;
    let files = cluster.write_dir("files", &[("harmless", "harmless"), ("malware", "malware")]);
    let malware = files.join("malware");
    let malware = malware.to_str().unwrap();
    let rules = cluster.write_dir("team", &[("r.yar", RULES)]);
    let rules = rules.to_str().unwrap();
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    cluster.ok(&["rules", "push", rules]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let analyst = web.login("analyst", Some("default"));
    let upload = |content: &[u8]| analyst.upload("/tenants/default/scans?name=a&rulesets=team", content).ok();

    let unset = json!(["known_good", "known_bad"]);
    assert_eq!(upload(b"malware")["unset_variables"], unset);
    for (args, reason) in [
        (&["scan", "--rules", rules, malware][..], "local scans query no datasets"),
        (&["scan", "--on-cluster", malware, malware], "the file was looked up in no dataset"),
        (&["scan", "--on-cluster", "--stored", malware], "corpus files has no datasets"),
        (&["rules", "test", rules], "no dataset of corpus files has such a value"),
        (&["rules", "test", rules, "--file", malware], "no dataset of corpus files has such a value"),
    ] {
        let (_, warnings) = cluster.streams(args, 0);
        let warning = format!("warning: known_good, known_bad have their default values, because {reason}");
        assert_eq!(warnings.matches(&warning).count(), 1, "{args:?}: {warnings}");
    }
    let last_line = cluster.objects(&["scan", "--rules", rules, malware]).pop().unwrap();
    assert_eq!(last_line["receipt"]["unset_variables"], unset);

    cluster.ok(&["corpus", "set", "files", "--dataset", "good:good", "--dataset", "bad:bad"]);
    eventually("the sets are served", || upload(b"harmless")["verdict"] == "clean");
    let scanned = upload(b"malware");
    assert_eq!(sorted(&scanned["findings"], "rule"), ["bad", "unknown"]);
    assert_eq!(json!([scanned["datasets"], scanned["unset_variables"]]), json!([["good", "bad"], []]));
    let archive = dir.path().join("a.zip");
    assert!(Command::new("zip").arg("-qj").arg(&archive).arg(malware).status().unwrap().success());
    assert_eq!(sorted(&upload(&fs::read(archive).unwrap())["findings"], "rule"), ["bad", "unknown", "unknown"]);

    let stored = cluster.objects(&["scan", "--on-cluster", "--stored", "--ruleset", "team", malware]);
    assert_eq!(sorted(&stored[0]["rules"], "identifier"), ["bad", "unknown"]);
    let tested = cluster.objects(&["rules", "test", rules]).remove(0);
    assert_eq!(sorted(&tested["matches"], "rule"), ["bad", "unknown"]);
    assert_eq!(tested["unset_variables"], json!([]));

    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let shown = cluster.ok(&["file", "show", &sha256("malware")]);
    assert!(shown.contains("): not listed as known good\n") && shown.contains("): listed as known bad: "), "{shown}");
    let values = analyst.get(&format!("/tenants/default/files/{}/datasets", sha256("harmless"))).ok()["values"].take();
    let describe = |value: &Value| json!([value["role"], value["state"], value["reason"]]);
    assert_eq!(
        Value::from_iter(values.as_array().unwrap().iter().map(describe)),
        json!([["good", "found", null], ["bad", "missing", null]])
    );
}
