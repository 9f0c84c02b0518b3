//! Repairs segments whose manifest is missing or corrupt.
//!
//! If the segment's files are unchanged, the manifest is rebuilt and the segment's results stay valid. Otherwise the
//! listing creates new segments for the files that still exist. It reports every file of the old segment as gone. The
//! leader records the loss, so that the new segments inherit first-seen times and repeat no alerts.

use std::{collections::BTreeMap, time::Duration};

use corpus::{CatalogEntry, Change};
use protocol::v1;
use store::keys;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::{FileOrdinal, SegmentOrdinal};

use super::{
    Error, Job, Lister,
    index::{self, CorpusIndex},
    known::Stored,
    rebuild::{self, Rebuilder},
};
use crate::job::Corpus;

const LIST_DAMAGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Lister {
    /// Updates `index`, and rebuilds lost manifests where possible. Returns `false` if the corpus has more than
    /// `max_files` stored files.
    pub(super) async fn refresh_index(
        &self,
        corpus: &Corpus,
        index: &mut CorpusIndex,
        max_files: usize,
        cancel: &CancellationToken,
    ) -> Result<bool, Error> {
        // If the leader knows of lost manifests, reread all manifests from storage, because cached copies would hide
        // the loss.
        if !index.manifests.is_empty() && self.lost_manifests(corpus).await.total > 0 {
            index.take_segments();
        }
        let fits = index.catch_up(corpus.id, &self.leader, &self.store, max_files).await?;
        if !fits || index.lost.is_empty() {
            return Ok(fits);
        }
        let lost = index.lost.len();
        let rebuilt = self.rebuild(corpus, index.take_segments(), cancel).await?;
        warn!(corpus = %corpus.key, lost, rebuilt, "manifests were lost; any that were not rebuilt will be replaced");
        Ok(index.catch_up(corpus.id, &self.leader, &self.store, max_files).await?)
    }

    /// Rebuilds a key range's lost manifests from the catalog entries in `known`.
    ///
    /// If a manifest cannot be rebuilt, its files are removed from `known`, so that the listing rediscovers them and
    /// stores them in new segments. Returns the old positions of those files, which the caller must then report as
    /// gone.
    pub(super) async fn repair_lost(
        &self,
        job: &Job<'_>,
        stored: &Stored,
        known: &mut Vec<CatalogEntry>,
    ) -> Result<Vec<(SegmentOrdinal, Vec<FileOrdinal>)>, Error> {
        let reported = self.lost_manifests(job.corpus).await.objects.into_iter().filter_map(|object| object.segment);
        let suspects = reported.map(SegmentOrdinal).chain(stored.lost.iter().copied());
        let mut suspects: BTreeMap<_, Vec<CatalogEntry>> = suspects.map(|ordinal| (ordinal, Vec::new())).collect();
        for entry in known.iter() {
            suspects.get_mut(&entry.segment).into_iter().for_each(|files| files.push(entry.clone()));
        }
        let mut gone = BTreeMap::new();
        for (ordinal, mut files) in suspects {
            let Some(descriptor) = stored.segments.get(&ordinal) else { continue };
            let has_unknown_keys = stored.lost.contains(&ordinal);
            let read = index::read_unless_lost(&self.store, ordinal.0, descriptor.manifest);
            if !has_unknown_keys && (files.is_empty() || read.await?.is_some()) {
                continue;
            }
            files.sort_unstable_by_key(|entry| entry.file);
            let manifest = rebuild::from_entries(descriptor, &files, job.corpus.scope).filter(|_| !has_unknown_keys);
            warn!(corpus = %job.corpus.key, segment = ordinal.0, rebuilt = manifest.is_some(), "a manifest was lost");
            if let Some(manifest) = manifest {
                self.put_segment(&descriptor.manifest, manifest.encode().1, None).await?;
            } else if has_unknown_keys {
                gone.insert(ordinal, (0..descriptor.files).map(FileOrdinal).collect());
            } else {
                gone.insert(ordinal, files.iter().map(|entry| entry.file).collect());
            }
        }
        job.changes.record_lost(gone.keys().copied());
        known.retain(|entry| !gone.contains_key(&entry.segment));
        Ok(gone.into_iter().collect())
    }

    /// Returns the corpus's manifests that the leader knows to be lost.
    async fn lost_manifests(&self, corpus: &Corpus) -> v1::ListDamageResponse {
        if self.store.marker().is_none() {
            return v1::ListDamageResponse::default(); // a leader of an earlier release
        }
        let request = v1::ListDamageRequest { manifests_of_corpus: corpus.id.0, ..Default::default() };
        let damaged = self.leader.send(LIST_DAMAGE_TIMEOUT, request).await.map(tonic::Response::into_inner);
        damaged.inspect_err(|error| debug!(%error, "failed to query lost manifests")).unwrap_or_default()
    }

    /// Walks the corpus once to reconstruct lost manifests, and writes them to storage. Returns the number of manifests
    /// rebuilt.
    async fn rebuild(&self, corpus: &Corpus, index: CorpusIndex, cancel: &CancellationToken) -> Result<usize, Error> {
        let origin = self.buckets.open_corpus(corpus).await?;
        let corpus = corpus.clone();
        let excluded_dirs = self.excluded_dirs.clone();
        let (store, runtime, stop) = (self.store.clone(), Handle::current(), cancel.child_token());
        let _stop = stop.clone().drop_guard();
        let walk = move || {
            let mut rebuilder = Rebuilder::new(index.lost.values().copied(), corpus.scope);
            let (mut diff, mut rebuilt) = (index.files.diff(), 0);
            let mut listing = origin.exclude(excluded_dirs, store.url()).list();
            while let Some(entry) = listing.next() {
                if stop.is_cancelled() {
                    return Err(Error::Dropped);
                }
                if corpus.patterns.matches(&entry.key)
                    && diff.classify(&entry) != Change::Unchanged
                    && let Some(manifest) = rebuilder.push(entry, listing.last_ctime().map(|ctime| ctime.ns))
                {
                    let (digest, bytes) = manifest.encode();
                    crate::stall::block_on(&runtime, store.put(&keys::manifest(&digest), bytes))
                        .ok_or(Error::Dropped)??;
                    rebuilt += 1;
                }
            }
            Ok(rebuilt)
        };
        crate::stall::blocking(walk).await?
    }
}
