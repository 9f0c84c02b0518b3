//! Decides what kind of evidence a hit is, and how strong.

use indicators::IndicatorKind;
use serde::Serialize;
use utoipa::ToSchema;

use crate::definition::{Definition, Entry};

/// The prefix of every rule whose hits are only possible, so that one suppression keeps them all from alerting.
pub(crate) const POSSIBLE_PREFIX: &str = "possible_hit_";
/// The prefix of every pattern that matches text without one or both of its boundaries.
pub(crate) const FRAGMENT_PREFIX: &str = "$part";

/// The way in which a file has an indicator, from the most to the least conclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HitKind {
    /// The file has the hash.
    FileHash,
    /// The YARA rule matches the file.
    Rule,
    /// The file contains the hash as text.
    RecordedHash,
    /// The file has the name.
    FileName,
    /// The file contains the text as a whole token.
    Token,
    /// The file is binary, and contains the text without its boundaries.
    Fragment,
}

/// The strength of a hit, best first. Only `strong` means that a host is affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    Strong,
    /// The hit may also occur on a host that is not affected.
    Possible,
    /// A user has dismissed the hit or its indicator.
    Dismissed,
}

impl HitKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::FileHash => "file_hash",
            Self::Rule => "rule",
            Self::RecordedHash => "recorded_hash",
            Self::FileName => "file_name",
            Self::Token => "token",
            Self::Fragment => "fragment",
        }
    }
}

impl Grade {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Strong => "strong",
            Self::Possible => "possible",
            Self::Dismissed => "dismissed",
        }
    }
}

impl Definition {
    /// Returns whether any hit can be graded as possible.
    pub(crate) fn has_possible_hits(&self) -> bool {
        self.hunted().any(|entry| entry.indicator.possible || entry.possible_rule.is_some())
    }
}

impl Entry {
    /// Grades a file that a look-up has found.
    pub(crate) fn grade_look_up(&self) -> (HitKind, Grade) {
        (if self.indicator.kind.is_hash() { HitKind::FileHash } else { HitKind::FileName }, self.best_grade())
    }

    /// Grades a finding of one of the entry's rules. `is_fragment` is whether only fragment patterns matched.
    pub(crate) fn grade_finding(&self, rule: &str, is_fragment: bool) -> (HitKind, Grade) {
        if self.possible_rule.as_deref() == Some(rule) {
            return (HitKind::Fragment, Grade::Possible);
        }
        let kind = match self.indicator.kind {
            IndicatorKind::YaraRule => HitKind::Rule,
            kind if kind.is_hash() => HitKind::RecordedHash,
            _ if is_fragment => HitKind::Fragment,
            _ => HitKind::Token,
        };
        (kind, self.best_grade())
    }

    fn best_grade(&self) -> Grade {
        if self.indicator.possible { Grade::Possible } else { Grade::Strong }
    }
}
