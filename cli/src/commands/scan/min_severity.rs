//! `--min-severity`: hides the findings below a level, and counts them.

use findings::Finding;
use serde::Serialize;
use types::Severity;

use crate::render::plural;

/// The level of `--min-severity` and its effect so far, as the receipt shows them.
#[derive(Debug, Serialize)]
pub(super) struct SeverityFilter {
    pub(super) min_severity: Severity,
    /// Number of findings below the level.
    pub(super) hidden_findings: u64,
    /// Number of matched files whose findings are all hidden.
    hidden_files: u64,
    /// Number of findings that are shown because they have no severity.
    findings_without_severity: u64,
}

impl SeverityFilter {
    pub(super) fn new(min_severity: Severity) -> Self {
        Self { min_severity, hidden_findings: 0, hidden_files: 0, findings_without_severity: 0 }
    }

    /// Removes the findings of one file that are below the level.
    ///
    /// A finding without a severity stays. Many rules for malware state none, and hiding their findings would let an
    /// infected file pass `--fail-on findings`.
    pub(super) fn apply(&mut self, rows: &mut Vec<Finding>) {
        let found = rows.len();
        rows.retain(|row| match findings::severity_level(row) {
            Some(level) => level >= self.min_severity,
            None => {
                self.findings_without_severity += 1;
                true
            }
        });
        self.hidden_findings += (found - rows.len()) as u64;
        self.hidden_files += u64::from(found > 0 && rows.is_empty());
    }

    /// Describes the effect, unless there was none.
    pub(super) fn describe(&self) -> Option<String> {
        let mut parts = Vec::new();
        if self.hidden_findings > 0 {
            let mut part = format!("hid {}", plural(self.hidden_findings, "finding"));
            if self.hidden_files > 0 {
                part.push_str(&format!(" ({} not shown)", plural(self.hidden_files, "matched file")));
            }
            parts.push(part);
        }
        if self.findings_without_severity > 0 {
            parts.push(format!("kept {} without a severity", plural(self.findings_without_severity, "finding")));
        }
        (!parts.is_empty()).then(|| format!("--min-severity {} {}", self.min_severity, parts.join(", and ")))
    }
}
