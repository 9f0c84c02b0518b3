//! Selects the segments that can have the stored file at some path, so that a worker need not search the others.
//!
//! The catalog and the tail come from one state, so a listing or a merge cannot hide a file between them.

use std::collections::BTreeSet;

use corpus::{CatalogEntry, CatalogHeader};
use protocol::v1;
use scheduling::Corpus;
use store::{Store, keys};
use types::{CorpusId, Digest};

use super::findings::with_timeout;
use crate::cell::path_of;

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
    let range = corpus.discovery.range_of(key)?.range;
    let entries = match range.catalog {
        Some(catalog) => Box::pin(search_catalog(store, catalog, key)).await?,
        None => Vec::new(),
    };
    let exists = |it: &&CatalogEntry| corpus.segment(it.segment).is_some() && !corpus.is_gone(it.segment, it.file);
    let listed: BTreeSet<_> = entries.iter().filter(exists).map(|entry| entry.segment.0).collect();
    if !listed.is_empty() {
        return Some(listed);
    }
    let mut tail = corpus.live() - corpus.discovery.catalogued();
    tail.remove_range(..range.through.0);
    Some(tail.into_iter().collect())
}

pub(super) fn to_wire(id: CorpusId, corpus: &Corpus, ordinals: BTreeSet<u32>) -> v1::CandidateSegments {
    v1::CandidateSegments { corpus_id: id.0, ordinals: Vec::from_iter(ordinals), next_ordinal: corpus.next_ordinal().0 }
}

/// Returns a catalog's entries for `key`, or `None` if it cannot be read.
async fn search_catalog(store: &Store, digest: Digest, key: &[u8]) -> Option<Vec<CatalogEntry>> {
    let object = keys::catalog(&digest);
    let (mut start, _) = with_timeout(&object, store.get_start(&object, FIRST_READ_BYTES)).await.ok()??;
    let length = CatalogHeader::length(&start).ok().filter(|length| *length as u64 <= MAX_PART_BYTES)?;
    if length > start.len() {
        start = with_timeout(&object, store.get_range(&object, 0..length as u64)).await.ok()?;
    }
    let header = CatalogHeader::decode(&digest, &start).ok()?;
    let Some(position) = header.block_of(key) else { return Some(Vec::new()) };
    let block = &header.blocks()[position];
    let part = Some(block.bytes()).filter(|part| part.end - part.start <= MAX_PART_BYTES)?;
    let bytes = with_timeout(&object, store.get_range(&object, part)).await.ok()?;
    let mut entries = block.decode(&bytes).ok()?;
    entries.retain(|entry| entry.key == key);
    Some(entries)
}
