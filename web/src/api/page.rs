//! Splits a list that a request computes in memory into pages.
//!
//! A cursor is the number of items on the earlier pages, with a checksum of their IDs. If other items now precede that
//! position, the next page would skip or repeat some, so the request fails. The order among them does not matter.

#[cfg(test)]
mod conformance;

use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde::Deserialize;
use utoipa::IntoParams;

use super::common::{Page, page_size, parse_cursor};
use crate::ApiError;

/// The parameters that select a page.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PageQuery {
    /// The `next_cursor` of the previous page.
    pub(crate) cursor: Option<String>,
    /// Maximum number of items. Default: 100.
    #[param(minimum = 1, maximum = 1000)]
    pub(crate) limit: Option<u32>,
}

impl PageQuery {
    pub(crate) fn pager(&self) -> Result<Pager, ApiError> {
        Pager::new(self.cursor.as_deref(), page_size(self.limit)?)
    }
}

/// Selects one page of a list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pager {
    /// Number of items on the earlier pages.
    start: usize,
    /// The sum of their IDs.
    checksum: u64,
    limit: usize,
}

/// Returns the ID of the item that `key` identifies in its list. It is the same on all servers of one release.
pub(crate) fn item_id(key: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

impl Pager {
    /// Parses the cursor of a page with at most `limit` items.
    pub(crate) fn new(cursor: Option<&str>, limit: usize) -> Result<Self, ApiError> {
        let (start, checksum): (u64, u64) = cursor.map_or(Ok((0, 0)), parse_cursor)?;
        Ok(Self { start: usize::try_from(start).unwrap_or(usize::MAX), checksum, limit })
    }

    /// Returns the number of leading items that [`Self::page`] reads. It comes from the client, so allocate nothing
    /// by it.
    pub(crate) fn needed(&self) -> usize {
        self.start.saturating_add(self.limit).saturating_add(1)
    }

    /// Returns the page of a list, whose `items` start at its first one. `id` returns an [`item_id`].
    pub(crate) fn page<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        id: impl Fn(&T) -> u64,
    ) -> Result<Page<T>, ApiError> {
        let mut rest = items.into_iter();
        let earlier = rest.by_ref().take(self.start).map(|item| id(&item)).fold(0, u64::wrapping_add);
        if earlier != self.checksum {
            return Err(ApiError::conflict(
                "the list has changed since the previous page; start again without a cursor",
            ));
        }
        let items: Vec<T> = rest.by_ref().take(self.limit).collect();
        let next_cursor = rest.next().map(|_| {
            let checksum = items.iter().map(&id).fold(earlier, u64::wrapping_add);
            format!("{}.{checksum}", self.start + items.len())
        });
        Ok(Page { items, next_cursor })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorCode;

    /// Returns a page of 2 letters, and the next cursor.
    fn page(list: &str, cursor: Option<&str>) -> Result<(String, Option<String>), ErrorCode> {
        let page = Pager::new(cursor, 2).and_then(|pager| pager.page(list.chars(), |letter| item_id(letter)));
        page.map(|page| (page.items.into_iter().collect(), page.next_cursor)).map_err(|error| error.code)
    }

    #[test]
    fn pages_have_each_item_once_and_the_last_has_no_cursor() {
        for (list, expected) in [("", ""), ("ab", "ab"), ("abcd", "ab cd"), ("abcde", "ab cd e")] {
            let (first, mut cursor) = page(list, None).unwrap();
            let mut pages = vec![first];
            while cursor.is_some() {
                let (items, next) = page(list, cursor.as_deref()).unwrap();
                pages.push(items);
                cursor = next;
            }
            assert_eq!(pages.join(" "), expected);
        }
    }

    #[test]
    fn change_is_refused_only_if_it_would_skip_or_repeat_an_item() {
        let cursor = page("abcd", None).unwrap().1;
        let second = |list| page(list, cursor.as_deref()).map(|(items, _)| items);
        assert_eq!([second("baxd"), second("ab")], [Ok("xd".to_owned()), Ok(String::new())]);
        for changed in ["xabcd", "acd", "acbd", "a", ""] {
            assert_eq!(second(changed), Err(ErrorCode::Conflict), "{changed}");
        }
    }

    #[test]
    fn invalid_cursor_is_rejected() {
        for cursor in ["", "2", "-1.0", "a.b"] {
            assert_eq!(page("abcd", Some(cursor)), Err(ErrorCode::InvalidInput), "{cursor}");
        }
        assert_eq!(page("abcd", Some(&format!("{}.0", u64::MAX))), Err(ErrorCode::Conflict));
    }
}
