//! The sort orders of findings, and the pagination cursor that marks a position in an order.

use std::{fmt, str::FromStr};

use types::Severity;

/// The order of a page of findings or groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortBy {
    /// Newest first.
    #[default]
    Time,
    /// Highest severity level first, and newest first within a level. Findings without a level come last.
    Severity,
}

/// The position of a finding in a sort order. Findings that come first compare as greater.
///
/// A cursor consists only of the finding's own attributes. It therefore remains valid when findings are added or
/// removed, when the index is rebuilt, and on other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// 0 in the order by time. In the order by severity, 1 without a level, and 2 to 6 for the levels.
    pub(crate) rank: u8,
    pub(crate) time: u64,
    pub(crate) id: u128,
    // The remaining fields distinguish findings that share an ID.
    pub(crate) segment: u32,
    pub(crate) occurrence: u32,
}

/// The error for text that is not a [`Cursor`].
#[derive(Debug, thiserror::Error)]
#[error("invalid cursor; pass the next_cursor of the previous page")]
pub struct InvalidCursor;

impl Cursor {
    /// Returns the order that the cursor belongs to. A query in another order would skip or repeat findings, so callers
    /// must reject the cursor.
    pub fn sort_by(&self) -> SortBy {
        if self.rank == 0 { SortBy::Time } else { SortBy::Severity }
    }

    /// Converts a position in the order by time to one in the order `by`.
    #[inline]
    pub(super) fn sorted(self, by: SortBy, severity: Option<Severity>) -> Self {
        match by {
            SortBy::Time => self,
            SortBy::Severity => Self { rank: rank_of(severity), ..self },
        }
    }
}

/// Returns the rank in the order by severity. Clients hold cursors across an upgrade, so the numbers must not change.
#[inline]
fn rank_of(severity: Option<Severity>) -> u8 {
    match severity {
        None => 1,
        Some(Severity::Informational) => 2,
        Some(Severity::Low) => 3,
        Some(Severity::Medium) => 4,
        Some(Severity::High) => 5,
        Some(Severity::Critical) => 6,
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rank, time, id, segment, occurrence } = self;
        if *rank > 0 {
            write!(f, "s{rank}.")?;
        }
        write!(f, "{time:x}-{id:x}-{segment:x}-{occurrence:x}")
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        fn next<'a, T: TryFrom<u128>>(parts: &mut impl Iterator<Item = &'a str>) -> Result<T, InvalidCursor> {
            parts.next().and_then(|part| u128::from_str_radix(part, 16).ok()?.try_into().ok()).ok_or(InvalidCursor)
        }
        let (rank, text) = text.strip_prefix('s').and_then(|rest| rest.split_once('.')).unwrap_or(("0", text));
        let rank = rank.parse().map_err(|_| InvalidCursor)?;
        let parts = &mut text.splitn(4, '-');
        Ok(Self { rank, time: next(parts)?, id: next(parts)?, segment: next(parts)?, occurrence: next(parts)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn severities_keep_their_ranks() {
        let cursor: Cursor = "3e8-ab-1-0".parse().unwrap();
        assert_eq!(cursor.sorted(SortBy::Severity, None).to_string(), "s1.3e8-ab-1-0");
        assert_eq!(Severity::ALL.map(|level| cursor.sorted(SortBy::Severity, Some(level)).rank), [2, 3, 4, 5, 6]);
    }
}
