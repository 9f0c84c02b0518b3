//! Tests of the scale subresource of Orchestrators and BatchDatasets, against a real API server.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::process::{Operator, install_crds};

const RESOURCES: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 1, storage: {url: 's3://bucket/x'}}
---
apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {name: main, namespace: default}
spec: {versions: {url: 's3://facts/known'}, shards: 3, replicas: 1}
";

/// Creates the pods of a StatefulSet once it has `count` replicas, as its controller would.
fn create_pods(kubectl: &Kubectl, set: &str, count: u32) {
    let found = eventually(&format!("{set} has {count} replicas"), || {
        kubectl.try_get("statefulset", set).ok()?.filter(|found| found["spec"]["replicas"] == count)
    });
    let pod = |ordinal: u32| {
        let mut pod = found["spec"]["template"].clone();
        pod["apiVersion"] = "v1".into();
        pod["kind"] = "Pod".into();
        pod["metadata"]["name"] = format!("{set}-{ordinal}").into();
        pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"] = ordinal.to_string().into();
        pod["spec"]["volumes"].as_array_mut().unwrap().push(json!({ "name": "data", "emptyDir": {} }));
        pod.to_string()
    };
    kubectl.apply(&(0..count).map(pod).collect::<Vec<_>>().join("\n")).unwrap();
}

/// Waits until the scale subresource counts `replicas`, and returns the names of the pods that its selector matches.
fn selected_pods(kubectl: &Kubectl, plural: &str, replicas: u32) -> Vec<String> {
    let path = format!("/apis/dragnet.dev/v1alpha1/namespaces/default/{plural}/main/scale");
    let scale = eventually(&format!("{path} counts {replicas} replicas"), || {
        let scale: Value = serde_json::from_str(&kubectl.run(&["get", "--raw", &path]).unwrap()).unwrap();
        (scale["status"]["replicas"] == replicas).then_some(scale)
    });
    assert_eq!(scale["spec"]["replicas"], replicas);
    let pods = kubectl.list("pods", Some(scale["status"]["selector"].as_str().unwrap())).unwrap();
    pods.iter().map(|pod| pod["metadata"]["name"].as_str().unwrap().to_owned()).collect()
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn scale_counts_and_selects_as_many_pods_as_spec_replicas() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(RESOURCES).unwrap();
    kubectl.run(&["scale", "orchestrator", "main", "--replicas=3"]).unwrap();
    kubectl.run(&["scale", "batchdataset", "main", "--current-replicas=1", "--replicas=2"]).unwrap();
    let _operator = Operator::start(&server, "one", &[]);

    create_pods(&kubectl, "main-orchestrator", 3);
    create_pods(&kubectl, "main-kv", 6);
    let members = ["main-orchestrator-0", "main-orchestrator-1", "main-orchestrator-2"];
    assert_eq!(selected_pods(&kubectl, "orchestrators", 3), members);
    assert_eq!(selected_pods(&kubectl, "batchdatasets", 2), ["main-kv-0", "main-kv-3"]);
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn scale_follows_the_rules_of_the_schema() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(RESOURCES).unwrap();
    for (kind, replicas, expected) in [
        ("orchestrator", "--replicas=0", "replicas must be 1, 3 or 5"),
        ("orchestrator", "--replicas=2", "replicas must be 1, 3 or 5"),
        ("batchdataset", "--replicas=17", "replicas must be between 0 and 16"),
    ] {
        // With a precondition, kubectl replaces the subresource, as an autoscaler does. Otherwise it sends a patch.
        for precondition in ["--current-replicas=1", "--current-replicas=-1"] {
            let error = kubectl.run(&["scale", kind, "main", precondition, replicas]).unwrap_err();
            assert!(format!("{error:#}").contains(expected), "{error:#}");
        }
    }
    kubectl.run(&["scale", "batchdataset", "main", "--replicas=0"]).unwrap();
    assert_eq!(kubectl.get("batchdataset", "main").unwrap()["spec"]["replicas"], 0);
}
