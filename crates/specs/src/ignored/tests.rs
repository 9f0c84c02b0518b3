//! Tests which input gets a warning, and which does not.

use serde_json::json;

use super::*;

fn messages(kind: &str, spec: Value) -> Vec<String> {
    warnings(&json!({ "kind": kind, "spec": spec })).into_iter().map(|warning| warning.message).collect()
}

#[test]
fn misspelt_key_is_a_mistake_and_comes_first() {
    let pods = json!({ "env": [{ "name": "POD_NAME", "value": "x" }, { "name": "A", "vaule": "x" }] });
    let expected = [
        Warning::mistake(
            "spec.pods.env[1].vaule is ignored: there is no such field; check its spelling and indentation".to_owned(),
        ),
        Warning::remark(
            "spec.pods.env[0] (POD_NAME) is ignored: Dragnet sets this variable; remove the entry".to_owned(),
        ),
    ];
    assert_eq!(warnings(&json!({ "kind": "ScanWorker", "spec": { "pods": pods } })), expected);
}

#[test]
fn entries_that_do_not_reach_the_pods_are_reported() {
    let pods = json!({
        "env": [{ "name": "AWS_REGION" }, { "name": "AWS_ENDPOINT" }, { "name": "AWS_ENDPOINT" }],
        "volumes": [{ "name": "tmp" }, { "name": "used" }, { "name": "spare" }],
        "volumeMounts": [{ "name": "used", "mountPath": "/used" }, { "name": "used", "mountPath": "/data" }],
        "labels": { "app.kubernetes.io/name": "mine", "team": "red" },
    });
    let spec = json!({ "storage": { "url": "s3://bucket/x", "region": "eu" }, "pods": pods });
    let expected = [
        "spec.pods.env[0] (AWS_REGION) is ignored: spec.storage.region sets this variable; remove one of them",
        "spec.pods.env[2] (AWS_ENDPOINT) is ignored: an earlier entry has the same name; remove one of them",
        "spec.pods.volumes[0] (tmp) is ignored: a volume of Dragnet with this name takes precedence; rename it",
        "spec.pods.volumes[2] (spare) is ignored: no entry of spec.pods.volumeMounts mounts it",
        "spec.pods.volumeMounts[1] (/data) is ignored: a volume of Dragnet at this path takes precedence; choose another path",
        "spec.pods.labels: app.kubernetes.io/name is ignored: Dragnet sets it; remove it",
    ];
    assert_eq!(messages("Orchestrator", spec), expected);
}

#[test]
fn field_is_reported_only_while_another_disables_it() {
    let (bare, regional) = (json!({ "url": "s3://bucket/x" }), json!({ "url": "s3://bucket/x", "region": "eu" }));
    let dataset = |versions: &Value| json!({ "versions": versions, "storageFrom": { "name": "main" } });
    let site = |spare: bool| json!({ "cells": [{ "name": "a", "spare": spare }], "isolateAfter": "1h" });
    let corpus = |enabled: bool| json!({ "archives": { "enabled": enabled, "maxContainerSize": "4Gi" } });
    let large_files = |enabled: bool| json!({ "archives": { "enabled": enabled, "scanLargeFiles": true } });
    let web = |oidc: Value| json!({ "web": { "proxy": { "url": "http://proxy" }, "oidc": oidc } });
    for (kind, field, ignored, used) in [
        ("BatchDataset", "spec.storageFrom", dataset(&regional), dataset(&bare)),
        ("Site", "spec.isolateAfter", site(false), site(true)),
        ("Corpus", "spec.archives.maxContainerSize", corpus(false), corpus(true)),
        ("Corpus", "spec.archives.scanLargeFiles", large_files(false), large_files(true)),
        ("Orchestrator", "spec.web.proxy", web(Value::Null), web(json!({}))),
    ] {
        let found = messages(kind, ignored);
        assert!(found.len() == 1 && found[0].starts_with(&format!("{field} is ignored: ")), "{found:?}");
        assert_eq!(messages(kind, used), [""; 0]);
    }
}

#[test]
fn class_that_the_volumes_lack_is_reported() {
    let count = |volume: Value| {
        let object =
            json!({ "kind": "Orchestrator", "spec": { "volume": volume }, "status": { "volumeClass": "slow" } });
        warnings(&object).len()
    };
    let volumes = [json!({ "storageClassName": "fast" }), json!({ "storageClassName": "slow" }), json!({})];
    assert_eq!(volumes.map(count), [1, 0, 0]);
}

#[test]
fn annotation_that_the_kind_does_not_read_is_reported() {
    let annotations = json!({ "dragnet.dev/restart": "1", "dragnet.dev/backup": "1", "example.com/backup": "1" });
    let found = warnings(&json!({ "kind": "ScanWorker", "metadata": { "annotations": annotations } }));
    let expected = "the annotation dragnet.dev/backup is ignored: the kind ScanWorker has only dragnet.dev/restart";
    assert_eq!(found, [Warning::remark(expected.to_owned())]);
}

#[test]
fn keys_outside_the_spec_are_reported() {
    let found =
        outside_spec(&json!({ "kind": "Corpus", "metadata": { "name": "x", "namepsace": "n" }, "paused": true }));
    assert_eq!(found, [unknown_key("paused"), unknown_key("metadata.namepsace")]);
}

#[test]
fn number_and_length_of_warnings_are_limited() {
    let keys: serde_json::Map<_, _> = (0..25).map(|at| (format!("{}{at}", "é".repeat(600)), json!(1))).collect();
    let found = messages("ScanWorker", json!({ "pods": { "affinity": keys } }));
    assert_eq!(found[0].chars().count(), MAX_MESSAGE_CHARS + 1);
    assert_eq!(found[MAX_WARNINGS..], ["more warnings follow once these are corrected: 5"]);
}
