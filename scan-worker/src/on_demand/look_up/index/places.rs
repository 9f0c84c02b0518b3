//! Confirms the rows that a look-up found, by reading the blocks of places that they point to.

use corpus::hash_index::{BLOCK_READ_BYTES, Block, Place};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::{look_up::Query, v1};
use store::keys;

use super::{Failure, Index};
use crate::{
    job::Corpus,
    on_demand::look_up::{Match, hashes::HashFilter, page::Page, paths},
};

/// Number of concurrent reads. With 30 ms of latency, 5,000 blocks then take 0.6 s.
const CONCURRENT_READS: usize = 256;

pub(super) async fn read(
    index: &Index,
    corpus: &Corpus,
    task: v1::ReadHashPlaces,
) -> Result<v1::HashIndexReport, Failure> {
    let Ok(Query::Hashes(hashes)) = task.query.unwrap_or_default().parse() else {
        return Err(Failure::other("the order has no valid hashes".to_owned()));
    };
    let filter = HashFilter::new(hashes);
    let reads: Vec<_> = task.blocks.iter().map(|block| search_block(index, &filter, block)).collect();
    let mut results = stream::iter(reads).buffered(CONCURRENT_READS);
    let (mut page, mut files) = (Page::new(corpus.key.name.to_string(), paths::root_of(&corpus.url)), Vec::new());
    for block in &task.blocks {
        for file in results.try_next().await?.unwrap_or_default() {
            let ordinal = file.ordinal;
            page.add_file(file, block.segment, false);
            files.resize(page.place_count(), ordinal);
        }
        if page.is_too_large() {
            return Err(Failure::other("the places do not fit in one message".to_owned()));
        }
    }
    let places = page.into_report().page.unwrap_or_default().places;
    Ok(v1::HashIndexReport { places, files, ..Default::default() })
}

async fn search_block(index: &Index, filter: &HashFilter, wire: &v1::PlaceBlock) -> Result<Vec<Match>, Failure> {
    let block = Block { pack: wire.pack, segment: wire.segment, number: wire.block };
    let (key, start) = (keys::hash_pack(&index.corpus, block.pack), u64::from(wire.start) + block.offset());
    let corrupt = |error: corpus::Error| Failure::corrupt(block.pack, &key, &error);
    let mut bytes = index.read(block.pack, &key, start..start + BLOCK_READ_BYTES).await?;
    let length = Block::encoded_len(&bytes).map_err(corrupt)?;
    if length > bytes.len() {
        bytes = index.read(block.pack, &key, start..start + length as u64).await?;
    }
    let places = block.decode(&bytes).map_err(corrupt)?;
    Ok(places.into_iter().filter_map(|place| match_place(filter, place)).collect())
}

fn match_place(filter: &HashFilter, place: Place) -> Option<Match> {
    let Place { ordinal, key, size, hashes, first_seen, is_continued, mut members } = place;
    let is_selected = !is_continued && filter.selects(&hashes);
    members.retain(|member| filter.selects(&member.hashes));
    let is_match = is_selected || !members.is_empty();
    is_match.then_some(Match { ordinal, key, size, hashes: Some(hashes), first_seen, is_selected, members })
}
