//! Collects the errors that object storage reported for a segment's unreadable files.

use std::collections::BTreeMap;

use protocol::v1;
use types::{Exception, FileOrdinal};

use super::merge::SegmentContext;
use crate::origin::Origin;

/// Groups the unreadable files by their read error. These errors are recorded only for buckets, so the result is empty
/// if the corpus is a directory.
pub(super) fn unreadable_reasons(
    segment: &SegmentContext<'_>,
    excepted: &BTreeMap<FileOrdinal, Exception>,
) -> Vec<v1::FileReason> {
    let Origin::Bucket(bucket) = segment.source else { return Vec::new() };
    let mut by_reason: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for (file, _) in excepted.iter().filter(|(_, exception)| **exception == Exception::Unreadable) {
        if let Some(reason) = bucket.unreadable_reason(&segment.manifest.files[file.0 as usize]) {
            by_reason.entry(reason).or_default().push(file.0);
        }
    }
    by_reason.into_iter().map(|(reason, files)| v1::FileReason { reason, files }).collect()
}
