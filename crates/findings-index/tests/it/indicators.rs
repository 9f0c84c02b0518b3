//! Tests the indicators that stand for the names of generated rules.

use findings::Finding;
use tempfile::tempdir;

use crate::sample::{Object, finding, open};

#[test]
fn only_rules_that_a_report_generated_have_an_indicator() {
    let root = tempdir().unwrap();
    let metadata = r#"[["description","Command server"],["indicator","moth.example"],["report","Moth"]]"#;
    let described = |rule: &str| Finding { metadata: metadata.to_owned(), ..finding(1, rule) };
    let findings = vec![described("generated"), described("unlisted"), finding(1, "vendor")];
    let report = Object::new("report-moth", "files", 0, 1, findings);
    let other = Object::new("rules", "files", 0, 2, vec![described("own")]);
    let index = open(root.path(), [&report, &other]);
    report.add_to(&index);
    other.add_to(&index);

    let snapshot = index.snapshot();
    let indicators: Vec<_> = snapshot.indicators(["generated", "vendor", "own"]).into_iter().collect();
    assert_eq!(indicators, [("generated".to_owned(), "moth.example".to_owned())]);
    let entry = snapshot.find(report.findings[0].id()).unwrap().unwrap();
    assert_eq!(entry.rule.indicator_label.as_deref(), Some("Command server"));
}
