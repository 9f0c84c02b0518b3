//! Disables rules and overrides their severity. [`Cluster::policy`] returns the overrides.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use protocol::{OverrideChanges, v1};
use types::{Name, OverrideSpec, RuleOverride, RuleRef, RulesetKey, Severity};

use crate::{Cluster, Error, Result, call::TIMEOUT};

/// A change to one part of a rule's override. The other part is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleChange<'a> {
    Disable { reason: &'a str },
    Enable,
    SetSeverity { severity: Severity, reason: &'a str },
    ResetSeverity,
}

/// The new override of each rule, or `None` to remove it.
pub(crate) type NewOverrides = BTreeMap<RuleRef, Option<OverrideSpec>>;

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
    pub(crate) fn set_overrides<'a>(
        &'a self,
        ruleset: &'a Name,
        overrides: NewOverrides,
    ) -> BoxFuture<'a, Result<bool>> {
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
            Ok(self.call(&format!("override rules of {ruleset}"), TIMEOUT, request).await?.changed)
        })
    }

    /// Replaces a rule's override, or removes it if `spec` is `None`. Returns whether anything changed.
    ///
    /// Without a namespace, the settings that change do so in every file, as with [`Self::change_rules`].
    pub fn replace_override<'a>(
        &'a self,
        ruleset: &'a Name,
        rule: &'a RuleRef,
        spec: Option<OverrideSpec>,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let (policy, none) = (self.policy().await?, BTreeMap::new());
            let overrides = plan_replacement(policy.overrides().get(ruleset).unwrap_or(&none), rule, spec);
            self.set_overrides(ruleset, overrides).await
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
pub(crate) fn plan(
    stored: &BTreeMap<RuleRef, RuleOverride>,
    rules: &[RuleRef],
    change: RuleChange<'_>,
) -> Result<NewOverrides> {
    let spec_of = |rule: &RuleRef| stored.get(rule).map(|it| &it.spec);
    let mut overrides = NewOverrides::new();
    for rule in rules {
        rule.validate().map_err(Error::InvalidInput)?;
        let general = spec_of(&RuleRef { rule: rule.rule.clone(), namespace: None });
        // An override with a namespace replaces the general one, so it starts as a copy of that.
        let new = change.apply(spec_of(rule).or(general));
        if rule.namespace.is_none() {
            overrides.extend(change_in_single_files(stored, &rule.rule, &[change]));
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

/// Returns the overrides that must be replaced or removed for `spec` to take effect on `rule`.
fn plan_replacement(
    stored: &BTreeMap<RuleRef, RuleOverride>,
    rule: &RuleRef,
    spec: Option<OverrideSpec>,
) -> NewOverrides {
    let (old, new) = (stored.get(rule).map(|it| &it.spec), spec.as_ref());
    let reason = new.map_or("", |new| new.reason.as_str());
    let mut changes = Vec::new();
    if new.is_some_and(|new| new.disabled) {
        changes.push(RuleChange::Disable { reason });
    } else if old.is_some_and(|old| old.disabled) {
        changes.push(RuleChange::Enable);
    }
    let severity = new.and_then(|new| new.severity);
    if severity != old.and_then(|old| old.severity) {
        changes
            .push(severity.map_or(RuleChange::ResetSeverity, |severity| RuleChange::SetSeverity { severity, reason }));
    }
    let mut overrides = match rule.namespace {
        Some(_) => NewOverrides::new(),
        None => change_in_single_files(stored, &rule.rule, &changes),
    };
    overrides.insert(rule.clone(), spec);
    overrides
}

/// Applies `changes` to the overrides that `rule` has in single files, and returns those that differ afterwards.
fn change_in_single_files(
    stored: &BTreeMap<RuleRef, RuleOverride>,
    rule: &str,
    changes: &[RuleChange<'_>],
) -> NewOverrides {
    let in_single_files = stored.iter().filter(|(other, _)| other.rule == rule && other.namespace.is_some());
    let changed = in_single_files.filter_map(|(other, it)| {
        let mut new = Some(it.spec.clone());
        for change in changes {
            new = change.apply(new.as_ref());
        }
        (new.as_ref() != Some(&it.spec)).then(|| (other.clone(), new))
    });
    changed.collect()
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

    fn overrides(stored: &[(&str, bool, Option<Severity>)]) -> BTreeMap<RuleRef, RuleOverride> {
        let stored = stored.iter().map(|&(name, disabled, severity)| {
            let spec = spec(disabled, severity, "old");
            (rule(name), RuleOverride { spec, managed: false, by: "ada".to_owned(), at: Timestamp(1) })
        });
        stored.collect()
    }

    fn planned(stored: &[(&str, bool, Option<Severity>)], name: &str, change: RuleChange<'_>) -> Result<NewOverrides> {
        plan(&overrides(stored), &[rule(name)], change)
    }

    #[test]
    fn replacing_a_general_override_is_like_the_commands() {
        let stored = [("x:a", false, LOW), ("ab", false, LOW)];
        let disabled = plan_replacement(&overrides(&stored), &rule("a"), Some(spec(true, None, "new")));
        assert_eq!(disabled, planned(&stored, "a", RuleChange::Disable { reason: "new" }).unwrap());

        let stored = [("a", true, None), ("x:a", true, LOW)];
        let enabled = plan_replacement(&overrides(&stored), &rule("a"), None);
        assert_eq!(enabled, planned(&stored, "a", RuleChange::Enable).unwrap());
        assert_eq!(plan_replacement(&overrides(&stored), &rule("x:a"), None), [(rule("x:a"), None)].into());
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
