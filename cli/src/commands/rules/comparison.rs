//! Prints what a draft gains and loses, and turns its verdict into an exit code.

use anyhow::Result;
use authoring::comparison::{
    ComparedChange, ComparedFile, ComparedResult, ComparedRule, ComparedSkip, ComparedStrings, Comparison,
    ComparisonCounts, ComparisonVerdict,
};
use client::rules::Existing;

use crate::{
    render::{Align, Out, Styled, Table, count, one_line, plural},
    report::{CheckFailed, notify},
};

/// The rules have a false positive, lose a finding or miss a sample.
pub(super) const EXIT_WRONG_RESULTS: u8 = 3;
pub(super) const EXIT_UNTESTED: u8 = 4;
/// Maximum number of rules, and of files with each result. This limit does not apply to `--json`.
const MAX_ROWS: usize = 20;
/// Maximum number of gained findings that are shown as examples.
const MAX_GAINS: usize = 5;
/// Maximum number of string identifiers in one list.
const MAX_STRINGS: usize = 12;

/// Prints the headline, a table of the rules, and the files that need attention.
pub(super) fn print(comparison: &Comparison, existing: Existing, out: &mut Out) -> Result<()> {
    let headline = headline(comparison, existing);
    out.line(one_line(headline))?;
    for gap in comparison.gaps.iter().filter(|gap| !headline.ends_with(gap.as_str())) {
        out.line(one_line(&format!("gap: {gap}")))?;
    }
    for gap in comparison.sample_gaps.iter() {
        let action = gap.action.as_ref().map(|action| format!("; {action}")).unwrap_or_default();
        out.line(one_line(&format!("gap: named samples may be stored: {}{action}", gap.message)))?;
    }
    for warning in &comparison.warnings {
        out.styled(Styled::message(one_line(&format!("warning: {warning}"))))?;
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
    print_gains(comparison, out)
}

pub(super) fn headline(comparison: &Comparison, existing: Existing) -> &str {
    match existing {
        Existing::Alert => &comparison.headline,
        Existing::Quiet => &comparison.quiet_headline,
    }
}

/// Returns the failure of a check that requires a draft to lose nothing.
pub(super) fn check(comparison: &Comparison) -> Option<CheckFailed> {
    let counts = &comparison.counts;
    match comparison.verdict {
        ComparisonVerdict::Safe => None,
        ComparisonVerdict::Loses => {
            let mut problems = Vec::new();
            if counts.lost > 0 {
                problems.push(format!("lose {}", plural(counts.lost, "finding")));
            }
            if counts.samples_missed > 0 {
                problems.push(format!("miss {}", plural(counts.samples_missed, "named sample")));
            }
            Some(CheckFailed {
                exit_code: EXIT_WRONG_RESULTS,
                message: format!("the rules {}", problems.join(" and ")),
            })
        }
        ComparisonVerdict::Unknown => Some(unknown(&match comparison.gaps.first() {
            Some(gap) => one_line(gap),
            None if counts.unknown > 0 => format!("{} could not be checked", plural(counts.unknown, "finding")),
            None => format!("{} could not be checked", plural(counts.samples_unknown, "named sample")),
        })),
    }
}

/// Returns the failure of a check whose result is unknown.
pub(super) fn unknown(reason: &str) -> CheckFailed {
    CheckFailed {
        exit_code: EXIT_UNTESTED,
        message: format!("it is unknown whether the rules lose anything ({reason})"),
    }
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
        let changed = format!("{} changed{}", plural((*changed_rules).into(), "rule"), describe_kinds(comparison));
        let added = count((*added_rules).into());
        let removed = count((*removed_rules).into());
        out.line(format!("against {ruleset} version {version}: {changed}, {added} added, {removed} removed"))?;
    }
    if rules.is_empty() {
        return Ok(());
    }
    let numbers = ["kept", "fixed", "moved", "lost", "unknown", "gained"].map(|title| (title, Align::Right));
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
            describe_gained(comparison, rule),
            describe_samples(counts),
        ]);
    }
    out.line(format!("\n{table}"))?;
    if rules.len() > MAX_ROWS {
        out.line(format!("these are the first {MAX_ROWS} rules; --json lists more"))?;
    }
    Ok(())
}

/// Counts the changed rules that are renamed or have only other metadata, as in ` (1 renamed)`.
fn describe_kinds(comparison: &Comparison) -> String {
    let mut parts = Vec::new();
    for (number, kind) in [(comparison.renamed_rules, "renamed"), (comparison.metadata_rules, "only in metadata")] {
        if number > 0 {
            parts.push(format!("{} {kind}", count(number.into())));
        }
    }
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) }
}

fn describe_gained(comparison: &Comparison, rule: &ComparedRule) -> String {
    match &comparison.gains {
        None => "unknown".to_owned(),
        // A rule with the same logic gains nothing, however small the sample is.
        Some(gains) if gains.exact || rule.same_logic || rule.change == ComparedChange::Removed => count(rule.gained),
        Some(_) if rule.gained == 0 => "0 in the sample".to_owned(),
        Some(_) => format!("about {}", count(rule.gained)),
    }
}

fn describe_change(rule: &ComparedRule) -> String {
    let change = match (rule.change, &rule.renamed_from) {
        (ComparedChange::Added, _) => "added".to_owned(),
        (ComparedChange::Removed, _) => "removed".to_owned(),
        (ComparedChange::Changed, Some(before)) if rule.same_logic => format!("renamed from {before}"),
        (ComparedChange::Changed, Some(before)) => format!("changed, and renamed from {before}"),
        (ComparedChange::Changed, None) if rule.same_logic => "same logic".to_owned(),
        (ComparedChange::Changed, None) => "changed".to_owned(),
    };
    match rule.left_out {
        Some(ComparedSkip::Disabled) => format!("{change}; disabled, left out"),
        Some(ComparedSkip::Held) => format!("{change}; held, left out"),
        None => change,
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

fn print_gains(comparison: &Comparison, out: &mut Out) -> Result<()> {
    let Some(gains) = &comparison.gains else { return Ok(()) };
    let title = if gains.exact { "gained" } else { "gained in the sample" };
    super::test::print_heading(title, gains.examples.len().min(MAX_GAINS), gains.sampled, out)?;
    for gain in gains.examples.iter().take(MAX_GAINS) {
        let path = super::test::full_path(&gain.path, gain.member.as_deref());
        out.line(format!("  {}", one_line(&format!("{}  {path}", gain.rule))))?;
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
