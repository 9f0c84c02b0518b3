//! The candidates of a ScanWorker's datasets, and the ConfigMap with their percentages.
//!
//! Only the candidates are part of the pod template, so changing a percentage restarts no pod. Each set of candidates
//! has its own ConfigMap, so that pods never apply percentages that were meant for other candidates.

use std::collections::BTreeSet;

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
/// Key of the percentages in the ConfigMap, and the name of the mounted file.
const FILE: &str = "dark-reads.json";

/// An entry of `spec.darkReads` whose BatchDatasets both exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Candidate {
    /// Name of the current BatchDataset.
    pub(crate) dataset: String,
    /// Name of the candidate BatchDataset.
    pub(crate) name: String,
    /// The candidate as a `--kv` value, under its own name.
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

/// Returns the ConfigMap with the percentages of `candidates`, or `None` if there are no candidates.
pub(super) fn config_map(worker: &ScanWorker, candidates: &[Candidate]) -> Option<ConfigMap> {
    let is_resolved = |entry: &&DarkRead| candidates.iter().any(|candidate| candidate.dataset == entry.dataset);
    let percentages =
        |entry: &DarkRead| (entry.dataset.clone(), json!({ "compare": entry.compare, "live": entry.live }));
    let file = Value::Object(worker.spec.dark_reads.iter().filter(is_resolved).map(percentages).collect());
    let labels = labels::labels(Component::ScanWorker, &worker.name_any());
    (!candidates.is_empty()).then(|| ConfigMap {
        metadata: apply::meta(worker, config_map_name(worker, candidates), labels),
        data: Some([(FILE.to_owned(), format!("{file:#}\n"))].into()),
        ..ConfigMap::default()
    })
}

/// Mounts the ConfigMap and the candidates' credentials, and returns the worker's additional arguments.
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

/// Adds a dataset's credentials to `source`. Mounts them unless the pod already uses that dataset.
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

/// Returns the ConfigMaps of earlier candidates that only the `replaced` template or terminating pods mount.
pub(super) fn unused_config_maps(
    worker: &ScanWorker,
    candidates: &[Candidate],
    replaced: Option<&PodSpec>,
    pods: &[&Pod],
) -> Vec<ConfigMap> {
    let prefix = config_map_prefix(worker);
    let mounted = |spec: &PodSpec| {
        let volume = spec.volumes.iter().flatten().find(|volume| volume.name == VOLUME)?;
        Some(volume.config_map.as_ref()?.name.clone()).filter(|name| name.starts_with(&prefix))
    };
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
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::{
        super::{
            objects::{Dependencies, deployment},
            tests::{dependencies, settings, worker},
        },
        *,
    };

    fn migrating(candidate: &str, live: f64) -> (ScanWorker, Dependencies) {
        let entry = json!({ "dataset": "known", "candidate": candidate, "compare": 10, "live": live });
        let source = format!("{candidate}=redis://{candidate}-kv.n.svc:6379?cluster=true");
        let candidate = Candidate { dataset: "known".to_owned(), name: candidate.to_owned(), source, access: None };
        let worker = worker(json!({ "datasets": ["known"], "darkReads": [entry] }));
        (worker, Dependencies { candidates: vec![candidate], ..dependencies() })
    }

    fn pod_spec((worker, dependencies): &(ScanWorker, Dependencies)) -> PodSpec {
        deployment(&settings(), worker, dependencies).spec.unwrap().template.spec.unwrap()
    }

    #[test]
    fn percentages_change_the_config_map_but_not_the_deployment() {
        let [before, after] = [0.0, 0.5].map(|live| migrating("next", live));
        assert_eq!(deployment(&settings(), &before.0, &before.1), deployment(&settings(), &after.0, &after.1));
        let map = config_map(&after.0, &after.1.candidates).unwrap();
        let file: Value = serde_json::from_str(&map.data.as_ref().unwrap()[FILE]).unwrap();
        assert_eq!(file, json!({ "known": { "compare": 10.0, "live": 0.5 } }));

        let pod = pod_spec(&after);
        let arguments = pod.containers[0].args.as_ref().unwrap().join(" ");
        let expected = "--kv-candidate=known=redis://next-kv.n.svc:6379?cluster=true&dataset=next \
                        --dark-reads=/etc/dragnet/dark-reads/dark-reads.json";
        assert!(arguments.ends_with(expected), "{arguments}");
        assert!(pod.containers[0].volume_mounts.as_ref().unwrap().contains(&pods::mount(VOLUME, DIR)));
        let volume = pod.volumes.unwrap().into_iter().find(|volume| volume.name == VOLUME).unwrap();
        assert_eq!(volume.config_map.unwrap().name, map.name_any());
        assert_eq!(config_map(&after.0, &[]), None);
    }

    #[test]
    fn credentials_of_a_candidate_are_mounted_once() {
        let access: DatasetAccess =
            serde_json::from_value(json!({ "passwordSecret": { "name": "s" }, "tls": {} })).unwrap();
        for is_also_current in [false, true] {
            let (worker, mut dependencies) = migrating("next", 0.0);
            dependencies.candidates[0].access = Some(access.clone());
            if is_also_current {
                dependencies.datasets.push(dependencies.candidates[0].source.clone());
                dependencies.access.insert("next".to_owned(), access.clone());
            }
            let pod = json!(pod_spec(&(worker, dependencies)));
            let expected = "--kv-candidate=known=rediss://next-kv.n.svc:6379?cluster=true\
                &password_file=/etc/dragnet/password-next/password&ca_file=/etc/dragnet/password-next/ca.crt&dataset=next";
            assert!(pod["containers"][0]["args"].as_array().unwrap().contains(&json!(expected)), "{pod}");
            for list in [&pod["volumes"], &pod["containers"][0]["volumeMounts"]] {
                assert_eq!(list.as_array().unwrap().iter().filter(|item| item["name"] == "password-next").count(), 1);
            }
        }
    }

    #[test]
    fn config_map_of_an_earlier_candidate_is_kept_while_a_pod_needs_it() {
        let (old, new) = (migrating("first", 100.0), migrating("second", 0.0));
        let old_name = config_map(&old.0, &old.1.candidates).unwrap().name_any();
        let unused = |replaced: &PodSpec, pods: &[&Pod]| -> Vec<_> {
            unused_config_maps(&new.0, &new.1.candidates, Some(replaced), pods)
                .iter()
                .map(ConfigMap::name_any)
                .collect()
        };
        let running = Pod { spec: Some(pod_spec(&old)), ..Pod::default() };
        let mut terminating = running.clone();
        terminating.metadata.deletion_timestamp = Some(Time(jiff::Timestamp::UNIX_EPOCH));
        assert_eq!(unused(&pod_spec(&old), &[&running, &terminating]), [""; 0]);
        assert_eq!(unused(&pod_spec(&new), &[]), [""; 0]);
        assert_eq!(unused(&pod_spec(&new), &[&terminating]), [old_name.as_str()]);
        assert_eq!(unused(&pod_spec(&old), &[]), [old_name.as_str()]);
    }
}
