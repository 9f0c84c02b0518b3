//! Fetches some of a corpus's segments from the leader.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use types::{CorpusId, FileOrdinal, SegmentDescriptor, SegmentOrdinal};

use super::{Error, LIST_SEGMENTS_TIMEOUT, Lister, index};

/// Maximum number of ordinals per request.
const ORDINALS_PER_REQUEST: usize = 10_000;

/// Segments that are still part of a corpus, with the deleted or changed files in each segment.
#[derive(Debug, Default)]
pub(super) struct Segments {
    pub(super) live: BTreeMap<SegmentOrdinal, SegmentDescriptor>,
    /// The ordinals of each segment's deleted or changed files, in ascending order.
    gone: BTreeMap<SegmentOrdinal, Vec<u32>>,
    /// The ordinal that the corpus will assign to its next segment. `None` unless the request set `with_dropped`.
    pub(super) next: Option<u32>,
}

impl Segments {
    pub(super) fn is_live(&self, segment: SegmentOrdinal, file: FileOrdinal) -> bool {
        self.live.contains_key(&segment)
            && self.gone.get(&segment).is_none_or(|gone| gone.binary_search(&file.0).is_err())
    }

    /// Returns the segments that still have at least one file that is neither deleted nor changed.
    pub(super) fn with_files(&self) -> impl Iterator<Item = (SegmentOrdinal, SegmentDescriptor)> {
        let segments = self.live.iter().map(|(ordinal, descriptor)| (*ordinal, *descriptor));
        segments.filter(|(ordinal, descriptor)| self.gone.get(ordinal).map_or(0, Vec::len) < descriptor.files as usize)
    }
}

/// Returns a request for the corpus's tail: the segments from ordinal `from` onward whose files are not yet all in
/// catalogs.
pub(super) fn tail_request(corpus: CorpusId, from: u32) -> v1::ListSegmentsRequest {
    v1::ListSegmentsRequest { corpus_id: corpus.0, from_ordinal: from, tail_only: true, ..Default::default() }
}

impl Lister {
    pub(super) async fn fetch_segments(&self, request: v1::ListSegmentsRequest) -> Result<Segments, Error> {
        let pages = self.leader.call(LIST_SEGMENTS_TIMEOUT, |channel| index::pages(channel, request.clone())).await?;
        let mut segments = Segments::default();
        for page in pages {
            for segment in &page.segments {
                segments.live.insert(SegmentOrdinal(segment.ordinal), segment.descriptor()?);
            }
            segments.gone.extend(page.gone.into_iter().map(|gone| (SegmentOrdinal(gone.ordinal), gone.files)));
            segments.next = segments.next.or(page.next_ordinal);
        }
        Ok(segments)
    }

    pub(super) async fn fetch_selected(&self, corpus: CorpusId, ordinals: BTreeSet<u32>) -> Result<Segments, Error> {
        let (ordinals, mut all) = (Vec::from_iter(ordinals), Segments::default());
        for ordinals in ordinals.chunks(ORDINALS_PER_REQUEST) {
            let request =
                v1::ListSegmentsRequest { corpus_id: corpus.0, ordinals: ordinals.to_vec(), ..Default::default() };
            let Segments { live, gone, next: _ } = self.fetch_segments(request).await?;
            all.live.extend(live);
            all.gone.extend(gone);
        }
        Ok(all)
    }
}
