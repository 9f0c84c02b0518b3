//! Detects worker pods that have too little memory.

use std::sync::Arc;

use crd::ScanWorkerSpec;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use crate::runtime::sidecars::own_containers;

/// Time for which a container that ran out of memory is reported.
const KILL_WINDOW: SignedDuration = SignedDuration::from_hours(1);
const MIB: u128 = 1 << 20;

/// A lack of memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    /// Whether a container was killed. Otherwise, the limit is only too low for a large scan.
    pub(crate) was_killed: bool,
    pub(crate) message: String,
}

/// Returns the pool's lack of memory, if any.
pub(crate) fn shortage(spec: &ScanWorkerSpec, pods: &[Arc<Pod>], now: Timestamp) -> Option<Shortage> {
    let pods = || pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    if let Some(pod) = pods().find(|pod| was_killed(pod, now)) {
        let message = format!(
            "pod {} ran out of memory; raise spec.resources.limits.memory and requests.memory, or lower spec.cores",
            pod.name_any()
        );
        return Some(Shortage { was_killed: true, message });
    }
    // A LimitRange may give the pods a limit that the spec does not have.
    let specified = spec.resources.limits.get("memory").and_then(crd::bytes_of);
    let limit = specified.or_else(|| pods().find_map(|pod| limit_of(pod)))?;
    let required = spec.required_memory();
    (limit < required).then(|| Shortage {
        was_killed: false,
        message: format!(
            "the memory limit of {}Mi is below the {}Mi that spec.cores times spec.scannerMemory plus 512Mi needs, so \
             a large scan can kill the pod; raise spec.resources.limits.memory, or lower spec.cores or \
             spec.scannerMemory",
            limit / MIB,
            required.div_ceil(MIB)
        ),
    })
}

fn was_killed(pod: &Pod, now: Timestamp) -> bool {
    let states = own_containers(pod).flat_map(|container| container.state.iter().chain(&container.last_state));
    states.filter_map(|state| state.terminated.as_ref()).any(|ended| {
        ended.reason.as_deref() == Some("OOMKilled")
            && ended.finished_at.as_ref().is_some_and(|time| now.duration_since(time.0) < KILL_WINDOW)
    })
}

fn limit_of(pod: &Pod) -> Option<u128> {
    let container = pod.spec.as_ref()?.containers.iter().find(|container| container.name == "scan-worker")?;
    crd::bytes_of(container.resources.as_ref()?.limits.as_ref()?.get("memory")?)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(spec: Value, mut pod: Value, time: &str) -> Option<Shortage> {
        pod["metadata"] = json!({ "name": "y-0" });
        let pods = [Arc::new(serde_json::from_value(pod).unwrap())];
        shortage(&serde_json::from_value(spec).unwrap(), &pods, format!("2027-01-01T{time}:00Z").parse().unwrap())
    }

    #[test]
    fn limit_must_hold_all_scanners() {
        let limits = |size: &str| json!({ "limits": { "memory": size } });
        let with_limit = |size: &str| check(json!({ "cores": 1, "resources": limits(size) }), json!({}), "00:00");
        assert_eq!(with_limit("2560Mi"), None);
        let low = with_limit("1Gi").unwrap();
        assert!(
            !low.was_killed && low.message.starts_with("the memory limit of 1024Mi is below the 2560Mi "),
            "{low:?}"
        );
        assert_eq!(check(json!({ "cores": 1 }), json!({}), "00:00"), None, "there is no limit");
        let limited = json!({ "spec": { "containers": [{ "name": "scan-worker", "resources": limits("1Gi") }] } });
        assert_eq!(check(json!({ "cores": 1 }), limited, "00:00"), Some(low), "a LimitRange added one");
    }

    #[test]
    fn killed_container_is_reported_for_an_hour() {
        let at = |reason: &str, time: &str| {
            let ended = json!({ "exitCode": 137, "reason": reason, "finishedAt": "2027-01-01T00:00:00Z" });
            let container = json!({ "name": "scan-worker", "lastState": { "terminated": ended } });
            check(json!({}), json!({ "status": { "containerStatuses": [container] } }), time)
        };
        let killed = at("OOMKilled", "00:59").unwrap();
        assert!(killed.was_killed && killed.message.starts_with("pod y-0 ran out of memory; "), "{killed:?}");
        assert_eq!([at("OOMKilled", "01:00"), at("Error", "00:01")], [None, None]);
    }
}
