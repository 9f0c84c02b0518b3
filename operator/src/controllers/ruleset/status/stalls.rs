//! Reports the reasons why an active ruleset scans nothing.

use crd::{RulesetState, YaraRulesetStatus, reason};
use protocol::v1;

use super::{StatusInputs, corpus_of, is_selected, missing_corpora, missing_message, version_of};
use crate::{
    runtime::{conditions::ConditionUpdate, health},
    tenant_watch::HuntStatus,
};

/// Returns whether files are pending, and none was finished since the previous status.
pub(crate) fn is_idle(before: &YaraRulesetStatus, status: &YaraRulesetStatus) -> bool {
    status.state == Some(RulesetState::Hunting) && status.files_owed > 0 && status.files_done == before.files_done
}

/// Returns the reports. `lacks_workers` means that files are pending, and no worker is connected.
pub(crate) fn condition_updates(
    inputs: &StatusInputs<'_>,
    status: &YaraRulesetStatus,
    lacks_workers: bool,
) -> Vec<ConditionUpdate> {
    let missing = missing_corpora(inputs, &[]);
    if status.state == Some(RulesetState::NoCorpus) && !missing.is_empty() {
        return health::stall(reason::REFERENCE_NOT_FOUND, missing_message(&missing));
    }
    if status.state != Some(RulesetState::Hunting) {
        return Vec::new();
    }
    let is_running = |it: &&HuntStatus| {
        version_of(it).map(i64::from) == status.version
            && is_selected(inputs, corpus_of(it))
            && it.hunt.pending_files > 0
    };
    let running: Vec<&HuntStatus> = inputs.hunts.into_iter().flatten().filter(is_running).collect();
    // Held rules wait for an analyst, so an autoscaler starts no worker for them.
    let (held, runnable): (Vec<_>, Vec<_>) = running.into_iter().partition(|it| it.hunt.awaits_approval());
    let mut updates = Vec::new();
    if lacks_workers && !runnable.is_empty() {
        let message = "files are pending, but no worker is connected; create a ScanWorker, or see its conditions and \
                       spec.replicas";
        updates.extend(health::stall(reason::NO_WORKERS, message));
    }
    let blocked: Vec<_> = runnable.iter().filter_map(|it| blocker(it)).collect();
    // The ruleset still does its job while any of its hunts can run. An awaited dataset is the fault of a corpus.
    let is_stalled =
        blocked.len() == runnable.len() && blocked.iter().all(|(reason, _)| *reason != reason::WAITING_FOR_DATASET);
    if is_stalled && let Some((reason, message)) = blocked.first() {
        updates.extend(health::stall(reason, message));
    } else if let Some((reason, message)) = blocked.first() {
        updates.extend(health::note(reason, message));
    }
    if let Some(hunt) = held.first() {
        let message =
            format!("rules exceed the read budget in corpus {}; see `dragnet rules estimate`", corpus_of(hunt));
        updates.extend(health::note(reason::RULES_HELD, message));
    }
    let selected = inputs.hunts.into_iter().flatten().filter(|status| is_selected(inputs, corpus_of(status)));
    if let Some((reason, message)) =
        selected.filter_map(delayed_check).find(|(reason, _)| *reason != reason::WAITING_FOR_DATASET)
    {
        updates.extend(health::note(reason, message));
    }
    updates
}

/// Returns the reason and message if the hunt's files wait to be checked against the current datasets.
pub(super) fn delayed_check(status: &HuntStatus) -> Option<(&'static str, String)> {
    let check = status.hunt.dataset_check.as_ref()?;
    let datasets = check.delaying_datasets.join(", ");
    let (reason, awaited) = match check.delay() {
        v1::CheckDelay::Unspecified => return None,
        v1::CheckDelay::Unavailable => (reason::WAITING_FOR_DATASET, format!("dataset {datasets} is available")),
        v1::CheckDelay::Switching => (reason::WAITING_FOR_DATASET, format!("dataset {datasets} has switched versions")),
        v1::CheckDelay::KeyLoss => {
            (reason::DATASET_KEY_LOSS, format!("the key loss in dataset {datasets} is confirmed"))
        }
        v1::CheckDelay::OlderWorkers => (reason::WORKERS_TOO_OLD, "the ScanWorkers are upgraded".to_owned()),
    };
    Some((reason, format!("corpus {} is not checked against its current datasets until {awaited}", corpus_of(status))))
}

/// Returns the reason and message if no connected worker can run the hunt.
fn blocker(status: &HuntStatus) -> Option<(&'static str, String)> {
    let (hunt, corpus) = (&status.hunt, corpus_of(status));
    if !hunt.awaited_datasets.is_empty() {
        let datasets = hunt.awaited_datasets.join(", ");
        let message = format!("corpus {corpus} waits for dataset {datasets}; see the conditions of that Corpus");
        return Some((reason::WAITING_FOR_DATASET, message));
    }
    let message = format!("all workers are too old to scan corpus {corpus}; upgrade spec.image of the ScanWorkers");
    hunt.needs_newer_workers.then_some((reason::WORKERS_TOO_OLD, message))
}
