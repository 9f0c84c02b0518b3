//! Disables, enables or sets the severity of many rules at once.

use std::collections::{BTreeMap, BTreeSet};

use client::{bulk_overrides::Outcome, overrides::RuleChange};
use scheduling::MAX_OVERRIDES;
use serde::{Deserialize, Serialize};
use types::{Name, RuleRef, Severity, check_reason};
use utoipa::ToSchema;

use super::selection::{self, SelectedRule};
use crate::{ApiError, Json, Scope};

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeRules {
    #[schema(min_items = 1, max_items = 2000)]
    rules: Vec<SelectedRule>,
    action: RuleAction,
    /// Required for `set_severity`, and allowed only there.
    severity: Option<Severity>,
    /// Required for `disable` and `set_severity`.
    #[schema(max_length = 500)]
    reason: Option<String>,
}

/// A change to one part of a rule's override. The other part is kept.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RuleAction {
    Disable,
    Enable,
    SetSeverity,
    ResetSeverity,
}

/// The outcomes for the selected rules.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct ChangedRules {
    changed: usize,
    /// Number of rules that already had the setting.
    unchanged: usize,
    failed: Vec<FailedRuleChange>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct FailedRuleChange {
    rule: SelectedRule,
    message: String,
}

/// Override many rules
///
/// Disables or enables the rules, or sets or resets their severity. A rule that cannot be changed is reported, and does
/// not stop the others. If all rules of a name are selected, the override has no namespace, so that it survives a move
/// to another file.
#[utoipa::path(post, path = "/tenants/{tenant}/rules/overrides", operation_id = "change_rules", tag = "rules",
    request_body = ChangeRules,
    responses(
        (status = 200, description = "The outcomes", body = ChangedRules),
        (status = 404, description = "A ruleset does not exist; nothing was changed"),
        (status = 409, description = "The tenant would have too many overrides; nothing was changed"),
    ))]
pub(super) async fn change(scope: Scope, Json(request): Json<ChangeRules>) -> Result<Json<ChangedRules>, ApiError> {
    scope.require("Policy/SetOverrides")?;
    scope.require("Scan/ReadRuleset")?;
    let ChangeRules { rules, action, severity, reason } = request;
    let change = rule_change(action, severity, reason.as_deref().unwrap_or_default())?;
    let mut result = ChangedRules::default();
    let targets = Box::pin(targets(&scope, selection::by_ruleset(rules)?, &mut result)).await?;
    let mut keys: BTreeMap<Name, BTreeSet<RuleRef>> = BTreeMap::new();
    for Target { ruleset, key, .. } in &targets {
        keys.entry(ruleset.clone()).or_default().insert(key.clone());
    }
    let outcomes = scope.cluster().change_many_rules(&keys, change, MAX_OVERRIDES).await?;
    for Target { ruleset, rule, key } in targets {
        match &outcomes[&ruleset][&key] {
            Outcome::Changed => result.changed += 1,
            Outcome::Unchanged => result.unchanged += 1,
            Outcome::Failed { reason } => result.fail(ruleset, rule, reason.clone()),
        }
    }
    Ok(Json(result))
}

fn rule_change(action: RuleAction, severity: Option<Severity>, reason: &str) -> Result<RuleChange<'_>, ApiError> {
    let checked_reason = || check_reason(reason.trim()).map(|()| reason).map_err(ApiError::invalid);
    Ok(match (action, severity) {
        (RuleAction::Disable, None) => RuleChange::Disable { reason: checked_reason()? },
        (RuleAction::Enable, None) => RuleChange::Enable,
        (RuleAction::ResetSeverity, None) => RuleChange::ResetSeverity,
        (RuleAction::SetSeverity, Some(level)) => {
            RuleChange::SetSeverity { severity: level, reason: checked_reason()? }
        }
        (RuleAction::SetSeverity, None) => return Err(ApiError::invalid("the action set_severity needs a severity")),
        (RuleAction::Disable | RuleAction::Enable | RuleAction::ResetSeverity, Some(_)) => {
            return Err(ApiError::invalid("a severity needs the action set_severity"));
        }
    })
}

/// A selected rule, and the key of its override.
struct Target {
    ruleset: Name,
    rule: RuleRef,
    key: RuleRef,
}

/// Looks up the selected rules in their rulesets. Records those that are not found in `result`.
async fn targets(
    scope: &Scope,
    selected: BTreeMap<Name, BTreeSet<RuleRef>>,
    result: &mut ChangedRules,
) -> Result<Vec<Target>, ApiError> {
    let (listed, mut targets) = (scope.cluster().rulesets().await?, Vec::new());
    for (name, rules) in selected {
        let ruleset = selection::find_ruleset(&listed, &name)?;
        let index = scope.state().features.rule_catalog.get(scope, &name, ruleset).await?.cached.rules.index;
        for rule in &rules {
            match index.override_key(rule, &rules) {
                Ok(key) => targets.push(Target { ruleset: name.clone(), rule: rule.clone(), key }),
                Err(error) => result.fail(name.clone(), rule.clone(), error.to_string()),
            }
        }
    }
    Ok(targets)
}

impl ChangedRules {
    fn fail(&mut self, ruleset: Name, RuleRef { rule, namespace }: RuleRef, message: String) {
        self.failed.push(FailedRuleChange { rule: SelectedRule { ruleset, name: rule, namespace }, message });
    }
}
