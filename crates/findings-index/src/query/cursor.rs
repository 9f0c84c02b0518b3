//! The sort order of findings, and the pagination cursor that marks a position in that order.

use std::{fmt, str::FromStr};

/// The position of a finding in the sort order. Newer findings compare as greater.
///
/// A cursor consists only of the finding's own attributes. It therefore remains valid when findings are added or
/// removed, when the index is rebuilt, and on other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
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

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, id, segment, occurrence } = self;
        write!(f, "{time:x}-{id:x}-{segment:x}-{occurrence:x}")
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        fn next<'a, T: TryFrom<u128>>(parts: &mut impl Iterator<Item = &'a str>) -> Result<T, InvalidCursor> {
            parts.next().and_then(|part| u128::from_str_radix(part, 16).ok()?.try_into().ok()).ok_or(InvalidCursor)
        }
        let parts = &mut text.splitn(4, '-');
        Ok(Self { time: next(parts)?, id: next(parts)?, segment: next(parts)?, occurrence: next(parts)? })
    }
}
