//! Handles the containers that admission webhooks, such as those of Istio, Linkerd and Vault, inject into pods.
//!
//! An injected container may come first in its pod, and its restarts and failures say nothing about Dragnet's. The
//! operator never opts a pod out of injection, because the pod may need a mesh to reach its storage.

use crd::Kind;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use tracing::warn;

use super::{
    Context, Error,
    labels::{self, Component},
};

/// Pod annotations that make Istio and Linkerd inject their proxy as a native sidecar, which starts before the init
/// containers and stops after the last container. They do not enable injection.
pub(super) const NATIVE_SIDECAR_ANNOTATIONS: [&str; 3] = [
    "sidecar.istio.io/nativeSidecar",
    "config.alpha.linkerd.io/proxy-enable-native-sidecar",
    "config.beta.linkerd.io/proxy-enable-native-sidecar",
];
/// The words with which a message introduces the name of an injected container.
pub(super) const INJECTED_CONTAINER: &str = "injected container";
/// Pod annotation that selects the container for `kubectl exec` and `kubectl logs`. Default: the first one.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";
/// Time for which an injected init container may delay its pod before that is reported.
const INIT_GRACE: SignedDuration = SignedDuration::from_mins(1);

/// Returns whether the operator's template for `pod` has no container with this name.
pub(crate) fn is_injected(pod: &Pod, container: &str) -> bool {
    labels::component(pod.labels()).is_some_and(|component| !component.containers().contains(&container))
}

/// Returns the statuses of the operator's own containers in `pod`, including its init containers.
pub(crate) fn own_containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists = pod.status.iter().flat_map(|status| [&status.container_statuses, &status.init_container_statuses]);
    lists.flatten().flatten().filter(|container| !is_injected(pod, &container.name))
}

/// Returns the name of an injected regular container. Unlike a native sidecar, it starts after the init containers, and
/// keeps the pod running when the other containers have exited.
pub(crate) fn regular_sidecar(pod: &Pod) -> Option<&str> {
    let containers = &pod.spec.as_ref()?.containers;
    containers.iter().map(|container| container.name.as_str()).find(|name| is_injected(pod, name))
}

/// Returns the prefix of a message about a container. It is empty unless the container is injected.
pub(super) fn message_prefix(pod: &Pod, container: &str) -> String {
    if is_injected(pod, container) { format!("{INJECTED_CONTAINER} {container}: ") } else { String::new() }
}

/// Describes an injected init container that keeps the pod from starting, although it is running. Vault's does so while
/// it cannot log in, and a mesh's proxy while it cannot reach its control plane.
pub(super) fn blocked_start(pod: &Pod, now: Timestamp) -> Option<String> {
    let specs = pod.spec.as_ref()?.init_containers.as_ref()?;
    let statuses = pod.status.as_ref()?.init_container_statuses.as_ref()?;
    let is_blocking = |status: &&ContainerStatus| {
        let spec = specs.iter().find(|spec| spec.name == status.name);
        let is_native_sidecar = spec.is_some_and(|spec| spec.restart_policy.as_deref() == Some("Always"));
        let running = status.state.as_ref().and_then(|state| state.running.as_ref()?.started_at.as_ref());
        is_injected(pod, &status.name)
            && !(is_native_sidecar && status.started == Some(true))
            && running.is_some_and(|since| now.duration_since(since.0) >= INIT_GRACE)
    };
    let name = &statuses.iter().find(is_blocking)?.name;
    Some(format!("{INJECTED_CONTAINER} {name} has not finished initializing"))
}

/// Makes kubectl choose Dragnet's container in those pods of a resource whose first container is injected.
///
/// This annotates the pods and not their template, whose change would restart them.
pub(super) async fn set_default_containers(ctx: &Context, kind: Kind, namespace: &str, name: &str) {
    for component in Component::ALL.into_iter().filter(|component| component.kind() == kind) {
        for pod in ctx.children.pods.with_labels(namespace, &labels::selector(component, name)) {
            let Some(container) = missing_default_container(&pod) else { continue };
            let body = json!({ "metadata": { "annotations": { DEFAULT_CONTAINER: container } } });
            if let Err(error) = patch(ctx, &pod, &body).await {
                warn!(pod = pod.name_any(), error = error.message(), "failed to set the default container");
            }
        }
    }
}

/// Returns the container to make the default, or `None` if kubectl needs no hint or already has one.
fn missing_default_container(pod: &Pod) -> Option<&str> {
    let containers = &pod.spec.as_ref()?.containers;
    if pod.annotations().contains_key(DEFAULT_CONTAINER) || !is_injected(pod, &containers.first()?.name) {
        return None;
    }
    containers.iter().map(|container| container.name.as_str()).find(|name| !is_injected(pod, name))
}

/// Makes the kubelet stop the pod's remaining containers and mark it as failed. Unlike a deletion, this keeps its logs
/// and exit codes.
pub(crate) async fn fail_pod(ctx: &Context, pod: &Pod) -> Result<(), Error> {
    const SECONDS: i64 = 1;
    if pod.spec.as_ref().and_then(|spec| spec.active_deadline_seconds) == Some(SECONDS) {
        return Ok(());
    }
    patch(ctx, pod, &json!({ "spec": { "activeDeadlineSeconds": SECONDS } })).await
}

/// Applies a merge patch to `pod`, unless it is gone.
async fn patch(ctx: &Context, pod: &Pod, body: &Value) -> Result<(), Error> {
    let name = pod.name_any();
    let api: Api<Pod> = Api::namespaced(ctx.client.clone(), &pod.namespace().unwrap_or_default());
    ctx.metrics.request("patch");
    match api.patch(&name, &PatchParams::default(), &Patch::Merge(body)).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(Error::api(format!("patch Pod {name}"))(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(spec: &Value, status: &Value) -> Pod {
        let metadata = json!({ "name": "x-kv-0", "labels": labels::labels(Component::KvServer, "x") });
        serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap()
    }

    #[test]
    fn own_container_becomes_the_default_only_if_it_is_not_first() {
        let with =
            |names: [&str; 2]| server(&json!({ "containers": names.map(|name| json!({ "name": name })) }), &json!({}));
        assert_eq!(missing_default_container(&with(["kv-server", "istio-proxy"])), None);
        let mut pod = with(["linkerd-proxy", "kv-server"]);
        assert_eq!(missing_default_container(&pod), Some("kv-server"));
        pod.annotations_mut().insert(DEFAULT_CONTAINER.to_owned(), "linkerd-proxy".to_owned());
        assert_eq!(missing_default_container(&pod), None, "an existing choice is kept");
    }

    #[test]
    fn injected_containers_are_not_counted() {
        let status = json!({
            "containerStatuses": [{ "name": "linkerd-proxy", "restartCount": 5 }, { "name": "kv-server" }],
            "initContainerStatuses": [{ "name": "linkerd-init" }],
        });
        let pod = server(&json!({ "containers": [] }), &status);
        let names: Vec<_> = own_containers(&pod).map(|container| container.name.as_str()).collect();
        assert_eq!(names, ["kv-server"]);
    }

    #[test]
    fn init_container_that_keeps_running_is_reported() {
        for (restart_policy, started, now, is_reported) in [
            (None, true, "00:59", false),
            (None, true, "01:00", true),
            (Some("Always"), false, "01:00", true),
            (Some("Always"), true, "01:00", false),
        ] {
            let init = json!({ "name": "agent", "restartPolicy": restart_policy });
            let state = json!({ "running": { "startedAt": "2027-01-01T00:00:00Z" } });
            let status = json!({ "initContainerStatuses": [{ "name": "agent", "started": started, "state": state }] });
            let pod = server(&json!({ "containers": [], "initContainers": [init] }), &status);
            let problem = blocked_start(&pod, format!("2027-01-01T00:{now}Z").parse().unwrap());
            assert_eq!(problem.is_some(), is_reported, "{restart_policy:?} {started} {now}");
        }
    }
}
