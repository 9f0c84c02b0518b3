//! The storage's error messages for a segment's unreadable files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{FileOrdinal, SegmentDescriptor};

/// Maximum number of distinct reasons per 256 MiB of a segment, which bounds their text at about 2 KiB. The limit is
/// rarely reached.
const MAX_REASONS: usize = 8;
const MAX_REASON_CHARS: usize = 240;

/// The unreadable files of one segment, grouped by reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reasons(BTreeMap<String, BTreeSet<FileOrdinal>>);

impl Reasons {
    /// Records why `files` could not be read. Truncates a long `reason`. Does nothing if as many other reasons are
    /// already stored as the largest segment may have.
    pub fn add(&mut self, reason: &str, files: impl IntoIterator<Item = FileOrdinal>) {
        let reason: String = reason.chars().take(MAX_REASON_CHARS).collect();
        let mut files = files.into_iter().peekable();
        let has_room = self.0.len() < MAX_REASONS * SegmentDescriptor::MAX_SCALE;
        if files.peek().is_some() && (has_room || self.0.contains_key(&reason)) {
            self.0.entry(reason).or_default().extend(files);
        }
    }

    /// Keeps the first 8 × `scale` reasons. `scale` is the segment's [scale](SegmentDescriptor::scale).
    pub fn limit(&mut self, scale: usize) {
        self.0 = std::mem::take(&mut self.0).into_iter().take(MAX_REASONS * scale).collect();
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the reason for one file, if it has one.
    pub fn get(&self, file: FileOrdinal) -> Option<&str> {
        self.iter().find(|(_, files)| files.contains(&file)).map(|(reason, _)| reason)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &BTreeSet<FileOrdinal>)> {
        self.0.iter().map(|(reason, files)| (reason.as_str(), files))
    }

    /// Copies the reasons from `other` during a segment merge. `renumber` maps each file to its ordinal in the merged
    /// segment.
    ///
    /// The limit on distinct reasons does not apply, because their text is already stored in the state.
    pub(crate) fn absorb(&mut self, other: &Self, renumber: impl Fn(FileOrdinal) -> Option<FileOrdinal>) {
        for (reason, files) in other.iter() {
            let mut files = files.iter().copied().filter_map(&renumber).peekable();
            if files.peek().is_some() {
                self.0.entry(reason.to_owned()).or_default().extend(files);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_bounded_in_number_and_length() {
        let mut reasons = Reasons::default();
        reasons.add("without files", []);
        for file in 0..200 {
            reasons.add(&format!("{file:0>3}{}", "é".repeat(1_000)), [FileOrdinal(file)]);
        }
        assert_eq!(reasons.iter().count(), 128);
        reasons.limit(1);
        assert_eq!(reasons.iter().count(), MAX_REASONS);
        assert_eq!(reasons.get(FileOrdinal(7)).unwrap(), format!("007{}", "é".repeat(MAX_REASON_CHARS - 3)));
        assert_eq!(reasons.get(FileOrdinal(8)), None);
    }
}
