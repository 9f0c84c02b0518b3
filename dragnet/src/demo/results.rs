//! Prints findings and receipts for the demo.

use std::{cmp::Reverse, collections::BTreeMap, ops::ControlFlow};

use ::findings::{Finding, LookupResult};
use anyhow::{Result, bail};
use cli::render::{self, Align, Out, Table, count, elapsed, plural};
use client::{
    Cluster,
    findings::{self, Filter, ObjectReader},
    receipt::Receipt,
};
use protocol::v1;

/// Maximum number of files shown per rule.
const FILES_SHOWN: usize = 2;
const RULES_SHOWN: usize = 12;

#[derive(Debug, Default)]
pub(super) struct FindingsSummary {
    /// The findings by ruleset and rule.
    rules: BTreeMap<(String, String), RuleFindings>,
    /// Maps each file name in the `incoming` corpus to that file's first finding.
    pub(super) incoming: BTreeMap<String, Finding>,
    /// Number of findings whose file is listed in a dataset.
    pub(super) in_dataset: u64,
    pub(super) unavailable: u64,
    /// Number of findings, grouped by the dataset version that was used to enrich them.
    pub(super) versions: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
struct RuleFindings {
    /// Number of findings that are not in archive members.
    files: u64,
    /// Number of findings in archive members.
    members: u64,
    first: Vec<Finding>,
}

impl RuleFindings {
    fn add(&mut self, finding: &Finding) {
        self.files += u64::from(finding.member.is_none());
        self.members += u64::from(finding.member.is_some());
        if self.first.len() < FILES_SHOWN {
            self.first.push(finding.clone());
        }
    }

    fn total(&self) -> u64 {
        self.files + self.members
    }

    /// Describes what matched, such as `1 file and 2 archive members`.
    fn describe(&self) -> String {
        let counts = [(self.files, "file"), (self.members, "archive member")];
        let parts = counts.into_iter().filter(|(number, _)| *number > 0).map(|(number, noun)| plural(number, noun));
        parts.collect::<Vec<_>>().join(" and ")
    }
}

impl FindingsSummary {
    pub(super) async fn read(cluster: &Cluster, selection: &Filter) -> Result<Self> {
        let mut summary = Self::default();
        let ended = findings::read(ObjectReader::new(cluster), selection, |rows| {
            for row in rows {
                summary.rules.entry((row.ruleset.clone(), row.rule.clone())).or_default().add(row);
                let any_lookup = |predicate: fn(&LookupResult) -> bool| {
                    row.enrichment.iter().any(|enrichment| predicate(&enrichment.result))
                };
                summary.in_dataset += u64::from(any_lookup(|result| matches!(result, LookupResult::Found(_))));
                summary.unavailable += u64::from(any_lookup(|result| matches!(result, LookupResult::Unavailable(_))));
                for enrichment in &row.enrichment {
                    *summary.versions.entry(enrichment.version.clone()).or_default() += 1;
                }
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

    pub(super) fn findings(&self) -> u64 {
        self.rules.values().map(RuleFindings::total).sum()
    }

    /// Prints the most severe rules, each with its first findings.
    pub(super) fn print(&self, out: &mut Out) -> Result<()> {
        let mut rules: Vec<_> = self.rules.iter().collect();
        rules.sort_by_key(|(_, found)| {
            (Reverse(found.first.first().and_then(::findings::severity_level)), found.total())
        });
        for ((ruleset, rule), found) in rules.iter().take(RULES_SHOWN) {
            out.line(format!("  {ruleset}/{rule} matched {}", found.describe()))?;
            found.first.iter().try_for_each(|finding| print_finding(finding, out))?;
        }
        let hidden = rules.len().saturating_sub(RULES_SHOWN);
        if hidden > 0 {
            out.line(format!("  ... and {} more", plural(hidden as u64, "rule")))?;
        }
        out.line(format!("  {} by {}", plural(self.findings(), "finding"), plural(rules.len() as u64, "rule")))
    }
}

pub(super) fn print_finding(finding: &Finding, out: &mut Out) -> Result<()> {
    let text = render::findings::format_finding(finding, &finding.rule, false);
    text.lines().try_for_each(|line| out.line(format!("    {line}")))
}

/// Prints one line per receipt, and checks that each adds up and has no pending files.
pub(super) fn print_receipts(hunts: &[v1::Hunt], out: &mut Out) -> Result<()> {
    let mut table = table(("  ruleset", Align::Left));
    for hunt in hunts {
        let receipt = Receipt::from_hunt(hunt)?;
        let name = format!("  {} v{}", receipt.ruleset, receipt.version);
        table.row(row(name, receipt.corpus, std::slice::from_ref(&receipt)));
    }
    out.line(table)?;
    check(hunts)
}

/// Prints one line per corpus with the sum of its receipts. Then checks each receipt.
pub(super) fn print_corpus_totals(hunts: &[v1::Hunt], out: &mut Out) -> Result<()> {
    let mut corpora: BTreeMap<&str, Vec<Receipt<'_>>> = BTreeMap::new();
    for hunt in hunts {
        let receipt = Receipt::from_hunt(hunt)?;
        corpora.entry(receipt.corpus).or_default().push(receipt);
    }
    let mut table = table(("  receipts", Align::Right));
    for (corpus, receipts) in corpora {
        table.row(row(count(receipts.len() as u64), corpus, &receipts));
    }
    out.line(table)?;
    check(hunts)
}

fn table(first: (&str, Align)) -> Table {
    let (left, right) = (Align::Left, Align::Right);
    Table::new(&[
        first,
        ("corpus", left),
        ("stored", right),
        ("= matched", right),
        ("+ clean", right),
        ("+ not scanned", right),
        ("+ pending", right),
        ("adds up", left),
        ("after", right),
    ])
}

/// Returns a table row with the totals of `receipts`. Completeness is checked for each receipt separately.
fn row(first: String, corpus: &str, receipts: &[Receipt<'_>]) -> [String; 9] {
    let sum = |term: fn(&Receipt<'_>) -> u64| count(receipts.iter().map(term).sum());
    [
        first,
        corpus.to_owned(),
        sum(|receipt| receipt.stored_files),
        sum(|receipt| receipt.outcomes.matched),
        sum(|receipt| receipt.outcomes.clean),
        sum(|receipt| receipt.exceptions()),
        sum(|receipt| receipt.pending_files),
        if receipts.iter().all(is_complete) { "yes".to_owned() } else { "NO".to_owned() },
        receipts.iter().filter_map(Receipt::time).max().map_or("-".to_owned(), elapsed),
    ]
}

fn is_complete(receipt: &Receipt<'_>) -> bool {
    receipt.adds_up() && receipt.pending_files == 0
}

fn check(hunts: &[v1::Hunt]) -> Result<()> {
    for hunt in hunts {
        let receipt = Receipt::from_hunt(hunt)?;
        if !is_complete(&receipt) {
            bail!("a receipt does not add up or is incomplete:\n{}", render::receipt::text(&receipt));
        }
    }
    Ok(())
}
