//! Collects the state of a dataset's servers from their pods and their admin API.

use std::{collections::BTreeMap, sync::Arc};

use crd::BatchDataset;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt as _;

use super::{admin::AdminClient, names, objects, observed::Server};
use crate::runtime::{pods, sidecars::own_containers};

/// Collects the state of every expected server.
pub(crate) async fn observe_servers(
    dataset: &BatchDataset,
    name: &str,
    pods: &[Arc<Pod>],
    admin: &AdminClient,
) -> Vec<Server> {
    let shards = u16::try_from(dataset.spec.shards.max(1)).unwrap_or(1);
    let found: Vec<(u16, Option<&Arc<Pod>>)> = (0..objects::server_count(&dataset.spec))
        .map(|ordinal| (ordinal, pods.iter().find(|pod| pod.name_any() == names::pod(name, ordinal))))
        .collect();
    let addresses: Vec<String> =
        found.iter().map(|(_, pod)| pod.and_then(|pod| address(pod)).unwrap_or_default()).collect();
    let requested: Vec<String> = addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
    let mut responses: BTreeMap<_, _> = requested.iter().cloned().zip(admin.fetch_statuses(&requested).await).collect();
    let server = |((ordinal, pod), address): ((u16, Option<&Arc<Pod>>), &String)| Server {
        pod: names::pod(name, ordinal),
        uid: pod.and_then(|pod| pod.uid()),
        shard: ordinal % shards,
        ready: pod.is_some_and(|pod| pods::is_ready(pod)),
        terminating: pod.is_some_and(|pod| is_terminating(pod)),
        restarts: pod.map_or(0, |pod| restarts(pod)),
        node_reboots: pod.map_or(0, |pod| node_reboots(pod)),
        report: responses.remove(address).flatten(),
    };
    found.into_iter().zip(&addresses).map(server).collect()
}

/// Returns a pod's IP address. Unlike the pod's DNS name, the address works without a propagation delay.
pub(crate) fn address(pod: &Pod) -> Option<String> {
    let ip = pod.status.as_ref()?.pod_ip.as_ref()?;
    Some(if ip.contains(':') { format!("[{ip}]") } else { ip.clone() })
}

/// Returns whether the pod is being evicted, drained or replaced, or has terminated.
pub(crate) fn is_terminating(pod: &Pod) -> bool {
    let status = pod.status.as_ref();
    let has_ended =
        status.and_then(|status| status.phase.as_deref()).is_some_and(|it| ["Failed", "Succeeded"].contains(&it));
    let mut conditions = status.into_iter().flat_map(|status| status.conditions.iter().flatten());
    let is_disrupted = conditions.any(|it| it.type_ == "DisruptionTarget" && it.status == "True");
    pod.metadata.deletion_timestamp.is_some() || has_ended || is_disrupted
}

fn restarts(pod: &Pod) -> i32 {
    own_containers(pod).map(|container| container.restart_count).sum()
}

/// Counts the pod's containers whose last restart was probably caused by a node reboot. Kubernetes reports the
/// termination reason `Unknown` for such a restart.
fn node_reboots(pod: &Pod) -> i32 {
    let last = |container: &ContainerStatus| container.last_state.as_ref()?.terminated.as_ref()?.reason.clone();
    own_containers(pod).map(|container| i32::from(last(container).as_deref() == Some("Unknown"))).sum()
}
