//! Maps the severity that a rule states to one of five levels.

use findings::Finding;
use types::Severity;

/// Returns the level of a finding, or `None` if its rule states no severity or an unknown one.
///
/// Numbers are scores from 0 to 100, with the same thresholds as in the web UI: 40 is medium, 70 high and 90 critical.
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
