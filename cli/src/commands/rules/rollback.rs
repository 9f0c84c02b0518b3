//! `dragnet rules rollback`: stores the sources of an earlier version as a new version.

use anyhow::{Context as _, Result, bail};
use authoring::{
    comparison::{self as losses, Comparison, ComparisonVerdict},
    push::encode,
    rollback::{current_version, earlier_version},
};
use client::{Cluster, names::has_name, text::error_chain};
use protocol::v1;
use rules::ChangeKind;
use serde_json::json;
use types::{Name, RulesetArtifact};

use super::{
    Context, Priority,
    changes::{Report, read_replaced, read_version},
    comparison, describe_engine_change, reads, show, state,
};
use crate::{
    confirm::confirm,
    render::{Out, one_line},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Adds a version with the earlier version's sources, variables, engine and conventions. The ruleset keeps its corpora, priority and \
overrides, and becomes active. The command fails if other rules are pushed while it runs.

It first scans the files of the current findings with the earlier rules, and shows which findings would be lost. In a \
terminal, it asks before it loses any, or removes most rules.

Examples:
  dragnet rules rollback team              restore the previous sources; a second rollback undoes the first
  dragnet rules rollback team 3 --dry-run")]
pub struct Rollback {
    /// Name of the ruleset
    name: Name,
    /// The version to restore [default: the newest version whose sources differ from the current ones]
    version: Option<u32>,
    /// Show what the rollback would change and lose, and store nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not scan for the findings that would be lost
    #[arg(long)]
    no_test: bool,
    /// Change the scheduling priority [default: the ruleset's priority]
    #[arg(long, value_enum)]
    priority: Option<Priority>,
    /// Roll back although a feed or a YaraRuleset manages the rules, and will replace them
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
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
    /// `None` if the test was skipped or failed.
    comparison: Option<Comparison>,
}

pub(super) async fn run(args: Rollback, ctx: &mut Context) -> Result<()> {
    let Rollback { name, version, dry_run, no_test, priority, force, yes } = args;
    let ruleset = find_own(&ctx.cluster, &name).await?;
    if let Some(manager) = describe_manager(&ctx.cluster, &name, &ruleset).await? {
        if !force && !dry_run {
            bail!("{manager}\nTo roll back anyway, add --force.");
        }
        notify(format!("warning: {manager}"));
    }
    let restored = earlier_version(&name, &ruleset, version)?;
    let (_, artifact) = read_version(&ctx.cluster, &name, Some(restored)).await?;
    let mut plan = Plan { base: current_version(&ruleset), restored, artifact, report: None, comparison: None };

    let is_needed = current_digest(&ruleset) != Some(plan.artifact.digest());
    if is_needed {
        Box::pin(plan.assess(&ctx.cluster, &name, !no_test)).await;
    }
    if !ctx.out.is_json() {
        if !is_needed {
            return ctx.out.line(format!("{name} already has the sources of version {restored}; nothing changed"));
        }
        plan.print(&name, &ruleset, &mut ctx.out)?;
    }

    let mut saved = None;
    if is_needed && !dry_run {
        if !yes && plan.needs_confirmation(no_test) && !confirm(&format!("Roll back {name}?"), &mut ctx.out)? {
            bail!("nothing was rolled back");
        }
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
             minutes. Revert the resource or its ConfigMaps instead; `dragnet rules export --version` writes an earlier \
             version's sources."
        )
    }))
}

fn current_digest(ruleset: &v1::Ruleset) -> Option<types::Digest> {
    ruleset.versions.last()?.version.as_ref()?.digest().ok()
}

impl Plan {
    /// Finds the rules that change and, with `tests`, the findings that are lost. Failures are only reported, because a
    /// rollback must also work in a damaged cluster.
    async fn assess(&mut self, cluster: &Cluster, name: &Name, tests: bool) {
        if let Some(current) = read_replaced(cluster, name).await {
            self.report = Some(Report::new(cluster, name, Some(&current), &self.artifact).await);
        }
        if !tests {
            return;
        }
        match losses::compare(cluster, name, encode(&self.artifact)).await {
            Ok(comparison) => self.comparison = Some(comparison),
            Err(error) => {
                notify(format!("warning: failed to test what the rollback loses: {}", one_line(&error_chain(&error))));
            }
        }
    }

    fn needs_confirmation(&self, is_test_skipped: bool) -> bool {
        let is_safe = self.comparison.as_ref().is_some_and(|it| matches!(it.verdict, ComparisonVerdict::Safe));
        let removes_most = self.report.as_ref().is_some_and(|report| report.changes.removes_most());
        removes_most || !(is_safe || is_test_skipped)
    }

    fn print(&self, name: &Name, ruleset: &v1::Ruleset, out: &mut Out) -> Result<()> {
        out.line(format!("{name}: from version {} back to the sources of version {}", self.base, self.restored))?;
        if let Some(report) = &self.report {
            ChangeKind::ALL.into_iter().filter_map(|kind| report.describe(kind)).try_for_each(|line| out.line(line))?;
        }
        if let Some(line) = describe_engine_change(Some(protocol::engine(&ruleset.engine)?), self.artifact.engine) {
            out.line(line)?;
        }
        let (before, after) = (protocol::conventions(&ruleset.conventions)?, self.artifact.conventions);
        if before != after {
            out.line(format!("the conventions change from {before} to {after}"))?;
        }
        self.comparison.iter().try_for_each(|comparison| comparison::print(comparison, out))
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
    // The test and the question take time, in which the corpora and the priority may have changed too.
    let ruleset = show::find(cluster, name).await?;
    if current_digest(&ruleset) != current_digest(before) {
        let (base, current) = (plan.base, current_version(&ruleset));
        bail!("version {current} was pushed in the meantime; see `dragnet rules diff {name} {base} {current}`");
    }
    let request = v1::SaveRulesetRequest {
        key: Some(cluster.key(name)),
        artifact: encode(&plan.artifact),
        priority: priority.map_or(ruleset.priority(), Into::into).into(),
        corpora: ruleset.corpora,
        base_version: plan.base,
        allow_engine_change: true,
        allow_conventions_change: true,
    };
    Ok(cluster.save_ruleset(request).await?)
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
            "comparison": plan.comparison,
        }));
    }
    let Some(version) = version else { return ctx.out.line("dry run; nothing changed") };
    let digest = plan.artifact.digest().short();
    ctx.out.line(format!("{name} version {version} ({digest}) has the sources of version {}", plan.restored))?;
    if is_reactivated {
        ctx.out.line(format!("the ruleset was {} and is active again", show::state_name(before.state())))?;
    }
    state::describe_reopened(reopened).into_iter().try_for_each(|line| ctx.out.line(line))?;
    let estimates = reads::brief(&ctx.cluster, name).await;
    estimates.iter().flat_map(|reads| reads::lines(name, reads)).try_for_each(|line| ctx.out.line(line))?;
    ctx.out.line(format!("hunting; to watch: dragnet hunt watch {name}"))
}
