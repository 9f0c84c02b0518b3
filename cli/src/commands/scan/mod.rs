//! `dragnet scan`: scans files once, locally or on a cluster.

mod archives;
mod fail_on;
mod on_cluster;
mod receipt;
mod selection;

use std::{
    fs,
    num::NonZeroUsize,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, channel},
    time::Duration,
};

use anyhow::{Context as _, Result};
use findings::{Finding, Match};
use local_scan::{FileReport, ListedFile, ListingTotals, Outcome, ScanFailure, ScanPlan};
use scanner::wire::{HashPolicy, Hit, PatternMatch, RuleFailure, Settings, metadata_as_json};
use tokio::time::Instant;
use types::{ArchiveReport, ArchiveTotals, Digest, Name, Skipped};

use self::{
    archives::ArchiveArgs,
    fail_on::FailOn,
    receipt::{Receipt, Unscanned},
    selection::Selection,
};
use super::{
    Context,
    rules::{Options, compile_with_program},
};
use crate::{
    examples,
    render::{Out, Progress, ScanBar, StdoutClosed, bytes, elapsed, findings as shown, plural, rate, shell_quote},
    report::notify,
    signals::{Interrupt, Interrupted},
};

/// Maximum delay before buffered findings are printed.
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);
const UNREADABLE: &str = "the file could not be read to its end, or was truncated";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Directories are scanned recursively, and archives are unpacked in memory. Symbolic links, special files and pseudo file systems such as /proc in directories are \
skipped and counted in the receipt. Files are scanned in sandboxed processes on all cores, so a file that crashes or \
hangs a scanner does not affect the others. No dataset is queried. With --json, each line is a file with its rules, \
as `dragnet findings --json` prints it, and the last line is the receipt.

A scan that finishes exits with 0, whatever it found. For scripts and CI, --fail-on changes that.

With --on-cluster, a worker scans each file immediately with the cluster's rulesets. Nothing is stored. With \
--stored, the arguments are files in corpora: a path as findings show it, or a SHA-256.

Examples:
  dragnet scan ~/Downloads
  dragnet scan --rules my-rules/ /usr/bin
  dragnet scan --rules php.yar --matches /var/www upload.zip
  dragnet scan --rules downloaded/ --skip-invalid --define environment=production /srv
  dragnet scan --rules my-rules/ /usr/bin --json | jq -r '.path // empty'
  dragnet scan --rules my-rules/ --include '**/*.php' --exclude 'cache/**' /var/www
  dragnet scan --rules my-rules/ --fail-on findings,unscanned upload/
  dragnet scan --on-cluster upload.zip
  dragnet scan --on-cluster --ruleset webshells --stored /var/www/index.php")]
pub struct Args {
    /// YARA rule file, or a directory of them [default: the bundled example rules]
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
    /// Files and directories to scan
    #[arg(value_name = "FILE|DIR", required = true)]
    targets: Vec<PathBuf>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    archives: ArchiveArgs,
    #[command(flatten)]
    fail_on: FailOn,
    /// Scan on a cluster worker, with the cluster's active rulesets
    #[arg(long, conflicts_with_all = ["rules", "definitions", "skip_invalid", "follow_links", "no_cache", "threads", "timeout"])]
    pub(crate) on_cluster: bool,
    /// Use only this ruleset of the cluster. May be repeated
    #[arg(long = "ruleset", value_name = "NAME", requires = "on_cluster")]
    rulesets: Vec<Name>,
    /// Scan files that are already in a corpus, given by path or SHA-256
    #[arg(long, requires = "on_cluster")]
    stored: bool,
    /// Show every match of a finding
    #[arg(long)]
    matches: bool,
    /// Number of files to scan in parallel [default: one per core]
    #[arg(long, value_name = "N")]
    threads: Option<NonZeroUsize>,
    /// Timeout per file
    #[arg(long, alias = "timeout-s", value_name = "DURATION")]
    #[arg(default_value = "60s", value_parser = scanner::parse_file_timeout)]
    timeout: Duration,
    /// Disable the prefilter and run every rule on every file. Much slower
    #[arg(long, alias = "no-sieve", conflicts_with = "on_cluster")]
    no_prefilter: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let result = if args.on_cluster { on_cluster::run(&args, ctx).await } else { run_locally(&args, &mut ctx.out) };
    result.map_err(|error| args.fail_on.check_aborted(error))
}

fn run_locally(args: &Args, out: &mut Out) -> Result<()> {
    let Args { rules, options, targets, selection, threads, timeout, no_prefilter, .. } = args;
    let rules = rules.as_deref();
    let mut listed = Vec::new();
    for target in targets {
        let metadata = fs::metadata(target).with_context(|| format!("cannot access {}", target.display()))?;
        listed.push((target.as_path(), metadata));
    }
    let unpack = args.archives.unpack()?;
    let (name, (_, program)) = match rules {
        Some(path) => (super::rules::default_name(path).ok(), compile_with_program(path, options, out.is_json())?),
        None => {
            let examples_dir = tempfile::tempdir().context("failed to create a temporary directory")?;
            examples::write_rules(examples_dir.path())?;
            notify("no --rules given: using the bundled example rules, which detect common traits but not all malware");
            ("examples".parse().ok(), compile_with_program(examples_dir.path(), options, out.is_json())?)
        }
    };
    let name = name.map_or_else(|| "rules".to_owned(), |name: types::Name| name.to_string());
    let plan = ScanPlan {
        units: program.units.into(),
        scanners: threads.map_or_else(local_scan::cores, NonZeroUsize::get),
        launcher: local_scan::launcher(
            *timeout,
            Settings { rules_are_checked: true, ..Settings::default() },
            !no_prefilter,
        ),
        hash: HashPolicy::IfMatched,
        unpack,
        deadline: None,
    };
    let interrupt = Interrupt::listen()?;
    let mut interrupted = None;
    let is_cancelled = || {
        interrupted = interrupt.try_recv().or(interrupted);
        interrupted.is_some()
    };
    let mut reporter = Reporter::new(out, args);
    let (error_sender, dir_errors) = channel();
    let mut skipped = Skipped::default();
    let list = |put: &mut dyn FnMut(ListedFile) -> bool| {
        skipped = selection.list(&listed, put, &|dir, error| {
            let _ = error_sender.send(format!("failed to list all of directory {}: {error}", escaped(dir)));
        });
    };
    local_scan::scan(&plan, list, is_cancelled, |report, listed| {
        reporter.unreadable_dirs(&dir_errors);
        let Some(report) = report else { return reporter.tick(listed) };
        for warning in report.prefilter_warnings() {
            reporter.receipt.prefilter_false_negatives += 1;
            reporter.warn(&warning);
        }
        let FileReport { index, path, outcome, false_negatives: _ } = report;
        if let Outcome::Scanned { archive: Some(report), hits, .. } = &outcome {
            reporter.archive(&path, report, !hits.is_empty());
        }
        match outcome {
            // Some rules have no result, so the file cannot be counted as clean.
            Outcome::Scanned { hits, rule_failures, .. } if hits.is_empty() && !rule_failures.is_empty() => {
                let reason = rule_failures.iter().map(|failure| format!("{}: {}", failure.rule, failure.reason));
                reporter.scan_failed(&path, &ScanFailure::Engine(reason.collect::<Vec<_>>().join("; ")));
            }
            Outcome::Scanned { size, sha256, hits, rule_failures, archive, output: _ } => {
                for RuleFailure { rule, reason, .. } in &rule_failures {
                    reporter.warn(&format!("rule {rule} failed on {}: {reason}", escaped(&path)));
                }
                let file = ScannedFile {
                    index,
                    path: &path,
                    size,
                    sha256: sha256.map_or(Digest::of(b""), Digest::from_bytes),
                };
                let unit = |hit: &Hit| program.owners.get(&hit.namespace, &hit.rule);
                let rows = hits.into_iter().filter_map(|hit| Some((unit(&hit)?, hit)));
                let rows: Vec<_> = rows.map(|(unit, hit)| finding(&name, &file, unit, hit)).collect();
                match archive.as_ref().and_then(ArchiveReport::exception) {
                    Some(exception) if rows.is_empty() => reporter.receipt.count(exception.into()),
                    exception => {
                        reporter.receipt.partly_scanned += u64::from(exception.is_some() || !rule_failures.is_empty());
                        reporter.scanned(size, &rows)?;
                    }
                }
            }
            Outcome::Failed(failure) => reporter.scan_failed(&path, &failure),
        }
        reporter.tick(listed)
    })?;
    // The process is about to exit, and freeing thousands of preconditions would take 5% of a short run.
    std::mem::forget(plan);
    reporter.unreadable_dirs(&dir_errors);
    reporter.receipt.not_listed = skipped;
    let mut next = hunt_hint(rules, options, targets, selection);
    if rules.is_none() && reporter.receipt.findings == 0 {
        next.insert_str(0, "to see example findings: dragnet scan /usr/bin\n");
    }
    reporter.finish(&next, interrupted)
}

struct ScannedFile<'a> {
    index: u64,
    path: &'a Path,
    size: u64,
    /// The file's SHA-256. It is computed only for files with findings.
    sha256: Digest,
}

fn finding(ruleset: &str, file: &ScannedFile<'_>, unit: Digest, hit: Hit) -> Finding {
    let Hit { part: _, namespace, rule, tags, metadata, matches, truncated, member } = hit;
    let found =
        |PatternMatch { pattern, offset, length, data, xor_key }| Match { pattern, offset, length, data, xor_key };
    let path = file.path.as_os_str().as_bytes();
    Finding {
        tenant: String::new(),
        ruleset: ruleset.to_owned(),
        version: 0,
        corpus: String::new(),
        segment: 0,
        file: u32::try_from(file.index).unwrap_or(u32::MAX),
        key: path.to_vec(),
        path: path.to_vec(),
        size: file.size,
        sha256: file.sha256,
        member: member.map(|member| *member),
        namespace,
        rule,
        tags,
        metadata: metadata_as_json(&metadata),
        unit,
        engine: engine::ENGINE_NAME.to_owned(),
        engine_version: engine::engine_version().to_owned(),
        matches: matches.into_iter().map(found).collect(),
        matches_truncated: truncated,
        found_in: 0,
        first_found: Some(findings::now()),
        enrichment: Vec::new(),
    }
}

/// Prints scan results and accumulates the receipt.
struct Reporter<'a> {
    out: &'a mut Out,
    all_matches: bool,
    fail_on: &'a FailOn,
    bar: Option<ScanBar>,
    by_rule: shown::RuleSummary,
    receipt: Receipt,
    listed: ListingTotals,
    started: Instant,
    flushed: Instant,
}

impl<'a> Reporter<'a> {
    fn new(out: &'a mut Out, args: &'a Args) -> Self {
        let (all_matches, fail_on) = (args.matches, &args.fail_on);
        let bar = out.has_bars().then(ScanBar::new);
        let receipt = Receipt { archives: ArchiveTotals::new(args.archives.limits().is_some()), ..Receipt::default() };
        let (by_rule, started) = (shown::RuleSummary::default(), Instant::now());
        Self {
            out,
            all_matches,
            fail_on,
            bar,
            by_rule,
            receipt,
            listed: ListingTotals::default(),
            started,
            flushed: started,
        }
    }

    fn scanned(&mut self, size: u64, rows: &[Finding]) -> Result<()> {
        self.receipt.bytes += size;
        *(if rows.is_empty() { &mut self.receipt.clean } else { &mut self.receipt.matched }) += 1;
        self.receipt.findings += rows.len() as u64;
        if self.out.is_json() {
            return shown::print_ndjson(rows, self.out);
        }
        for row in rows {
            self.by_rule.add(row);
            let block = shown::format_finding(row, &self.by_rule.name(row), self.all_matches);
            self.clear_bar();
            self.out.line(block)?;
        }
        if self.bar.is_some() { self.out.flush() } else { Ok(()) }
    }

    /// Adds an archive to the totals, and warns about the parts that were not scanned. Does not count its outcome.
    fn archive(&mut self, path: &Path, report: &ArchiveReport, has_findings: bool) {
        self.receipt.archives.add(report);
        if !report.problems.is_empty() {
            let problems: Vec<_> = report.problems.iter().map(ToString::to_string).collect();
            let (path, problems) = (escaped(path), corpus::display_key(problems.join("; ").as_bytes()));
            let effect = if has_findings { ", so it may have more findings" } else { "" };
            self.warn(&format!("the archive {path} was not fully scanned{effect}: {problems}"));
        }
    }

    fn clear_bar(&self) {
        if let Some(bar) = &self.bar {
            bar.hide();
        }
    }

    fn scan_failed(&mut self, path: &Path, failure: &ScanFailure) {
        let (outcome, reason) = match failure {
            ScanFailure::TimedOut => (Unscanned::TimedOut, "timed out".to_owned()),
            ScanFailure::Crashed(status) => (Unscanned::Crashed, format!("the scanner crashed ({status})")),
            ScanFailure::Engine(reason) => (Unscanned::Crashed, reason.clone()),
            ScanFailure::Unreadable => (Unscanned::Unreadable, UNREADABLE.to_owned()),
            ScanFailure::NotOpened(error) => (Unscanned::Unreadable, error.to_string()),
        };
        self.unscanned(path, outcome, &reason);
    }

    fn unscanned(&mut self, path: &Path, outcome: Unscanned, reason: &str) {
        self.receipt.count(outcome);
        self.warn(&format!("failed to scan {}: {reason}", escaped(path)));
    }

    /// Counts and reports the directories that could not be listed completely.
    fn unreadable_dirs(&mut self, dir_errors: &Receiver<String>) {
        for reason in dir_errors.try_iter() {
            self.receipt.folders_unreadable += 1;
            self.warn(&reason);
        }
    }

    fn warn(&self, message: &str) {
        self.clear_bar();
        notify(format!("warning: {message}"));
    }

    fn tick(&mut self, listed: ListingTotals) -> Result<()> {
        self.listed = listed;
        let now = Instant::now();
        // Flush periodically, so that a pipe's reader does not wait for the buffer to fill.
        if now.duration_since(self.flushed) >= FLUSH_INTERVAL {
            self.flushed = now;
            self.out.flush()?;
        }
        let Receipt { matched, bytes, .. } = self.receipt;
        if let Some(bar) = &mut self.bar {
            let files_done = self.receipt.done();
            let progress = Progress { files_done, files: listed.files, bytes_done: bytes, bytes: listed.bytes };
            bar.update(&progress, matched, now);
        }
        Ok(())
    }

    /// Prints the receipt. An interruption or a `--fail-on` condition is an error, even if the output was closed.
    fn finish(mut self, hint: &str, interrupted: Option<Interrupted>) -> Result<()> {
        drop(self.bar.take());
        self.receipt.interrupted = interrupted.is_some();
        if self.listed.files == 0 && self.receipt.not_listed.filtered > 0 {
            self.warn("the patterns exclude every file; they are case-sensitive, and only '**' matches '/'");
        }
        match (interrupted, self.print_receipt(hint).and_then(|()| self.out.flush())) {
            (Some(interrupted), _) => Err(interrupted.into()),
            (None, Err(error)) if !error.is::<StdoutClosed>() => Err(error),
            (None, _) => self.fail_on.check(&self.receipt),
        }
    }

    fn print_receipt(&mut self, hint: &str) -> Result<()> {
        let time = self.started.elapsed();
        self.receipt.files = self.listed.files;
        self.receipt.elapsed_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let Receipt { files, bytes: scanned, findings, .. } = self.receipt;
        let interrupted = self.receipt.interrupted;
        if interrupted {
            self.receipt.not_scanned = files.saturating_sub(self.receipt.done());
        }
        if self.out.is_json() {
            return self.out.object(&serde_json::json!({ "receipt": self.receipt }));
        }
        let so_far = if interrupted { ", before it was interrupted" } else { "" };
        if findings > 0 {
            self.out.line(self.by_rule.table())?;
            let rules = plural(self.by_rule.rules(), "rule");
            self.out.line(format!("\n{} by {rules}{so_far}", plural(findings, "finding")))?;
        } else {
            self.out.line(format!("nothing was found{so_far}"))?;
        }
        self.out.line(format!("\n  bytes    {} in {}, {}", bytes(scanned), elapsed(time), rate(scanned, time)))?;
        let mut terms: Vec<_> = self.receipt.terms().collect();
        if interrupted {
            terms.push((self.receipt.not_scanned, "not scanned"));
        }
        for line in crate::render::receipt::sum(&terms, files, "listed") {
            self.out.line(line)?;
        }
        if let Some(line) = crate::render::archives::line(&self.receipt.archives, "omit --no-archives") {
            self.out.line(line)?;
        }
        let not_listed = crate::render::skipped::text(self.receipt.not_listed);
        if !not_listed.is_empty() {
            self.out.line(format!("  not listed: {not_listed}"))?;
        }
        if self.receipt.prefilter_false_negatives > 0 {
            let missed = plural(self.receipt.prefilter_false_negatives, "false negative");
            self.out
                .line(format!("  prefilter: {missed}; clean files may match too, so scan again with --no-prefilter"))?;
        }
        match (interrupted, self.listed.is_complete) {
            (false, _) => self.out.line(format!("\n{hint}")),
            (true, false) => {
                self.out.line("  not listed: the remaining files, because the directory walk was interrupted")
            }
            (true, true) => Ok(()),
        }
    }
}

/// Escapes an untrusted path for display on a terminal.
fn escaped(path: &Path) -> String {
    corpus::display_key(path.as_os_str().as_bytes())
}

/// Returns a hint with the commands that hunt continuously with the same rules in the same directory.
fn hunt_hint(rules: Option<&Path>, options: &Options, targets: &[PathBuf], selection: &Selection) -> String {
    let word =
        |path: PathBuf, otherwise: &str| path.to_str().and_then(shell_quote).unwrap_or_else(|| otherwise.to_owned());
    let dir = targets.iter().find(|target| target.is_dir()).and_then(|target| fs::canonicalize(target).ok());
    let dir = dir.map_or_else(|| "DIR".to_owned(), |dir| word(dir, "DIR"));
    let (first, rules) = match rules {
        Some(rules) => ("", word(rules.to_owned(), "RULES")),
        None => ("dragnet rules examples my-rules && ", "my-rules".to_owned()),
    };
    format!(
        "to hunt continuously, including new files: run dragnet up, and in another terminal \
         {first}dragnet corpus add files {dir}{} && dragnet rules push {rules}{}",
        selection.to_shell_args(),
        options.to_shell_args()
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn accepts_current_and_old_flag_names() {
        for line in ["scan --timeout 2m --no-prefilter file", "scan --timeout-s 120 --no-sieve file"] {
            let Command { args } = Command::try_parse_from(line.split(' ')).unwrap();
            assert_eq!((args.timeout, args.no_prefilter), (Duration::from_secs(120), true), "{line}");
        }
    }
}
