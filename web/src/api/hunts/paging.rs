//! Splits the list of a hunt's unscanned files into pages.
//!
//! Files are sorted by segment, and a merge moves its files to a new segment at the end. Files of earlier pages could
//! then appear again. A cursor therefore has a checksum of the positions before it, which reveals such a move.

use std::{fmt, str::FromStr};

use crate::{ApiError, api::common::parse_cursor};

/// A segment's ordinal, and a file's index in that segment.
type Position = (u32, u32);

/// The start of a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    start: Position,
    /// `None` for the first page, and in a cursor from an earlier release.
    earlier: Option<EarlierPages>,
}

/// The state of the list when a cursor was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct EarlierPages {
    /// A checksum of the positions before the cursor.
    checksum: u32,
    /// The number of segments that the corpus had dropped. Every merge raises it.
    dropped_segments: u32,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.start.0, self.start.1)?;
        self.earlier.iter().try_for_each(|it| write!(f, "-{}.{}", it.checksum, it.dropped_segments))
    }
}

impl FromStr for Cursor {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let Some((start, earlier)) = text.split_once('-') else {
            return Ok(Self { start: parse_cursor(text)?, earlier: None });
        };
        let (checksum, dropped_segments) = parse_cursor(earlier)?;
        Ok(Self { start: parse_cursor(start)?, earlier: Some(EarlierPages { checksum, dropped_segments }) })
    }
}

/// Selects one page from the whole list of files.
pub(super) struct Pager {
    cursor: Cursor,
    remaining: usize,
    /// The checksum of the positions before `cursor`.
    skipped: u32,
    /// The state for the next cursor.
    passed: EarlierPages,
    next: Option<Cursor>,
}

impl Pager {
    /// Starts a page of at most `limit` files. `dropped_segments` must be read before the list is.
    pub(super) fn new(cursor: Cursor, limit: usize, dropped_segments: u32) -> Self {
        let passed = EarlierPages { checksum: 0, dropped_segments };
        Self { cursor, remaining: limit, skipped: 0, passed, next: None }
    }

    /// Returns whether a file is on this page. Call this for each file of the list, in order.
    pub(super) fn admit(&mut self, position: Position) -> bool {
        if self.remaining == 0 {
            self.next.get_or_insert(Cursor { start: position, earlier: Some(self.passed) });
            return false;
        }
        // FNV's multiplier. Adding 1 makes position (0, 0) count.
        let mix = |checksum: u32, number: u32| (checksum ^ number).wrapping_mul(0x0100_0193).wrapping_add(1);
        self.passed.checksum = mix(mix(self.passed.checksum, position.0), position.1);
        if position < self.cursor.start {
            self.skipped = self.passed.checksum;
            return false;
        }
        self.remaining -= 1;
        true
    }

    /// Returns the cursor of the next page, once a file did not fit on this one.
    pub(super) fn next_cursor(&self) -> Option<&Cursor> {
        self.next.as_ref()
    }

    /// If the files before the cursor are not those of the earlier pages, returns the number of segments that the
    /// corpus had dropped at the time. If that number still holds, the cause is a scan, which moves no files.
    pub(super) fn dropped_segments_if_changed(&self) -> Option<u32> {
        self.cursor.earlier.filter(|it| it.checksum != self.skipped).map(|it| it.dropped_segments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a page of 2 files, the next cursor, and the result of the check for changes.
    fn page(cursor: &str, list: &[Position]) -> (Vec<Position>, Option<String>, Option<u32>) {
        let mut pager = Pager::new(cursor.parse().ok().unwrap(), 2, 7);
        let files = list.iter().copied().filter(|position| pager.admit(*position)).collect();
        (files, pager.next_cursor().map(ToString::to_string), pager.dropped_segments_if_changed())
    }

    #[test]
    fn only_a_merge_of_earlier_pages_is_detected() {
        let list = [(0, 0), (1, 3), (2, 0), (3, 0), (3, 1)];
        let (first, cursor, changed) = page("0.0", &list);
        assert_eq!((first.as_slice(), changed), (&list[..2], None));
        let cursor = cursor.unwrap();
        let (second, last, changed) = page(&cursor, &list);
        assert_eq!((second.as_slice(), changed), (&list[2..4], None));
        assert_eq!(page(&last.unwrap(), &list), (vec![(3, 1)], None, None));

        // Segments 2 and 3 become segment 4.
        let (files, _, changed) = page(&cursor, &[(0, 0), (1, 3), (4, 0), (4, 1), (4, 2)]);
        assert_eq!((files, changed), (vec![(4, 0), (4, 1)], None));
        // Segments 0 and 3 become segment 4, so that the first file would be listed again.
        assert_eq!(page(&cursor, &[(1, 3), (2, 0), (4, 0), (4, 1), (4, 2)]).2, Some(7));
    }

    #[test]
    fn cursor_of_an_earlier_release_still_works() {
        assert_eq!(page("1.0", &[(0, 0), (1, 3)]), (vec![(1, 3)], None, None));
        assert!(["", "1", "1.0-", "1.0-2", "-1.0"].iter().all(|text| text.parse::<Cursor>().is_err()));
    }
}
