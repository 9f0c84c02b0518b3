//! Finds unknown keys in the free-form parts of a spec, such as `pods.affinity`.
//!
//! The API server stores these parts without checking their keys. The operator parses them into Kubernetes types, which
//! silently drop what they do not know. A key is therefore unknown if it does not survive parsing.

use std::sync::OnceLock;

use kube_core::CustomResourceExt;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    BatchDataset, BatchDatasetSpec, Orchestrator, OrchestratorSpec, ScanWorker, ScanWorkerSpec, Site, SiteSpec,
    manifest,
};

/// Returns the paths of the unknown keys in the free-form parts of `spec`, such as `spec.pods.env[0].vaule`.
///
/// Returns none if the spec cannot be parsed. Unknown keys elsewhere are errors, which [`manifest::check`] reports.
pub fn unknown_keys(kind: &str, spec: &Value) -> Vec<String> {
    static SCHEMAS: [OnceLock<Value>; 4] = [const { OnceLock::new() }; 4];
    match kind {
        "Orchestrator" => find::<Orchestrator, OrchestratorSpec>(spec, &SCHEMAS[0]),
        "ScanWorker" => find::<ScanWorker, ScanWorkerSpec>(spec, &SCHEMAS[1]),
        "BatchDataset" => find::<BatchDataset, BatchDatasetSpec>(spec, &SCHEMAS[2]),
        "Site" => find::<Site, SiteSpec>(spec, &SCHEMAS[3]),
        _without_pods => Vec::new(),
    }
}

fn find<K: CustomResourceExt, S: Serialize + DeserializeOwned>(spec: &Value, schema: &OnceLock<Value>) -> Vec<String> {
    let Ok(parsed) = <S as serde::Deserialize>::deserialize(spec).and_then(serde_json::to_value) else {
        return Vec::new();
    };
    let schema = &schema.get_or_init(manifest::schema::<K>)["properties"]["spec"];
    let mut unknown = Vec::new();
    compare(spec, &parsed, Some(schema), "spec", &mut unknown);
    unknown.sort();
    unknown
}

/// Collects the keys of `written` that `parsed` lacks. `schema` is `None` inside a free-form part.
fn compare(written: &Value, parsed: &Value, schema: Option<&Value>, path: &str, unknown: &mut Vec<String>) {
    let schema = schema.filter(|schema| schema["x-kubernetes-preserve-unknown-fields"] != true);
    match written {
        Value::Object(fields) => {
            for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
                let path = format!("{path}.{}", key.escape_debug());
                match parsed.get(key) {
                    Some(kept) => compare(value, kept, schema.map(|schema| &schema["properties"][key]), &path, unknown),
                    None if schema.is_none() => unknown.push(path),
                    // Dragnet's own types omit empty and default values.
                    None => {}
                }
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                compare(
                    item,
                    &parsed[index],
                    schema.map(|schema| &schema["items"]),
                    &format!("{path}[{index}]"),
                    unknown,
                );
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn misspelt_keys_are_found_at_every_depth() {
        let pods = json!({
            "affinity": { "nodeAfinity": {}, "podAffinity": null },
            "env": [{ "name": "A", "value": "" }, { "name": "B", "vaule": "" }],
            "volumes": [{ "name": "a", "secret": { "name": "keys" } }, { "name": "b", "emptyDir": { "sizeLimit": 1 } }],
            "volumeMounts": [{ "name": "a", "mountPath": "/a", "readonly": false }],
            "securityContext": { "fsgroup": 7, "runAsUser": 7 },
            "containerSecurityContext": { "capabilities": { "dorp": [] } },
            "labels": {}, "tolerations": [], "nodeSelector": { "any/key": "x" },
        });
        let expected = [
            "spec.pods.affinity.nodeAfinity",
            "spec.pods.containerSecurityContext.capabilities.dorp",
            "spec.pods.env[1].vaule",
            "spec.pods.securityContext.fsgroup",
            "spec.pods.volumeMounts[0].readonly",
            "spec.pods.volumes[0].secret.name",
        ];
        assert_eq!(unknown_keys("ScanWorker", &json!({ "pods": pods, "datasets": [] })), expected);
    }

    #[test]
    fn every_kind_with_a_free_form_part_is_checked() {
        let location = json!({ "url": "s3://bucket/x" });
        let pods = json!({ "affinity": { "a\n": 1 } });
        let spec =
            json!({ "storage": location, "versions": location, "cells": [], "pods": pods, "web": { "pods": pods } });
        for crd in crate::crds() {
            let has_free_form_part = json!(crd).to_string().contains("x-kubernetes-preserve-unknown-fields");
            let unknown = unknown_keys(&crd.spec.names.kind, &spec);
            assert_eq!(!unknown.is_empty(), has_free_form_part, "{}", crd.spec.names.kind);
            assert!(unknown.iter().all(|path| path.ends_with(r"pods.affinity.a\n")), "{unknown:?}");
        }
    }
}
