//! Tests on-demand scans with `dragnet scan --on-cluster`.

use std::{fs, os::unix::fs::symlink};

use serde_json::Value;
use types::Digest;

use crate::{
    cluster::{Cluster, stderr, stdout},
    hunting::run_sample_hunt,
    runner::json_lines,
};

#[test]
fn on_demand_scan_uses_cluster_rules_and_changes_no_receipt() {
    let cluster = Cluster::start();
    run_sample_hunt(&cluster);
    let receipt = cluster.ok(&["receipt"]);
    let uploads = cluster.write_dir("sent", &[("new.txt", "one needle more"), ("clean.txt", "nothing")]);
    let (found, clean) = (uploads.join("new.txt"), uploads.join("clean.txt"));
    let scan = |args: &[&str]| cluster.objects(&[&["scan", "--on-cluster"], args].concat());

    let lines = scan(&[found.to_str().unwrap(), clean.to_str().unwrap()]);
    assert_eq!(lines[0]["rules"][0]["identifier"], "says_needle");
    assert_eq!(
        (&lines[0]["path"], &lines[0]["rules"][0]["strings"][0]["offset"]),
        (&found.to_str().unwrap().into(), &4.into())
    );
    assert_eq!((&lines[1]["receipt"]["matched"], &lines[1]["receipt"]["clean"]), (&1.into(), &1.into()));

    let stored = cluster.dir.path().join("files/one.txt");
    let by_path = scan(&["--ruleset", "words", "--stored", stored.to_str().unwrap()]);
    assert_eq!((&by_path[0]["corpus"], by_path[0]["rules"].as_array().unwrap().len()), (&"files".into(), 2));
    let sha256 = Digest::of(b"a needle in a haystack").to_string();
    assert_eq!(scan(&["--stored", &sha256])[0]["path"], by_path[0]["path"]);

    assert_eq!(cluster.ok(&["receipt"]), receipt);
    for (args, hint) in [
        (vec!["--stored", "/nowhere/x"], "file /nowhere/x was not found in any corpus"),
        (vec!["--stored", "one.txt"], "absolute path"),
        (vec!["--ruleset", "nothing", found.to_str().unwrap()], "there is no ruleset nothing"),
        (vec![uploads.to_str().unwrap()], "dragnet corpus add"),
    ] {
        let rejected = cluster.run(&[vec!["scan", "--on-cluster"], args].concat());
        assert!(
            !rejected.status.success() && stderr(&rejected).contains(hint),
            "{}{}",
            stdout(&rejected),
            stderr(&rejected)
        );
    }
}

/// Runs a scan and returns its exit code, JSON lines and standard error.
fn run_scan(cluster: &Cluster, args: &[&str]) -> (Option<i32>, Vec<Value>, String) {
    let output = cluster.run(&[&["scan", "--on-cluster", "--json"], args].concat());
    let lines = json_lines(&output);
    (output.status.code(), lines, stderr(&output))
}

fn counts<const N: usize>(lines: &[Value], terms: [&str; N]) -> [u64; N] {
    terms.map(|term| lines.last().expect("a receipt")["receipt"][term].as_u64().unwrap())
}

fn push(cluster: &Cluster, name: &str, rule: &str) {
    let rules = cluster.write_dir(name, &[("rules.yar", rule)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
}

const NEEDLE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;

#[test]
fn stored_scan_passes_over_stale_copies_and_names_a_missing_directory() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("a", "needle"), ("b", "needle"), ("c", "needle")]);
    let files = files.canonicalize().unwrap();
    let (dir, sha256) = (files.to_str().unwrap(), Digest::of(b"needle").to_string());
    cluster.ok(&["corpus", "add", "files", dir, "--list-every", "1h"]);
    push(&cluster, "words", NEEDLE);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);

    fs::remove_file(files.join("a")).unwrap();
    fs::write(files.join("b"), "changed").unwrap();
    assert_eq!(run_scan(&cluster, &["--stored", &sha256]).1[0]["path"], format!("{dir}/c"));
    fs::remove_file(files.join("c")).unwrap();
    assert_eq!(counts(&run_scan(&cluster, &["--stored", &sha256]).1, ["files", "gone"]), [1, 1]);

    fs::rename(&files, files.with_extension("away")).unwrap();
    for file in [sha256, format!("{dir}/b")] {
        let (code, _, message) = run_scan(&cluster, &["--stored", &file]);
        assert!(code == Some(1) && message.contains(&format!("directory {dir:?} does not exist")), "{message}");
    }
    let message = run_scan(&cluster, &["--stored", &Digest::of(b"absent").to_string()]).2;
    assert!(message.contains("no scanned file has the SHA-256"), "{message}");
}

#[test]
fn oversized_or_changed_stored_file_is_not_counted_as_a_crash() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("large", &"x".repeat(5000)), ("changed", "before")]);
    let files = files.canonicalize().unwrap();
    let dir = files.to_str().unwrap();
    cluster.ok(&["corpus", "add", "files", dir, "--max-file-size", "4KiB", "--list-every", "1h"]);
    push(&cluster, "words", NEEDLE);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    fs::write(files.join("changed"), "after the listing").unwrap();

    let (large, changed) = (format!("{dir}/large"), format!("{dir}/changed"));
    let (_, lines, message) = run_scan(&cluster, &["--stored", &large, &changed]);
    assert_eq!(counts(&lines, ["files", "too_large", "gone", "crashed", "clean"]), [2, 1, 1, 0, 0], "{message}");
    assert!(
        message.contains("exceeds its corpus's size limit") && message.contains("changed or vanished"),
        "{message}"
    );
    let text = cluster.ok(&["scan", "--on-cluster", "--stored", &large, &changed]);
    for line in ["1 too large", "1 changed or deleted", "0 crashed the scanner", "2 listed; the sum adds up"] {
        assert!(text.contains(line), "{text}");
    }
}

#[test]
fn file_is_clean_only_if_every_ruleset_has_a_result() {
    // Without a corpus, the worker loads no ruleset before the first on-demand scan.
    let cluster = Cluster::start();
    push(&cluster, "damaged", r#"rule hay { strings: $a = "haystack" condition: $a }"#);
    for object in fs::read_dir(cluster.data().join("objects/rulesets")).unwrap() {
        fs::write(object.unwrap().path(), "damaged").unwrap();
    }
    push(&cluster, "words", NEEDLE);
    let uploads = cluster.write_dir("sent", &[("found.txt", "a needle"), ("open.txt", "a haystack")]);
    let (found, open) = (uploads.join("found.txt"), uploads.join("open.txt"));

    let (code, lines, message) = run_scan(&cluster, &[found.to_str().unwrap(), open.to_str().unwrap()]);
    assert_eq!(
        counts(&lines, ["files", "matched", "clean", "crashed", "ruleset_failed"]),
        [2, 1, 0, 0, 1],
        "{message}"
    );
    assert!(message.contains("open.txt: ruleset damaged failed: "), "{message}");
    assert!(message.contains("some rules failed on "), "{message}");
    assert_eq!(code, Some(0), "a file without a result does not fail a local scan either");

    let (_, lines, message) = run_scan(&cluster, &["--ruleset", "words", open.to_str().unwrap()]);
    assert_eq!(counts(&lines, ["clean", "ruleset_failed"]), [1, 0], "{message}");
}

#[test]
fn rules_see_the_name_of_a_link_and_not_of_its_target() {
    let cluster = Cluster::start();
    push(&cluster, "names", r"rule program { condition: filename matches /\.exe$/ }");
    let uploads = cluster.write_dir("sent", &[("one.txt", "text")]);
    let (link, target) = (uploads.join("link.exe"), uploads.join("one.txt"));
    symlink("one.txt", &link).unwrap();
    let (_, lines, message) = run_scan(&cluster, &[link.to_str().unwrap(), target.to_str().unwrap()]);
    assert_eq!(counts(&lines, ["matched", "clean"]), [1, 1], "{message}");
    assert_eq!(lines[0]["path"], link.to_str().unwrap());
}

#[test]
fn rejected_file_does_not_end_the_batch() {
    let cluster = Cluster::start();
    run_sample_hunt(&cluster);
    let files = cluster.dir.path().join("files").canonicalize().unwrap();
    let (one, two) = (files.join("one.txt"), files.join("two.txt"));
    let (one, two) = (one.to_str().unwrap(), two.to_str().unwrap());

    let (code, lines, message) = run_scan(&cluster, &["--stored", two, "/nowhere/x", one]);
    assert_eq!(
        (code, counts(&lines, ["files", "clean", "not_found", "matched"])),
        (Some(1), [3, 1, 1, 1]),
        "{message}"
    );
    assert!(
        message.contains("failed to scan /nowhere/x") && message.contains("1 file could not be scanned"),
        "{message}"
    );

    let large = cluster.dir.path().join("large");
    fs::File::create(&large).unwrap().set_len((512 << 20) + 1).unwrap();
    let (code, lines, message) = run_scan(&cluster, &[two, large.to_str().unwrap(), one]);
    assert_eq!(
        (code, counts(&lines, ["files", "clean", "too_large", "matched"])),
        (Some(1), [3, 1, 1, 1]),
        "{message}"
    );

    let (code, lines, message) = run_scan(&cluster, &["--tenant", "other", "--stored", one, two]);
    assert_eq!((code, lines.len(), message.matches("no ruleset is active").count()), (Some(1), 0, 1), "{message}");
}

#[test]
fn stored_file_is_found_by_displayed_path_and_by_url() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[(r"back\x41", "needle 1"), ("backA", "nothing"), ("a b#c", "needle 2")]);
    run_sample_hunt(&cluster);
    let dir = files.canonicalize().unwrap();
    let dir = dir.to_str().unwrap();
    for (name, content) in [
        (format!(r"{dir}/bad\xff.txt"), "another needle"),
        (format!(r"{dir}/back\x41"), "needle 1"),
        (format!(r"{dir}/back\\x41"), "needle 1"),
        (format!("file://{dir}/one.txt"), "a needle in a haystack"),
        (format!("file://{dir}/bad%FF.txt"), "another needle"),
        (format!("file://{dir}/a%20b#c"), "needle 2"),
    ] {
        let (code, lines, message) = run_scan(&cluster, &["--stored", &name]);
        assert_eq!(
            (code, counts(&lines, ["matched", "bytes"])),
            (Some(0), [1, content.len() as u64]),
            "{name}: {message}"
        );
    }
    assert_eq!(run_scan(&cluster, &["--stored", "file://one.txt"]).0, Some(64));
}
