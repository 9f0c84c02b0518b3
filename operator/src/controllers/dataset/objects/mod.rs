//! Builds a dataset's Kubernetes objects from its spec and the operator's settings.

mod jobs;

use std::collections::BTreeMap;

use crd::{BatchDataset, BatchDatasetSpec};
use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec, StatefulSetUpdateStrategy,
        },
        core::v1::{
            ConfigMap, ConfigMapVolumeSource, Container, EnvVar, PersistentVolumeClaim, PersistentVolumeClaimSpec,
            PodSpec, Service, ServiceAccount, ServiceSpec, Volume, VolumeResourceRequirements,
        },
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use kube::ResourceExt as _;
use kv_admin::{Assignment, DESIRED_FILE_ENV, DesiredFile, SERVER_NAME_ENV};

use super::{
    access,
    names::{self, ADMIN_PORT, DESIRED_FILE, REDIS_PORT, TOKEN_FILE, TOPOLOGY_FILE},
    topology::Topology,
};
use crate::{
    config::Settings,
    pki,
    runtime::{
        affinity,
        apply::meta,
        labels::{Component, labels, selector},
        metadata::{annotate, claims},
        pods, service_ports, storage, storage_class, upgrade_limit,
    },
};

pub(crate) use jobs::{build_job, finish_job};

/// Time that a terminating pod has to finish in-flight requests.
const GRACE_SECONDS: i64 = 30;

/// Returns the desired number of servers.
pub(crate) fn server_count(spec: &BatchDatasetSpec) -> u16 {
    u16::try_from(spec.shards.max(1) * spec.replicas.max(0)).unwrap_or(0)
}

fn object_meta(dataset: &BatchDataset, name: String, component: Component) -> ObjectMeta {
    meta(dataset, name, labels(component, &dataset.name_any()))
}

/// Returns the StatefulSet of the dataset servers.
///
/// A StatefulSet from an older operator lacks `DESIRED_FILE_ENV` and `SERVER_NAME_ENV`, the variables that let the
/// operator choose each server's version. They are added only once the pod template changes anyway. Restarting just for
/// them would interrupt single-replica shards, and the old image probably does not support them.
pub(crate) fn stateful_set(settings: &Settings, dataset: &BatchDataset, existing: Option<&StatefulSet>) -> StatefulSet {
    let unchanged = existing.and_then(|existing| {
        let unowned = render_stateful_set(settings, dataset, Vec::new());
        upgrade_limit::is_same_template(existing.annotations(), unowned.annotations()).then_some(unowned)
    });
    // Use environment variables rather than flags, because an older image would reject unknown flags.
    let owner_env = vec![
        pods::variable(DESIRED_FILE_ENV, &format!("/etc/dragnet/topology/{DESIRED_FILE}")),
        pods::from_field(SERVER_NAME_ENV, "metadata.uid"),
    ];
    unchanged.unwrap_or_else(|| render_stateful_set(settings, dataset, owner_env))
}

fn render_stateful_set(settings: &Settings, dataset: &BatchDataset, owner_env: Vec<EnvVar>) -> StatefulSet {
    let (name, spec) = (dataset.name_any(), &dataset.spec);
    let component = Component::KvServer;
    let (mut server, volumes) = server(settings, dataset);
    server.env.get_or_insert_default().extend(owner_env);
    let mut mounted = vec![
        // The ConfigMap must exist before a server can start, but it may be empty at first.
        from_config_map("topology", &names::topology(&name)),
        pki::files("admin", [(names::token(&name), TOKEN_FILE.to_owned())]),
    ];
    mounted.extend(volumes);
    let pod = PodSpec {
        containers: vec![server],
        service_account_name: Some(names::servers(&name)),
        termination_grace_period_seconds: Some(GRACE_SECONDS),
        volumes: Some(mounted),
        ..PodSpec::default()
    };
    let claim = PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some("data".to_owned()),
            labels: Some(labels(component, &name)),
            annotations: Some(storage_class::template_annotations(&spec.volume)),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), spec.volume.size.clone())])),
                limits: None,
            }),
            storage_class_name: spec.volume.storage_class_name.clone(),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    };
    let restarted = dataset.status.as_ref().and_then(|status| status.restarted.as_ref());
    let architecture = dataset.status.as_ref().and_then(|status| status.architecture.as_ref());
    let settings = &affinity::settings_for(settings, &spec.pods, architecture);
    let template = pods::template(settings, &pods::with_restart(&spec.pods, restarted), component, &name, pod);
    let mut requested = serde_json::json!([
        spec.versions,
        spec.source.as_ref().map(|source| &source.prefix),
        spec.shards,
        spec.keep,
        spec.image,
        spec.resources,
        spec.pods
    ]);
    // Include these fields only if they are set, so that the digest otherwise matches that of older operators.
    if let Some(all) = requested.as_array_mut() {
        all.extend(spec.access.as_ref().map(|access| serde_json::json!(access)));
        all.extend((!spec.prefix.is_empty()).then(|| serde_json::json!({ "prefix": spec.prefix })));
    }
    let mut metadata = object_meta(dataset, names::servers(&name), component);
    annotate(&mut metadata, upgrade_limit::annotations(&template, &requested, dataset.metadata.generation));
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(i32::from(server_count(spec))),
            // Servers do not depend on each other.
            pod_management_policy: Some("Parallel".to_owned()),
            service_name: Some(names::nodes(&name)),
            selector: LabelSelector { match_labels: Some(selector(component, &name)), ..LabelSelector::default() },
            template,
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: None,
            }),
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: Some(spec.volume.policy.when_deleted.as_str().to_owned()),
                when_scaled: Some(spec.volume.policy.when_scaled.as_str().to_owned()),
            }),
            volume_claim_templates: Some(vec![claims::template(dataset, claim)]),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

/// Returns the server container and its credential volumes. The volumes hold the credentials for object storage and for
/// client authentication.
fn server(settings: &Settings, dataset: &BatchDataset) -> (Container, Vec<Volume>) {
    let (name, spec) = (dataset.name_any(), &dataset.spec);
    let prefix = spec.key_prefix();
    let prefix = if prefix.is_empty() { String::new() } else { format!(",{}", types::key_prefix::to_option(prefix)) };
    let mut args = vec![
        format!("--dataset={},name={name}{prefix}", spec.versions.url),
        "--data-dir=/data".to_owned(),
        format!("--listen={}:{REDIS_PORT}", settings.wildcard_address()),
        format!("--admin-listen={}:{ADMIN_PORT}", settings.wildcard_address()),
        format!("--admin-token-file=/etc/dragnet/admin/{TOKEN_FILE}"),
        // Servers from older releases ignore the operator's assignment. This flag keeps them from switching to each
        // announced version automatically.
        "--switch=when-told".to_owned(),
        format!("--keep={}", spec.keep.max(2) - 1),
    ];
    if spec.shards > 1 {
        args.push(format!("--shards=part:$(POD_INDEX)/{}", spec.shards));
        args.push("--cluster-node=name:$(POD_NAME)".to_owned());
        args.push(format!("--cluster-topology=/etc/dragnet/topology/{TOPOLOGY_FILE}"));
    }
    let mut container = pods::container(settings, spec.image.as_ref(), "kv-server", &["/kv-server"]);
    let mut volumes = Vec::from_iter(storage::configure(&mut container, &spec.versions.credentials(), "storage", ""));
    if let Some(access) = &spec.access {
        let (flags, needed) = access::configure_server(&mut container, &name, access);
        args.extend(flags);
        volumes.extend(needed);
    }
    let env = container.env.get_or_insert_default();
    env.extend(pods::tracing_env(settings));
    env.push(pods::from_field("POD_NAME", "metadata.name"));
    env.push(pods::from_field("POD_INDEX", "metadata.labels['apps.kubernetes.io/pod-index']"));
    volumes.extend(pki::secure_metrics(settings, &mut container, dataset));
    container.args = Some(args);
    container.ports = Some(vec![pods::port("redis", REDIS_PORT), pods::port("http", ADMIN_PORT)]);
    container.readiness_probe = Some(pods::probe("/readyz", 2, 2));
    container.liveness_probe = Some(pods::probe("/healthz", 10, 6));
    let defaults = [("cpu", "100m".to_owned()), ("memory", "256Mi".to_owned())];
    container.resources = Some(spec.resources.with_defaults(&defaults).requirements());
    let mounts = container.volume_mounts.get_or_insert_default();
    mounts.push(pods::mount("data", "/data"));
    mounts.push(pods::mount("admin", "/etc/dragnet/admin"));
    mounts.push(pods::mount("topology", "/etc/dragnet/topology"));
    (container, volumes)
}

fn from_config_map(volume: &str, name: &str) -> Volume {
    let config_map = Some(ConfigMapVolumeSource { name: name.to_owned(), ..ConfigMapVolumeSource::default() });
    Volume { name: volume.to_owned(), config_map, ..Volume::default() }
}

/// Returns the client Service and the headless Service.
pub(crate) fn services(dataset: &BatchDataset) -> [Service; 2] {
    let name = dataset.name_any();
    let component = Component::KvServer;
    let clients = ServiceSpec {
        selector: Some(selector(component, &name)),
        ports: Some(vec![service_ports::opaque("redis", REDIS_PORT)]),
        ..ServiceSpec::default()
    };
    let nodes = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        ports: Some(vec![service_ports::opaque("redis", REDIS_PORT), service_ports::opaque("http", ADMIN_PORT)]),
        selector: Some(selector(component, &name)),
        ..ServiceSpec::default()
    };
    let service = |service_name, spec| Service {
        metadata: object_meta(dataset, service_name, component),
        spec: Some(spec),
        status: None,
    };
    [service(names::servers(&name), clients), service(names::nodes(&name), nodes)]
}

pub(crate) fn service_account(dataset: &BatchDataset) -> ServiceAccount {
    let metadata = object_meta(dataset, names::servers(&dataset.name_any()), Component::KvServer);
    ServiceAccount { metadata, automount_service_account_token: Some(false), ..ServiceAccount::default() }
}

pub(crate) fn disruption_budget(dataset: &BatchDataset) -> PodDisruptionBudget {
    let name = dataset.name_any();
    PodDisruptionBudget {
        metadata: object_meta(dataset, names::servers(&name), Component::KvServer),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(1)),
            selector: Some(LabelSelector {
                match_labels: Some(selector(Component::KvServer, &name)),
                ..LabelSelector::default()
            }),
            // No server is ready until a version exists, and that must not block node drains.
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

/// Returns the ConfigMap with the Redis Cluster topology and the dataset versions to serve. Either part can be absent:
/// a dataset with one shard has no topology, and a new dataset has no version. Pods mount the ConfigMap regardless.
pub(crate) fn config_map(
    dataset: &BatchDataset,
    topology: Option<&Topology>,
    assignment: Option<&Assignment>,
) -> ConfigMap {
    let desired = assignment.map(|assignment| DesiredFile::from([(dataset.name_any(), assignment.clone())]));
    let files = [
        (TOPOLOGY_FILE, topology.map(serde_json::to_string_pretty)),
        (DESIRED_FILE, desired.as_ref().map(serde_json::to_string_pretty)),
    ];
    ConfigMap {
        metadata: object_meta(dataset, names::topology(&dataset.name_any()), Component::KvServer),
        data: Some(files.into_iter().filter_map(|(name, json)| Some((name.to_owned(), json?.ok()?))).collect()),
        ..ConfigMap::default()
    }
}

#[cfg(test)]
mod tests;
