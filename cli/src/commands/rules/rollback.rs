//! `dragnet rules rollback`: stores the sources of an earlier version as a new version.

use anyhow::{Context as _, Result, bail};
use authoring::{
    comparison::compare,
    push::encode,
    rollback::{current_digest, current_version, earlier_version},
};
use client::{
    Cluster,
    names::has_name,
    rules::{Existing, NewVersion},
};
use protocol::v1;
use rules::ChangeKind;
use serde_json::json;
use types::{Name, RulesetArtifact};

use super::{
    Context, Priority,
    changes::{Report, read_replaced, read_version},
    describe_engine_change,
    preview::{Change, Decision, Mode},
    reads, show, state,
};
use crate::{confirm::is_interactive, render::Out, report::notify};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Adds a version with the earlier version's sources, variables, engine and conventions. The ruleset keeps its corpora, priority and \
overrides, and becomes active. The command fails if other rules are pushed while it runs.

It first shows the same preview as a push. In a terminal, it then asks unless the change is harmless, and your answer \
acknowledges the losses. Lost findings return with their triage, and without alerts.

Examples:
  dragnet rules rollback team              restore the previous sources; a second rollback undoes the first
  dragnet rules rollback team 3 --dry-run")]
pub struct Rollback {
    /// Name of the ruleset
    name: Name,
    /// The version to restore [default: the newest version whose sources differ from the current ones]
    version: Option<u32>,
    /// Show the preview, and store nothing
    #[arg(long)]
    dry_run: bool,
    /// Skip the preview
    #[arg(long)]
    no_test: bool,
    /// Whether the restored rules alert on existing files that had no finding before. Later files always alert
    /// [default: alert]
    #[arg(long, value_parser = crate::parse::existing())]
    existing: Option<Existing>,
    /// Change the scheduling priority [default: the ruleset's priority]
    #[arg(long, value_enum)]
    priority: Option<Priority>,
    /// Roll back although a feed or a YaraRuleset manages the rules, and will replace them
    #[arg(long)]
    force: bool,
    /// Do not ask. Lost findings then need attention until they are acknowledged
    #[arg(long, short)]
    yes: bool,
}

/// A rollback that has not been applied yet.
struct Plan {
    /// The current version's number.
    base: u32,
    /// The number and content of the version to restore.
    restored: u32,
    artifact: RulesetArtifact,
    /// `None` if the current version is unreadable.
    report: Option<Report>,
    decision: Decision,
}

pub(super) async fn run(args: Rollback, ctx: &mut Context) -> Result<()> {
    let Rollback { name, version, dry_run, no_test, existing, priority, force, yes } = args;
    let ruleset = find_own(&ctx.cluster, &name).await?;
    if let Some(manager) = describe_manager(&ctx.cluster, &name, &ruleset).await? {
        if !force && !dry_run {
            bail!("{manager}\nTo roll back anyway, add --force.");
        }
        notify(format!("warning: {manager}"));
    }
    let restored = earlier_version(&name, &ruleset, version)?;
    let (_, artifact) = read_version(&ctx.cluster, &name, Some(restored)).await?;
    let decision = Decision { existing, ..Decision::default() };
    let mut plan = Plan { base: current_version(&ruleset), restored, artifact, report: None, decision };

    let is_needed = current_digest(&ruleset) != Some(plan.artifact.digest());
    // A failure is only reported, because a rollback must also work in a damaged cluster.
    if is_needed && let Some(current) = read_replaced(&ctx.cluster, &name).await {
        plan.report = Some(Box::pin(Report::new(&ctx.cluster, &name, Some(&current), &plan.artifact)).await);
    }
    if !ctx.out.is_json() {
        if !is_needed {
            return ctx.out.line(format!("{name} already has the sources of version {restored}; nothing changed"));
        }
        plan.print(&name, &ruleset, &mut ctx.out)?;
    }

    if is_needed {
        let mode = if !yes && !dry_run && is_interactive(&ctx.out) { Mode::Ask } else { Mode::Show };
        let change = plan.change(&name);
        plan.decision = if no_test {
            change.review_without_preview(mode, &mut ctx.out)?
        } else {
            let preview = compare(&ctx.cluster, &name, encode(&plan.artifact), None);
            change.review(mode, Box::pin(preview), &mut ctx.out).await?
        };
    }
    let mut saved = None;
    if is_needed && !dry_run {
        saved = Some(save(&ctx.cluster, &name, &ruleset, &plan, priority).await.context("nothing was rolled back")?);
    }
    Box::pin(print_result(&name, &ruleset, &plan, saved, ctx)).await
}

/// Returns the ruleset, unless it belongs to a report.
async fn find_own(cluster: &Cluster, name: &Name) -> Result<v1::Ruleset> {
    // The leader refuses to change a report's ruleset anyway, so a failure here costs only the explanation.
    let is_report =
        |reports: Vec<v1::Report>| reports.iter().any(|report| has_name(report.key.as_ref(), name.as_str()));
    if cluster.reports().await.is_ok_and(is_report) {
        bail!("the rules of {name} are generated from a report; to change them, use `dragnet report add` or `dismiss`");
    }
    show::find(cluster, name).await
}

/// Explains what would replace the restored rules, and how to avoid that. Returns `None` if nothing would.
async fn describe_manager(cluster: &Cluster, name: &Name, ruleset: &v1::Ruleset) -> Result<Option<String>> {
    if cluster.feeds().await?.iter().any(|feed| feed.ruleset == *name) {
        return Ok(Some(format!(
            "ruleset {name} follows a feed, whose next update would replace the restored rules. Disable single rules \
             with `dragnet rules disable`, revert the change at the source, or stop the updates with `dragnet feeds \
             remove {name}`."
        )));
    }
    // The operator retires the ruleset of a deleted resource.
    let is_managed = ruleset.is_from_operator() && ruleset.state() != v1::RulesetState::Retired;
    Ok(is_managed.then(|| {
        format!(
            "ruleset {name} belongs to a YaraRuleset, and the operator would replace the restored rules within \
             minutes. Revert the resource or its ConfigMaps instead; `dragnet rules export` writes an earlier \
             version's sources."
        )
    }))
}

impl Plan {
    fn change<'a>(&self, name: &'a Name) -> Change<'a> {
        let mut warnings = Vec::new();
        if self.report.as_ref().is_some_and(|report| report.changes.removes_most()) {
            warnings.push("the rollback removes more than half of the rules".to_owned());
        }
        let question = format!("Roll back {name}?");
        Change {
            ruleset: name,
            question,
            refusal: "nothing was rolled back",
            existing: self.decision.existing,
            warnings,
        }
    }

    fn print(&self, name: &Name, ruleset: &v1::Ruleset, out: &mut Out) -> Result<()> {
        out.line(format!("{name}: from version {} back to the sources of version {}", self.base, self.restored))?;
        if let Some(report) = &self.report {
            for line in report.describe(ChangeKind::Added).into_iter().chain(report.lines()) {
                out.line(line)?;
            }
        }
        if let Some(line) = describe_engine_change(Some(protocol::engine(&ruleset.engine)?), self.artifact.engine) {
            out.line(line)?;
        }
        let (before, after) = (protocol::conventions(&ruleset.conventions)?, self.artifact.conventions);
        if before != after {
            out.line(format!("the conventions change from {before} to {after}"))?;
        }
        Ok(())
    }
}

/// Stores the restored sources, unless the ruleset's sources have changed since `before`.
async fn save(
    cluster: &Cluster,
    name: &Name,
    before: &v1::Ruleset,
    plan: &Plan,
    priority: Option<Priority>,
) -> Result<v1::PutRulesetResponse> {
    // The preview and the question take time, in which the corpora and the priority may have changed too.
    let ruleset = show::find(cluster, name).await?;
    if current_digest(&ruleset) != current_digest(before) {
        let (base, current) = (plan.base, current_version(&ruleset));
        bail!("version {current} was pushed in the meantime; see `dragnet rules diff {name} {base} {current}`");
    }
    let version = NewVersion {
        artifact: encode(&plan.artifact),
        priority: priority.map_or(ruleset.priority(), Into::into),
        corpora: ruleset.corpora,
        base_version: Some(plan.base),
        allow_engine_change: true,
        allow_conventions_change: true,
        existing: plan.decision.existing.unwrap_or_default(),
        accepted_losses: plan.decision.accepted_losses.unwrap_or(0),
        query: None,
    };
    Ok(cluster.commit_version(name, version).await?)
}

async fn print_result(
    name: &Name,
    before: &v1::Ruleset,
    plan: &Plan,
    saved: Option<v1::PutRulesetResponse>,
    ctx: &mut Context,
) -> Result<()> {
    let version = saved.as_ref().and_then(|saved| saved.version.as_ref()).map(|version| version.number);
    let is_reactivated = saved.is_some() && before.state() != v1::RulesetState::Active;
    let reopened = if is_reactivated { state::reopen_findings(&ctx.cluster, name).await } else { 0 };
    if ctx.out.is_json() {
        return ctx.out.value(&json!({
            "name": name,
            "version": version.unwrap_or(plan.base),
            "version_before": plan.base,
            "restored_version": plan.restored,
            "created": saved.is_some_and(|saved| saved.created),
            "digest": plan.artifact.digest(),
            "engine": plan.artifact.engine,
            "conventions": plan.artifact.conventions,
            "state_before": show::state_name(before.state()),
            "reopened": reopened,
            "changes": plan.report.as_ref().map(Report::to_json),
            "existing": plan.decision.existing.unwrap_or_default(),
            "comparison": plan.decision.comparison,
        }));
    }
    let Some(version) = version else { return ctx.out.line("dry run; nothing changed") };
    let digest = plan.artifact.digest().short();
    ctx.out.line(format!("{name} version {version} ({digest}) has the sources of version {}", plan.restored))?;
    plan.decision.lines().into_iter().try_for_each(|line| ctx.out.line(line))?;
    if is_reactivated {
        ctx.out.line(format!("the ruleset was {} and is active again", show::state_name(before.state())))?;
    }
    state::describe_reopened(reopened).into_iter().try_for_each(|line| ctx.out.line(line))?;
    let estimates = reads::brief(&ctx.cluster, name).await;
    estimates.iter().flat_map(|reads| reads::lines(name, reads)).try_for_each(|line| ctx.out.line(line))?;
    ctx.out.line(format!("hunting; to watch: dragnet hunt watch {name}"))
}
