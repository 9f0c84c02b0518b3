//! Builds the desired Kubernetes objects of a ScanWorker.

use std::collections::BTreeMap;

use auth::identity::Role;
use crd::{Access, DatasetAccess, ObjectCredentials, ScanWorker};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment},
        core::v1::{PodSpec, ServiceAccount},
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::ResourceExt as _;

use super::{
    dark_reads::{self, Candidate},
    storage_profiles,
};
use crate::{
    config::Settings,
    controllers::{dataset, orchestrator::access::ACCESS},
    pki::{self, SecretEntry, Subject},
    runtime::{
        Error, affinity, apply,
        labels::{self, Component},
        metadata::annotate,
        pods, secret_files, storage, upgrade_limit,
    },
};

const HTTP_PORT: i32 = 7691;
/// Extra time for a worker to shut down after its drain timeout expires.
const GRACE_SECONDS: u64 = 15;
/// Directory of the worker's certificate.
const IDENTITY_DIR: &str = "/etc/dragnet/identity";
/// Key of the archive passwords in their Secret, and the name of the mounted file.
const ARCHIVE_PASSWORDS: &str = "passwords";

/// Pod template inputs that come from other resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dependencies {
    /// Addresses of the Orchestrator. They do not depend on the number of members, so that scaling the Orchestrator
    /// does not replace the worker pods.
    pub(crate) orchestrators: Vec<String>,
    /// The Orchestrator's storage credentials, used unless the ScanWorker has its own.
    pub(crate) storage: ObjectCredentials,
    /// Whether the workers connect to the Orchestrator with a client certificate.
    pub(crate) certified: bool,
    /// Datasets, as `--kv` values.
    pub(crate) datasets: Vec<String>,
    /// Authentication settings by dataset name. Datasets without such settings are omitted.
    pub(crate) access: BTreeMap<String, DatasetAccess>,
    pub(crate) candidates: Vec<Candidate>,
    /// The resources that these inputs come from, with their generations.
    pub(crate) generations: BTreeMap<String, i64>,
}

pub(crate) fn name(worker: &ScanWorker) -> String {
    format!("{}-scan-worker", worker.name_any())
}

/// Returns whether `pod` belongs to the Deployment, judging by their names.
///
/// A prefix match is not enough, because `a-scan-worker` would also match the pods of `a-scan-worker-b`. The rest of
/// the name must therefore have at most one dash: Kubernetes appends `DIGEST-SUFFIX`, and drops that dash in long
/// names.
pub(crate) fn is_pod_of(deployment: &str, pod: &str) -> bool {
    let rest = pod.strip_prefix(deployment).and_then(|rest| rest.strip_prefix('-'));
    rest.is_some_and(|rest| rest.matches('-').count() <= 1)
}

/// Returns the certificate that the pods present to the members of `orchestrator`.
pub(crate) fn certificate(worker: &ScanWorker, orchestrator: &str) -> Result<SecretEntry, Error> {
    let (name, namespace) = (worker.name_any(), worker.namespace().unwrap_or_default());
    let identity = pki::program_identity(&namespace, orchestrator, Role::Worker, &name)?;
    Ok(SecretEntry { key: format!("{name}.{}", Role::Worker), subject: Subject::Identity(identity) })
}

pub(crate) fn account(worker: &ScanWorker) -> ServiceAccount {
    ServiceAccount {
        metadata: apply::meta(worker, name(worker), labels::labels(Component::ScanWorker, &worker.name_any())),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

/// Returns the pod template inputs that come from the ScanWorker resource.
fn requested(worker: &ScanWorker) -> serde_json::Value {
    let spec = &worker.spec;
    let mut inputs = serde_json::json!([
        spec.image,
        spec.cores,
        spec.engine,
        spec.file_timeout,
        spec.scanner_memory,
        spec.storage,
        spec.datasets,
        spec.drain_timeout,
        spec.resources,
        spec.pods
    ]);
    // Omit unset inputs, so that the digest matches the one that older operators computed.
    if let (Some(secret), Some(inputs)) = (&spec.archive_passwords_secret, inputs.as_array_mut()) {
        inputs.push(serde_json::json!(secret));
    }
    if let Some(inputs) = inputs.as_array_mut() {
        inputs.extend(spec.dark_reads.iter().map(|entry| serde_json::json!([entry.dataset, entry.candidate])));
        inputs.extend(spec.storage_profiles.iter().map(|profiles| serde_json::json!(profiles)));
    }
    inputs
}

pub(crate) fn deployment(settings: &Settings, worker: &ScanWorker, dependencies: &Dependencies) -> Deployment {
    let (instance, spec) = (worker.name_any(), &worker.spec);
    let drain = spec.drain_timeout.duration().map_or(60, |drain| drain.as_secs());
    let seconds = |span: &crd::Span| span.duration().map_or(60, |span| span.as_secs());
    let mut arguments = vec![
        format!("--orchestrators={}", dependencies.orchestrators.join(",")),
        "--name=$(POD_NAME)".to_owned(),
        format!("--scanners={}", spec.cores),
        format!("--drain-s={drain}"),
        format!("--metrics-listen={}:{HTTP_PORT}", settings.wildcard_address()),
    ];
    if let Some(timeout) = &spec.file_timeout {
        arguments.push(format!("--file-timeout-s={}", seconds(timeout).max(1)));
    }
    if let Some(mib) = spec.scanner_memory.as_ref().and_then(crd::bytes_of).map(|bytes| bytes >> 20) {
        arguments.push(format!("--memory-limit-mib={mib}"));
    }
    let mut container = pods::container(settings, spec.image.as_ref(), "scan-worker", &["/scan-worker"]);
    let mut volumes = Vec::new();
    for source in &dependencies.datasets {
        let name = source.split('=').next().unwrap_or_default();
        let configured = dependencies
            .access
            .get(name)
            .map(|access| dataset::access::configure_worker(&mut container, &mut volumes, name, source, access));
        arguments.push(format!("--kv={}", configured.as_ref().unwrap_or(source)));
    }
    arguments.extend(dark_reads::configure(worker, &dependencies.candidates, &mut container, &mut volumes));
    if let Some(secret) = &spec.archive_passwords_secret {
        let file = secret_files::project_keys(&secret.name, &[(ARCHIVE_PASSWORDS, ARCHIVE_PASSWORDS)]);
        let dir = secret_files::mount(&mut container, &mut volumes, "archive-passwords", vec![file]);
        arguments.push(format!("--archive-passwords={dir}/{ARCHIVE_PASSWORDS}"));
    }
    if let Some(profiles) = &spec.storage_profiles {
        arguments.push(storage_profiles::configure(profiles, &mut container, &mut volumes));
    }
    if dependencies.certified {
        arguments.push(format!("--identity={IDENTITY_DIR}"));
        container.volume_mounts.get_or_insert_default().push(pods::mount("identity", IDENTITY_DIR));
        volumes.push(pki::volume("identity", &[(&format!("{instance}.{}", Role::Worker), "")]));
    }
    container.args = Some(arguments);
    let mut env = vec![
        pods::from_field("POD_NAME", "metadata.name"),
        pods::variable("DRAGNET_LOG_FORMAT", "json"),
        // Forbid corpora on the local file system, because the pod's files may include a cloud token. This is an
        // environment variable because an older image would reject an unknown flag.
        pods::variable("DRAGNET_BUCKETS_ONLY", "true"),
    ];
    env.extend(pods::tracing_env(settings));
    container.env = Some(env);
    let storage_volume =
        storage::configure(&mut container, spec.storage.as_ref().unwrap_or(&dependencies.storage), "storage", "");
    volumes.extend(pki::secure_metrics(settings, &mut container, worker));
    container.ports = Some(vec![pods::port("http", HTTP_PORT)]);
    container.resources = Some(spec.requirements());
    container.liveness_probe = Some(pods::probe("/healthz", 10, 6));
    container.readiness_probe = Some(pods::probe("/readyz", 3, 2));
    let pod = PodSpec {
        containers: vec![container],
        service_account_name: Some(name(worker)),
        termination_grace_period_seconds: i64::try_from(drain.saturating_add(GRACE_SECONDS)).ok(),
        volumes: Some(storage_volume.into_iter().chain(volumes).collect()),
        ..PodSpec::default()
    };
    let restarted = worker.status.as_ref().and_then(|status| status.restarted.as_ref());
    let overrides = pods::with_restart(&spec.pods, restarted);
    let architecture = worker.status.as_ref().and_then(|status| status.architecture.as_ref());
    let settings = &affinity::settings_for(settings, &spec.pods, architecture);
    let mut template = pods::template(settings, &overrides, Component::ScanWorker, &instance, pod);
    if dependencies.certified {
        template = pods::with_annotation(template, ACCESS, Access::Strict.as_str());
    }
    let mut metadata = apply::meta(worker, name(worker), labels::labels(Component::ScanWorker, &instance));
    let mut annotations = upgrade_limit::annotations(&template, &requested(worker), worker.metadata.generation);
    let Dependencies { orchestrators, storage, certified, datasets, access, candidates, generations } = dependencies;
    let mut inputs = serde_json::json!([orchestrators, storage, datasets]);
    // Omit unset inputs, so that the digest matches the one that older operators computed.
    if let (true, Some(inputs)) = (*certified || !access.is_empty(), inputs.as_array_mut()) {
        inputs.push(serde_json::json!([certified, access]));
    }
    if let Some(inputs) = inputs.as_array_mut() {
        inputs.extend(candidates.iter().map(|candidate| serde_json::json!(candidate)));
    }
    upgrade_limit::add_dependencies(&mut annotations, &inputs, generations);
    annotate(&mut metadata, annotations);
    Deployment {
        metadata,
        spec: Some(DeploymentSpec {
            replicas: Some(spec.replicas),
            selector: LabelSelector {
                match_labels: Some(labels::selector(Component::ScanWorker, &instance)),
                ..LabelSelector::default()
            },
            // Replace 25% at a time. Unfinished jobs are reassigned to the other pods.
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: Some(RollingUpdateDeployment {
                    max_surge: Some(IntOrString::Int(0)),
                    max_unavailable: Some(IntOrString::String("25%".to_owned())),
                }),
            }),
            revision_history_limit: Some(2),
            // The rollout continues past this deadline, and the status reports why it is slow.
            progress_deadline_seconds: Some(600),
            template,
            ..DeploymentSpec::default()
        }),
        status: None,
    }
}
