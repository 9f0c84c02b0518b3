//! Records the changes of verdicts in the Raft log, which queues them for destinations.

use std::{collections::BTreeMap, time::Duration};

use ::verdicts::Tracker;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use scheduling::{Command, Gate, State};
use store::Store;
use tokio::time::{sleep, timeout};
use types::CorpusId;

use crate::{cluster::Replica, proposer::Proposer};

/// Minimum interval between checks of the replicated state, which can change thousands of times per second.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum interval between checks. A suppression expires without a log entry.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of corpora that are evaluated at once. It bounds memory use.
const MAX_CONCURRENT_STEPS: usize = 16;

/// Keeps the verdicts of all gated corpora current while this node is the leader. Never returns.
pub(crate) async fn run(replica: &Replica, proposer: &Proposer, store: &Store) {
    let (mut applied, mut steps) = (replica.view.watch_applied(), FuturesUnordered::<BoxFuture<'_, _>>::new());
    // A tracker is absent from its slot during a step.
    let (mut trackers, mut last) = (BTreeMap::<CorpusId, Option<Tracker>>::new(), CorpusId::default());
    loop {
        applied.mark_unchanged();
        let mut gates = if replica.raft.is_leader() { replica.view.read(gates) } else { BTreeMap::new() };
        trackers.retain(|id, tracker| tracker.is_none() || gates.contains_key(id));
        // Start after the last corpus that had a step, so that busy ones cannot starve the others.
        for (id, gate) in gates.split_off(&CorpusId(last.0.saturating_add(1))).into_iter().chain(gates) {
            let slot = trackers.entry(id).or_insert_with(|| Some(Tracker::default()));
            let now = replica.view.time();
            let Some(mut tracker) = slot.take_if(|it| steps.len() < MAX_CONCURRENT_STEPS && it.has_work(&gate, now))
            else {
                continue;
            };
            last = id;
            steps.push(Box::pin(async move {
                if let Some(command) = tracker.step(store, gate, now).await
                    && let Err(status) = proposer.propose(Command::Verdicts { corpus: id, command }, None).await
                {
                    tracing::debug!(corpus = %id, error = status.message(), "failed to record verdicts; will retry");
                    sleep(RETRY_DELAY).await;
                }
                sleep(MIN_CHECK_INTERVAL).await;
                (id, tracker)
            }));
        }
        let changed = async {
            sleep(MIN_CHECK_INTERVAL).await;
            _ = timeout(MAX_CHECK_INTERVAL, applied.changed()).await;
        };
        tokio::select! {
            biased;
            Some((id, tracker)) = steps.next() => drop(trackers.insert(id, Some(tracker))),
            () = changed => {}
        }
    }
}

/// Returns the gated corpora that this cell serves.
fn gates(state: &State) -> BTreeMap<CorpusId, Gate> {
    let served = state.corpora().filter(|(id, corpus)| corpus.spec.is_gated() && state.is_corpus_writable(*id));
    served.filter_map(|(id, _)| Some((id, state.gate(id)?))).collect()
}
