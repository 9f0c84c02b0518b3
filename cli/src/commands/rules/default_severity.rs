//! `dragnet rules default-severity`: shows or sets the severity of the rules that state none.

use anyhow::Result;
use client::{Cluster, default_severity::SeverityChange};
use serde_json::json;
use types::{Name, Severity};

use crate::{commands::Context, parse, report::notify};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The level applies at once to existing and future findings, in filters, exports and alerts. A rule's own severity and \
its override take precedence. The setting survives pushes and feed updates. Findings that a destination has already \
skipped are not sent afterwards; `dragnet alerts replay` sends them.

Examples:
  dragnet rules default-severity public high
  dragnet rules default-severity public none
  dragnet rules default-severity public")]
pub struct DefaultSeverity {
    /// Name of the ruleset
    ruleset: Name,
    /// The new default severity [default: show the current one]
    #[arg(value_parser = parse::default_severity(), ignore_case = true)]
    level: Option<SeverityChange>,
}

pub(super) async fn run(DefaultSeverity { ruleset, level }: DefaultSeverity, ctx: &mut Context) -> Result<()> {
    let changed = match level.unwrap_or_default() {
        SeverityChange::Set(severity) => ctx.cluster.set_default_severity(&ruleset, severity).await?,
        SeverityChange::Keep => false,
    };
    // This is no error, because the level must be set before the first findings alert.
    if ctx.cluster.ruleset(&ruleset).await?.is_none() {
        notify(format!("warning: there is no ruleset {ruleset} yet"));
    }
    let default = ctx.cluster.policy().await?.default_severity(&ruleset);
    let (severity, managed) = (default.map(|default| default.severity), default.is_some_and(|default| default.managed));
    if ctx.out.is_json() {
        let object =
            json!({ "ruleset": ruleset, "default_severity": severity, "managed": managed, "changed": changed });
        return ctx.out.value(&object);
    }
    let origin = if managed { ", set in the YaraRuleset" } else { "" };
    ctx.out.line(format!("{}{origin}", describe(&ruleset, severity, changed)))?;
    if changed && severity.is_some() {
        notify("note: findings that a destination has already skipped are sent only by `dragnet alerts replay NAME`");
    }
    Ok(())
}

/// Describes what the option of a push will change, if anything. Call this before the push.
pub(super) async fn describe_change(cluster: &Cluster, ruleset: &Name, change: SeverityChange) -> Option<String> {
    let SeverityChange::Set(severity) = change else { return None };
    if read(cluster, ruleset).await == severity { None } else { Some(describe(ruleset, severity, true)) }
}

/// Returns a ruleset's default severity for display. Viewers may not read it, so a failure is not reported.
pub(super) async fn read(cluster: &Cluster, ruleset: &Name) -> Option<Severity> {
    Some(cluster.policy().await.ok()?.default_severity(ruleset)?.severity)
}

fn describe(ruleset: &Name, severity: Option<Severity>, is_new: bool) -> String {
    let now = if is_new { " now" } else { "" };
    match severity {
        Some(severity) => format!("{ruleset}{now} has the default severity {severity}"),
        None => format!("{ruleset}{now} has no default severity"),
    }
}
