//! Selects the segments that can have the stored file at some path, so that the others need not be searched.
//!
//! The catalog and the tail come from one state, so a listing or a merge cannot hide a file between them.

use std::{collections::BTreeSet, sync::Arc};

use corpus::{CatalogEntry, CatalogHeader};
use protocol::v1;
use scheduling::Corpus;
use store::{Store, keys};
use types::{CorpusId, Digest};

use super::findings::with_timeout;
use crate::{cell::path_of, low_priority::decoding};

/// Size of the first read of a catalog. It holds the header for about 500,000 typical files.
const FIRST_READ_BYTES: u64 = 64 << 10;
/// Size limit for a header or a block. It bounds the leader's memory use.
const MAX_PART_BYTES: u64 = 4 << 20;

/// Returns the key of the file at `path`, or `None` if the path is outside the corpus.
pub(super) fn key_of<'p>(corpus: &Corpus, path: &'p [u8]) -> Option<&'p [u8]> {
    path.strip_prefix(path_of(&corpus.spec.url, b"").as_slice())
}

/// Returns the segments that can have an existing file with this key. Returns `None` if that could be any, because the
/// corpus has no key ranges or the catalog cannot be read.
pub(super) async fn of_key(store: &Store, corpus: &Corpus, key: &[u8]) -> Option<BTreeSet<u32>> {
    let discovery = &corpus.discovery;
    let range = discovery.range_of(key)?.range;
    let entries = match range.catalog {
        Some(catalog) => Box::pin(search_catalog(store, catalog, key)).await?,
        None => Vec::new(),
    };
    let exists = |it: &&CatalogEntry| corpus.segment(it.segment).is_some() && !corpus.is_gone(it.segment, it.file);
    let listed: BTreeSet<_> = entries.iter().filter(exists).map(|entry| entry.segment.0).collect();
    // A job stores a changed file's new version before it reports the old one as gone, and may fail in between.
    let is_running = discovery.look_up.is_some() || discovery.is_being_listed(key);
    let has_failed = discovery.look_up_error.is_some() || range.backoff.failures > 0;
    if !listed.is_empty() && !is_running && !has_failed {
        return Some(listed);
    }
    let mut tail = corpus.live() - discovery.catalogued();
    tail.remove_range(..range.through.0);
    Some(tail.into_iter().chain(listed).collect())
}

pub(super) fn to_wire(id: CorpusId, corpus: &Corpus, ordinals: BTreeSet<u32>) -> v1::CandidateSegments {
    v1::CandidateSegments { corpus_id: id.0, ordinals: Vec::from_iter(ordinals), next_ordinal: corpus.next_ordinal().0 }
}

/// Returns a catalog's entries for `key`, or `None` if it cannot be read.
async fn search_catalog(store: &Store, digest: Digest, key: &[u8]) -> Option<Vec<CatalogEntry>> {
    let header = read_header(store, digest).await?;
    let Some(position) = header.block_of(key) else { return Some(Vec::new()) };
    let mut entries = read_block(store, &keys::catalog(&digest), &header, position).await?;
    entries.retain(|entry| entry.key == key);
    Some(entries)
}

pub(super) async fn read_header(store: &Store, digest: Digest) -> Option<Arc<CatalogHeader>> {
    let object = keys::catalog(&digest);
    let (mut start, _) = with_timeout(&object, store.get_start(&object, FIRST_READ_BYTES)).await.ok()??;
    let length = CatalogHeader::length(&start).ok().filter(|length| *length as u64 <= MAX_PART_BYTES)?;
    if length > start.len() {
        start = with_timeout(&object, store.get_range(&object, 0..length as u64)).await.ok()?;
    }
    decoding(length, move || CatalogHeader::decode(&digest, &start).ok().map(Arc::new)).await.ok()?
}

pub(super) async fn read_block(
    store: &Store,
    object: &str,
    header: &Arc<CatalogHeader>,
    position: usize,
) -> Option<Vec<CatalogEntry>> {
    let part = Some(header.blocks()[position].bytes()).filter(|part| part.end - part.start <= MAX_PART_BYTES)?;
    let (bytes, header) = (with_timeout(object, store.get_range(object, part)).await.ok()?, Arc::clone(header));
    decoding(bytes.len(), move || header.blocks()[position].decode(&bytes).ok()).await.ok()?
}

#[cfg(test)]
mod tests {
    use corpus::{FileEntry, encode_catalog};
    use scheduling::{Command, Event, Grant, ListedRange, ListingResult, NewRange, State, Work};
    use types::{FileOrdinal, LeaseId, SegmentDescriptor, SegmentOrdinal};

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, manifest, state_with};

    /// Grants a listing at the log index `index`.
    fn grant(state: &mut State, index: u64, work: Work) -> LeaseId {
        let grants = vec![Grant { session: SESSION, work }];
        let Some(Event::LeaseGranted { lease, .. }) = commit(state, index, Command::GrantLeases { grants }) else {
            panic!("the listing was not granted")
        };
        lease
    }

    #[tokio::test]
    async fn new_version_of_a_file_is_a_candidate_before_the_old_one_is_gone() {
        let (bucket, mut state) = (testbucket::Bucket::in_memory(), state_with(&[("blue", 2)]));
        let (store, corpus) = (bucket.store(), state.corpora().next().unwrap().0);
        let file = FileEntry { key: b"a".to_vec(), size: 1, etag: String::new() };
        let (catalog, bytes) = encode_catalog(&[CatalogEntry::new(file, SegmentOrdinal(1), FileOrdinal(0), None)]);
        store.put(&keys::catalog(&catalog), bytes).await.unwrap();
        let candidates = async |state: &State| of_key(&store, state.corpus(corpus).unwrap(), b"a").await.unwrap();
        let list_range = || Work::ListRange { corpus, start: Vec::new(), end: Some(b"m".to_vec()) };
        let listed = |catalog: Option<Digest>| {
            let listed = Some(ListedRange { catalog, files: catalog.is_some().into(), ..ListedRange::default() });
            move |start: &[u8]| ListingResult::Ranges {
                ranges: vec![NewRange { start: start.to_vec(), listed }],
                mounts: Vec::new(),
            }
        };

        let (lease, boundaries) = (grant(&mut state, 10, Work::List { corpus }), vec![b"m".to_vec()]);
        commit(&mut state, 11, Command::SettleListing { lease, result: ListingResult::Split { boundaries } });
        let lease = grant(&mut state, 12, list_range());
        commit(&mut state, 13, Command::SettleListing { lease, result: listed(Some(catalog))(b"") });
        let lease = grant(&mut state, 14, Work::ListRange { corpus, start: b"m".to_vec(), end: None });
        commit(&mut state, 15, Command::SettleListing { lease, result: listed(None)(b"m") });
        assert_eq!(candidates(&state).await, [1].into());

        let lease = grant(&mut state, 16, list_range());
        let segments = vec![SegmentDescriptor { manifest: manifest("blue", 2), files: 1, bytes: 1 }];
        commit(&mut state, 17, Command::AppendSegments { lease, segments, gone: Vec::new() });
        assert_eq!(candidates(&state).await, [1, 2].into());
        let result = ListingResult::Failed { reason: "timeout".to_owned() };
        commit(&mut state, 18, Command::SettleListing { lease, result });
        assert_eq!(candidates(&state).await, [1, 2].into());
    }
}
