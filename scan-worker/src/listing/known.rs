//! Looks up stored files by key for a job. Deleted and changed files are skipped.
//!
//! Each key range's catalog is searched concurrently with the segments that are newer than the catalog.

use std::collections::BTreeMap;

use corpus::{CatalogEntry, KeySpan};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::{ConvertError, v1};
use tracing::warn;
use types::{Digest, SegmentDescriptor, SegmentOrdinal};

use super::{Error, Job, Lister, segments::tail_request, tail::Wanted};

const CONCURRENT_CATALOGS: usize = 16;

/// A validated key range.
#[derive(Debug, Default)]
pub(super) struct Range {
    pub(super) span: KeySpan,
    pub(super) catalog: Option<Digest>,
    /// The catalog covers the segments before this ordinal.
    through: u32,
}

impl Range {
    pub(super) fn from_wire(range: &v1::KeyRange) -> Result<Self, ConvertError> {
        let span = KeySpan { start: range.start.clone(), end: range.end.clone() };
        Ok(Self { span, catalog: range.catalog()?, through: range.through })
    }
}

/// The segments in which a listing job found already stored files, and any manifests and catalogs that turned out to be
/// lost.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) segments: BTreeMap<SegmentOrdinal, SegmentDescriptor>,
    /// Segments that may hold the requested keys, but whose manifest is missing or corrupt.
    pub(super) lost: Vec<SegmentOrdinal>,
    /// Indexes of the ranges whose catalog is lost.
    pub(super) lost_catalogs: Vec<usize>,
    /// The corpus's next unused segment ordinal when the job started.
    pub(super) next: u32,
}

impl Lister {
    /// Calls `found` for each stored file in `ranges` that matches `wanted`, in no particular order. Skips deleted and
    /// changed files. `ranges` must be sorted.
    pub(super) async fn find_stored(
        &self,
        job: &Job<'_>,
        ranges: &[Range],
        wanted: &Wanted<'_>,
        found: &mut (dyn FnMut(CatalogEntry) + Send),
    ) -> Result<Stored, Error> {
        let (corpus, from) = (job.corpus.id, ranges.iter().map(|range| range.through).min().unwrap_or(0));
        let tail =
            self.fetch_segments(v1::ListSegmentsRequest { with_dropped: true, ..tail_request(corpus, from) }).await?;
        let next = tail.next.ok_or_else(ConvertError::missing("next_ordinal"))?;

        let is_newer = |entry: &CatalogEntry| {
            position(ranges, &entry.key).is_some_and(|range| entry.segment.0 >= ranges[range].through)
        };
        let mut in_tail = |entry: CatalogEntry| {
            if is_newer(&entry) {
                found(entry);
            }
        };
        let ((catalogs, lost_catalogs), mut lost) =
            tokio::try_join!(self.read_catalogs(ranges, wanted), self.read_manifests(&tail, wanted, &mut in_tail))?;
        let ordinals = catalogs.iter().flatten().map(|entry| entry.segment.0).collect();
        let catalogued = self.fetch_selected(corpus, ordinals).await?;
        catalogs
            .into_iter()
            .flatten()
            .filter(|entry| catalogued.is_live(entry.segment, entry.file))
            .for_each(&mut *found);
        let mut segments = catalogued.live;

        if !lost_catalogs.is_empty() {
            warn!(corpus = %job.corpus.key, catalogs = lost_catalogs.len(), "catalogs were lost; reading all manifests");
            let all =
                self.fetch_segments(v1::ListSegmentsRequest { corpus_id: corpus.0, ..Default::default() }).await?;
            let mut in_lost = |entry: CatalogEntry| {
                let is_found = tail.live.contains_key(&entry.segment) && is_newer(&entry);
                if !is_found && position(ranges, &entry.key).is_some_and(|range| lost_catalogs.contains(&range)) {
                    found(entry);
                }
            };
            lost.extend(self.read_manifests(&all, wanted, &mut in_lost).await?);
            segments.extend(all.live);
        }
        segments.extend(tail.live);
        Ok(Stored { segments, lost, lost_catalogs, next })
    }

    /// Reads the catalog of each range, and returns the entries that match `wanted`. Also returns the indexes of the
    /// ranges whose catalog is lost.
    async fn read_catalogs(
        &self,
        ranges: &[Range],
        wanted: &Wanted<'_>,
    ) -> Result<(Vec<Vec<CatalogEntry>>, Vec<usize>), Error> {
        let reads = stream::iter(0..ranges.len()).map(|range| self.wanted_entries(&ranges[range], wanted));
        let catalogs: Vec<_> = reads.buffered(CONCURRENT_CATALOGS).try_collect().await?;
        let lost = (0..ranges.len()).filter(|range| catalogs[*range].is_none()).collect();
        Ok((catalogs.into_iter().flatten().collect(), lost))
    }

    async fn wanted_entries(&self, range: &Range, wanted: &Wanted<'_>) -> Result<Option<Vec<CatalogEntry>>, Error> {
        let Some(digest) = range.catalog else { return Ok(Some(Vec::new())) };
        match wanted {
            Wanted::Span(_) => self.read_catalog(digest, range.span.clone()).await,
            Wanted::Keys(keys, _) => {
                let start = keys.partition_point(|key| *key < range.span.start);
                let end = keys.partition_point(|key| range.span.ends_after(key));
                self.search_catalog(digest, keys.get(start..end).unwrap_or_default()).await
            }
        }
    }
}

/// Returns the index of the range that contains `key`.
pub(super) fn position(ranges: &[Range], key: &[u8]) -> Option<usize> {
    let position = ranges.partition_point(|range| range.span.start.as_slice() <= key).checked_sub(1)?;
    ranges[position].span.ends_after(key).then_some(position)
}
