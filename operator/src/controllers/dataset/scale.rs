//! Supports `kubectl scale` and autoscalers, which change `spec.replicas` through the scale subresource.

use crd::{BatchDataset, BatchDatasetSpec, BatchDatasetStatus};

use crate::runtime::{
    labels::{Component, selector_text},
    pods::{canonical_json, digest_of},
};

/// Label in which Kubernetes records the ordinal of a StatefulSet's pod.
const POD_INDEX: &str = "apps.kubernetes.io/pod-index";

/// Returns the label selector of the first shard's pods, for any number of replicas.
///
/// A HorizontalPodAutoscaler derives `spec.replicas` from the number of selected pods, so a selector of all servers would
/// multiply it by the number of shards. Keys are hashed, so one shard represents the others.
pub(super) fn selector(name: &str, shards: i32) -> String {
    let servers = selector_text(Component::KvServer, name);
    if shards <= 1 {
        return servers;
    }
    let ordinals: Vec<_> = (0..BatchDatasetSpec::MAX_REPLICAS).map(|replica| (replica * shards).to_string()).collect();
    format!("{servers},{POD_INDEX} in ({})", ordinals.join(","))
}

/// Returns a digest of the spec that scaling does not change.
pub(super) fn spec_digest(spec: &BatchDatasetSpec) -> String {
    let unscaled = BatchDatasetSpec { replicas: 0, ..spec.clone() };
    digest_of(&canonical_json(&serde_json::json!(unscaled)))
}

/// Returns whether the spec was edited since `before` was written. An edit retries a failed rollout, which an
/// autoscaler must not do. Scaling up from no servers counts, because it resumes a suspended rollout.
pub(super) fn is_edited(dataset: &BatchDataset, before: &BatchDatasetStatus) -> bool {
    before.observed_generation != dataset.metadata.generation
        && (before.replicas.is_empty() || before.spec_digest != Some(spec_digest(&dataset.spec)))
}

#[cfg(test)]
mod tests {
    use crd::ServerStatus;
    use serde_json::json;

    use super::*;

    #[test]
    fn scaling_is_not_an_edit() {
        let spec = json!({ "versions": { "url": "s3://facts/known" } });
        let mut dataset = BatchDataset::new("known", serde_json::from_value(spec).unwrap());
        let before = BatchDatasetStatus {
            observed_generation: Some(1),
            spec_digest: Some(spec_digest(&dataset.spec)),
            replicas: vec![ServerStatus::default()],
            ..BatchDatasetStatus::default()
        };
        dataset.metadata.generation = Some(2);
        dataset.spec.replicas = 5;
        assert!(!is_edited(&dataset, &before));
        assert!(is_edited(&dataset, &BatchDatasetStatus { replicas: Vec::new(), ..before.clone() }));
        assert!(is_edited(&dataset, &BatchDatasetStatus { spec_digest: None, ..before.clone() }), "an older status");
        dataset.spec.version = "000001-aaaaaaaa".to_owned();
        assert!(is_edited(&dataset, &before));
    }
}
