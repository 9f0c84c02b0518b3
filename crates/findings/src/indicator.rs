//! The indicator of a threat report for which a finding's rule was generated.

use serde_json::Value;

use crate::Finding;

/// Returns the indicator's value and its description, or `None` if no report generated the rule.
pub fn indicator(finding: &Finding) -> Option<(String, String)> {
    // Other rules may use the same metadata names for something else.
    if !finding.ruleset.starts_with("report-") {
        return None;
    }
    let metadata: Vec<(String, Value)> = serde_json::from_str(&finding.metadata).ok()?;
    let text = |key: &str| metadata.iter().find(|(name, _)| name == key).and_then(|(_, value)| value.as_str());
    let title = text("report")?;
    Some((text("indicator")?.to_owned(), text("description").unwrap_or(title).to_owned()))
}
