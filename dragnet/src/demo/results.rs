//! Prints findings and receipts for the demo.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::Path,
};

use ::findings::{Finding, LookupResult};
use anyhow::{Result, bail};
use cli::render::{self, Out, count, plural};
use client::{
    Cluster,
    findings::{self, Filter, ObjectReader},
    receipt::Receipt,
};
use protocol::v1;

const RULES_SHOWN: usize = 3;

#[derive(Debug, Default)]
pub(super) struct FindingsSummary {
    /// The first finding of each ruleset and rule.
    rules: BTreeMap<(String, String), Finding>,
    pub(super) findings: u64,
    /// Maps each file name in the `incoming` corpus to that file's first finding.
    pub(super) incoming: BTreeMap<String, Finding>,
    /// Number of findings whose file is listed in a dataset.
    pub(super) in_dataset: u64,
    /// The first finding whose file is listed in a dataset.
    pub(super) first_in_dataset: Option<Finding>,
    pub(super) unavailable: u64,
    /// The dataset versions that enriched the findings.
    pub(super) versions: BTreeSet<String>,
}

impl FindingsSummary {
    pub(super) async fn read(cluster: &Cluster, selection: &Filter) -> Result<Self> {
        let mut summary = Self::default();
        let ended = findings::read(ObjectReader::new(cluster), selection, |rows| {
            for row in rows {
                summary.findings += 1;
                summary.rules.entry((row.ruleset.clone(), row.rule.clone())).or_insert_with(|| row.clone());
                let any_lookup = |predicate: fn(&LookupResult) -> bool| {
                    row.enrichment.iter().any(|enrichment| predicate(&enrichment.result))
                };
                if any_lookup(|result| matches!(result, LookupResult::Found(_))) {
                    summary.in_dataset += 1;
                    summary.first_in_dataset.get_or_insert_with(|| row.clone());
                }
                summary.unavailable += u64::from(any_lookup(|result| matches!(result, LookupResult::Unavailable(_))));
                summary.versions.extend(row.enrichment.iter().map(|enrichment| enrichment.version.clone()));
                if row.corpus == "incoming" {
                    summary.incoming.entry(corpus::display_key(&row.key)).or_insert_with(|| row.clone());
                }
            }
            anyhow::Ok(ControlFlow::Continue(()))
        })
        .await?;
        ended.skipped.check()?;
        Ok(summary)
    }

    /// Prints the totals, and a finding for each of the most severe rules, with its first match.
    pub(super) fn print(&self, root: &Path, out: &mut Out) -> Result<()> {
        let rules = plural(self.rules.len() as u64, "rule");
        out.line(format!("  {} by {rules}; the most severe:", plural(self.findings, "finding")))?;
        let mut examples: Vec<&Finding> = self.rules.values().collect();
        examples.sort_by_key(|finding| Reverse(::findings::severity_level(finding)));
        for finding in examples.into_iter().take(RULES_SHOWN) {
            let lines = if finding.matches.is_empty() { 1 } else { 2 };
            print_finding(finding, lines, root, out)?;
        }
        Ok(())
    }
}

/// Prints the first `lines` lines of a finding. A path in the demo's directory, `root`, is relative to it.
pub(super) fn print_finding(finding: &Finding, lines: usize, root: &Path, out: &mut Out) -> Result<()> {
    let text = render::findings::format_finding(finding, &finding.rule, false);
    let text = text.replacen(&format!("  {}/", root.display()), "  ", 1);
    text.lines().take(lines).try_for_each(|line| out.line(format!("    {line}")))?;
    out.flush()
}

/// Checks the receipts of `hunts`, and returns a line with their sum.
pub(super) fn sum_receipts(hunts: &[v1::Hunt]) -> Result<String> {
    check_receipts(hunts)?;
    let mut receipts = Vec::new();
    for hunt in hunts {
        receipts.push(Receipt::from_hunt(hunt)?);
    }
    let sum = |term: fn(&Receipt<'_>) -> u64| count(receipts.iter().map(term).sum());
    Ok(format!(
        "{} add up: {} results = {} matched + {} clean + {} not scanned",
        plural(receipts.len() as u64, "receipt"),
        sum(|receipt| receipt.stored_files),
        sum(|receipt| receipt.outcomes.matched),
        sum(|receipt| receipt.outcomes.clean),
        sum(|receipt| receipt.exceptions()),
    ))
}

fn is_complete(receipt: &Receipt<'_>) -> bool {
    receipt.adds_up() && receipt.pending_files == 0
}

/// Fails unless each receipt adds up and has no pending files.
pub(super) fn check_receipts(hunts: &[v1::Hunt]) -> Result<()> {
    for hunt in hunts {
        let receipt = Receipt::from_hunt(hunt)?;
        if !is_complete(&receipt) {
            bail!("a receipt does not add up or is incomplete:\n{}", render::receipt::text(&receipt));
        }
    }
    Ok(())
}
