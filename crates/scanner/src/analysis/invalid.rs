//! The reasons for rejecting a ruleset's artifact.

use serde::{Deserialize, Serialize};
use types::VersionError;

/// The reason why an artifact cannot be used.
///
/// Causes are kept as text, because the sandboxed process sends them to its parent.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum InvalidArtifact {
    #[error("failed to parse the ruleset artifact: {reason}")]
    Unparsable { reason: String },
    /// [`types::RulesetArtifact::validate`] failed.
    #[error("{reason}")]
    Malformed { reason: String },
    #[error("the ruleset has more than {limit} rules; divide it into several rulesets")]
    TooManyRules { limit: usize },
}

impl InvalidArtifact {
    /// Returns the error for an artifact that cannot be decoded.
    pub fn unparsable(error: &dyn std::error::Error) -> Self {
        Self::Unparsable { reason: error.to_string() }
    }
}

impl From<VersionError> for InvalidArtifact {
    fn from(error: VersionError) -> Self {
        Self::Malformed { reason: error.to_string() }
    }
}
