//! Computes the status and conditions of a BatchDataset.

mod freshness;

use std::collections::BTreeMap;

use crd::{
    BadVersion, BatchDatasetSpec, BatchDatasetStatus, BuildStatus,
    ConditionType::{Degraded, Paused, Progressing, Ready, SourceBuilt},
    Phase, RolloutStatus, ServerStatus, StorageLocation, reason,
};
use jiff::Timestamp;

use super::{
    build::{FAILED, RUNNING, SUCCEEDED, next_build_time, schedule_of},
    names::REDIS_PORT,
    observed::{Server, ServerReport, VersionError, latest_announcement},
    rollout::Decision,
    storage_from::Inherited,
};
use crate::{
    controllers::orchestrator::storage_reason,
    runtime::{
        conditions::ConditionUpdate,
        health::{self, Availability, PodGroup},
        pods,
    },
};

pub(crate) use freshness::stale_after_error;

/// Inputs for computing the status.
pub(crate) struct StatusInputs<'a> {
    pub(crate) spec: &'a BatchDatasetSpec,
    pub(crate) inherited: &'a Inherited,
    pub(crate) generation: Option<i64>,
    /// Namespace and name of the client Service.
    pub(crate) service: (&'a str, &'a str),
    pub(crate) servers: &'a [Server],
    pub(crate) decision: &'a Decision,
    pub(crate) build: Option<BuildStatus>,
    pub(crate) topology_epoch: Option<u64>,
    /// The reason why server pods cannot start, as reported by Kubernetes.
    pub(crate) problem: Option<&'a str>,
    /// The reason why the current build's pods cannot start, as reported by Kubernetes.
    pub(crate) build_problem: Option<&'a str>,
    /// Errors of servers that failed to switch, by pod name.
    pub(crate) switch_errors: &'a BTreeMap<String, String>,
    /// Whether an operator upgrade changed the pod template and the update is queued.
    pub(crate) staged: bool,
    /// The reason and message to report while the server pods are being changed.
    pub(crate) in_progress: Option<(&'static str, &'static str)>,
    /// The reason why the volumes cannot be expanded, as reported by Kubernetes.
    pub(crate) resize_error: Option<&'a str>,
    pub(crate) before: &'a BatchDatasetStatus,
    pub(crate) now: Timestamp,
}

pub(crate) fn status(inputs: &StatusInputs<'_>) -> (BatchDatasetStatus, Vec<ConditionUpdate>) {
    let StatusInputs { decision, servers, before, .. } = inputs;
    let all = servers.len();
    let is_good =
        |server: &&Server| server.ready && server.serving().is_some_and(|version| is_wanted(decision, version));
    let good = servers.iter().filter(is_good).count();
    let first_shard_pods = servers.iter().filter(|server| server.shard == 0 && server.uid.is_some()).count();
    let serving = decision.serving.clone();
    let built = inputs.build.as_ref().filter(|build| build.version.is_some() && build.version == serving);
    let same = Some(*before).filter(|before| before.serving_version == serving);
    let sum =
        |value_of: fn(&ServerReport) -> Option<i64>| sum(servers, serving.as_deref(), inputs.spec.shards, value_of);
    let bytes = sum(|report| report.bytes).or(built.and_then(|build| build.bytes)).or(same.and_then(|it| it.bytes));
    let built_time = freshness::built_time(inputs);
    let format_time = |time: Timestamp| format!("{time:.0}");
    let status = BatchDatasetStatus {
        observed_generation: inputs.generation,
        spec_digest: Some(super::scale::spec_digest(inputs.spec)),
        serving_version: serving.clone(),
        previous_version: decision.previous.clone(),
        target_version: decision.target.clone(),
        bad_versions: decision.bad.clone(),
        rollout: decision.rollout.clone(),
        build: inputs.build.clone(),
        next_build_time: inputs.build.as_ref().and_then(|build| next_build_time(inputs.spec, build)).map(format_time),
        built_time: built_time.map(format_time),
        stale_time: built_time.and_then(|built| freshness::stale_time(inputs.spec, built)).map(format_time),
        keys: sum(|report| Some(report.keys)).or(same.and_then(|it| it.keys)),
        bytes,
        servers: Some(format!("{good}/{all}")),
        replicas: servers.iter().map(server_status).collect(),
        replicas_per_shard: i32::try_from(first_shard_pods).unwrap_or(i32::MAX),
        selector: before.selector.clone(),
        topology_epoch: inputs.topology_epoch.and_then(|epoch| i64::try_from(epoch).ok()).or(before.topology_epoch),
        address: Some(format!("redis://{}.{}.svc:{REDIS_PORT}", inputs.service.1, inputs.service.0)),
        restarted: before.restarted.clone(),
        architecture: before.architecture.clone(),
        volume_capacity: before.volume_capacity.clone(),
        volume_class: before.volume_class.clone(),
        warnings: Vec::new(),
        conditions: Vec::new(),
    };
    let updates = condition_updates(inputs, &status, good == all);
    (status, updates)
}

/// Judges the servers of each shard. A ready server that does not respond to the operator counts as serving.
fn availability(inputs: &StatusInputs<'_>) -> Availability {
    let mut shards = BTreeMap::new();
    for server in inputs.servers {
        let shard = shards.entry(server.shard).or_insert(PodGroup { serving: 0, needed: 1, wanted: 0 });
        shard.wanted += 1;
        let has_wanted_version = server.serving().is_some_and(|version| is_wanted(inputs.decision, version));
        if server.ready && (has_wanted_version || server.report.is_none()) {
            shard.serving += 1;
        }
    }
    Availability::of(&Vec::from_iter(shards.into_values()))
}

/// Returns whether serving `version` is acceptable. During a rollout or rollback, both the old and the new version are
/// acceptable. Until a version has been chosen, every version is acceptable.
fn is_wanted(decision: &Decision, version: &str) -> bool {
    let Some(serving) = &decision.serving else { return true };
    let rollout_versions = decision.rollout.iter().flat_map(|rollout| [&rollout.version, &rollout.from]);
    rollout_versions.chain([serving]).any(|wanted| wanted == version)
}

fn server_status(server: &Server) -> ServerStatus {
    let report = server.report.clone().unwrap_or_default();
    ServerStatus {
        name: server.pod.clone(),
        shard: i32::from(server.shard),
        version: report.serving,
        prepared: report.prepared,
        ready: server.ready,
        state: if server.report.is_some() { report.state } else { "silent".to_owned() },
        keys: report.keys,
        error: report.last_error.map(|error| error.text.chars().take(300).collect()),
    }
}

/// Returns the total of a per-shard value for `version`, counting one replica of each shard. Returns `None` if any
/// shard's value is unavailable.
fn sum(
    servers: &[Server],
    version: Option<&str>,
    shards: i32,
    value_of: fn(&ServerReport) -> Option<i64>,
) -> Option<i64> {
    let version = version?;
    (0..shards)
        .map(|shard| {
            let shard_servers = servers.iter().filter(|server| i32::from(server.shard) == shard);
            shard_servers.filter(|server| server.serves(version)).find_map(|server| value_of(server.report.as_ref()?))
        })
        .sum()
}

fn condition_updates(inputs: &StatusInputs<'_>, status: &BatchDatasetStatus, all_good: bool) -> Vec<ConditionUpdate> {
    let source_built = source_condition(inputs.build.as_ref());
    let version = status.serving_version.as_deref();
    let rollout = status.rollout.as_ref();
    // Ignore container problems while all servers are serving, but always report a build that cannot start.
    let unresolved = inputs.inherited.problem.clone().map(|message| (reason::REFERENCE_NOT_FOUND, message));
    let problem = unresolved
        .or_else(|| inputs.problem.filter(|_| !all_good).map(|cause| explain_problem(inputs, cause)))
        .or_else(|| inputs.build_problem.map(|cause| explain_build_problem(inputs, cause)));

    let availability = availability(inputs);
    let serves = all_good || version.is_some() && availability != Availability::Unavailable;
    let ready = match (version, serves, &problem) {
        _ if inputs.servers.is_empty() => {
            ConditionUpdate::yes(Ready, reason::NOT_CONFIGURED, "spec.replicas is 0, so there are no servers")
        }
        (_, false, Some((cause, message))) => ConditionUpdate::no(Ready, cause, message.clone()),
        (None, ..) if source_built.reason == reason::BUILD_FAILED && fetch_error(inputs).is_none() => {
            ConditionUpdate::no(Ready, reason::BUILD_FAILED, no_version_message(inputs))
        }
        (None, ..) if inputs.servers.iter().any(|server| server.report.is_some()) => {
            ConditionUpdate::no(Ready, reason::NO_VERSION, no_version_message(inputs))
        }
        (None, ..) | (_, false, None) => {
            let message = format!("ready servers: {}", status.servers.as_deref().unwrap_or_default());
            Availability::Unavailable.report(message)
        }
        (Some(version), true, _) if rollout.is_none() && inputs.spec.pin().is_some_and(|pin| pin != version) => {
            let pin = inputs.spec.pin().unwrap_or_default();
            let message = format!("spec.version is {pin}, but version {version} is served");
            let exists = rejected_version(inputs).is_none_or(|bad| bad.reason != reason::VERSION_NOT_FOUND);
            ConditionUpdate::no(Ready, if exists { reason::ROLLED_BACK } else { reason::VERSION_NOT_FOUND }, message)
        }
        (Some(version), true, _) => availability.report(format!("version {version} is served")),
    };
    // Without servers, a rollout is suspended indefinitely.
    let progressing = match (rollout.filter(|_| !inputs.servers.is_empty()), inputs.build.as_ref()) {
        (Some(rollout), _) => match rollout.phase {
            Phase::Preparing | Phase::Canary | Phase::Waiting | Phase::Everywhere => {
                let RolloutStatus { version, from, phase, .. } = rollout;
                let message = format!(
                    "rolling out version {version} ({phase:?}); previous version: {from}{}",
                    blocking_server(inputs)
                );
                ConditionUpdate::yes(Progressing, reason::ROLLING_OUT, message)
            }
            Phase::RollingBack => {
                let message = format!("rolling back from version {} to {}", rollout.version, rollout.from);
                ConditionUpdate::yes(Progressing, reason::ROLLED_BACK, message)
            }
            Phase::Stopped => ConditionUpdate::no(
                Progressing,
                reason::ROLLED_BACK,
                "the rollout is stopped; set spec.version to continue",
            ),
        },
        // A build that has just finished still counts as progress, because servers are about to see its new version.
        (None, Some(build))
            if build.phase == RUNNING || (build.phase == SUCCEEDED && !build.unchanged && was_building(inputs)) =>
        {
            ConditionUpdate::yes(
                Progressing,
                reason::BUILDING,
                "a version is being built; status.build shows the progress",
            )
        }
        (None, _) if !all_good => {
            ConditionUpdate::yes(Progressing, reason::WAITING_FOR_PODS, "some servers are not serving yet")
        }
        (None, _) if inputs.staged => {
            let message = "an operator upgrade changed the pod template; other datasets are updated first";
            ConditionUpdate::yes(Progressing, reason::UPGRADE_STAGED, message)
        }
        (None, _) => match inputs.in_progress {
            Some((reason, message)) => ConditionUpdate::yes(Progressing, reason, message),
            None => ConditionUpdate::no(Progressing, reason::AS_EXPECTED, ""),
        },
    };
    let switch_errors = inputs.switch_errors.iter().next();
    let degraded = match (&problem, rejected_version(inputs), switch_errors) {
        (Some((cause, message)), ..) => ConditionUpdate::yes(Degraded, cause, message.clone()),
        _ if let Err(error) = schedule_of(inputs.spec) => {
            ConditionUpdate::yes(Degraded, reason::INVALID_SPEC, format!("spec.build.schedule is invalid: {error}"))
        }
        _ if source_built.reason == reason::BUILD_FAILED => {
            ConditionUpdate::yes(Degraded, reason::BUILD_FAILED, source_built.message.clone())
        }
        (_, Some(bad), _) => {
            let exists = bad.reason != reason::VERSION_NOT_FOUND;
            let reason = if exists { reason::ROLLED_BACK } else { reason::VERSION_NOT_FOUND };
            let message = format!(
                "version {} was rejected ({}): {}. Serving: {}. Build a new version, or set spec.version to the \
                 rejected version to retry it",
                bad.version,
                bad.reason,
                bad.message,
                version.unwrap_or("nothing"),
            );
            ConditionUpdate::yes(Degraded, reason, message)
        }
        (_, None, Some((pod, cause))) => {
            ConditionUpdate::yes(Degraded, reason::API_REFUSED, format!("{pod} failed to switch: {cause}"))
        }
        (_, None, None) => match inputs.resize_error {
            Some(cause) => {
                let message = format!("{cause}; check the storage class in spec.volume.storageClassName");
                ConditionUpdate::yes(Degraded, reason::RESIZE_REFUSED, message)
            }
            None => ConditionUpdate::no(Degraded, reason::AS_EXPECTED, ""),
        },
    };
    let paused = match inputs.spec.paused {
        true => ConditionUpdate::yes(Paused, reason::PAUSED_BY_SPEC, "spec.paused is true; the servers keep serving"),
        false => ConditionUpdate::no(Paused, reason::AS_EXPECTED, ""),
    };
    let mut updates = vec![ready, progressing, degraded, paused, source_built, freshness::condition(inputs, status)];
    if let Some(error) = inputs.servers.iter().find_map(storage_error) {
        let (reason, message) = (storage_reason(&error.text), storage_message(error));
        updates.extend(if version.is_some() {
            health::warning(reason, message)
        } else {
            health::fault(reason, message)
        });
    }
    updates
}

/// Returns a server's current object storage error. An error about a version outlasts its cause, so it counts only
/// while the server waits to retry.
fn storage_error(server: &Server) -> Option<&VersionError> {
    let report = server.report.as_ref()?;
    let error = report.last_error.as_ref().filter(|error| error.is_storage_error && !error.is_missing)?;
    (error.version.is_none() || report.state == kv_admin::State::BackingOff.as_str()).then_some(error)
}

fn storage_message(error: &VersionError) -> String {
    let (text, hint) = (&error.text, pods::KEY_REFRESH_HINT);
    format!("failed to fetch a version: {text}; check spec.versions and its credentialsSecret; {hint}")
}

fn was_building(inputs: &StatusInputs<'_>) -> bool {
    inputs.before.build.as_ref().is_some_and(|build| build.phase == RUNNING)
}

fn source_condition(build: Option<&BuildStatus>) -> ConditionUpdate {
    let Some(build) = build else {
        return ConditionUpdate::yes(
            SourceBuilt,
            reason::NOT_CONFIGURED,
            "spec.source is not set, so the operator does not build versions",
        );
    };
    match build.phase.as_str() {
        RUNNING => {
            ConditionUpdate::no(SourceBuilt, reason::BUILDING, "the build is running; status.build shows the progress")
        }
        FAILED => {
            let cause = build.error.as_deref().unwrap_or("see the Job's pods");
            let message = format!(
                "the build failed: {cause}. Check spec.source and spec.versions and the credentialsSecret of each, \
                 then change spec.source.revision or spec.build.resources to build again"
            );
            ConditionUpdate::no(SourceBuilt, reason::BUILD_FAILED, message)
        }
        _ => {
            let version = build.version.as_deref().unwrap_or("a version");
            ConditionUpdate::yes(SourceBuilt, reason::AS_EXPECTED, format!("{version} was built from spec.source"))
        }
    }
}

/// Returns the pinned or announced version if it was rejected.
fn rejected_version<'a>(inputs: &'a StatusInputs<'_>) -> Option<&'a BadVersion> {
    let wanted = inputs.spec.pin().or_else(|| latest_announcement(inputs.servers)?.selected())?;
    inputs.decision.bad.iter().find(|bad| bad.version == wanted)
}

/// Converts a Kubernetes error to the reason and message of a status condition. The message suggests which field to
/// check.
fn explain_problem(inputs: &StatusInputs<'_>, cause: &str) -> (&'static str, String) {
    let BatchDatasetSpec { versions, source, volume, .. } = inputs.spec;
    let secret = |location: &StorageLocation| location.credentials_secret.as_ref().map(|secret| secret.name.clone());
    let named = [
        ("spec.storage.credentialsSecret of the Orchestrator in spec.storageFrom", inputs.inherited.secret.clone()),
        ("spec.source.storage.credentialsSecret", source.as_ref().and_then(|source| secret(&source.storage))),
        ("spec.versions.credentialsSecret", secret(versions)),
    ];
    let named: Vec<_> = named.iter().filter_map(|(field, name)| Some((*field, name.as_deref()?))).collect();
    let remedy = pods::remedy(cause, volume.storage_class_name.as_deref(), &named);
    (pods::problem_reason(cause), format!("{cause}{remedy}"))
}

/// Like [`explain_problem`], for the pods of a build, which have their own resources.
fn explain_build_problem(inputs: &StatusInputs<'_>, cause: &str) -> (&'static str, String) {
    let (reason, message) = explain_problem(inputs, cause);
    let quota_remedy = if cause.starts_with(pods::NOT_CREATED) { ", or change spec.build.resources" } else { "" };
    (reason, format!("{}{quota_remedy}", message.replace("spec.resources", "spec.build.resources")))
}

/// Returns a message suffix that names a blocking server, or an empty string if there is none. A server blocks the
/// rollout while it is terminating, unresponsive or not ready.
fn blocking_server(inputs: &StatusInputs<'_>) -> String {
    let deleted = inputs.servers.iter().find_map(|server| match server {
        Server { terminating: true, pod, .. } => Some(format!("; waiting for {pod}, which is being replaced")),
        Server { report: None, pod, .. } => Some(format!("; waiting for {pod}, which does not respond")),
        Server { ready: false, pod, .. } => Some(format!("; waiting for {pod}, which is not ready")),
        Server { .. } => None,
    });
    deleted.unwrap_or_default()
}

fn fetch_error<'a>(inputs: &StatusInputs<'a>) -> Option<&'a VersionError> {
    inputs.servers.iter().find_map(|server| server.report.as_ref()?.last_error.as_ref())
}

fn no_version_message(inputs: &StatusInputs<'_>) -> String {
    match (fetch_error(inputs), &inputs.build) {
        (Some(error), _) if error.is_storage_error => storage_message(error),
        (Some(error), _) => format!("failed to fetch a version: {}", error.text),
        (None, Some(build)) => match (build.phase.as_str(), &build.version) {
            (RUNNING, _) => "there is no version yet; the first one is being built".to_owned(),
            (FAILED, _) => format!("there is no version: {}", source_condition(Some(build)).message),
            (_, Some(version)) => format!("version {version} was built; the servers are loading it"),
            (_, None) => "a version was built; the servers are loading it".to_owned(),
        },
        (None, None) => format!(
            "no version is announced at {}; create one with `dragnet dataset build --to {}`",
            inputs.spec.versions.url, inputs.spec.versions.url
        ),
    }
}

#[cfg(test)]
mod tests;
