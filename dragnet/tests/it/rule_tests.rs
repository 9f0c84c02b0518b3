//! Tests `dragnet rules test` against a real cluster.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use serde_json::{Value, json};
use testkit::free_ports;

use crate::cluster::{Cluster, eventually, stderr, stdout};

const RULES: &str = r#"rule needle { strings: $a = "needle" condition: $a }
    rule hay { strings: $a = "haystack" condition: $a }
    rule never { strings: $a = "not in any file" condition: $a }"#;

/// Adds a directory as a corpus, and waits until it is listed.
fn add_corpus(cluster: &Cluster, dir: &Path, flags: &[&str]) {
    let name = dir.file_name().unwrap().to_str().unwrap();
    cluster.ok(&[&["corpus", "add", name, dir.to_str().unwrap(), "--list-every", "1h"], flags].concat());
    let is_listed = |corpus: &Value| corpus["name"] == name && !corpus["last_listed_at_ms"].is_null();
    eventually("the corpus is listed", || cluster.objects(&["corpus", "list"]).iter().any(is_listed));
}

fn run(cluster: &Cluster, rules: &str, flags: &str) -> Output {
    let dir = cluster.write_dir("draft", &[("draft.yar", rules)]);
    let flags: Vec<_> = flags.split_whitespace().collect();
    cluster.run(&[&["rules", "test", dir.to_str().unwrap()], &flags[..]].concat())
}

#[track_caller]
fn report(cluster: &Cluster, rules: &str, flags: &str, exit_code: i32) -> Value {
    let output = run(cluster, rules, &format!("{flags} --json"));
    assert_eq!(output.status.code(), Some(exit_code), "{}{}", stdout(&output), stderr(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns some fields of each item, with paths reduced to their last part.
fn rows(items: &Value, fields: &[&str]) -> Value {
    let field = |item: &Value, name: &str| match name {
        "path" => json!(item[name].as_str().unwrap().rsplit('/').next()),
        _ => item[name].clone(),
    };
    items
        .as_array()
        .unwrap()
        .iter()
        .map(|item| fields.iter().map(|name| field(item, name)).collect::<Value>())
        .collect()
}

fn objects_below(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { objects_below(&path) } else { [path].into() }).collect()
}

#[test]
fn test_reports_matches_and_false_positives_and_stores_nothing() {
    // By default, a corpus without a ruleset is hashed after 10 s, which stores objects.
    let mut cluster = Cluster::start_configured(|cluster| cluster.env.push(("DRAGNET_RULESET_WAIT", "1h")));
    let no_corpus = run(&cluster, RULES, "");
    assert!(stderr(&no_corpus).contains("there is no corpus to test on"), "{no_corpus:?}");

    let (large, packed) = ("needle ".repeat(1000), format!("{0}needle {0}", "hay ".repeat(100)));
    let files = cluster.write_dir("files", &[("a", "a needle"), ("b", "nothing"), ("large", &large), ("m", &packed)]);
    assert!(Command::new("zip").args(["-qm", "c.zip", "m"]).current_dir(&files).status().unwrap().success());
    add_corpus(&cluster, &files, &["--max-file-size", "2KiB"]);
    add_corpus(&cluster, &cluster.write_dir("clean", &[("ok", "fine"), ("barn", "a haystack")]), &[]);
    add_corpus(&cluster, &cluster.write_dir("empty", &[]), &[]);
    let objects = cluster.data().join("objects");
    let before = objects_below(&objects);

    let tested = report(&cluster, RULES, "--known-good clean", 3);
    let counts = ["corpus", "files", "sampled_files", "matched_files", "unscanned_files"];
    assert_eq!(rows(&tested["corpora"], &counts), json!([["empty", 0, 0, 0, 0], ["files", 4, 4, 2, 1]]));
    let matches = rows(&tested["matches"], &["rule", "path", "member"]);
    assert_eq!(matches, json!([["needle", "a", null], ["needle", "c.zip", "m"]]));
    assert_eq!(
        tested["matches"][0]["patterns"],
        json!([{"pattern": "$a", "offset": 2, "length": 6, "text": "needle"}])
    );
    assert_eq!(rows(&tested["false_positives"], &["rule", "path"]), json!([["hay", "barn"]]));
    assert_eq!(rows(&tested["unscanned"], &["path", "outcome"]), json!([["large", "too_large"]]));
    let rules = rows(&tested["rules"], &["rule", "findings", "false_positives", "estimated_findings", "ran_on_files"]);
    assert_eq!(rules, json!([["hay", 0, 1, 0, 1], ["needle", 2, 0, 2, 2], ["never", 0, 0, 0, 0]]));
    let scanned_bytes = 8 + 7 + fs::metadata(files.join("c.zip")).unwrap().len();
    let estimate = rows(&json!([tested["estimate"]]), &["files", "bytes", "findings", "workers"]);
    assert_eq!(estimate, json!([[4, scanned_bytes, 2, 1]]));

    let text = run(&cluster, RULES, "--corpus files --known-good clean");
    assert!(stdout(&text).contains("false positives:\n  hay  ") && stdout(&text).contains("full hunt: 4 files"));
    assert_eq!(stderr(&text), "error: 1 false positive in clean\n");
    report(&cluster, RULES.lines().next().unwrap(), "--known-good clean", 0);
    report(&cluster, RULES, "--known-good empty", 4);
    assert!(stderr(&run(&cluster, RULES, "--corpus typo")).contains("there is no corpus typo"));

    fs::rename(&files, files.with_file_name("elsewhere")).unwrap();
    let tested = report(&cluster, RULES, "--known-good files", 4);
    assert!(tested["known_good"]["error"].is_string() && tested["corpora"][0]["findings"] == 1, "{tested}");

    let audit = cluster.objects(&["audit"]);
    let record = audit.iter().find(|record| record["call"] == "Rules/Test").unwrap();
    assert_eq!(record["about"], "known-good corpus clean, corpus files, corpus empty");
    assert_eq!(cluster.objects(&["rules", "list"]), [] as [Value; 0]);
    // A worker writes the costs that it has collected when it stops.
    assert!(cluster.stop().success());
    let is_background = |path: &&PathBuf| ["audit", "clusters"].iter().any(|dir| path.starts_with(objects.join(dir)));
    let after = objects_below(&objects);
    assert_eq!(after.difference(&before).filter(|path| !is_background(path)).collect::<Vec<_>>(), [] as [&Path; 0]);
}

#[test]
fn large_corpus_is_sampled_and_a_slow_rule_does_not_block_the_worker() {
    let mut cluster = Cluster::unstarted(free_ports(3));
    // With this long file timeout, only the rule test's own time limit can stop a slow rule.
    cluster.env.push(("DRAGNET_FILE_TIMEOUT", "1h"));
    cluster.up(&["--port", &cluster.port.to_string(), "--scanners", "1"]);
    let files = cluster.write_dir("files", &[]);
    for number in 0..6000 {
        // The first third of the corpus matches, so a sample from its start would triple the estimate.
        fs::write(files.join(format!("{number:04}")), if number < 2000 { "needle" } else { "plain" }).unwrap();
    }
    add_corpus(&cluster, &files, &[]);

    let tested = report(&cluster, RULES, "--seconds 1", 0);
    let (sampled, estimated) =
        (tested["corpora"][0]["sampled_files"].as_f64().unwrap(), &tested["estimate"]["findings"]);
    assert!((1.0..=5002.0).contains(&sampled), "{sampled}");
    // The number of sampled files depends on the machine's speed. This allows 5 standard deviations.
    let tolerance = 5.0 * 6000.0 * (2.0 / 9.0 / sampled).sqrt();
    assert!((estimated.as_f64().unwrap() - 2000.0).abs() < tolerance, "{estimated} from {sampled} files");
    assert!(tested["matches"].as_array().unwrap().len() <= 200);

    let endless = "rule endless { condition: for all i in (0..filesize * 0x7fffffffff) : (i >= 0) }";
    let tested = report(&cluster, endless, "--seconds 1", 0);
    assert!(tested["corpora"][0]["error"].as_str().unwrap().contains("a rule may be slow"), "{tested}");
    assert_eq!((&tested["estimate"], &tested["rules"][0]["slow"]), (&Value::Null, &json!("nearly every file")));
    cluster.ok(&["corpus", "remove", "files"]);
    add_corpus(&cluster, &cluster.write_dir("small", &[("a", "needle")]), &[]);
    assert_eq!(report(&cluster, RULES, "", 0)["corpora"][0]["findings"], 1);
}
