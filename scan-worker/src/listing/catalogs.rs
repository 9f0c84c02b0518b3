//! Reads and writes catalogs, the sorted lists of the stored files in each key range. A missing or damaged catalog is
//! not an error, because the same files can be read from the segments' manifests.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use corpus::{CatalogEntry, CatalogHeader, KeySpan};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use objects::Object;
use store::keys;
use tokio::task::spawn_blocking;
use types::{Digest, WeightedCache};

use super::{Error, Lister};

/// Number of bytes to read at first when fetching a catalog's header. One read is enough for catalogs of up to about
/// 500,000 typical files.
const FIRST_READ_BYTES: u64 = 64 << 10;
/// Size of each of the header cache's two generations. One fits the catalog headers for about 100 million files.
const GENERATION_BYTES: usize = 16 << 20;
/// Number of blocks of one catalog that are read concurrently. Each has about 64 KiB.
const CONCURRENT_BLOCKS: usize = 16;

/// A cache of catalog headers, so that looking up a key takes only one storage read.
pub(super) type HeaderCache = WeightedCache<Arc<CatalogHeader>, GENERATION_BYTES>;

impl Lister {
    /// Returns a catalog's entries within `span`, or `None` if the catalog is missing or damaged.
    pub(super) async fn read_catalog(&self, digest: Digest, span: KeySpan) -> Result<Option<Vec<CatalogEntry>>, Error> {
        let catalog = Object::new(keys::catalog(&digest), move |bytes| {
            let mut entries = CatalogHeader::decode(&digest, &bytes)?.decode_all(&bytes)?;
            entries.retain(|entry| span.contains(&entry.key));
            entries.shrink_to_fit();
            Ok::<_, corpus::Error>(entries)
        });
        Ok(catalog.read(&self.store).await.map_err(Error::Catalog)?.ok())
    }

    /// Looks up `keys`, which must be sorted, in a catalog. Returns `None` if the catalog is missing or damaged. Reads
    /// only the blocks that can contain the keys.
    pub(super) async fn search_catalog(
        &self,
        digest: Digest,
        keys: &[Vec<u8>],
    ) -> Result<Option<Vec<CatalogEntry>>, Error> {
        let Some(header) = self.catalog_header(digest).await? else { return Ok(None) };
        let mut blocks: Vec<_> = keys.iter().filter_map(|key| header.block_of(key)).collect();
        blocks.dedup();
        let parts: Vec<_> = blocks.iter().map(|block| header.blocks()[*block].bytes()).collect();
        let mut reads = stream::iter(parts).map(|part| self.read_part(digest, part)).buffered(CONCURRENT_BLOCKS);
        let mut found = Vec::new();
        for block in blocks {
            let block = &header.blocks()[block];
            let bytes = reads.try_next().await?.flatten();
            let Some(entries) = bytes.and_then(|bytes| block.decode(&bytes).ok()) else { return Ok(None) };
            found.extend(entries.into_iter().filter(|entry| keys.binary_search(&entry.key).is_ok()));
        }
        Ok(Some(found))
    }

    /// Writes a catalog of `entries` and returns the catalog's digest. Skips the write if the digest equals `existing`.
    pub(super) async fn write_catalog(
        &self,
        mut entries: Vec<CatalogEntry>,
        existing: Option<Digest>,
    ) -> Result<Digest, Error> {
        let encode = move || {
            entries.sort_unstable();
            corpus::encode_catalog(&entries)
        };
        let (digest, bytes) = spawn_blocking(encode).await?;
        if existing != Some(digest) {
            self.store.put(&keys::catalog(&digest), bytes).await.map_err(Error::Catalog)?;
        }
        Ok(digest)
    }

    async fn catalog_header(&self, digest: Digest) -> Result<Option<Arc<CatalogHeader>>, Error> {
        if let Some(header) = self.headers.get(digest) {
            return Ok(Some(header));
        }
        let mut start = self.read_part(digest, 0..FIRST_READ_BYTES).await?.unwrap_or_default();
        let Ok(length) = CatalogHeader::length(&start) else { return Ok(None) };
        if length > start.len() {
            start = self.read_part(digest, 0..length as u64).await?.unwrap_or_default();
        }
        let Ok(header) = CatalogHeader::decode(&digest, &start).map(Arc::new) else { return Ok(None) };
        let bytes = header.memory() + size_of::<(Digest, CatalogHeader)>();
        Ok(Some(self.headers.get_or_insert(digest, header, bytes)))
    }

    /// Reads part of a catalog. Returns `None` if the catalog is missing or ends before the part.
    async fn read_part(&self, digest: Digest, range: Range<u64>) -> Result<Option<Bytes>, Error> {
        let (key, start) = (keys::catalog(&digest), range.start);
        match self.store.get_range(&key, range).await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(store::Error::NotFound { .. }) => Ok(None),
            Err(error) => match self.store.size(&key).await {
                Ok(Some(size)) if size <= start => Ok(None),
                Ok(_) | Err(_) => Err(Error::Catalog(error)),
            },
        }
    }
}
