//! Tests for deciding whether a result equals the previous one.

use super::*;

/// Returns whether the result is unchanged if the previous one has `rows` and `rule_failures`, and file 1 is scanned
/// again with all rules.
fn is_unchanged(rows: Vec<Finding>, rule_failures: Vec<RuleFailureRecord>, outcome: FileOutcome) -> bool {
    let (prior, results) = (Prior { rows, rule_failures, may_keep: true }, &mut [file_result(1, true, outcome)]);
    merged_with(&parts().0, None, true, &target(&[1]), &[1], prior, results).unwrap().done.unchanged
}

#[test]
fn result_is_unchanged_only_if_every_finding_is() {
    let (_, kept, _) = parts();
    let edited = |position: usize, edit: fn(&mut Finding)| {
        let mut rows = prior(&[0, 1], kept);
        edit(&mut rows[position]);
        is_unchanged(rows, Vec::new(), hits(&["kept"]))
    };
    assert!(edited(0, |_| {}), "one finding is reused, and one is found again");
    assert!(!edited(0, |row| row.unit = OLD), "the rule was removed");
    assert!(!edited(1, |row| row.unit = OLD), "the rule was edited");
    assert!(!edited(1, |row| row.tags.push("old".to_owned())), "a tag was removed");
    assert!(!edited(1, |row| row.namespace = "old".to_owned()), "the rule was moved");
    assert!(!edited(1, |row| row.rule = "old".to_owned()), "the rule was renamed");
    for rules in [&[][..], &["added"], &["kept", "added"]] {
        assert!(!is_unchanged(prior(&[0, 1], kept), Vec::new(), hits(rules)), "{rules:?}");
    }
    assert!(is_unchanged(prior(&[0, 1], kept), Vec::new(), FileOutcome::Excepted(Exception::TimedOut)));
}

#[test]
fn result_is_unchanged_only_if_its_rule_failures_are() {
    let (_, unit, _) = parts();
    let failure =
        |file| RuleFailureRecord { file, path: String::new(), rule: "kept".to_owned(), unit, reason: String::new() };
    assert!(is_unchanged(prior(&[0, 1], unit), vec![failure(0)], hits(&["kept"])));
    assert!(!is_unchanged(prior(&[0, 1], unit), vec![failure(1)], hits(&["kept"])), "the rule no longer fails");
}
