//! `dragnet rules test`: runs local rules on a sample of the cluster's corpora, without pushing them.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use authoring::test_report::{RuleTest, RuleTestEstimate, RuleTestMatch, RuleTestSample};
use client::coverage::Coverage;
use protocol::v1;
use types::Name;

use super::{Context, Options, compile_with_program, explain::format_duration, weak};
use crate::{
    render::{Align, Out, Table, bytes, count, elapsed, percent, plural},
    report::{CheckFailed, notify},
};

const EXIT_FALSE_POSITIVES: u8 = 3;
const EXIT_UNTESTED: u8 = 4;
/// Maximum number of rows in each printed list. This limit does not apply to `--json`.
const MAX_ROWS: usize = 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
One worker scans a random sample of each corpus for a few seconds. Nothing is stored, and no hunt starts.

Exits with 3 if a rule matches a file of the known-good corpus, and with 4 if that corpus could not be sampled or \
is not fully listed.

Examples:
  dragnet rules test draft.yar                           sample all corpora
  dragnet rules test draft.yar --corpus incoming
  dragnet rules test my-rules/ --known-good clean-os     also look for false positives
  dragnet rules test my-rules/ --known-good clean-os --seconds 60 --json")]
pub struct Test {
    /// A .yar or .yara file, or a directory of them
    path: PathBuf,
    #[command(flatten)]
    options: Options,
    /// Sample only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// A corpus of harmless files, in which every match is a false positive
    #[arg(long, value_name = "NAME")]
    known_good: Option<Name>,
    /// Time to spend scanning, from 1 to 60
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Seed that selects the sample. Use a different seed to test on other files
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    seed: u32,
}

pub(super) async fn run(args: Test, ctx: &mut Context) -> Result<()> {
    let Test { path, options, corpora, known_good, seconds, seed } = args;
    let (artifact, program) = compile_with_program(&path, &options, ctx.out.is_json())?;
    let request = v1::TestRulesRequest {
        tenant: ctx.cluster.tenant().to_string(),
        artifact: authoring::push::encode(&artifact),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        known_good: known_good.map(|name| name.to_string()).unwrap_or_default(),
        time_limit_seconds: seconds,
        seed,
    };
    let report = RuleTest::new(ctx.cluster.test_rules(request).await?, &program.units);
    let by_hash = program.units.iter().all(|unit| unit.precondition.tests_only_hashes());
    let printed = if ctx.out.is_json() { ctx.out.object(&report) } else { print(&report, by_hash, &mut ctx.out) };
    let printed = printed.and_then(|()| ctx.out.flush());
    if !ctx.out.is_json() {
        warn_about_index(&report);
    }
    // A false positive takes precedence over a print error. The error for a closed standard output exits with 0, which
    // would hide the failed check.
    report.known_good.as_ref().map_or(Ok(()), |sample| check_known_good(sample, &report.gaps)).and(printed)
}

/// Warns about rules for which the content index excludes too few files. Lists the least selective rule first.
fn warn_about_index(report: &RuleTest) {
    let defeating = report.rules.iter().filter(|rule| rule.defeats_index);
    let mut shares: Vec<_> = defeating.map(|rule| (rule.index_read_share.unwrap_or_default(), &rule.rule)).collect();
    shares.sort_by(|a, b| b.0.total_cmp(&a.0));
    let names: Vec<_> = shares.iter().map(|(share, rule)| format!("{rule} ({:.0}%)", share * 100.0)).collect();
    if !names.is_empty() {
        let rules = plural(names.len() as u64, "rule");
        let names = weak::list(&names.iter().map(String::as_str).collect::<Vec<_>>());
        notify(format!("warning: {rules} would read over 10% of the indexed bytes: {names}"));
        notify("help: require longer strings, or use `dragnet rules push --selective-first` to run the others first");
    }
}

fn check_known_good(sample: &RuleTestSample, gaps: &Coverage) -> Result<()> {
    let RuleTestSample { corpus, sampled_files, unscanned_files, findings, error, .. } = sample;
    let (exit_code, message) = match error {
        _ if *findings > 0 => (EXIT_FALSE_POSITIVES, format!("{} in {corpus}", plural(*findings, "false positive"))),
        Some(error) => (EXIT_UNTESTED, format!("failed to test on the known-good corpus {corpus}: {error}")),
        None if sampled_files == unscanned_files => {
            (EXIT_UNTESTED, format!("no file of the known-good corpus {corpus} was scanned; see `dragnet corpus list`"))
        }
        None => {
            // A sample is valid without its unscanned files, but not without a part of the corpus.
            let mut unlisted = gaps.open_gaps().filter(|gap| !gap.kind.is_read_failure());
            let Some(gap) = unlisted.find(|gap| gap.corpus.as_ref() == Some(corpus)) else { return Ok(()) };
            (EXIT_UNTESTED, format!("the known-good corpus is not fully listed: {}", gap.message))
        }
    };
    Err(CheckFailed { exit_code, message }.into())
}

fn print(report: &RuleTest, by_hash: bool, out: &mut Out) -> Result<()> {
    print_samples(report, out)?;
    print_rules(report, out)?;
    let findings = report.corpora.iter().map(|sample| sample.findings).sum();
    print_list("matches", report.matches.iter().map(describe_match), findings, out)?;
    let false_positives = report.known_good.as_ref().map_or(0, |sample| sample.findings);
    print_list("false positives", report.false_positives.iter().map(describe_match), false_positives, out)?;
    let unscanned = report.unscanned.iter().map(|file| {
        let reason = file.reason.as_ref().map_or(String::new(), |reason| format!(" ({reason})"));
        format!("{}  {}{reason}", file.outcome, file.path)
    });
    let total = report.corpora.iter().chain(&report.known_good).map(|sample| sample.unscanned_files).sum();
    print_list("not fully scanned", unscanned, total, out)?;
    match &report.estimate {
        Some(estimate) => out.line(format!("\n{}", describe_estimate(estimate, by_hash))),
        None if report.corpora.is_empty() => Ok(()),
        None => out.line("\nfull hunt: no estimate, because a corpus could not be sampled"),
    }
}

fn print_samples(report: &RuleTest, out: &mut Out) -> Result<()> {
    let right = ["sampled", "of files", "share", "size", "matched", "no result"].map(|title| (title, Align::Right));
    let mut table = Table::new(&[&[("corpus", Align::Left)], &right[..]].concat());
    let hunted = report.corpora.iter().map(|sample| (sample, ""));
    let samples: Vec<_> = hunted.chain(report.known_good.iter().map(|sample| (sample, " (known good)"))).collect();
    for (sample, note) in &samples {
        table.row([
            format!("{}{note}", sample.corpus),
            count(sample.sampled_files),
            count(sample.files),
            percent(sample.sampled_files, sample.files),
            bytes(sample.sampled_bytes),
            count(sample.matched_files),
            count(sample.unscanned_files),
        ]);
    }
    out.line(table)?;
    for (sample, _) in samples.iter().filter(|(sample, _)| sample.bucket_requests > 0) {
        let reads = crate::render::receipt::bucket_reads(sample.bucket_requests, sample.bucket_bytes);
        out.line(format!("bucket of {}: {reads}", sample.corpus))?;
    }
    report.gaps.iter().try_for_each(|gap| {
        let action = gap.action.as_ref().filter(|_| !gap.permanent).map(|action| format!("; {action}"));
        out.line(crate::render::one_line(&format!("gap: {}{}", gap.message, action.unwrap_or_default())))
    })
}

fn print_rules(report: &RuleTest, out: &mut Out) -> Result<()> {
    let right = ["findings", "expected", "false positives", "ran on", "time"].map(|title| (title, Align::Right));
    let mut table = Table::new(&[&[("rule", Align::Left)], &right[..], &[("slow on", Align::Left)]].concat());
    for rule in report.rules.iter().take(MAX_ROWS) {
        table.row([
            rule.rule.clone(),
            count(rule.findings),
            count(rule.estimated_findings),
            if report.known_good.is_some() { count(rule.false_positives) } else { "-".to_owned() },
            count(rule.ran_on_files),
            format_duration(seconds(rule.seconds)),
            rule.slow.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    out.line(format!("\n{table}"))?;
    match report.rules.len().saturating_sub(MAX_ROWS) {
        0 => Ok(()),
        more => out.line(format!("and {}; --json lists all", plural(more as u64, "other rule"))),
    }
}

fn print_list(title: &str, lines: impl Iterator<Item = String>, total: u64, out: &mut Out) -> Result<()> {
    let lines: Vec<_> = lines.take(MAX_ROWS).collect();
    if lines.is_empty() {
        return Ok(());
    }
    let shown =
        if total > lines.len() as u64 { format!(" ({} of {})", lines.len(), count(total)) } else { String::new() };
    out.line(format!("\n{title}{shown}:"))?;
    lines.iter().try_for_each(|line| out.line(format!("  {}", crate::render::one_line(line))))
}

fn describe_match(found: &RuleTestMatch) -> String {
    let member = found.member.as_ref().map_or(String::new(), |member| format!("{}{member}", types::MEMBER_SEPARATOR));
    format!("{}  {}{member}", found.rule, found.path)
}

/// Describes the full hunt. `by_hash` means that it skips files by their stored hashes, and not by a content index.
fn describe_estimate(estimate: &RuleTestEstimate, by_hash: bool) -> String {
    let excludes = if by_hash { "stored hashes exclude" } else { "the index excludes" };
    let excluded = estimate.index_excluded_bytes.map(|excluded| format!(" ({excludes} {})", bytes(excluded)));
    format!(
        "full hunt: {}, {}{}, about {}, about {} on {}",
        plural(estimate.files, "file"),
        bytes(estimate.bytes),
        excluded.unwrap_or_default(),
        plural(estimate.findings, "finding"),
        elapsed(seconds(estimate.seconds).max(Duration::from_millis(100))),
        plural(estimate.workers.into(), "idle worker"),
    )
}

fn seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_names_what_excludes_files() {
        let estimate = RuleTestEstimate {
            files: 7,
            bytes: 378,
            index_excluded_bytes: Some(100),
            findings: 2,
            seconds: 0.1,
            workers: 1,
        };
        for (by_hash, excludes) in [(true, "stored hashes exclude"), (false, "the index excludes")] {
            let expected =
                format!("full hunt: 7 files, 378 B ({excludes} 100 B), about 2 findings, about 0.1 s on 1 idle worker");
            assert_eq!(describe_estimate(&estimate, by_hash), expected);
        }
    }
}
