//! Tests that a slow or noisy rule does not hide the matches of other rules in a local scan.

use std::fs;

use serde_json::{Value, json};

use crate::cluster::{dragnet, stderr, stdout};

const MARKER: &str = r#"rule marker { strings: $a = "needle" condition: $a }"#;
const SLOW: &str = "rule slow { condition: for all i in (0..filesize * 0x7fffffffff) : (i >= 0) }";

/// Returns an `ar` archive with `count` members, of which only the last matches [`MARKER`].
fn archive(count: usize) -> String {
    let member = |number: usize| {
        let (name, text) = (format!("m{number}/"), if number == count { "needle" } else { "straws" });
        format!("{name:<16}{:<12}{:<6}{:<6}{:<8}{:<10}`\n{text}", 0, 0, 0, 644, text.len())
    };
    format!("!<arch>\n{}", (1..=count).map(member).collect::<String>())
}

/// Scans one file. Returns the number of findings of [`MARKER`], the receipt and the warnings.
fn scan(other_rule: &str, content: &str, timeout: &str) -> (usize, Value, String) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("rules.yar"), format!("{other_rule}\n{MARKER}")).unwrap();
    fs::write(dir.path().join("file"), content).unwrap();
    let args = ["scan", "--json", "--rules", "rules.yar", "--timeout", timeout, "file"];
    let output = dragnet(&args).current_dir(dir.path()).output().unwrap();
    let text = stdout(&output);
    let last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    (text.matches(r#""identifier":"marker""#).count(), last["receipt"].clone(), stderr(&output))
}

#[test]
fn slow_rules_do_not_hide_a_match_in_the_last_member() {
    // Together, they keep the scanner busy for longer than a hung one is given.
    let slow: String = (1..=4).map(|number| SLOW.replace("slow", &format!("slow_{number}"))).collect();
    let (found, receipt, warnings) = scan(&slow, &archive(50), "1s");
    assert_eq!((found, &receipt["matched"], &receipt["partly_scanned"]), (2, &json!(1), &json!(1)), "{warnings}");
    assert!(warnings.contains("failed on file: slow_4") && !warnings.contains("marker"), "{warnings}");
}

#[test]
fn file_with_only_a_slow_rule_counts_as_timed_out() {
    let (found, receipt, warnings) = scan(SLOW, "straws", "1s");
    assert_eq!((found, &receipt["timed_out"]), (0, &json!(1)), "{receipt}");
    assert!(warnings.contains("slow: the scan took longer than its timeout"), "{warnings}");
}

#[test]
fn noisy_rule_does_not_hide_a_match_in_the_last_member() {
    let metadata = format!("text = \"{}\" ", "x".repeat(8000)).repeat(10);
    let (found, receipt, warnings) =
        scan(&format!("rule noisy {{ meta: {metadata} condition: true }}"), &archive(500), "60s");
    assert_eq!((found, &receipt["partly_scanned"]), (2, &json!(1)), "{warnings}");
    assert!(warnings.contains("the rule noisy matches too many members"), "{warnings}");
}
