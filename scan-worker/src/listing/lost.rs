//! Repairs segments whose manifest is missing or corrupt.
//!
//! If the segment's files are unchanged, the manifest is rebuilt and the segment's results stay valid. Otherwise the
//! listing stores the files that still exist as new segments, and reports every file of the old segment as gone.

use std::{sync::Arc, time::Duration};

use corpus::Change;
use protocol::v1::{self, storage_client::StorageClient};
use store::keys;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::{Error, LIST_SEGMENTS_TIMEOUT, Lister, index::CorpusIndex, rebuild::Rebuilder};
use crate::job::Corpus;

const LIST_DAMAGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Lister {
    /// Brings `index` up to date, and rebuilds the lost manifests that can be rebuilt.
    pub(super) async fn refresh_index(
        &self,
        corpus: &Corpus,
        index: &mut CorpusIndex,
        cancel: &CancellationToken,
    ) -> Result<(), Error> {
        // A cached manifest would hide its loss from storage.
        if !index.manifests.is_empty() && self.has_lost_manifests(corpus).await {
            index.take_segments();
        }
        index.catch_up(corpus.id, &self.leader, &self.store, LIST_SEGMENTS_TIMEOUT).await?;
        if index.lost.is_empty() {
            return Ok(());
        }
        let lost = index.lost.len();
        let rebuilt = self.rebuild(corpus, index.take_segments(), cancel).await?;
        warn!(corpus = %corpus.key, lost, rebuilt, "manifests were lost; unless rebuilt, their files get new segments");
        Ok(index.catch_up(corpus.id, &self.leader, &self.store, LIST_SEGMENTS_TIMEOUT).await?)
    }

    async fn has_lost_manifests(&self, corpus: &Corpus) -> bool {
        if self.store.marker().is_none() {
            return false; // a leader of an earlier release
        }
        let list = |channel| async move {
            let request = v1::ListDamageRequest { manifests_of_corpus: corpus.id.0, ..Default::default() };
            let mut client = StorageClient::new(channel).max_decoding_message_size(protocol::MAX_MESSAGE_BYTES);
            Ok(client.list_damage(request).await?.into_inner().total)
        };
        let damaged = self.leader.call(LIST_DAMAGE_TIMEOUT, list).await;
        damaged.inspect_err(|error| debug!(%error, "failed to query lost manifests")).is_ok_and(|total| total > 0)
    }

    /// Walks the corpus once and writes the manifests that it can reconstruct. Returns their number.
    async fn rebuild(&self, corpus: &Corpus, index: CorpusIndex, cancel: &CancellationToken) -> Result<usize, Error> {
        let (corpus, excluded_dirs, buckets) = (corpus.clone(), self.excluded_dirs.clone(), Arc::clone(&self.buckets));
        let (store, runtime, stop) = (self.store.clone(), Handle::current(), cancel.child_token());
        let _stop = stop.clone().drop_guard();
        let walk = move || {
            let mut rebuilder = Rebuilder::new(index.lost.values().copied());
            let (mut diff, mut rebuilt) = (index.files.diff(), 0);
            let mut listing =
                buckets.open(&corpus.url, &corpus.approved_urls)?.exclude(excluded_dirs, store.url()).list();
            while let Some(entry) = listing.next() {
                if stop.is_cancelled() {
                    return Err(Error::Dropped);
                }
                if corpus.patterns.matches(&entry.key)
                    && diff.classify(&entry) != Change::Unchanged
                    && let Some(manifest) = rebuilder.push(entry, listing.last_ctime().map(|ctime| ctime.ns))
                {
                    let (digest, bytes) = manifest.encode();
                    runtime.block_on(store.put(&keys::manifest(&digest), bytes))?;
                    rebuilt += 1;
                }
            }
            Ok(rebuilt)
        };
        tokio::task::spawn_blocking(walk).await?
    }
}
