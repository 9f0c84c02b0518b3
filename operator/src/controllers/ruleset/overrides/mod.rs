//! Reconciles `spec.overrides` and `spec.defaultSeverity` of a YaraRuleset, and leaves alone what users set besides.
//!
//! Changes to the rules and the feed wait until both are in effect. Otherwise, a disabled rule could send alerts, which
//! cannot be taken back, and a rule without a severity could fail to.

#[cfg(test)]
mod tests;

use crd::{
    ConditionType::{Complete, Degraded, Ready},
    YaraRuleset, reason,
};
use specs::ruleset::rule_override;
use tonic::Code;
use types::Severity;

use super::plan::Intent;
use crate::{
    controllers::outbound::Problem,
    runtime::{Context, conditions::ConditionUpdate},
    tenant_watch::{self, Target, TenantClient},
};

/// A failure to apply `spec.overrides` or `spec.defaultSeverity`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unapplied {
    pub(crate) problem: Problem,
    /// Whether changes to the rules and the feed must wait. They need not if the spec lacks the field.
    pub(super) holds_rules: bool,
}

/// Makes the ruleset's managed overrides and default severity in the cluster equal to those in the spec.
pub(crate) async fn sync(
    ruleset: &YaraRuleset,
    name: &str,
    client: &TenantClient,
    ctx: &Context,
) -> Result<(), Unapplied> {
    let overrides = Box::pin(sync_overrides(ruleset, name, client, ctx)).await;
    let severity = Box::pin(sync_severity(ruleset, name, client, ctx)).await;
    match severity {
        Err(unapplied) if unapplied.holds_rules => Err(unapplied),
        severity => overrides.and(severity),
    }
}

async fn sync_severity(
    ruleset: &YaraRuleset,
    name: &str,
    client: &TenantClient,
    ctx: &Context,
) -> Result<(), Unapplied> {
    let wanted = ruleset.spec.default_severity.map(Severity::from);
    let result = client.set_managed_severity(name, wanted).await;
    if result.map_err(|error| Unapplied::of_severity(&error, &client.key().target, wanted.is_some()))? {
        let note = format!("the default severity is now {}", wanted.map_or("none", Severity::as_str));
        ctx.event(ruleset, "DefaultSeverityChanged", note).await;
    }
    Ok(())
}

async fn sync_overrides(
    ruleset: &YaraRuleset,
    name: &str,
    client: &TenantClient,
    ctx: &Context,
) -> Result<(), Unapplied> {
    let wanted = &ruleset.spec.overrides;
    let result = client.set_managed_overrides(name, wanted.iter().map(rule_override).collect()).await;
    if result.map_err(|error| Unapplied::new(&error, &client.key().target, !wanted.is_empty()))? {
        ctx.event(ruleset, "OverridesChanged", format!("overrides of the spec in effect: {}", wanted.len())).await;
    }
    Ok(())
}

impl Unapplied {
    fn new(error: &tenant_watch::Error, target: &Target, has_overrides: bool) -> Self {
        let cause = if error.has_code(Code::Unimplemented) {
            let message = format!("{target} is too old to support overrides; upgrade it, or remove spec.overrides");
            Problem::new(reason::ORCHESTRATOR_TOO_OLD, message)
        } else {
            Problem::of_call(error, target, "overrides")
        };
        let effect = match has_overrides {
            true => "spec.overrides is not in effect, and changes to the rules wait for it",
            false => "any overrides that were removed from spec.overrides may still be in effect",
        };
        Self { problem: Problem::new(cause.reason, format!("{effect}: {}", cause.message)), holds_rules: has_overrides }
    }

    fn of_severity(error: &tenant_watch::Error, target: &Target, is_set: bool) -> Self {
        let cause = if error.has_code(Code::Unimplemented) {
            Problem::new(reason::ORCHESTRATOR_TOO_OLD, format!("{target} is too old; upgrade it, or remove the field"))
        } else {
            Problem::of_call(error, target, "default severities")
        };
        let effect = match is_set {
            true => "spec.defaultSeverity is not in effect, and changes to the rules wait for it",
            false => "an earlier spec.defaultSeverity may still be in effect",
        };
        Self { problem: Problem::new(cause.reason, format!("{effect}: {}", cause.message)), holds_rules: is_set }
    }

    /// Reports the failure in the conditions. A paused or expired ruleset stays ready.
    pub(super) fn amend(&self, intent: Intent, updates: &mut Vec<ConditionUpdate>) {
        let mut set = |condition, status| {
            updates.retain(|old| old.condition != condition);
            updates.push(self.problem.condition(condition, status));
        };
        set(Degraded, true);
        if self.holds_rules && intent == Intent::Hunt {
            set(Ready, false);
            set(Complete, false);
        }
    }
}
