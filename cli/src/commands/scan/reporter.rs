//! Prints the findings, warnings and receipt of `dragnet scan`.

use std::{
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::mpsc::Receiver,
    time::Duration,
};

use anyhow::Result;
use client::{dataset_values::describe_unset, scan::FileScan};
use findings::Finding;
use local_scan::ListingTotals;
use tokio::time::Instant;
use types::{ArchiveTotals, Cause, Decision, FileVerdict};

use super::{Args, FailOn, Receipt, escaped, min_severity::SeverityFilter};
use crate::{
    render::{
        Out, Progress, ScanBar, StdoutClosed, bytes, count, elapsed, export::Export, findings as shown, one_line,
        plural, rate,
    },
    report::notify,
    signals::Interrupted,
};

/// Maximum delay before buffered findings are printed.
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);

/// Prints scan results and accumulates the receipt.
pub(super) struct Reporter<'a> {
    out: &'a mut Out,
    /// The writer for CSV, OCSF, ECS or SARIF output. `None` for text and JSON.
    export: Option<Export>,
    all_matches: bool,
    fail_on: &'a FailOn,
    bar: Option<ScanBar>,
    by_rule: shown::RuleSummary,
    pub(super) receipt: Receipt,
    listed: ListingTotals,
    started: Instant,
    flushed: Instant,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(out: &'a mut Out, args: &'a Args) -> Self {
        let (all_matches, fail_on) = (args.matches, &args.fail_on);
        let export = args.format.and_then(|format| Export::new(format, all_matches));
        let bar = (out.has_bars() && export.is_none()).then(ScanBar::new);
        let receipt = Receipt {
            archives: ArchiveTotals::new(args.archives.limits().is_some()),
            severity_filter: args.min_severity.map(SeverityFilter::new),
            ..Receipt::default()
        };
        let (by_rule, started) = (shown::RuleSummary::default(), Instant::now());
        Self {
            out,
            export,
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

    /// Counts a file, warns about the parts that were not scanned, and prints its findings.
    pub(super) fn file(&mut self, path: &Path, mut scan: FileScan) -> Result<()> {
        let Decision { verdict, causes } = scan.decide();
        let is_matched = verdict == FileVerdict::Matched;
        let outcome = causes.first().filter(|_| !is_matched).map(|cause| self.receipt.count(*cause));
        self.receipt.clean += u64::from(verdict == FileVerdict::Clean);
        self.receipt.matched += u64::from(is_matched);
        self.receipt.partly_scanned += u64::from(is_matched && !causes.is_empty());
        self.receipt.bytes += if outcome.is_none() { scan.bytes } else { 0 };
        causes.iter().for_each(|cause| *self.receipt.causes.entry(*cause).or_default() += 1);
        scan.archive.iter().for_each(|report| self.receipt.archives.add(report));
        self.receipt.packed_programs += u64::from(scan.packed_programs);
        if scan.no_rules && self.receipt.causes[&Cause::NoRules] == 1 {
            self.warn("no_rules", None, Cause::NO_RULES_TEXT);
        }
        let effect = if is_matched { ", so it may have more findings" } else { "" };
        if let Some(report) = scan.archive.as_ref().filter(|report| !report.problems.is_empty()) {
            let problems = corpus::display_key(report.describe_problems().as_bytes());
            let message = format!("the archive {} was not fully scanned{effect}: {problems}", escaped(path));
            self.warn(outcome.unwrap_or("partly_scanned"), Some(path), &message);
        }
        for (cause, reason) in &scan.failures {
            let (kind, action) = match outcome {
                Some(outcome) => (outcome, "failed to scan"),
                None if *cause == Cause::Changed => ("partly_scanned", "failed to scan all of"),
                None => ("rule_failed", "some rules failed on"),
            };
            self.warn(kind, Some(path), &format!("{action} {}: {}", escaped(path), one_line(reason)));
        }
        // The outcome is decided first, so that a file with hidden findings is never clean.
        if let Some(filter) = &mut self.receipt.severity_filter {
            filter.apply(&mut scan.findings);
        }
        self.print_findings(&scan.findings)
    }

    fn print_findings(&mut self, rows: &[Finding]) -> Result<()> {
        self.receipt.findings += rows.len() as u64;
        if let Some(export) = &mut self.export {
            return rows.iter().try_for_each(|row| export.finding(row, None, self.out));
        }
        if self.out.is_json() {
            return shown::print_ndjson(rows, self.out);
        }
        for row in rows {
            self.by_rule.add(row);
            let block = shown::format_finding(row, &self.by_rule.name(row), self.all_matches);
            self.clear_bar();
            self.out.styled(block)?;
        }
        if self.bar.is_some() { self.out.flush() } else { Ok(()) }
    }

    fn clear_bar(&self) {
        if let Some(bar) = &self.bar {
            bar.hide();
        }
    }

    /// Counts and reports the directories that could not be listed completely.
    pub(super) fn unreadable_dirs(&mut self, dir_errors: &Receiver<(PathBuf, String)>) {
        for (dir, error) in dir_errors.try_iter() {
            self.receipt.folders_unreadable += 1;
            let message = format!("failed to list all of directory {}: {error}", escaped(&dir));
            self.warn("unreadable_directory", Some(&dir), &message);
        }
    }

    /// Warns on standard error and in SARIF that some results are missing. `kind` is the ID of the SARIF notification.
    pub(super) fn warn(&mut self, kind: &str, path: Option<&Path>, message: &str) {
        if let Some(export) = &mut self.export {
            export.error(kind, path.map(|path| path.as_os_str().as_bytes()), message);
        }
        self.clear_bar();
        notify(format!("warning: {message}"));
    }

    /// Warns once about each of the `variables` that no dataset sets.
    pub(super) fn unset_variables(&mut self, mut variables: Vec<String>, reason: &str) {
        variables.retain(|variable| !self.receipt.unset_variables.contains(variable));
        if variables.is_empty() {
            return;
        }
        let message = one_line(&describe_unset(&variables, reason));
        if let Some(export) = &mut self.export {
            export.warning("unset_variables", &message);
        }
        self.clear_bar();
        notify(format!("warning: {message}"));
        self.receipt.unset_variables.append(&mut variables);
    }

    pub(super) fn tick(&mut self, listed: ListingTotals) -> Result<()> {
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

    /// Prints the receipt. Fails if the scan was interrupted or a `--fail-on` condition is met. A closed standard
    /// output does not mask either failure.
    pub(super) fn finish(mut self, hint: &str, interrupted: Option<Interrupted>) -> Result<()> {
        drop(self.bar.take());
        self.receipt.interrupted = interrupted.is_some();
        if self.listed.files == 0 && self.receipt.not_listed.filtered > 0 {
            self.warn(
                "all_excluded",
                None,
                "the patterns exclude every file; they are case-sensitive, and only '**' matches '/'",
            );
        }
        match (interrupted, self.print_receipt(hint).and_then(|()| self.out.flush())) {
            (Some(interrupted), _) => Err(interrupted.into()),
            (None, Err(error)) if !error.is::<StdoutClosed>() => Err(error),
            (None, _) => self.fail_on.check(&self.receipt),
        }
    }

    /// Ends the report, and prints the receipt as one line on standard error.
    fn finish_export(&mut self, mut export: Export) -> Result<()> {
        let receipt = &self.receipt;
        let mut terms: Vec<_> = receipt.terms().collect();
        if receipt.interrupted {
            terms.push((receipt.not_scanned, "not scanned"));
            export.error("interrupted", None, "the scan was interrupted before all files were scanned");
        }
        let terms: Vec<_> = terms.iter().map(|(files, outcome)| format!("{} {outcome}", count(*files))).collect();
        let (findings, files) = (plural(receipt.findings, "finding"), plural(receipt.files, "file"));
        let mut line = format!("{findings} in {files}: {}", terms.join(", "));
        let not_listed = crate::render::skipped::text(receipt.not_listed);
        if !not_listed.is_empty() {
            export.warning("not_listed", &format!("not listed: {not_listed}"));
            line = format!("{line}; not listed: {not_listed}");
        }
        if let Some(effect) = receipt.severity_filter.as_ref().and_then(SeverityFilter::describe) {
            export.warning("min_severity", &effect);
            line = format!("{line}; {effect}");
        }
        if let Some(downloads) = receipt.downloads {
            line = format!("{line}; bucket: {downloads}");
        }
        export.finish(!receipt.interrupted, Some(serde_json::to_value(receipt)?), self.out)?;
        self.out.flush()?;
        notify(line);
        Ok(())
    }

    fn headline_without_findings(&self, so_far: &str) -> String {
        let receipt = &self.receipt;
        let headline = match &receipt.severity_filter {
            Some(filter) if filter.hidden_findings > 0 => {
                format!("no findings of severity {} or higher{so_far}", filter.min_severity)
            }
            Some(_) | None => format!("nothing was found{so_far}"),
        };
        match receipt.done() - receipt.clean - receipt.matched + receipt.partly_scanned {
            0 => headline,
            files => format!("{headline}, but {} could not be fully scanned", plural(files, "file")),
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
        if let Some(export) = self.export.take() {
            return self.finish_export(export);
        }
        if self.out.is_json() {
            return self.out.value(&serde_json::json!({ "receipt": self.receipt }));
        }
        let so_far = if interrupted { ", before it was interrupted" } else { "" };
        if findings > 0 {
            self.out.styled(self.by_rule.table())?;
            let rules = plural(self.by_rule.rules(), "rule");
            self.out.line(format!("\n{} by {rules}{so_far}", plural(findings, "finding")))?;
        } else {
            self.out.line(self.headline_without_findings(so_far))?;
        }
        if let Some(effect) = self.receipt.severity_filter.as_ref().and_then(SeverityFilter::describe) {
            self.out.line(effect)?;
        }
        self.out.line(format!("\n  bytes    {} in {}, {}", bytes(scanned), elapsed(time), rate(scanned, time)))?;
        if let Some(downloads) = self.receipt.downloads {
            self.out.line(format!("  bucket   {downloads}"))?;
        }
        let mut terms: Vec<_> = self.receipt.terms().collect();
        if interrupted {
            terms.push((self.receipt.not_scanned, "not scanned"));
        }
        for line in crate::render::receipt::sum(&terms, files, "listed") {
            self.out.line(line)?;
        }
        if !self.receipt.causes.is_empty() {
            let causes: Vec<_> =
                self.receipt.causes.iter().map(|(it, files)| format!("{} {it}", count(*files))).collect();
            self.out.line(format!("  causes    {}", causes.join(", ")))?;
        }
        if let Some(line) = crate::render::archives::line(&self.receipt.archives, "omit --no-archives") {
            self.out.line(line)?;
        }
        if let Some(packed) = crate::render::receipt::packed_programs(self.receipt.packed_programs) {
            self.out.line(format!("  packed    {packed}"))?;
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
                let listing = if self.receipt.downloads.is_some() { "listing" } else { "directory walk" };
                self.out.line(format!("  not listed: the remaining files, because the {listing} was interrupted"))
            }
            (true, true) => Ok(()),
        }
    }
}
