//! `--format`: prints findings as CSV, OCSF, ECS or SARIF.

use anyhow::Result;
use findings::{Finding, FindingId, Presence, Suppressed};
use formats::{Decision, Problem, Report, ReportFormat, ReportOptions};
use serde_json::Value;

use super::{Out, escape_control_json};
use crate::report::UsageError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable text
    Text,
    /// One line per file, the same as --json
    Json,
    /// One row per finding
    Csv,
    /// One OCSF Detection Finding per line
    Ocsf,
    /// One Elastic Common Schema document per line
    Ecs,
    /// A SARIF 2.1.0 log, which also lists the files that were not scanned
    Sarif,
}

impl Format {
    /// Combines `--format` with the global `--json`, and sets the mode of `out` to match.
    pub fn resolve(requested: Option<Self>, out: &mut Out) -> Result<Self> {
        match (requested, out.is_json()) {
            (Some(Self::Json), _) | (None, true) => {
                *out = Out::new(true);
                Ok(Self::Json)
            }
            (Some(_), true) => Err(UsageError("--json conflicts with --format; use only one".to_owned()).into()),
            (format, false) => Ok(format.unwrap_or(Self::Text)),
        }
    }
}

/// A CSV, OCSF, ECS or SARIF report that is being written to standard output.
#[derive(Debug)]
pub struct Export(Report);

impl Export {
    /// Starts a report in `format`. Returns `None` for text and JSON, which each command prints in its own way.
    pub fn new(format: Format, include_matches: bool) -> Option<Self> {
        let format = match format {
            Format::Text | Format::Json => return None,
            Format::Csv => ReportFormat::Csv,
            Format::Ocsf => ReportFormat::Ocsf,
            Format::Ecs => ReportFormat::Ecs,
            Format::Sarif => ReportFormat::Sarif,
        };
        Some(Self(Report::new(format, ReportOptions { include_matches, now: findings::now() })))
    }

    pub fn shows_problems(&self) -> bool {
        self.0.shows_problems()
    }

    pub fn finding(&mut self, finding: &Finding, decision: Option<Decision<'_>>, out: &mut Out) -> Result<()> {
        print(&self.0.finding(finding, decision), out)
    }

    /// Like [`Self::finding`], for a finding in a cluster. `id` is the ID of the event.
    pub fn finding_as(
        &mut self,
        id: FindingId,
        finding: &Finding,
        decision: Option<Decision<'_>>,
        suppression: Option<Suppressed<'_>>,
        presence: Presence,
        out: &mut Out,
    ) -> Result<()> {
        print(&self.0.finding_as(id, finding, decision, suppression, presence), out)
    }

    /// Records that a file or the whole run lacks results. `kind` is a stable name, such as `timed_out`.
    pub fn error(&mut self, kind: &str, path: Option<&[u8]>, message: &str) {
        self.0.problem(&Problem { kind, path, message, is_error: true });
    }

    /// Adds a warning to the report, for input or results that were skipped on purpose.
    pub fn warning(&mut self, kind: &str, message: &str) {
        self.0.problem(&Problem { kind, path: None, message, is_error: false });
    }

    pub fn finish(self, is_successful: bool, receipt: Option<Value>, out: &mut Out) -> Result<()> {
        print(&self.0.finish(is_successful, receipt), out)
    }
}

/// Prints part of a report, with control characters replaced by JSON escapes.
///
/// This does not alter the data in any format. Escaped JSON parses to the same values, and the CSV output contains no
/// such characters.
fn print(text: &str, out: &mut Out) -> Result<()> {
    out.raw(escape_control_json(text).as_bytes())
}
