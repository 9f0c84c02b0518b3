//! Ties each result in a gated bucket to one version of its object, because that version gets the verdict.

use corpus::Identities;
use futures::future::join_all;
use types::{Exception, FileOrdinal};

use super::scan::ScannedSegment;
use crate::{
    origin::{CONCURRENT_HEADS, Origin},
    pool::FileOutcome,
};

/// Returns the objects of which the scan read another version than the listed one, or than an earlier read.
pub(super) fn replaced(known: &Identities, ScannedSegment { files, result, .. }: &ScannedSegment) -> Vec<FileOrdinal> {
    let Origin::Bucket(_) = files.source else { return Vec::new() };
    let differs = |file: &FileOrdinal| {
        let read = files.object_reads(*file).version_ids;
        read.len() > 1
            || known.versions.get(file).zip(read.first()).is_some_and(|(known, read)| Some(known) != read.as_ref())
    };
    files.ordinals().filter(differs).chain(result.copies.keys().map(|(file, _)| *file)).collect()
}

/// Returns the version IDs of the objects that could not be scanned, unless they are `known`. An application that names
/// such a version must get the verdict `incomplete`, and not wait forever.
pub(super) async fn of_unscanned(
    known: &Identities,
    ScannedSegment { files, result, .. }: &ScannedSegment,
) -> Result<Vec<(FileOrdinal, String)>, store::Error> {
    let Origin::Bucket(bucket) = &files.source else { return Ok(Vec::new()) };
    let failed =
        result.results.iter().filter(|it| matches!(it.outcome, FileOutcome::Excepted(it) if it != Exception::Gone));
    let is_unknown = |file: &FileOrdinal| known.get(*file).is_none() && !known.versions.contains_key(file);
    let unscanned: Vec<_> = failed.map(|it| it.file).filter(|it| is_unknown(it) && !files.gone.contains(it)).collect();
    let mut versions = Vec::new();
    for batch in unscanned.chunks(CONCURRENT_HEADS) {
        let requests: Vec<_> =
            batch.iter().map(|it| bucket.current_version(&files.manifest.files[it.0 as usize])).collect();
        for (file, current) in batch.iter().zip(join_all(requests).await) {
            match current {
                Ok(current) => versions.extend(current.and_then(|it| it.id).map(|id| (*file, id))),
                Err(error) if bucket.is_outage(&error, &files.manifest.files[file.0 as usize]).await => {
                    return Err(error);
                }
                // An unreadable object must not fail the others.
                Err(_) => {}
            }
        }
    }
    Ok(versions)
}
