//! The receipt of `dragnet scan`, which counts every listed file under one outcome.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;
use types::{ArchiveTotals, Cause, Exception, Skipped};

use super::min_severity::SeverityFilter;
use crate::{commands::feeds::local::UsedRevision, render::receipt::bucket_reads};

/// The outcome counts of a scan, as `--json` prints them.
#[derive(Debug, Default, Serialize)]
pub(super) struct Receipt {
    pub(super) files: u64,
    pub(super) bytes: u64,
    pub(super) matched: u64,
    pub(super) clean: u64,
    pub(super) timed_out: u64,
    pub(super) crashed: u64,
    pub(super) unreadable: u64,
    pub(super) too_large: u64,
    pub(super) gone: u64,
    pub(super) not_found: u64,
    pub(super) ruleset_failed: u64,
    /// Number of files that were never scanned. Nonzero only if the scan was interrupted.
    pub(super) not_scanned: u64,
    pub(super) interrupted: bool,
    /// Number of findings that were shown.
    pub(super) findings: u64,
    /// `None` without `--min-severity`.
    #[serde(flatten)]
    pub(super) severity_filter: Option<SeverityFilter>,
    /// Number of files that have findings but were not fully scanned. Either some rules failed on such a file, or some
    /// of its archive members were not scanned.
    pub(super) partly_scanned: u64,
    /// Number of files with each cause, including matched files. A file can have several.
    pub(super) causes: BTreeMap<Cause, u64>,
    /// Number of matches that the prefilter wrongly skipped, as detected by the self-check.
    pub(super) prefilter_false_negatives: u64,
    pub(super) archives: ArchiveTotals,
    /// Number of UPX-packed programs among the scanned files and their members. They change no outcome.
    pub(super) packed_programs: u64,
    /// The dataset variables that the rules used without a value from a dataset.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) unset_variables: Vec<String>,
    pub(super) not_listed: Skipped,
    pub(super) folders_unreadable: u64,
    /// Number of folder placeholders in buckets. They are included in `not_listed.special`.
    #[serde(skip)]
    pub(super) placeholders: u64,
    /// `None` if no bucket was scanned.
    #[serde(flatten)]
    pub(super) downloads: Option<Downloads>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) feeds: Vec<UsedRevision>,
    pub(super) elapsed_ms: u64,
}

/// The download requests that a scan sent to buckets, including retries, and the bytes that it received.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Downloads {
    pub(super) bucket_requests: u64,
    pub(super) bucket_bytes: u64,
}

impl fmt::Display for Downloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bucket_reads(self.bucket_requests, self.bucket_bytes))
    }
}

impl Receipt {
    /// Counts a file that is neither matched nor clean. Returns the name of the field that counts it.
    pub(super) fn count(&mut self, cause: Cause) -> &'static str {
        let (counter, name) = match cause.exception() {
            _ if cause == Cause::NotFound => (&mut self.not_found, "not_found"),
            Exception::TooLarge => (&mut self.too_large, "too_large"),
            Exception::Gone => (&mut self.gone, "gone"),
            Exception::Unreadable => (&mut self.unreadable, "unreadable"),
            Exception::TimedOut => (&mut self.timed_out, "timed_out"),
            Exception::Crashed => (&mut self.crashed, "crashed"),
            Exception::Abandoned => (&mut self.ruleset_failed, "ruleset_failed"),
        };
        *counter += 1;
        name
    }

    /// Returns the number of files with each outcome, and the outcome's label. Omits a rare outcome if its count is 0.
    pub(super) fn terms(&self) -> impl Iterator<Item = (u64, &'static str)> + use<> {
        let always = [
            (self.matched, "matched"),
            (self.clean, "clean"),
            (self.timed_out, "timed out"),
            (self.crashed, "crashed the scanner"),
            (self.unreadable, "unreadable"),
        ];
        let rare = [
            (self.too_large, "too large"),
            (self.gone, "changed or deleted"),
            (self.not_found, "not found"),
            (self.ruleset_failed, "not scanned because a ruleset failed or no rule ran"),
        ];
        always.into_iter().chain(rare.into_iter().filter(|(files, _)| *files > 0))
    }

    /// Returns the number of files that have an outcome.
    pub(super) fn done(&self) -> u64 {
        self.terms().map(|(files, _)| files).sum()
    }
}
