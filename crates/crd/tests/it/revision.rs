//! Tests of the default status and the schema revision marker.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use crd::{KINDS, Kind, revision};
use serde_json::{Value, json};
use testcluster::ApiServer;

/// Returns the value that the API server gives to an absent field with this schema.
fn default_of(schema: &Value) -> Option<Value> {
    let mut value = schema.get("default")?.clone();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if let Some(default) = default_of(field) {
            value.as_object_mut().unwrap().entry(name).or_insert(default);
        }
    }
    Some(value)
}

fn assert_is_new(object: &Value) {
    assert_eq!(object["status"]["observedGeneration"], -1, "{object}");
    assert!(revision::is_marked(object) && revision::has_default_status(object), "{object}");
}

#[test]
fn default_status_of_every_kind_is_recognized() {
    for crd in crd::crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        let status = &schema["openAPIV3Schema"]["properties"]["status"];
        assert_eq!((status.get("nullable"), status.get("required")), (None, None));
        assert_is_new(&json!({ "kind": crd.spec.names.kind, "status": default_of(status) }));
    }
}

#[test]
fn only_a_missing_marker_shows_an_older_crd() {
    for older in [json!({}), json!({ "status": { "files": 1 } }), json!({ "status": { "schema": { "v1": true } } })] {
        assert!(!revision::is_marked(&older), "{older}");
        let mut marked = revision::mark(older);
        assert!(revision::is_marked(&marked));
        marked["status"]["schema"].as_object_mut().unwrap().values_mut().for_each(|value| *value = json!(false));
        assert!(revision::is_marked(&marked), "editing one status must not stop the operator");
    }
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn api_server_defaults_absent_and_null_statuses() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    let definitions: Vec<_> = crd::crds().iter().map(|crd| crd::yaml(crd).unwrap()).collect();
    kubectl.apply(&definitions.join("\n---\n")).unwrap();
    kubectl.run(&["wait", "--for=condition=Established", "--timeout=60s", "crd", "--all"]).unwrap();
    let location = json!({ "url": "s3://bucket/x" });
    for kind in KINDS {
        let spec = match kind {
            Kind::Orchestrator => json!({ "storage": location }),
            Kind::ScanWorker | Kind::SuppressionList => json!({}),
            Kind::BatchDataset => json!({ "versions": location }),
            Kind::Site => json!({ "storage": location, "cells": [{ "name": "a" }] }),
            Kind::Corpus => location.clone(),
            Kind::YaraRuleset => json!({ "sources": [{ "name": "a.yar", "inline": "x" }] }),
            Kind::AlertDestination => json!({ "format": "slack", "urlFrom": { "key": "url" } }),
            Kind::Credential => json!({ "role": "ingest" }),
        };
        let (kind, metadata) = (kind.as_str(), json!({ "name": "x", "namespace": "default" }));
        let object = json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec });
        kubectl.apply(&object.to_string()).unwrap();
        assert_is_new(&kubectl.get(kind, "x").unwrap());
        let patch = r#"--patch=[{"op":"replace","path":"/status","value":null}]"#;
        kubectl.run(&["patch", kind, "x", "--subresource=status", "--type=json", patch]).unwrap();
        assert_is_new(&kubectl.get(kind, "x").unwrap());
    }
}
