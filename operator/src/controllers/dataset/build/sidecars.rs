//! Ends a build whose pods have injected sidecars that are regular containers.
//!
//! Such a sidecar keeps its pod running after the builder has exited, so the Job neither counts nor retries the pod. The
//! builder's exit code therefore decides, and the operator stops the pod. This works with every injector.

use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::ResourceExt as _;

use super::{INDEX, Observed, pods_of};
use crate::{
    controllers::dataset::{
        names::{BUILD_CONTAINER, FETCH_CONTAINER},
        observe::is_terminating,
    },
    runtime::sidecars::{own_containers, regular_sidecar},
};

/// The way to stop a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The pod's shard is built. The Job counts the pod as succeeded if its sidecars exit with 0.
    Delete,
    /// The builder has failed. The Job applies its failure policy and its retries.
    Fail,
}

/// Returns the shards that are built, including those in the recorded status. Returns none if no pod has had a sidecar,
/// because the Job then counts them.
pub(super) fn built_shards(observed: &Observed<'_>) -> Vec<i32> {
    let pods = observed.build.map(|job| pods_of(job, observed.pods)).unwrap_or_default();
    let mut built: BTreeSet<i32> = observed.before.built_shards.iter().copied().collect();
    if !built.is_empty() || pods.iter().any(|pod| regular_sidecar(pod).is_some()) {
        let succeeded = pods.into_iter().filter(|pod| exit_code(pod, BUILD_CONTAINER) == Some(0));
        built.extend(succeeded.filter_map(shard));
    }
    built.into_iter().collect()
}

/// Returns whether the builder has succeeded in a pod of `job` that has a sidecar.
pub(super) fn has_succeeded(job: &Job, pods: &[Arc<Pod>]) -> bool {
    let pods = pods_of(job, pods);
    pods.iter().any(|pod| regular_sidecar(pod).is_some() && exit_code(pod, BUILD_CONTAINER) == Some(0))
}

/// Returns the pods of `job` that have nothing left to do. `recorded` has the built shards in the stored status, so that
/// no result is deleted with its pod.
///
/// A Job retries a deleted pod whose sidecar exited with an error. The new pod is deleted too.
pub(super) fn pods_to_stop<'a>(job: &Job, pods: &'a [Arc<Pod>], recorded: &[i32]) -> Vec<(&'a Pod, Stop)> {
    let mut to_stop = Vec::new();
    for pod in pods_of(job, pods) {
        if regular_sidecar(pod).is_none() || is_terminating(pod) {
            continue;
        }
        if shard(pod).is_some_and(|shard| recorded.contains(&shard)) {
            to_stop.push((pod, Stop::Delete));
        } else if exit_code(pod, BUILD_CONTAINER).is_some_and(|code| code != 0) {
            to_stop.push((pod, Stop::Fail));
        }
    }
    to_stop
}

/// Returns a hint if a pod of `job` failed to fetch the source before its sidecar had started.
pub(super) fn fetch_hint(job: &Job, pods: &[Arc<Pod>]) -> Option<String> {
    let has_failed = |pod: &&Pod| exit_code(pod, FETCH_CONTAINER).is_some_and(|code| code != 0);
    let sidecar = pods_of(job, pods).into_iter().filter(has_failed).find_map(regular_sidecar)?;
    Some(format!(
        "The source is fetched before the injected container {sidecar} starts. If that is a mesh's proxy, make it a \
         native sidecar, or exclude the storage's port from the mesh, with spec.pods.annotations"
    ))
}

fn shard(pod: &Pod) -> Option<i32> {
    pod.labels().get(INDEX)?.parse().ok()
}

fn exit_code(pod: &Pod, container: &str) -> Option<i32> {
    let status = own_containers(pod).find(|status| status.name == container)?;
    Some(status.state.as_ref()?.terminated.as_ref()?.exit_code)
}

#[cfg(test)]
mod tests {
    use crd::BuildStatus;
    use jiff::Timestamp;
    use serde_json::{Value, json};

    use super::{
        super::{FAILED, JOB_NAME, NextJob, RUNNING, SUCCEEDED, outdated::is_blocked, plan},
        *,
    };
    use crate::runtime::labels::{Component, labels};

    fn job(name: &str, conditions: &Value) -> Job {
        serde_json::from_value(json!({ "metadata": { "name": name }, "status": { "conditions": conditions } })).unwrap()
    }

    fn failed_job(name: &str) -> Job {
        job(name, &json!([{ "type": "Failed", "status": "True", "reason": "FailedIndexes" }]))
    }

    fn running() -> Value {
        json!({ "running": {} })
    }

    fn exited(code: i32, message: &str) -> Value {
        json!({ "terminated": { "exitCode": code, "message": message } })
    }

    /// Returns a pod whose first container is injected. `own` is the name and state of the operator's container.
    fn pod(job: &str, shard: i32, sidecar: &Value, own: (&str, &Value)) -> Arc<Pod> {
        let mut labels = labels(Component::DatasetBuild, "known");
        labels.insert(JOB_NAME.to_owned(), job.to_owned());
        labels.insert(INDEX.to_owned(), shard.to_string());
        let statuses = json!([{ "name": "proxy", "state": sidecar }, { "name": own.0, "state": own.1 }]);
        let pod = json!({
            "metadata": { "name": format!("{job}-{shard}"), "labels": labels },
            "spec": { "containers": [{ "name": "proxy" }, { "name": "build" }] },
            "status": { "phase": "Running", "containerStatuses": statuses },
        });
        Arc::new(serde_json::from_value(pod).unwrap())
    }

    fn builder(shard: i32, state: &Value) -> Arc<Pod> {
        pod("b", shard, &running(), ("build", state))
    }

    fn plan_for(
        recorded: &[i32],
        build: Option<&Job>,
        finish: Option<&Job>,
        pods: &[Arc<Pod>],
    ) -> (BuildStatus, Option<NextJob>) {
        let before = BuildStatus { phase: RUNNING.into(), built_shards: recorded.to_vec(), ..BuildStatus::default() };
        plan(&Observed { before: &before, shards: 2, retries: 1, build, finish, pods })
    }

    #[test]
    fn shards_count_when_their_builders_exit() {
        let build = job("b", &json!([]));
        let (status, next) = plan_for(&[], Some(&build), None, &[builder(0, &running()), builder(1, &exited(0, ""))]);
        assert_eq!((status.progress.as_str(), status.built_shards.as_slice(), next), ("1/2", &[1][..], None));

        // The Job fails if the sidecars of deleted pods exit with an error.
        for build in [build, failed_job("b")] {
            let (status, next) = plan_for(&[1], Some(&build), None, &[builder(0, &exited(0, ""))]);
            assert_eq!((status.progress.as_str(), next), ("finishing", Some(NextJob::Finish)));
        }
        assert_eq!(plan_for(&[0, 1], None, None, &[]).1, Some(NextJob::Finish), "the shards outlast their Job");
        let (status, next) = plan_for(&[1], None, None, &[]);
        assert_eq!((status.built_shards.len(), next), (0, Some(NextJob::Build)), "a new Job builds every shard");
    }

    #[test]
    fn version_is_published_while_the_sidecar_runs() {
        let report = exited(0, r#"{"version":"000001-aaaaaaaa"}"#);
        let pods = [pod("f", 0, &running(), ("build", &report))];
        let (status, next) = plan_for(&[0, 1], None, Some(&job("f", &json!([]))), &pods);
        assert_eq!(
            (status.phase.as_str(), status.version.as_deref(), next),
            (SUCCEEDED, Some("000001-aaaaaaaa"), None)
        );
    }

    #[test]
    fn pod_is_stopped_once_its_builder_has_failed_or_its_shard_is_recorded() {
        let build = job("b", &json!([]));
        for (state, recorded, expected) in [
            (running(), &[][..], None),
            (exited(0, ""), &[], None),
            (exited(0, ""), &[0], Some(Stop::Delete)),
            (running(), &[0], Some(Stop::Delete)),
            (exited(1, ""), &[1], Some(Stop::Fail)),
        ] {
            let pods = [builder(0, &state)];
            let stop = pods_to_stop(&build, &pods, recorded).pop().map(|(_, stop)| stop);
            assert_eq!(stop, expected, "{state} {recorded:?}");
        }
    }

    #[test]
    fn pod_without_a_sidecar_is_left_to_its_job() {
        let build = job("b", &json!([]));
        for code in [0, 1] {
            let mut plain = Pod::clone(&builder(0, &exited(code, "")));
            plain.spec.as_mut().unwrap().containers.remove(0);
            let pods = [Arc::new(plain)];
            assert!(pods_to_stop(&build, &pods, &[]).is_empty() && !has_succeeded(&build, &pods));
            assert!(plan_for(&[], Some(&build), None, &pods).0.built_shards.is_empty());
        }
    }

    #[test]
    fn failure_quotes_the_builder_and_not_the_sidecar() {
        let error_of = |container: &str| {
            let pods = [pod("b", 0, &exited(143, "proxy stopped"), (container, &exited(1, "connection refused")))];
            let (status, _) = plan_for(&[], Some(&failed_job("b")), None, &pods);
            assert_eq!(status.phase, FAILED);
            status.error.unwrap()
        };
        assert_eq!(error_of("build"), "connection refused (FailedIndexes: )");
        assert!(error_of("fetch").contains("is fetched before the injected container proxy starts"));
    }

    #[test]
    fn running_sidecar_is_not_work() {
        let pods = [builder(0, &json!({ "waiting": { "reason": "ErrImagePull" } }))];
        assert!(is_blocked(&job("b", &json!([])), &pods, Timestamp::UNIX_EPOCH));
    }
}
