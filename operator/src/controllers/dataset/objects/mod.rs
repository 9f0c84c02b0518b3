//! Builds a dataset's Kubernetes objects from its spec and the operator's settings.

use std::collections::{BTreeMap, BTreeSet};

use crd::{BatchDataset, BatchDatasetSpec, Build, DatasetSource, Format, OnDuplicate, Scratch};
use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec, StatefulSetUpdateStrategy,
        },
        batch::v1::{
            Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement,
            PodFailurePolicyOnPodConditionsPattern, PodFailurePolicyRule,
        },
        core::v1::{
            ConfigMap, ConfigMapVolumeSource, Container, EmptyDirVolumeSource, EphemeralVolumeSource,
            PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimTemplate, PodSpec,
            ResourceRequirements, Service, ServiceAccount, ServicePort, ServiceSpec, Volume,
            VolumeResourceRequirements,
        },
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use kube::ResourceExt as _;

use super::{
    access,
    names::{self, ADMIN_PORT, REDIS_PORT, TOKEN_FILE, TOPOLOGY_FILE},
    topology::Topology,
};
use crate::{
    config::Settings,
    pki,
    runtime::{
        affinity,
        apply::meta,
        labels::{Component, labels, selector},
        pods, storage, upgrade_limit, volumes,
    },
};

/// Exit code for a usage error, which a retry cannot fix.
const EXIT_USAGE: i32 = 64;
/// Time for in-flight requests when a pod terminates.
const GRACE_SECONDS: i64 = 30;
/// Finished Jobs are kept for one day for inspection.
const FINISHED_JOB_TTL_SECONDS: i32 = 86_400;

/// Returns the desired number of servers.
pub(crate) fn server_count(spec: &BatchDatasetSpec) -> u16 {
    u16::try_from(spec.shards.max(1) * spec.replicas.max(0)).unwrap_or(0)
}

fn object_meta(dataset: &BatchDataset, name: String, component: Component) -> ObjectMeta {
    meta(dataset, name, labels(component, &dataset.name_any()))
}

pub(crate) fn stateful_set(settings: &Settings, dataset: &BatchDataset) -> StatefulSet {
    let (name, spec) = (dataset.name_any(), &dataset.spec);
    let component = Component::KvServer;
    let (server, volumes) = server(settings, dataset);
    let mut mounted = vec![
        // Servers wait for this ConfigMap. The topology may be added to it later, and a single shard has none.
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
            annotations: Some(volumes::protection()),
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
    // Leaving out an absent `access` keeps the digest that older operators computed.
    if let (Some(access), Some(all)) = (&spec.access, requested.as_array_mut()) {
        all.push(serde_json::json!(access));
    }
    let mut metadata = object_meta(dataset, names::servers(&name), component);
    metadata.annotations = Some(upgrade_limit::annotations(&template, &requested, dataset.metadata.generation));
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
            volume_claim_templates: Some(vec![claim]),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

/// Returns the server container and the volumes with its storage and client credentials.
fn server(settings: &Settings, dataset: &BatchDataset) -> (Container, Vec<Volume>) {
    let (name, spec) = (dataset.name_any(), &dataset.spec);
    let prefix = spec.source.as_ref().map_or("", |source| source.prefix.as_str());
    let prefix = if prefix.is_empty() { String::new() } else { format!(",prefix={prefix}") };
    let mut args = vec![
        format!("--dataset={},name={name}{prefix}", spec.versions.url),
        "--data-dir=/data".to_owned(),
        format!("--listen={}:{REDIS_PORT}", settings.wildcard_address()),
        format!("--admin-listen={}:{ADMIN_PORT}", settings.wildcard_address()),
        format!("--admin-token-file=/etc/dragnet/admin/{TOKEN_FILE}"),
        // The operator triggers each switch, which allows canary rollouts.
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
    let port = |name: &str, port| ServicePort {
        name: Some(name.to_owned()),
        port,
        target_port: Some(IntOrString::String(name.to_owned())),
        ..ServicePort::default()
    };
    let clients = ServiceSpec {
        selector: Some(selector(component, &name)),
        ports: Some(vec![port("redis", REDIS_PORT)]),
        ..ServiceSpec::default()
    };
    let nodes = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        ports: Some(vec![port("redis", REDIS_PORT), port("http", ADMIN_PORT)]),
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

/// Returns the topology ConfigMap. It is empty for a single shard, but pods always mount it.
pub(crate) fn topology_map(dataset: &BatchDataset, topology: Option<&Topology>) -> ConfigMap {
    let json = topology.map(|topology| serde_json::to_string_pretty(topology).unwrap_or_default());
    ConfigMap {
        metadata: object_meta(dataset, names::topology(&dataset.name_any()), Component::KvServer),
        data: Some(json.into_iter().map(|json| (TOPOLOGY_FILE.to_owned(), json)).collect()),
        ..ConfigMap::default()
    }
}

/// Returns the indexed Job that builds one shard per pod.
pub(crate) fn build_job(settings: &Settings, dataset: &BatchDataset, source: &DatasetSource, id: &str) -> Job {
    let build = dataset.spec.build.clone().unwrap_or_default();
    let mut args = build_args(dataset, source, id);
    args.push("--from=/scratch/source".to_owned());
    args.push("--part=$(JOB_COMPLETION_INDEX)".to_owned());
    args.push("--temp-dir=/scratch".to_owned());
    args.push(format!("--memory={}MiB", memory_mib(&build.resources)));
    let mut fetch = pods::container(settings, dataset.spec.image.as_ref(), "fetch", &["/dragnet"]);
    fetch.args = Some(vec![
        "dataset".to_owned(),
        "fetch".to_owned(),
        source.storage.url.clone(),
        "--to=/scratch/source".to_owned(),
    ]);
    fetch.resources = Some(requirements(&build));
    let source_volume = storage::configure(&mut fetch, &source.storage.credentials(), "source-storage", "");
    let (mut container, versions_volume) = builder(settings, dataset, args);
    for container in [&mut fetch, &mut container] {
        container.volume_mounts.get_or_insert_default().push(pods::mount("work", "/scratch"));
    }
    let volumes = source_volume.into_iter().chain(versions_volume).chain([scratch(&build)]).collect();
    let mut spec = job_spec(settings, dataset, container, Some(fetch), volumes);
    spec.completion_mode = Some("Indexed".to_owned());
    spec.completions = Some(dataset.spec.shards);
    spec.parallelism = Some(build.parallelism.unwrap_or(dataset.spec.shards).min(dataset.spec.shards));
    spec.backoff_limit = None;
    spec.backoff_limit_per_index = Some(build.retries);
    Job {
        metadata: object_meta(dataset, names::build_job(&dataset.name_any(), id), Component::DatasetBuild),
        spec: Some(spec),
        status: None,
    }
}

/// Returns the Job that assembles the built shards into a version and announces it.
pub(crate) fn finish_job(settings: &Settings, dataset: &BatchDataset, source: &DatasetSource, id: &str) -> Job {
    let mut args = build_args(dataset, source, id);
    args.push("--finish".to_owned());
    let (mut container, versions_volume) = builder(settings, dataset, args);
    if let Some(keep) = dataset.spec.build.as_ref().and_then(|build| build.keep) {
        // Spare the versions that servers may still download but that the announcement does not list.
        let status = dataset.status.clone().unwrap_or_default();
        let named = [status.serving_version, status.previous_version, status.target_version];
        let spared: BTreeSet<String> =
            named.into_iter().flatten().chain(dataset.spec.pin().map(str::to_owned)).collect();
        let spared = Vec::from_iter(spared).join(",");
        // Use environment variables, which an older builder image ignores.
        let variables = [("DRAGNET_BUILD_KEEP", keep.to_string()), ("DRAGNET_BUILD_SPARE", spared)];
        let variables = variables.iter().filter(|(_, value)| !value.is_empty());
        container.env.get_or_insert_default().extend(variables.map(|(name, value)| pods::variable(name, value)));
    }
    let spec = job_spec(settings, dataset, container, None, versions_volume.into_iter().collect());
    Job {
        metadata: object_meta(dataset, names::finish_job(&dataset.name_any(), id), Component::DatasetBuild),
        spec: Some(spec),
        status: None,
    }
}

fn build_args(dataset: &BatchDataset, source: &DatasetSource, id: &str) -> Vec<String> {
    let DatasetSource { storage: _, format, key, value, columns, prefix, on_duplicate, revision: _ } = source;
    let format = match format {
        Format::Parquet => "parquet",
        Format::Csv => "csv",
        Format::Jsonl => "jsonl",
    };
    let on_duplicate = match on_duplicate {
        OnDuplicate::Error => "error",
        OnDuplicate::First => "first",
        OnDuplicate::Last => "last",
    };
    let mut args = vec![
        "--json".to_owned(),
        "dataset".to_owned(),
        "build".to_owned(),
        format!("--to={}", dataset.spec.versions.url),
        format!("--name={}", dataset.name_any()),
        format!("--format={format}"),
        format!("--key={key}"),
        format!("--shards={}", dataset.spec.shards),
        format!("--on-duplicate={on_duplicate}"),
        format!("--build-id={id}"),
        // The operator reads the report from the pod's termination message.
        "--report=/dev/termination-log".to_owned(),
    ];
    match value {
        Some(value) => args.push(format!("--value={value}")),
        None if columns.is_empty() => args.push("--value-json".to_owned()),
        None => args.extend(columns.iter().map(|column| format!("--columns={column}"))),
    }
    if !prefix.is_empty() {
        args.push(format!("--prefix={prefix}"));
    }
    args
}

/// Returns the build container and the volume with its storage credentials.
fn builder(settings: &Settings, dataset: &BatchDataset, args: Vec<String>) -> (Container, Option<Volume>) {
    let mut container = pods::container(settings, dataset.spec.image.as_ref(), "build", &["/dragnet"]);
    container.args = Some(args);
    container.resources = Some(requirements(&dataset.spec.build.clone().unwrap_or_default()));
    let storage_volume = storage::configure(&mut container, &dataset.spec.versions.credentials(), "storage", "");
    (container, storage_volume)
}

/// Returns the resource requirements of each build container. Every container needs them, because a namespace with a
/// quota rejects a pod if any container lacks resource requirements.
fn requirements(build: &Build) -> ResourceRequirements {
    build.resources.with_defaults(&[("cpu", "100m".to_owned()), ("memory", "512Mi".to_owned())]).requirements()
}

/// Returns the volume for input rows and intermediate files.
fn scratch(build: &Build) -> Volume {
    let volume = Volume { name: "work".to_owned(), ..Volume::default() };
    let Some(Scratch { size, storage_class_name }) = build.scratch.clone() else {
        return Volume { empty_dir: Some(EmptyDirVolumeSource::default()), ..volume };
    };
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        resources: Some(VolumeResourceRequirements {
            requests: Some(BTreeMap::from([("storage".to_owned(), size)])),
            limits: None,
        }),
        storage_class_name,
        ..PersistentVolumeClaimSpec::default()
    };
    let template = PersistentVolumeClaimTemplate { spec, metadata: None };
    Volume { ephemeral: Some(EphemeralVolumeSource { volume_claim_template: Some(template) }), ..volume }
}

fn job_spec(
    settings: &Settings,
    dataset: &BatchDataset,
    container: Container,
    init_container: Option<Container>,
    volumes: Vec<Volume>,
) -> JobSpec {
    let build = dataset.spec.build.clone().unwrap_or_default();
    let pod = PodSpec {
        containers: vec![container],
        init_containers: init_container.map(|init_container| vec![init_container]),
        restart_policy: Some("Never".to_owned()),
        volumes: Some(volumes),
        ..PodSpec::default()
    };
    let component = Component::DatasetBuild;
    let architecture = dataset.status.as_ref().and_then(|status| status.architecture.as_ref());
    let settings = &affinity::settings_for(settings, &dataset.spec.pods, architecture);
    let mut template = pods::template(settings, &dataset.spec.pods, component, &dataset.name_any(), pod);
    if let Some(spec) = &mut template.spec {
        // Build pods may share a node. Spreading them costs the scheduler more than it gains.
        spec.topology_spread_constraints = None;
    }
    let rule = |action: &str| PodFailurePolicyRule { action: action.to_owned(), ..PodFailurePolicyRule::default() };
    JobSpec {
        active_deadline_seconds: build
            .deadline
            .duration()
            .ok()
            .and_then(|deadline| i64::try_from(deadline.as_secs()).ok()),
        backoff_limit: Some(build.retries),
        pod_failure_policy: Some(PodFailurePolicy {
            rules: vec![
                PodFailurePolicyRule {
                    on_pod_conditions: Some(vec![PodFailurePolicyOnPodConditionsPattern {
                        type_: "DisruptionTarget".to_owned(),
                        status: "True".to_owned(),
                    }]),
                    ..rule("Ignore")
                },
                PodFailurePolicyRule {
                    on_exit_codes: Some(PodFailurePolicyOnExitCodesRequirement {
                        container_name: Some("build".to_owned()),
                        operator: "In".to_owned(),
                        values: vec![EXIT_USAGE],
                    }),
                    ..rule("FailJob")
                },
            ],
        }),
        template,
        ttl_seconds_after_finished: Some(FINISHED_JOB_TTL_SECONDS),
        ..JobSpec::default()
    }
}

/// Returns the sort buffer size: half of the pod's memory limit, which leaves the rest for I/O.
fn memory_mib(resources: &crd::Resources) -> u128 {
    let limit = resources.limits.get("memory").and_then(crd::bytes_of);
    limit.map_or(256, |limit| (limit / 2) >> 20).clamp(16, 16 << 10)
}

#[cfg(test)]
mod tests;
