//! Implements `--id`, which prints one finding even if its file is gone or its rule was changed or removed.

use std::ops::ControlFlow;

use anyhow::{Result, bail};
use client::{
    Cluster,
    findings::{Filter, RuleCatalog, RuleStatus, find_in_history, read_indexed},
};
use findings::{FindingId, Presence};

use super::{Args, Printer, Standing};
use crate::{
    dirs,
    render::{Out, one_line},
    report::notify,
};

pub(super) async fn print(
    id: FindingId,
    args: &Args,
    cluster: &Cluster,
    mut printer: Printer,
    out: &mut Out,
) -> Result<()> {
    printer.refresh(cluster).await?;
    let (mut rows, mut standing) = (Vec::new(), Standing::default());
    let filter =
        Filter { id: Some(id), gone: true, kept: true, outlines: dirs::outlines(args.no_cache), ..Filter::default() };
    let read = read_indexed(args.reader(cluster), &filter, None, |found, presence| {
        (rows, standing.presence) = (found.to_vec(), presence);
        standing.is_superseded = presence == Presence::Kept;
        anyhow::Ok(ControlFlow::Break(()))
    });
    let read = Box::pin(read).await?;
    if rows.is_empty() {
        read.skipped.check()?;
        rows.extend(find_in_history(cluster, id).await?);
        standing.is_superseded = true;
    }
    rows.iter_mut().for_each(|row| printer.policy().matcher.override_severity(row));
    rows.iter_mut().for_each(|row| printer.policy().hosts.set_host(row));
    let Some(finding) = rows.first() else { bail!(unknown(id)) };
    let status = RuleCatalog::read(cluster, &finding.ruleset.parse()?, None).await?.status(finding);
    // The rule did not end this finding, so retention or the removal of its corpus did.
    if standing.is_superseded && standing.presence != Presence::Kept && status == RuleStatus::Current {
        bail!(unknown(id));
    }
    printer.print(&rows, Standing { rule_status: Some(status), ..standing }, out)?;
    if let Some(explanation) = status.explain(finding, standing.is_superseded).map(|text| one_line(&text)) {
        if printer.export.is_some() || out.is_json() {
            notify(format!("note: {explanation}"));
        } else {
            out.line(format!("    {explanation}"))?;
        }
    }
    printer.export.map_or(Ok(()), |export| export.finish(true, None, out))
}

fn unknown(id: FindingId) -> String {
    format!(
        "there is no finding {id}; check the ID and --tenant. Retention or the removal of a corpus may have deleted it"
    )
}
