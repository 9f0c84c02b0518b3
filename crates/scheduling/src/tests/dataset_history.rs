//! Generates random commands about dataset versions, and the values in the results of jobs.

use testkit::Rng;
use types::{CorpusId, CorpusSpec, DatasetDeclaration, RulesetId, RulesetVersion};

use crate::{Command, Corpus, DATASETS_FORMAT, DatasetCommand, RescanScope, State, ValuesObject, ValuesResult};

/// Returns a command that changes a corpus's datasets, their versions or its checks. A few are outdated or invalid.
pub(super) fn dataset_command(state: &State, rng: &mut Rng) -> Command {
    let corpora: Vec<_> = state.corpora().collect();
    let Some((id, corpus)) = rng.try_pick(&corpora) else {
        return Command::Datasets { corpus: CorpusId(1), command: DatasetCommand::Withdraw { rulesets: Vec::new() } };
    };
    if corpus.spec.datasets.is_empty() || rng.one_in(15) {
        return set_datasets(corpus, rng);
    }
    if state.format() < DATASETS_FORMAT && rng.one_in(3) {
        return Command::EnableFormat(DATASETS_FORMAT);
    }
    let revision = corpus.datasets.revision() + u64::from(rng.one_in(15));
    let mut rulesets: Vec<_> = state.rulesets().map(|(ruleset, _)| ruleset).chain([RulesetId(u32::MAX)]).collect();
    rulesets.retain(|_| !rng.one_in(5));
    let can_release = state.active_hunts(id).any(|(_, version, coverage)| coverage.can_release(version));
    let command = match rng.below_u32(12) {
        0 => {
            return Command::Rescan {
                hunts: vec![(id, RulesetId(1 + rng.below_u32(3)))],
                scope: RescanScope::Datasets,
            };
        }
        1 => DatasetCommand::Withdraw { rulesets },
        2 => DatasetCommand::Exempt { rulesets: some_versions(state, rng) },
        5.. if can_release => DatasetCommand::Release { revision, rulesets },
        _ => record(state, revision, rng),
    };
    Command::Datasets { corpus: id, command }
}

/// Returns the values of a scan's result in a tracked corpus. `None` comes from a worker of an earlier release.
pub(super) fn random_values(corpus: &Corpus, rng: &mut Rng) -> Option<ValuesResult> {
    use ValuesObject::{Empty, Kept, Unrecorded, Written};
    let current = corpus.datasets.revision();
    let values = ValuesResult {
        object: rng.pick(&[Unrecorded, Empty, Empty, Kept, Kept, Written, Written, Written]),
        revision: rng.pick(&[None, Some(current - 1), Some(current), Some(current), Some(current), Some(current)]),
        is_checked: !rng.one_in(5),
        changed_files: rng.below_u32(3),
        started_findings: rng.below_u32(3),
        ended_findings: rng.below_u32(3),
    };
    if rng.one_in(8) { None } else { Some(values) }
}

fn set_datasets(corpus: &Corpus, rng: &mut Rng) -> Command {
    let choices: [&[&str]; 6] = [&[], &["a"], &["a"], &["a", "b"], &["b", "a"], &["a:good", "b"]];
    let declared: Vec<_> = rng.pick(&choices).iter().map(|text| text.parse().unwrap()).collect();
    let (mut datasets, dataset_roles) = DatasetDeclaration::split(&declared);
    if rng.one_in(20) {
        datasets.clear();
    }
    Command::PutCorpus { key: corpus.key.clone(), spec: CorpusSpec { datasets, dataset_roles, ..corpus.spec.clone() } }
}

fn record(state: &State, after: u64, rng: &mut Rng) -> DatasetCommand {
    let mut versions = std::collections::BTreeMap::new();
    for name in ["a", "b"] {
        if !rng.one_in(3) {
            versions.insert(name.parse().unwrap(), "v".repeat(rng.pick(&[0, 1, 1, 1, 2, 2, 2, 3, 1_025])));
        }
    }
    let exempt = if rng.one_in(4) { some_versions(state, rng) } else { Vec::new() };
    let unaffected = (0..rng.below_u32(4)).map(|_| rng.below_u32(8)).collect();
    DatasetCommand::Record { after, versions, exempt, unaffected }
}

/// Returns at most one ruleset, usually with its current version.
fn some_versions(state: &State, rng: &mut Rng) -> Vec<(RulesetId, RulesetVersion)> {
    let rulesets: Vec<_> = state.rulesets().collect();
    let Some((id, ruleset)) = rng.try_pick(&rulesets) else { return Vec::new() };
    vec![(id, RulesetVersion(ruleset.current().number.0 - u32::from(rng.one_in(5))))]
}
