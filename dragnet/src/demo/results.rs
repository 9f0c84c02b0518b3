//! Prints findings and receipts for the demo.

use anyhow::{Result, bail};
use cli::render::{self, Out, count, escape_bytes, plural};
use client::receipt::Receipt;
use findings::Finding;
use protocol::v1;

/// Maximum number of matched bytes to print.
const MAX_MATCH_BYTES: usize = 44;

/// Prints a finding in 2 lines: its severity and its path in the corpus, and then its rule and first match.
pub(super) fn print_finding(finding: &Finding, out: &mut Out) -> Result<()> {
    let severity = findings::severity_level(finding).map_or_else(String::new, |level| format!("[{level}]"));
    let path = corpus::display_key(&finding.full_path()[finding.key_range().start..]);
    out.line(format!("    {severity:<11}{path}"))?;
    let mut evidence = finding.rule.clone();
    if let Some(found) = finding.matches.first() {
        evidence = format!("{evidence}: {}", escape_bytes(&found.data, MAX_MATCH_BYTES));
    }
    out.line(format!("    {:<11}{evidence}", ""))?;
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
