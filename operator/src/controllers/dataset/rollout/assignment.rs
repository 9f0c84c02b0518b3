//! Converts a rollout decision to an assignment, which specifies the dataset version that each server must serve.
//!
//! An assignment has a default version and overrides for individual pods. The default is always a version that has
//! completed its rollout. Overrides are keyed by pod UID, so a new or replaced pod gets the default. A pod therefore
//! never starts with an untested or rejected version, even while the operator is down.

use std::collections::BTreeMap;

use crd::{BatchDatasetStatus, Phase};
use jiff::Timestamp;
use kv_admin::{Assignment, Selection};

use super::Decision;
use crate::controllers::dataset::observed::Server;

/// Assigns the currently served version to all servers. Used when a dataset has no assignment yet, as after an upgrade
/// from an older operator.
///
/// Store the result before replacing pods, so that new pods can resume serving without waiting for the operator.
pub(crate) fn initial_assignment(owner: &str, status: &BatchDatasetStatus, now: Timestamp) -> Option<Assignment> {
    let decision = Decision { serving: Some(status.serving_version.clone()?), ..Decision::default() };
    next_assignment(owner, &decision, &[], None, now)
}

/// Assigns dataset versions to servers according to `decision`. If there is no version to assign, returns the previous
/// assignment, `known`.
///
/// Servers reject a change unless its generation is higher than theirs. The generation therefore increases with every
/// change, and also skips past that of any conflicting assignment that a server holds.
pub(crate) fn next_assignment(
    owner: &str,
    decision: &Decision,
    servers: &[Server],
    known: Option<&Assignment>,
    now: Timestamp,
) -> Option<Assignment> {
    let Some((default, overrides)) = selections(decision, servers) else { return known.cloned() };
    let generation = known.map_or(0, |known| known.generation);
    let mut next = Assignment { owner: owner.to_owned(), generation, default, servers: overrides };
    let conflicts = servers.iter().filter_map(|server| {
        let accepted = server.report.as_ref()?.desired.as_ref()?;
        let is_current = accepted.owner == owner && accepted.generation >= generation;
        (is_current && *accepted != next.desired_for(server.uid.as_deref())).then_some(accepted.generation)
    });
    let highest_conflict = conflicts.max();
    if known != Some(&next) || highest_conflict.is_some() {
        // Use the current time as a lower bound. Generations then keep increasing even if the ConfigMap is lost and no
        // server is up to report the last one.
        let clock = u64::try_from(now.as_millisecond()).unwrap_or(0);
        next.generation = highest_conflict.unwrap_or(generation).saturating_add(1).max(clock);
    }
    Some(next)
}

/// Selects the dataset versions to serve and to prepare. Returns the default selection and the per-pod overrides, keyed
/// by pod UID.
fn selections(decision: &Decision, servers: &[Server]) -> Option<(Selection, BTreeMap<String, Selection>)> {
    let serve = decision.serving.as_deref().or_else(|| first_version(decision, servers))?.parse().ok()?;
    let mut default = Selection { serve: Some(serve), ..Selection::default() };
    let Some(rollout) = decision.rollout.as_ref().filter(|rollout| rollout.phase != Phase::RollingBack) else {
        return Some((default, BTreeMap::new()));
    };
    let (version, is_stopped) = (rollout.version.parse().ok(), rollout.phase == Phase::Stopped);
    default.prepare = version.filter(|_| !is_stopped);
    // A stopped rollout leaves each server as it is.
    let is_updated = |server: &&Server| {
        if is_stopped { server.serves(&rollout.version) } else { decision.updated.contains(&server.pod) }
    };
    let updated = Selection { serve: version, prepare: None, fallback: Some(serve) };
    let overrides = servers.iter().filter(is_updated).filter_map(|server| Some((server.uid.clone()?, updated)));
    Some((default, overrides.collect()))
}

/// Returns the version that a dataset starts with when it serves nothing yet. No rollout is needed for it.
///
/// Returns `None` while a server is opening a version left on a retained volume by a deleted resource. That version is
/// served first, and a normal rollout then replaces it with `decision.target`.
fn first_version<'a>(decision: &'a Decision, servers: &[Server]) -> Option<&'a str> {
    let is_resuming = servers.iter().any(|server| server.report.as_ref().is_some_and(|report| report.is_opening));
    decision.target.as_deref().filter(|_| !is_resuming)
}
