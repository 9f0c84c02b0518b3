//! Builds the Jobs that turn a dataset's source into a version.

use std::collections::{BTreeMap, BTreeSet};

use crd::{BatchDataset, Build, BuildStatus, DatasetSource, Format, OnDuplicate, Scratch};
use k8s_openapi::api::{
    batch::v1::{
        Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyOnPodConditionsPattern,
        PodFailurePolicyRule,
    },
    core::v1::{
        Container, EmptyDirVolumeSource, EphemeralVolumeSource, PersistentVolumeClaimSpec,
        PersistentVolumeClaimTemplate, PodSpec, ResourceRequirements, Volume, VolumeResourceRequirements,
    },
};
use kube::{ResourceExt as _, api::ObjectMeta};

use super::object_meta;
use crate::{
    config::Settings,
    controllers::dataset::names,
    runtime::{
        affinity,
        labels::Component,
        metadata::{Additions, annotate},
        pods, storage,
    },
};

/// Prefix of the environment variables that hold the storage settings for the builder's input (`--from`).
const SOURCE_ENV_PREFIX: &str = "DRAGNET_SOURCE_";
/// Exit code for a usage error, which a retry cannot fix.
const EXIT_USAGE: i32 = 64;
/// How long a finished Job is kept for inspection: one day.
const FINISHED_JOB_TTL_SECONDS: i32 = 86_400;

/// Returns the indexed Job that builds one shard per pod.
pub(crate) fn build_job(
    settings: &Settings,
    dataset: &BatchDataset,
    source: &DatasetSource,
    status: &BuildStatus,
) -> Job {
    let build = dataset.spec.build.clone().unwrap_or_default();
    let (mut container, mut volumes) = builder(settings, dataset, source, status);
    let mut init_container = None;
    let args = container.args.get_or_insert_default();
    if !reads_storage(dataset, source, status) {
        let (fetch, source_volume) = fetcher(settings, dataset, source, &build);
        init_container = Some(fetch);
        volumes = source_volume.into_iter().chain(volumes).collect();
        args.push("--from=/scratch/source".to_owned());
    }
    args.push("--part=$(JOB_COMPLETION_INDEX)".to_owned());
    args.push("--temp-dir=/scratch".to_owned());
    args.push(format!("--memory={}MiB", memory_mib(&build.resources)));
    for container in init_container.iter_mut().chain([&mut container]) {
        container.volume_mounts.get_or_insert_default().push(pods::mount("work", "/scratch"));
    }
    volumes.push(scratch(dataset, &build));
    let mut spec = job_spec(settings, dataset, container, init_container, volumes);
    spec.completion_mode = Some("Indexed".to_owned());
    spec.completions = Some(dataset.spec.shards);
    spec.parallelism = Some(build.parallelism.unwrap_or(dataset.spec.shards).min(dataset.spec.shards));
    spec.backoff_limit = None;
    spec.backoff_limit_per_index = Some(build.retries);
    job(dataset, status.job.clone(), spec)
}

/// Returns the Job that assembles the built shards into a version and announces it.
pub(crate) fn finish_job(
    settings: &Settings,
    dataset: &BatchDataset,
    source: &DatasetSource,
    status: &BuildStatus,
) -> Job {
    let (mut container, volumes) = builder(settings, dataset, source, status);
    container.args.get_or_insert_default().push("--finish".to_owned());
    // The rollout checks for lost keys, with `rollout.maxKeyLossPercent`.
    container.env.get_or_insert_default().push(pods::variable("DRAGNET_BUILD_ALLOW_KEY_LOSS", "true"));
    if let Some(keep) = dataset.spec.build.as_ref().and_then(|build| build.keep) {
        // Protect the versions in the spec and status from pruning. Servers may still download them, even if the
        // announcement no longer lists them.
        let status = dataset.status.clone().unwrap_or_default();
        let named = [status.serving_version, status.previous_version, status.target_version];
        let spared: BTreeSet<String> =
            named.into_iter().flatten().chain(dataset.spec.pin().map(str::to_owned)).collect();
        let spared = Vec::from_iter(spared).join(",");
        // Use environment variables rather than flags, because an older builder image would reject unknown flags.
        let variables = [("DRAGNET_BUILD_KEEP", keep.to_string()), ("DRAGNET_BUILD_SPARE", spared)];
        let variables = variables.iter().filter(|(_, value)| !value.is_empty());
        container.env.get_or_insert_default().extend(variables.map(|(name, value)| pods::variable(name, value)));
    }
    let spec = job_spec(settings, dataset, container, None, volumes);
    job(dataset, names::finish_job(&dataset.name_any(), names::build_id(status)), spec)
}

fn job(dataset: &BatchDataset, name: String, spec: JobSpec) -> Job {
    let mut metadata = object_meta(dataset, name, Component::DatasetBuild);
    annotate(&mut metadata, [(names::BUILD_SETTINGS.to_owned(), names::build_settings(dataset))].into());
    Job { metadata, spec: Some(spec), status: None }
}

fn build_args(dataset: &BatchDataset, source: &DatasetSource, status: &BuildStatus) -> Vec<String> {
    let DatasetSource {
        storage: _,
        partitioned,
        format,
        column_family,
        key,
        value,
        columns,
        prefix,
        on_duplicate,
        revision: _,
    } = source;
    let has_columns = *format != Format::Rocksdb;
    let format = match format {
        Format::Parquet => "parquet",
        Format::Csv => "csv",
        Format::Jsonl => "jsonl",
        Format::Rocksdb => "rocksdb",
    };
    let on_duplicate = match on_duplicate {
        // The API server fills in this default. Without the option, a build accepts the repeats of a hash set.
        OnDuplicate::Error => None,
        OnDuplicate::First => Some("first"),
        OnDuplicate::Last => Some("last"),
    };
    let mut args = vec![
        "--json".to_owned(),
        "dataset".to_owned(),
        "build".to_owned(),
        format!("--to={}", dataset.spec.versions.url),
        format!("--name={}", dataset.name_any()),
        format!("--format={format}"),
    ];
    args.extend(has_columns.then(|| format!("--key={key}")));
    args.extend(column_family.as_ref().map(|name| format!("--column-family={name}")));
    args.extend(on_duplicate.map(|choice| format!("--on-duplicate={choice}")));
    args.extend([
        format!("--shards={}", dataset.spec.shards),
        format!("--build-id={}", names::build_id(status)),
        // The operator reads the report from the pod's termination message.
        "--report=/dev/termination-log".to_owned(),
    ]);
    match value {
        Some(value) => args.push(format!("--value={value}")),
        None if has_columns && columns.is_empty() => args.push("--value-json".to_owned()),
        None => args.extend(columns.iter().map(|column| format!("--columns={column}"))),
    }
    if !prefix.is_empty() {
        args.push(format!("--prefix={prefix}"));
    }
    args.extend(partitioned.then(|| "--partitioned".to_owned()));
    args.extend(status.if_changed.then(|| "--if-changed".to_owned()));
    args
}

/// Returns whether the builder reads the source from object storage rather than from a local copy.
///
/// Older builder images do not accept a URL, so direct access is used only where required: to select a partition, to
/// detect changed files, or to find the files of a RocksDB database.
fn reads_storage(dataset: &BatchDataset, source: &DatasetSource, status: &BuildStatus) -> bool {
    source.partitioned || source.format == Format::Rocksdb || is_scheduled(dataset) || status.if_changed
}

fn is_scheduled(dataset: &BatchDataset) -> bool {
    dataset.spec.build.as_ref().is_some_and(|build| build.schedule.is_some())
}

/// Returns the build container and the volumes that hold its storage credentials. The container has the arguments that
/// are common to all build steps.
fn builder(
    settings: &Settings,
    dataset: &BatchDataset,
    source: &DatasetSource,
    status: &BuildStatus,
) -> (Container, Vec<Volume>) {
    let mut container = pods::container(settings, dataset.spec.image.as_ref(), names::BUILD_CONTAINER, &["/dragnet"]);
    container.resources = Some(requirements(&dataset.spec.build.clone().unwrap_or_default()));
    let mut volumes =
        Vec::from_iter(storage::configure(&mut container, &dataset.spec.versions.credentials(), "storage", ""));
    let mut args = build_args(dataset, source, status);
    if reads_storage(dataset, source, status) {
        args.push(format!("--from={}", source.storage.url));
        let credentials = source.storage.credentials();
        volumes.extend(storage::configure(&mut container, &credentials, "source-storage", SOURCE_ENV_PREFIX));
        // Always set at least one `DRAGNET_SOURCE_` variable. Otherwise the builder would read the source with the
        // storage settings of `spec.versions`.
        if credentials.allow_http != Some(true) {
            let variable = pods::variable(&format!("{SOURCE_ENV_PREFIX}AWS_ALLOW_HTTP"), "false");
            container.env.get_or_insert_default().push(variable);
        }
    }
    if is_scheduled(dataset) {
        // The first build of a schedule and its retries lack `--if-changed`, which implies this check. Use an
        // environment variable rather than a flag, because an older builder image would reject an unknown flag.
        container.env.get_or_insert_default().push(pods::variable("DRAGNET_BUILD_REQUIRE_COMPLETE", "true"));
    }
    container.args = Some(args);
    (container, volumes)
}

/// Returns an init container that copies the dataset's source to the scratch volume. Also returns the container's
/// credentials volume, if it needs one.
fn fetcher(
    settings: &Settings,
    dataset: &BatchDataset,
    source: &DatasetSource,
    build: &Build,
) -> (Container, Option<Volume>) {
    let mut fetch = pods::container(settings, dataset.spec.image.as_ref(), names::FETCH_CONTAINER, &["/dragnet"]);
    fetch.args = Some(["dataset", "fetch", &source.storage.url, "--to=/scratch/source"].map(str::to_owned).into());
    fetch.resources = Some(requirements(build));
    let volume = storage::configure(&mut fetch, &source.storage.credentials(), "source-storage", "");
    (fetch, volume)
}

/// Returns the resource requirements for a build container. Set them on every container, or a namespace with a resource
/// quota will reject the pod.
fn requirements(build: &Build) -> ResourceRequirements {
    build.resources.with_defaults(&[("cpu", "100m".to_owned()), ("memory", "512Mi".to_owned())]).requirements()
}

/// Returns the volume for input rows and intermediate files.
fn scratch(dataset: &BatchDataset, build: &Build) -> Volume {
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
    let common = &dataset.spec.common_metadata;
    let metadata = (!common.is_empty()).then(|| Additions::new(common).add_to(ObjectMeta::default()));
    let template = PersistentVolumeClaimTemplate { spec, metadata };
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
                        container_name: Some(names::BUILD_CONTAINER.to_owned()),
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

/// Returns the sort buffer size, in MiB. This is half of the pod's memory limit, which leaves the rest for I/O. The
/// size is between 16 MiB and 16 GiB, and is 256 MiB if the pod has no limit.
fn memory_mib(resources: &crd::Resources) -> u128 {
    let limit = resources.limits.get("memory").and_then(crd::bytes_of);
    limit.map_or(256, |limit| (limit / 2) >> 20).clamp(16, 16 << 10)
}
