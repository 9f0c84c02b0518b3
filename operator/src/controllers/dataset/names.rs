//! Names of the objects, keys and ports that belong to a dataset.

use crd::{BatchDataset, Build, BuildStatus, DatasetSource};
use kube::ResourceExt as _;
use types::Digest;

use crate::runtime::pods::{canonical_json, digest_of};

/// Port for Redis clients.
pub(crate) const REDIS_PORT: i32 = 6379;
/// Port for metrics, health checks and the admin API.
pub(crate) const ADMIN_PORT: i32 = 9121;
/// Key of the topology in its ConfigMap, and the name of the mounted file.
pub(crate) const TOPOLOGY_FILE: &str = "topology.json";
/// Name of the mounted file that lists the desired dataset versions. The topology ConfigMap uses the same name as its
/// key.
pub(crate) const DESIRED_FILE: &str = "desired.json";
/// Name of the file that holds the admin token. The legacy Secret stores the token under the same name.
pub(crate) const TOKEN_FILE: &str = "token";
/// Name of the container that builds a shard or publishes the version.
pub(crate) const BUILD_CONTAINER: &str = "build";
/// Name of the init container that copies the source.
pub(crate) const FETCH_CONTAINER: &str = "fetch";
/// Annotation of a Job with the [`build_settings`] from which it was created.
pub(crate) const BUILD_SETTINGS: &str = "dragnet.dev/build-settings";

/// Returns the name of the StatefulSet, client Service, ServiceAccount and PodDisruptionBudget.
pub(crate) fn servers(dataset: &str) -> String {
    format!("{dataset}-kv")
}

/// Returns the name of the headless Service, which gives each pod a stable DNS name.
pub(crate) fn nodes(dataset: &str) -> String {
    format!("{dataset}-kv-nodes")
}

pub(crate) fn topology(dataset: &str) -> String {
    format!("{dataset}-kv-topology")
}

/// Returns the key of the admin token in the namespace's Secret.
pub(crate) fn token(dataset: &str) -> String {
    format!("{dataset}.kv-server.{TOKEN_FILE}")
}

/// Returns the key of the scan workers' password in the namespace's Secret.
pub(crate) fn worker_password(dataset: &str) -> String {
    format!("{dataset}.kv-server.lookups")
}

/// Returns the name prefix of the server certificate's entries in the namespace's Secret.
pub(crate) fn host_certificate(dataset: &str) -> String {
    format!("{dataset}.kv-server")
}

/// Returns all host names that clients use: the Service, each pod, and `localhost` for port forwarding.
pub(crate) fn hosts(namespace: &str, dataset: &str) -> Vec<String> {
    let service = format!("{}.{namespace}.svc", servers(dataset));
    let wildcard = format!("*.{}.{namespace}.svc", nodes(dataset));
    let qualified = [&service, &wildcard].map(|name| format!("{name}.cluster.local"));
    let short = [servers(dataset), format!("{}.{namespace}", servers(dataset)), "localhost".to_owned()];
    short.into_iter().chain([service, wildcard]).chain(qualified).collect()
}

/// Returns the name of the legacy token Secret, which servers started by an older operator use.
pub(crate) fn legacy_secret(dataset: &str) -> String {
    format!("{dataset}-kv-admin")
}

pub(crate) fn pod(dataset: &str, ordinal: u16) -> String {
    format!("{dataset}-kv-{ordinal}")
}

/// Returns a pod's DNS name, which resolves even when the pod is not ready.
pub(crate) fn host(namespace: &str, dataset: &str, pod: &str) -> String {
    format!("{pod}.{}.{namespace}.svc", nodes(dataset))
}

/// Returns a pod's Redis Cluster node ID. The server derives the same ID from `--cluster-node name:…`.
pub(crate) fn node_id(pod: &str) -> String {
    Digest::of(pod.as_bytes()).to_string()[..40].to_owned()
}

/// Returns a short digest of all inputs of a build.
pub(crate) fn build_input(dataset: &BatchDataset, source: &DatasetSource) -> String {
    let described =
        serde_json::json!({ "source": source, "shards": dataset.spec.shards, "dataset": dataset.name_any() });
    Digest::of(canonical_json(&described).as_bytes()).to_string()[..10].to_owned()
}

/// Returns a short digest of the settings that decide whether a build's Jobs can run, but not what they build.
pub(crate) fn build_settings(dataset: &BatchDataset) -> String {
    let spec = &dataset.spec;
    let Build { resources, scratch, parallelism, retries, deadline, schedule: _, keep: _ } =
        spec.build.clone().unwrap_or_default();
    let settings =
        serde_json::json!([spec.image, spec.pods, spec.versions, resources, scratch, parallelism, retries, deadline]);
    digest_of(&canonical_json(&settings))
}

/// Returns the ID of a build. Falls back to the digest of the build's input, which older operators used instead of an
/// ID.
pub(crate) fn build_id(build: &BuildStatus) -> &str {
    if build.id.is_empty() { &build.input } else { &build.id }
}

/// Returns the ID for the dataset's next build.
///
/// Reverting the spec to an earlier source still gives a new ID. That source's files may have changed, so the earlier
/// build cannot be reused.
pub(crate) fn next_build_id(dataset: &BatchDataset, input: &str) -> String {
    let since = match dataset.status.as_ref().and_then(|status| status.build.as_ref()) {
        Some(build) => build_id(build).to_owned(),
        // Use the generation, so that removing `spec.source` and adding it again gives a new ID.
        None => dataset.metadata.generation.unwrap_or_default().to_string(),
    };
    // The ID names the build's Jobs. With another encoding, an upgraded operator could start the same build twice.
    let uid = match dataset.uid() {
        Some(uid) => format!(r#"Some("{uid}")"#),
        None => "None".to_owned(),
    };
    let seed = format!(r#"({uid}, "{input}", "{since}")"#);
    Digest::of(seed.as_bytes()).to_string()[..10].to_owned()
}

pub(crate) fn build_job(dataset: &str, id: &str) -> String {
    format!("{dataset}-build-{id}")
}

pub(crate) fn finish_job(dataset: &str, id: &str) -> String {
    format!("{dataset}-finish-{id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_ids_keep_their_values() {
        let spec = serde_json::json!({"versions": {"url": "s3://facts/packages"}, "shards": 3});
        let mut dataset = BatchDataset::new("packages", serde_json::from_value(spec).unwrap());
        assert_eq!(next_build_id(&dataset, "0123456789"), "077163ce80");

        dataset.metadata.uid = Some("6f1c2a9e-0b7d-4c58-9e31-5a2f8d4b7c10".to_owned());
        dataset.metadata.generation = Some(4);
        assert_eq!(next_build_id(&dataset, "0123456789"), "c02eb5172d");
    }
}
