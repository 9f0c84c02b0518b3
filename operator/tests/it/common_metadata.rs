//! Tests `spec.commonMetadata` and the chart's `operandLabels` against a real API server.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::process::{OPERATOR_NAMESPACE, Operator, install_crds};

const KINDS: &str = "statefulsets,deployments,jobs,services,serviceaccounts,configmaps,secrets,persistentvolumeclaims,\
    poddisruptionbudgets,networkpolicies,ingresses";
const OURS: &str = "app.kubernetes.io/part-of=dragnet";

/// Refuses to create an object without the label `team`, as the policy of a shared cluster would.
const POLICY: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: team}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE], resources: ["*"], scope: Namespaced}]
    objectSelector: {matchLabels: {app.kubernetes.io/part-of: dragnet}}
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  validations: [{expression: "'team' in object.metadata.labels"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: team}
spec: {policyName: team, validationActions: [Deny]}
"#;

/// Applies one resource of each kind that has pods, all named `main`.
fn apply_all(kubectl: &Kubectl, common_metadata: &Value) {
    let storage = |path: &str| json!({ "url": format!("s3://bucket/{path}") });
    let web = json!({ "ingress": { "host": "dragnet.example.com" } });
    let source = json!({ "storage": storage("rows.csv"), "format": "csv", "key": "sha256" });
    let specs = [
        ("Orchestrator", json!({ "replicas": 1, "storage": storage("x"), "web": web })),
        ("ScanWorker", json!({})),
        ("BatchDataset", json!({ "versions": storage("d"), "source": source })),
        ("Site", json!({ "storage": storage("site"), "cells": [{ "name": "a" }] })),
    ];
    let documents = specs.map(|(kind, mut spec)| {
        if !common_metadata.is_null() {
            spec["commonMetadata"] = common_metadata.clone();
        }
        json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": { "name": "main" }, "spec": spec })
    });
    kubectl.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": documents }).to_string()).unwrap();
}

/// Waits until every kind of object exists, and all objects and pod templates have this label `team` and annotation
/// `note`. Returns the objects.
fn wait_for_metadata(kubectl: &Kubectl, expected: Option<&str>) -> Vec<Value> {
    let check = || {
        let list = kubectl.run(&["get", KINDS, "--selector", OURS, "--output=json"]).unwrap();
        let objects = serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().clone();
        let kinds: BTreeSet<_> = objects.iter().map(|object| object["kind"].as_str()).collect();
        let workloads = objects.iter().filter(|object| object["spec"]["template"].is_object()).count();
        if (kinds.len(), workloads) != (KINDS.split(',').count(), 7) {
            return Err(format!("there are only {workloads} workloads, and the kinds {kinds:?}"));
        }
        for object in &objects {
            // The pod template of a Job is immutable.
            let template = object.pointer("/spec/template/metadata").filter(|_| object["kind"] != "Job");
            for metadata in template.into_iter().chain([&object["metadata"]]) {
                if [metadata["labels"]["team"].as_str(), metadata["annotations"]["note"].as_str()] != [expected; 2] {
                    return Err(format!("{} {} has {metadata}", object["kind"], object["metadata"]["name"]));
                }
            }
        }
        Ok(objects)
    };
    eventually(&format!("all objects have the label and annotation {expected:?}"), check)
}

fn team(name: &str) -> Value {
    json!({ "labels": { "team": name }, "annotations": { "note": name } })
}

fn claim_template(kubectl: &Kubectl) -> Option<Value> {
    Some(kubectl.try_get("statefulset", "main-orchestrator").ok()??["spec"]["volumeClaimTemplates"][0].take())
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn metadata_reaches_every_object_and_can_be_changed_and_removed() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(POLICY).unwrap();
    let _operator = Operator::start(&server, "one", &[]);
    let unlabelled = json!({ "name": "probe", "labels": { "app.kubernetes.io/part-of": "dragnet" } });
    let unlabelled = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": unlabelled }).to_string();
    eventually("the policy takes effect", || {
        let dry_run = kubectl.command(&["create", "--dry-run=server", "--filename=-"]);
        testcluster::run(dry_run, Some(&unlabelled)).is_err()
    });
    apply_all(&kubectl, &team("red"));

    // Create a PVC as the StatefulSet controller would.
    let template = eventually("there is a claim template", || claim_template(&kubectl));
    let mut claim = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim" });
    (claim["metadata"], claim["spec"]) = (template["metadata"].clone(), template["spec"].clone());
    claim["metadata"]["name"] = json!("data-main-orchestrator-0");
    kubectl.apply(&claim.to_string()).unwrap();
    wait_for_metadata(&kubectl, Some("red"));

    apply_all(&kubectl, &team("blue"));
    wait_for_metadata(&kubectl, Some("blue"));

    // A build whose pods do not run gets a new Job, which the policy would refuse.
    kubectl.run(&["delete", "validatingadmissionpolicybinding", "team"]).unwrap();
    apply_all(&kubectl, &Value::Null);
    for object in wait_for_metadata(&kubectl, None) {
        let annotations = object["metadata"]["annotations"].to_string();
        assert!(!annotations.contains("common-metadata"), "{object}");
    }
    assert_eq!(claim_template(&kubectl), Some(template), "the StatefulSet was not recreated");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn stateful_set_that_cannot_create_its_claims_gets_a_new_template() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::install(&server, "one", &["--set", "operandLabels.site=north"], &[]);
    let spec = json!({ "replicas": 1, "storage": { "url": "s3://bucket/x" } });
    let orchestrator = json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator", "metadata": { "name": "main" }, "spec": spec });
    kubectl.apply(&orchestrator.to_string()).unwrap();
    assert_eq!(
        eventually("there is a claim template", || claim_template(&kubectl))["metadata"]["labels"]["site"],
        "north"
    );
    for (kind, name) in [("lease", "dragnet-operator"), ("secret", "dragnet-operator-authority")] {
        let own = kubectl.in_namespace(OPERATOR_NAMESPACE).get(kind, name).unwrap();
        assert_eq!(own["metadata"]["labels"]["site"], "north", "{kind}");
    }

    kubectl.patch("orchestrator", "main", &json!({ "spec": { "commonMetadata": team("red") } })).unwrap();
    let set = || kubectl.get("statefulset", "main-orchestrator").unwrap();
    eventually("the StatefulSet has the label", || set()["metadata"]["labels"]["team"] == "red");
    // Act as Kubernetes' controllers: fail to create the PVC, and later finish the deletion.
    let status = json!({ "status": { "observedGeneration": set()["metadata"]["generation"] } }).to_string();
    kubectl.run(&["patch", "statefulset/main-orchestrator", "--subresource=status", "--patch", &status]).unwrap();
    eventually("the pods are being orphaned", || set()["metadata"]["finalizers"] == json!(["orphan"]));
    kubectl.patch("statefulset", "main-orchestrator", &json!({ "metadata": { "finalizers": null } })).unwrap();
    eventually("the new claim template has the label", || {
        claim_template(&kubectl).is_some_and(|template| template["metadata"]["labels"]["team"] == "red")
    });
}
