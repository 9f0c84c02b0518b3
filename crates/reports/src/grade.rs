//! Describes the kinds and grades of hits for the HTTP API. [`types::report`] defines and assigns them.

use utoipa::ToSchema;

use crate::definition::Definition;

/// The prefix of every rule whose hits are only possible, so that one suppression keeps them all from alerting.
pub(crate) const POSSIBLE_PREFIX: &str = "possible_hit_";

/// The way in which a file has an indicator, from the most to the least conclusive.
#[derive(Debug, ToSchema)]
#[schema(as = HitKind, rename_all = "snake_case")]
pub enum HitKindSchema {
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
#[derive(Debug, ToSchema)]
#[schema(as = Grade, rename_all = "snake_case")]
pub enum GradeSchema {
    Strong,
    /// The hit may also occur on a host that is not affected.
    Possible,
    /// A user has dismissed the hit or its indicator.
    Dismissed,
}

impl Definition {
    /// Returns whether any hit can be graded as possible.
    pub(crate) fn has_possible_hits(&self) -> bool {
        self.hunted().any(|entry| entry.indicator.possible || entry.possible_rule.is_some())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use utoipa::PartialSchema as _;

    use super::*;
    use crate::{Grade, HitKind};

    #[test]
    fn schemas_list_every_kind_and_grade() {
        assert_eq!(json!(HitKindSchema::schema())["enum"], json!(HitKind::ALL));
        assert_eq!(json!(GradeSchema::schema())["enum"], json!(Grade::ALL));
    }
}
