//! Tests of inheritance, and of the patches that update existing objects.

use crd::{Orchestrator, ScanWorker, Site};
use k8s_openapi::api::apps::v1::StatefulSet;

use super::*;

fn labelled(labels: Value) -> CommonMetadata {
    serde_json::from_value(json!({ "labels": labels })).unwrap()
}

fn worker(name: &str, labels: Value) -> ScanWorker {
    let metadata = json!({ "name": name, "namespace": "n", "uid": name });
    serde_json::from_value(json!({ "metadata": metadata, "spec": { "commonMetadata": labelled(labels) } })).unwrap()
}

/// Applies the patch as the API server would, and checks that no second patch follows. Returns the labels.
fn update(meta: &mut ObjectMeta, additions: &Additions) -> Value {
    let patch = additions.patch(meta).unwrap_or_default();
    for (all, field) in [(&mut meta.labels, "labels"), (&mut meta.annotations, "annotations")] {
        let all = all.get_or_insert_default();
        for (key, value) in patch["metadata"][field].as_object().into_iter().flatten() {
            match value.as_str() {
                Some(value) => all.insert(key.clone(), value.to_owned()),
                None => all.remove(key),
            };
        }
    }
    assert_eq!(additions.patch(meta), None);
    json!(meta.labels)
}

#[test]
fn nothing_is_added_by_default() {
    let mut resource = worker("a", json!({}));
    resource.inherit(&CommonMetadata::default());
    assert_eq!(resource, worker("a", json!({})));
    for additions in [Additions::new(resource.common_metadata()), Additions::shared(&resource, true)] {
        assert_eq!(additions.add_to(ObjectMeta::default()), ObjectMeta::default());
        assert_eq!(additions.patch(&ObjectMeta::default()), None);
    }
}

#[test]
fn the_more_specific_setting_takes_precedence() {
    let common = json!({
        "labels": { "team": "resource", "tier": "resource", "app.kubernetes.io/instance": "other" },
        "annotations": { "note": "x", "dragnet.dev/restart": "1", "argocd.argoproj.io/sync-options": "Prune=true" },
    });
    let spec = json!({
        "storage": { "url": "s3://bucket/x" }, "web": {}, "commonMetadata": common,
        "pods": { "labels": { "tier": "pod" } },
    });
    let mut orchestrator: Orchestrator = serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap();
    orchestrator.inherit(&labelled(json!({ "team": "operator", "site": "operator" })));
    let for_objects = json!({ "team": "resource", "tier": "resource", "site": "operator" });
    let spec = orchestrator.spec;
    assert_eq!(json!(spec.common_metadata.labels), for_objects);
    assert_eq!(json!(spec.web.unwrap().pods.labels), for_objects);
    assert_eq!(json!(spec.pods.labels), json!({ "team": "resource", "tier": "pod", "site": "operator" }));
    assert_eq!(json!(spec.pods.annotations), json!({ "note": "x" }));
}

#[test]
fn all_pods_of_a_site_inherit() {
    let spec = json!({ "storage": { "url": "s3://bucket/x" }, "cells": [], "web": {} });
    let mut site: Site = serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap();
    site.inherit(&labelled(json!({ "team": "red" })));
    for pods in [site.spec.router.pods, site.spec.controller.pods, site.spec.web.unwrap().pods] {
        assert_eq!(json!(pods.labels), json!({ "team": "red" }));
    }
}

#[test]
fn only_added_keys_are_changed_and_removed() {
    let foreign = ObjectMeta { labels: Some([("theirs".to_owned(), "x".to_owned())].into()), ..ObjectMeta::default() };
    let mut meta = Additions::new(&labelled(json!({ "team": "red", "tier": "1" }))).add_to(foreign);
    let blue = Additions::new(&labelled(json!({ "team": "blue" })));
    assert_eq!(update(&mut meta, &blue), json!({ "team": "blue", "theirs": "x" }));
    meta.labels.get_or_insert_default().insert("team".to_owned(), "edited".to_owned());
    assert_eq!(update(&mut meta, &blue), json!({ "team": "blue", "theirs": "x" }));
    assert_eq!(update(&mut meta, &Additions::new(&CommonMetadata::default())), json!({ "theirs": "x" }));
    assert_eq!(json!(meta.annotations), json!({}));
}

#[test]
fn shared_key_stays_until_the_last_resource_removes_it() {
    let additions = |name: &str, labels: Value| Additions::shared(&worker(name, labels), false);
    let (red, blue) = (json!({ "team": "red" }), json!({ "team": "blue" }));
    let mut meta = ObjectMeta::default();
    assert_eq!(update(&mut meta, &additions("a", red.clone())), red);
    assert_eq!(update(&mut meta, &additions("b", blue.clone())), blue);
    assert_eq!(update(&mut meta, &additions("a", red.clone())), blue, "the resources do not fight");
    assert_eq!(update(&mut meta, &additions("b", json!({}))), blue);
    assert_eq!(update(&mut meta, &additions("a", red.clone())), red);
    assert_eq!(update(&mut meta, &additions("a", json!({}))), json!({}));
    assert_eq!(json!(meta.annotations), json!({}));
}

#[test]
fn keys_of_a_deleted_owner_are_removed() {
    let (deleted, other) = (worker("a", json!({ "team": "red" })), worker("b", json!({})));
    let owned = ObjectMeta { owner_references: Some(Vec::from_iter(deleted.owner_ref(&()))), ..ObjectMeta::default() };
    let mut meta = Additions::shared(&deleted, true).add_to(owned);
    assert_eq!(update(&mut meta, &Additions::shared(&other, true)), json!({ "team": "red" }));
    meta.owner_references = None;
    assert_eq!(update(&mut meta, &Additions::shared(&other, true)), json!({}));
    assert_eq!(json!(meta.annotations), json!({}));
}

#[test]
fn stateful_set_is_recreated_only_if_an_outdated_template_may_block_a_claim() {
    let team = |name: &str| Additions::new(&labelled(json!({ "team": name })));
    for (template, observed_generation, claims, expected) in
        [("old", 2, 1, true), ("new", 2, 1, false), ("old", 2, 2, false), ("old", 1, 1, false)]
    {
        let metadata = team(template).add_to(ObjectMeta { name: Some("data".to_owned()), ..ObjectMeta::default() });
        let set: StatefulSet = serde_json::from_value(json!({
            "metadata": { "name": "x", "generation": 2 },
            "spec": { "replicas": 2, "selector": {}, "template": {}, "volumeClaimTemplates": [{ "metadata": metadata }] },
            "status": { "replicas": 0, "observedGeneration": observed_generation },
        }))
        .unwrap();
        let exists = |claim: &str| ["data-x-0", "data-x-1"][..claims].contains(&claim);
        assert_eq!(claims::is_blocked(&set, &team("new"), exists), expected, "{template} {claims}");
    }
}
