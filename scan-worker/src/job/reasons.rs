//! Collects the reasons why a segment's files are unreadable.

use std::collections::BTreeMap;

use protocol::{LOOKUP_FAILED, v1};
use types::{Exception, FileOrdinal};

use super::merge::SegmentContext;
use crate::origin::Origin;

/// Groups the unreadable files by their error: a failed dataset lookup, or a bucket's read error. Read errors in a
/// directory are not recorded.
pub(super) fn unreadable_reasons(
    segment: &SegmentContext<'_>,
    excepted: &BTreeMap<FileOrdinal, Exception>,
    lacked_dataset: impl Fn(FileOrdinal) -> bool,
) -> Vec<v1::FileReason> {
    let read_error = |file: FileOrdinal| match segment.source {
        Origin::Bucket(bucket) => bucket.unreadable_reason(&segment.manifest.files[file.0 as usize]),
        Origin::Directory(_) | Origin::Uploaded(_) => None,
    };
    let mut by_reason: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for (file, _) in excepted.iter().filter(|(_, exception)| **exception == Exception::Unreadable) {
        let lookup_error = || lacked_dataset(*file).then(|| LOOKUP_FAILED.to_owned());
        if let Some(reason) = read_error(*file).or_else(lookup_error) {
            by_reason.entry(reason).or_default().push(file.0);
        }
    }
    by_reason.into_iter().map(|(reason, files)| v1::FileReason { reason, files }).collect()
}
