//! The commands that change a tenant's [`FindingPolicy`]. Scheduling depends only on its disabled rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{
    FindingPolicy, MAX_OVERRIDE_CHANGES, Name, OverrideSpec, RuleOverride, RuleRef, Suppression, SuppressionId,
    SuppressionTarget, Tenant, Timestamp, check_reason,
};

use crate::{Rejection, triage::check_user};

/// The log format that introduced suppressions and rule overrides.
pub const POLICY_FORMAT: u32 = 12;
/// Maximum number of suppressions per tenant. This crate's tests use a small value, so that random command sequences
/// reach the limit.
pub const MAX_SUPPRESSIONS: usize = if cfg!(test) { 3 } else { 5_000 };
/// Maximum number of rule overrides per tenant. This crate's tests use a small value.
pub const MAX_OVERRIDES: usize = if cfg!(test) { 3 } else { 2_000 };

/// Atomically changes a tenant's suppressions or rule overrides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyCommand {
    pub tenant: Tenant,
    pub user: String,
    pub change: PolicyChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyChange {
    /// Adds a suppression, or replaces the one with the same target. If the tenant is at its limit, the suppression
    /// that expired first makes room.
    Suppress { target: SuppressionTarget, reason: String, expires_at: Option<Timestamp> },
    /// Removes a suppression.
    Unsuppress { id: SuppressionId },
    /// Sets and clears overrides in a ruleset, which need not exist. Clearing a missing override does nothing.
    ///
    /// With `managed`, `set` replaces all managed overrides of the ruleset, and takes over other overrides of the same
    /// rules. Without it, the change is rejected if it names a managed override.
    SetOverrides { ruleset: Name, set: Vec<(RuleRef, OverrideSpec)>, clear: Vec<RuleRef>, managed: bool },
}

impl PolicyCommand {
    /// Checks the form and size of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        check_user(&self.user)?;
        match &self.change {
            PolicyChange::Suppress { target, reason, .. } => target.validate().and_then(|()| check_reason(reason)),
            PolicyChange::Unsuppress { .. } => Ok(()),
            PolicyChange::SetOverrides { set, clear, .. } => check_overrides(set, clear),
        }
    }

    /// Returns whether the command would succeed and leave the tenant's `policy` unchanged.
    pub fn is_redundant(&self, policy: Option<&FindingPolicy>) -> bool {
        let before = policy.cloned().unwrap_or_default();
        let mut after = before.clone();
        self.check().is_ok() && self.apply(&mut after, Timestamp(0)).is_ok() && after == before
    }

    /// Applies a valid command, or changes nothing if it is rejected. An entry that stays the same keeps its user and
    /// time.
    pub(crate) fn apply(&self, policy: &mut FindingPolicy, now: Timestamp) -> Result<(), Rejection> {
        match &self.change {
            PolicyChange::Suppress { target, reason, expires_at } => {
                let (target, reason, user) = (target.clone(), reason.clone(), self.user.clone());
                suppress(policy, Suppression { target, reason, expires_at: *expires_at, user, at: now })
            }
            PolicyChange::Unsuppress { id } => {
                policy.suppressions.remove(id).map(drop).ok_or(Rejection::UnknownSuppression { id: *id })
            }
            PolicyChange::SetOverrides { ruleset, set, clear, managed } => {
                let new = |spec: &OverrideSpec| RuleOverride {
                    spec: spec.clone(),
                    managed: *managed,
                    by: self.user.clone(),
                    at: now,
                };
                let set = set.iter().map(|(rule, spec)| (rule, new(spec))).collect();
                set_overrides(policy, ruleset, set, clear, *managed)
            }
        }
    }

    /// Estimates the encoded size of the command's variable-length fields, in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        /// Upper bound on the encoded field names, numbers, hash and ruleset name of a suppression or an override.
        const FIXED_BYTES: usize = 192;
        let size_of_rule =
            |rule: &RuleRef| FIXED_BYTES + rule.rule.len() + rule.namespace.as_ref().map_or(0, String::len);
        let variable = match &self.change {
            PolicyChange::Suppress { target: SuppressionTarget::Rule { rule, path, .. }, reason, .. } => {
                rule.len() + path.len() + reason.len()
            }
            PolicyChange::Suppress { target: SuppressionTarget::Hash(_), reason, .. } => reason.len(),
            PolicyChange::Unsuppress { .. } => 0,
            PolicyChange::SetOverrides { set, clear, .. } => {
                let set = set.iter().map(|(rule, spec)| size_of_rule(rule) + spec.reason.len());
                set.chain(clear.iter().map(size_of_rule)).sum()
            }
        };
        FIXED_BYTES + self.user.len() + variable
    }
}

fn check_overrides(set: &[(RuleRef, OverrideSpec)], clear: &[RuleRef]) -> Result<(), String> {
    if set.len().max(clear.len()) > MAX_OVERRIDE_CHANGES {
        return Err(format!("a request can set at most {MAX_OVERRIDE_CHANGES} overrides, and clear as many"));
    }
    set.iter().try_for_each(|(_, spec)| spec.validate())?;
    let rules = || set.iter().map(|(rule, _)| rule).chain(clear);
    rules().try_for_each(RuleRef::validate)?;
    // Exact repetitions are harmless.
    let is_contradicted = |(rule, spec): &&(RuleRef, OverrideSpec)| {
        clear.contains(rule) || set.iter().any(|(other, other_spec)| other == rule && other_spec != spec)
    };
    match set.iter().find(is_contradicted) {
        Some((rule, _)) => Err(format!("rule {:?} has conflicting overrides; name it only once", rule.to_string())),
        None => Ok(()),
    }
}

fn suppress(policy: &mut FindingPolicy, new: Suppression) -> Result<(), Rejection> {
    let (id, suppressions) = (new.target.id(), &mut policy.suppressions);
    match suppressions.get(&id) {
        Some(old) if (&old.target, &old.reason, old.expires_at) == (&new.target, &new.reason, new.expires_at) => {
            return Ok(());
        }
        None if suppressions.len() >= MAX_SUPPRESSIONS => {
            let expired = suppressions.iter().filter(|(_, it)| it.is_expired(new.at));
            let oldest = expired.map(|(id, it)| (it.expires_at, *id)).min();
            suppressions.remove(&oldest.ok_or(Rejection::TooManySuppressions)?.1);
        }
        Some(_) | None => {}
    }
    suppressions.insert(id, new);
    Ok(())
}

fn set_overrides(
    policy: &mut FindingPolicy,
    ruleset: &Name,
    set: Vec<(&RuleRef, RuleOverride)>,
    clear: &[RuleRef],
    managed: bool,
) -> Result<(), Rejection> {
    let empty = BTreeMap::new();
    let old = policy.overrides.get(ruleset).unwrap_or(&empty);
    let is_locked = |rule: &&RuleRef| !managed && old.get(*rule).is_some_and(|it| it.managed);
    if let Some(rule) = set.iter().map(|(rule, _)| *rule).chain(clear).find(is_locked) {
        return Err(Rejection::OverrideManaged { rule: rule.to_string() });
    }
    let mut new = old.clone();
    new.retain(|rule, it| !((managed && it.managed) || clear.contains(rule)));
    for (rule, entry) in set {
        let unchanged = old.get(rule).filter(|it| it.spec == entry.spec && it.managed == managed);
        new.insert(rule.clone(), unchanged.cloned().unwrap_or(entry));
    }
    if count_overrides(policy) - old.len() + new.len() > MAX_OVERRIDES {
        return Err(Rejection::TooManyOverrides);
    }
    if new.is_empty() {
        policy.overrides.remove(ruleset);
    } else {
        policy.overrides.insert(ruleset.clone(), new);
    }
    Ok(())
}

fn count_overrides(policy: &FindingPolicy) -> usize {
    policy.overrides.values().map(BTreeMap::len).sum()
}

/// Validates a policy from another cell.
pub(crate) fn check_imported(policy: &FindingPolicy) -> Result<(), String> {
    if policy.is_empty()
        || policy.suppressions.len() > MAX_SUPPRESSIONS
        || count_overrides(policy) > MAX_OVERRIDES
        || policy.overrides.values().any(BTreeMap::is_empty)
    {
        return Err("the number of suppressions or overrides is out of range".to_owned());
    }
    for (id, suppression) in &policy.suppressions {
        suppression.target.validate()?;
        check_reason(&suppression.reason)?;
        if suppression.target.id() != *id {
            return Err(format!("suppression {id} has the target of another ID"));
        }
    }
    policy.overrides.values().flatten().try_for_each(|(rule, it)| rule.validate().and_then(|()| it.spec.validate()))
}

/// Estimates the encoded size of a policy in bytes.
pub(crate) fn estimated_size(policy: &FindingPolicy) -> usize {
    (policy.suppressions.len() + count_overrides(policy)) * 256
}
