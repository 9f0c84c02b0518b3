//! The severity of a finding, from the metadata of its rule.

use serde_json::Value;

use crate::Finding;

/// Metadata names that state a severity, in order of preference.
///
/// signature-base, Valhalla and YARA Forge use `score` (0 to 100), and ReversingLabs uses `tc_detection_factor` (up to
/// 5).
const NAMES: [&str; 11] = [
    "severity",
    "severity_level",
    "score",
    "threat_score",
    "threat_level",
    "risk_score",
    "risk_level",
    "tc_detection_factor",
    "level",
    "priority",
    "weight",
];

/// Returns the severity from the rule's metadata. The severity can be any text. Metadata names are matched
/// case-insensitively.
pub fn severity(finding: &Finding) -> Option<String> {
    let metadata: Vec<(String, Value)> = serde_json::from_str(&finding.metadata).ok()?;
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()).filter(|text| !text.trim().is_empty()),
        other => Some(other.to_string()),
    };
    NAMES.iter().find_map(|candidate| {
        metadata.iter().filter(|(name, _)| name.eq_ignore_ascii_case(candidate)).find_map(|(_, value)| text(value))
    })
}
