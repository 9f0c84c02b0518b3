//! Selects the segments that can have the files of one host, from a corpus's catalogs.

use std::{collections::BTreeSet, sync::Arc};

use corpus::{CatalogBlock, CatalogHeader};
use futures::future::join_all;
use scheduling::Corpus;
use store::{Store, keys};
use types::{Digest, HostPattern, SegmentOrdinal};

use super::cache::{BlockHosts, Cache, ENTRY_BYTES};
use crate::grpc::candidates::{read_block, read_header};

/// Number of catalog blocks that are read at once.
const CONCURRENT_BLOCKS: usize = 16;

/// Reads catalogs through the cache. Each part is cached as it arrives, so a cancelled request helps the next one.
pub(super) struct Catalogs<'a> {
    pub(super) store: &'a Store,
    pub(super) cache: &'a Cache,
    pub(super) pattern: &'a HostPattern,
}

impl Catalogs<'_> {
    /// Returns the segments that can have an existing file of `host`. Returns `None` if that could be any, because the
    /// corpus has no key ranges or a catalog cannot be read.
    pub(super) async fn segments_of(&self, corpus: &Corpus, host: &[u8]) -> Option<BTreeSet<u32>> {
        let discovery = Some(&corpus.discovery).filter(|discovery| discovery.has_ranges())?;
        let ranges: Vec<_> = discovery.ranges().filter(|it| self.pattern.may_have(host, it.start, it.end)).collect();
        let mut tail = corpus.live() - discovery.catalogued();
        tail.remove_range(..ranges.iter().map(|it| it.range.through.0).min().unwrap_or(u32::MAX));
        let mut segments = BTreeSet::from_iter(tail);
        for range in ranges {
            let Some(catalog) = range.range.catalog else { continue };
            let header = self.header(catalog).await?;
            let (blocks, mut reads) = (header.blocks(), Vec::new());
            for (position, block) in blocks.iter().enumerate() {
                let end = blocks.get(position + 1).map(CatalogBlock::first_key).or(range.end);
                reads.extend(self.pattern.may_have(host, block.first_key(), end).then_some(position));
            }
            for batch in reads.chunks(CONCURRENT_BLOCKS) {
                let batch: Vec<_> = batch.iter().map(|position| self.block(catalog, &header, *position)).collect();
                for hosts in join_all(batch).await {
                    segments.extend(hosts?.segments_of(host));
                }
            }
            // Cached parts never suspend the task.
            tokio::task::yield_now().await;
        }
        segments.retain(|segment| corpus.segment(SegmentOrdinal(*segment)).is_some());
        Some(segments)
    }

    async fn header(&self, catalog: Digest) -> Option<Arc<CatalogHeader>> {
        if let Some(header) = self.cache.headers.get(catalog) {
            return Some(header);
        }
        let header = read_header(self.store, catalog).await?;
        let bytes: usize = header.blocks().iter().map(|it| size_of::<CatalogBlock>() + it.first_key().len()).sum();
        Some(self.cache.headers.get_or_insert(catalog, header, ENTRY_BYTES + bytes))
    }

    async fn block(&self, catalog: Digest, header: &Arc<CatalogHeader>, position: usize) -> Option<Arc<BlockHosts>> {
        let number = position.to_le_bytes();
        let key =
            Digest::of_parts([catalog.as_bytes().as_slice(), number.as_slice(), self.pattern.as_str().as_bytes()]);
        if let Some(hosts) = self.cache.blocks.get(key) {
            return Some(hosts);
        }
        let entries = read_block(self.store, &keys::catalog(&catalog), header, position).await?;
        let hosts = BlockHosts::new(&entries, self.pattern);
        let bytes = hosts.memory();
        Some(self.cache.blocks.get_or_insert(key, Arc::new(hosts), bytes))
    }
}
