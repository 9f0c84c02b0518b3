//! Ends the rescans of objects that listings show but scans cannot read.
//!
//! A file that counts as gone keeps its hunt waiting until a listing confirms that, and is scanned again if the listing
//! shows it unchanged. An object for which that would repeat forever counts as unreadable instead.

use std::collections::BTreeMap;

use tracing::warn;
use types::{Exception, FileOrdinal};

use super::{prepare::PreparedTarget, scan::ScannedSegment};
use crate::{
    origin::Origin,
    pool::{FileOutcome, FileResult},
};

const NOT_RETURNED: &str = "the storage lists the object, but does not return it";
const OTHER_CONTENT: &str = "the object's content has changed, but its ETag has not; upload it again";

/// Records a reason for each object that counts as gone although a new listing shows it unchanged.
///
/// Only objects that already lacked a result are checked, so that ordinary deletions cost no listing.
pub(super) async fn record_reasons(scanned: &ScannedSegment, prepared: &[PreparedTarget]) {
    let ScannedSegment { files, result, superseded, .. } = scanned;
    let Origin::Bucket(bucket) = &files.source else { return };
    let (mut entries, mut reasons) = (Vec::new(), BTreeMap::new());
    for FileResult { file, outcome, .. } in &result.results {
        let reason = match outcome {
            FileOutcome::Excepted(Exception::Gone) => NOT_RETURNED,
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
    match bucket.still_listed(&entries).await {
        Ok(listed) => listed.into_iter().for_each(|it| bucket.record_reason(it, reasons[&it.key].to_owned())),
        Err(error) => warn!(error = error.summary(), "failed to list missing objects again"),
    }
}

fn is_retried(prepared: &[PreparedTarget], file: FileOrdinal) -> bool {
    prepared.iter().any(|it| it.target.excepted.contains(&file))
}
