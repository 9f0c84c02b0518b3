//! Decides whether to recreate a Job after a change of the build's settings. A Job's pod template is immutable.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::ResourceExt as _;

use super::{is_running, pods_of};
use crate::{controllers::dataset::names::BUILD_SETTINGS, runtime::sidecars::own_containers};

/// Longest expected pause between two containers of a Job that makes progress.
const MAX_PAUSE: SignedDuration = SignedDuration::from_secs(15);

/// Returns the digest of the settings from which a build's latest Job was created. `recorded` is the digest in the
/// build's status, and `wanted` is that of the spec.
///
/// Older operators wrote no digest. Their builds adopt `wanted`, so that an upgrade discards no built shards, but a
/// later change of the settings takes effect.
pub(super) fn settings_of<'a>(job: Option<&'a Job>, recorded: &'a str, wanted: &'a str) -> &'a str {
    match job.and_then(|job| job.annotations().get(BUILD_SETTINGS)) {
        Some(annotated) => annotated.as_str(),
        None if recorded.is_empty() => wanted,
        None => recorded,
    }
}

/// Returns whether the Job is unfinished and does no work, as when a quota blocks its pods.
pub(super) fn is_blocked(job: &Job, pods: &[Arc<Pod>], now: Timestamp) -> bool {
    let mut states =
        pods_of(job, pods).into_iter().flat_map(own_containers).filter_map(|container| container.state.as_ref());
    let is_working = states.any(|state| {
        let ended = state.terminated.as_ref().and_then(|ended| ended.finished_at.as_ref());
        state.running.is_some() || ended.is_some_and(|time| now.duration_since(time.0) < MAX_PAUSE)
    });
    is_running(job) && !is_working
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{super::JOB_NAME, *};

    fn job(annotations: Value, status: Value) -> Job {
        let metadata = json!({ "name": "b", "uid": "current", "annotations": annotations });
        serde_json::from_value(json!({ "metadata": metadata, "status": status })).unwrap()
    }

    fn pod(owner: &str, containers: &str, state: Value) -> Arc<Pod> {
        let owner = json!({ "apiVersion": "batch/v1", "kind": "Job", "name": "b", "uid": owner });
        let metadata = json!({ "labels": { JOB_NAME: "b" }, "ownerReferences": [owner] });
        let status = json!({ containers: [{ "name": "build", "state": state }] });
        Arc::new(serde_json::from_value(json!({ "metadata": metadata, "status": status })).unwrap())
    }

    fn now() -> Timestamp {
        "2027-01-01T00:01:00Z".parse().unwrap()
    }

    #[test]
    fn build_of_an_older_operator_adopts_the_settings_once() {
        let (annotated, older) = (job(json!({ BUILD_SETTINGS: "own" }), json!({})), job(json!({}), json!({})));
        assert_eq!(settings_of(Some(&annotated), "recorded", "wanted"), "own");
        for latest in [Some(&older), None] {
            assert_eq!(settings_of(latest, "", "wanted"), "wanted");
            assert_eq!(settings_of(latest, "recorded", "wanted"), "recorded");
        }
    }

    #[test]
    fn job_without_pods_is_blocked_unless_it_has_finished() {
        let complete = json!({ "conditions": [{ "type": "Complete", "status": "True" }] });
        assert!(is_blocked(&job(json!({}), json!({})), &[], now()));
        assert!(!is_blocked(&job(json!({}), complete), &[], now()));
    }

    #[test]
    fn working_job_is_left_alone() {
        let ended =
            |at: &str| json!({ "terminated": { "exitCode": 0, "finishedAt": format!("2027-01-01T00:00:{at}Z") } });
        for (owner, containers, state, expected) in [
            ("current", "containerStatuses", json!({ "running": {} }), false),
            ("current", "initContainerStatuses", json!({ "running": {} }), false),
            ("current", "containerStatuses", ended("46"), false),
            ("current", "containerStatuses", ended("45"), true),
            ("current", "containerStatuses", json!({ "waiting": { "reason": "ErrImagePull" } }), true),
            ("deleted", "containerStatuses", json!({ "running": {} }), true),
        ] {
            let pods = [pod(owner, containers, state)];
            assert_eq!(is_blocked(&job(json!({}), json!({})), &pods, now()), expected, "{pods:?}");
        }
    }
}
