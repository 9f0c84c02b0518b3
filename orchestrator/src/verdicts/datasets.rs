//! Records the dataset versions that workers use for gated corpora, so that a verdict can name a changed dataset.

use std::time::Duration;

use scheduling::{Command, GATES_FORMAT, State, VerdictCommand};
use tokio::{sync::Notify, time::timeout};
use types::{Name, Tenant};

use super::gated_corpora;
use crate::{cluster::Replica, jobs::Failure, leader::dataset_warnings::DatasetWarnings, proposer::Proposer};

const INTERVAL: Duration = Duration::from_secs(1);

/// Waits for [`INTERVAL`] or a `new_gate`, and records the versions that have changed.
///
/// A new gate cannot wait, because results from before its first record count as outdated.
pub(crate) async fn step(
    replica: &Replica,
    proposer: &Proposer,
    reports: &DatasetWarnings,
    new_gate: &Notify,
) -> Result<(), Failure> {
    _ = timeout(INTERVAL, new_gate.notified()).await;
    let commands = replica.view.read(|state| changes(state, |tenant, name| reports.version(tenant, name)));
    if !commands.is_empty() && proposer.can_propose(GATES_FORMAT).await {
        for command in commands {
            proposer.propose(command, None).await?;
        }
    }
    Ok(())
}

/// Returns a command for each dataset of a gated corpus whose `served` version is known, and is not the recorded one.
fn changes(state: &State, served: impl Fn(&Tenant, &Name) -> Option<String>) -> Vec<Command> {
    let mut commands = Vec::new();
    for (id, corpus) in gated_corpora(state) {
        for name in &corpus.spec.datasets {
            if let Some(version) = served(&corpus.key.tenant, name)
                && corpus.verdicts.dataset_version(name) != Some(version.as_str())
            {
                let command = VerdictCommand::Dataset { name: name.clone(), version };
                commands.push(Command::Verdicts { corpus: id, command });
            }
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        testing::fixtures::{commit, set_datasets, state_with},
        verdicts::tests::set_gate,
    };

    #[test]
    fn each_served_version_is_recorded_once_and_only_for_a_gate() {
        let mut state = state_with(&[("red", 1)]);
        set_datasets(&mut state, 100, &["known"]);
        assert!(changes(&state, |_, _| Some("1".to_owned())).is_empty());
        set_gate(&mut state, 101, &["things"]);
        for (index, served, expected) in [(102, Some("1"), 1), (103, Some("1"), 0), (104, None, 0), (105, Some("2"), 1)]
        {
            let commands = changes(&state, |_, _| served.map(str::to_owned));
            assert_eq!(commands.len(), expected, "{index}");
            for command in commands {
                commit(&mut state, index, command);
            }
        }
    }
}
