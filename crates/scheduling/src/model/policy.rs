//! Suppressions and rule overrides in the reference model. Limits and the checks of a command's form are shared with
//! the core implementation.

use std::sync::Arc;

use types::{DefaultSeverity, FindingPolicy, RuleOverride, RulesetKey, Suppression};

use super::{Model, commands::malformed};
use crate::{Event, MAX_DEFAULT_SEVERITIES, MAX_OVERRIDES, MAX_SUPPRESSIONS, PolicyChange, PolicyCommand, Rejection};

impl Model {
    pub(super) fn apply_policy(&mut self, command: PolicyCommand) -> Result<Vec<Event>, Rejection> {
        command.check().map_err(|what| malformed(&what))?;
        let (PolicyCommand { tenant, user, change }, at) = (command, self.now);
        let mut policy = self.policies.get(&tenant).map(|it| FindingPolicy::clone(it)).unwrap_or_default();
        let mut overridden = None;
        match change {
            PolicyChange::Suppress { target, reason, expires_at } => {
                suppress(&mut policy, Suppression { target, reason, expires_at, user, at })?;
            }
            PolicyChange::Unsuppress { id } => {
                policy.suppressions.remove(&id).ok_or(Rejection::UnknownSuppression { id })?;
            }
            PolicyChange::SetDefaultSeverity { ruleset, severity, managed } => {
                let rows = &mut policy.default_severities;
                let old = rows.remove(&ruleset);
                let mut new = severity.map(|severity| DefaultSeverity { severity, managed });
                if let Some(old) = old.filter(|old| old.managed != managed) {
                    if old.managed && severity != Some(old.severity) {
                        return Err(Rejection::DefaultSeverityManaged);
                    }
                    if old.managed || severity.is_none() {
                        new = Some(old);
                    }
                }
                rows.extend(new.map(|new| (ruleset, new)));
                if rows.len() > MAX_DEFAULT_SEVERITIES {
                    return Err(Rejection::TooManyDefaultSeverities);
                }
            }
            PolicyChange::SetOverrides { ruleset, set, clear, managed } => {
                overridden = Some(RulesetKey { tenant: tenant.clone(), name: ruleset.clone() });
                let old = policy.overrides.remove(&ruleset).unwrap_or_default();
                let rows = policy.overrides.entry(ruleset).or_default();
                let kept = old.iter().filter(|(_, row)| !managed || !row.managed);
                rows.extend(kept.map(|(rule, row)| (rule.clone(), row.clone())));
                let set = set.into_iter().map(|(rule, spec)| (rule, Some(spec)));
                for (rule, spec) in set.chain(clear.into_iter().map(|rule| (rule, None))) {
                    match (old.get(&rule), spec) {
                        (Some(row), _) if row.managed && !managed => {
                            return Err(Rejection::OverrideManaged { rule: rule.to_string() });
                        }
                        (_, None) => rows.remove(&rule),
                        (Some(row), Some(spec)) if (&row.spec, row.managed) == (&spec, managed) => {
                            rows.insert(rule, row.clone())
                        }
                        (_, Some(spec)) => rows.insert(rule, RuleOverride { spec, managed, by: user.clone(), at }),
                    };
                }
            }
        }
        if policy.overrides.values().flatten().count() > MAX_OVERRIDES {
            return Err(Rejection::TooManyOverrides);
        }
        policy.overrides.retain(|_, rows| !rows.is_empty());
        self.policies.insert(tenant, Arc::new(policy));
        self.policies.retain(|_, policy| !policy.is_empty());
        overridden.map_or(Ok(Vec::new()), |key| self.skip_disabled_rules(key))
    }
}

fn suppress(policy: &mut FindingPolicy, new: Suppression) -> Result<(), Rejection> {
    let (id, rows) = (new.target.id(), &mut policy.suppressions);
    let old = rows.remove(&id);
    if rows.len() == MAX_SUPPRESSIONS {
        let first = rows.values().filter_map(|row| row.expires_at).min().filter(|expiry| *expiry <= new.at);
        let first = first.ok_or(Rejection::TooManySuppressions)?;
        let evicted = rows.iter().find(|(_, row)| row.expires_at == Some(first)).map(|(id, _)| *id);
        rows.retain(|id, _| Some(*id) != evicted);
    }
    let is_same = |old: &Suppression| Suppression { user: old.user.clone(), at: old.at, ..new.clone() } == *old;
    let old = old.filter(is_same);
    rows.insert(id, old.unwrap_or(new));
    Ok(())
}
