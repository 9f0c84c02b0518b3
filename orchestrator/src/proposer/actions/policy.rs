//! Describes changes to suppressions, rule overrides and default severities.

use std::collections::BTreeMap;

use scheduling::{PolicyChange, PolicyCommand, State};
use types::{OverrideSpec, RuleOverride, RuleRef, Timestamp};

use super::changes::{Setting, differences, list};

pub(super) fn describe_policy(state: &State, command: &PolicyCommand) -> String {
    let policy = state.policy(&command.tenant);
    let suppression = |id| policy?.suppressions.get(&id);
    match &command.change {
        PolicyChange::Suppress { target, reason, expires_at } => match suppression(target.id()) {
            Some(old) => {
                let change = differences(settings(&old.reason, old.expires_at), settings(reason, *expires_at));
                format!("changed the suppression of {target}; {change}")
            }
            None => format!("suppressed {target}; reason {reason:?}; expires {}", expiry(*expires_at)),
        },
        PolicyChange::Unsuppress { id } => match suppression(*id) {
            Some(old) => format!("removed the suppression of {}; reason was {:?}", old.target, old.reason),
            None => String::new(),
        },
        PolicyChange::SetOverrides { ruleset, set, clear, managed } => {
            let none = BTreeMap::new();
            let old = policy.and_then(|policy| policy.overrides.get(ruleset)).unwrap_or(&none);
            describe_overrides(old, set, clear, *managed)
        }
        PolicyChange::SetDefaultSeverity { ruleset, severity, managed } => {
            let old = policy.and_then(|policy| policy.default_severities.get(ruleset)).map(|old| old.severity);
            let [old, new] = [old, *severity].map(|level| level.map_or("none", types::Severity::as_str));
            format!("{}default severity {old} -> {new}", if *managed { "managed; " } else { "" })
        }
    }
}

fn settings(reason: &str, expires_at: Option<Timestamp>) -> Vec<Setting> {
    vec![("reason", format!("{reason:?}")), ("expires", expiry(expires_at))]
}

fn expiry(expires_at: Option<Timestamp>) -> String {
    let Some(Timestamp(ms)) = expires_at else { return "never".to_owned() };
    let time = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{ms} ms"), |time| time.to_string())
}

/// Lists the overrides that change, including the managed ones that a managed request removes by omitting them.
fn describe_overrides(
    old: &BTreeMap<RuleRef, RuleOverride>,
    set: &[(RuleRef, OverrideSpec)],
    clear: &[RuleRef],
    managed: bool,
) -> String {
    let changed =
        set.iter().filter(|(rule, spec)| old.get(rule).is_none_or(|it| (&it.spec, it.managed) != (spec, managed)));
    let changed: Vec<_> = changed.map(|(rule, spec)| describe_override(rule, spec)).collect();
    let is_replaced = |rule: &RuleRef| set.iter().any(|(other, _)| other == rule);
    let removed =
        old.iter().filter(|&(rule, it)| clear.contains(rule) || (managed && it.managed && !is_replaced(rule)));
    let removed: Vec<_> = removed.map(|(rule, _)| rule_name(rule)).collect();
    let parts = [
        managed.then(|| "managed".to_owned()),
        (!changed.is_empty()).then(|| format!("set {}", list(&changed))),
        (!removed.is_empty()).then(|| format!("removed {}", list(&removed))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn describe_override(rule: &RuleRef, spec: &OverrideSpec) -> String {
    let disabled = if spec.disabled { "disabled, " } else { "" };
    let severity = spec.severity.map(|severity| format!("severity {severity}, ")).unwrap_or_default();
    format!("{} ({disabled}{severity}reason {:?})", rule_name(rule), spec.reason)
}

/// Escapes the name, because a namespace may contain any character.
fn rule_name(rule: &RuleRef) -> String {
    corpus::display_key(rule.to_string().as_bytes())
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, Stamp};
    use types::{Severity, SuppressionTarget, Tenant};

    use super::*;

    /// Describes and applies each change in turn.
    fn records(changes: impl IntoIterator<Item = PolicyChange>) -> Vec<String> {
        let mut state = State::default();
        let record = |(index, change): (u64, PolicyChange)| {
            let command = PolicyCommand { tenant: Tenant::default(), user: "ada".to_owned(), change };
            let text = describe_policy(&state, &command);
            let events = state.apply(Stamp { index, at: Timestamp(1), first_slot: 0 }, Command::Policy(command));
            assert!(events.is_empty(), "{events:?}");
            text
        };
        (1..).zip(changes).map(record).collect()
    }

    #[test]
    fn suppression_record_names_the_target_the_reason_and_the_expiry() {
        let target = SuppressionTarget::Rule { ruleset: None, rule: "noisy".to_owned(), path: "vendor/*".to_owned() };
        let put = |expires_at| PolicyChange::Suppress { target: target.clone(), reason: "a\nb".to_owned(), expires_at };
        assert_eq!(
            records([put(None), put(Some(Timestamp(86_400_000))), PolicyChange::Unsuppress { id: target.id() }]),
            [
                r#"suppressed rule noisy in vendor/*; reason "a\nb"; expires never"#,
                "changed the suppression of rule noisy in vendor/*; expires never -> 1970-01-02T00:00:00Z",
                r#"removed the suppression of rule noisy in vendor/*; reason was "a\nb""#,
            ]
        );
    }

    #[test]
    fn override_record_lists_only_what_changes() {
        let rule = |name: &str| RuleRef { rule: name.to_owned(), namespace: (name == "b").then(|| "x\n".to_owned()) };
        let spec = |name: &str| OverrideSpec {
            disabled: name != "b",
            severity: (name != "a").then_some(Severity::Low),
            reason: "noisy".to_owned(),
        };
        let change = |set: &[&str], clear: &[&str], managed| PolicyChange::SetOverrides {
            ruleset: "rules".parse().unwrap(),
            set: set.iter().map(|&name| (rule(name), spec(name))).collect(),
            clear: clear.iter().copied().map(rule).collect(),
            managed,
        };
        assert_eq!(
            records([
                change(&["a", "b"], &[], false),
                change(&["a"], &["b", "unknown"], false),
                change(&["a", "c"], &[], true),
                change(&["c"], &[], true),
            ]),
            [
                r#"set [a (disabled, reason "noisy"), x\x0a:b (severity low, reason "noisy")]"#,
                r"removed [x\x0a:b]",
                r#"managed; set [a (disabled, reason "noisy"), c (disabled, severity low, reason "noisy")]"#,
                "managed; removed [a]",
            ]
        );
    }
}
