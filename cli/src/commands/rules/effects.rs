//! `dragnet rules show --version` and `rules acknowledge`: show what versions gained and ended, and acknowledge losses.

use anyhow::{Context as _, Result};
use client::{
    Cluster,
    effects::{EndedFinding, MAX_LISTED, RuleChanges, VersionEffects},
    text::error_chain,
};
use serde_json::json;
use types::{MEMBER_SEPARATOR, Name};

use super::Context;
use crate::{
    render::{Align, Out, Table, count, one_line, plural, utc},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A version that ends open findings of rules that still exist is listed by `dragnet status` and on the overview, until \
its losses are acknowledged or a later version brings the findings back. Needs the analyst role.

Examples:
  dragnet rules show team --version 4      list the findings first
  dragnet rules acknowledge team 4")]
pub struct Acknowledge {
    /// Name of the ruleset
    name: Name,
    /// The version that lost findings [default: all such versions]
    version: Option<u32>,
}

/// Returns the effects of a ruleset's versions, newest first. A failure is only reported, because the versions can be
/// listed without them.
pub(super) async fn read(cluster: &Cluster, name: &Name) -> Vec<VersionEffects> {
    match cluster.version_effects(name).await {
        Ok(effects) => effects.unwrap_or_default(),
        Err(error) => {
            notify(format!("warning: failed to read what the versions changed: {}", one_line(&error_chain(&error))));
            Vec::new()
        }
    }
}

async fn require(cluster: &Cluster, name: &Name) -> Result<Vec<VersionEffects>> {
    let effects = cluster.version_effects(name).await?;
    effects.context("the cluster runs an older release, which does not record what versions change; upgrade it first")
}

/// Describes each version on a line, oldest first, and points out those that need a review.
pub(super) fn lines(effects: &[VersionEffects]) -> Vec<String> {
    let mut lines = Vec::new();
    for version in effects.iter().rev().filter(|version| version.is_recorded()) {
        lines.push(format!("version {}: {}", version.version, version.summary()));
        if version.needs_review {
            let VersionEffects { ruleset, version, .. } = version;
            lines.push(format!("  needs review: dragnet rules show {ruleset} --version {version}"));
        }
    }
    lines
}

/// Prints one version's effects and the open findings that it ended.
pub(super) async fn show(name: &Name, version: u32, ctx: &mut Context) -> Result<()> {
    let effects = require(&ctx.cluster, name).await?.into_iter().find(|effects| effects.version == version);
    let effects =
        effects.ok_or_else(|| authoring::rollback::Error::NoSuchVersion { ruleset: name.clone(), version })?;
    let (mut findings, mut offset) = (Vec::new(), (effects.ended_open > 0).then_some(0));
    while let Some(start) = offset {
        let page = ctx.cluster.ended_findings(name, version, start, MAX_LISTED).await?;
        findings.extend(page.findings);
        offset = page.next_offset;
    }
    if ctx.out.is_json() {
        let mut object = json!(effects);
        object["ended_findings"] = json!(findings);
        return ctx.out.value(&object);
    }

    ctx.out.line(format!("{name} version {version}: {}", effects.summary()))?;
    effects.rules.iter().flat_map(name_lines).try_for_each(|line| ctx.out.line(line))?;
    print_findings(&findings, effects.ended_open, &mut ctx.out)?;
    if let Some(acknowledged) = &effects.acknowledged {
        ctx.out.line(one_line(&format!("acknowledged by {} at {}", acknowledged.user, utc(acknowledged.at_ms))))?;
    }
    if effects.needs_review {
        ctx.out.line(format!("to accept the loss: dragnet rules acknowledge {name} {version}"))?;
        ctx.out.line(format!("to undo it: dragnet rules rollback {name} {}", version.saturating_sub(1)))?;
    }
    Ok(())
}

/// Names the added, changed and removed rules, as far as they are recorded.
fn name_lines(rules: &RuleChanges) -> Vec<String> {
    let mut lines = Vec::new();
    for (label, total, names) in [
        ("added", rules.added, &rules.added_names),
        ("changed", rules.changed, &rules.changed_names),
        ("removed", rules.removed, &rules.removed_names),
    ] {
        let omitted = u64::from(total).saturating_sub(names.len() as u64);
        let more = if omitted > 0 { format!(" and {} more", count(omitted)) } else { String::new() };
        if !names.is_empty() {
            lines.push(one_line(&format!("{label:<8} {}{more}", names.join(", "))));
        }
    }
    lines
}

fn print_findings(findings: &[EndedFinding], total: u64, out: &mut Out) -> Result<()> {
    if total == 0 {
        return Ok(());
    }
    let mut table =
        Table::new(&["finding", "outcome", "severity", "rule", "corpus", "file"].map(|it| (it, Align::Left)));
    for finding in findings {
        let EndedFinding { id, rule, severity, corpus, path, member, .. } = finding.clone();
        let file = member.iter().fold(path, |path, member| format!("{path}{MEMBER_SEPARATOR}{member}"));
        table.row([id, outcome(finding), severity.unwrap_or_else(|| "-".to_owned()), rule, corpus, file]);
    }
    out.line(format!("\n{table}"))?;
    if (findings.len() as u64) < total {
        let (listed, total) = (count(findings.len() as u64), plural(total, "open finding"));
        out.line(format!("listed {listed} of {total}; a version lists at most {}", count(MAX_LISTED.into())))?;
    }
    out.line("")
}

fn outcome(finding: &EndedFinding) -> String {
    let outcome = match finding {
        EndedFinding { is_restored: true, .. } => return "restored".to_owned(),
        EndedFinding { is_lost: true, .. } => "lost",
        EndedFinding { is_lost: false, .. } => "rule removed",
    };
    if finding.is_started { format!("{outcome}, kept in the inbox") } else { outcome.to_owned() }
}

pub(super) async fn acknowledge(args: Acknowledge, ctx: &mut Context) -> Result<()> {
    let Acknowledge { name, version } = args;
    let mut selected = require(&ctx.cluster, &name).await?;
    selected.retain(|effects| version.is_none_or(|version| effects.version == version));
    if let Some(version) = version.filter(|_| selected.is_empty()) {
        return Err(authoring::rollback::Error::NoSuchVersion { ruleset: name, version }.into());
    }
    selected.retain(|effects| effects.needs_review);
    if selected.is_empty() && !ctx.out.is_json() {
        let subject = version.map_or_else(|| name.to_string(), |version| format!("{name} version {version}"));
        return ctx.out.line(format!("{subject} has no losses to acknowledge; nothing changed"));
    }
    for seen in selected.iter().rev() {
        let effects = ctx.cluster.acknowledge_losses(&name, seen.version, Some(seen.lost)).await?;
        if ctx.out.is_json() {
            ctx.out.object(&effects)?;
        } else {
            let findings = plural(seen.lost, "open finding");
            ctx.out.line(format!("acknowledged that {name} version {} lost {findings}", seen.version))?;
        }
    }
    Ok(())
}
