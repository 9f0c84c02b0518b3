//! Walks a corpus and compares its files with the stored segments.

use std::collections::BTreeMap;

use corpus::{Change, GlobFilter, TouchedFile};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use types::{FileOrdinal, Mount, SegmentOrdinal, Skipped};

use super::{
    index::CorpusIndex,
    packer::{NewSegment, SegmentPacker},
};
use crate::origin::{self, Origin, unmounted::Unmounted};

/// Results that are available only at the end of a walk.
#[derive(Debug)]
pub(super) struct Walked {
    pub(super) gone: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
    pub(super) skipped: Skipped,
    pub(super) touched: BTreeMap<SegmentOrdinal, Vec<TouchedFile>>,
    /// The mounts that the walk found, or an error if a directory with known files seems to be unmounted. The files of
    /// such a directory are not in `gone`.
    pub(super) mounts: Result<Vec<Mount>, Unmounted>,
    pub(super) origin: Origin,
}

/// The settings of a walk.
#[derive(Debug)]
pub(super) struct Scope {
    pub(super) patterns: GlobFilter,
    /// Mounts recorded by the last complete listing.
    pub(super) mounts: Vec<Mount>,
    /// Whether to leave new content to the next listing.
    pub(super) confirm_only: bool,
}

/// Walks the corpus and sends segments of new and changed files as they fill. Blocks.
///
/// Returns `index` together with the result, which is `None` if the walk was stopped.
pub(super) fn walk(
    origin: Result<Origin, origin::Error>,
    scope: Scope,
    index: CorpusIndex,
    segments: &mpsc::Sender<NewSegment>,
    stop: &CancellationToken,
) -> (Result<Option<Walked>, origin::Error>, CorpusIndex) {
    let walked = compare(origin, scope, &index, segments, stop);
    (walked, index)
}

fn compare(
    origin: Result<Origin, origin::Error>,
    scope: Scope,
    index: &CorpusIndex,
    segments: &mpsc::Sender<NewSegment>,
    stop: &CancellationToken,
) -> Result<Option<Walked>, origin::Error> {
    let (origin, Scope { patterns, mounts, confirm_only }) = (origin?, scope);
    let mut listing = origin.list();
    listing.track_mounts(mounts);
    let mut diff = index.files.diff();
    let mut packer = SegmentPacker::after(index.manifests.len());
    let mut filtered = 0;
    while let Some(entry) = listing.next() {
        if stop.is_cancelled() {
            return Ok(None);
        }
        if !patterns.matches(&entry.key) {
            filtered += 1;
            continue;
        }
        let ctime = listing.last_ctime().filter(|_| !confirm_only);
        let full = match diff.classify_with_ctime(&entry, ctime) {
            Change::New | Change::Changed if !confirm_only => packer.push(entry, ctime),
            Change::Unchanged | Change::New | Change::Changed => None,
        };
        if full.is_some_and(|full| segments.blocking_send(full).is_err()) {
            return Ok(None);
        }
    }
    // The files found so far exist even if the walk was incomplete.
    let listed = listing.finish();
    if packer.finish().is_some_and(|last| segments.blocking_send(last).is_err()) {
        return Ok(None);
    }
    let listed = listed?;
    // The files of a lost manifest have unknown keys, but all of them are below the root.
    let had_files = |key: &[u8]| diff.files_below(key) > 0 || (key.is_empty() && !index.lost.is_empty());
    let mounts = match listed.unmounted.iter().find(|directory| had_files(directory)) {
        Some(directory) => Err(Unmounted::at(&origin, directory)),
        None => Ok(listed.mounts.clone()),
    };
    let (touched, skipped) = (diff.take_touched(), Skipped { filtered, ..listed.skipped });
    Ok(Some(Walked { gone: diff.finish(&listed), skipped, touched, mounts, origin }))
}
