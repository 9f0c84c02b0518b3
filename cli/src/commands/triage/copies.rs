//! `dragnet triage set false_positive --all-copies`.

use anyhow::{Result, bail};
use authoring::copies::{CopiesOutcome, read_plan};
use client::triage::{TriageState, TriageUpdate};
use serde_json::json;

use super::{Applied, change::change_with, check_closed, check_ids, collect_ids};
use crate::{
    commands::Context,
    confirm::{ask, is_interactive, is_yes},
    dirs,
    render::{count, one_line},
    report::{UsageError, notify},
};

pub(super) async fn run(state: TriageState, arguments: &[String], note: Option<&str>, ctx: &mut Context) -> Result<()> {
    if state != TriageState::FalsePositive {
        let problem = format!("--all-copies also silences later copies, so it needs false_positive instead of {state}");
        return Err(UsageError(problem).into());
    }
    let selected = collect_ids(arguments).await?;
    let mut plan = Box::pin(read_plan(&ctx.cluster, &selected, dirs::outlines(false))).await?;
    let impact = plan.impact().warnings();
    warn(&impact);
    if !impact.is_empty() && is_interactive(&ctx.out) {
        if !is_yes(&ask("Mark all copies as false positives? [y/N] ")?) {
            bail!("nothing was changed");
        }
        // Copies may have arrived, or work may have started, while the question was open.
        plan = Box::pin(read_plan(&ctx.cluster, &selected, dirs::outlines(false))).await?;
    }

    // The plan has its own warning for unknown IDs.
    let unknown = check_ids(&selected, &ctx.cluster).await.unknown;
    let ids = plan.ids(&selected);
    let update = TriageUpdate { state: Some(state), note, ..TriageUpdate::default() };
    Box::pin(change_with(Some(&plan), &ids, update, &ctx.cluster)).await?;
    warn(&plan.warnings());
    check_closed(&selected, &ctx.cluster).await.into_iter().for_each(notify);
    print(Applied { total: ids.len() as u64, unknown }, &plan.outcome(), ctx)
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        notify(format!("warning: {}", one_line(warning)));
    }
}

fn print(applied: Applied, outcome: &CopiesOutcome, ctx: &mut Context) -> Result<()> {
    let state = TriageState::FalsePositive;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "state": state, "findings": applied.total, "copies": outcome }));
    }
    let copies = match outcome.marked {
        0 => String::new(),
        1 => ", including 1 copy".to_owned(),
        marked => format!(", including {} copies", count(marked)),
    };
    ctx.out.line(applied.describe(|findings| format!("set {findings} to {state}{copies}")))?;
    for suppression in &outcome.suppressions {
        let verb = if suppression.is_new { "added" } else { "kept" };
        ctx.out.line(format!("{verb} suppression {}: {}", suppression.id, suppression.target()))?;
    }
    Ok(())
}
