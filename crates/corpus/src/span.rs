//! Defines key ranges (spans) and the result of listing a key range.

use crate::{Ctime, FileEntry, ListingSummary};

/// The keys from `start` up to but excluding `end`, in byte order. The default contains every key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeySpan {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
}

impl KeySpan {
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start.as_slice() && self.ends_after(key)
    }

    /// Returns whether `key` sorts before the end of this key range.
    pub fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Returns whether the span contains any key from `first` to `last`, inclusive.
    pub fn overlaps(&self, first: &[u8], last: &[u8]) -> bool {
        last >= self.start.as_slice() && self.ends_after(first)
    }

    /// Returns whether the span contains any key that starts with `prefix`.
    pub fn overlaps_prefix(&self, prefix: &[u8]) -> bool {
        self.contains(prefix) || self.start.starts_with(prefix)
    }
}

/// A file that a listing or a look-up found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedFile {
    pub entry: FileEntry,
    /// The file's change time. `None` for an object in a bucket.
    pub ctime: Option<Ctime>,
}

/// The result of listing a key range. If the listing reached its entry limit, the result covers only the first part of
/// the range.
#[derive(Debug, Default)]
pub struct SpanListing {
    /// The listed files, sorted by key.
    pub files: Vec<ListedFile>,
    /// The remainder of the span that was not listed, divided into ranges. Holds the first key of each range, in
    /// ascending order. Empty if the whole span was listed.
    pub rest: Vec<Vec<u8>>,
    pub summary: ListingSummary,
}

/// The result of looking up one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Presence {
    Present(ListedFile),
    /// A listing would not find a file with this key.
    Absent,
    /// Listings skip this key, for example because it names a symbolic link or is in an excluded directory.
    Skipped,
    /// The key is below a directory that is unreadable or seems to be unmounted, or the server gives no clear answer.
    Unknown,
}

/// Maximum number of keys that [`cuts`] returns.
const MAX_CUTS: u64 = 64;

/// Chooses split points that divide a sequence of keys into parts of about `part` files. Uses larger parts if there
/// would otherwise be more than 64 parts.
///
/// Each item is a key, with the estimated number of files between that key and the next.
pub fn cuts(items: Vec<(Vec<u8>, u64)>, part: u64) -> Vec<Vec<u8>> {
    let total = items.iter().fold(0_u64, |total, (_, files)| total.saturating_add(*files));
    let part = part.max(total.div_ceil(MAX_CUTS)).max(1);
    let (mut cuts, mut files) = (Vec::new(), 0_u64);
    for (key, weight) in items {
        if files >= part {
            cuts.push(key);
            files = 0;
        }
        files = files.saturating_add(weight);
    }
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn span_includes_its_start_and_excludes_its_end() {
        let span = KeySpan { start: b"b/c".to_vec(), end: Some(b"d/".to_vec()) };
        assert_eq!(["b/b", "b/c", "d.txt", "d/"].map(|key| span.contains(key.as_bytes())), [false, true, true, false]);
        let prefixes = ["", "a/", "b/", "b/c/", "c/", "d/"].map(|prefix| span.overlaps_prefix(prefix.as_bytes()));
        assert_eq!(prefixes, [true, false, true, true, true, false]);
        assert!(span.overlaps(b"a", b"b/c") && !span.overlaps(b"a", b"b/b") && !span.overlaps(b"d/", b"z"));
    }

    #[test]
    fn cuts_make_even_parts_and_are_limited() {
        let items = |count: u16| (0..count).map(|key| (key.to_be_bytes().to_vec(), 10)).collect::<Vec<_>>();
        assert_eq!(cuts(items(7), 30), [[0, 3], [0, 6]]);
        assert_eq!(cuts(items(3), 30).len(), 0);
        assert_eq!(cuts(items(6_400), 30).len(), 63);
    }
}
