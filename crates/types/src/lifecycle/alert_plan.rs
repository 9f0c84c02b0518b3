//! The alerts of a scan result, where they differ from one alert for each new finding ID.

use serde::{Deserialize, Serialize};

use super::{Notify, QuietScope, Transition};
use crate::Timestamp;

/// The namespace of a report's rules for hashes and file names, which look-ups also answer.
pub const IDENTITY_NAMESPACE: &str = "identities";

/// The alert of a finding that continues or reopens an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    pub finding: u128,
    /// The ID under which the alert is sent.
    pub alert: u128,
    /// See [`Chain::item`](super::Chain::item).
    pub item: u128,
    pub transition: Transition,
    pub notify: Notify,
    /// The predecessor's first-found time.
    pub earlier_found: Option<Timestamp>,
}

/// The exceptions that a sender applies to one scan result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertPlan {
    /// Sorted by finding.
    pub due: Vec<Due>,
    /// The findings that do not alert, as in [`Comparison::unchanged`](super::Comparison::unchanged).
    pub unchanged: Vec<u8>,
    /// Whether a report has already shown the findings in [`IDENTITY_NAMESPACE`].
    pub skips_identities: bool,
    /// Whether to skip the rules of the query that became the ruleset, because its existing matches must not alert.
    /// Added in log format 15.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_query_rules: bool,
    /// The files that a replay omits, sorted. Their findings all had later versions when it was requested.
    pub carried: Vec<u32>,
    /// The findings in existing files that must not alert. Added in log format 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quiet: Vec<QuietScope>,
    /// Restricts a replay to the findings that were first found at or after this time. Added in log format 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found_since: Option<Timestamp>,
}
