//! Records the changes of verdicts in the Raft log, which queues them for destinations.

mod health;

use std::{collections::BTreeMap, time::Duration};

use ::verdicts::Tracker;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use scheduling::{Command, Corpus, Gate, State};
use store::Store;
use tokio::time::{Instant, sleep, timeout};
use types::CorpusId;

use self::health::GateHealth;
use crate::{
    cluster::Replica,
    jobs::{Failure, LoopHealth},
    proposer::Proposer,
};

/// Minimum interval between checks of the replicated state, which can change thousands of times per second.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum interval between checks. A suppression expires without a log entry.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time after which a corpus's running step is reported as a failure.
const STUCK_AFTER: Duration = Duration::from_secs(300);
/// Maximum number of corpora that are evaluated at once. It bounds memory use.
const MAX_CONCURRENT_STEPS: usize = 16;

/// The state that [`run`] shares with background jobs and services.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) health: LoopHealth,
    pub(crate) gates: GateHealth,
}

/// Keeps the verdicts of all gated corpora current while this node is the leader. Never returns.
pub(crate) async fn run(replica: &Replica, proposer: &Proposer, store: &Store, shared: &Shared) {
    let (mut applied, mut steps) = (replica.view.watch_applied(), FuturesUnordered::<BoxFuture<'_, _>>::new());
    // A tracker is absent from its slot during a step.
    let (mut trackers, mut last) = (BTreeMap::<CorpusId, Option<Tracker>>::new(), CorpusId::default());
    let (mut failures, mut started) =
        (BTreeMap::<CorpusId, Option<Failure>>::new(), BTreeMap::<CorpusId, Instant>::new());
    loop {
        applied.mark_unchanged();
        let mut gates = if replica.raft.is_leader() { replica.view.read(gates) } else { BTreeMap::new() };
        trackers.retain(|id, tracker| tracker.is_none() || gates.contains_key(id));
        failures.retain(|id, _| gates.contains_key(id));
        let stuck = started.values().any(|at| at.elapsed() >= STUCK_AFTER).then(|| Failure::stuck(STUCK_AFTER));
        shared.health.report(stuck.iter().chain(failures.values().flatten()).next());
        // Start after the last corpus that had a step, so that busy ones cannot starve the others.
        for (id, gate) in gates.split_off(&CorpusId(last.0.saturating_add(1))).into_iter().chain(gates) {
            let slot = trackers.entry(id).or_insert_with(|| Some(Tracker::default()));
            let now = replica.view.time();
            let Some(mut tracker) = slot.take_if(|it| steps.len() < MAX_CONCURRENT_STEPS && it.has_work(&gate, now))
            else {
                continue;
            };
            last = id;
            started.insert(id, Instant::now());
            steps.push(Box::pin(async move {
                let command = tracker.step(store, gate, now).await;
                let mut failure = tracker.error().map(|error| Failure::from(error.to_owned()));
                if let Some(command) = command
                    && let Err(status) = proposer.propose(Command::Verdicts { corpus: id, command }, None).await
                {
                    failure.get_or_insert(status.into());
                    sleep(RETRY_DELAY).await;
                }
                sleep(MIN_CHECK_INTERVAL).await;
                (id, tracker, failure)
            }));
        }
        let changed = async {
            sleep(MIN_CHECK_INTERVAL).await;
            _ = timeout(MAX_CHECK_INTERVAL, applied.changed()).await;
        };
        tokio::select! {
            biased;
            Some((id, tracker, failure)) = steps.next() => {
                trackers.insert(id, Some(tracker));
                shared.gates.observe_tracker(id, failure.is_some());
                failures.insert(id, failure);
                started.remove(&id);
            }
            () = changed => {}
        }
    }
}

/// Returns the gated corpora that this cell serves.
pub(crate) fn gated_corpora(state: &State) -> impl Iterator<Item = (CorpusId, &Corpus)> {
    state.corpora().filter(move |(id, corpus)| corpus.spec.is_gated() && state.is_corpus_writable(*id))
}

fn gates(state: &State) -> BTreeMap<CorpusId, Gate> {
    gated_corpora(state).filter_map(|(id, _)| Some((id, state.gate(id)?))).collect()
}

#[cfg(test)]
mod tests {
    use types::{CorpusSpec, Name};

    use super::*;
    use crate::testing::fixtures::commit;

    /// Sets the gating rulesets of the first corpus, at the log index `index`.
    pub(super) fn set_gate(state: &mut State, index: u64, names: &[&str]) {
        let corpus = state.corpus(CorpusId(1)).unwrap().clone();
        let gating_rulesets = names.iter().map(|name| Name::new(*name).unwrap()).collect();
        let spec = CorpusSpec { gating_rulesets, ..corpus.spec };
        commit(state, index, Command::PutCorpus { key: corpus.key, spec });
    }
}
