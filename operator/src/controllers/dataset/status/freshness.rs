//! Decides whether a dataset is stale, and names the likely cause.
//!
//! Staleness depends only on when the served version was built. This single check detects a stopped upstream job,
//! failing builds, rejected versions and a forgotten version pin. Checking the time of the last successful build would
//! miss a stopped upstream job: builds of an unchanged source are skipped, but still count as successful.

use crd::{BatchDatasetSpec, BatchDatasetStatus, ConditionType::Fresh, reason};
use jiff::Timestamp;

use super::{StatusInputs, rejected_version};
use crate::{
    controllers::dataset::{
        build::{FAILED, RUNNING, schedule_of},
        observed::latest_announcement,
    },
    runtime::conditions::ConditionUpdate,
};

/// Returns the time at which the served dataset version was built. If no server responds, returns the last known value.
pub(super) fn built_time(inputs: &StatusInputs<'_>) -> Option<Timestamp> {
    let version = inputs.decision.serving.as_deref()?;
    let mut servers = inputs.servers.iter().filter(|server| server.serves(version));
    let before = Some(inputs.before).filter(|before| before.serving_version.as_deref() == Some(version));
    let remembered = || before?.built_time.as_ref()?.parse().ok();
    servers.find_map(|server| server.report.as_ref()?.built_at).or_else(remembered)
}

/// Returns when a dataset version built at `built` becomes stale, or `None` if the spec sets no age limit.
pub(super) fn stale_time(spec: &BatchDatasetSpec, built: Timestamp) -> Option<Timestamp> {
    if let Some(max_age) = &spec.max_age {
        return built.checked_add(max_age.duration().ok()?).ok();
    }
    // Count scheduled builds rather than elapsed time, so that a dataset built only on weekdays does not become stale
    // over the weekend.
    let schedule = schedule_of(spec).ok()??;
    let second = schedule.next_after(schedule.next_after(built)?)?;
    // The version becomes stale halfway between the second and third scheduled builds after it. This gives the second
    // build time to finish and roll out.
    second.checked_add(schedule.next_after(second)?.duration_since(second) / 2).ok()
}

pub(super) fn condition(inputs: &StatusInputs<'_>, status: &BatchDatasetStatus) -> ConditionUpdate {
    let spec = inputs.spec;
    if spec.max_age.is_none() && schedule_of(spec) == Ok(None) {
        return ConditionUpdate::yes(
            Fresh,
            reason::NOT_CONFIGURED,
            "neither spec.maxAge nor spec.build.schedule is set",
        );
    }
    let (Some(version), Some(built)) = (&status.serving_version, built_time(inputs)) else {
        let message = "no server has reported a version yet".to_owned();
        return ConditionUpdate { condition: Fresh, status: None, reason: reason::NO_VERSION, message };
    };
    let age = format!("version {version} was built at {built:.0}");
    match stale_time(spec, built) {
        Some(stale) if inputs.now < stale => ConditionUpdate::yes(Fresh, reason::AS_EXPECTED, age),
        Some(stale) => {
            let limit = if spec.max_age.is_some() { "spec.maxAge" } else { "spec.build.schedule" };
            let message = format!("{age} and has been stale since {stale:.0} ({limit}): {}", cause(inputs));
            ConditionUpdate::no(Fresh, reason::STALE, message)
        }
        None => ConditionUpdate::no(Fresh, reason::INVALID_SPEC, "spec.build.schedule or spec.maxAge is invalid"),
    }
}

/// Returns `Fresh=False` if the last known dataset version has become stale.
///
/// Call this when a reconcile fails, so that staleness is still reported during a persistent error, such as a quota
/// that rejects every Job.
pub(crate) fn stale_after_error(before: &BatchDatasetStatus, now: Timestamp) -> Option<ConditionUpdate> {
    let stale = before.stale_time.as_ref()?.parse().ok().filter(|stale: &Timestamp| *stale <= now)?;
    let message = format!("the served version has been stale since {stale:.0}, and the dataset cannot be reconciled");
    Some(ConditionUpdate::no(Fresh, reason::STALE, message))
}

fn cause(inputs: &StatusInputs<'_>) -> &'static str {
    let is_pinned = latest_announcement(inputs.servers).is_some_and(|report| report.pinned.is_some());
    match &inputs.build {
        _ if inputs.spec.paused => "spec.paused is true",
        _ if inputs.spec.pin().is_some() => "spec.version pins a version; set it to latest",
        _ if is_pinned => "a version is pinned in storage; run `dragnet dataset unpin`",
        Some(build) if build.phase == FAILED => "the last build failed; see status.build.error",
        _ if rejected_version(inputs).is_some() => "the newest version was rejected; see status.badVersions",
        _ if inputs.decision.rollout.is_some() => "a rollout has not completed; see status.rollout",
        Some(build) if build.phase == RUNNING => "a build is running; see status.build",
        Some(build) if build.rolled_back.is_some() => {
            "the version built from the current source was rolled back; correct the source, or change \
             spec.source.revision to build it again"
        }
        Some(build) if build.unchanged => {
            "the source has not changed; check the job that writes it, or raise spec.maxAge"
        }
        Some(_) => "no newer version has been announced; check spec.build.schedule",
        None => "no newer version has been announced; check the job that builds the versions",
    }
}
