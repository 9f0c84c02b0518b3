//! Summarizes rule failures for display in hunt lists and receipts. A rule failure means that a rule produced no result
//! for a scanned file.

use protocol::v1;
use serde::Serialize;

use crate::text::plural;

/// The number of files for which some rules failed, and a sample of those rules.
#[derive(Debug, Clone, Serialize)]
pub struct RuleFailures<'a> {
    pub files: u64,
    /// A sample of the affected rules.
    pub rules: Vec<RuleFailure<'a>>,
}

/// A rule that has no result for a file, and the reason.
#[derive(Debug, Clone, Serialize)]
pub struct RuleFailure<'a> {
    pub rule: &'a str,
    pub why: &'a str,
}

impl<'a> RuleFailures<'a> {
    pub fn from_proto(gaps: Option<&'a v1::Gaps>) -> Option<Self> {
        let v1::Gaps { files, rules } = gaps?;
        let rules = rules.iter().map(|v1::RuleWithoutAnswer { rule, why }| RuleFailure { rule, why });
        Some(Self { files: *files, rules: rules.collect() })
    }

    /// Formats the summary as one line.
    pub fn text(&self) -> String {
        let rules: Vec<_> = self.rules.iter().map(|RuleFailure { rule, why }| format!("{rule}: {why}")).collect();
        format!("some rules failed on {} ({})", plural(self.files, "file"), rules.join("; "))
    }
}
