//! Applies a corrected spec to the servers of a dataset that has never served a version.
//!
//! A rolling update replaces the next pod only once the previous one is ready. Before the first version none is, so the
//! other pods would keep a mistyped `versions.url` or number of `shards`.

use crd::BatchDataset;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::ResourceExt as _;

use crate::runtime::{
    Context, Error, apply,
    labels::{Component, selector},
    pods,
};

/// Deletes the outdated pods that are not ready, unless a version has been served.
pub(super) async fn replace_outdated(ctx: &Context, dataset: &BatchDataset, set: &StatefulSet) -> Result<(), Error> {
    if dataset.status.as_ref().is_some_and(|status| status.serving_version.is_some()) {
        return Ok(());
    }
    let selector = selector(Component::KvServer, &dataset.name_any());
    for pod in ctx.children.pods.with_labels(&dataset.namespace().unwrap_or_default(), &selector) {
        if is_idle_and_outdated(&pod, set) {
            apply::delete(ctx, pod.as_ref(), false).await?;
        }
    }
    Ok(())
}

fn is_idle_and_outdated(pod: &Pod, set: &StatefulSet) -> bool {
    let status = set.status.as_ref().filter(|status| status.observed_generation == set.metadata.generation);
    let Some(newest) = status.and_then(|status| status.update_revision.as_ref()) else { return false };
    let is_outdated = pod.labels().get("controller-revision-hash").is_some_and(|revision| revision != newest);
    is_outdated && !pods::is_ready(pod) && pod.metadata.deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_unready_pod_of_an_older_revision_is_replaced() {
        for (revision, ready, generation, expected) in [
            ("old", "False", 2, true),
            ("new", "False", 2, false),
            ("old", "True", 2, false),
            ("old", "False", 3, false),
        ] {
            let pod = json!({
                "metadata": { "labels": { "controller-revision-hash": revision } },
                "status": { "conditions": [{ "type": "Ready", "status": ready }] },
            });
            let status = json!({ "replicas": 2, "observedGeneration": 2, "updateRevision": "new" });
            let set = serde_json::from_value(json!({ "metadata": { "generation": generation }, "status": status }));
            assert_eq!(is_idle_and_outdated(&serde_json::from_value(pod).unwrap(), &set.unwrap()), expected);
        }
    }
}
