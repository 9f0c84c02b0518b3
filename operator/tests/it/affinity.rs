//! Tests of pod placement with the real Kubernetes scheduler and Node objects without kubelets.

use std::{fs, process::Command};

use serde_json::{Value, json};
use testcluster::{ApiServer, Checkout, Kubectl};
use testkit::{Process, eventually};

use crate::process::{Operator, install_crds};

const ORCHESTRATOR: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 3, storage: {url: 's3://bucket/x'}}
";

fn start_scheduler(server: &ApiServer, dir: &std::path::Path) -> Process {
    let config = json!({
        "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
        "clientConnection": { "kubeconfig": server.kubeconfig() }, "leaderElection": { "leaderElect": false },
    });
    let file = dir.join("scheduler.yaml");
    fs::write(&file, config.to_string()).unwrap();
    let program = Checkout::find().unwrap().program("kube-scheduler").unwrap();
    Process::spawn(Command::new(program).arg("--config").arg(file).arg("--secure-port=0"))
}

fn make_node(kubectl: &Kubectl, name: &str, zone: &str, architecture: &str) {
    let labels = json!({
        "kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone, "kubernetes.io/arch": architecture,
    });
    let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name, "labels": labels } });
    kubectl.apply(&node.to_string()).unwrap();
    // Remove the not-ready taint that every new node gets.
    kubectl.patch("node", name, &json!({ "spec": { "taints": null } })).unwrap();
    let capacity = json!({ "cpu": "8", "memory": "16Gi", "pods": "100" });
    let status = json!({ "status": { "capacity": capacity, "allocatable": capacity } }).to_string();
    kubectl.run(&["patch", "node", name, "--subresource=status", "--type=merge", "--patch", &status]).unwrap();
}

/// Returns the pod that the StatefulSet controller would create, without its volume.
fn pod(set: &Value, ordinal: u32) -> Value {
    let mut pod = set["spec"]["template"].clone();
    (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
    pod["metadata"]["name"] = format!("main-orchestrator-{ordinal}").into();
    pod["spec"]["volumes"].as_array_mut().unwrap().push(json!({ "name": "data", "emptyDir": {} }));
    pod
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn members_spread_across_zones_on_matching_architectures() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let ours = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    for (name, zone) in [("a1", "a"), ("a2", "a"), ("a3", "a"), ("a4", "a"), ("b1", "b"), ("c1", "c")] {
        make_node(&kubectl, name, zone, ours);
    }
    make_node(&kubectl, "d1", "d", "s390x");
    let dir = tempfile::tempdir().unwrap();
    let _scheduler = start_scheduler(&server, dir.path());
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    let set = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "main-orchestrator").ok()?);
    let mut zones: Vec<char> = Vec::new();
    // A fourth pod would go to zone d if the image supported that node.
    for ordinal in 0..4 {
        let pod = pod(&set, ordinal);
        kubectl.apply(&pod.to_string()).unwrap();
        let name = pod["metadata"]["name"].as_str().unwrap();
        let node = eventually(&format!("{name} has a node"), || {
            kubectl.get("pod", name).ok()?["spec"]["nodeName"].as_str().map(str::to_owned)
        });
        zones.extend(node.chars().next());
    }
    assert!(!zones.contains(&'d'), "{zones:?}");
    zones[..3].sort_unstable();
    assert_eq!(zones[..3], ['a', 'b', 'c']);
    eventually("the status keeps the architecture", || {
        (kubectl.get("orchestrator", "main").ok()?["status"]["architecture"] == ours).then_some(())
    });
}
