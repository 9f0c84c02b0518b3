//! A tenant's policy for findings: suppressions, rule overrides and default severities.
//!
//! This module has the data and its validation. A policy takes effect when findings are read or alerted. Scans
//! depend only on its [`DisabledRules`].

mod disabled;
mod overrides;
mod suppression;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use disabled::DisabledRules;
pub use overrides::{DefaultSeverity, MAX_OVERRIDE_CHANGES, OverrideSpec, Overrides, RuleOverride, RuleRef};
pub use suppression::{Suppression, SuppressionId, SuppressionTarget};

use crate::Name;

/// Maximum length of the reason for a suppression or an override.
pub const MAX_REASON_CHARS: usize = 500;

/// The suppressions, rule overrides and default severities of one tenant.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FindingPolicy {
    /// The suppressions by the [ID of their target](SuppressionTarget::id), including expired ones.
    pub suppressions: BTreeMap<SuppressionId, Suppression>,
    pub overrides: Overrides,
    /// The default severities by ruleset. A ruleset need not exist. Added in log format 15.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub default_severities: BTreeMap<Name, DefaultSeverity>,
}

impl FindingPolicy {
    pub fn is_empty(&self) -> bool {
        self.suppressions.is_empty() && self.overrides.is_empty() && self.default_severities.is_empty()
    }
}

/// Checks the reason for a suppression or an override.
pub fn check_reason(reason: &str) -> Result<(), String> {
    if reason.chars().nth(MAX_REASON_CHARS).is_some() {
        return Err(format!("the reason is too long; use at most {MAX_REASON_CHARS} characters"));
    }
    match reason.trim().is_empty() {
        true => Err("the reason is empty; say why the change is needed".to_owned()),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_has_1_to_500_characters() {
        let reasons = [String::new(), " \n".to_owned(), "a".to_owned(), "é".repeat(500), "a".repeat(501)];
        assert_eq!(reasons.map(|reason| check_reason(&reason).is_ok()), [false, false, true, true, false]);
    }
}
