//! Implements `--id`, which prints one finding even if its file is gone, or a change of rules or datasets has ended it.

use std::ops::ControlFlow;

use anyhow::{Context as _, Result};
use client::{
    Cluster,
    findings::{Filter, RuleCatalog, RuleStatus, find_in_history, read_indexed},
};
use findings::{Finding, FindingId, Presence};

use super::{Args, Printer, Standing};
use crate::{
    dirs,
    render::{Out, one_line},
    report::notify,
};

pub(super) fn parse(text: &str) -> Result<FindingId, String> {
    text.parse::<FindingId>().map_err(|error| format!("{error}; for a file's hash, use --sha256 or `dragnet lookup`"))
}

pub(super) async fn print(
    id: FindingId,
    args: &Args,
    cluster: &Cluster,
    mut printer: Printer,
    out: &mut Out,
) -> Result<()> {
    printer.refresh(cluster).await?;
    let ids = printer.triage().lookup_ids(id);
    let (mut finding, standing) = Box::pin(find(&ids, args, cluster)).await?.with_context(|| unknown(id))?;
    printer.policy().matcher.override_severity(&mut finding);
    printer.policy().hosts.set_host(&mut finding);
    if ids.first() != Some(&finding.id()) {
        notify(format!("note: finding {id} is no longer listed; showing its latest version"));
    }
    let explanation = match standing.rule_status {
        Some(status) if standing.is_superseded && standing.presence != Presence::Kept => {
            Some(status.explain_ending(&finding))
        }
        status => status.and_then(|status| status.explain(&finding, standing.is_superseded)),
    };
    printer.print(&[finding], standing, out)?;
    if let Some(explanation) = explanation.map(|text| one_line(&text)) {
        if printer.export.is_some() || out.is_json() {
            notify(format!("note: {explanation}"));
        } else {
            out.line(format!("    {explanation}"))?;
        }
    }
    printer.export.map_or(Ok(()), |export| export.finish(true, None, out))
}

/// Returns the first of `ids` that is listed, or else the first that a change of its rule or of datasets has ended.
async fn find(ids: &[FindingId], args: &Args, cluster: &Cluster) -> Result<Option<(Finding, Standing)>> {
    for id in ids {
        if let Some((finding, presence)) = find_listed(*id, args, cluster).await? {
            let rule_status = Some(rule_status(&finding, cluster).await?);
            return Ok(Some((finding, Standing { presence, rule_status, is_superseded: presence == Presence::Kept })));
        }
    }
    for id in ids {
        let Some(replaced) = find_in_history(cluster, *id).await? else { continue };
        let status = rule_status(&replaced.finding, cluster).await?;
        if let Some(finding) = replaced.if_ended(status) {
            let standing = Standing { rule_status: Some(status), is_superseded: true, ..Standing::default() };
            return Ok(Some((finding, standing)));
        }
    }
    Ok(None)
}

async fn find_listed(id: FindingId, args: &Args, cluster: &Cluster) -> Result<Option<(Finding, Presence)>> {
    let mut found = None;
    let filter =
        Filter { id: Some(id), gone: true, kept: true, outlines: dirs::outlines(args.no_cache), ..Filter::default() };
    let read = read_indexed(args.reader(cluster), &filter, None, |rows, presence| {
        found = rows.first().map(|row| (row.clone(), presence));
        anyhow::Ok(ControlFlow::Break(()))
    });
    let read = Box::pin(read).await?;
    if found.is_none() {
        read.skipped.check()?;
    }
    Ok(found)
}

async fn rule_status(finding: &Finding, cluster: &Cluster) -> Result<RuleStatus> {
    Ok(RuleCatalog::read(cluster, &finding.ruleset.parse()?, None).await?.status(finding))
}

fn unknown(id: FindingId) -> String {
    format!(
        "there is no finding {id}; check the ID and --tenant. Retention or the removal of a corpus may have deleted \
         it. If it is an MD5, use `dragnet lookup`"
    )
}
