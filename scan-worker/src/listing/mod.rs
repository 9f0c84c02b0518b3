//! Listings: find a corpus's new, changed and deleted files, and pack the new content into segments.
//!
//! ```text
//!  leader: ListSegments ──► CorpusIndex ──────────────┐
//!  corpus ──► walk (own thread) ──► diff ──► packer ──► manifests ──► storage, then AppendSegments
//! ```
//!
//! Segments are reported as they fill, so that scanning starts during the walk. Deleted files are reported at the end,
//! and only if the walk was complete.

pub(crate) mod cache;
pub(crate) mod index;
mod lost;
mod packer;
mod rebuild;
mod rewrites;
mod walk;

use std::{
    collections::HashSet,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use corpus::Manifest;
use protocol::{client::LeaderClient, v1};
use store::{Store, keys};
use telemetry::chain;
use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};
use types::{CorpusId, Digest, FileOrdinal, LeaseId, SegmentDescriptor, SegmentOrdinal, Skipped};

use crate::{
    job::Corpus,
    leader::{self, RequestOutcome},
    metrics::JobEnd,
    origin::{self, Buckets, unmounted},
};
use cache::IndexCache;
use index::CorpusIndex;
use packer::{NewSegment, SegmentPacker};
use walk::{Scope, Walked};

/// Maximum number of full segments queued between the walk and storage. Each takes up to 1 MB of memory.
const SEGMENT_QUEUE_CAPACITY: usize = 4;
/// Maximum number of segments per message.
const SEGMENTS_PER_APPEND: usize = 64;
/// Maximum number of gone files per message (a few hundred kilobytes).
const GONE_FILES_PER_APPEND: usize = 65_536;
/// Timeout for `ListSegments`, which the leader serves from memory.
const LIST_SEGMENTS_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for checking that a corpus exists. It is short, because the check is retried later and must not delay a
/// drain.
const CORPUS_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to list the stored segments")]
    Leader(#[from] protocol::client::Error),
    #[error(transparent)]
    CorpusIndex(#[from] index::Error),
    #[error(transparent)]
    Origin(#[from] origin::Error),
    #[error(transparent)]
    Unmounted(#[from] unmounted::Unmounted),
    #[error("failed to compare files with their scanned content: {0}")]
    Compare(String),
    #[error("failed to read or write the records of a segment")]
    Store(#[from] store::Error),
    #[error("a blocking task panicked or was cancelled")]
    Task(#[from] tokio::task::JoinError),
    #[error("the lease is lost: {0}")]
    Rejected(String),
    #[error("the job was cancelled")]
    Dropped,
}

/// Runs list jobs.
#[derive(Debug)]
pub struct Lister {
    store: Store,
    leader: Arc<LeaderClient>,
    /// Dragnet's own directories, which are excluded from every corpus.
    excluded_dirs: Vec<PathBuf>,
    buckets: Arc<Buckets>,
    /// Segment index of each corpus. A listing takes its index out of the cache while it runs, which is safe because
    /// the cluster runs one listing per corpus at a time.
    indexes: Mutex<IndexCache>,
}

/// Statistics of a listing.
#[derive(Debug, Default)]
struct Summary {
    segments: usize,
    files: u64,
    gone: usize,
    skipped: Skipped,
    mounts: Vec<v1::Mount>,
}

impl Lister {
    pub fn new(
        store: Store,
        leader: Arc<LeaderClient>,
        mut excluded_dirs: Vec<PathBuf>,
        buckets: Arc<Buckets>,
    ) -> Self {
        excluded_dirs.extend(store.local_root());
        Self { store, leader, excluded_dirs, buckets, indexes: Mutex::default() }
    }

    /// Lists the corpus and commits the result, unless the lease is lost or the job is cancelled.
    pub async fn run(
        &self,
        lease: LeaseId,
        corpus: &Corpus,
        confirm_only: bool,
        session: &leader::Handle,
        cancel: &CancellationToken,
    ) -> JobEnd {
        let (mut index, unused) = self.indexes().take(corpus.id, Instant::now());
        let listed = self.list(lease, corpus, confirm_only, &mut index, session, cancel).await;
        self.indexes().put(corpus.id, corpus.url.clone(), index, unused, Instant::now());
        let outcome = match listed {
            Ok(Summary { segments, files, gone, skipped, mounts }) => {
                if segments + gone > 0 {
                    info!(%lease, corpus = %corpus.key, segments, files, gone, skipped = skipped.total(), "listing found changes");
                }
                session.complete_listing(lease, skipped.into(), mounts).await
            }
            Err(error @ (Error::Rejected(_) | Error::Dropped)) => {
                debug!(%lease, corpus = %corpus.key, %error, "listing dropped");
                return JobEnd::Dropped;
            }
            Err(error) => {
                let reason = chain(&error);
                tracing::warn!(%lease, corpus = %corpus.key, reason, "listing failed");
                session.settle_listing(lease, v1::settle_listing::Result::Failed(store::summarize(&reason))).await
            }
        };
        if let RequestOutcome::Rejected(rejection) = &outcome {
            debug!(%lease, reason = rejection, "listing result rejected");
        }
        JobEnd::from(outcome)
    }

    /// Returns the corpora whose listings have stopped, for [`Lister::release_removed`].
    pub fn idle_corpora(&self) -> Vec<CorpusId> {
        self.indexes().overdue(Instant::now())
    }

    /// Frees the cached state of corpora that the leader no longer has.
    pub async fn release_removed(&self, corpora: Vec<CorpusId>) {
        let mut released = false;
        for corpus in corpora {
            let exists = |channel| index::pages(channel, index::empty_request(corpus));
            match self.leader.call(CORPUS_CHECK_TIMEOUT, exists).await {
                Ok(_) => {}
                Err(protocol::client::Error::Rejected(status)) if status.code() == tonic::Code::NotFound => {
                    let Some(url) = self.indexes().remove(corpus) else { continue };
                    self.buckets.release(&url);
                    info!(%corpus, "released the memory of a removed corpus");
                    released = true;
                }
                Err(_) => break,
            }
        }
        if released {
            let _ = tokio::task::spawn_blocking(cache::trim_heap).await;
        }
    }

    async fn list(
        &self,
        lease: LeaseId,
        corpus: &Corpus,
        confirm_only: bool,
        index: &mut CorpusIndex,
        session: &leader::Handle,
        cancel: &CancellationToken,
    ) -> Result<Summary, Error> {
        self.refresh_index(corpus, index, cancel).await?;
        let stored = Arc::clone(&index.manifests);
        let (segments, found) = mpsc::channel(SEGMENT_QUEUE_CAPACITY);
        let (url, excluded_dirs) = (corpus.url.clone(), self.excluded_dirs.clone());
        let mounts = if corpus.mounts.is_empty() { index.mounts.clone() } else { corpus.mounts.clone() };
        let scope = Scope { patterns: corpus.patterns.clone(), mounts, confirm_only };
        let owned_index = std::mem::take(index);
        let (buckets, storage) = (Arc::clone(&self.buckets), self.store.url().to_owned());
        let approved = corpus.approved_urls.clone();
        let stop = cancel.child_token();
        // Stop the walk on every exit path.
        let _stop = stop.clone().drop_guard();
        let walk = tokio::task::spawn_blocking(move || {
            let origin = buckets.open(&url, &approved).map(|origin| origin.exclude(excluded_dirs, &storage));
            walk::walk(origin, scope, owned_index, &segments, &stop)
        });
        let mut summary = Summary::default();
        let published = self.publish_segments(lease, session, found, &stored, &mut summary).await;
        let (walked, returned) = walk.await?;
        *index = returned;
        published?;
        let Some(Walked { mut gone, skipped, touched, mounts, origin }) = walked? else { return Err(Error::Dropped) };

        let check = rewrites::Check { store: &self.store, leader: &self.leader, corpus, origin: &origin, cancel };
        let rewritten = check.run(index, touched).await?;
        self.publish_segments(lease, session, pack(rewritten.files, stored.len()), &stored, &mut summary).await?;
        gone.extend(rewritten.gone);
        if !confirm_only && mounts.is_ok() {
            // The files that still exist were just stored in new segments.
            gone.extend(index.lost_files());
        }

        summary.skipped = Skipped { unreadable: skipped.unreadable + rewritten.unreadable, ..skipped };
        summary.gone = gone.iter().map(|(_, files)| files.len()).sum();
        for gone in chunks(gone) {
            require_accepted(session.append(lease, Vec::new(), gone).await)?;
        }
        index.mounts = mounts?;
        summary.mounts = index.mounts.iter().cloned().map(Into::into).collect();
        Ok(summary)
    }

    /// Stores manifests and reports their segments to the leader as they arrive.
    async fn publish_segments(
        &self,
        lease: LeaseId,
        session: &leader::Handle,
        mut found: mpsc::Receiver<NewSegment>,
        stored: &Arc<HashSet<Digest>>,
        summary: &mut Summary,
    ) -> Result<(), Error> {
        let mut pending = Vec::new();
        while let Some(NewSegment { manifest, ctimes }) = found.recv().await {
            let stored = Arc::clone(stored);
            let (descriptor, bytes) = tokio::task::spawn_blocking(move || encode(manifest, &stored)).await?;
            let put_ctimes = async {
                let Some(ctimes) = ctimes else { return Ok(()) };
                self.store.put(&keys::ctimes(&descriptor.manifest), ctimes.encode()).await
            };
            let key = keys::manifest(&descriptor.manifest);
            futures::future::try_join(self.store.put(&key, bytes), put_ctimes).await?;
            summary.segments += 1;
            summary.files += u64::from(descriptor.files);
            // The log assigns ordinals.
            pending.push(v1::Segment::new(SegmentOrdinal(0), &descriptor));
            if found.is_empty() || pending.len() >= SEGMENTS_PER_APPEND {
                require_accepted(session.append(lease, std::mem::take(&mut pending), Vec::new()).await)?;
            }
        }
        if !pending.is_empty() {
            require_accepted(session.append(lease, pending, Vec::new()).await)?;
        }
        Ok(())
    }

    fn indexes(&self) -> std::sync::MutexGuard<'_, IndexCache> {
        self.indexes.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Encodes a manifest so that its digest differs from every digest in `stored`. Files that were deleted and then
/// restored would otherwise produce a duplicate segment, which would be ignored.
fn encode(mut manifest: Manifest, stored: &HashSet<Digest>) -> (SegmentDescriptor, Bytes) {
    let mut descriptor = manifest.descriptor();
    while stored.contains(&descriptor.manifest) {
        manifest.discriminator = manifest.discriminator.wrapping_add(1);
        descriptor = manifest.descriptor();
    }
    (descriptor, manifest.encode().1)
}

/// Packs rewritten files into segments for [`Lister::publish_segments`]. `stored` is the corpus's current number of
/// segments.
fn pack(files: Vec<(corpus::FileEntry, corpus::Ctime)>, stored: usize) -> mpsc::Receiver<NewSegment> {
    let mut packer = SegmentPacker::after(stored);
    let mut segments: Vec<_> = files.into_iter().filter_map(|(entry, ctime)| packer.push(entry, Some(ctime))).collect();
    segments.extend(packer.finish());
    let (sender, receiver) = mpsc::channel(segments.len().max(1));
    for segment in segments {
        sender.try_send(segment).expect("the channel has capacity for all segments");
    }
    receiver
}

fn require_accepted(outcome: RequestOutcome) -> Result<(), Error> {
    match outcome {
        RequestOutcome::Accepted => Ok(()),
        RequestOutcome::Rejected(reason) => Err(Error::Rejected(reason)),
        RequestOutcome::SessionEnded => Err(Error::Dropped),
    }
}

/// Splits the gone files into messages of bounded size.
fn chunks(gone: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>) -> Vec<Vec<v1::SegmentFiles>> {
    let mut chunks: Vec<Vec<v1::SegmentFiles>> = Vec::new();
    let mut files_in_last = GONE_FILES_PER_APPEND;
    for (ordinal, files) in gone {
        if files_in_last + files.len() > GONE_FILES_PER_APPEND {
            chunks.push(Vec::new());
            files_in_last = 0;
        }
        files_in_last += files.len();
        let files = files.into_iter().map(|file| file.0).collect();
        if let Some(chunk) = chunks.last_mut() {
            chunk.push(v1::SegmentFiles { ordinal: ordinal.0, files });
        }
    }
    chunks
}
