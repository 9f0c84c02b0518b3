//! Gives the plain corpora a dataset whose version keeps changing, and releases their checks as the leader's job does.
//!
//! The reference model and the invariants check the marks. A run converges only once every segment is checked.

use std::{sync::Arc, time::Duration};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use protocol::v1::{self, ruleset_result::Verdict};
use scheduling::{Command, Corpus, DATASETS_FORMAT, DatasetCommand, RescanScope, State};
use testkit::Rng;
use types::{CorpusId, CorpusSpec, DatasetRole, Name};

use super::{cluster::Cluster, lost_objects, runtime::Runtime, tally};
use crate::raft::Instant;

const CHECKED: &str = "a worker checked a segment";
const CHECKED_UNRECORDED: &str = "a worker checked a segment whose values were not recorded";

/// Returns whether the run with this seed has datasets. No such run has the incremental corpus.
pub(super) fn is_enabled(seed: u64) -> bool {
    seed % 8 == 6
}

/// Changes datasets until `end`, and releases checks for as long as the run lasts.
pub(super) async fn run(cluster: Arc<Cluster>, mut rng: Rng, end: Instant) {
    loop {
        Runtime::sleep(rng.millis(100, 900)).await;
        let is_changing = Instant::now() < end && rng.one_in(2);
        let next = |state: &State| if is_changing { change(state, &mut rng) } else { release(state) };
        let Some(command) = cluster.with_state(next) else { continue };
        for process in cluster.processes().into_values() {
            if process.view.read(|state| process.format.supports(state, command.format())) {
                let proposal = process.handle.propose(command.clone(), None);
                // A later round repeats a release that is lost.
                if matches!(Runtime::timeout(Duration::from_secs(1), proposal).await, Ok(Ok(_))) {
                    break;
                }
            }
        }
    }
}

/// Adds the dataset values to the results of a worker that records them. Some of its lookups fail.
pub(super) fn report(job: &v1::ScanJob, results: &mut [v1::RulesetResult], rng: &mut Rng) {
    for (target, result) in job.targets.iter().zip(results) {
        let (Some(request), Some(Verdict::Done(done))) = (&target.values, &mut result.verdict) else { continue };
        let is_recorded = request.prior() == v1::PriorValues::Recorded;
        let is_complete = !rng.one_in(8);
        if request.is_check {
            assert_eq!(target.from, target.to, "a check changes the ruleset's version");
            tally::count(if is_recorded { CHECKED } else { CHECKED_UNRECORDED });
        }
        let object = match rng.below(3) {
            0 if is_recorded => v1::ValuesObject::Kept,
            1 => v1::ValuesObject::None,
            _ => v1::ValuesObject::Written,
        };
        let revision = job.recorded_datasets.as_ref().expect("a job with values names their revision").revision;
        done.values = Some(v1::ValuesResult {
            object: object.into(),
            revision: is_complete.then_some(revision),
            is_checked: request.is_check && is_complete,
            changed_files: done.matched,
            ..v1::ValuesResult::default()
        });
    }
}

/// Returns a command that releases the checks of a corpus, if any hunt awaits a round.
fn release(state: &State) -> Option<Command> {
    state.corpora().find_map(|(id, corpus)| {
        let hunts = state.active_hunts(id);
        let waiting = hunts.filter(|(_, version, hunt)| hunt.can_release(*version) && !hunt.is_checking(*version));
        let rulesets: Vec<_> = waiting.map(|(ruleset, ..)| ruleset).collect();
        if rulesets.is_empty() {
            return None;
        }
        let command = DatasetCommand::Release { revision: corpus.datasets.revision(), rulesets };
        Some(Command::Datasets { corpus: id, command })
    })
}

/// Returns a random change of a plain corpus's dataset, its version or its checks.
fn change(state: &State, rng: &mut Rng) -> Option<Command> {
    let corpora: Vec<_> = state.corpora().filter(|(_, corpus)| corpus.key != lost_objects::corpus_key()).collect();
    let (id, corpus) = rng.try_pick(&corpora)?;
    if corpus.spec.datasets.is_empty() || rng.one_in(10) {
        return Some(declare(corpus, rng));
    }
    if state.format() < DATASETS_FORMAT {
        return Command::enabling(DATASETS_FORMAT);
    }
    let hunts: Vec<_> = state.active_hunts(id).map(|(ruleset, version, _)| (ruleset, version)).collect();
    let command = match (rng.below(8), rng.try_pick(&hunts)) {
        (0, Some((ruleset, _))) => {
            return Some(Command::Rescan { hunts: vec![(id, ruleset)], scope: RescanScope::Datasets });
        }
        (1, Some((ruleset, _))) => DatasetCommand::Withdraw { rulesets: vec![ruleset] },
        (2, Some(hunt)) => DatasetCommand::Exempt { rulesets: vec![hunt] },
        _ => return Some(record(id, corpus, rng)),
    };
    Some(Command::Datasets { corpus: id, command })
}

fn declare(corpus: &Corpus, rng: &mut Rng) -> Command {
    let mut spec = CorpusSpec { datasets: vec![dataset()], dataset_roles: [].into(), ..corpus.spec.clone() };
    if rng.one_in(4) {
        spec.dataset_roles.insert(dataset(), DatasetRole::Bad);
    }
    Command::PutCorpus { key: corpus.key.clone(), spec }
}

fn record(id: CorpusId, corpus: &Corpus, rng: &mut Rng) -> Command {
    let command = DatasetCommand::Record {
        after: corpus.datasets.revision(),
        versions: [(dataset(), rng.below(3).to_string())].into(),
        exempt: Vec::new(),
        unaffected: corpus.live().into_iter().step_by(3).collect(),
    };
    Command::Datasets { corpus: id, command }
}

fn dataset() -> Name {
    Name::new("known").unwrap()
}

#[test]
fn dataset_versions_cause_checks() {
    let seeds = (1..=super::MAX_SEEDS).filter(|seed| is_enabled(*seed));
    tally::assert_all_occur_in(seeds, &[CHECKED, CHECKED_UNRECORDED]);
}
