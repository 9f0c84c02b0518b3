//! Confirms the rows that a look-up found, by reading the blocks of places that they point to.

use std::ops::Range;

use corpus::hash_index::{BLOCK_READ_BYTES, Block, Place};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::{look_up::Query, v1};
use store::keys;

use super::{CONCURRENT_READS, Failure, Index, is_near};
use crate::{
    job::Corpus,
    on_demand::look_up::{Match, hashes::HashFilter, page::Page, paths},
};

/// Number of reads that may be ahead of the page. It exceeds the number in flight, so that a slow one stalls no others.
const READ_AHEAD: usize = 4 * CONCURRENT_READS;

pub(super) async fn read(
    index: &Index,
    corpus: &Corpus,
    task: v1::ReadHashPlaces,
) -> Result<v1::HashIndexReport, Failure> {
    let Ok(Query::Hashes(hashes)) = task.query.unwrap_or_default().parse() else {
        return Err(Failure::other("the order has no valid hashes".to_owned()));
    };
    let filter = HashFilter::new(hashes);
    let spans = task.blocks.chunk_by(|a, b| a.pack == b.pack && is_near(&first_bytes(a), &first_bytes(b)));
    let reads: Vec<_> = spans.map(|span| search_span(index, &filter, span)).collect();
    let mut results = stream::iter(reads).buffered(READ_AHEAD);
    let (mut page, mut files) = (Page::new(corpus.key.name.to_string(), paths::root_of(&corpus.url)), Vec::new());
    while let Some(matches) = results.try_next().await? {
        for (segment, file) in matches {
            let ordinal = file.ordinal;
            page.add_file(file, segment, false);
            files.resize(page.place_count(), ordinal);
        }
        if page.is_too_large() {
            return Err(Failure::other("the places do not fit in one message".to_owned()));
        }
    }
    let places = page.into_report().page.unwrap_or_default().places;
    Ok(v1::HashIndexReport { places, files, ..Default::default() })
}

fn block_of(wire: &v1::PlaceBlock) -> Block {
    Block { pack: wire.pack, segment: wire.segment, number: wire.block }
}

/// Returns the part of its pack that holds a block, unless the block is unusually large.
fn first_bytes(wire: &v1::PlaceBlock) -> Range<u64> {
    let start = u64::from(wire.start) + block_of(wire).offset();
    start..start + BLOCK_READ_BYTES
}

/// Reads nearby blocks of one pack with one request. Returns the matches, each with its segment.
async fn search_span(
    index: &Index,
    filter: &HashFilter,
    span: &[v1::PlaceBlock],
) -> Result<Vec<(u32, Match)>, Failure> {
    let (Some(first), Some(last)) = (span.first(), span.last()) else { return Ok(Vec::new()) };
    let (key, span_start) = (keys::hash_pack(&index.corpus, first.pack), first_bytes(first).start);
    let corrupt = |error: corpus::Error| Failure::corrupt(first.pack, &key, &error);
    let span_bytes = index.read(first.pack, &key, span_start..first_bytes(last).end).await?;
    let mut matches = Vec::new();
    for wire in span {
        let start = first_bytes(wire).start;
        let position = usize::try_from(start - span_start).unwrap_or(usize::MAX);
        let mut bytes = span_bytes.slice(position.min(span_bytes.len())..);
        let length = Block::encoded_len(&bytes).map_err(corrupt)?;
        if length > bytes.len() {
            bytes = index.read(first.pack, &key, start..start + length as u64).await?;
        }
        let places = block_of(wire).decode(&bytes).map_err(corrupt)?;
        matches.extend(places.into_iter().filter_map(|place| Some((wire.segment, match_place(filter, place)?))));
    }
    Ok(matches)
}

fn match_place(filter: &HashFilter, place: Place) -> Option<Match> {
    let Place { ordinal, key, size, hashes, first_seen, modified_at, is_continued, mut members } = place;
    let is_selected = !is_continued && filter.selects(&hashes);
    members.retain(|member| filter.selects(&member.hashes));
    let is_match = is_selected || !members.is_empty();
    is_match.then_some(Match {
        ordinal,
        key,
        size,
        hashes: Some(hashes),
        first_seen,
        modified_at,
        is_selected,
        members,
    })
}
