//! `dragnet rules pause` and `resume`, and the findings that reopen when a retired ruleset becomes active again.

use anyhow::Result;
use authoring::retire::ClosedFindings;
use client::{Cluster, ErrorKind, text::error_chain};
use protocol::v1;
use serde_json::json;
use types::Name;

use super::{Context, retire::tenant_option, show::state_name};
use crate::{
    render::{one_line, plural},
    report::notify,
};

pub(super) async fn set(name: &Name, state: v1::RulesetState, ctx: &mut Context) -> Result<()> {
    ctx.cluster.set_ruleset_state(name, state).await?;
    let reopened = if state == v1::RulesetState::Active { reopen_findings(&ctx.cluster, name).await } else { 0 };
    let state = state_name(state);
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "name": name, "state": state, "reopened": reopened }));
    }
    ctx.out.line(format!("{name} is now {state}"))?;
    describe_reopened(reopened).into_iter().try_for_each(|line| ctx.out.line(line))
}

/// Reopens the findings that were closed when the ruleset was retired, and returns their number. A failure is only a
/// warning, because the ruleset has been activated.
pub(super) async fn reopen_findings(cluster: &Cluster, name: &Name) -> u64 {
    let reopen = async { ClosedFindings::read(cluster, name).await?.reopen().await };
    Box::pin(reopen).await.unwrap_or_else(|error| {
        let cause = one_line(&error_chain(&error));
        notify(format!("warning: findings that were closed when {name} was retired may still be closed: {cause}"));
        notify(format!("note: to reopen them: {}", resume_command(cluster, name)));
        0
    })
}

pub(super) fn describe_reopened(reopened: u64) -> Option<String> {
    (reopened > 0).then(|| format!("reopened {} closed when the ruleset was retired", plural(reopened, "finding")))
}

/// Warns if a ruleset that is no longer retired has findings that were closed when it was retired.
pub(super) async fn check_closed(cluster: &Cluster, name: &Name) {
    match Box::pin(ClosedFindings::read(cluster, name)).await {
        Ok(closed) => warn_closed(cluster, name, closed.count()),
        // A viewer may not read triage.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
        Err(error) => {
            notify(format!("warning: failed to check for closed findings: {}", one_line(&error_chain(&error))))
        }
    }
}

/// Prints the warning of [`check_closed`] for a known number of findings, unless that is 0.
pub(super) fn warn_closed(cluster: &Cluster, name: &Name, closed: u64) {
    if closed > 0 {
        let findings = plural(closed, "finding");
        let command = resume_command(cluster, name);
        notify(format!("warning: the inbox lacks {findings} closed when {name} was retired; to reopen: {command}"));
    }
}

fn resume_command(cluster: &Cluster, name: &Name) -> String {
    format!("dragnet rules resume {name}{}", tenant_option(cluster.tenant()))
}
