//! Builds the desired Kubernetes objects of an Orchestrator.

use std::collections::BTreeMap;

use auth::identity::Role;
use crd::{Access, ObjectCredentials, Orchestrator};
use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec, StatefulSetUpdateStrategy,
        },
        core::v1::{
            Container, PersistentVolumeClaim, PersistentVolumeClaimSpec, PodSpec, PodTemplateSpec, Service,
            ServiceAccount, ServiceSpec, Volume, VolumeResourceRequirements,
        },
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use kube::ResourceExt as _;

use super::access::ACCESS;
use crate::{
    config::Settings,
    pki::{self, SecretEntry, Subject},
    runtime::{
        Error, affinity, apply,
        labels::{self, Component},
        metadata::{annotate, claims},
        orchestrators::GRPC_PORT,
        pods, proxy, service_ports, storage, storage_class,
        upgrade_limit::{self, GENERATION, REQUESTED, TEMPLATE},
    },
};

/// Port for metrics and health checks.
const HTTP_PORT: i32 = 7690;
/// Label on the PVCs that a recovery creates. Its value is the ID of the new cluster. The label distinguishes new PVCs
/// from those of the lost cluster.
pub(crate) const RECOVERY: &str = "dragnet.dev/recovery";
/// Termination grace period of a pod. It is long enough for a member to transfer leadership and exit.
const GRACE_SECONDS: i64 = 45;
/// Prefix of the environment variables for separate backup credentials.
const BACKUP_ENV_PREFIX: &str = "DRAGNET_BACKUP_STORAGE_";

/// The objects that accompany the StatefulSet. They can be applied at any time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SupportingObjects {
    pub(crate) account: ServiceAccount,
    pub(crate) peers: Service,
    pub(crate) clients: Service,
    pub(crate) budget: PodDisruptionBudget,
}

/// Returns the name shared by the StatefulSet and the client Service. Pod names start with this name.
pub(crate) fn set_name(orchestrator: &Orchestrator) -> String {
    format!("{}-orchestrator", orchestrator.name_any())
}

pub(crate) fn pod_name(orchestrator: &Orchestrator, ordinal: i32) -> String {
    format!("{}-{ordinal}", set_name(orchestrator))
}

/// Returns the ordinal of a pod in the StatefulSet `set`.
pub(crate) fn ordinal(set: &str, pod: &str) -> Option<i32> {
    pod.strip_prefix(set)?.strip_prefix('-')?.parse().ok()
}

pub(crate) fn supporting_objects(orchestrator: &Orchestrator) -> SupportingObjects {
    let instance = orchestrator.name_any();
    let labels = labels::labels(Component::Orchestrator, &instance);
    let selector = labels::selector(Component::Orchestrator, &instance);
    let meta = |name: String| apply::meta(orchestrator, name, labels.clone());
    let service = |name: String, headless: bool| Service {
        metadata: meta(name),
        spec: Some(ServiceSpec {
            cluster_ip: headless.then(|| "None".to_owned()),
            // Members must find each other before they can become ready.
            publish_not_ready_addresses: headless.then_some(true),
            ports: Some(vec![service_ports::opaque("grpc", GRPC_PORT), service_ports::opaque("http", HTTP_PORT)]),
            selector: Some(selector.clone()),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    };
    SupportingObjects {
        account: ServiceAccount {
            metadata: meta(set_name(orchestrator)),
            automount_service_account_token: Some(false),
            ..ServiceAccount::default()
        },
        peers: service(format!("{}-peers", set_name(orchestrator)), true),
        clients: service(set_name(orchestrator), false),
        budget: PodDisruptionBudget {
            metadata: meta(set_name(orchestrator)),
            spec: Some(PodDisruptionBudgetSpec {
                max_unavailable: Some(IntOrString::Int(1)),
                selector: Some(LabelSelector { match_labels: Some(selector.clone()), ..LabelSelector::default() }),
                // An unready pod may be needed for a quorum. Without one to protect, the budget would only block drains.
                unhealthy_pod_eviction_policy: (!has_quorum_to_protect(orchestrator)).then(|| "AlwaysAllow".to_owned()),
                ..PodDisruptionBudgetSpec::default()
            }),
            ..PodDisruptionBudget::default()
        },
    }
}

/// Returns whether the cluster exists and has several voters. The spec decides until a leader has reported them.
fn has_quorum_to_protect(orchestrator: &Orchestrator) -> bool {
    let Some(status) = orchestrator.status.as_ref().filter(|status| status.founded) else { return false };
    let voters = if status.voters == 0 { orchestrator.spec.replicas } else { status.voters };
    voters > 1
}

/// Returns the authentication mode in which members should start. It can differ from `spec.access` while a change is in
/// progress.
fn access(orchestrator: &Orchestrator) -> Access {
    let status = orchestrator.status.as_ref();
    status.and_then(|status| status.access.as_ref()).map(|access| access.members).unwrap_or_default()
}

/// Returns the members' certificate, and an admin certificate for commands run in their pods.
pub(crate) fn certificates(orchestrator: &Orchestrator) -> Result<[SecretEntry; 2], Error> {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let member = pki::program_identity(&namespace, &name, Role::Member, &name)?;
    let admin = pki::Identity { tenant: None, role: Role::Admin, ..member.clone() };
    let entry = |identity: pki::Identity| SecretEntry {
        key: format!("{name}.{}", identity.role),
        subject: Subject::Identity(identity),
    };
    Ok([entry(member), entry(admin)])
}

/// Mounts the member's certificate, and an admin certificate for `dragnet` commands that run in the pod.
///
/// Authentication is configured with flags, so that an image that does not support it fails to start. With environment
/// variables, such an image would silently accept every client.
fn mount_identity(container: &mut Container, orchestrator: &Orchestrator, access: Access) -> Volume {
    const DIR: &str = "/etc/dragnet/identity";
    let arguments = [format!("--access={access}"), format!("--identity={DIR}/{}", Role::Member)];
    container.args.get_or_insert_default().extend(arguments);
    let dir = format!("{DIR}/{}", Role::Admin);
    container.env.get_or_insert_default().push(pods::variable("DRAGNET_IDENTITY", &dir));
    container.volume_mounts.get_or_insert_default().push(pods::mount("identity", DIR));
    let name = orchestrator.name_any();
    let [member, admin] = [Role::Member, Role::Admin].map(|role| (format!("{name}.{role}"), role.as_str()));
    pki::volume("identity", &[(&member.0, member.1), (&admin.0, admin.1)])
}

/// Returns the members' pod template.
pub(crate) fn template(settings: &Settings, orchestrator: &Orchestrator) -> PodTemplateSpec {
    let spec = &orchestrator.spec;
    let seconds = |span: &crd::Span, default: u64| span.duration().map_or(default, |span| span.as_secs());
    let mut arguments = vec![
        "--dir=/data".to_owned(),
        format!("--listen={}:{GRPC_PORT}", settings.wildcard_address()),
        format!("--advertise=$(POD_NAME).{}-peers.$(POD_NAMESPACE).svc:{GRPC_PORT}", set_name(orchestrator)),
        format!("--http-listen={}:{HTTP_PORT}", settings.wildcard_address()),
        "--await-role".to_owned(),
        format!("--storage={}", spec.storage.url),
        format!("--snapshot-log-mib={}", spec.snapshots.log_mib),
        format!("--snapshot-interval-s={}", seconds(&spec.snapshots.interval, 600)),
        "--drain-s=20".to_owned(),
    ];
    if let Some(ttl) = &spec.session_ttl {
        arguments.push(format!("--session-ttl-ms={}", seconds(ttl, 10).saturating_mul(1000)));
    }
    if spec.external_autoscaler == Some(true) {
        arguments.push("--external-autoscaler".to_owned());
    }
    if let Some(timeout) = &spec.worker_start_timeout {
        arguments.push(format!("--worker-start-timeout={}s", seconds(timeout, 600)));
    }
    let mut container = pods::container(settings, spec.image.as_ref(), "orchestrator", &["/orchestrator"]);
    container.args = Some(arguments);
    let mut env = vec![
        pods::from_field("POD_NAME", "metadata.name"),
        pods::from_field("POD_NAMESPACE", "metadata.namespace"),
        // Members hold the tenants of a backup that was taken in another namespace.
        pods::from_field("DRAGNET_HOME_TENANT", "metadata.namespace"),
        pods::variable("DRAGNET_LOG_FORMAT", "json"),
        // Point the `dragnet` CLI in this pod at the local member. By default, it tries three local addresses.
        pods::variable("DRAGNET_CLUSTER", &format!("127.0.0.1:{GRPC_PORT}")),
    ];
    // This variable sets the default URL of manual backups only. The operator runs the scheduled backups.
    env.extend(spec.backup.as_ref().map(|backup| pods::variable("DRAGNET_BACKUP_DEFAULT_URL", &backup.url)));
    // Use an environment variable rather than a flag, because an older image would reject an unknown flag.
    let forget_after = spec.forget_after.as_ref().map(|after| seconds(after, 0).to_string());
    env.extend(forget_after.map(|after| pods::variable("DRAGNET_FORGET_AFTER_S", &after)));
    env.extend(web_url(orchestrator).map(|url| pods::variable("DRAGNET_WEB_URL", url)));
    env.extend(pods::tracing_env(settings));
    container.env = Some(env);
    let keyring = pki::keyring::mount(&mut container);
    let storage_volume = storage::configure(&mut container, &spec.storage.credentials(), "storage", "");
    let backup_volume = backup_credentials(orchestrator).and_then(|own| configure_backup_storage(&mut container, own));
    let proxy_volume = spec.proxy.as_ref().and_then(|it| proxy::configure(&mut container, it));
    container.ports = Some(vec![pods::port("grpc", GRPC_PORT), pods::port("http", HTTP_PORT)]);
    let defaults = [("cpu", "100m".to_owned()), ("memory", "512Mi".to_owned())];
    container.resources = Some(spec.resources.with_defaults(&defaults).requirements());
    // Reading a large log delays the first health response.
    container.startup_probe = Some(pods::probe("/healthz", 2, 150));
    container.liveness_probe = Some(pods::probe("/healthz", 10, 6));
    container.readiness_probe = Some(pods::probe("/readyz", 3, 2));
    container.volume_mounts.get_or_insert_default().push(pods::mount("data", "/data"));
    let metrics = pki::secure_metrics(settings, &mut container, orchestrator);
    let access = access(orchestrator);
    let identity = (access != Access::Open).then(|| mount_identity(&mut container, orchestrator, access));
    let pod = PodSpec {
        containers: vec![container],
        service_account_name: Some(set_name(orchestrator)),
        termination_grace_period_seconds: Some(GRACE_SECONDS),
        volumes: Some(
            [storage_volume, backup_volume, metrics, identity, Some(keyring), proxy_volume]
                .into_iter()
                .flatten()
                .collect(),
        ),
        ..PodSpec::default()
    };
    let restarted = orchestrator.status.as_ref().and_then(|status| status.restarted.as_ref());
    let mut overrides = pods::with_restart(&spec.pods, restarted);
    let restarted_at = orchestrator.status.as_ref().and_then(|status| status.restarted_at.clone());
    overrides.annotations.extend(restarted_at.map(|time| (pods::RESTARTED_AT.to_owned(), time)));
    let architecture = orchestrator.status.as_ref().and_then(|status| status.architecture.as_ref());
    let settings = &affinity::settings_for(settings, &spec.pods, architecture);
    let template = pods::template(settings, &overrides, Component::Orchestrator, &orchestrator.name_any(), pod);
    if access == Access::Open { template } else { pods::with_annotation(template, ACCESS, access.as_str()) }
}

fn web_url(orchestrator: &Orchestrator) -> Option<&str> {
    orchestrator.status.as_ref()?.web_url.as_deref()
}

/// Returns the backup credentials, if they are separate from those of the storage.
pub(super) fn backup_credentials(orchestrator: &Orchestrator) -> Option<&ObjectCredentials> {
    orchestrator.spec.backup.as_ref()?.credentials.as_ref()
}

/// Passes separate backup credentials to the container in environment variables. Sets at least one variable even if
/// `credentials` is empty, because members that find none use the main storage credentials.
fn configure_backup_storage(container: &mut Container, credentials: &ObjectCredentials) -> Option<Volume> {
    let volume = storage::configure(container, credentials, "backup-storage", BACKUP_ENV_PREFIX);
    if credentials.allow_http != Some(true) {
        let allow_http = pods::variable(&format!("{BACKUP_ENV_PREFIX}AWS_ALLOW_HTTP"), "false");
        container.env.get_or_insert_default().push(allow_http);
    }
    volume
}

/// Returns a digest of the user's settings that affect the pod template. It is stable across operator versions, so it
/// distinguishes a user's change from an operator upgrade.
pub(crate) fn requested(orchestrator: &Orchestrator) -> String {
    let spec = &orchestrator.spec;
    let inputs =
        serde_json::json!([spec.image, spec.storage, spec.resources, spec.snapshots, spec.session_ttl, spec.pods]);
    // Omit unset fields, so that the digest matches the one that older operators computed and no pods are replaced.
    let backup =
        spec.backup.as_ref().map(|backup| pods::canonical_json(&serde_json::json!([backup.url, backup.credentials])));
    let forget_after = spec.forget_after.as_ref().map(|after| serde_json::json!({ "forgetAfter": after }).to_string());
    let proxy = spec.proxy.as_ref().map(|it| pods::canonical_json(&serde_json::json!({ "proxy": it })));
    let start_timeout = spec.worker_start_timeout.as_ref().map(|timeout| format!("workerStartTimeout={timeout}"));
    let optional = [
        backup.as_deref(),
        forget_after.as_deref(),
        web_url(orchestrator),
        proxy.as_deref(),
        (spec.external_autoscaler == Some(true)).then_some("externalAutoscaler"),
        start_timeout.as_deref(),
    ];
    let optional = optional.map(Option::unwrap_or_default);
    pods::digest_of(&format!("{}{}", pods::canonical_json(&inputs), optional.concat()))
}

/// Returns the StatefulSet. New PVCs are labelled with `recovery`, if set.
pub(crate) fn stateful_set(
    settings: &Settings,
    orchestrator: &Orchestrator,
    replicas: i32,
    recovery: Option<&str>,
) -> StatefulSet {
    let (instance, spec) = (orchestrator.name_any(), &orchestrator.spec);
    let template = template(settings, orchestrator);
    let digest = pods::digest(&template);
    let labels = labels::labels(Component::Orchestrator, &instance);
    let mut metadata = apply::meta(orchestrator, set_name(orchestrator), labels.clone());
    let mut annotations = BTreeMap::from([
        (TEMPLATE.to_owned(), digest.clone()),
        (REQUESTED.to_owned(), requested(orchestrator)),
        (GENERATION.to_owned(), orchestrator.metadata.generation.unwrap_or(0).to_string()),
    ]);
    annotations.extend(upgrade_limit::restart_annotation(&template));
    annotate(&mut metadata, annotations);
    let mut claim_labels = labels;
    if let Some(recovery) = recovery {
        claim_labels.insert(RECOVERY.to_owned(), recovery.to_owned());
    }
    let claim = PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some("data".to_owned()),
            labels: Some(claim_labels),
            annotations: Some(storage_class::template_annotations(&spec.volume)),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements {
                requests: Some([("storage".to_owned(), spec.volume.size.clone())].into()),
                limits: None,
            }),
            storage_class_name: spec.volume.storage_class_name.clone(),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    };
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(replicas),
            service_name: Some(format!("{}-peers", set_name(orchestrator))),
            // Start all pods at once. Raft elects the leader, so pod order does not matter.
            pod_management_policy: Some("Parallel".to_owned()),
            // The operator replaces pods itself, in an order that keeps a quorum.
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            selector: LabelSelector {
                match_labels: Some(labels::selector(Component::Orchestrator, &instance)),
                ..LabelSelector::default()
            },
            template: pods::with_annotation(template, TEMPLATE, &digest),
            volume_claim_templates: Some(vec![claims::template(orchestrator, claim)]),
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: Some(spec.volume.policy.when_deleted.as_str().to_owned()),
                when_scaled: Some(spec.volume.policy.when_scaled.as_str().to_owned()),
            }),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}
