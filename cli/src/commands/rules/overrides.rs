//! `dragnet rules disable`, `enable`, `severity` and `overrides`: changes a rule's effect without editing its source.

use anyhow::Result;
use client::{Cluster, ErrorKind, findings::RuleCatalog, overrides::RuleChange, text::error_chain};
use serde_json::{Value, json};
use types::{Name, OverrideSpec, RuleOverride, RuleRef, Severity};

use crate::{
    commands::Context,
    parse,
    render::{Align, Table, one_line, utc},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A disabled rule runs only if an enabled rule depends on it, and reports nothing. Its existing findings are kept and \
suppressed. The override survives pushes and feed updates. Local scans and `dragnet rules test` ignore it.

Examples:
  dragnet rules disable public SUSP_Base64 --reason 'matches our installers'
  dragnet rules disable public php/shells:eval_post --reason 'noisy'      only the rule in php/shells.yar")]
pub struct Disable {
    /// Name of the ruleset
    ruleset: Name,
    /// Rule names. NAMESPACE:RULE selects the rule in one source file only
    #[arg(value_name = "RULE", required = true, value_parser = parse::rule)]
    rules: Vec<RuleRef>,
    /// The reason, which is shown with each finding and recorded in the audit log
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Scans all files with the rule, and alerts on its new findings. Keeps a severity override. Alerts that were held back \
are not sent afterwards; `dragnet alerts replay` sends them.

Example:
  dragnet rules enable public SUSP_Base64")]
pub struct Enable {
    /// Name of the ruleset
    ruleset: Name,
    /// Rule names. NAMESPACE:RULE selects the rule in one source file only
    #[arg(value_name = "RULE", required = true, value_parser = parse::rule)]
    rules: Vec<RuleRef>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The level applies at once to existing and future findings, in filters, exports and alerts. The override survives \
pushes and feed updates.

Examples:
  dragnet rules severity public SUSP_Base64 low --reason 'rarely malicious here'
  dragnet rules severity public SUSP_Base64 --reset")]
pub struct SetSeverity {
    /// Name of the ruleset
    ruleset: Name,
    /// The rule's name. NAMESPACE:RULE selects the rule in one source file only
    #[arg(value_parser = parse::rule)]
    rule: RuleRef,
    /// The level that replaces the rule's own
    #[arg(value_parser = parse::severity(), ignore_case = true, required_unless_present = "reset")]
    level: Option<Severity>,
    /// The reason, which is recorded in the audit log
    #[arg(long, value_name = "TEXT", required_unless_present = "reset")]
    reason: Option<String>,
    /// Use the rule's own severity again
    #[arg(long, conflicts_with_all = ["level", "reason"])]
    reset: bool,
}

pub(super) async fn disable(args: Disable, ctx: &mut Context) -> Result<()> {
    Box::pin(change(&args.ruleset, &args.rules, RuleChange::Disable { reason: &args.reason }, ctx)).await
}

pub(super) async fn enable(args: Enable, ctx: &mut Context) -> Result<()> {
    Box::pin(change(&args.ruleset, &args.rules, RuleChange::Enable, ctx)).await
}

pub(super) async fn set_severity(args: SetSeverity, ctx: &mut Context) -> Result<()> {
    let wanted = match args.level.filter(|_| !args.reset) {
        Some(severity) => RuleChange::SetSeverity { severity, reason: args.reason.as_deref().unwrap_or_default() },
        None => RuleChange::ResetSeverity,
    };
    Box::pin(change(&args.ruleset, std::slice::from_ref(&args.rule), wanted, ctx)).await
}

async fn change(ruleset: &Name, rules: &[RuleRef], change: RuleChange<'_>, ctx: &mut Context) -> Result<()> {
    let changed = ctx.cluster.change_rules(ruleset, rules, change).await?;
    // Removing the override of a rule that no longer exists is no mistake.
    if !changed || matches!(change, RuleChange::Disable { .. } | RuleChange::SetSeverity { .. }) {
        warn_unknown(&ctx.cluster, ruleset, rules).await;
    }
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "ruleset": ruleset, "rules": rules, "changed": changed }));
    }
    let rules = format!("{} in {ruleset}", join(rules));
    ctx.out.line(match change {
        _ if !changed => format!("nothing changed for {rules}"),
        RuleChange::Disable { .. } => describe_disabled(&rules),
        RuleChange::Enable => format!("enabled {rules}"),
        RuleChange::SetSeverity { severity, .. } => format!("set the severity of {rules} to {severity}"),
        RuleChange::ResetSeverity => format!("reset the severity of {rules}"),
    })
}

pub(in crate::commands) fn describe_disabled(rules: &str) -> String {
    format!("disabled {rules}; a disabled rule no longer runs, and its findings are suppressed")
}

/// Lists rules on one line.
pub(in crate::commands) fn join(rules: &[RuleRef]) -> String {
    one_line(&rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

/// Warns about rules that the current version lacks. They are no error, because a later version may add them.
async fn warn_unknown(cluster: &Cluster, ruleset: &Name, rules: &[RuleRef]) {
    match RuleCatalog::read(cluster, ruleset, None).await {
        Ok(catalog) => {
            for rule in rules.iter().filter(|rule| !catalog.contains(rule)) {
                notify(one_line(&format!(
                    "warning: {ruleset} has no rule {rule}; `dragnet rules find` searches by name"
                )));
            }
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            notify(format!("warning: there is no ruleset {ruleset} yet"))
        }
        Err(error) => notify(one_line(&format!("warning: failed to check the rule names: {}", error_chain(&error)))),
    }
}

pub(super) async fn list(only: Option<&Name>, ctx: &mut Context) -> Result<()> {
    let policy = ctx.cluster.policy().await?;
    let rulesets = policy.overrides().iter().filter(|(name, _)| only.is_none_or(|only| only == *name));
    let rows: Vec<_> =
        rulesets.flat_map(|(name, rules)| rules.iter().map(move |(rule, it)| (name, rule, it))).collect();
    if ctx.out.is_json() {
        return rows.into_iter().try_for_each(|(ruleset, rule, it)| ctx.out.value(&to_json(ruleset, rule, it)));
    }
    if rows.is_empty() {
        return ctx.out.line("no overrides; see `dragnet rules disable` and `dragnet rules severity`");
    }
    let mut table =
        Table::new(&["ruleset", "rule", "override", "user", "changed", "reason"].map(|title| (title, Align::Left)));
    for (ruleset, rule, it) in rows {
        let reason = it.spec.reason.clone();
        table.row([ruleset.to_string(), rule.to_string(), describe(it), it.by.clone(), utc(it.at.0), reason]);
    }
    ctx.out.line(table)
}

/// Describes the effect of an override, as in `disabled, severity low`.
pub(super) fn describe(stored: &RuleOverride) -> String {
    let effects = [
        stored.spec.disabled.then(|| "disabled".to_owned()),
        stored.spec.severity.map(|level| format!("severity {level}")),
        stored.managed.then(|| "set in the YaraRuleset".to_owned()),
    ];
    effects.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

pub(super) fn to_json(ruleset: &Name, rule: &RuleRef, stored: &RuleOverride) -> Value {
    let RuleOverride { spec: OverrideSpec { disabled, severity, reason }, managed, by, at } = stored;
    json!({
        "ruleset": ruleset,
        "rule": rule.rule,
        "namespace": rule.namespace,
        "disabled": disabled,
        "severity": severity,
        "reason": reason,
        "managed": managed,
        "by": by,
        "at_ms": at.0,
    })
}
