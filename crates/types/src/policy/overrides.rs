//! Rule overrides, which disable a rule or replace its severity without changing the ruleset's sources.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::check_reason;
use crate::{
    Name, Severity, Timestamp,
    alert_filter::{MAX_IDENTIFIER_BYTES, is_identifier},
};

/// Maximum number of overrides that one request sets, and also of those that it clears.
pub const MAX_OVERRIDE_CHANGES: usize = 256;
/// Maximum length of a namespace.
const MAX_NAMESPACE_BYTES: usize = 1_024;

/// A tenant's overrides by ruleset. No inner map is empty. Neither the ruleset nor the rule has to exist.
pub type Overrides = BTreeMap<Name, BTreeMap<RuleRef, RuleOverride>>;

/// Names a rule within a ruleset. Displayed as `RULE` or `NAMESPACE:RULE`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct RuleRef {
    pub rule: String,
    /// The rule's source file. `None` selects the rules of this name in all files that have no override of their own.
    pub namespace: Option<String>,
}

impl RuleRef {
    /// Checks that a rule can have this name and namespace.
    pub fn validate(&self) -> Result<(), String> {
        if !is_identifier(&self.rule, self.rule.len()) {
            let rule: String = self.rule.chars().take(MAX_IDENTIFIER_BYTES).collect();
            return Err(format!(
                "no rule can have the name {rule:?}: a name has up to {MAX_IDENTIFIER_BYTES} letters, digits and \
                 underscores and does not start with a digit; there are no wildcards, and a namespace must be given \
                 separately"
            ));
        }
        match self.namespace.as_ref().is_none_or(|namespace| (1..=MAX_NAMESPACE_BYTES).contains(&namespace.len())) {
            true => Ok(()),
            false => {
                Err(format!("a namespace must have 1 to {MAX_NAMESPACE_BYTES} bytes; omit it to select all files"))
            }
        }
    }
}

impl fmt::Display for RuleRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{namespace}:{}", self.rule),
            None => f.write_str(&self.rule),
        }
    }
}

/// The user-supplied part of an override.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct OverrideSpec {
    /// Whether the rule's findings count as suppressed. It then runs only if an enabled rule depends on it.
    pub disabled: bool,
    /// The severity that replaces the rule's own.
    pub severity: Option<Severity>,
    pub reason: String,
}

impl OverrideSpec {
    /// Checks that the override has an effect and a reason.
    pub fn validate(&self) -> Result<(), String> {
        if !self.disabled && self.severity.is_none() {
            return Err("an override must disable the rule or set its severity".to_owned());
        }
        check_reason(&self.reason)
    }
}

/// A stored override.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuleOverride {
    pub spec: OverrideSpec,
    /// Whether the override belongs to a `YaraRuleset` resource. Only a managed request can then change it.
    pub managed: bool,
    /// The user who last changed the override.
    pub by: String,
    /// The time of that change.
    pub at: Timestamp,
}

/// The severity of those rules of a ruleset that state none and have no override.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DefaultSeverity {
    pub severity: Severity,
    /// Whether it belongs to a `YaraRuleset` resource. Only a managed request can then change it.
    pub managed: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(rule: &str, namespace: Option<&str>) -> RuleRef {
        RuleRef { rule: rule.to_owned(), namespace: namespace.map(str::to_owned) }
    }

    #[test]
    fn reference_names_exactly_one_rule() {
        assert_eq!(rule(&"a".repeat(128), Some(&"n".repeat(1_024))).validate(), Ok(()));
        for name in ["", "web*", "a.yar:noisy", "1st", &"a".repeat(129)] {
            assert!(rule(name, None).validate().unwrap_err().starts_with("no rule can have the name"), "{name}");
        }
        for namespace in ["", &"n".repeat(1_025)] {
            assert!(rule("a", Some(namespace)).validate().unwrap_err().starts_with("a namespace must have"));
        }
        assert_eq!([rule("a", None), rule("a", Some("b.yar"))].map(|rule| rule.to_string()), ["a", "b.yar:a"]);
    }

    #[test]
    fn override_needs_an_effect_and_a_reason() {
        let is_valid = |disabled, severity, reason: &str| {
            OverrideSpec { disabled, severity, reason: reason.to_owned() }.validate().is_ok()
        };
        assert!(is_valid(true, None, "noisy") && is_valid(false, Some(Severity::Low), "noisy"));
        assert!(!is_valid(false, None, "noisy") && !is_valid(true, None, ""));
    }
}
