//! Delays a new corpus until a worker has its datasets, if one is about to get them.
//!
//! A commit may add a dataset to a ScanWorker and declare a Corpus that uses it. The earlier pods would scan the corpus
//! without the dataset, and their false findings would alert.

use crd::{Corpus, ScanWorker};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use super::datasets::{orchestrator_of, orchestrators};
use crate::{
    runtime::{
        Context,
        labels::{self, Component},
        pods,
    },
    tenant_watch::TenantKey,
};

/// Time after a Corpus's creation in which the rest of its commit may still be applied.
const APPLY_GRACE: SignedDuration = SignedDuration::from_secs(10);

/// Returns whether `corpus` must not be added yet, because it would be scanned without one of its datasets.
pub(super) fn awaits_workers(corpus: &Corpus, tenant: &TenantKey, ctx: &Context) -> bool {
    let datasets = corpus.spec.dataset_names();
    if datasets.is_empty() {
        return false;
    }
    let created = corpus.metadata.creation_timestamp.as_ref();
    let mut is_expected = created.is_some_and(|created| Timestamp::now().duration_since(created.0).abs() < APPLY_GRACE);
    let mut pods = Vec::new();
    let (namespace, orchestrators) = orchestrators(tenant, ctx);
    for worker in ctx.workers.in_namespace(namespace) {
        let Ok(worker) = &worker.0 else { continue };
        if orchestrator_of(worker, namespace, ctx).is_some_and(|name| orchestrators.contains(&name)) {
            is_expected |= will_start_pods_with(worker, &datasets);
            let selector = labels::selector(Component::ScanWorker, &worker.name_any());
            pods.extend(ctx.children.pods.with_labels(namespace, &selector));
        }
    }
    let pods: Vec<&Pod> = pods.iter().map(AsRef::as_ref).collect();
    is_expected && would_scan_without(&pods, &datasets)
}

fn will_start_pods_with(worker: &ScanWorker, datasets: &[String]) -> bool {
    let spec = &worker.spec;
    let is_running = worker.metadata.deletion_timestamp.is_none() && !spec.paused && spec.replicas > 0;
    is_running && datasets.iter().all(|dataset| spec.datasets.contains(dataset))
}

/// Returns whether a pod that lacks a dataset would get scans. The leader prefers workers that have all of them.
fn would_scan_without(pods: &[&Pod], datasets: &[String]) -> bool {
    let has_all = |pod: &Pod| datasets.iter().all(|dataset| has_dataset(pod, dataset));
    let has_ended = |pod: &Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        matches!(phase, Some("Failed" | "Succeeded"))
    };
    pods.iter().any(|pod| !has_all(pod) && !has_ended(pod))
        && !pods.iter().any(|pod| has_all(pod) && pods::is_ready(pod))
}

fn has_dataset(pod: &Pod, dataset: &str) -> bool {
    let flag = format!("--kv={dataset}=");
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.flat_map(|container| container.args.iter().flatten()).any(|argument| argument.starts_with(&flag))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(dataset: &str, phase: &str) -> Pod {
        let ready = if phase == "Running" { "True" } else { "False" };
        serde_json::from_value(json!({
            "spec": { "containers": [{ "name": "scan-worker", "args": [format!("--kv={dataset}=redis://kv:6379")] }] },
            "status": { "phase": phase, "conditions": [{ "type": "Ready", "status": ready }] }
        }))
        .unwrap()
    }

    #[test]
    fn earlier_pods_get_the_scans_until_one_with_the_dataset_is_ready() {
        let earlier = pod("known-files", "Running");
        let evicted = pod("known-files", "Failed");
        let starting = pod("known", "Pending");
        let ready = pod("known", "Running");
        for (case, pods, expected) in [
            ("no pods", vec![], false),
            ("first pod", vec![&starting, &evicted], false),
            ("before the rollout", vec![&earlier], true),
            ("during the rollout", vec![&earlier, &starting], true),
            ("first new pod is ready", vec![&earlier, &ready], false),
        ] {
            assert_eq!(would_scan_without(&pods, &["known".to_owned()]), expected, "{case}");
        }
    }

    #[test]
    fn only_a_pool_that_runs_with_the_dataset_is_awaited() {
        for (spec, expected) in [
            (json!({ "replicas": 1, "datasets": ["known"] }), true),
            (json!({ "replicas": 1, "datasets": ["other"] }), false),
            (json!({ "replicas": 0, "datasets": ["known"] }), false),
            (json!({ "replicas": 1, "datasets": ["known"], "paused": true }), false),
        ] {
            let worker = ScanWorker::new("pool", serde_json::from_value(spec.clone()).unwrap());
            assert_eq!(will_start_pods_with(&worker, &["known".to_owned()]), expected, "{spec}");
        }
    }
}
