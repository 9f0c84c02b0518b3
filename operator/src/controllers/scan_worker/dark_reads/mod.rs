//! Configures a ScanWorker's dark reads. A dark read tests a replacement dataset (the candidate) by sending it a
//! percentage of the lookups.
//!
//! The pod template names the candidates. The percentages are in a ConfigMap, so changing them restarts no pod. Each
//! set of candidates has its own ConfigMap, so that pods never apply percentages meant for other candidates.

use std::collections::{BTreeMap, BTreeSet};

use crd::{DarkRead, DatasetAccess, ScanWorker};
use k8s_openapi::api::core::v1::{ConfigMap, ConfigMapVolumeSource, Container, Pod, PodSpec, Volume};
use kube::ResourceExt as _;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    controllers::dataset,
    runtime::{
        apply,
        labels::{self, Component},
        pods,
    },
};

const VOLUME: &str = "dark-reads";
const DIR: &str = "/etc/dragnet/dark-reads";
/// ConfigMap key that holds the dark read percentages. It is also the name of the mounted file.
const FILE: &str = "dark-reads.json";

/// An entry of `spec.darkReads` for which both the current BatchDataset and its proposed replacement exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Candidate {
    /// Name of the current BatchDataset.
    pub(crate) dataset: String,
    /// Name of the BatchDataset that is tested as a replacement for `dataset`.
    pub(crate) name: String,
    /// The `--kv` value with which a worker would connect to the replacement dataset under its own `name`.
    pub(crate) source: String,
    pub(crate) access: Option<DatasetAccess>,
}

fn config_map_prefix(worker: &ScanWorker) -> String {
    format!("{}-dark-reads-", worker.name_any())
}

fn config_map_name(worker: &ScanWorker, candidates: &[Candidate]) -> String {
    let pairs: BTreeSet<_> = candidates.iter().map(|candidate| (&candidate.dataset, &candidate.name)).collect();
    format!("{}{}", config_map_prefix(worker), pods::digest_of(&json!(pairs).to_string()))
}

/// Returns the ConfigMap that sets the percentage of lookups sent to each replacement dataset under test, or `None` if
/// `candidates` is empty.
pub(super) fn config_map(worker: &ScanWorker, candidates: &[Candidate]) -> Option<ConfigMap> {
    let pairs: Vec<_> = candidates.iter().map(|candidate| (&*candidate.dataset, &*candidate.name)).collect();
    (!pairs.is_empty()).then(|| config_map_of(worker, config_map_name(worker, candidates), &pairs))
}

/// Returns a ConfigMap with the dark read percentages for `pairs`, each of which names a dataset and its replacement.
/// Pairs missing from the spec are omitted, which workers treat as 0%.
fn config_map_of(worker: &ScanWorker, name: String, pairs: &[(&str, &str)]) -> ConfigMap {
    let is_listed = |entry: &&DarkRead| pairs.contains(&(entry.dataset.as_str(), entry.candidate.as_str()));
    let percentages =
        |entry: &DarkRead| (entry.dataset.clone(), json!({ "compare": entry.compare, "live": entry.live }));
    let mut file = Value::Object(worker.spec.dark_reads.iter().filter(is_listed).map(percentages).collect());
    file.sort_all_objects();
    ConfigMap {
        metadata: apply::meta(worker, name, labels::labels(Component::ScanWorker, &worker.name_any())),
        data: Some([(FILE.to_owned(), format!("{file:#}\n"))].into()),
        ..ConfigMap::default()
    }
}

/// Returns every dark read ConfigMap that is still in use, updated with the percentages in `spec.darkReads`. This lets
/// users lower a percentage on old pods even while a rollout is stalled.
///
/// A ConfigMap is in use if a running pod or the pod template `kept` mounts it.
pub(super) fn mounted_config_maps(worker: &ScanWorker, kept: Option<&PodSpec>, pods: &[&Pod]) -> Vec<ConfigMap> {
    let running = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let specs = running.filter_map(|pod| pod.spec.as_ref()).chain(kept);
    let by_name: BTreeMap<_, _> = specs.filter_map(|spec| Some((mounted_name(worker, spec)?, spec))).collect();
    by_name.into_iter().map(|(name, spec)| config_map_of(worker, name, &pairs_of(spec))).collect()
}

fn mounted_name(worker: &ScanWorker, spec: &PodSpec) -> Option<String> {
    let volume = spec.volumes.iter().flatten().find(|volume| volume.name == VOLUME)?;
    Some(volume.config_map.as_ref()?.name.clone()).filter(|name| name.starts_with(&config_map_prefix(worker)))
}

/// Parses the (dataset, candidate) name pairs from a pod's arguments, which [`configure`] generated.
fn pairs_of(spec: &PodSpec) -> Vec<(&str, &str)> {
    let arguments = spec.containers.iter().flat_map(|container| container.args.iter().flatten());
    let sources = arguments.filter_map(|argument| argument.strip_prefix("--kv-candidate="));
    sources.filter_map(|source| Some((source.split_once('=')?.0, source.rsplit_once('=')?.1))).collect()
}

/// Returns whether an entry of `spec.darkReads` refers to a missing BatchDataset.
///
/// If so, the caller must keep the existing pod template. A new template would lack the entry, and so undo any
/// migration of lookups to the replacement dataset.
pub(super) fn has_unresolved(worker: &ScanWorker, candidates: &[Candidate]) -> bool {
    worker.spec.dark_reads.iter().any(|entry| candidates.iter().all(|candidate| candidate.dataset != entry.dataset))
}

/// Configures a worker for dark reads. Mounts the ConfigMap with the percentages, and the credentials of the candidate
/// datasets. Returns the worker's additional arguments.
pub(super) fn configure(
    worker: &ScanWorker,
    candidates: &[Candidate],
    container: &mut Container,
    volumes: &mut Vec<Volume>,
) -> Vec<String> {
    if candidates.is_empty() {
        return Vec::new();
    }
    let mut arguments = Vec::new();
    for Candidate { dataset, name, source, access } in candidates {
        let source = match access {
            Some(access) => with_credentials(name, source, access, container, volumes),
            None => source.clone(),
        };
        let url = source.split_once('=').map_or(source.as_str(), |(_, url)| url);
        let separator = if url.contains('?') { '&' } else { '?' };
        arguments.push(format!("--kv-candidate={dataset}={url}{separator}dataset={name}"));
    }
    let config_map = ConfigMapVolumeSource { name: config_map_name(worker, candidates), ..Default::default() };
    volumes.push(Volume { name: VOLUME.to_owned(), config_map: Some(config_map), ..Volume::default() });
    container.volume_mounts.get_or_insert_default().push(pods::mount(VOLUME, DIR));
    arguments.push(format!("--dark-reads={DIR}/{FILE}"));
    arguments
}

/// Adds a dataset's credential options to the `--kv` value `source`, and mounts the credentials if the pod does not
/// have them yet.
fn with_credentials(
    name: &str,
    source: &str,
    access: &DatasetAccess,
    container: &mut Container,
    volumes: &mut Vec<Volume>,
) -> String {
    let (mut mounts, mut new) = (Container::default(), Vec::new());
    let source = dataset::access::configure_worker(&mut mounts, &mut new, name, source, access);
    if !new.iter().all(|volume| volumes.contains(volume)) {
        volumes.extend(new);
        container.volume_mounts.get_or_insert_default().extend(mounts.volume_mounts.unwrap_or_default());
    }
    source
}

/// Returns the outdated dark read ConfigMaps that can be deleted, because only terminating pods or the old pod template
/// (`replaced`) still mount them.
pub(super) fn unused_config_maps(
    worker: &ScanWorker,
    candidates: &[Candidate],
    replaced: Option<&PodSpec>,
    pods: &[&Pod],
) -> Vec<ConfigMap> {
    let mounted = |spec: &PodSpec| mounted_name(worker, spec);
    let specs = pods.iter().filter_map(|pod| pod.spec.as_ref()).chain(replaced);
    let mut unused: BTreeSet<_> = specs.filter_map(mounted).collect();
    let running = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    for name in running.filter_map(|pod| mounted(pod.spec.as_ref()?)).chain([config_map_name(worker, candidates)]) {
        unused.remove(&name);
    }
    let config_map =
        |name| ConfigMap { metadata: apply::meta(worker, name, Default::default()), ..ConfigMap::default() };
    unused.into_iter().map(config_map).collect()
}

#[cfg(test)]
mod tests;
