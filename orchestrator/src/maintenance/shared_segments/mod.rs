//! Rebuilds the segments whose objects another corpus has shared.
//!
//! Before release 0.5, equal listings had the same manifest in every corpus, and with it the same hashes and content
//! index. Each such segment gets a copy of its manifest under a digest of its own, and is scanned again. The search
//! continues after an upgrade, because older workers still write such manifests and tenants bring them from other
//! cells.

mod leftovers;
mod search;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, time::Duration};

use corpus::ManifestScope;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use scheduling::{Command, Corpus, PREDECESSORS_FORMAT, State};
use store::{Store, keys};
use tokio::time::timeout;
use types::{CorpusId, Digest, SegmentOrdinal};

use crate::{
    cluster::Replica,
    jobs::Failure,
    low_priority::spawn_low_priority,
    metrics::{Metrics, WorkerFeature},
    proposer::Proposer,
};
use search::Search;

/// Time limit for the storage requests of one step. Listing the objects of a billion files takes a few minutes.
const STORAGE_TIMEOUT: Duration = Duration::from_secs(1_800);
/// Maximum number of manifests to replace in one poll, which bounds a command to about 80 kB.
const SEGMENTS_PER_POLL: usize = 1_024;
/// Number of concurrent storage requests. A manifest takes about 1 MB of memory.
const CONCURRENT_REQUESTS: usize = 16;

/// A segment, with the manifest that it had when it was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Segment {
    corpus: CorpusId,
    ordinal: SegmentOrdinal,
    manifest: Digest,
}

/// The progress of one leader.
#[derive(Default)]
pub(crate) struct Repair {
    search: Search,
    has_listed_storage: bool,
    /// The segments that older workers may have added since the storage was listed.
    unchecked: Vec<Segment>,
    /// The shared segments that wait for a new manifest.
    shared: VecDeque<Segment>,
}

impl Repair {
    /// Finds and rebuilds the next shared segments. Leader only.
    pub(crate) async fn step(
        &mut self,
        replica: &Replica,
        store: &Store,
        proposer: &Proposer,
        metrics: &Metrics,
    ) -> Result<(), Failure> {
        if !self.has_listed_storage {
            replica.ensure_leader().await?; // so that the state has every corpus
        }
        let (_, state) = replica.view.clone_state();
        self.search_state(&state, metrics.sessions.any_lacks(WorkerFeature::ScopedManifests)).await?;
        // Rebuild first, so that a storage that cannot be listed delays nothing else.
        if !self.shared.is_empty() && proposer.can_propose(PREDECESSORS_FORMAT).await {
            self.rebuild(&state, store, proposer).await?;
        }
        timeout(STORAGE_TIMEOUT, self.search_storage(&state, store))
            .await
            .map_err(|_| Failure::stuck(STORAGE_TIMEOUT))?
    }

    async fn search_state(&mut self, state: &State, has_old_workers: bool) -> Result<(), Failure> {
        if self.search.is_current(state) {
            return Ok(());
        }
        let (mut search, state) = (std::mem::take(&mut self.search), state.clone());
        let searched = spawn_low_priority(move || Ok((search.advance(&state), search))).await;
        let (found, search) = searched.map_err(|error| format!("the search failed: {error}"))?;
        self.search = search;
        self.shared.extend(found.shared);
        if has_old_workers && self.has_listed_storage {
            self.unchecked.extend(found.new);
        }
        Ok(())
    }

    async fn search_storage(&mut self, state: &State, store: &Store) -> Result<(), Failure> {
        if !self.has_listed_storage {
            self.shared.extend(leftovers::find_all(state, store).await?);
            self.has_listed_storage = true;
        }
        self.shared.extend(leftovers::find_older(state, store, &self.unchecked).await?);
        self.unchecked.clear();
        Ok(())
    }

    /// Replaces the manifests of the next shared segments. They leave the queue once a later state shows that.
    async fn rebuild(&mut self, state: &State, store: &Store, proposer: &Proposer) -> Result<(), Failure> {
        self.shared.retain(|segment| segment.corpus_in(state).is_some());
        let count = self.shared.len().min(SEGMENTS_PER_POLL);
        let mut batch: Vec<_> = self.shared.iter().take(count).copied().collect();
        self.shared.rotate_left(count); // a segment that must wait does not block the others
        batch.sort_unstable();
        batch.dedup();
        for segments in batch.chunk_by(|a, b| a.corpus == b.corpus) {
            let id = segments[0].corpus;
            let Some(corpus) = state.corpus(id).filter(|_| state.is_corpus_writable(id)) else { continue };
            let manifests = timeout(STORAGE_TIMEOUT, copy_manifests(store, corpus, segments)).await;
            let manifests = manifests.map_err(|_| Failure::stuck(STORAGE_TIMEOUT))??;
            if !manifests.is_empty() {
                let segments = manifests.len();
                proposer.propose(Command::ReplaceManifests { corpus: id, manifests }, None).await?;
                tracing::info!(corpus = %corpus.key, segments, "segments were shared with another corpus; reading them again");
            }
        }
        Ok(())
    }
}

impl Segment {
    /// Returns the segment's corpus, unless the segment has been dropped or has another manifest by now.
    fn corpus_in(self, state: &State) -> Option<&Corpus> {
        state.corpus(self.corpus).filter(|it| it.segment(self.ordinal).is_some_and(|it| it.manifest == self.manifest))
    }
}

/// Stores a copy of each segment's manifest, and returns the digests of the copies.
async fn copy_manifests(
    store: &Store,
    corpus: &Corpus,
    segments: &[Segment],
) -> Result<Vec<(SegmentOrdinal, Digest)>, store::Error> {
    let copies: Vec<_> = segments.iter().map(|segment| copy_manifest(store, corpus, *segment)).collect();
    let copies: Vec<_> = stream::iter(copies).buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(segments.iter().zip(copies).filter_map(|(segment, copy)| Some((segment.ordinal, copy?))).collect())
}

/// Stores a copy of a segment's manifest under a digest that only `corpus` has, and returns that digest. Returns `None`
/// if the manifest is lost and a listing has yet to repair it.
async fn copy_manifest(store: &Store, corpus: &Corpus, segment: Segment) -> Result<Option<Digest>, store::Error> {
    let scope = ManifestScope::new(&corpus.key, &corpus.spec.url, corpus.created_at);
    let Ok(mut manifest) = objects::manifest(segment.manifest).read(store).await? else {
        // A segment without files needs no manifest, but it must not keep the shared hashes.
        let unused = Digest::of_parts([&segment.manifest.as_bytes()[..], &scope.copy_discriminator().to_le_bytes()]);
        return Ok(corpus.is_all_gone(segment.ordinal).then_some(unused));
    };
    manifest.discriminator = scope.copy_discriminator();
    while corpus.has_manifest(&manifest.descriptor().manifest) {
        manifest.discriminator = manifest.discriminator.wrapping_add(1);
    }
    let (digest, bytes) = manifest.encode();
    store.put(&keys::manifest(&digest), bytes).await?;
    Ok(Some(digest))
}
