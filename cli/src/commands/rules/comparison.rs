//! Prints what a draft loses, for `rules test` and `rules rollback`.

use anyhow::Result;
use authoring::comparison::{
    ComparedChange, ComparedFile, ComparedResult, ComparedRule, ComparedSkip, ComparedStrings, Comparison,
    ComparisonCounts,
};

use crate::{
    render::{Align, Out, Table, count, one_line, plural},
    report::notify,
};

/// Maximum number of rules, and of files with each result. This limit does not apply to `--json`.
const MAX_ROWS: usize = 20;
/// Maximum number of string identifiers in one list.
const MAX_STRINGS: usize = 12;

/// Prints the headline, a table of the rules, and the files that need attention.
pub(super) fn print(comparison: &Comparison, out: &mut Out) -> Result<()> {
    out.line(one_line(&comparison.headline))?;
    for gap in comparison.gaps.iter().filter(|gap| !comparison.headline.ends_with(gap.as_str())) {
        out.line(one_line(&format!("gap: {gap}")))?;
    }
    for gap in comparison.sample_gaps.iter() {
        let action = gap.action.as_ref().map(|action| format!("; {action}")).unwrap_or_default();
        out.line(one_line(&format!("gap: named samples may be stored: {}{action}", gap.message)))?;
    }
    for note in &comparison.notes {
        out.line(one_line(&format!("note: {note}")))?;
    }
    print_rules(comparison, out)?;
    let counts = &comparison.counts;
    for (result, title, total) in [
        (ComparedResult::Lost, "lost", counts.lost),
        (ComparedResult::SampleMissed, "missed samples", counts.samples_missed),
        (ComparedResult::Unknown, "not checked", counts.unknown + counts.samples_unknown),
        (ComparedResult::Fixed, "fixed", counts.fixed),
        (ComparedResult::Moved, "moved", counts.moved),
    ] {
        let files = comparison.files.iter().filter(|file| file.result == result);
        print_files(title, &Vec::from_iter(files.take(MAX_ROWS)), total, out)?;
    }
    Ok(())
}

/// Warns about the named samples that their rules miss.
pub(super) fn warn_about_samples(comparison: &Comparison) {
    let missed = comparison.files.iter().filter(|file| file.result == ComparedResult::SampleMissed);
    for file in missed.take(MAX_ROWS) {
        let strings = file.strings.as_ref().map(|strings| format!(" ({})", describe_strings(strings)));
        let text = format!("warning: rule {} misses its named sample {}", file.rule, full_path(file));
        notify(one_line(&(text + &strings.unwrap_or_default())));
    }
    let more = comparison.counts.samples_missed.saturating_sub(MAX_ROWS as u64);
    if more > 0 {
        notify(format!("warning: the rules miss {}; --json lists them", plural(more, "other named sample")));
    }
}

fn print_rules(comparison: &Comparison, out: &mut Out) -> Result<()> {
    let Comparison { ruleset, version, added_rules, changed_rules, removed_rules, rules, .. } = comparison;
    if let (Some(ruleset), Some(version)) = (ruleset, version) {
        let changed = plural((*changed_rules).into(), "rule");
        let (added, removed) = (count((*added_rules).into()), count((*removed_rules).into()));
        out.line(format!("against {ruleset} version {version}: {changed} changed, {added} added, {removed} removed"))?;
    }
    if rules.is_empty() {
        return Ok(());
    }
    let numbers = ["kept", "fixed", "moved", "lost", "unknown"].map(|title| (title, Align::Right));
    let names = [("rule", Align::Left), ("change", Align::Left)];
    let mut table = Table::new(&[&names[..], &numbers[..], &[("named samples", Align::Left)]].concat());
    for rule in rules.iter().take(MAX_ROWS) {
        let counts = &rule.counts;
        table.row([
            rule.rule.clone(),
            describe_change(rule),
            count(counts.kept),
            count(counts.fixed),
            count(counts.moved),
            count(counts.lost),
            count(counts.unknown),
            describe_samples(counts),
        ]);
    }
    out.line(format!("\n{table}"))?;
    if rules.len() > MAX_ROWS {
        out.line(format!("these are the first {MAX_ROWS} rules; --json lists more"))?;
    }
    Ok(())
}

fn describe_change(rule: &ComparedRule) -> String {
    let change = match rule.change {
        ComparedChange::Added => "added",
        ComparedChange::Changed => "changed",
        ComparedChange::Removed => "removed",
    };
    match rule.left_out {
        Some(ComparedSkip::Disabled) => format!("{change}; disabled, left out"),
        Some(ComparedSkip::Held) => format!("{change}; held, left out"),
        None => change.to_owned(),
    }
}

fn describe_samples(counts: &ComparisonCounts) -> String {
    let mut parts = Vec::new();
    for (number, result) in [
        (counts.samples_missed, "missed"),
        (counts.samples_matched, "matched"),
        (counts.samples_unknown, "unknown"),
        (counts.samples_not_stored, "not stored"),
    ] {
        if number > 0 {
            parts.push(format!("{} {result}", count(number)));
        }
    }
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

fn print_files(title: &str, files: &[&ComparedFile], total: u64, out: &mut Out) -> Result<()> {
    super::test::print_heading(title, files.len(), total, out)?;
    for file in files {
        let status = file.status.as_ref().map(|status| status.replace('_', " "));
        let successor = file.moved_to.as_ref().map(|rule| format!("now {rule}"));
        let details = Vec::from_iter([status, successor, file.reason.clone()].into_iter().flatten());
        let details = if details.is_empty() { String::new() } else { format!("  ({})", details.join("; ")) };
        out.line(format!("  {}", one_line(&format!("{}  {}{details}", file.rule, full_path(file)))))?;
        if let Some(strings) = &file.strings {
            out.line(format!("    {}", one_line(&describe_strings(strings))))?;
        }
    }
    Ok(())
}

fn full_path(file: &ComparedFile) -> String {
    super::test::full_path(&file.path, file.member.as_deref())
}

fn describe_strings(ComparedStrings { matching, missing }: &ComparedStrings) -> String {
    let list = |identifiers: &[String]| match identifiers.len().saturating_sub(MAX_STRINGS) {
        0 => identifiers.join(" "),
        more => format!("{} and {more} more", identifiers[..MAX_STRINGS].join(" ")),
    };
    match (matching.is_empty(), missing.is_empty()) {
        (true, _) => "no string matches".to_owned(),
        (false, true) => format!("all strings match: {}", list(matching)),
        (false, false) => format!("matching: {}; missing: {}", list(matching), list(missing)),
    }
}
