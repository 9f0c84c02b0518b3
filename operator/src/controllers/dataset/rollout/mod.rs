//! Decides which version each server should serve during a canary rollout. The functions are pure.
//!
//! ```text
//! Preparing ──canaries have it──► Canary ──they serve it──► Waiting ──rollout.wait──► Everywhere ──► done
//!     └──────────────┴──────────────── failure ───┴──────────────┴──► RollingBack ──► old version; new one marked bad
//!                                                                 └──► Stopped, without automatic rollback
//! ```
//!
//! A rollout fails if a server with the new version is unready for 30 s, restarts, has too few keys or fails too many
//! reads. It also fails if verification fails or the deadline passes.
//!
//! A server that is terminating, unresponsive or was already unready only delays the rollout, until the server returns
//! or a newer version supersedes the rollout. Failing on such weak evidence would be costly, because a failed version
//! is retried only when the spec changes and names it.
//!
//! The `assignment` module converts a decision to each server's desired state. Servers from older releases get switch
//! requests instead, even while they are starting, because they would otherwise load the announced version.

mod assignment;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crd::{BadVersion, Baseline, BatchDatasetStatus, Phase, Rollout, RolloutStatus, reason};
use jiff::{SignedDuration, Timestamp};
use kv_admin::VersionId;

use super::observed::{Server, latest_announcement};

pub(crate) use assignment::{initial_assignment, next_assignment};

/// Poll interval while the servers' state is changing. Each poll costs one request per server and none to the
/// Kubernetes API.
pub(crate) const ACTIVE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Poll interval while nothing changes.
pub(crate) const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(20);
/// How long a server may be unready before the rollout fails. It spans 15 polls, enough to tolerate two failed probes
/// or a briefly overloaded node.
const UNREADY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of failed versions that are remembered.
const MAX_BAD_VERSIONS: usize = 20;

/// Inputs of the decision.
pub(crate) struct RolloutInputs<'a> {
    pub(crate) rules: &'a Rollout,
    /// How long the canaries serve the new version before the other servers switch. Parsed from `rules.wait`.
    pub(crate) wait: Duration,
    pub(crate) deadline: Duration,
    /// Version that the spec pins.
    pub(crate) pin: Option<&'a str>,
    /// Whether the spec changed since the status was written.
    pub(crate) spec_changed: bool,
    /// Whether the dataset is paused. While it is, no server switches versions and no deadline expires.
    pub(crate) paused: bool,
    /// Servers in pod order.
    pub(crate) servers: &'a [Server],
    pub(crate) before: &'a BatchDatasetStatus,
    pub(crate) now: Timestamp,
}

/// The actions to take and the resulting status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    /// Names of the pods that should serve the version being rolled out.
    pub(crate) updated: BTreeSet<String>,
    /// The switch requests to send, as a map from pod name to dataset version. Only servers from older releases need
    /// them. Newer servers get their version from an assignment.
    pub(crate) switch: BTreeMap<String, String>,
    pub(crate) serving: Option<String>,
    pub(crate) previous: Option<String>,
    pub(crate) target: Option<String>,
    pub(crate) rollout: Option<RolloutStatus>,
    pub(crate) bad: Vec<BadVersion>,
    /// Version whose rollout failed in this step.
    pub(crate) failed: Option<BadVersion>,
    /// Version whose rollout completed in this step.
    pub(crate) finished: Option<String>,
    pub(crate) requeue_after: Option<Duration>,
}

pub(crate) fn decide(inputs: &RolloutInputs<'_>) -> Decision {
    let before = inputs.before;
    // Without servers, no version can be tested.
    if inputs.paused || inputs.servers.is_empty() {
        return suspend(inputs);
    }
    let mut bad = before.bad_versions.clone();
    if inputs.spec_changed {
        // Pinning a failed version retries it.
        bad.retain(|version| inputs.pin != Some(version.version.as_str()));
    }
    let serving = before.serving_version.clone().or_else(|| majority_version(inputs.servers));
    let target = target(inputs, &bad, serving.as_deref());
    let decision =
        Decision { previous: before.previous_version.clone(), bad, target: target.clone(), ..Decision::default() };
    let (Some(serving), Some(target)) = (serving, target) else {
        return Decision { requeue_after: Some(ACTIVE_POLL_INTERVAL), ..decision };
    };
    let decision = Decision { serving: Some(serving.clone()), ..decision };
    match &before.rollout {
        Some(rollout) if rollout.phase == Phase::Stopped && !inputs.spec_changed => {
            let target = Some(rollout.version.clone());
            Decision { rollout: Some(rollout.clone()), target, requeue_after: Some(IDLE_POLL_INTERVAL), ..decision }
        }
        Some(rollout) if rollout.phase == Phase::RollingBack => roll_back(inputs, rollout, decision),
        Some(rollout) if rollout.version == target => advance(inputs, rollout, decision),
        // The original version was requested again before the rollout completed.
        Some(rollout) if rollout.from == target => {
            let back = RolloutStatus { phase: Phase::RollingBack, since: inputs.now.to_string(), ..rollout.clone() };
            roll_back(inputs, &back, decision)
        }
        None if serving == target => steady_state(inputs, decision),
        Some(_) | None => {
            let rollout = start(inputs, &target, &serving);
            advance(inputs, &rollout, decision)
        }
    }
}

fn suspend(inputs: &RolloutInputs<'_>) -> Decision {
    let BatchDatasetStatus { serving_version, previous_version, target_version, rollout, bad_versions, .. } =
        inputs.before;
    Decision {
        serving: serving_version.clone().or_else(|| majority_version(inputs.servers)),
        previous: previous_version.clone(),
        target: target_version.clone(),
        rollout: rollout.clone(),
        bad: bad_versions.clone(),
        requeue_after: Some(IDLE_POLL_INTERVAL),
        ..Decision::default()
    }
}

/// Returns the dataset version that most servers serve. In a tie, the older version wins.
///
/// This is the fallback when the status records no served version. Servers can disagree if the BatchDataset was
/// recreated during a rollout.
fn majority_version(servers: &[Server]) -> Option<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for version in servers.iter().filter_map(Server::serving) {
        *counts.entry(version).or_default() += 1;
    }
    let most = counts.into_iter().max_by_key(|(version, count)| (*count, Reverse(*version)));
    most.map(|(version, _)| version.to_owned())
}

/// Returns the version to roll out. Prefers `spec.version`, then the version pinned in storage, then the announced
/// version. Returns `serving` instead if the chosen version is in `bad`.
fn target(inputs: &RolloutInputs<'_>, bad: &[BadVersion], serving: Option<&str>) -> Option<String> {
    // If no server responds, the announcement is unknown, so keep the target of the running rollout. The new version
    // may have crashed all servers.
    let all_unreachable = inputs.servers.iter().all(|server| server.report.is_none());
    let in_progress =
        inputs.before.rollout.as_ref().filter(|_| all_unreachable).map(|rollout| rollout.version.as_str());
    let wanted = inputs.pin.or_else(|| latest_announcement(inputs.servers)?.selected()).or(in_progress);
    wanted.filter(|version| bad.iter().all(|it| it.version != *version)).or(serving).map(str::to_owned)
}

fn start(inputs: &RolloutInputs<'_>, version: &str, from: &str) -> RolloutStatus {
    let before = inputs.servers.iter().map(|server| (server.pod.clone(), server.baseline())).collect();
    RolloutStatus {
        version: version.to_owned(),
        from: from.to_owned(),
        phase: Phase::Preparing,
        since: inputs.now.to_string(),
        before,
        unready: BTreeMap::new(),
        absent: Vec::new(),
    }
}

/// Keeps all servers on the current dataset version when no rollout is running. Switches any server that serves a
/// different version or is about to start with one.
fn steady_state(inputs: &RolloutInputs<'_>, decision: Decision) -> Decision {
    let Some(version) = decision.serving.clone() else { return decision };
    let is_bad = |version: &str| decision.bad.iter().any(|it| it.version == version);
    // A server keeps retrying a request for a bad version, so that request must be replaced.
    let requested_bad =
        |server: &Server| server.report.as_ref().and_then(|report| report.requested.as_deref()).is_some_and(is_bad);
    let serves_other = |server: &Server| server.serving().is_some_and(|serving| serving != version);
    // A starting server from an older release loads the announced version. If that is not the current version, it has
    // failed or is unwanted, so switch the server. Do so only after the server has read the announcement, because
    // reading it discards any earlier switch request.
    let would_serve_other = |server: &Server| {
        let report = server.report.as_ref().filter(|report| report.serving.is_none());
        report.and_then(|report| report.announced.as_deref()).is_some_and(|announced| announced != version)
    };
    let needs_switch = |server: &&Server| {
        serves_other(server) || would_serve_other(server) || (server.serves(&version) && requested_bad(server))
    };
    let switch: BTreeMap<_, _> =
        inputs.servers.iter().filter(needs_switch).map(|server| (server.pod.clone(), version.clone())).collect();
    let all = inputs.servers.iter().all(|server| server.ready && server.serves(&version));
    Decision { switch, requeue_after: Some(if all { IDLE_POLL_INTERVAL } else { ACTIVE_POLL_INTERVAL }), ..decision }
}

fn advance(inputs: &RolloutInputs<'_>, rollout: &RolloutStatus, decision: Decision) -> Decision {
    let mut rollout = rollout.clone();
    if rollout.since.parse().is_ok_and(|since: Timestamp| since > inputs.now) {
        // The phase's start time is in the future, because another operator's clock was ahead or this clock was set
        // back. Restart the phase's timer now.
        rollout.since = inputs.now.to_string();
    }
    if rollout.phase == Phase::Stopped {
        rollout = start(inputs, &rollout.version, &rollout.from);
    }
    update_baselines(inputs, &mut rollout);
    rollout.unready = unready(inputs, &rollout);
    if let Some(failure) = failure(inputs, &rollout) {
        return fail(inputs, rollout, failure, decision);
    }
    let version = rollout.version.clone();
    let canaries = canaries(inputs);
    let enter_phase =
        |rollout: &mut RolloutStatus, phase| (rollout.phase, rollout.since) = (phase, inputs.now.to_string());
    // Servers from older releases download an unannounced version only when they are asked to serve it, so do not wait
    // for them to prepare it.
    let is_announced = inputs
        .servers
        .iter()
        .any(|server| server.report.as_ref().is_some_and(|report| report.announced.as_deref() == Some(&version)));
    let can_switch = |server: &&Server| server.is_prepared(&version) || !(is_announced || server.accepts_assignments());
    if rollout.phase == Phase::Preparing && canaries.iter().all(can_switch) {
        enter_phase(&mut rollout, Phase::Canary);
    }
    let canaries_serve = canaries.iter().all(|server| server.serves(&version) && server.ready);
    if rollout.phase == Phase::Canary && canaries_serve {
        enter_phase(&mut rollout, Phase::Waiting);
    }
    // Check the canaries again, because a canary that disappeared during the wait has not tested the version.
    if rollout.phase == Phase::Waiting && canaries_serve && time_in_phase(inputs, &rollout) >= inputs.wait {
        enter_phase(&mut rollout, Phase::Everywhere);
    }
    let targets = switch_targets(inputs, &rollout);
    let late = targets.iter().filter(|server| server.report.is_some() && !server.serves(&version));
    let late = late.map(|server| (server.pod.clone(), version.clone()));
    let awaited = awaited(inputs, &rollout);
    let is_early =
        |server: &&Server| would_start_with(server, &version) && !awaited.iter().any(|it| it.pod == server.pod);
    let early = inputs.servers.iter().filter(is_early).map(|server| (server.pod.clone(), rollout.from.clone()));
    let switch = late.chain(early).collect();
    if rollout.phase == Phase::Everywhere && inputs.servers.iter().all(|server| server.serves(&version) && server.ready)
    {
        let previous = Some(rollout.from.clone());
        let (serving, finished) = (Some(version.clone()), Some(version));
        return Decision { serving, previous, finished, requeue_after: Some(IDLE_POLL_INTERVAL), ..decision };
    }
    let left = inputs.wait.saturating_sub(time_in_phase(inputs, &rollout));
    let requeue_after = if rollout.phase == Phase::Waiting {
        left.clamp(Duration::from_secs(1), ACTIVE_POLL_INTERVAL)
    } else {
        ACTIVE_POLL_INTERVAL
    };
    let updated = targets.iter().map(|server| server.pod.clone()).collect();
    Decision { updated, switch, rollout: Some(rollout), requeue_after: Some(requeue_after), ..decision }
}

fn fail(inputs: &RolloutInputs<'_>, rollout: RolloutStatus, failure: BadVersion, mut decision: Decision) -> Decision {
    decision.bad.retain(|version| version.version != failure.version);
    decision.bad.insert(0, failure.clone());
    decision.bad.truncate(MAX_BAD_VERSIONS);
    decision.failed = Some(failure);
    let phase = if inputs.rules.automatic_rollback { Phase::RollingBack } else { Phase::Stopped };
    let rollout =
        RolloutStatus { phase, since: inputs.now.to_string(), unready: BTreeMap::new(), absent: Vec::new(), ..rollout };
    match phase {
        Phase::RollingBack => roll_back(inputs, &rollout, decision),
        _ => Decision { rollout: Some(rollout), requeue_after: Some(IDLE_POLL_INTERVAL), ..decision },
    }
}

fn roll_back(inputs: &RolloutInputs<'_>, rollout: &RolloutStatus, decision: Decision) -> Decision {
    let RolloutStatus { version, from, .. } = rollout;
    let on_new_version = inputs.servers.iter().filter(|server| server.serves(version));
    let switch: BTreeMap<_, _> = on_new_version.map(|server| (server.pod.clone(), from.clone())).collect();
    // Do not wait for unresponsive servers. If one returns with the wrong version, it is switched back then.
    let rollout = (!switch.is_empty()).then(|| rollout.clone());
    Decision { switch, rollout, target: Some(from.clone()), requeue_after: Some(ACTIVE_POLL_INTERVAL), ..decision }
}

/// Selects the canaries, which switch to a new dataset version first.
///
/// Takes the last `canary_percent` percent of each shard's pods, so every shard is tested while its other pods serve
/// the old version. If each shard has only one pod, that would select them all, so the percentage applies to the whole
/// dataset instead.
fn canaries<'a>(inputs: &RolloutInputs<'a>) -> Vec<&'a Server> {
    let percent = usize::try_from(inputs.rules.canary_percent).unwrap_or(100);
    let last = |servers: &[&'a Server]| {
        let all = servers.len();
        let count = (all * percent).div_ceil(100).clamp(1.min(all), all);
        servers[all - count..].to_vec()
    };
    let mut shards: BTreeMap<u16, Vec<&Server>> = BTreeMap::new();
    for server in inputs.servers {
        shards.entry(server.shard).or_default().push(server);
    }
    if shards.values().any(|servers| servers.len() > 1) {
        return shards.values().flat_map(|servers| last(servers)).collect();
    }
    last(&inputs.servers.iter().collect::<Vec<_>>())
}

fn time_in_phase(inputs: &RolloutInputs<'_>, rollout: &RolloutStatus) -> Duration {
    elapsed_since(inputs, &rollout.since)
}

fn elapsed_since(inputs: &RolloutInputs<'_>, since: &str) -> Duration {
    let since = since.parse().unwrap_or(inputs.now);
    let elapsed: SignedDuration = inputs.now.duration_since(since);
    Duration::try_from(elapsed).unwrap_or_default()
}

/// Returns whether a server is still starting and sees `version` as the announced one. A server from an older release
/// would then load that version unless told otherwise.
fn would_start_with(server: &Server, version: &str) -> bool {
    let report = server.report.as_ref().filter(|report| report.serving.is_none());
    report.is_some_and(|report| report.announced.as_deref() == Some(version))
}

/// Returns the servers that should serve the version in this phase.
fn switch_targets<'a>(inputs: &RolloutInputs<'a>, rollout: &RolloutStatus) -> Vec<&'a Server> {
    match rollout.phase {
        Phase::Preparing | Phase::RollingBack | Phase::Stopped => Vec::new(),
        Phase::Canary | Phase::Waiting => canaries(inputs),
        Phase::Everywhere => inputs.servers.iter().collect(),
    }
}

/// Returns the servers that the current phase waits for.
///
/// In the `Preparing` phase, these servers must prepare the new version. In later phases, they must switch to it.
fn awaited<'a>(inputs: &RolloutInputs<'a>, rollout: &RolloutStatus) -> Vec<&'a Server> {
    if rollout.phase == Phase::Preparing { canaries(inputs) } else { switch_targets(inputs, rollout) }
}

/// Returns the server's baseline, which is its recorded state before the version switch.
///
/// Returns `None` if the server has no baseline, was unready before the switch, or is terminating now. The failures of
/// such a server cannot be attributed to the new version.
fn valid_baseline<'a>(rollout: &'a RolloutStatus, server: &Server) -> Option<&'a Baseline> {
    rollout.before.get(&server.pod).filter(|before| before.ready && !server.terminating)
}

/// Updates the baselines: the servers' states before the switch, against which the new version is judged.
///
/// A server that was missing or unready, or that restarted before its turn to switch, gets a new baseline once it is
/// ready with the old version.
///
/// Also tracks unresponsive and terminating servers, and resets the phase's deadline when a server returns or recovers.
fn update_baselines(inputs: &RolloutInputs<'_>, rollout: &mut RolloutStatus) {
    let is_absent = |server: &&&Server| server.report.is_none() || server.terminating;
    let absent: Vec<_> = awaited(inputs, rollout).iter().filter(is_absent).map(|server| server.pod.clone()).collect();
    let is_back = rollout.absent.iter().any(|pod| !absent.contains(pod));
    rollout.absent = absent;

    let is_healthy = |server: &&Server| server.ready && !server.terminating && server.serves(&rollout.from);
    let targets = switch_targets(inputs, rollout);
    let is_new = |server: &&Server| {
        let is_not_target = || !targets.iter().any(|targets| targets.pod == server.pod);
        let before = rollout.before.get(&server.pod);
        before.is_none_or(|before| !before.ready || (before.restarts != server.restarts && is_not_target()))
    };
    let baselines = inputs.servers.iter().filter(is_healthy).filter(is_new);
    let baselines: Vec<_> = baselines.map(|server| (server.pod.clone(), server.baseline())).collect();
    let has_recovered = !baselines.is_empty();
    rollout.before.extend(baselines);
    for server in targets {
        // If a node reboot caused the restart, add it to the baseline so that it is not blamed on the version later.
        // Also reset the request counters, which the server restarts at zero.
        if let Some(before) = rollout.before.get_mut(&server.pod)
            && server.restarts > before.restarts
            && server.restarts - server.node_reboots <= before.restarts
        {
            (before.restarts, before.requests, before.errors) = (server.restarts, 0, 0);
        }
    }
    // A spec change also restarts the deadline, because the change may have unpaused the rollout.
    if (is_back || has_recovered || inputs.spec_changed) && rollout.phase != Phase::Waiting {
        rollout.since = inputs.now.to_string();
    }
}

/// Finds the servers that are unready after switching to the new version. Returns the time at which each became
/// unready.
///
/// Considers only servers that were known to be ready before the switch and are not terminating.
fn unready(inputs: &RolloutInputs<'_>, rollout: &RolloutStatus) -> BTreeMap<String, String> {
    let is_unready = |server: &&Server| {
        server.serves(&rollout.version) && !server.ready && valid_baseline(rollout, server).is_some()
    };
    let since = |server: &Server| {
        let before = rollout.unready.get(&server.pod);
        // Another operator's clock may have recorded a time in the future.
        let before = before.filter(|since| since.parse().is_ok_and(|since: Timestamp| since <= inputs.now));
        (server.pod.clone(), before.cloned().unwrap_or_else(|| inputs.now.to_string()))
    };
    inputs.servers.iter().filter(is_unready).map(since).collect()
}

/// Returns the reason why the rollout has failed, if it has.
fn failure(inputs: &RolloutInputs<'_>, rollout: &RolloutStatus) -> Option<BadVersion> {
    let version = rollout.version.as_str();
    let bad = |reason: &str, message: String| {
        Some(BadVersion { version: version.to_owned(), reason: reason.to_owned(), message })
    };
    // The schema of `spec.version` accepts some invalid version IDs, such as those with extra zeros.
    if let Err(error) = version.parse::<VersionId>() {
        return bad(reason::VERSION_NOT_FOUND, error.to_string());
    }
    for server in inputs.servers {
        let error = server.report.as_ref().and_then(|report| report.last_error.as_ref());
        if let Some(error) = error.filter(|error| error.is_permanent && error.version.as_deref() == Some(version)) {
            let reason = if error.is_missing { reason::VERSION_NOT_FOUND } else { "VerificationFailed" };
            return bad(reason, format!("{} rejected it: {}", server.pod, error.text));
        }
    }
    if rollout.phase == Phase::Preparing {
        return missed_deadline(inputs, rollout).and_then(|message| bad("DeadlineExceeded", message));
    }
    for server in switch_targets(inputs, rollout) {
        let Some(before) = valid_baseline(rollout, server) else { continue };
        if server.restarts - server.node_reboots > before.restarts
            && server.report.as_ref().is_none_or(|report| report.serving.as_deref() != Some(&rollout.from))
        {
            return bad("ServerRestarted", format!("{} restarted while serving this version", server.pod));
        }
    }
    if let Some((pod, _)) = rollout.unready.iter().find(|(_, since)| elapsed_since(inputs, since) >= UNREADY_TIMEOUT) {
        let seconds = UNREADY_TIMEOUT.as_secs();
        return bad("ServerNotReady", format!("{pod} serves this version and has not been ready for {seconds} s"));
    }
    let on_new_version: Vec<&Server> = inputs.servers.iter().filter(|server| server.serves(version)).collect();
    let known: Vec<(&&Server, &Baseline)> =
        on_new_version.iter().filter_map(|server| Some((server, rollout.before.get(&server.pod)?))).collect();
    let (keys, keys_before) =
        known.iter().fold((0, 0), |(now, was), (server, before)| (now + server.baseline().keys, was + before.keys));
    let allowed = i64::from(inputs.rules.max_key_loss_percent);
    if keys_before > 0 && (keys_before - keys) * 100 > allowed * keys_before {
        let message =
            format!("{keys} keys, but the previous version had {keys_before}; rollout.maxKeyLossPercent is {allowed}");
        return bad("TooFewKeys", message);
    }
    let with_baseline = known.iter().filter(|(server, _)| valid_baseline(rollout, server).is_some());
    let (requests, errors) = with_baseline.fold((0, 0), |(requests, errors), (server, before)| {
        let now = server.baseline();
        (requests + (now.requests - before.requests).max(0), errors + (now.errors - before.errors).max(0))
    });
    let budget = i64::from(inputs.rules.max_errors_per_mille);
    if errors > 0 && errors * 1000 > budget * requests {
        let message = format!("{errors} of {requests} requests failed; rollout.maxErrorsPerMille is {budget}");
        return bad("TooManyErrors", message);
    }
    match rollout.phase {
        Phase::Canary | Phase::Everywhere => {
            missed_deadline(inputs, rollout).and_then(|message| bad("DeadlineExceeded", message))
        }
        Phase::Preparing | Phase::Waiting | Phase::RollingBack | Phase::Stopped => None,
    }
}

/// Returns an error if a responsive server has missed the deadline.
fn missed_deadline(inputs: &RolloutInputs<'_>, rollout: &RolloutStatus) -> Option<String> {
    let version = &rollout.version;
    let has_version = |server: &&Server| {
        if rollout.phase == Phase::Preparing { server.is_prepared(version) } else { server.serves(version) }
    };
    let mut late = awaited(inputs, rollout).into_iter().filter(|server| !has_version(server));
    let waiting = late.find(|server| server.report.is_some() && valid_baseline(rollout, server).is_some())?;
    let cause = waiting.report.as_ref().and_then(|report| report.last_error.as_ref());
    let cause = cause.map_or(String::new(), |error| format!(": {}", error.text));
    let is_late = time_in_phase(inputs, rollout) > inputs.deadline;
    is_late
        .then(|| format!("{} did not serve it within rollout.deadline ({}){cause}", waiting.pod, inputs.rules.deadline))
}

#[cfg(test)]
mod tests;
