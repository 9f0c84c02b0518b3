//! Disables rules and overrides their severity. [`Cluster::policy`] returns the overrides.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use protocol::{
    Channel, OverrideChanges,
    v1::{self, policy_client::PolicyClient},
};
use types::{Name, OverrideSpec, RuleOverride, RuleRef, RulesetKey, Severity};

use crate::{Cluster, Error, Result};

/// A change to one part of a rule's override. The other part is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleChange<'a> {
    Disable { reason: &'a str },
    Enable,
    SetSeverity { severity: Severity, reason: &'a str },
    ResetSeverity,
}

/// The new override of each rule, or `None` to remove it.
pub type NewOverrides = BTreeMap<RuleRef, Option<OverrideSpec>>;

impl RuleChange<'_> {
    /// Returns an override after the change, or `None` if it would have no effect.
    fn apply(self, old: Option<&OverrideSpec>) -> Option<OverrideSpec> {
        let old = old.cloned().unwrap_or(OverrideSpec { disabled: false, severity: None, reason: String::new() });
        let new = match self {
            Self::Disable { reason } => OverrideSpec { disabled: true, reason: reason.trim().to_owned(), ..old },
            Self::Enable => OverrideSpec { disabled: false, ..old },
            Self::SetSeverity { severity, reason } => {
                OverrideSpec { severity: Some(severity), reason: reason.trim().to_owned(), ..old }
            }
            Self::ResetSeverity => OverrideSpec { severity: None, ..old },
        };
        (new.disabled || new.severity.is_some()).then_some(new)
    }
}

impl Cluster {
    /// Atomically replaces or removes whole overrides of a ruleset. Returns whether anything changed.
    pub fn set_overrides<'a>(&'a self, ruleset: &'a Name, overrides: NewOverrides) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let key = RulesetKey { tenant: self.tenant().clone(), name: ruleset.clone() };
            let mut changes = OverrideChanges { key, set: Vec::new(), clear: Vec::new(), managed: false };
            for (rule, spec) in overrides {
                match spec {
                    Some(spec) => changes.set.push((rule, spec)),
                    None => changes.clear.push(rule),
                }
            }
            let request = v1::SetOverridesRequest::from(&changes);
            let call = async |channel: Channel, request| PolicyClient::new(channel).set_overrides(request).await;
            Ok(self.call_new_service(&format!("override rules of {ruleset}"), request, call).await?.changed)
        })
    }

    /// Applies a change to rules of a ruleset. Returns whether anything changed. Neither the ruleset nor the rules need
    /// exist; [`RuleCatalog::contains`](crate::findings::RuleCatalog::contains) detects a mistyped name.
    ///
    /// A rule without a namespace changes in every file, also where it has an override of its own.
    pub fn change_rules<'a>(
        &'a self,
        ruleset: &'a Name,
        rules: &'a [RuleRef],
        change: RuleChange<'a>,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let (policy, none) = (self.policy().await?, BTreeMap::new());
            let overrides = plan(policy.overrides().get(ruleset).unwrap_or(&none), rules, change)?;
            Ok(!overrides.is_empty() && self.set_overrides(ruleset, overrides).await?)
        })
    }
}

/// Returns the overrides that must be replaced or removed for `change` to take effect on `rules`.
fn plan(stored: &BTreeMap<RuleRef, RuleOverride>, rules: &[RuleRef], change: RuleChange<'_>) -> Result<NewOverrides> {
    let spec_of = |rule: &RuleRef| stored.get(rule).map(|it| &it.spec);
    let mut overrides = NewOverrides::new();
    for rule in rules {
        rule.validate().map_err(Error::InvalidInput)?;
        let in_all_files = RuleRef { rule: rule.rule.clone(), namespace: None };
        let general = spec_of(&in_all_files);
        // An override with a namespace replaces the general one, so it starts as a copy of that.
        let new = change.apply(spec_of(rule).or(general));
        if rule.namespace.is_none() {
            let same_name = stored.range(in_all_files..).take_while(|(other, _)| other.rule == rule.rule);
            overrides.extend(same_name.map(|(other, it)| (other.clone(), change.apply(Some(&it.spec)))));
        } else if new.is_none() && change.apply(general).as_ref() != general {
            return Err(Error::Conflict(format!(
                "rule {} is overridden in all files; omit the namespace to change that override",
                rule.rule
            )));
        }
        overrides.insert(rule.clone(), new);
    }
    overrides.retain(|rule, new| new.as_ref() != spec_of(rule));
    Ok(overrides)
}

#[cfg(test)]
mod tests {
    use types::Timestamp;

    use super::*;

    const LOW: Option<Severity> = Some(Severity::Low);

    fn rule(text: &str) -> RuleRef {
        let (namespace, rule) = text.split_once(':').map_or((None, text), |(it, rule)| (Some(it.to_owned()), rule));
        RuleRef { rule: rule.to_owned(), namespace }
    }

    fn spec(disabled: bool, severity: Option<Severity>, reason: &str) -> OverrideSpec {
        OverrideSpec { disabled, severity, reason: reason.to_owned() }
    }

    fn planned(stored: &[(&str, bool, Option<Severity>)], name: &str, change: RuleChange<'_>) -> Result<NewOverrides> {
        let stored = stored.iter().map(|&(name, disabled, severity)| {
            let spec = spec(disabled, severity, "old");
            (rule(name), RuleOverride { spec, managed: false, by: "ada".to_owned(), at: Timestamp(1) })
        });
        plan(&stored.collect(), &[rule(name)], change)
    }

    #[test]
    fn disabling_keeps_severities_and_covers_every_file() {
        let stored = [("x:a", false, LOW), ("ab", false, LOW)];
        let expected = [(rule("a"), Some(spec(true, None, "new"))), (rule("x:a"), Some(spec(true, LOW, "new")))];
        assert_eq!(planned(&stored, "a", RuleChange::Disable { reason: " new\n" }).unwrap(), expected.into());
    }

    #[test]
    fn enabling_removes_overrides_that_have_no_other_effect() {
        let stored = [("a", true, None), ("x:a", true, LOW), ("y:a", false, LOW)];
        let expected = [(rule("a"), None), (rule("x:a"), Some(spec(false, LOW, "old")))];
        assert_eq!(planned(&stored, "a", RuleChange::Enable).unwrap(), expected.into());
        assert_eq!(planned(&stored, "b", RuleChange::Enable).unwrap(), NewOverrides::new());
    }

    #[test]
    fn severity_in_one_file_does_not_enable_a_disabled_rule() {
        let change = RuleChange::SetSeverity { severity: Severity::Low, reason: "new" };
        let expected = [(rule("x:a"), Some(spec(true, LOW, "new")))];
        assert_eq!(planned(&[("a", true, None)], "x:a", change).unwrap(), expected.into());
    }

    #[test]
    fn general_override_cannot_be_undone_in_one_file() {
        for (stored, change) in
            [(("a", true, None), RuleChange::Enable), (("a", false, LOW), RuleChange::ResetSeverity)]
        {
            assert_eq!(
                planned(&[stored], "x:a", change).unwrap_err().to_string(),
                "rule a is overridden in all files; omit the namespace to change that override"
            );
        }
        assert!(matches!(planned(&[], "a*", RuleChange::Enable), Err(Error::InvalidInput(_))));
    }
}
