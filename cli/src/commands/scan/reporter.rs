//! Prints the findings, warnings and receipt of `dragnet scan`.

use std::{
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::mpsc::Receiver,
    time::Duration,
};

use anyhow::Result;
use findings::Finding;
use local_scan::{ListingTotals, ScanFailure};
use tokio::time::Instant;
use types::{ArchiveReport, ArchiveTotals, Exception};

use super::{Args, FailOn, Receipt, UNREADABLE, Unscanned, escaped};
use crate::{
    render::{
        Out, Progress, ScanBar, StdoutClosed, bytes, count, elapsed, export::Export, findings as shown, plural, rate,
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
        let receipt = Receipt { archives: ArchiveTotals::new(args.archives.limits().is_some()), ..Receipt::default() };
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

    pub(super) fn scanned(&mut self, size: u64, rows: &[Finding]) -> Result<()> {
        self.receipt.bytes += size;
        *(if rows.is_empty() { &mut self.receipt.clean } else { &mut self.receipt.matched }) += 1;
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
            self.out.line(block)?;
        }
        if self.bar.is_some() { self.out.flush() } else { Ok(()) }
    }

    /// Adds an archive to the receipt's archive totals, and warns about the parts that were not scanned. The file's
    /// outcome is counted separately.
    pub(super) fn archive(&mut self, path: &Path, report: &ArchiveReport, has_findings: bool) {
        self.receipt.archives.add(report);
        if !report.problems.is_empty() {
            let problems: Vec<_> = report.problems.iter().map(ToString::to_string).collect();
            let (name, problems) = (escaped(path), corpus::display_key(problems.join("; ").as_bytes()));
            let effect = if has_findings { ", so it may have more findings" } else { "" };
            let outcome = report.exception().filter(|_| !has_findings);
            let message = format!("the archive {name} was not fully scanned{effect}: {problems}");
            self.warn(outcome.map_or("partly_scanned", Exception::as_str), Some(path), &message);
        }
    }

    fn clear_bar(&self) {
        if let Some(bar) = &self.bar {
            bar.hide();
        }
    }

    pub(super) fn scan_failed(&mut self, path: &Path, failure: &ScanFailure) {
        let (outcome, reason) = match failure {
            ScanFailure::TimedOut => (Unscanned::TimedOut, "timed out".to_owned()),
            ScanFailure::Crashed(status) => (Unscanned::Crashed, format!("the scanner crashed ({status})")),
            ScanFailure::Engine(reason) => (Unscanned::Crashed, reason.clone()),
            ScanFailure::Unreadable => (Unscanned::Unreadable, UNREADABLE.to_owned()),
            ScanFailure::NotOpened(error) => (Unscanned::Unreadable, error.to_string()),
            ScanFailure::Unavailable(exception, reason) => ((*exception).into(), reason.clone()),
        };
        self.unscanned(path, outcome, &reason);
    }

    pub(super) fn unscanned(&mut self, path: &Path, outcome: Unscanned, reason: &str) {
        self.receipt.count(outcome);
        self.warn(outcome.as_str(), Some(path), &format!("failed to scan {}: {reason}", escaped(path)));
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
        if let Some(downloads) = receipt.downloads {
            line = format!("{line}; bucket: {downloads}");
        }
        export.finish(!receipt.interrupted, Some(serde_json::to_value(receipt)?), self.out)?;
        self.out.flush()?;
        notify(line);
        Ok(())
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
            self.out.line(self.by_rule.table())?;
            let rules = plural(self.by_rule.rules(), "rule");
            self.out.line(format!("\n{} by {rules}{so_far}", plural(findings, "finding")))?;
        } else {
            self.out.line(format!("nothing was found{so_far}"))?;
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
                let listing = if self.receipt.downloads.is_some() { "listing" } else { "directory walk" };
                self.out.line(format!("  not listed: the remaining files, because the {listing} was interrupted"))
            }
            (true, true) => Ok(()),
        }
    }
}
