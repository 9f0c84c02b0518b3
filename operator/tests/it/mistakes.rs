//! Tests of correcting and reporting mistakes, against a real API server without controllers or nodes.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::{
    api::condition,
    process::{Operator, install_crds},
};

fn apply(kubectl: &Kubectl, kind: &str, spec: Value) {
    let metadata = json!({ "name": "main", "namespace": "default" });
    let object = json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec });
    kubectl.apply(&object.to_string()).unwrap();
}

/// Creates a PVC from the claim template, as the StatefulSet controller would. Returns its name.
fn create_claim(kubectl: &Kubectl, set: &str, ordinal: u32) -> String {
    let mut claim = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", set).ok()?)["spec"]
        ["volumeClaimTemplates"][0]
        .clone();
    let name = format!("data-{set}-{ordinal}");
    claim["metadata"]["name"] = json!(name);
    let claim = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": claim["metadata"], "spec": claim["spec"] });
    kubectl.apply(&claim.to_string()).unwrap();
    name
}

fn is_deleted(kubectl: &Kubectl, kind: &str, name: &str) -> bool {
    kubectl.try_get(kind, name).unwrap().is_none_or(|object| object["metadata"]["deletionTimestamp"].is_string())
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn corrected_class_replaces_only_the_claims_without_a_volume() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    for (kind, location, set) in
        [("Orchestrator", "storage", "main-orchestrator"), ("BatchDataset", "versions", "main-kv")]
    {
        let spec =
            |class: &str| json!({ location: { "url": "s3://bucket/x" }, "volume": { "storageClassName": class } });
        apply(&kubectl, kind, spec("fsat"));
        let [binding, unbound] = [0, 1].map(|ordinal| create_claim(&kubectl, set, ordinal));
        // Kubernetes names the volume first, and updates the phase afterwards.
        kubectl.patch("pvc", &binding, &json!({ "spec": { "volumeName": binding } })).unwrap();

        apply(&kubectl, kind, spec("fast"));
        eventually("the StatefulSet is deleted", || is_deleted(&kubectl, "statefulset", set).then_some(()));
        // Simulate the garbage collector.
        kubectl.patch("statefulset", set, &json!({ "metadata": { "finalizers": null } })).unwrap();
        eventually("the unbound PVC is deleted", || is_deleted(&kubectl, "pvc", &unbound).then_some(()));
        let claim = &kubectl.get("statefulset", set).unwrap()["spec"]["volumeClaimTemplates"][0];
        assert_eq!(claim["spec"]["storageClassName"], "fast");

        let bound = json!({ "status": { "phase": "Bound", "capacity": { "storage": "10Gi" } } }).to_string();
        kubectl.run(&["patch", "pvc", &binding, "--subresource=status", "--patch", &bound]).unwrap();
        eventually("the status names the class of the volume", || {
            let status = kubectl.get(kind, "main").ok()?["status"].take();
            status["warnings"][0].as_str()?.contains(r#"the existing volumes have the class "fsat""#).then_some(())
        });
        assert!(!is_deleted(&kubectl, "pvc", &binding));
    }
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn ignored_input_is_listed_in_the_status_until_it_is_corrected() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    let status_with = |kind: &str, count: usize| {
        eventually(&format!("{kind} has {count} warnings"), || {
            let object = kubectl.get(kind, "main").ok()?;
            (object["status"]["warnings"].as_array().map_or(0, Vec::len) == count).then_some(object)
        })
    };
    let spec =
        |key: &str| json!({ "storage": { "url": "s3://bucket/x" }, "pods": { "env": [{ "name": "A", key: "x" }] } });
    apply(&kubectl, "Orchestrator", spec("vaule"));
    let orchestrator = status_with("orchestrator", 1);
    assert!(orchestrator["status"]["warnings"][0].as_str().unwrap().starts_with("spec.pods.env[0].vaule is ignored"));
    assert_eq!(condition(&orchestrator, "Degraded").unwrap().0, "False");
    apply(&kubectl, "Orchestrator", spec("value"));
    status_with("orchestrator", 0);

    kubectl
        .run(&[
            "create",
            "configmap",
            "rules",
            "--from-literal=a.yar=rule a { condition: filesize > 1 }",
            "--from-literal=b.rules=",
        ])
        .unwrap();
    apply(&kubectl, "YaraRuleset", json!({ "sources": [{ "name": "all", "configMap": { "name": "rules" } }] }));
    assert!(
        status_with("yararuleset", 1)["status"]["warnings"][0].as_str().unwrap().contains("ignored keys: b.rules;")
    );
    kubectl.patch("configmap", "rules", &json!({ "data": { "b.rules": null } })).unwrap();
    status_with("yararuleset", 0);
}
