//! Renders a stream of findings as the lines of a file.

use findings::{Finding, FindingId, Presence, Suppressed};
use serde_json::Value;
use types::Timestamp;

use crate::{Decision, Problem, csv, ecs, event::Event, ocsf, sarif, text::sorted_json};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReportFormat {
    /// A header, and one row per finding.
    Csv,
    /// One OCSF Detection Finding per line.
    Ocsf,
    /// One ECS document per line.
    Ecs,
    /// One SARIF 2.1.0 log, which is valid only once the report is finished.
    Sarif,
}

#[derive(Clone, Copy, Debug)]
pub struct ReportOptions {
    /// Whether to include matched bytes. Pattern names and offsets are always included.
    pub include_matches: bool,
    /// The current time. If the format requires a timestamp and a finding has none, this time is used instead.
    pub now: Timestamp,
}

/// A streaming renderer for one report. Its methods return the text to append to the file.
#[derive(Debug)]
pub struct Report {
    format: ReportFormat,
    options: ReportOptions,
    has_started: bool,
    sarif: sarif::Log,
}

impl Report {
    pub fn new(format: ReportFormat, options: ReportOptions) -> Self {
        Self { format, options, has_started: false, sarif: sarif::Log::default() }
    }

    /// Returns whether the format shows the problems that are passed to [`Self::problem`].
    pub fn shows_problems(&self) -> bool {
        self.format == ReportFormat::Sarif
    }

    /// Returns the text for a finding. The first call also includes the report's header.
    pub fn finding(&mut self, finding: &Finding, decision: Option<Decision<'_>>) -> String {
        self.finding_in(finding, decision, None, Presence::Current)
    }

    /// Like [`Self::finding`]. `suppression` is set if the finding is suppressed.
    pub fn finding_in(
        &mut self,
        finding: &Finding,
        decision: Option<Decision<'_>>,
        suppression: Option<Suppressed<'_>>,
        presence: Presence,
    ) -> String {
        self.finding_as(finding.id(), finding, decision, suppression, presence)
    }

    /// Like [`Self::finding_in`], with `id` as the ID by which collectors deduplicate events. CSV ignores it.
    pub fn finding_as(
        &mut self,
        id: FindingId,
        finding: &Finding,
        decision: Option<Decision<'_>>,
        suppression: Option<Suppressed<'_>>,
        presence: Presence,
    ) -> String {
        let event = Event { suppression, presence, ..Event::of_finding(id, finding, decision, self.options) };
        let header = self.header();
        let text = match self.format {
            ReportFormat::Csv => csv::row(&event, finding),
            ReportFormat::Ocsf => sorted_json(ocsf::detection_finding(&event)) + "\n",
            ReportFormat::Ecs => sorted_json(ecs::document(&event)) + "\n",
            ReportFormat::Sarif => self.sarif.result(&event, finding),
        };
        header + &text
    }

    /// Records a reason why the findings may be incomplete.
    pub fn problem(&mut self, problem: &Problem<'_>) {
        if self.shows_problems() {
            self.sarif.notify(problem);
        }
    }

    /// Returns the text that ends the report. `is_successful` is false if the command was interrupted or failed. In
    /// SARIF, `receipt` becomes a property of the `run` object.
    pub fn finish(mut self, is_successful: bool, receipt: Option<Value>) -> String {
        let header = self.header();
        match self.format {
            ReportFormat::Csv | ReportFormat::Ocsf | ReportFormat::Ecs => header,
            ReportFormat::Sarif => header + &self.sarif.finish(is_successful, receipt),
        }
    }

    fn header(&mut self) -> String {
        if std::mem::replace(&mut self.has_started, true) {
            return String::new();
        }
        match self.format {
            ReportFormat::Csv => csv::csv_header(csv::CsvOrder::CommandLine),
            ReportFormat::Ocsf | ReportFormat::Ecs => String::new(),
            ReportFormat::Sarif => sarif::header(),
        }
    }
}
