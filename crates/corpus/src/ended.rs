//! Records why the entry of a stored file ended.

use types::{
    FileOrdinal, SegmentOrdinal,
    lifecycle::{EndReason, Ended, key_hash},
};

use crate::GlobFilter;

/// Ends the entry of a file whose key has another version now.
pub fn replaced(key: &[u8], segment: SegmentOrdinal, file: FileOrdinal) -> Ended {
    Ended { segment, file, key_hash: key_hash(key), reason: EndReason::Replaced }
}

/// Ends the entry of a file that a listing with these `patterns` did not return.
pub(crate) fn missing(key: &[u8], segment: SegmentOrdinal, file: FileOrdinal, patterns: &GlobFilter) -> Ended {
    let reason = if patterns.matches(key) { EndReason::Deleted } else { EndReason::Excluded };
    Ended { segment, file, key_hash: key_hash(key), reason }
}
