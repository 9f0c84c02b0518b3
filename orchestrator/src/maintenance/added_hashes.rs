//! Looks up the hashes that a ruleset version adds, so that the segments without them [advance](Advance) without jobs.
//!
//! The leader's event loop requests each look-up and proposes its result. After any failure, all segments get jobs.

use std::{sync::Arc, time::Duration};

use roaring::RoaringBitmap;
use scheduling::{ADVANCE_TIMEOUT_MS, Advance, Corpus, State};
use service::budget;
use tokio::{
    sync::{Mutex, mpsc},
    time::timeout,
};
use tonic::Status;
use types::SegmentOrdinal;

use super::hash_index::{WantedHashes, segments_without};
use crate::{
    jobs::{Failure, Pass},
    leader::{Handle, LookUps, job, on_demand::Dispatcher},
    low_priority::run_blocking,
    proposer::Proposer,
    storage::Storage,
};

/// Time for which one step waits for a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_millis(ADVANCE_TIMEOUT_MS);
/// Approximate memory of an added hash: its copy and its key.
const HASH_BYTES: usize = 80;

pub(crate) struct AddedHashes {
    requests: Mutex<mpsc::Receiver<Advance>>,
    pub(crate) look_ups: Arc<LookUps>,
    driver: Handle,
    storage: Arc<Storage>,
    proposer: Arc<Proposer>,
    dispatcher: Arc<Dispatcher>,
}

impl AddedHashes {
    pub(crate) fn new(
        requests: mpsc::Receiver<Advance>,
        look_ups: Arc<LookUps>,
        driver: Handle,
        storage: Arc<Storage>,
        proposer: Arc<Proposer>,
        dispatcher: Arc<Dispatcher>,
    ) -> Self {
        Self { requests: Mutex::new(requests), look_ups, driver, storage, proposer, dispatcher }
    }

    /// Waits briefly for a request, and answers it. Leader only.
    pub(crate) async fn step(&self, pass: &mut Pass) -> Result<(), Failure> {
        let request = timeout(IDLE_TIMEOUT, self.requests.lock().await.recv()).await;
        pass.next_in(Duration::ZERO);
        let Ok(Some(mut advance)) = request else { return Ok(()) };
        let result = timeout(TIMEOUT, Box::pin(self.look_up(&advance))).await;
        advance.segments.clear();
        match result.unwrap_or_else(|_| Err(Status::deadline_exceeded("the look-up timed out"))) {
            Ok(Some(excluded)) => advance = excluded,
            Ok(None) => {}
            Err(status) => {
                let Advance { corpus, ruleset, .. } = advance;
                tracing::warn!(%corpus, %ruleset, error = status.message(), "failed to look up added hashes");
                pass.fail(Failure::transient(status.message()));
            }
        }
        self.driver.finish_advance(advance).await.map_err(|error| Failure::transient(error.to_string()))
    }

    /// Returns `advance` with only the segments in which no added unit matches. Returns `None` if the advance is stale,
    /// or its hashes are no longer recorded.
    ///
    /// The answer stays true while the state changes. An entry of a manifest stands for one content, and a segment that
    /// has no job now gets no other result of the earlier version.
    async fn look_up(&self, advance: &Advance) -> Result<Option<Advance>, Status> {
        let (_, state) = self.storage.replica.view.clone_state();
        let Some(added) = self.look_ups.added_hashes(&state, advance) else { return Ok(None) };
        let bytes = added.iter().map(|hashes| hashes.len() * HASH_BYTES).sum();
        let _memory = budget::process().background().charge(bytes).await;
        let Some((corpus, reference)) = state.corpus(advance.corpus).zip(job::corpus_ref(&state, advance.corpus))
        else {
            return Ok(None);
        };
        let wanted = run_blocking(|| WantedHashes::new(&added.concat()));
        let candidates = run_blocking(|| with_known_hashes(&state, corpus, advance, &wanted));
        let store = &self.storage.store;
        let segments =
            segments_without(store, &self.proposer, &self.dispatcher, corpus, reference, &wanted, candidates).await?;
        Ok(Some(Advance { segments, ..*advance }))
    }
}

/// Returns the segments that can advance, and for which the index has the wanted kinds of hashes of every scanned file
/// and member.
fn with_known_hashes(state: &State, corpus: &Corpus, advance: &Advance, wanted: &WantedHashes) -> RoaringBitmap {
    let Some(coverage) = state.coverage(advance.corpus, advance.ruleset) else { return RoaringBitmap::new() };
    let is_known = |ordinal: &u32| {
        let segment = SegmentOrdinal(*ordinal);
        let excepted: Vec<_> = coverage.excepted_of(segment).map(|(file, _)| file).collect();
        corpus.hash_index.segment(segment).is_some_and(|record| wanted.can_rule_out(record, &excepted))
    };
    let candidates = state.advanceable(advance) - corpus.unidentified();
    candidates.into_iter().filter(is_known).collect()
}
