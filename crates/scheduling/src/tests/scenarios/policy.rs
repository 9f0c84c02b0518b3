//! Suppressions and rule overrides. In tests, a tenant can have 3 of each.

use std::sync::Arc;

use types::{FindingPolicy, OverrideSpec, RuleRef, SuppressionTarget, Tenant, Timestamp};

use crate::{Command, PolicyChange, PolicyCommand, Rejection, tests::harness::Scenario};

fn command(user: &str, change: PolicyChange) -> Command {
    Command::Policy(PolicyCommand { tenant: Tenant::default(), user: user.to_owned(), change })
}

fn target(rule: &str) -> SuppressionTarget {
    SuppressionTarget::Rule { ruleset: None, rule: rule.to_owned(), path: "*".to_owned() }
}

fn suppress(rule: &str, reason: &str, expires_at: Option<Timestamp>) -> PolicyChange {
    PolicyChange::Suppress { target: target(rule), reason: reason.to_owned(), expires_at }
}

fn disable(set: &[&str], clear: &[&str], managed: bool) -> PolicyChange {
    let rule = |name: &&str| RuleRef { rule: (*name).to_owned(), namespace: None };
    let spec = OverrideSpec { disabled: true, severity: None, reason: "noisy".to_owned() };
    let (set, clear) = (set.iter().map(|name| (rule(name), spec.clone())).collect(), clear.iter().map(rule).collect());
    PolicyChange::SetOverrides { ruleset: "rules".parse().unwrap(), set, clear, managed }
}

fn policy(scenario: &Scenario) -> &Arc<FindingPolicy> {
    scenario.state.policy(&Tenant::default()).unwrap()
}

/// Returns the rule, user and `managed` flag of each override.
fn overrides(scenario: &Scenario) -> Vec<(&str, &str, bool)> {
    let all = policy(scenario).overrides.values().flatten();
    all.map(|(rule, it)| (rule.rule.as_str(), it.by.as_str(), it.managed)).collect()
}

#[test]
fn suppression_is_added_edited_and_removed() {
    let (mut scenario, id) = (Scenario::new(), target("noisy").id());
    scenario.accept(command("ada", suppress("noisy", "vendor", None)));
    let first = Arc::clone(policy(&scenario));
    scenario.wait_ms(5);
    scenario.accept(command("bo", suppress("noisy", "vendor", None)));
    assert_eq!((policy(&scenario), scenario.state.format()), (&first, 12), "a repetition changes nothing");

    scenario.accept(command("bo", suppress("noisy", "signed", None)));
    let stored: Vec<_> = policy(&scenario).suppressions.values().map(|it| (&*it.reason, &*it.user, it.at)).collect();
    assert_eq!(stored, [("signed", "bo", scenario.now())]);
    assert_eq!(first.suppressions[&id].reason, "vendor");

    let remove = command("ada", PolicyChange::Unsuppress { id });
    scenario.accept(remove.clone());
    assert!(scenario.state.tenants().is_empty());
    assert_eq!(scenario.rejection(remove), Rejection::UnknownSuppression { id });
}

#[test]
fn full_table_drops_the_suppression_that_expired_first() {
    let mut scenario = Scenario::new();
    let now = scenario.now();
    for (rule, expires_at) in [("a", Some(now.plus_ms(20))), ("b", Some(now.plus_ms(10))), ("c", None)] {
        scenario.accept(command("ada", suppress(rule, "vendor", expires_at)));
    }
    let add = command("ada", suppress("d", "vendor", None));
    assert_eq!(scenario.rejection(add.clone()), Rejection::TooManySuppressions);
    scenario.accept(command("ada", suppress("c", "edited", None)));
    scenario.wait_ms(20);
    scenario.accept(add);
    let exists = ["a", "b", "c", "d"].map(|rule| policy(&scenario).suppressions.contains_key(&target(rule).id()));
    assert_eq!(exists, [true, false, true, true]);
}

#[test]
fn managed_overrides_replace_each_other_and_are_locked() {
    let mut scenario = Scenario::new();
    scenario.accept(command("ada", disable(&["a", "b", "b"], &["missing"], false)));
    scenario.accept(command("operator", disable(&["b", "c"], &[], true)));
    assert_eq!(overrides(&scenario), [("a", "ada", false), ("b", "operator", true), ("c", "operator", true)]);
    for change in [disable(&["b"], &[], false), disable(&[], &["a", "b"], false)] {
        assert_eq!(scenario.rejection(command("ada", change)), Rejection::OverrideManaged { rule: "b".to_owned() });
    }
    assert_eq!(scenario.rejection(command("ada", disable(&["d"], &[], false))), Rejection::TooManyOverrides);

    scenario.accept(command("other", disable(&["c", "d"], &[], true)));
    scenario.push("rules", &["new version"]);
    assert_eq!(overrides(&scenario), [("a", "ada", false), ("c", "operator", true), ("d", "other", true)]);
    scenario.accept(command("operator", disable(&[], &[], true)));
    scenario.accept(command("ada", disable(&[], &["a"], false)));
    assert_eq!(scenario.state.policy(&Tenant::default()), None);
}

#[test]
fn only_a_valid_command_without_effect_is_redundant() {
    let mut scenario = Scenario::new();
    scenario.accept(command("ada", disable(&["a"], &[], false)));
    let changes = [
        disable(&["a"], &["b"], false),
        disable(&[], &[], true),
        disable(&["a"], &[], true),
        disable(&[], &["1st"], false),
        PolicyChange::Unsuppress { id: target("a").id() },
    ];
    let commands = changes.map(|change| PolicyCommand { tenant: Tenant::default(), user: "bo".to_owned(), change });
    assert_eq!(commands.map(|it| it.is_redundant(Some(&**policy(&scenario)))), [true, true, false, false, false]);
}

#[test]
fn only_a_suppression_with_the_stored_settings_is_redundant() {
    let mut scenario = Scenario::new();
    scenario.accept(command("ada", suppress("a", "vendor", None)));
    let changes = [
        suppress("a", "vendor", None),
        suppress("a", "signed", None),
        suppress("a", "vendor", Some(Timestamp(1))),
        suppress("b", "vendor", None),
    ];
    let commands = changes.map(|change| PolicyCommand { tenant: Tenant::default(), user: "bo".to_owned(), change });
    assert_eq!(commands.map(|it| it.is_redundant(Some(&**policy(&scenario)))), [true, false, false, false]);
}

#[test]
fn invalid_changes_are_rejected() {
    let mut scenario = Scenario::new();
    let changes = [
        suppress("*", "all", None),
        suppress("a", " ", None),
        disable(&["a"], &["a"], false),
        disable(&["a"; 257], &[], true),
    ];
    for change in changes {
        assert!(matches!(scenario.rejection(command("ada", change)), Rejection::Malformed { .. }));
    }
    assert!(scenario.state.tenants().is_empty());
}
