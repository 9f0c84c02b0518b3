//! Finds the files that must be read even if the content index excludes them.

use std::{collections::BTreeSet, fs::Metadata, os::unix::fs::MetadataExt as _};

use content_index::Index;
use corpus::Ctimes;
use store::Store;
use types::{Digest, FileOrdinal};

use super::Error;
use crate::{origin::Origin, pool::SegmentFiles, stall};

/// Returns the files that the content index must not exclude: those that are gone, too large or possibly changed since
/// indexing. If archive scanning is on, possible archives are included too, unless their members are indexed.
///
/// Size and modification time do not prove that a local file is unchanged. Its index signature is trusted only if the
/// indexed content matches the stored hash, which listings compare with the file. If there is no stored hash, the file
/// must be untouched since it was listed.
///
/// Objects in a bucket need no such check, because their etag changes with their content.
pub(super) async fn untrusted_files(
    store: &Store,
    manifest: &Digest,
    files: &SegmentFiles,
    index: &Index,
) -> Result<BTreeSet<FileOrdinal>, Error> {
    let (mut untrusted, mut without_hash) = (BTreeSet::new(), Vec::new());
    for file in files.ordinals() {
        let (position, sha256) = (file.0 as usize, files.hashes.as_ref().and_then(|hashes| hashes.get(file)));
        let lacks_members = files.unpack.is_some() && index.lacks_members(position);
        if !files.is_scanned_whole(file) || lacks_members || sha256.is_some_and(|it| !index.has_content(position, &it))
        {
            untrusted.insert(file);
        } else if sha256.is_none() && !matches!(files.source, Origin::Bucket(_)) {
            without_hash.push(file);
        }
    }
    if !without_hash.is_empty() {
        let (ctimes, files) = (objects::ctimes(*manifest).read(store).await?.ok(), files.clone());
        untrusted.extend(stall::blocking(move || touched(&files, without_hash, ctimes.as_ref())).await?);
    }
    Ok(untrusted)
}

/// Returns the files in `suspects` that may have changed since the corpus listing recorded them. Blocks the calling
/// thread.
fn touched(files: &SegmentFiles, mut suspects: Vec<FileOrdinal>, ctimes: Option<&Ctimes>) -> Vec<FileOrdinal> {
    let mut open = files.opener();
    suspects.retain(|file| {
        let metadata = open(*file).ok().map(|open| open.opened);
        !metadata.is_some_and(|metadata| is_untouched(&metadata, ctimes.and_then(|ctimes| ctimes.get(*file))))
    });
    suspects
}

fn is_untouched(metadata: &Metadata, listed_ctime_ns: Option<i64>) -> bool {
    let nanoseconds = |seconds: i64, rest: i64| i128::from(seconds) * 1_000_000_000 + i128::from(rest);
    let expected = listed_ctime_ns.map_or_else(|| nanoseconds(metadata.mtime(), metadata.mtime_nsec()), i128::from);
    nanoseconds(metadata.ctime(), metadata.ctime_nsec()) == expected
}
