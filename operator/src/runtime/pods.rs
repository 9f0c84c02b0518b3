//! Builds the parts that all pods share: the security context, a temporary volume and user overrides. Also diagnoses
//! pods that fail to start.

use std::collections::{BTreeMap, BTreeSet};

use crd::PodOverrides;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{
            Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, LocalObjectReference,
            ObjectFieldSelector, PodSpec, PodTemplateSpec, Probe, Volume, VolumeMount,
        },
    },
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use kube::{Resource, ResourceExt as _};

use super::{
    affinity,
    labels::{self, Component},
    security_context, sidecars,
};
use crate::config::Settings;

/// Annotation that lists disposable local volumes. Other local volumes prevent Cluster Autoscaler from removing the
/// node.
const SAFE_TO_EVICT_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// Returns a container for [`template`], which adds its security context. `image` defaults to the operator's setting.
pub fn container(settings: &Settings, image: Option<&String>, name: &str, command: &[&str]) -> Container {
    Container {
        name: name.to_owned(),
        image: Some(image.unwrap_or(&settings.image).clone()),
        image_pull_policy: settings.image_pull_policy.clone(),
        command: Some(command.iter().map(|word| (*word).to_owned()).collect()),
        // Lets conditions report why a container exited.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![mount("tmp", "/tmp")]),
        ..Container::default()
    }
}

/// Returns the pod template for `spec`, with the resource's overrides applied.
pub fn template(
    settings: &Settings,
    overrides: &PodOverrides,
    component: Component,
    instance: &str,
    spec: PodSpec,
) -> PodTemplateSpec {
    let mut labels = overrides.labels.clone();
    labels.extend(labels::labels(component, instance));
    let mut annotations = overrides.annotations.clone();
    if component == Component::DatasetBuild {
        for key in sidecars::NATIVE_SIDECAR_ANNOTATIONS {
            annotations.entry(key.to_owned()).or_insert_with(|| "true".to_owned());
        }
    } else {
        annotations.entry(SAFE_TO_EVICT_VOLUMES.to_owned()).or_insert_with(|| "tmp".to_owned());
    }
    let runs_our_image = spec.containers.iter().all(|container| container.image.as_ref() == Some(&settings.image));
    let architectures = if runs_our_image { &settings.architectures[..] } else { &[] };
    let secrets = settings.image_pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
    let secrets = overrides.image_pull_secrets.iter().map(LocalObjectReference::from).chain(secrets);
    // The API server rejects duplicate entries.
    let mut named = BTreeSet::new();
    let secrets: Vec<_> = secrets.filter(|secret| named.insert(secret.name.clone())).collect();
    let mut volumes =
        vec![Volume { name: "tmp".to_owned(), empty_dir: Some(EmptyDirVolumeSource::default()), ..Volume::default() }];
    volumes.extend(spec.volumes.into_iter().flatten());
    extend_unique(&mut volumes, &overrides.volumes, |volume| &volume.name);
    let with_overrides = |mut container: Container| {
        container.security_context = Some(security_context::for_container(overrides));
        extend_unique(container.env.get_or_insert_default(), &overrides.env, |variable| &variable.name);
        extend_unique(container.volume_mounts.get_or_insert_default(), &overrides.volume_mounts, |mount| {
            &mount.mount_path
        });
        container
    };
    let spec = PodSpec {
        affinity: affinity::affinity(overrides, architectures, component, instance),
        automount_service_account_token: Some(false),
        // Service links would add variables for every Service in the namespace to every pod.
        enable_service_links: Some(false),
        image_pull_secrets: (!secrets.is_empty()).then_some(secrets),
        node_selector: (!overrides.node_selector.is_empty()).then(|| overrides.node_selector.clone()),
        priority_class_name: overrides.priority_class_name.clone(),
        runtime_class_name: overrides.runtime_class_name.clone(),
        security_context: Some(security_context::for_pod(settings, overrides)),
        tolerations: (!overrides.tolerations.is_empty()).then(|| overrides.tolerations.clone()),
        service_account_name: overrides.service_account_name.clone().or(spec.service_account_name),
        topology_spread_constraints: Some(affinity::spread(overrides, component, instance)),
        volumes: Some(volumes),
        containers: spec.containers.into_iter().map(with_overrides).collect(),
        init_containers: spec.init_containers.map(|containers| containers.into_iter().map(with_overrides).collect()),
        ..spec
    };
    let annotations = (!annotations.is_empty()).then_some(annotations);
    let metadata = ObjectMeta { labels: Some(labels), annotations, ..ObjectMeta::default() };
    PodTemplateSpec { metadata: Some(metadata), spec: Some(spec) }
}

/// Annotation that triggers a rolling restart of a resource's pods whenever its value changes.
pub(crate) const RESTART: &str = "dragnet.dev/restart";

/// Annotation that `kubectl rollout restart` sets on a pod template. The operator never writes it.
pub(crate) const KUBECTL_RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// The operator's copy of [`KUBECTL_RESTARTED_AT`] on the orchestrators' pod template. Unlike the original, it is part
/// of the template's digest.
pub(crate) const RESTARTED_AT: &str = "dragnet.dev/restarted-at";

/// Returns an annotation of a StatefulSet's pod template.
pub(crate) fn template_annotation(set: &StatefulSet, key: &str) -> Option<String> {
    set.spec.as_ref()?.template.metadata.as_ref()?.annotations.as_ref()?.get(key).cloned()
}

/// Returns the value of the restart annotation. Falls back to `before`, the value recorded in the status, so that
/// removing the annotation does not restart the pods again.
pub(crate) fn restart_value<K: Resource>(object: &K, before: Option<&String>) -> Option<String> {
    object.annotations().get(RESTART).or(before).cloned()
}

/// Returns a copy of `overrides` with the restart annotation set to `word`, if given. Changing the annotation replaces
/// the pods.
pub(crate) fn with_restart(overrides: &PodOverrides, word: Option<&String>) -> PodOverrides {
    let mut overrides = overrides.clone();
    overrides.annotations.extend(word.map(|word| (RESTART.to_owned(), word.clone())));
    overrides
}

/// Appends the user's items, skipping those whose key already exists. The API server rejects duplicate keys.
fn extend_unique<T: Clone>(ours: &mut Vec<T>, theirs: &[T], key: impl Fn(&T) -> &String) {
    for item in theirs {
        if ours.iter().all(|other| key(other) != key(item)) {
            ours.push(item.clone());
        }
    }
}

/// Returns the environment variables that configure tracing, if it is enabled.
pub fn tracing_env(settings: &Settings) -> impl Iterator<Item = EnvVar> {
    let endpoint = settings.tracing_endpoint.iter().map(|endpoint| variable("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint));
    let protocol = settings.tracing_protocol.iter().map(|protocol| variable("OTEL_EXPORTER_OTLP_PROTOCOL", protocol));
    endpoint.chain(protocol)
}

pub fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value.to_owned()), value_from: None }
}

/// Returns a variable from the downward API, such as `metadata.name`.
pub fn from_field(name: &str, path: &str) -> EnvVar {
    let field_ref = ObjectFieldSelector { field_path: path.to_owned(), ..ObjectFieldSelector::default() };
    let source = EnvVarSource { field_ref: Some(field_ref), ..EnvVarSource::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

pub fn mount(name: &str, path: &str) -> VolumeMount {
    VolumeMount { name: name.to_owned(), mount_path: path.to_owned(), ..VolumeMount::default() }
}

pub fn port(name: &str, port: i32) -> ContainerPort {
    ContainerPort { name: Some(name.to_owned()), container_port: port, ..ContainerPort::default() }
}

/// Returns a probe that requests `path` on the `http` port every `period` seconds.
pub fn probe(path: &str, period: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("http".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period),
        timeout_seconds: Some(5),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

/// Hint for users who have corrected their storage keys and still see errors. The kubelet refreshes Secret files about
/// once a minute.
pub const KEY_REFRESH_HINT: &str = "new keys in that Secret reach pods within two minutes";

/// Maps a pod's error message to the `reason` of a status condition. The message may include the hint from [`remedy`].
pub fn problem_reason(problem: &str) -> &'static str {
    let lower = problem.to_lowercase();
    // Matches `secret "keys" not found` and `couldn't find key AWS_ACCESS_KEY_ID in Secret team/keys`.
    let is_missing = lower.contains("secret \"") && lower.contains("not found");
    if is_missing || (lower.contains("couldn't find key") && lower.contains("in secret ")) {
        crd::reason::SECRET_MISSING
    } else {
        crd::reason::PODS_NOT_STARTING
    }
}

/// The error that Linux reports for an executable built for another architecture.
const EXEC_FORMAT_ERROR: &str = "exec format error";

/// Suggests which spec field to check when a pod fails to start.
///
/// `secrets` holds (field path, Secret name) pairs, used to trace a missing Secret to its field. The fallback is
/// `spec.storage.credentialsSecret`.
pub fn remedy(problem: &str, storage_class: Option<&str>, secrets: &[(&str, &str)]) -> String {
    let lower = problem.to_lowercase();
    if problem.contains(sidecars::INJECTED_CONTAINER) {
        return "; see that container's log, and configure its injector with spec.pods.annotations".to_owned();
    }
    if security_context::is_cause_of(problem) {
        return "; correct spec.pods.securityContext or spec.pods.containerSecurityContext".to_owned();
    }
    if problem.starts_with(NOT_CREATED) {
        return "; check the ResourceQuotas and admission policies of the namespace, and spec.pods.priorityClassName"
            .to_owned();
    }
    if problem_reason(problem) == crd::reason::SECRET_MISSING {
        let is_named = |secret: &str| {
            let path = format!("/{secret}");
            problem.contains(&format!("\"{secret}\"")) || problem.split_whitespace().any(|word| word.ends_with(&path))
        };
        let named = secrets.iter().find(|(_field, secret)| is_named(secret));
        let field = named.map_or("spec.storage.credentialsSecret", |(field, _secret)| *field);
        return format!(
            "; create that Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or correct {field}"
        );
    }
    if problem.contains(EXEC_FORMAT_ERROR) {
        return "; its image does not support the node's architecture: correct spec.image, or set kubernetes.io/arch in \
             spec.pods.nodeSelector"
            .to_owned();
    }
    if lower.contains("image") {
        return "; correct spec.image, or add a pull Secret to spec.pods.imagePullSecrets".to_owned();
    }
    if lower.contains("persistentvolumeclaim") {
        let class =
            storage_class.map_or("the default storage class".to_owned(), |class| format!("storage class {class}"));
        return format!(
            "; {class} (spec.volume.storageClassName) has not provisioned a volume: check that the class exists and \
             that its provisioner is running"
        );
    }
    // The scheduler reports a node-local volume as "volume node affinity conflict" or "didn't match PersistentVolume's
    // node affinity".
    if lower.contains("volume node affinity") || lower.contains("persistentvolume's node affinity") {
        let pod = problem.strip_prefix("pod ").and_then(|rest| rest.split(':').next()).unwrap_or_default();
        return format!(
            "; its volume is on a node that is full, down or gone. Free up capacity there, or bring the node back. \
             If it is permanently gone, delete the PVC data-{pod} and the pod {pod}, which then starts with an empty \
             volume"
        );
    }
    if lower.contains("not scheduled") {
        return "; free up capacity, or change spec.resources, spec.pods.affinity or spec.pods.tolerations".to_owned();
    }
    "; see the pod's log and Events".to_owned()
}

/// Maximum length of the output of a container that a message quotes.
const MAX_OUTPUT_CHARS: usize = 600;

/// Grace period for a pod to be created, scheduled and given a volume.
const STARTUP_GRACE: SignedDuration = SignedDuration::from_secs(15);

/// Prefix of the scheduler's message for a pod.
const NOT_SCHEDULED: &str = "not scheduled: ";

/// Returns whether a pod's problem is a lack of nodes, which a drain causes and a node autoscaler ends.
pub(crate) fn awaits_node(problem: &str) -> bool {
    problem.contains(NOT_SCHEDULED) && !problem.to_lowercase().contains("persistentvolumeclaim")
}

/// Finds a pod that fails to start, and returns the reason that Kubernetes reports. Ignores terminating pods, and
/// prefers a problem that waiting does not solve.
pub fn startup_problem<'a>(pods: impl Iterator<Item = &'a k8s_openapi::api::core::v1::Pod>) -> Option<String> {
    let problems = pods.filter(|pod| pod.metadata.deletion_timestamp.is_none()).filter_map(|pod| {
        let name = pod.metadata.name.as_deref().unwrap_or_default();
        let status = pod.status.as_ref()?;
        let containers =
            status.container_statuses.iter().flatten().chain(status.init_container_statuses.iter().flatten());
        let waiting = containers.into_iter().find_map(|container| {
            let waiting = container.state.as_ref()?.waiting.as_ref()?;
            let reason = waiting.reason.as_deref()?;
            let starting = ["ContainerCreating", "PodInitializing"].contains(&reason);
            let ended = container.last_state.as_ref().and_then(|state| state.terminated.as_ref()?.message.as_deref());
            let last_line = ended.and_then(last_line).map(|line| format!("; its last output: {line}"));
            let cause = waiting.message.as_deref().unwrap_or("no details");
            let origin = sidecars::message_prefix(pod, &container.name);
            (!starting).then(|| format!("{origin}{reason}: {cause}{}", last_line.unwrap_or_default()))
        });
        let waiting = waiting.or_else(|| sidecars::blocked_start(pod, Timestamp::now()));
        let created = pod.metadata.creation_timestamp.as_ref().map(|time| time.0);
        if created.is_some_and(|created| Timestamp::now().duration_since(created) < STARTUP_GRACE) {
            return waiting.map(|cause| format!("pod {name}: {cause}"));
        }
        let unschedulable = status.conditions.iter().flatten().find_map(|condition| {
            let stuck = condition.type_ == "PodScheduled" && condition.status == "False";
            stuck.then(|| format!("{NOT_SCHEDULED}{}", condition.message.as_deref().unwrap_or("no details")))
        });
        waiting.or(unschedulable).map(|cause| format!("pod {name}: {cause}"))
    });
    problems.min_by_key(|problem| awaits_node(problem))
}

/// Returns the last line of a failed container's output, where programs print the error that ended them.
fn last_line(output: &str) -> Option<String> {
    let line = output.lines().map(str::trim).rfind(|line| !line.is_empty())?;
    Some(line.chars().filter(|char| !char.is_control()).take(MAX_OUTPUT_CHARS).collect())
}

/// Prefix of the message for pods that the API server refuses to create.
pub(crate) const NOT_CREATED: &str = "cannot create pods: ";

/// Returns the API server's error message if a Deployment's pods cannot be created.
pub fn creation_error(deployment: &Deployment) -> Option<String> {
    let conditions = deployment.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut failures = conditions.filter(|condition| condition.type_ == "ReplicaFailure" && condition.status == "True");
    failures.next().map(|condition| format!("{NOT_CREATED}{}", condition.message.as_deref().unwrap_or("no details")))
}

/// Tracks how long an expected pod has been missing. Used to detect pod creation failures, which StatefulSets and Jobs
/// report only in Events.
#[derive(Clone, Debug, Default)]
pub(crate) struct MissingPod(Option<(String, Timestamp)>);

impl MissingPod {
    /// Returns a message if `pod` has been missing for longer than the grace period. Pass `None` if no pod is missing.
    pub(crate) fn startup_problem(&mut self, pod: Option<String>, now: Timestamp) -> Option<String> {
        let before = self.0.take();
        let pod = pod?;
        let since = before.filter(|(missing, _)| *missing == pod).map_or(now, |(_, since)| since);
        let text = format!("{NOT_CREATED}{pod} is missing; see the Events of the namespace");
        self.0 = Some((pod, since));
        (now.duration_since(since) >= STARTUP_GRACE).then_some(text)
    }
}

/// Returns whether the pod is ready and not terminating.
pub fn is_ready(pod: &k8s_openapi::api::core::v1::Pod) -> bool {
    let ready = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut ready = ready.filter(|condition| condition.type_ == "Ready");
    pod.metadata.deletion_timestamp.is_none() && ready.any(|condition| condition.status == "True")
}

/// Returns a digest of a pod template. It changes exactly when the pods must be replaced.
pub fn digest(template: &PodTemplateSpec) -> String {
    digest_of(&serde_json::to_string(template).unwrap_or_default())
}

/// Formats JSON with sorted keys, for use in a digest that must be the same in every release.
pub fn canonical_json(value: &serde_json::Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    value.to_string()
}

/// Returns a short digest of `text`.
pub fn digest_of(text: &str) -> String {
    use sha2::{Digest as _, Sha256};
    Sha256::digest(text.as_bytes()).iter().take(5).map(|byte| format!("{byte:02x}")).collect()
}

/// Adds an annotation to a pod template.
pub fn with_annotation(mut template: PodTemplateSpec, key: &str, value: &str) -> PodTemplateSpec {
    let metadata = template.metadata.get_or_insert_default();
    metadata.annotations.get_or_insert_with(BTreeMap::new).insert(key.to_owned(), value.to_owned());
    template
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_pull_secrets_are_deduplicated() {
        let secrets = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let settings = Settings { image_pull_secrets: secrets(&["registry", "mirror"]), ..Settings::default() };
        let names = serde_json::json!([{ "name": "own" }, { "name": "registry" }, { "name": "own" }]);
        let overrides = serde_json::from_value(serde_json::json!({ "imagePullSecrets": names })).unwrap();
        let template = template(&settings, &overrides, Component::ScanWorker, "x", PodSpec::default());
        let named = template.spec.unwrap().image_pull_secrets.unwrap();
        assert_eq!(named.iter().map(|secret| &secret.name).collect::<Vec<_>>(), ["own", "registry", "mirror"]);
    }

    #[test]
    fn runtime_class_is_applied() {
        let overrides = serde_json::from_value(serde_json::json!({ "runtimeClassName": "gvisor" })).unwrap();
        let spec = |overrides| {
            template(&Settings::default(), overrides, Component::ScanWorker, "pool", PodSpec::default()).spec.unwrap()
        };
        assert_eq!(spec(&overrides).runtime_class_name.as_deref(), Some("gvisor"));
        assert_eq!(spec(&PodOverrides::default()).runtime_class_name, None);
    }

    #[test]
    fn missing_image_is_not_a_missing_secret() {
        let problem = "pod x: ErrImagePull: failed to resolve reference \"nobody/made-it\": not found";
        let diagnosis = format!("{problem}{}", remedy(problem, None, &[]));
        assert_eq!(problem_reason(&diagnosis), crd::reason::PODS_NOT_STARTING, "{diagnosis}");
    }

    #[test]
    fn remedy_names_the_field_to_fix() {
        let diagnosis = |problem: &str| {
            (
                problem_reason(problem),
                remedy(problem, Some("fast"), &[("spec.backup.credentials.credentialsSecret", "others")]),
            )
        };
        let (reason, remedy) = diagnosis("pod x: CreateContainerConfigError: secret \"keys\" not found");
        assert!(reason == crd::reason::SECRET_MISSING && remedy.contains("spec.storage.credentialsSecret"), "{remedy}");
        let (_, remedy) = diagnosis("pod x: CreateContainerConfigError: secret \"others\" not found");
        assert!(remedy.contains("correct spec.backup.credentials.credentialsSecret"), "{remedy}");
        let (_, remedy) =
            diagnosis("pod x: CreateContainerConfigError: couldn't find key AWS_ACCESS_KEY_ID in Secret n/others");
        assert!(remedy.contains("correct spec.backup.credentials.credentialsSecret"), "{remedy}");
        let (reason, remedy) = diagnosis("pod x: ErrImagePull: failed to pull image \"nobody/made-it\"");
        assert!(reason == crd::reason::PODS_NOT_STARTING && remedy.contains("spec.image"), "{remedy}");
        let (_, remedy) = diagnosis("pod x: not scheduled: pod has unbound immediate PersistentVolumeClaims");
        assert!(remedy.contains("storage class fast (spec.volume.storageClassName)"), "{remedy}");
        let deleted = "pod x-0: not scheduled: 0/2 nodes are available: 2 node(s)";
        for text in ["had volume node affinity conflict", "didn't match PersistentVolume's node affinity"] {
            let (_, remedy) = diagnosis(&format!("{deleted} {text}."));
            assert!(remedy.contains("delete the PVC data-x-0 and the pod x-0"), "{remedy}");
        }
        let (_, remedy) = diagnosis(&format!("{deleted} didn't match Pod's node affinity/selector."));
        assert!(remedy.contains("spec.pods.affinity"), "{remedy}");
        let (_, remedy) = diagnosis("pod x: not scheduled: 0/3 nodes are available: 3 Insufficient cpu.");
        assert!(remedy.contains("spec.resources"), "{remedy}");
    }

    /// Returns the problem of a pod whose container keeps failing with this output.
    fn crash_problem(output: &str) -> String {
        let ended = serde_json::json!({ "exitCode": 1, "message": output });
        let waiting = serde_json::json!({ "reason": "CrashLoopBackOff", "message": "back-off 10s restarting it" });
        let container = serde_json::json!({
            "name": "x", "image": "x", "imageID": "", "ready": false, "restartCount": 1,
            "state": { "waiting": waiting }, "lastState": { "terminated": ended },
        });
        let pod = serde_json::json!({ "metadata": { "name": "x-0" }, "status": { "containerStatuses": [container] } });
        startup_problem([serde_json::from_value(pod).unwrap()].iter()).unwrap()
    }

    #[test]
    fn wrong_architecture_is_diagnosed() {
        let problem = crash_problem("exec /dragnet: exec format error\n");
        assert!(problem.ends_with("restarting it; its last output: exec /dragnet: exec format error"), "{problem}");
        assert!(remedy(&problem, None, &[]).contains("kubernetes.io/arch"));
    }

    #[test]
    fn crashing_pod_is_reported_with_its_error() {
        let problem = crash_problem("starting\nerror: failed to apply the seccomp filter\n\n");
        assert!(problem.ends_with("it; its last output: error: failed to apply the seccomp filter"), "{problem}");
        assert!(remedy(&problem, None, &[]).contains("spec.pods.securityContext"));
        assert!(crash_problem("").ends_with("restarting it"));
        assert_eq!(crash_problem(&"é".repeat(2000)).matches('é').count(), MAX_OUTPUT_CHARS);
    }

    #[test]
    fn pod_creation_error_quotes_the_api_server() {
        let with = |status: &str| -> Deployment {
            let message = "pods \"y-1\" is forbidden: no PriorityClass with name urgent was found";
            let condition = serde_json::json!({ "type": "ReplicaFailure", "status": status, "message": message });
            serde_json::from_value(serde_json::json!({ "status": { "conditions": [condition] } })).unwrap()
        };
        assert_eq!(creation_error(&with("False")), None);
        let problem = creation_error(&with("True")).unwrap();
        assert!(problem.contains("no PriorityClass with name urgent"), "{problem}");
        assert!(remedy(&problem, None, &[]).contains("spec.pods.priorityClassName"));
        assert_eq!(problem_reason(&problem), crd::reason::PODS_NOT_STARTING);
    }

    #[test]
    fn missing_pod_is_reported_after_the_grace_period() {
        let (mut missing, at) = (MissingPod::default(), |second| Timestamp::from_second(second).unwrap());
        let pod = |ordinal: i32| Some(format!("x-{ordinal}"));
        assert_eq!(missing.startup_problem(pod(2), at(0)), None);
        assert_eq!(missing.startup_problem(pod(1), at(14)), None, "a different missing pod restarts the timer");
        assert_eq!(missing.startup_problem(pod(1), at(28)), None);
        let problem = missing.startup_problem(pod(1), at(29)).unwrap();
        assert!(problem.contains("x-1 is missing"), "{problem}");
        assert!(remedy(&problem, None, &[]).contains("ResourceQuotas"), "{problem}");
        assert_eq!(missing.startup_problem(None, at(30)), None);
        assert_eq!(missing.startup_problem(pod(1), at(31)), None);
    }
}
