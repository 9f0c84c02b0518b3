//! Builds an index of a corpus's stored segments. Gets the list of segments from the leader, and then reads their
//! manifests.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use corpus::{FileIndex, Manifest};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use objects::Loss;
use protocol::{
    client::{self, LeaderClient},
    v1::{self, scan_client::ScanClient},
};
use store::Store;
use types::{CorpusId, Digest, FileOrdinal, SegmentDescriptor, SegmentOrdinal};

use super::LIST_SEGMENTS_TIMEOUT;

/// Number of manifests that are read concurrently. Each takes about 1 MB of memory.
const CONCURRENT_READS: usize = 32;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("failed to list the stored segments")]
    Leader(#[from] client::Error),
    #[error("failed to read the manifest of segment {ordinal}")]
    Manifest { ordinal: u32, source: store::Error },
    #[error("failed to read the manifest of segment {ordinal}")]
    Unusable { ordinal: u32, source: Loss },
    #[error("segment {ordinal} has no valid digest")]
    Digest { ordinal: u32, source: protocol::ConvertError },
}

/// Index of a corpus's stored segments, cached between listings.
#[derive(Debug, Default)]
pub(super) struct CorpusIndex {
    pub(super) files: FileIndex,
    /// Manifest digests of all segments, including those whose files are gone.
    pub(super) manifests: Arc<HashSet<Digest>>,
    /// The segments whose files are in `files`.
    pub(super) segments: BTreeMap<SegmentOrdinal, SegmentDescriptor>,
    /// The mount points that this worker last saw in the corpus. The worker keeps its own copy because the leader may
    /// be unable to record them during a rolling upgrade.
    pub(super) mounts: Vec<types::Mount>,
    /// Segments whose manifest is missing or corrupt. Excludes segments in which every file is gone.
    pub(super) lost: BTreeMap<SegmentOrdinal, SegmentDescriptor>,
    /// Ordinal of the first segment that has not been loaded.
    pub(super) next: u32,
}

impl CorpusIndex {
    /// Brings the index up to date with the leader: adds new segments, and removes dropped segments and deleted or
    /// changed files.
    ///
    /// Returns `false` and adds nothing if the index would exceed `max_files` files.
    pub(super) async fn catch_up(
        &mut self,
        corpus: CorpusId,
        leader: &LeaderClient,
        store: &Store,
        max_files: usize,
    ) -> Result<bool, Error> {
        let from = self.next;
        let request = v1::ListSegmentsRequest {
            corpus_id: corpus.0,
            from_ordinal: from,
            with_dropped: true,
            ..Default::default()
        };
        let pages = leader.call(LIST_SEGMENTS_TIMEOUT, |channel| pages(channel, request.clone())).await?;
        pages.iter().flat_map(|page| &page.dropped).for_each(|dropped| self.remove_dropped(dropped));
        self.remove_gone(&pages);
        if self.files.len().saturating_add(live_files(&pages, from)) > max_files {
            return Ok(false);
        }
        let mut added = Vec::new();
        for segment in pages.iter().flat_map(|page| &page.segments) {
            let ordinal = segment.ordinal;
            if ordinal >= from {
                let descriptor = segment.descriptor().map_err(|source| Error::Digest { ordinal, source })?;
                added.push((SegmentOrdinal(ordinal), descriptor));
            }
        }
        let mut manifests = read_all(store, added);
        while let Some((ordinal, descriptor, manifest)) = manifests.try_next().await? {
            match manifest {
                Some(manifest) => {
                    self.files.add(ordinal, &manifest);
                    let files = u32::try_from(manifest.files.len()).unwrap_or(u32::MAX);
                    self.segments.insert(ordinal, SegmentDescriptor { files, ..descriptor });
                }
                None => {
                    self.lost.insert(ordinal, descriptor);
                }
            }
            Arc::make_mut(&mut self.manifests).insert(descriptor.manifest);
            self.next = ordinal.0 + 1;
        }
        if self.next > from {
            self.remove_gone(&pages);
        }
        Ok(true)
    }

    fn remove_dropped(&mut self, dropped: &v1::OrdinalRange) {
        let ordinals = SegmentOrdinal(dropped.start)..SegmentOrdinal(dropped.end.max(dropped.start));
        self.lost.retain(|ordinal, _| !ordinals.contains(ordinal));
        for (ordinal, descriptor) in self.segments.extract_if(ordinals, |_, _| true) {
            self.files.remove_segment(ordinal);
            Arc::make_mut(&mut self.manifests).remove(&descriptor.manifest);
        }
    }

    fn remove_gone(&mut self, pages: &[v1::ListSegmentsResponse]) {
        for v1::SegmentFiles { ordinal, files } in pages.iter().flat_map(|page| &page.gone) {
            let files: Vec<_> = files.iter().copied().map(FileOrdinal).collect();
            self.files.remove_gone(SegmentOrdinal(*ordinal), &files);
            if self.lost.get(&SegmentOrdinal(*ordinal)).is_some_and(|lost| files.len() >= lost.files as usize) {
                self.lost.remove(&SegmentOrdinal(*ordinal));
            }
        }
    }

    /// Empties the index, except for its mount points, so that the next [`CorpusIndex::catch_up`] rereads every
    /// manifest. Returns the previous contents.
    pub(super) fn take_segments(&mut self) -> Self {
        let mounts = std::mem::take(&mut self.mounts);
        std::mem::replace(self, Self { mounts, ..Self::default() })
    }

    /// Returns every file of the segments whose manifest is lost.
    pub(super) fn lost_files(&self) -> Vec<(SegmentOrdinal, Vec<FileOrdinal>)> {
        self.lost.iter().map(|(ordinal, lost)| (*ordinal, (0..lost.files).map(FileOrdinal).collect())).collect()
    }
}

/// Counts the files in segment `from` and all later segments. Deleted and changed files are not counted.
fn live_files(pages: &[v1::ListSegmentsResponse], from: u32) -> usize {
    let segments = pages.iter().flat_map(|page| &page.segments).filter(|segment| segment.ordinal >= from);
    let gone = pages.iter().flat_map(|page| &page.gone).filter(|gone| gone.ordinal >= from);
    let files: usize = segments.map(|segment| segment.files as usize).sum();
    files.saturating_sub(gone.map(|gone| gone.files.len()).sum())
}

/// Reads the manifests of `segments` concurrently, and yields them in order. A lost manifest is `None`.
pub(super) fn read_all(
    store: &Store,
    segments: Vec<(SegmentOrdinal, SegmentDescriptor)>,
) -> impl Stream<Item = Result<(SegmentOrdinal, SegmentDescriptor, Option<Manifest>), Error>> + Send + Unpin {
    let read = move |(ordinal, descriptor): (SegmentOrdinal, SegmentDescriptor)| async move {
        Ok((ordinal, descriptor, read_unless_lost(store, ordinal.0, descriptor.manifest).await?))
    };
    stream::iter(segments).map(read).buffered(CONCURRENT_READS)
}

/// Reads a manifest, or returns `None` if it is missing or corrupt.
pub(super) async fn read_unless_lost(store: &Store, ordinal: u32, digest: Digest) -> Result<Option<Manifest>, Error> {
    match objects::manifest(digest).read(store).await.map_err(|source| Error::Manifest { ordinal, source })? {
        Ok(manifest) => Ok(Some(manifest)),
        Err(source @ Loss::Corrupt { error: corpus::Error::Format { .. }, .. }) => {
            Err(Error::Unusable { ordinal, source })
        }
        // Without a storage marker, an unmounted volume would look as if it had lost every manifest.
        Err(source) if store.marker().is_none() => Err(Error::Unusable { ordinal, source }),
        Err(_) => Ok(None),
    }
}

/// Fetches the segments starting at ordinal `from`. Also fetches the lists of deleted or changed files for all
/// segments.
pub(crate) async fn list_segments(
    channel: protocol::Channel,
    corpus: CorpusId,
    from: u32,
) -> Result<Vec<v1::ListSegmentsResponse>, tonic::Status> {
    pages(channel, v1::ListSegmentsRequest { corpus_id: corpus.0, from_ordinal: from, ..Default::default() }).await
}

/// Returns a minimal `ListSegments` request, for example to check that the corpus exists. The response lists no
/// segments and no deleted or changed files.
pub(crate) fn empty_request(corpus: CorpusId) -> v1::ListSegmentsRequest {
    v1::ListSegmentsRequest { corpus_id: corpus.0, from_ordinal: u32::MAX, omit_gone: true, ..Default::default() }
}

pub(crate) async fn pages(
    channel: protocol::Channel,
    request: v1::ListSegmentsRequest,
) -> Result<Vec<v1::ListSegmentsResponse>, tonic::Status> {
    let mut client = ScanClient::new(channel).max_decoding_message_size(protocol::MAX_MESSAGE_BYTES);
    let mut stream = client.list_segments(request).await?.into_inner();
    let mut pages = Vec::new();
    while let Some(page) = stream.message().await? {
        pages.push(page);
    }
    Ok(pages)
}

#[cfg(test)]
mod tests {
    use corpus::FileEntry;

    use super::*;

    #[tokio::test]
    async fn manifests_are_read_concurrently_and_returned_in_order() {
        let bucket = testbucket::Bucket::in_memory();
        let store = bucket.store();
        let (mut segments, mut expected) = (Vec::new(), Vec::new());
        for number in 0..40_u8 {
            let files = vec![FileEntry { key: vec![b'a' + number], size: 1, etag: "1".to_owned() }];
            let manifest = Manifest { files, discriminator: 0 };
            let (digest, bytes) = manifest.encode();
            store.put(&store::keys::manifest(&digest), bytes).await.unwrap();
            segments.push((SegmentOrdinal(number.into()), manifest.descriptor()));
            expected.push(Some(manifest));
        }
        bucket.expect_concurrent_reads(CONCURRENT_READS);
        let read: Vec<_> = read_all(&store, segments).map_ok(|(.., manifest)| manifest).try_collect().await.unwrap();
        assert_eq!(read, expected);
    }
}
