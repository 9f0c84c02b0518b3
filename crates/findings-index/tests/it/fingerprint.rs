//! Tests the fingerprint that tells a cursor when a filter may select other findings.

use std::sync::Arc;

use client::findings::Condition as _;
use findings_index::Filter;
use types::{FindingPolicy, OverrideSpec, RuleOverride, RuleRef, Severity, Timestamp};

#[test]
fn fingerprint_depends_on_the_policy_only_if_the_selection_does() {
    let spec = OverrideSpec { disabled: true, severity: Some(Severity::Low), reason: "noisy".to_owned() };
    let stored = RuleOverride { spec, managed: false, by: "ada".to_owned(), at: Timestamp(1) };
    let mut policy = FindingPolicy::default();
    let rule = RuleRef { rule: "a".to_owned(), namespace: None };
    policy.overrides.entry("rules".parse().unwrap()).or_default().insert(rule, stored);
    let (matcher, none) = (findings::Matcher::new(Arc::new(policy), Timestamp(1)), Filter::default());
    let filters = [
        Filter { tags: vec!["apt".to_owned()], ..none.clone() },
        Filter { min_severity: Some(Severity::High), ..none.clone() },
        Filter { severities: vec!["low".to_owned()], ..none.clone() },
        Filter { suppressed: Some(false), ..none.clone() },
    ];
    assert_ne!(filters[0].fingerprint(&matcher), none.fingerprint(&matcher));
    let depends = filters.map(|it| it.fingerprint(&matcher) != it.fingerprint(&findings::Matcher::default()));
    assert_eq!(depends, [false, true, true, true]);
}
