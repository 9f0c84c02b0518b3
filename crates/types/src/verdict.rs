//! The verdict that a corpus's gating rulesets give a file.

use std::fmt;

use serde::Serialize;

/// Maximum number of gating rulesets per corpus.
pub const MAX_GATING_RULESETS: usize = 16;

/// The verdict of one version of a file. Only [`Self::Clean`] allows its use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FileVerdict {
    /// The file is unknown, or a gating ruleset has yet to scan it.
    #[default]
    Pending,
    /// Every gating ruleset scanned all of the file, and it has no blocking finding.
    Clean,
    /// The file has a finding that is neither suppressed nor a false positive.
    Matched,
    /// The file has no blocking finding, but could not be scanned in full.
    Incomplete,
}

impl FileVerdict {
    pub const ALL: [Self; 4] = [Self::Pending, Self::Clean, Self::Matched, Self::Incomplete];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Clean => "clean",
            Self::Matched => "matched",
            Self::Incomplete => "incomplete",
        }
    }
}

impl fmt::Display for FileVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
