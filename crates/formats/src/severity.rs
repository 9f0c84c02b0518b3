//! Maps the severity in a rule's metadata to one of five levels.

use findings::Finding;
use types::Severity;

/// Returns a finding's severity level, or `None` if the rule's severity is missing or not recognized.
///
/// A numeric severity is a score from 0 to 100. The thresholds match the web UI: 40 is medium, 70 is high and 90 is
/// critical.
pub fn severity(finding: &Finding) -> Option<Severity> {
    let text = findings::severity(finding)?.trim().to_ascii_lowercase();
    Some(match text.as_str() {
        "info" | "informational" => Severity::Informational,
        "low" => Severity::Low,
        "medium" | "moderate" => Severity::Medium,
        "high" => Severity::High,
        "critical" => Severity::Critical,
        score => match score.parse::<u64>().ok()? {
            0..40 => Severity::Low,
            40..70 => Severity::Medium,
            70..90 => Severity::High,
            90.. => Severity::Critical,
        },
    })
}
