//! Finds the segments that shared their objects with a corpus that has since been removed or moved away.
//!
//! The state has no record of such a corpus, but the objects that it left in the storage give it away. Only buckets are
//! examined, because the listings of a directory include inode numbers and change times.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scheduling::{Corpus, State};
use store::{Error, Store, keys};
use types::{Digest, SegmentOrdinal};

use super::{
    CONCURRENT_REQUESTS, Segment,
    search::{is_directory, segments},
};
use crate::low_priority::run_blocking;

/// Returns the segments for whose manifest another tenant has identities, and those that [`find_older`] accepts. Lists
/// the hashes and identities objects, but reads none.
pub(super) async fn find_all(state: &State, store: &Store) -> Result<Vec<Segment>, Error> {
    let by_manifest = run_blocking(|| bucket_segments(state));
    if by_manifest.is_empty() {
        return Ok(Vec::new());
    }
    store.check_marker().await?; // an unmounted volume would look empty
    let (mut shared, mut older) = (Vec::new(), Vec::new());
    let mut objects = store.list_with_times(keys::IDENTITIES).chain(store.list_with_times(keys::HASHES));
    while let Some(object) = objects.try_next().await? {
        if let Some((tenant, manifest)) = keys::parse_identities(&object.key) {
            let holders = holders_of(&by_manifest, manifest).iter();
            shared.extend(holders.filter(|(_, corpus)| corpus.key.tenant != tenant).map(|(segment, _)| *segment));
        } else if let Some(manifest) = keys::parse_manifest(&object.key) {
            let holders = holders_of(&by_manifest, manifest);
            // Corpora that exist side by side are left to the search of the state, which knows their locations.
            if holders.iter().all(|(_, corpus)| object.written_at_ms < corpus.created_at.0) {
                older.extend(holders.iter().map(|(segment, _)| *segment));
            }
        }
    }
    shared.extend(find_older(state, store, &older).await?);
    Ok(shared)
}

/// A segment with its corpus.
type Holder<'a> = (Segment, &'a Corpus);

/// Returns the segments of all buckets, sorted by manifest.
fn bucket_segments(state: &State) -> Vec<Holder<'_>> {
    let mut all = Vec::new();
    for (id, corpus) in state.corpora().filter(|(_, corpus)| !is_directory(corpus)) {
        all.extend(segments(id, corpus, SegmentOrdinal(0)).map(|segment| (segment, corpus)));
    }
    all.sort_unstable_by_key(|(segment, _)| (segment.manifest, segment.corpus));
    all
}

fn holders_of<'s, 'a>(sorted: &'s [Holder<'a>], manifest: Digest) -> &'s [Holder<'a>] {
    let rest = &sorted[sorted.partition_point(|(segment, _)| segment.manifest < manifest)..];
    &rest[..rest.partition_point(|(segment, _)| segment.manifest == manifest)]
}

/// Returns the `segments` whose hashes were written before their corpus was added.
pub(super) async fn find_older(state: &State, store: &Store, segments: &[Segment]) -> Result<Vec<Segment>, Error> {
    let checks: Vec<_> = segments.iter().map(|segment| has_older_hashes(state, store, *segment)).collect();
    let checks: Vec<bool> = stream::iter(checks).buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(segments.iter().zip(checks).filter(|(_, is_older)| *is_older).map(|(segment, _)| *segment).collect())
}

/// Returns whether a segment's hashes predate both its corpus and its manifest, which every listing writes again.
///
/// Neither suffices alone: the storage's clock may be behind the cluster's, and copying the storage reorders the times
/// of its objects.
async fn has_older_hashes(state: &State, store: &Store, segment: Segment) -> Result<bool, Error> {
    let Some(corpus) = segment.corpus_in(state).filter(|corpus| !is_directory(corpus)) else { return Ok(false) };
    let hashes = store.stat(&keys::hashes(&segment.manifest)).await?;
    let Some(hashes) = hashes.filter(|it| (1..corpus.created_at.0).contains(&it.written_at_ms)) else {
        return Ok(false);
    };
    let manifest = store.stat(&keys::manifest(&segment.manifest)).await?;
    Ok(manifest.is_some_and(|manifest| hashes.written_at_ms < manifest.written_at_ms))
}
