//! `dragnet rules retire`: ends a ruleset's hunts, and counts or closes its open findings.

use anyhow::{Context as _, Result, ensure};
use authoring::retire::{Closing, OpenFindings, count_open};
use client::{Cluster, text::error_chain};
use protocol::v1;
use serde_json::json;
use types::{Name, Tenant};

use super::Context;
use crate::{
    commands::triage,
    render::{count, one_line, plural},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The ruleset's findings stay in the inbox, and the command counts them. --close-findings resolves the untouched ones, \
and prints the command that undoes that. Findings that are in progress, or have an assignee or a note, stay open. \
Pushing or resuming the ruleset reopens the findings that were closed this way.

With --close-findings, the command exits with 1 if findings cannot be read, or if scans are still running after 10 s. \
It is safe to repeat.

Examples:
  dragnet rules retire webshells
  dragnet rules retire my-rules --close-findings")]
pub struct Retire {
    /// Name of the ruleset
    name: Name,
    /// Also resolve the ruleset's untouched findings. The ruleset may be retired already
    #[arg(long)]
    close_findings: bool,
}

pub(super) async fn run(Retire { name, close_findings }: Retire, ctx: &mut Context) -> Result<()> {
    ctx.cluster.set_ruleset_state(&name, v1::RulesetState::Retired).await?;
    if !ctx.out.is_json() {
        ctx.out.line(format!("{name} is now retired"))?;
        ctx.out.flush()?;
    }
    let (closing, open) = if close_findings {
        let closing = close(&name, &ctx.cluster).await;
        let closing = closing.with_context(|| format!("{name} is retired, but closing its findings failed"))?;
        let remaining = closing.remaining.clone();
        (Some(closing), Some(remaining))
    } else {
        (None, count_or_warn(&name, &ctx.cluster).await)
    };
    if ctx.out.is_json() {
        let closed = closing.as_ref().map_or(0, |closing| closing.ids.len());
        ctx.out.value(&json!({ "name": name, "state": "retired", "closed": closed, "open": open }))?;
    } else if let Some(open) = &open {
        if let Some(closing) = &closing {
            ctx.out.line(describe_closed(closing))?;
        }
        ctx.out.line(describe_open(open))?;
        if let Some(step) = next_step(&name, ctx.cluster.tenant(), open) {
            ctx.out.line(step)?;
        }
    }
    ctx.out.flush()?;
    let warnings = open.map(|open| open.warnings).unwrap_or_default();
    ensure!(!close_findings || warnings.is_empty(), "some findings may not be closed: {}", warnings.join("; "));
    for warning in warnings {
        notify(format!("warning: {warning}"));
    }
    Ok(())
}

async fn close(name: &Name, cluster: &Cluster) -> Result<Closing> {
    let closing = Box::pin(Closing::plan(cluster, name)).await?;
    if !closing.ids.is_empty() {
        triage::change(&closing.ids, closing.update(), cluster).await?;
    }
    Ok(closing)
}

/// Counts the open findings. A failure is only a warning, because the ruleset has been retired.
async fn count_or_warn(name: &Name, cluster: &Cluster) -> Option<OpenFindings> {
    match Box::pin(count_open(cluster, name)).await {
        Ok(open) => Some(open),
        Err(error) => {
            notify(format!("warning: failed to count the findings that stay open: {}", one_line(&error_chain(&error))));
            notify(format!("note: {}", close_hint(name, cluster.tenant())));
            None
        }
    }
}

/// Suggests a command for the findings that stay open, if there are any.
fn next_step(name: &Name, tenant: &Tenant, open: &OpenFindings) -> Option<String> {
    if open.untouched > 0 || !open.warnings.is_empty() {
        Some(close_hint(name, tenant))
    } else if open.started > 0 {
        Some(format!("to list its open findings: dragnet findings --open --ruleset {name}{}", tenant_option(tenant)))
    } else {
        None
    }
}

fn close_hint(name: &Name, tenant: &Tenant) -> String {
    format!("to close its untouched findings: {}", close_command(name, tenant))
}

/// Returns the command that retires a ruleset and closes its untouched findings.
pub(in crate::commands) fn close_command(name: &Name, tenant: &Tenant) -> String {
    format!("dragnet rules retire {name} --close-findings{}", tenant_option(tenant))
}

/// Returns the option, with a leading space, that makes a suggested command use `tenant`. Empty if none is needed.
pub(super) fn tenant_option(tenant: &Tenant) -> String {
    let is_implied = *tenant == Tenant::default() && std::env::var_os("DRAGNET_TENANT").is_none();
    if is_implied { String::new() } else { format!(" --tenant {tenant}") }
}

fn describe_closed(closing: &Closing) -> String {
    let closed = format!("closed {}", plural(closing.ids.len() as u64, "untouched finding"));
    match closing.suppressed {
        0 => closed,
        suppressed => format!("{closed}, including {} suppressed", count(suppressed)),
    }
}

fn describe_open(open: &OpenFindings) -> String {
    const STARTED: &str = "in progress, assigned or with a note";
    let total = open.untouched + open.started;
    let is_exact = open.warnings.is_empty();
    if total == 0 {
        return if is_exact { "no findings stay open" } else { "some findings may stay open" }.to_owned();
    }
    let bound = if is_exact { "" } else { "at least " };
    let verb = if total == 1 { "stays" } else { "stay" };
    let stay = format!("{bound}{} {verb} open", plural(total, "finding"));
    match (open.untouched, open.started) {
        (_, 0) => stay,
        (0, _) => format!("{stay}: {STARTED}"),
        (untouched, started) => format!("{stay}: {} untouched, and {} {STARTED}", count(untouched), count(started)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_count_is_a_lower_bound() {
        let describe = |untouched| {
            let warnings = vec!["counting stopped".to_owned()];
            describe_open(&OpenFindings { untouched, warnings, ..OpenFindings::default() })
        };
        assert_eq!(describe(0), "some findings may stay open");
        assert_eq!(describe(1), "at least 1 finding stays open");
        assert_eq!(describe(12_000), "at least 12,000 findings stay open");
    }
}
