//! `dragnet triage prune`: removes the triage of findings that no longer exist.

use std::{collections::HashSet, sync::atomic::AtomicBool};

use anyhow::{Context as _, Result, bail, ensure};
use client::{
    Cluster,
    findings::{Filter, ObjectReader, Pass, incomplete, remove_found_in_history},
    triage::Decision,
};
use findings::FindingId;
use protocol::v1;
use serde_json::json;

use super::{change::in_batches, print, read_decisions};
use crate::{
    commands::{
        Context,
        corpus::removal::{describe, name_of},
    },
    render::{one_line, plural},
};

/// The log format of the first release that lists the findings of earlier ruleset versions.
const HISTORY_FORMAT: u32 = 12;

pub(super) async fn run(dry_run: bool, superseded: bool, ctx: &mut Context) -> Result<()> {
    // Read the triage first, so that a finding that appears and is triaged meanwhile is not taken for obsolete.
    let mut decisions = read_decisions(&ctx.cluster).await?;
    let triaged = decisions.iter().flat_map(|(_, ids)| ids).copied().collect();
    let mut obsolete = Box::pin(unlisted(&ctx.cluster, triaged)).await.context("removed no triage")?;
    let started = decisions.iter().filter(|(decision, _)| decision.is_started()).flat_map(|(_, ids)| ids);
    let open = started.filter(|id| obsolete.remove(*id)).count() as u64;
    let unlisted = obsolete.len() as u64;
    if !superseded && unlisted > 0 {
        Box::pin(exclude_superseded(&ctx.cluster, &decisions, &mut obsolete)).await.context("removed no triage")?;
    }
    let total = obsolete.len() as u64;
    let kept = unlisted - total;
    if dry_run {
        decisions.iter_mut().for_each(|(_, ids)| ids.retain(|id| obsolete.contains(id)));
        if total > 0 {
            print(&decisions, ctx)?;
        }
    } else {
        // Pruning has no undo, so a signal may end it at any point.
        let is_stopping = AtomicBool::new(false);
        in_batches(&Vec::from_iter(obsolete), &is_stopping, |batch| ctx.cluster.forget_triage(batch)).await?;
    }
    if ctx.out.is_json() {
        return if dry_run { Ok(()) } else { ctx.out.value(&json!({ "removed": total, "kept": kept, "open": open })) };
    }
    let (remove, keep) = if dry_run { ("would remove", "would keep") } else { ("removed", "kept") };
    ctx.out.line(format!("{remove} the triage of {}", plural(total, "finding")))?;
    if kept > 0 {
        let kept = plural(kept, "finding");
        ctx.out.line(format!("{keep} that of {kept} that a rule change may have ended; --superseded removes it"))?;
    }
    if open > 0 {
        let open = plural(open, "open finding");
        ctx.out.line(format!("{keep} that of {open} that the results no longer have; close them first"))?;
    }
    Ok(())
}

/// Removes from `ids` the findings that a change of rules or datasets may have ended. They return if it is reverted.
async fn exclude_superseded(
    cluster: &Cluster,
    decisions: &[(Decision, Vec<FindingId>)],
    ids: &mut HashSet<FindingId>,
) -> Result<()> {
    ensure!(
        cluster.leader_status().await?.log_format >= HISTORY_FORMAT,
        "the cluster's release cannot list the findings of earlier ruleset versions; upgrade it, or pass --superseded"
    );
    remove_found_in_history(cluster, ids).await?;
    if let Some(changed_at_ms) = last_untraceable_change(&cluster.hunts(false).await?, &cluster.corpora().await?) {
        for id in decisions.iter().filter(|(it, _)| it.at.0 <= changed_at_ms).flat_map(|(_, ids)| ids) {
            ids.remove(id);
        }
    }
    Ok(())
}

/// Returns the time of the last change of rules or datasets in a corpus that has merged segments. A merge discards the
/// replaced results, so any finding from before that time may have been ended by a change.
fn last_untraceable_change(hunts: &[v1::Hunt], corpora: &[v1::Corpus]) -> Option<u64> {
    let merged: HashSet<_> = corpora.iter().filter(|it| it.dropped_segments > 0).map(|it| it.id).collect();
    let number = |hunt: &v1::Hunt| Some(hunt.version.as_ref()?.version.as_ref()?.number);
    let changed = hunts.iter().filter(|hunt| number(hunt).is_some_and(|number| number > 1));
    let of_rules = changed.filter(|hunt| merged.contains(&hunt.corpus_id)).map(|hunt| hunt.started_at_ms);
    let last_change = |corpus: &v1::Corpus| Some(corpus.dataset_state.as_ref()?.last_change.as_ref()?.changed_at_ms);
    let of_datasets = corpora.iter().filter(|corpus| merged.contains(&corpus.id)).filter_map(last_change);
    of_rules.chain(of_datasets).max()
}

/// Returns the IDs among `ids` that belong to no finding, not even of a gone file. Fails if findings may be missing.
async fn unlisted(cluster: &Cluster, mut ids: HashSet<FindingId>) -> Result<HashSet<FindingId>> {
    ensure_nothing_is_kept(cluster).await?;
    let mut hunts = incomplete::relevant_hunts(cluster.hunts(false).await?, None, None);
    // Files and versions that are not stored yet have no decisions.
    for hunt in &mut hunts {
        hunt.listing_overdue_since_ms = None;
        hunt.changing_files = 0;
    }
    let unfinished = incomplete::reasons(&hunts);
    ensure!(
        unfinished.is_empty(),
        "the findings may be incomplete: {}; try again when all hunts have caught up",
        one_line(&unfinished.join("; "))
    );
    let (filter, mut reader) = (Filter { gone: true, ..Filter::default() }, ObjectReader::new(cluster));
    let mut pass = Pass::start(cluster, &filter).await?;
    while let Some(batch) = pass.next(&mut reader).await? {
        for finding in batch.findings {
            ids.remove(&finding.id());
            // Members with the same name may show one decision from an earlier release.
            ids.remove(&finding.shared_id());
        }
    }
    pass.finish(false).skipped.check()?;
    // A corpus may have been deleted during the pass.
    ensure_nothing_is_kept(cluster).await?;
    Ok(ids)
}

/// Fails if a deleted corpus may return with findings, which no pass lists.
async fn ensure_nothing_is_kept(cluster: &Cluster) -> Result<()> {
    match cluster.list_corpora().await?.deleted.first() {
        Some(deleted) => {
            let name = name_of(deleted);
            bail!("{}; try again then, or delete them with `dragnet corpus remove --kept {name}`", describe(deleted))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rule_changes_in_merged_corpora_are_untraceable() {
        let corpora = [(1, 0), (2, 16)];
        let corpora = corpora.map(|(id, dropped_segments)| v1::Corpus { id, dropped_segments, ..Default::default() });
        let hunts = [(1, 2, 40), (2, 1, 30), (2, 3, 20), (2, 2, 10)].map(|(corpus_id, number, started_at_ms)| {
            let version = Some(v1::VersionRef { number, ..Default::default() });
            let version = Some(v1::RulesetVersion { version, ..Default::default() });
            v1::Hunt { corpus_id, version, started_at_ms, ..Default::default() }
        });
        assert_eq!(last_untraceable_change(&hunts, &corpora), Some(20));
        assert_eq!(last_untraceable_change(&hunts[..2], &corpora), None);
    }
}
