//! Ends the rescans of objects that listings show but scans cannot read.
//!
//! A file that counts as gone keeps its hunt waiting until a listing confirms that, and is scanned again if the listing
//! shows it unchanged. An object for which that would repeat forever counts as unreadable instead.

use std::collections::{BTreeMap, BTreeSet};

use corpus::FileEntry;
use futures::future::join_all;
use tracing::warn;
use types::{Exception, FileOrdinal};

use super::{prepare::PreparedTarget, scan::ScannedSegment};
use crate::{
    origin::{Bucket, Origin},
    pool::{FileOutcome, FileResult},
};

/// Number of objects that are downloaded again at once. Each takes up to 32 MiB outside the download buffer.
const CONCURRENT_DOWNLOADS: usize = 4;

const NOT_RETURNED: &str = "the storage lists the object, but does not return it";
const OTHER_CONTENT: &str = "the object's content has changed, but its ETag has not; upload it again";

/// Records a reason for each object that counts as gone although a new listing shows it unchanged.
///
/// Only objects that already lacked a result are checked, so that ordinary deletions cost no listing.
pub(super) async fn record_reasons(scanned: &ScannedSegment, prepared: &[PreparedTarget]) {
    let ScannedSegment { files, result, superseded, .. } = scanned;
    let Origin::Bucket(bucket) = &files.source else { return };
    let copied: BTreeSet<_> = result.copies.keys().map(|(file, _)| *file).collect();
    let (mut entries, mut reasons) = (Vec::new(), BTreeMap::new());
    for FileResult { file, outcome, .. } in &result.results {
        let reason = match outcome {
            FileOutcome::Excepted(Exception::Gone) => NOT_RETURNED,
            FileOutcome::Scanned { .. } if superseded.contains(file) && copied.contains(file) => NOT_RETURNED,
            FileOutcome::Scanned { .. } if superseded.contains(file) => OTHER_CONTENT,
            FileOutcome::Scanned { .. } | FileOutcome::Excepted(_) => continue,
        };
        let entry = &files.manifest.files[file.0 as usize];
        let is_suspect = is_retried(prepared, *file) && !files.gone.contains(file);
        if is_suspect && bucket.unreadable_reason(entry).is_none() && reasons.insert(&entry.key, reason).is_none() {
            entries.push(entry);
        }
    }
    if entries.is_empty() {
        return;
    }
    let listed = bucket.still_listed(&entries).await.unwrap_or_else(|error| {
        warn!(error = error.summary(), "failed to list missing objects again");
        Vec::new()
    });
    // A container is too large to download again for this check.
    let (large, listed): (Vec<&FileEntry>, Vec<_>) = listed.into_iter().partition(|it| it.size > files.max_file_bytes);
    for entry in large {
        bucket.record_reason(entry, reasons[&entry.key].to_owned());
    }
    for batch in listed.chunks(CONCURRENT_DOWNLOADS) {
        let checks: Vec<_> = batch.iter().map(|it| record_unless_restored(bucket, it, reasons[&it.key])).collect();
        join_all(checks).await;
    }
}

/// Records `reason`, unless the listed content has been uploaded again since the scan missed it.
async fn record_unless_restored(bucket: &Bucket, entry: &FileEntry, reason: &str) {
    if reason == OTHER_CONTENT || bucket.is_still_missing(entry).await {
        bucket.record_reason(entry, reason.to_owned());
    }
}

fn is_retried(prepared: &[PreparedTarget], file: FileOrdinal) -> bool {
    prepared.iter().any(|it| it.target.excepted.contains(&file))
}
