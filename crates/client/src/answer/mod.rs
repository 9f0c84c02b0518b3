//! The one answer for a file: its result, its findings, each hunt's outcome and its dataset values.
//!
//! A look-up finds the file's places, and the leader explains them. Every front end shows this structure.

mod combine;
mod explain;
mod hunts;
mod path;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::Serialize;
use types::{Severity, Timestamp};
use utoipa::ToSchema;

pub use path::PathAnswer;

use crate::{
    dataset_values::{DatasetValue, FileDatasets},
    text::serialize_time,
    triage::TriageState,
};

/// The result for a file. The first one that applies wins.
///
/// A file is `matched` if a finding is neither suppressed nor a false positive, and `dismissed` if it has only such
/// findings. The result is `unknown` if some places were not explained, or if no listing has found the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileResult {
    Matched,
    Incomplete,
    Pending,
    Unknown,
    Dismissed,
    Clean,
    Excluded,
}

/// The results of all hunts for some content, or for the file at a path. Its texts are untrusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct FileAnswer {
    pub result: FileResult,
    /// The main reason for the result.
    pub reason: String,
    /// The action that completes the result, with commands in backticks.
    #[schema(required)]
    pub remedy: Option<String>,
    /// The codes of the reasons why a match may have been missed, such as `encrypted`. A matched file may have some.
    pub causes: Vec<String>,
    /// Whether every explained place has been deleted, changed or excluded. The result is then its last one.
    pub gone: bool,
    /// The highest level among the findings that are not dismissed.
    #[schema(required)]
    pub severity_level: Option<Severity>,
    /// At most 200 findings in the content and its archive members. Dismissed ones come last, and severe ones first.
    pub findings: Vec<AnswerFinding>,
    /// Number of findings in the explained places, including those that are not listed.
    pub total_findings: u64,
    /// Each hunt's outcome. Places with the same outcome share an entry.
    pub hunts: Vec<AnswerHunt>,
    pub explained_places: u64,
    /// The places that the answer leaves out, and why. The result is then neither `clean` nor `dismissed`.
    #[schema(required)]
    pub unexplained: Option<String>,
    /// For a path that is clean or dismissed, the time of the last listing. The file may have changed since.
    #[serde(serialize_with = "serialize_time", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub listed_at: Option<Timestamp>,
    /// The current dataset values, after [`Self::set_datasets`]. The HTTP API has a route for them, because a dataset
    /// may be slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub datasets: Option<FileDatasets>,
    /// The values that a finding's scan saw, if they differ from `datasets`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(ignore)]
    pub earlier_datasets: Vec<DatasetValue>,
    /// All values that a finding's scan saw.
    #[serde(skip)]
    scanned_datasets: Vec<DatasetValue>,
}

/// A finding in a file's answer. Paths and member names are escaped for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct AnswerFinding {
    pub id: String,
    pub ruleset: String,
    pub rule: String,
    #[schema(required)]
    pub severity_level: Option<Severity>,
    pub corpus: String,
    /// Path of the stored file.
    pub path: String,
    /// The name of the member that matched in each nested archive, outermost first. Empty for the stored file itself.
    pub member: Vec<String>,
    /// Whether the stored file has since been deleted, changed or excluded.
    pub gone: bool,
    /// Whether the finding is kept only because work on it has started. It then does not affect the result.
    pub kept: bool,
    pub state: TriageState,
    /// The note of the triage decision. Empty if there is none.
    pub note: String,
    /// Null unless the finding is suppressed or its rule is disabled.
    #[schema(required)]
    pub suppression: Option<AnswerSuppression>,
    /// Whether the finding is suppressed or a false positive.
    pub dismissed: bool,
}

/// The reason why a finding does not alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct AnswerSuppression {
    /// Null if the rule is disabled.
    #[schema(required)]
    pub id: Option<String>,
    pub reason: String,
}

/// One hunt's outcome for a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub struct AnswerHunt {
    pub ruleset: String,
    pub corpus: String,
    /// The ruleset's current version.
    pub version: u32,
    /// The version of the last result. Null if there is none.
    #[schema(required)]
    pub scanned_version: Option<u32>,
    /// The receipt's term: `matched`, `clean`, `timed_out`, `crashed`, `too_large`, `unreadable`, `gone`, `abandoned` or
    /// `pending`. It is `no_rules` if all rules are disabled or private, and `not_opened` for a member in a corpus
    /// that no longer opens archives.
    pub outcome: String,
    /// The codes of the reasons why the last result may have missed a match.
    pub causes: Vec<String>,
    /// Null if the outcome needs no explanation.
    #[schema(required)]
    pub reason: Option<String>,
    /// The action that completes the scan, with commands in backticks.
    #[schema(required)]
    pub remedy: Option<String>,
    /// Number of places with this outcome.
    pub places: u64,
}

impl FileAnswer {
    fn new(result: FileResult, reason: String, remedy: Option<String>) -> Self {
        Self {
            result,
            reason,
            remedy,
            causes: Vec::new(),
            gone: false,
            severity_level: None,
            findings: Vec::new(),
            total_findings: 0,
            hunts: Vec::new(),
            explained_places: 0,
            unexplained: None,
            listed_at: None,
            datasets: None,
            earlier_datasets: Vec::new(),
            scanned_datasets: Vec::new(),
        }
    }

    /// Returns the answer for a file whose places are unknown. `why` completes "because".
    pub fn without_places(why: &str) -> Self {
        Self::of_places(&[], Some(format!("no place is explained, because {why}")))
    }

    /// Accounts for a finding that is not dismissed, and that may be in an unexplained place.
    pub fn include_match(&mut self, rule: &str, severity_level: Option<Severity>) {
        if self.unexplained.is_none() {
            return;
        }
        if self.result != FileResult::Matched {
            self.result = FileResult::Matched;
            self.reason = format!("rule {rule} matched");
        }
        self.severity_level = self.severity_level.max(severity_level);
    }

    /// Adds the current dataset values, and the differing ones that a finding's scan saw.
    pub fn set_datasets(&mut self, current: FileDatasets) {
        let is_current = |scanned: &DatasetValue| {
            let mut same_dataset = current.values.iter().filter(|value| value.dataset == scanned.dataset);
            same_dataset.any(|value| value.state == scanned.state && value.value == scanned.value)
        };
        self.earlier_datasets = self.scanned_datasets.iter().filter(|value| !is_current(value)).cloned().collect();
        self.datasets = Some(current);
    }
}

impl fmt::Display for FileResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Matched => "matched",
            Self::Incomplete => "incomplete",
            Self::Pending => "pending",
            Self::Unknown => "unknown",
            Self::Dismissed => "dismissed",
            Self::Clean => "clean",
            Self::Excluded => "excluded",
        })
    }
}
