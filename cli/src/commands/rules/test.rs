//! `dragnet rules test`: runs local rules on some of the cluster's files, without pushing them.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use authoring::test_report::{ChosenFile, ChosenResult, RuleTest, RuleTestEstimate, RuleTestMatch, RuleTestSample};
use client::{Cluster, coverage::Coverage, dataset_values::describe_unset, rules::Existing};
use protocol::v1;
use types::Name;

use super::{
    Context, Options,
    comparison::{self, EXIT_UNTESTED, EXIT_WRONG_RESULTS},
    compile_with_program,
    explain::format_duration,
    test_files, weak,
};
use crate::{
    render::{Align, Out, Table, bytes, count, elapsed, one_line, percent, plural},
    report::{CheckFailed, notify},
};

/// Maximum number of rows in each printed list. This limit does not apply to `--json`.
const MAX_ROWS: usize = 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
One worker scans a random sample of each corpus for a few seconds. It also scans the files that the rules name by \
hash in their metadata, and warns if a rule misses one. Nothing is stored, and no hunt starts.

Exits with 3 if a rule matches a file of the known-good corpus or, with --against, if the rules lose a finding or miss a \
named sample. Exits with 4 if that is unknown, or if a file given with --file was not tested.

Examples:
  dragnet rules test draft.yar                           sample all corpora
  dragnet rules test my-rules/ --against team            preview a push to the ruleset team
  dragnet rules test draft.yar --file ~/Downloads/sample.bin
  dragnet rules test draft.yar --file '/data/mail.zip!/invoice.exe' --context
  dragnet rules test my-rules/ --known-good clean-os     also look for false positives
  dragnet rules test my-rules/ --against team --known-good clean-os --seconds 60 --json")]
pub struct Test {
    /// A .yar or .yara file, or a directory of them
    path: PathBuf,
    #[command(flatten)]
    options: Options,
    /// Preview a push to this ruleset: the findings that it loses and gains, and the alerts that it sends. The engine
    /// and the conventions default to the ruleset's
    #[arg(long, value_name = "RULESET")]
    against: Option<Name>,
    /// Test on this file or archive member, given by hash or path. A path that no corpus has is scanned on this machine.
    /// May be repeated. Implies --no-sample, unless a corpus is named
    #[arg(long = "file", value_name = "HASH|PATH", value_parser = test_files::parse_file)]
    files: Vec<String>,
    /// Print the bytes around the matches. A worker reads each listed file again
    #[arg(long)]
    context: bool,
    /// Scan no random sample
    #[arg(long, conflicts_with_all = ["corpora", "known_good", "seed"])]
    no_sample: bool,
    /// Sample only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// A corpus of harmless files, in which every match is a false positive. With --against, only new and changed rules
    /// that are enabled count
    #[arg(long, value_name = "NAME")]
    known_good: Option<Name>,
    /// Time to spend on the sample, from 1 to 60. Findings and chosen files get as long, and at least 30
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Seed that selects the sample. Use a different seed to test on other files
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u32,
}

pub(super) async fn run(args: Test, ctx: &mut Context) -> Result<()> {
    let Test { path, mut options, against, files, context, no_sample, corpora, known_good, seconds, seed } = args;
    if let Some(name) = &against {
        let deployed = ctx.cluster.ruleset(name).await?.ok_or_else(|| client::Error::NoSuchRuleset(name.clone()))?;
        options.engine.get_or_insert(protocol::engine(&deployed.engine)?);
        options.conventions.get_or_insert(protocol::conventions(&deployed.conventions)?);
    }
    let (artifact, program) = compile_with_program(&path, &options, ctx.out.is_json())?;
    let request = v1::TestRulesRequest {
        tenant: ctx.cluster.tenant().to_string(),
        artifact: authoring::push::encode(&artifact),
        skips_sample: no_sample || (!files.is_empty() && corpora.is_empty() && known_good.is_none()),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        known_good: known_good.map(|name| name.to_string()).unwrap_or_default(),
        time_limit_seconds: seconds,
        seed,
        against: against.as_ref().map(ToString::to_string).unwrap_or_default(),
        checks_samples: true,
        files,
        ..Default::default()
    };
    let mut response = ctx.cluster.test_rules(request).await?;
    Box::pin(super::test_local::scan_unstored(&mut response.chosen, &artifact)).await?;
    let report = RuleTest::new(response, &program.units);
    let by_hash = program.units.iter().all(|unit| unit.requires_known_bad || unit.precondition.tests_only_hashes());
    let printed = if ctx.out.is_json() {
        ctx.out.object(&report)
    } else {
        Box::pin(print(&report, by_hash, context.then_some(&ctx.cluster), &mut ctx.out)).await
    };
    let printed = printed.and_then(|()| ctx.out.flush());
    if !ctx.out.is_json() {
        warn_about_index(&report);
        for unset in &report.unset_variables {
            let reason = format!("no dataset of corpus {} has such a value", unset.corpus);
            notify(format!("warning: {}", one_line(&describe_unset(&unset.variables, &reason))));
        }
        if against.is_none()
            && let Some(samples) = &report.comparison
        {
            comparison::warn_about_samples(samples);
        }
    }
    let failures = [
        if against.is_some() { report.comparison.as_ref().and_then(comparison::check) } else { None },
        report.known_good.as_ref().and_then(|sample| check_known_good(sample, &report.gaps)),
        check_chosen(&report.chosen),
    ];
    // A failed check takes precedence over a print error. The error for a closed standard output exits with 0, which
    // would hide the failed check.
    match failures.into_iter().flatten().min_by_key(|failure| failure.exit_code) {
        Some(failure) => Err(failure.into()),
        None => printed,
    }
}

fn check_chosen(files: &[ChosenFile]) -> Option<CheckFailed> {
    let untested = files.iter().filter(|file| matches!(file.result, ChosenResult::NotStored | ChosenResult::Unknown));
    let message = match untested.count() as u64 {
        0 => return None,
        untested => format!("no result for {} of {}", count(untested), plural(files.len() as u64, "chosen file")),
    };
    Some(CheckFailed { exit_code: EXIT_UNTESTED, message })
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

fn check_known_good(sample: &RuleTestSample, gaps: &Coverage) -> Option<CheckFailed> {
    let RuleTestSample { corpus, sampled_files, unscanned_files, findings, error, .. } = sample;
    let (exit_code, message) = match error {
        _ if *findings > 0 => (EXIT_WRONG_RESULTS, format!("{} in {corpus}", plural(*findings, "false positive"))),
        Some(error) => (EXIT_UNTESTED, format!("failed to test on the known-good corpus {corpus}: {error}")),
        None if sampled_files == unscanned_files => {
            (EXIT_UNTESTED, format!("no file of the known-good corpus {corpus} was scanned; see `dragnet corpus list`"))
        }
        None => {
            // A sample is valid without its unscanned files, but not without a part of the corpus.
            let mut unlisted = gaps.open_gaps().filter(|gap| !gap.kind.is_read_failure());
            let gap = unlisted.find(|gap| gap.corpus.as_ref() == Some(corpus))?;
            (EXIT_UNTESTED, format!("the known-good corpus is not fully listed: {}", gap.message))
        }
    };
    Some(CheckFailed { exit_code, message })
}

/// Prints the parts of the test that ran. With `context`, reads the bytes around the matches from that cluster.
async fn print(report: &RuleTest, by_hash: bool, context: Option<&Cluster>, out: &mut Out) -> Result<()> {
    let has_sample = !report.corpora.is_empty() || report.known_good.is_some();
    let has_more = has_sample || !report.chosen.is_empty();
    if let Some(comparison) = &report.comparison {
        let names_samples = comparison.rules.iter().any(|rule| rule.left_out.is_none());
        if comparison.ruleset.is_some() {
            comparison::print(comparison, Existing::Alert, out)?;
        } else if names_samples || !has_more {
            out.line(one_line(&comparison.headline))?;
        }
        if has_more && (comparison.ruleset.is_some() || names_samples) {
            out.line("")?;
        }
    }
    test_files::print_chosen(&report.chosen, context, out).await?;
    if has_sample && !report.chosen.is_empty() {
        out.line("")?;
    }
    if has_sample {
        print_random_sample(report, by_hash, context, out).await?;
    }
    print_authors(report, out)
}

/// Prints the authors of the rules that matched.
fn print_authors(report: &RuleTest, out: &mut Out) -> Result<()> {
    let authored: Vec<_> = report.rules.iter().filter_map(|rule| Some((&rule.rule, rule.author.as_ref()?))).collect();
    print_heading("rule authors", authored.len(), authored.len() as u64, out)?;
    authored.iter().try_for_each(|(rule, author)| out.line(format!("  {rule}  {}", one_line(author))))
}

async fn print_random_sample(report: &RuleTest, by_hash: bool, context: Option<&Cluster>, out: &mut Out) -> Result<()> {
    print_samples(report, out)?;
    print_rules(report, out)?;
    let findings = report.corpora.iter().map(|sample| sample.findings).sum();
    print_matches("matches", &report.matches, findings, context, out).await?;
    let false_positives = report.known_good.as_ref().map_or(0, |sample| sample.findings);
    print_matches("false positives", &report.false_positives, false_positives, context, out).await?;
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
        out.line(one_line(&format!("gap: {}{}", gap.message, action.unwrap_or_default())))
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
    print_heading(title, lines.len(), total, out)?;
    lines.iter().try_for_each(|line| out.line(format!("  {}", one_line(line))))
}

/// Prints the heading of a list that shows `listed` of `total` entries, unless it is empty.
pub(super) fn print_heading(title: &str, listed: usize, total: u64, out: &mut Out) -> Result<()> {
    if listed == 0 {
        return Ok(());
    }
    let shown = if total > listed as u64 { format!(" ({listed} of {})", count(total)) } else { String::new() };
    out.line(format!("\n{title}{shown}:"))
}

async fn print_matches(
    title: &str,
    matches: &[RuleTestMatch],
    total: u64,
    context: Option<&Cluster>,
    out: &mut Out,
) -> Result<()> {
    print_heading(title, matches.len().min(MAX_ROWS), total, out)?;
    for found in matches.iter().take(MAX_ROWS) {
        let line = format!("{}  {}", found.rule, full_path(&found.path, found.member.as_deref()));
        out.line(format!("  {}", one_line(&line)))?;
        if context.is_some() {
            test_files::print_patterns(found, context, out).await?;
        }
    }
    Ok(())
}

/// Joins the path of a stored file and the name of its member.
pub(super) fn full_path(path: &str, member: Option<&str>) -> String {
    member.map_or_else(|| path.to_owned(), |member| format!("{path}{}{member}", types::MEMBER_SEPARATOR))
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
