//! Tests suppression counts, the cache of suppressed rows, the rules of groups, and cursors.

use std::{collections::BTreeMap, fs, sync::Arc};

use findings::{Finding, Matcher};
use findings_index::{Cursor, Filter, GroupBy, Index, Rule, SortBy, Triage};
use tempfile::tempdir;
use types::{
    FindingPolicy, OverrideSpec, RuleOverride, RuleRef, Severity, Suppression, SuppressionId, SuppressionTarget,
    Timestamp,
};

use crate::sample::{Object, finding, listing, open};

pub(crate) fn in_path(rule: &str, path: &str) -> SuppressionTarget {
    SuppressionTarget::Rule { ruleset: None, rule: rule.to_owned(), path: path.to_owned() }
}

/// Returns a matcher whose suppressions are numbered from 0. An override consists of a rule in the ruleset `r1`,
/// whether it is disabled, and its severity.
pub(crate) fn matcher(targets: Vec<SuppressionTarget>, overrides: &[(&str, bool, Option<Severity>)]) -> Arc<Matcher> {
    let (mut policy, at, text) = (FindingPolicy::default(), Timestamp(1), || "text".to_owned());
    for (id, target) in (0..).zip(targets) {
        let suppression = Suppression { target, reason: text(), expires_at: None, user: text(), at };
        policy.suppressions.insert(SuppressionId(id), suppression);
    }
    for &(rule, disabled, severity) in overrides {
        let spec = OverrideSpec { disabled, severity, reason: text() };
        let entry = RuleOverride { spec, managed: false, by: text(), at };
        let rules = policy.overrides.entry("r1".parse().unwrap()).or_default();
        rules.insert(RuleRef { rule: rule.to_owned(), namespace: None }, entry);
    }
    Arc::new(Matcher::new(Arc::new(policy), at))
}

fn triage(matcher: Arc<Matcher>) -> Triage {
    let mut triage = Triage::default();
    triage.set_matcher(matcher);
    triage
}

fn total(index: &Index, filter: &Filter, triage: &Triage) -> Option<u64> {
    index.snapshot().page(filter, triage, None, 1).ok().map(|page| page.total)
}

#[test]
fn finding_counts_for_every_suppression_that_matches_it() {
    let root = tempdir().unwrap();
    let mut object = Object::with_files(0, 4);
    object.listed.gone = vec![3];
    let index = open(root.path(), [&object]);
    object.add_to(&index);
    let by_hash = SuppressionTarget::Hash(object.findings[1].sha256);
    let targets = vec![in_path("rule", "*"), in_path("r*", "1/*"), by_hash, in_path("other", "*"), in_path("*", "3")];
    let counts = index.snapshot().suppression_counts(&matcher(targets, &[])).unwrap();
    assert_eq!(counts, BTreeMap::from([(0, 3), (1, 1), (2, 1)].map(|(id, count)| (SuppressionId(id), count))));
}

/// Damages the paths in the first run, so that evaluating that run again would fail.
#[test]
fn new_findings_and_previews_do_not_evaluate_the_policy_for_old_findings_again() {
    let root = tempdir().unwrap();
    let objects = [Object::with_files(0, 3), Object::with_files(1, 2)];
    let index = open(root.path(), &objects[..1]);
    objects[0].add_to(&index);
    let policy = || triage(matcher(vec![in_path("rule", "*1/*")], &[]));
    let inbox = Filter { suppressed: Some(false), ..Filter::default() };
    assert_eq!(total(&index, &inbox, &policy()), Some(2));
    let preview = Filter { suppressed_by: Some(matcher(vec![in_path("rule", "2")], &[])), ..Filter::default() };
    assert_eq!(total(&index, &preview, &policy()), Some(1));

    let path = root.path().join("0/tenants/default/0.run");
    let mut bytes = fs::read(&path).unwrap();
    let position = bytes.windows(5).position(|window| window == b"/srv/").unwrap();
    bytes[position] ^= 1;
    fs::write(&path, bytes).unwrap();
    objects[1].add_to(&index);
    index.apply(listing(&objects));
    assert_eq!(total(&index, &inbox, &policy()), Some(3));
    assert_eq!(total(&index, &inbox, &triage(matcher(vec![in_path("rule", "*")], &[]))), None);
}

#[test]
fn file_group_lists_its_most_severe_rules_once() {
    let root = tempdir().unwrap();
    let rules = ["g", "b", "f", "a", "e", "c", "d"];
    let mut findings: Vec<_> = rules.iter().map(|rule| finding(2, rule)).collect();
    findings.extend(rules[..5].iter().map(|rule| finding(1, rule)));
    findings.push(Finding { namespace: "other".to_owned(), tags: vec!["low".to_owned()], ..finding(1, "e") });
    let object = Object::new("r1", "files", 0, 1, findings);
    let index = open(root.path(), [&object]);
    object.add_to(&index);
    let triage = triage(matcher(Vec::new(), &[("d", false, Some(Severity::High))]));
    let groups = index.snapshot().groups(GroupBy::File, &Filter::default(), &triage, None, 9).unwrap().items;
    let groups: Vec<_> = groups.iter().map(|it| (it.severity, it.rules.concat(), it.has_more_rules)).collect();
    let expected = [(Some(Severity::High), "dabce".to_owned(), true), (Some(Severity::Low), "eabfg".to_owned(), false)];
    assert_eq!(groups, expected);
}

#[test]
fn severity_override_is_not_indexed() {
    let overridden = Finding { severity_override: Some(Severity::High), ..finding(1, "rule") };
    assert_eq!(Rule::of(&overridden).severity_level, None);
}

#[test]
fn cursor_names_its_sort_order() {
    for (text, sort) in [("3e8-ab-1-0", SortBy::Time), ("s5.3e8-ab-1-0", SortBy::Severity)] {
        let cursor: Cursor = text.parse().unwrap();
        assert_eq!((cursor.to_string(), cursor.sort_by()), (text.to_owned(), sort));
    }
    for text in ["s.1-1-1-1", "s256.1-1-1-1", "s1-1-1-1", "s1."] {
        assert!(text.parse::<Cursor>().is_err(), "{text}");
    }
}
