//! Decides when a new dataset build starts: when `spec.source` changes, when `spec.build.schedule` is due, or when the
//! settings of a failed build change.
//!
//! Builds never overlap. If several scheduled builds were missed, only one build runs to catch up.

use crd::{BatchDataset, BatchDatasetSpec, BuildStatus, DatasetSource, Phase};
use jiff::Timestamp;
use kube::ResourceExt as _;

use super::{FAILED, RUNNING, SUCCEEDED, Schedule, ScheduleError};
use crate::controllers::dataset::names;

/// Returns the dataset's build schedule, if it has one.
pub(crate) fn schedule_of(spec: &BatchDatasetSpec) -> Result<Option<Schedule>, ScheduleError> {
    spec.build.as_ref().and_then(|build| build.schedule.as_deref()).map(str::parse).transpose()
}

/// Returns the time at which the next scheduled build is due. `build` is the previous build.
pub(crate) fn next_build_time(spec: &BatchDatasetSpec, build: &BuildStatus) -> Option<Timestamp> {
    // Older operators recorded no start time. In that case, the next build is due immediately.
    let started = build.start_time.as_ref().and_then(|time| time.parse().ok()).unwrap_or(Timestamp::UNIX_EPOCH);
    schedule_of(spec).ok()??.next_after(started)
}

/// Returns the status of the current build. If a new build should start, returns that build's initial status instead.
///
/// A new build's ID does not depend on `now`. So if the status cannot be written, the next reconcile computes the same
/// ID and reuses the Job that was already created.
pub(super) fn current_build(dataset: &BatchDataset, source: &DatasetSource, now: Timestamp) -> BuildStatus {
    let input = names::build_input(dataset, source);
    let before = dataset.status.as_ref().and_then(|status| status.build.as_ref());
    // Shards that were written to a mistyped location are of no use. Older operators recorded no location.
    let location = dataset.spec.versions.url.clone();
    let same = before.filter(|build| build.input == input && (build.location.is_empty() || build.location == location));
    if let Some(build) = same.filter(|build| !is_next_due(dataset, build, now) && !should_retry(dataset, build)) {
        return build.clone();
    }
    let id = names::next_build_id(dataset, &input);
    BuildStatus {
        job: names::build_job(&dataset.name_any(), &id),
        input,
        location,
        id,
        phase: RUNNING.to_owned(),
        start_time: Some(format!("{now:.0}")),
        // Only a routine scheduled build may be skipped when the files are unchanged. After a change to `spec.source`,
        // builds run unconditionally until one succeeds.
        if_changed: same.is_some_and(|build| build.phase == SUCCEEDED || build.if_changed),
        ..BuildStatus::default()
    }
}

/// Returns whether the build failed with settings that have changed since. Older operators recorded no settings.
fn should_retry(dataset: &BatchDataset, build: &BuildStatus) -> bool {
    build.phase == FAILED && !build.settings.is_empty() && build.settings != names::build_settings(dataset)
}

fn is_next_due(dataset: &BatchDataset, build: &BuildStatus, now: Timestamp) -> bool {
    build.phase != RUNNING
        && next_build_time(&dataset.spec, build).is_some_and(|due| due <= now)
        && !is_rolling_out(dataset, now)
}

/// Returns whether scheduled builds must wait for a rollout in progress.
///
/// Each new dataset version supersedes the current rollout, so frequent builds could keep any rollout from finishing.
/// Returns `false` for a stopped or timed-out rollout, because a new version may fix the problem.
fn is_rolling_out(dataset: &BatchDataset, now: Timestamp) -> bool {
    let Some(rollout) = dataset.status.as_ref().and_then(|status| status.rollout.as_ref()) else { return false };
    let rules = &dataset.spec.rollout;
    let limit = rules.deadline.duration().unwrap_or_default() + rules.wait.duration().unwrap_or_default();
    let end = rollout.since.parse().and_then(|since: Timestamp| since.checked_add(limit));
    rollout.phase != Phase::Stopped && end.is_ok_and(|end| now < end)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crd::RolloutStatus;
    use serde_json::json;

    use super::*;

    fn dataset(schedule: Option<&str>) -> BatchDataset {
        let source = json!({"storage": {"url": "s3://in/rows.csv"}, "format": "csv", "key": "k"});
        let spec = json!({"versions": {"url": "s3://facts/p"}, "source": source, "build": {"schedule": schedule}});
        BatchDataset::new("packages", serde_json::from_value(spec).unwrap())
    }

    /// Starts a new build if one is due at `time`. Records the build in the dataset's status with the given `phase`,
    /// and returns the build. `time` gives the day and time within January 2027.
    fn start(dataset: &mut BatchDataset, time: &str, phase: &str) -> Option<BuildStatus> {
        let now = format!("2027-01-{time}:00Z").parse().unwrap();
        let build = current_build(dataset, dataset.spec.source.as_ref().unwrap(), now);
        let recorded = &mut dataset.status.get_or_insert_default().build;
        if recorded.as_ref() == Some(&build) {
            return None;
        }
        *recorded = Some(BuildStatus { phase: phase.to_owned(), ..build.clone() });
        Some(build)
    }

    #[test]
    fn corrected_location_replaces_a_running_build() {
        let mut dataset = dataset(None);
        let first = start(&mut dataset, "01T00:00", RUNNING).unwrap();
        assert_eq!(start(&mut dataset, "01T00:01", RUNNING), None);
        dataset.spec.versions.url = "s3://facts/corrected".to_owned();
        assert_ne!(start(&mut dataset, "01T00:02", RUNNING).unwrap().job, first.job);
    }

    fn set_revision(dataset: &mut BatchDataset, revision: &str) {
        dataset.spec.source.as_mut().unwrap().revision = Some(revision.to_owned());
    }

    #[test]
    fn operator_upgrade_does_not_rebuild() {
        let mut dataset = dataset(None);
        let status = json!({"build": {"job": "packages-build-1", "input": "cdd5e445f0", "phase": "Succeeded"}});
        dataset.status = Some(serde_json::from_value(status).unwrap());
        dataset.spec.replicas = 7;
        assert_eq!(start(&mut dataset, "01T00:00", SUCCEEDED), None, "the digest is that of release 61ba717");
        dataset.spec.build.as_mut().unwrap().schedule = Some("@monthly".to_owned());
        assert!(start(&mut dataset, "02T00:00", SUCCEEDED).is_some(), "the last build has no start time");
    }

    #[test]
    fn scheduled_builds_start_once_and_never_overlap() {
        let mut dataset = dataset(Some("0 3 * * *"));
        let first = start(&mut dataset, "01T12:00", SUCCEEDED).unwrap();
        assert_eq!(start(&mut dataset, "02T02:59", SUCCEEDED), None);
        let retried = start(&mut dataset.clone(), "02T03:01", RUNNING).unwrap();
        let second = start(&mut dataset, "02T03:00", RUNNING).unwrap();
        assert_eq!((first.if_changed, second.if_changed), (false, true));
        assert!(second.id != first.id && second.id == retried.id);
        assert_eq!(start(&mut dataset, "09T12:00", RUNNING), None, "the build is still running");
        dataset.status.as_mut().unwrap().build.as_mut().unwrap().phase = FAILED.to_owned();
        assert!(start(&mut dataset, "09T12:00", SUCCEEDED).unwrap().if_changed);
        assert_eq!(start(&mut dataset, "09T12:01", SUCCEEDED), None, "missed times result in one build");
    }

    #[test]
    fn changed_source_forces_builds_until_one_succeeds() {
        let mut dataset = dataset(Some("@daily"));
        start(&mut dataset, "01T12:00", SUCCEEDED);
        set_revision(&mut dataset, "2");
        let builds = [("01T13:00", FAILED), ("02T00:00", SUCCEEDED), ("03T00:00", SUCCEEDED)];
        assert_eq!(
            builds.map(|(time, phase)| start(&mut dataset, time, phase).unwrap().if_changed),
            [false, false, true]
        );
    }

    #[test]
    fn scheduled_build_waits_for_a_rollout_unless_it_is_stuck() {
        let mut dataset = dataset(Some("@daily"));
        start(&mut dataset, "01T12:00", SUCCEEDED);
        let rollout = RolloutStatus { since: "2027-01-01T23:50:00Z".to_owned(), ..RolloutStatus::default() };
        dataset.status.as_mut().unwrap().rollout = Some(rollout);
        assert_eq!(start(&mut dataset, "02T00:20", SUCCEEDED), None);
        assert!(start(&mut dataset, "02T00:21", SUCCEEDED).is_some());
    }

    #[test]
    fn returning_to_an_earlier_source_rebuilds() {
        let mut dataset = dataset(None);
        let mut ids = BTreeSet::new();
        for revision in ["a", "b", "a"] {
            set_revision(&mut dataset, revision);
            ids.insert(start(&mut dataset, "01T00:00", SUCCEEDED).unwrap().id);
        }
        (dataset.status, dataset.metadata.generation) = (None, Some(9)); // The source was removed and added again.
        ids.insert(start(&mut dataset, "01T00:00", SUCCEEDED).unwrap().id);
        assert_eq!(ids.len(), 4, "{ids:?}");
    }

    #[test]
    fn changed_settings_retry_only_a_failed_build() {
        let current = names::build_settings(&dataset(None));
        for (phase, settings, is_retried) in [
            (FAILED, "other", true),
            (FAILED, current.as_str(), false),
            (FAILED, "", false),
            (SUCCEEDED, "other", false),
            (RUNNING, "other", false),
        ] {
            let mut dataset = dataset(None);
            start(&mut dataset, "01T00:00", phase);
            dataset.status.as_mut().unwrap().build.as_mut().unwrap().settings = settings.to_owned();
            assert_eq!(start(&mut dataset, "01T00:01", RUNNING).is_some(), is_retried, "{phase} {settings}");
        }
    }
}
