//! Tests the CEL rules of the schemas: which specs they reject, and with which messages.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use crd::{
    AlertDestination, BatchDataset, Corpus, Credential, Orchestrator, ScanWorker, Site, SuppressionList, YaraRuleset,
};
use kube_core::{
    CustomResourceExt,
    cel::{CompiledSchema, compile_schema, validate_compiled},
};
use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};

/// One validation case and the messages of the rules that reject it.
#[derive(Clone, Debug, PartialEq)]
struct Case {
    kind: String,
    name: String,
    spec: Value,
    old: Option<Value>,
    status: Option<Value>,
    messages: Vec<String>,
}

thread_local! {
    /// All cases that ran on this thread, so that they can be repeated against an API server.
    static CASES: RefCell<Vec<Case>> = const { RefCell::new(Vec::new()) };
    /// The compiled schemas by CRD name. Compiling a rule takes much longer than evaluating it.
    static SCHEMAS: RefCell<BTreeMap<&'static str, CompiledSchema>> = const { RefCell::new(BTreeMap::new()) };
}

fn compile<K: CustomResourceExt>() -> CompiledSchema {
    let crd = K::crd();
    let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
    compile_schema(&serde_json::to_value(schema).unwrap())
}

/// Returns the messages with which `spec` is rejected. For an update, `old` is the previous spec.
fn rejections<K: CustomResourceExt>(name: &str, spec: &Value, old: Option<&Value>) -> Vec<String> {
    rejections_with_status::<K>(name, spec, old, None)
}

/// Like `rejections`, for an object that has a status.
fn rejections_with_status<K: CustomResourceExt>(
    name: &str,
    spec: &Value,
    old: Option<&Value>,
    status: Option<&Value>,
) -> Vec<String> {
    let object = |spec: &Value| {
        let mut object = json!({ "metadata": { "name": name, "namespace": "n" }, "spec": spec });
        if let Some(status) = status {
            object["status"] = status.clone();
        }
        object
    };
    let (new_object, old_object) = (object(spec), old.map(object));
    let result = SCHEMAS.with_borrow_mut(|schemas| {
        let schema = schemas.entry(K::crd_name()).or_insert_with(compile::<K>);
        validate_compiled(schema, &new_object, old_object.as_ref())
    });
    let messages = match result {
        Ok(()) => Vec::new(),
        Err(errors) => errors.iter().map(|error| error.message.clone()).collect(),
    };
    let cases = Case {
        kind: K::api_resource().kind,
        name: name.to_owned(),
        spec: spec.clone(),
        old: old.cloned(),
        status: status.cloned(),
        messages: messages.clone(),
    };
    CASES.with_borrow_mut(|all| {
        if !all.contains(&cases) {
            all.push(cases)
        }
    });
    messages
}

fn merged(base: &Value, change: &Value) -> Value {
    let mut merged = base.clone();
    for (key, value) in change.as_object().unwrap() {
        merged[key] = value.clone();
    }
    merged
}

/// Asserts that `base` is accepted, and that with `change` it is rejected with a message that contains `words`.
fn assert_rejects<K: CustomResourceExt>(base: &Value, change: &Value, words: &str) {
    assert_eq!(rejections::<K>("x", base, None), [""; 0], "the base spec must be valid");
    let messages = rejections::<K>("x", &merged(base, change), None);
    assert!(messages.iter().any(|message| message.contains(words)), "{change}: {messages:?} lacks {words:?}");
}

/// Asserts that `change` is accepted with the status `unused`, and rejected with the status `used`.
fn assert_fixed_once_used<K: CustomResourceExt>(base: &Value, change: &Value, [unused, used]: [Value; 2], words: &str) {
    let update = |spec: &Value, status: Option<&Value>| rejections_with_status::<K>("x", spec, Some(base), status);
    let changed = merged(base, change);
    assert_eq!(update(&changed, None), [""; 0], "{change}");
    assert_eq!(update(&changed, Some(&unused)), [""; 0], "{change} with {unused}");
    assert_eq!(update(base, Some(&used)), [""; 0], "{used}");
    let messages = update(&changed, Some(&used));
    assert!(messages.iter().any(|message| message.contains(words)), "{change}: {messages:?} lacks {words:?}");
}

/// Asserts that a reference to Orchestrator `a` can change until that Orchestrator manages the resource.
fn assert_reference_is_fixed_once_used<K: CustomResourceExt>(bare: &Value) {
    let reference = |name: &str| json!({ "orchestratorRef": { "name": name } });
    let statuses = [json!({ "observedGeneration": 1 }), json!({ "orchestrator": "a" })];
    assert_fixed_once_used::<K>(
        &merged(bare, &reference("a")),
        &reference("b"),
        statuses,
        "orchestratorRef cannot change",
    );
}

/// Asserts that the storage class `fast` can change until a volume is bound.
fn assert_class_is_fixed_once_bound<K: CustomResourceExt>(base: &Value) {
    let slow = json!({ "size": "10Gi", "storageClassName": "slow" });
    let default = json!({ "size": "10Gi" });
    let bound = |class: &str| json!({ "volumeCapacity": "10Gi", "volumeClass": class });
    for (volume, unused) in [(slow, bound("slow")), (default, json!({ "observedGeneration": 1 }))] {
        let change = json!({ "volume": volume });
        let words = "cannot change after volumes are created";
        assert_fixed_once_used::<K>(base, &change, [unused, bound("fast")], words);
    }
}

fn orchestrator() -> Value {
    json!({
        "replicas": 3, "storage": { "url": "s3://bucket/x" },
        "volume": { "size": "10Gi", "storageClassName": "fast", "policy": { "whenScaled": "Delete", "whenDeleted": "Retain" } }
    })
}

#[test]
fn accepts_the_url_form_of_each_cloud() {
    let azure = "az://samples@acme.blob.core.windows.net/2026";
    for url in ["s3://samples/2026", "gs://acme_samples/2026", azure, "az://samples@acme.blob.core.windows.net"] {
        assert_eq!(rejections::<Corpus>("x", &json!({ "url": url }), None), [""; 0], "{url}");
    }
    let corpus = json!({ "url": azure });
    for url in ["gs://Samples", "az://samples/2026", "az://samples@acme.example.org/2026", "az://key:word@acme/2026"] {
        assert_rejects::<Corpus>(
            &corpus,
            &json!({ "url": url }),
            "or az://container@account.blob.core.windows.net/prefix",
        );
    }
    let keys = json!({ "storage": { "url": "gs://samples/x", "credentialsSecret": { "name": "keys" } } });
    assert_rejects::<Orchestrator>(&orchestrator(), &keys, "spec.pods.serviceAccountName");
}

#[test]
fn invalid_orchestrator_is_rejected() {
    let rejects = |change: Value, words: &str| assert_rejects::<Orchestrator>(&orchestrator(), &change, words);
    rejects(json!({ "replicas": 2 }), "must be 1, 3 or 5");
    rejects(json!({ "replicas": 0 }), "must be 1, 3 or 5");
    rejects(json!({ "storage": { "url": "http://bucket" } }), "url must be s3://bucket/prefix");
    rejects(json!({ "storage": { "url": "s3://b?x=y" } }), "url must be");
    rejects(json!({ "storage": { "url": "file:///data" } }), "url must be s3://bucket/prefix");
    rejects(json!({ "storage": { "url": "s3://bucket", "endpoint": "http://minio:9000" } }), "allowHttp: true");
    rejects(json!({ "storage": { "url": "s3://bucket", "endpoint": "minio:9000" } }), "endpoint must be https://host");
    rejects(json!({ "volume": { "size": "0" } }), "above zero");
    rejects(json!({ "sessionTtl": "1s" }), "between 2s and 10m");
    rejects(json!({ "forgetAfter": "10m" }), "between 1h and 87600h");
    rejects(json!({ "workerStartTimeout": "31m" }), "workerStartTimeout must be between 1s and 30m");
    rejects(json!({ "sessionTtl": "soon" }), "must be a duration such as 30s, 5m, 1h30m or 30d");
    rejects(json!({ "snapshots": { "logMib": 0, "interval": "10m" } }), "between 1 and 65536");
    rejects(json!({ "snapshots": { "logMib": 1, "interval": "1s" } }), "between 10s and 168h");
    rejects(json!({ "backup": { "url": "ftp://x", "interval": "6h", "keep": 7 } }), "backup.url must be");
    rejects(json!({ "backup": { "url": "file:///x", "interval": "6h", "keep": 7 } }), "backup.url must be");
    let own = json!({ "endpoint": "http://minio:9000" });
    rejects(
        json!({ "backup": { "url": "s3://other/b", "credentials": own, "interval": "6h", "keep": 7 } }),
        "allowHttp: true",
    );
    rejects(json!({ "backup": { "url": "s3://bucket/b", "interval": "1s", "keep": 7 } }), "between 10s and 720h");
    rejects(json!({ "backup": { "url": "s3://bucket/b", "interval": "6h", "keep": 0 } }), "between 1 and 1000");
    rejects(
        json!({ "backup": { "url": "s3://bucket/b", "interval": "6h", "keep": 7, "logMib": 0 } }),
        "backup.logMib must be between 1 and 65536",
    );
    rejects(json!({ "bootstrap": { "policy": "RestoreOrEmpty" } }), "needs spec.backup");
    rejects(json!({ "bootstrap": { "policy": "Empty", "recovery": { "url": "s3://bucket/b" } } }), "contradicts");
    rejects(json!({ "bootstrap": { "recovery": { "url": "x" } } }), "bootstrap.recovery.url must be");
    rejects(json!({ "bootstrap": { "recovery": { "url": "file:///x" } } }), "bootstrap.recovery.url must be");
    rejects(
        json!({ "bootstrap": { "recovery": { "url": "s3://bucket/b", "clusterId": "Not one" } } }),
        "bootstrap.recovery.clusterId must be a cluster ID",
    );
}

#[test]
fn an_orchestrator_may_change_within_limits() {
    let volume = |size: &str, class: &str| json!({ "volume": { "size": size, "storageClassName": class } });
    let smaller = merged(&orchestrator(), &volume("5Gi", "fast"));
    assert_eq!(rejections::<Orchestrator>("x", &smaller, Some(&orchestrator())), [""; 0], "there is no volume yet");
    let mistyped = merged(&orchestrator(), &volume("100Ti", "fast"));
    let back = |size: &str| {
        let status = json!({ "volumeCapacity": "10Gi" });
        let change = merged(&mistyped, &volume(size, "fast"));
        rejections_with_status::<Orchestrator>("x", &change, Some(&mistyped), Some(&status)).join(" ")
    };
    assert_eq!(back("20Gi"), "", "no volume has reached the larger size");
    assert!(back("9Gi").contains("status.volumeCapacity"));
    assert_class_is_fixed_once_bound::<Orchestrator>(&orchestrator());
    let recovery = json!({ "from": "latest", "backup": "s3://bucket/b", "lostClusterId": "lost" });
    for statuses in [
        [json!({ "founded": true, "storageUnused": true }), json!({ "founded": true })],
        [json!({ "founded": false }), json!({ "founded": false, "recovery": recovery })],
    ] {
        let change = json!({ "storage": { "url": "s3://other/x" } });
        assert_fixed_once_used::<Orchestrator>(&orchestrator(), &change, statuses, "storage.url cannot change");
    }
    let restored = merged(&orchestrator(), &json!({ "bootstrap": { "recovery": { "url": "s3://bucket/b" } } }));
    let empty = merged(&orchestrator(), &json!({ "bootstrap": { "policy": "Empty" } }));
    for (new, old) in [(&restored, &orchestrator()), (&orchestrator(), &restored), (&empty, &restored)] {
        assert_eq!(rejections::<Orchestrator>("x", new, Some(old)), [""; 0], "bootstrap may change");
    }
    let change = merged(&orchestrator(), &volume("20Gi", "fast"));
    assert_eq!(rejections::<Orchestrator>("x", &change, Some(&orchestrator())), [""; 0]);
    let change = merged(&orchestrator(), &json!({ "replicas": 5 }));
    assert_eq!(rejections::<Orchestrator>("x", &change, Some(&orchestrator())), [""; 0]);
}

#[test]
fn names_that_are_invalid_for_pods_are_rejected() {
    let named = |name: &str| rejections::<Orchestrator>(name, &orchestrator(), None).join(" ");
    assert!(named(&"x".repeat(40)).contains("at most 39 characters"));
    assert!(named("7up").contains("begin with a letter"));
    assert!(named("a.b").contains("only a-z, 0-9 and dashes"));
    assert_eq!(named(&"x".repeat(39)), "");
}

#[test]
fn resources_take_16_integers_or_quantities() {
    let values = [json!(2), json!("2"), json!("500m"), json!("1e3")];
    let limits: BTreeMap<_, _> =
        (0..16).map(|number| (format!("example.com/r{number}"), &values[number % 4])).collect();
    let base = json!({ "replicas": 1, "cores": 1, "resources": { "limits": limits } });
    assert_eq!(rejections::<ScanWorker>("x", &base, None), [""; 0]);
    for invalid in ["", "%s", "2x"] {
        let change = json!({ "resources": { "limits": { "example.com/r15": invalid } } });
        assert_rejects::<ScanWorker>(&base, &change, "must be a quantity");
    }
}

#[test]
fn invalid_scan_worker_is_rejected() {
    let base = json!({ "replicas": 1, "cores": 1 });
    let rejects = |change: Value, words: &str| assert_rejects::<ScanWorker>(&base, &change, words);
    rejects(json!({ "replicas": -1 }), "between 0 and 10000");
    rejects(json!({ "cores": 0 }), "cores must be between 1 and 256");
    rejects(json!({ "scannerMemory": "1Mi" }), "at least 64Mi");
    rejects(json!({ "scannerMemory": "much" }), "must be a quantity of at least 64Mi");
    rejects(json!({ "resources": { "requests": { "cpu": "plenty" } } }), "must be a quantity, such as 500m or 2");
    rejects(json!({ "resources": { "limits": { "memory": "1 GB" } } }), "512Mi or 4Gi for memory");
    let base = merged(&base, &json!({ "resources": { "requests": { "cpu": 2, "memory": "4Gi" } } }));
    assert_eq!(rejections::<ScanWorker>("x", &base, None), [""; 0]);
    let dark_reads = |dataset: &str, candidate: &str| {
        let entry = json!({ "dataset": dataset, "candidate": candidate, "compare": 10, "live": 0.5 });
        json!({ "datasets": ["a"], "darkReads": [entry] })
    };
    assert_eq!(rejections::<ScanWorker>("x", &merged(&base, &dark_reads("a", "b")), None), [""; 0]);
    rejects(dark_reads("b", "c"), "must also be listed in datasets");
    rejects(dark_reads("a", "a"), "must differ from its dataset");
    rejects(json!({ "fileTimeout": "2h" }), "between 1s and 1h");
    rejects(json!({ "drainTimeout": "2h" }), "between 1s and 1h");
    rejects(json!({ "autoscaling": { "minReplicas": 5, "maxReplicas": 2 } }), "minReplicas must not be above");
    rejects(json!({ "autoscaling": { "minReplicas": 0, "maxReplicas": 0 } }), "maxReplicas must be between 1");
    rejects(
        json!({ "autoscaling": { "minReplicas": 0, "maxReplicas": 2, "targetBacklog": 0 } }),
        "targetBacklog must be",
    );
    rejects(json!({ "autoscaling": { "minReplicas": 0, "maxReplicas": 2, "stabilization": "48h" } }), "at most 24h");
    rejects(json!({ "storage": { "endpoint": "http://minio:9000" } }), "allowHttp: true");
    assert_reference_is_fixed_once_used::<ScanWorker>(&base);
}

#[test]
fn invalid_site_is_rejected() {
    let tenant = |namespace: &str, pin: &str| json!({ "tenants": [{ "namespace": namespace, "allowedPrefixes": ["s3://samples/red"], "pin": pin }] });
    let base =
        json!({ "storage": { "url": "s3://bucket/x" }, "cells": [{ "name": "a" }, { "name": "b", "spare": true }] });
    let base = merged(&base, &tenant("red", "b"));
    let rejects = |change: Value, words: &str| assert_rejects::<Site>(&base, &change, words);
    rejects(json!({ "cells": [{ "name": "b", "spare": true }] }), "at least one cell that is not a spare");
    rejects(json!({ "cells": [{ "name": "b" }, { "name": "A" }] }), "must be the name of an Orchestrator");
    rejects(tenant("red", "c"), "pin must be the name of one of spec.cells");
    rejects(tenant("Red", "a"), "must be the name of a namespace");
    rejects(json!({ "isolateAboveFiles": 0 }), "at least 1");
    rejects(json!({ "isolateAfter": "soon" }), "must be a duration");
    rejects(json!({ "router": { "replicas": 0 } }), "between 1 and 32");
    rejects(json!({ "controller": { "resources": { "requests": { "cpu": "plenty" } } } }), "must be a quantity");
    rejects(json!({ "storage": { "url": "file:///site" } }), "url must be");
    rejects(json!({ "storage": { "url": "s3://bucket/x", "endpoint": "http://minio:9000" } }), "allowHttp: true");
    rejects(json!({ "storage": { "url": "s3://bucket/x", "endpoint": "minio:9000" } }), "endpoint must be");
    rejects(json!({ "storage": { "url": "gs://bucket/x", "region": "eu" } }), "are for s3://");
    let statuses = [json!({ "cells": [{ "name": "a" }] }), json!({ "cells": [{ "name": "a", "kind": "shared" }] })];
    assert_fixed_once_used::<Site>(&base, &json!({ "storage": { "url": "s3://bucket/y" } }), statuses, "cannot change");
    assert_ne!(rejections::<Site>("7site", &base, None), [""; 0]);
    assert_ne!(rejections::<Site>(&format!("site-{}", "x".repeat(40)), &base, None), [""; 0]);
}

#[test]
fn invalid_web_server_is_rejected() {
    let oidc = |issuer: &str, tenant: &str| {
        let grants = json!([{ "group": "analysts", "role": "analyst", "tenant": tenant }]);
        json!({ "oidc": { "issuer": issuer, "clientId": "dragnet", "grants": grants } })
    };
    let valid =
        json!({ "publicUrl": "https://dragnet.example.com:8443", "ingress": { "host": "dragnet.example.com" } });
    let valid = json!({ "web": merged(&valid, &oidc("https://login.example.com", "*")) });
    let site = json!({ "storage": { "url": "s3://bucket/x" }, "cells": [{ "name": "a" }] });
    for (web, words) in [
        (json!({ "replicas": 0 }), "between 1 and 32"),
        (json!({ "publicUrl": "https://example.com/dragnet" }), "without a path"),
        (json!({ "ingress": { "host": "*.example.com" } }), "must be a lowercase host name"),
        (oidc("http://login.example.com", "red"), "must begin with https://"),
        (oidc("https://login.example.com", ""), "or * for all tenants"),
    ] {
        assert_rejects::<Orchestrator>(&merged(&orchestrator(), &valid), &json!({ "web": web }), words);
        assert_rejects::<Site>(&merged(&site, &valid), &json!({ "web": web }), words);
    }
}

/// Like `assert_rejects`, for the web server of both an Orchestrator and a Site.
fn assert_rejects_web(valid: &Value, change: &Value, words: &str) {
    let site = json!({ "storage": { "url": "s3://bucket/x" }, "cells": [{ "name": "a" }] });
    let (change, valid) = (json!({ "web": merged(valid, change) }), json!({ "web": valid }));
    assert_rejects::<Orchestrator>(&merged(&orchestrator(), &valid), &change, words);
    assert_rejects::<Site>(&merged(&site, &valid), &change, words);
}

#[test]
fn grant_names_one_group_or_user() {
    let oidc = |holders: &[Value]| {
        let role = json!({ "role": "analyst", "tenant": "red" });
        let grants: Vec<Value> = holders.iter().map(|holder| merged(&role, holder)).collect();
        json!({ "oidc": { "issuer": "https://login.example.com", "clientId": "dragnet", "grants": grants } })
    };
    let valid =
        oidc(&[json!({ "group": "a" }), json!({ "subject": "auth0|7" }), json!({ "email": "ana@example.com" })]);
    for (holder, words) in [
        (json!({}), "exactly one of group, subject and email"),
        (json!({ "group": "a", "subject": "7" }), "exactly one of group, subject and email"),
        (json!({ "email": "*@example.com" }), "without wildcards"),
    ] {
        assert_rejects_web(&valid, &oidc(&[holder]), words);
    }
}

#[test]
fn invalid_upload_quota_is_rejected() {
    let quota = json!({ "uploadQuota": { "perTenant": "10Gi", "tenants": { "red": "1Ti", "blue": "0" } } });
    let valid = merged(&quota, &json!({ "uploads": { "url": "s3://bucket/uploads" } }));
    for (quota, words) in [
        (json!({ "perTenant": "10 GB" }), "must be a quantity such as 10Gi"),
        (json!({ "tenants": { "red": "-1Gi" } }), "must be a quantity such as 10Gi"),
        (json!({ "tenants": { "*": "1Gi" } }), "use perTenant for all tenants"),
    ] {
        assert_rejects_web(&valid, &json!({ "uploadQuota": quota }), words);
    }
    assert_rejects_web(&json!({}), &quota, "web.uploadQuota requires web.uploads");
}

#[test]
fn invalid_proxies_are_rejected() {
    let proxy = json!({
        "url": "http://proxy.example.com:3128",
        "noProxy": ["example.com", ".example.org", "*.example.net", "10.0.0.0/8", "fd00::1"],
        "trustedHosts": ["hooks.example.com"]
    });
    let valid = json!({ "proxy": proxy, "trustedProxies": ["10.0.0.0/24", "192.0.2.1", "fd00::/8"] });
    for (change, words) in [
        (json!({ "url": "http://me:word@proxy.example.com" }), "put credentials in proxy.credentialsSecret"),
        (json!({ "noProxy": ["*"] }), "proxy.noProxy must be one host name"),
        (json!({ "noProxy": ["a.example.com,b.example.com"] }), "proxy.noProxy must be one host name"),
        (json!({ "trustedHosts": ["example.com:443"] }), "proxy.trustedHosts must be one host name"),
    ] {
        assert_rejects_web(&valid, &json!({ "proxy": merged(&proxy, &change) }), words);
    }
    assert_rejects_web(&valid, &json!({ "trustedProxies": ["traefik"] }), "an IP address or a CIDR range");
    let socks = json!({ "proxy": { "url": "socks5://proxy.example.com" } });
    assert_rejects::<Orchestrator>(&merged(&orchestrator(), &json!({ "proxy": proxy })), &socks, "proxy.url must be");
}

#[test]
fn durations_may_have_days() {
    let forget_after = |span: &str| {
        rejections::<Orchestrator>("x", &merged(&orchestrator(), &json!({ "forgetAfter": span })), None).join("; ")
    };
    for span in ["30d", "1d12h", "3650d", "0d1h", "720h"] {
        assert_eq!(forget_after(span), "", "{span}");
    }
    for span in ["3650d1s", "0d"] {
        assert_eq!(forget_after(span), "forgetAfter must be between 1h and 87600h, which is ten years", "{span}");
    }
    for span in ["1h1d", "1w"] {
        assert!(forget_after(span).contains("must be a duration such as"), "{span}");
    }
    let corpus = json!({ "url": "s3://bucket/files", "listingInterval": "30d" });
    assert_rejects::<Corpus>(&corpus, &json!({ "listingInterval": "31d" }), "between 1s and 720h");
    let dataset = json!({ "versions": { "url": "s3://bucket/d" }, "maxAge": "7d", "rollout": { "wait": "7d" } });
    assert_rejects::<BatchDataset>(&dataset, &json!({ "rollout": { "wait": "8d" } }), "at most 168h");
}

#[test]
fn no_rule_parses_a_duration_without_days() {
    for crd in crd::crds() {
        let schema = serde_json::to_string(&crd).unwrap();
        assert!(!schema.contains("duration(self)"), "{}: use Span::range", crd.spec.names.kind);
    }
}

#[test]
fn invalid_datasets_corpora_and_rulesets_are_rejected() {
    let dataset = json!({ "versions": { "url": "s3://bucket/d" } });
    assert_rejects::<BatchDataset>(&dataset, &json!({ "shards": 0 }), "shards must be between 1 and 64");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "replicas": 17 }), "replicas must be between 0 and 16");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "keep": 1 }), "keep must be between 2 and 100");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "versions": { "url": "d" } }), "url must be");
    assert_rejects::<BatchDataset>(
        &dataset,
        &json!({ "build": { "scratch": { "size": "0" } } }),
        "above zero, such as 100Gi",
    );
    let source =
        json!({ "storage": { "url": "s3://bucket/t" }, "format": "csv", "key": "k", "value": "v", "columns": ["c"] });
    assert_rejects::<BatchDataset>(&dataset, &json!({ "source": source }), "either value (one column) or columns");
    let corpus = json!({ "url": "s3://bucket/files" });
    assert_rejects::<Corpus>(&corpus, &json!({ "url": "bucket" }), "url must be");
    assert_rejects::<Corpus>(&corpus, &json!({ "url": "file:///var/run/secrets" }), "url must be s3://bucket/prefix");
    assert_rejects::<Corpus>(&corpus, &json!({ "listingInterval": "0s" }), "between 1s and 720h");
    assert_rejects::<Corpus>(&corpus, &json!({ "maxFileSize": "0" }), "maxFileSize must be");
    assert_rejects::<Corpus>(&corpus, &json!({ "keepResultsFor": "91d" }), "keepResultsFor must be at most 90d");
    let declared = merged(&corpus, &json!({ "datasets": ["nsrl:good", "bazaar:bad", "packages"] }));
    assert_rejects::<Corpus>(&declared, &json!({ "datasets": ["nsrl:known"] }), "must be NAME, NAME:good or NAME:bad");
    let budgeted = merged(&corpus, &json!({ "readBudget": "500Gi" }));
    assert_rejects::<Corpus>(&budgeted, &json!({ "readBudget": "101%" }), "readBudget must be a size");
    let with_hosts = merged(&corpus, &json!({ "hostPattern": "{host}/" }));
    assert_rejects::<Corpus>(&with_hosts, &json!({ "hostPattern": "HOST/" }), "hostPattern must contain");
    let highest = json!({ "archives": { "maxDepth": 64, "maxMembers": 10_000_000, "maxTotalSize": "1Ti" } });
    let highest = merged(&highest, &json!({ "archives": { "maxContainerSize": "1Ti" } }));
    for (field, invalid) in [
        ("maxDepth", [json!(0), json!(65)]),
        ("maxMembers", [json!(0), json!(10_000_001)]),
        ("maxTotalSize", [json!("500m"), json!("1025Gi")]),
        ("maxContainerSize", [json!("0"), json!("1025Gi")]),
    ] {
        for value in invalid {
            let (change, words) = (json!({ "archives": { field: value } }), format!("archives.{field} must be"));
            assert_rejects::<Corpus>(&merged(&corpus, &highest), &change, &words);
        }
    }
    for used in [json!({ "files": 1 }), json!({ "files": 0, "gone": 1 })] {
        let statuses = [json!({ "orchestrator": "a", "files": 0, "gone": 0 }), used];
        assert_fixed_once_used::<Corpus>(
            &corpus,
            &json!({ "url": "s3://bucket/others" }),
            statuses,
            "url cannot change",
        );
    }
    let rules = json!({ "sources": [{ "name": "a.yar", "inline": "rule a { condition: true }" }] });
    assert_rejects::<YaraRuleset>(&rules, &json!({ "sources": [] }), "at least one entry");
    assert_rejects::<YaraRuleset>(&rules, &json!({ "sources": [{ "name": "a.yar" }] }), "one of inline and configMap");
    let both = json!({ "sources": [{ "name": "a.yar", "inline": "x", "configMap": { "name": "c", "key": "k" } }] });
    assert_rejects::<YaraRuleset>(&rules, &both, "one of inline and configMap");
    assert_rejects::<YaraRuleset>(
        &rules,
        &json!({ "sources": [{ "name": "../a", "inline": "x" }] }),
        "only letters, digits",
    );
    let digit_first = json!({ "variables": [{ "name": "1st", "value": "x" }] });
    assert_rejects::<YaraRuleset>(&rules, &digit_first, "not begin with a digit");
    let inline = |name: &str, length: usize| json!({ "name": name, "inline": "x".repeat(length) });
    let large = json!({ "sources": [inline("a", 1_000_001)] });
    assert_rejects::<YaraRuleset>(&rules, &large, "split larger rules across ConfigMaps");
    let together = json!({ "sources": [inline("a", 600_000), inline("b", 600_000)] });
    assert_rejects::<YaraRuleset>(&rules, &together, "in total; split larger rules across ConfigMaps");
}

#[test]
fn numbers_out_of_range_are_rejected() {
    let dataset = json!({ "versions": { "url": "s3://bucket/d" } });
    let with = |part: &str, field: &str, value: Value| {
        let mut change = json!({});
        change[part][field] = value;
        change
    };
    let rejects = |part: &str, field: &str, value: Value, words: &str| {
        assert_rejects::<BatchDataset>(&dataset, &with(part, field, value), words);
    };
    rejects("build", "parallelism", json!(0), "build.parallelism must be between 1 and 64");
    rejects("build", "parallelism", json!(65), "build.parallelism must be between 1 and 64");
    rejects("build", "retries", json!(-1), "build.retries must be between");
    rejects("build", "keep", json!(1), "build.keep must be between 2 and 1000");
    rejects("rollout", "canaryPercent", json!(101), "canaryPercent must be between");
    rejects("build", "deadline", json!("1s"), "build.deadline must be between 10s and 168h");
    rejects("rollout", "deadline", json!("1s"), "rollout.deadline must be between 5s and 168h");
    rejects("rollout", "wait", json!("200h"), "rollout.wait must be at most 168h");
    rejects("rollout", "maxErrorsPerMille", json!(1001), "maxErrorsPerMille must be between");
    rejects("rollout", "maxKeyLossPercent", json!(101), "maxKeyLossPercent must be between");
    let worker = json!({ "replicas": 1, "cores": 1 });
    for step in ["maxStepUp", "maxStepDown"] {
        let mut change = json!({ "autoscaling": { "minReplicas": 0, "maxReplicas": 2 } });
        change["autoscaling"][step] = json!(0);
        self::assert_rejects::<ScanWorker>(
            &worker,
            &change,
            &format!("autoscaling.{step} must be between 1 and 10000"),
        );
    }
}

#[test]
fn invalid_settings_of_scheduled_builds_are_rejected() {
    let source =
        json!({ "storage": { "url": "s3://bucket/in" }, "format": "parquet", "key": "k", "partitioned": true });
    let dataset = json!({ "versions": { "url": "s3://bucket/d" }, "source": source });
    let first_wins = json!({ "source": merged(&source, &json!({ "onDuplicate": "first" })) });
    assert_rejects::<BatchDataset>(&dataset, &first_wins, "onDuplicate must be error");
    for schedule in ["daily", "* * * *", "@every 1 day"] {
        let change = json!({ "build": { "schedule": schedule } });
        assert_rejects::<BatchDataset>(&dataset, &change, "build.schedule must be a cron expression");
    }
    for schedule in ["0 3 ? * 1", "? 3 * * *", "@midnight", "@yearly", "@annually"] {
        let scheduled = merged(&dataset, &json!({ "build": { "schedule": schedule } }));
        assert_eq!(rejections::<BatchDataset>("x", &scheduled, None), [""; 0], "{schedule}");
    }
    assert_rejects::<BatchDataset>(&dataset, &json!({ "maxAge": "9s" }), "maxAge must be at least 10s");
}

#[test]
fn rocksdb_source_has_a_column_family_instead_of_columns() {
    let source = json!({ "storage": { "url": "s3://bucket/in" }, "format": "rocksdb", "columnFamily": "users" });
    let dataset = json!({ "versions": { "url": "s3://bucket/d" }, "source": source });
    for (change, words) in [
        (json!({ "key": "k" }), "remove key, value and columns"),
        (json!({ "value": "v" }), "remove key, value and columns"),
        (json!({ "columns": ["c"] }), "remove key, value and columns"),
        (json!({ "format": "csv" }), "source.key is required"),
        (json!({ "format": "csv", "key": "k" }), "columnFamily requires format rocksdb"),
    ] {
        assert_rejects::<BatchDataset>(&dataset, &json!({ "source": merged(&source, &change) }), words);
    }
}

#[test]
fn prefix_is_set_in_one_place_and_fixed_once_served() {
    let bare = json!({ "versions": { "url": "s3://bucket/d" } });
    let external = |prefix: &str| merged(&bare, &json!({ "prefix": prefix }));
    let built = |prefix: &str| {
        let source = json!({ "storage": { "url": "s3://bucket/in" }, "format": "csv", "key": "k", "prefix": prefix });
        merged(&bare, &json!({ "source": source }))
    };
    assert_rejects::<BatchDataset>(&built("a:"), &json!({ "prefix": "a:" }), "set source.prefix instead");
    let (waiting, serving) = (json!({ "observedGeneration": 1 }), json!({ "servingVersion": "000001-aaaaaaaa" }));
    for (old, new, is_allowed) in [
        (external("a:"), external("a:"), true),
        (built("a:"), external("a:"), true),
        (external("a:"), built("a:"), true),
        (built("a:"), built("b:"), true),
        (built(""), bare.clone(), true),
        (external("a:"), external("b:"), false),
        (external("a:"), built("b:"), false),
        (external("a:"), bare.clone(), false),
        (bare.clone(), external("a:"), false),
        (built("a:"), bare.clone(), false),
    ] {
        assert_eq!(rejections_with_status::<BatchDataset>("x", &new, Some(&old), Some(&waiting)), [""; 0]);
        let messages = rejections_with_status::<BatchDataset>("x", &new, Some(&old), Some(&serving));
        assert_eq!(messages.is_empty(), is_allowed, "{old} to {new}: {messages:?}");
        assert!(messages.iter().all(|message| message.contains("prefix cannot change")), "{messages:?}");
    }
}

#[test]
fn fields_are_fixed_once_they_have_had_an_effect() {
    let dataset = json!({ "versions": { "url": "s3://bucket/d" }, "shards": 2 });
    let running = json!({ "job": "j", "input": "i", "phase": "Running" });
    let built = merged(&running, &json!({ "version": "000001-aaaaaaaa" }));
    for (change, used, words) in [
        (json!({ "versions": { "url": "s3://bucket/e" } }), json!({ "build": built }), "versions.url cannot change"),
        (json!({ "shards": 3 }), json!({ "servingVersion": "000001-aaaaaaaa" }), "shards cannot change"),
    ] {
        assert_fixed_once_used::<BatchDataset>(&dataset, &change, [json!({ "build": running }), used], words);
    }
    assert_reference_is_fixed_once_used::<Corpus>(&json!({ "url": "s3://bucket/files" }));
    assert_reference_is_fixed_once_used::<YaraRuleset>(&json!({ "sources": [{ "name": "a.yar", "inline": "x" }] }));
}

#[test]
fn only_the_current_orchestrator_can_be_referenced_later() {
    let bare = json!({ "sources": [{ "name": "a.yar", "inline": "x" }] });
    let named = |name: &str| merged(&bare, &json!({ "orchestratorRef": { "name": name } }));
    let status = json!({ "orchestrator": "a" });
    let messages = |name: &str| rejections_with_status::<YaraRuleset>("x", &named(name), Some(&bare), Some(&status));
    assert_eq!(messages("a"), [""; 0]);
    assert!(
        messages("b").iter().any(|message| message.contains("orchestratorRef cannot change")),
        "{:?}",
        messages("b")
    );
    assert_eq!(rejections::<YaraRuleset>("x", &named("b"), Some(&bare)), [""; 0], "no Orchestrator manages it yet");
}

#[test]
fn site_reference_is_exclusive_and_fixed_once_used() {
    fn check<K: CustomResourceExt>(bare: &Value) {
        let named = |name: &str| merged(bare, &json!({ "siteRef": { "namespace": "shared", "name": name } }));
        let (a, b) = (named("a"), named("b"));
        assert_rejects::<K>(&a, &json!({ "orchestratorRef": { "name": "a" } }), "either orchestratorRef or siteRef");
        let update = |old, new, status: Value| rejections_with_status::<K>("x", new, Some(old), Some(&status));
        let in_site = || json!({ "site": "shared/a" });
        assert_eq!(update(&a, &a, in_site()), [""; 0]);
        assert_eq!(update(&a, &b, json!({ "observedGeneration": 1 })), [""; 0], "a wrong reference can be fixed");
        let in_cluster = json!({ "orchestrator": "a" });
        for messages in [update(&a, &b, in_site()), update(&a, bare, in_site()), update(bare, &a, in_cluster)] {
            assert!(messages.iter().any(|message| message.contains("siteRef cannot change")), "{messages:?}");
        }
    }
    check::<Corpus>(&json!({ "url": "s3://bucket/files" }));
    check::<YaraRuleset>(&json!({ "sources": [{ "name": "a.yar", "inline": "x" }] }));
    check::<AlertDestination>(&slack());
}

fn slack() -> Value {
    json!({ "format": "slack", "urlFrom": { "key": "url" } })
}

#[test]
fn invalid_alert_destination_is_rejected() {
    let webhook = json!({ "format": "ocsf", "url": "https://siem.example/in", "secretFrom": { "key": "secret" } });
    for (base, change, words) in [
        (&webhook, json!({ "urlFrom": { "key": "url" } }), "either url or urlFrom"),
        (&webhook, json!({ "url": "https://siem.example/in?token=x" }), "use urlFrom for a URL with a query"),
        (&webhook, json!({ "url": "https://me:word@siem.example/in" }), "url must be http://host/path"),
        (&webhook, json!({ "format": "slack" }), "takes only urlFrom"),
        (&webhook, json!({ "maxPerRulePerHour": -1 }), "0 means no limit"),
        (&webhook, json!({ "batchSize": 0 }), "batchSize must be between"),
        (&webhook, json!({ "webUrl": "https://dragnet.example/ui" }), "without a path"),
        (&slack(), json!({ "format": "splunk-hec" }), "secretFrom is required"),
        (&webhook, json!({ "format": "s3-tags", "roleArn": "arn:a" }), "replaces secretFrom"),
        (&slack(), json!({ "roleArn": "arn:a" }), "only for the format s3-tags"),
    ] {
        assert_rejects::<AlertDestination>(base, &change, words);
    }
    let header = |name: &str| json!({ "headers": [{ "name": name, "valueFrom": { "key": "api-key" } }] });
    let with_header = merged(&webhook, &header("X-Api-Key"));
    assert_rejects::<AlertDestination>(&with_header, &header("X-Api-Key:"), "without a colon or spaces");
    assert_ne!(rejections::<AlertDestination>(&"d".repeat(64), &webhook, None), [""; 0]);
    let named = |name: &str| merged(&webhook, &json!({ "orchestratorRef": { "name": name } }));
    assert_reference_is_fixed_once_used::<AlertDestination>(&webhook);
    let status = json!({ "orchestrator": "a" });
    assert_ne!(rejections_with_status::<AlertDestination>("x", &named("b"), Some(&webhook), Some(&status)), [""; 0]);
}

#[test]
fn invalid_feed_is_rejected() {
    let git = json!({ "git": { "url": "https://git.example/acme/rules.git", "ref": "main", "path": "yara" } });
    let ruleset = json!({ "feed": git });
    for (feed, words) in [
        (json!({}), "one of feed.git and feed.url"),
        (merged(&git, &json!({ "url": "https://rules.example/all.zip" })), "one of feed.git and feed.url"),
        (json!({ "git": { "url": "git@git.example:acme/rules.git" } }), "feed.git.url must be https://host/path"),
        (json!({ "url": "https://rules.example/all.zip?key=x" }), "put credentials in feed.credentialsSecret"),
        (json!({ "url": "https://ada:x@rules.example/{token}" }), "feed.url must be https://host/path"),
        (merged(&git, &json!({ "tokenHeader": "Auth-Key" })), "feed.tokenHeader needs feed.credentialsSecret"),
        (merged(&git, &json!({ "interval": "1s" })), "feed.interval must be between"),
        (merged(&git, &json!({ "interval": "often" })), "must be a duration"),
        (merged(&git, &json!({ "maxLossPercent": 101 })), "feed.maxLossPercent must be between"),
        (merged(&git, &json!({ "readBudget": "101%" })), "feed.readBudget must be a size"),
    ] {
        assert_rejects::<YaraRuleset>(&ruleset, &json!({ "feed": feed }), words);
    }
    let sources = json!({ "sources": [{ "name": "a.yar", "inline": "x" }] });
    assert_rejects::<YaraRuleset>(&ruleset, &sources, "either sources or feed");
    assert_rejects::<YaraRuleset>(&ruleset, &json!({ "priorityClass": "urgent" }), "priorityClass must be sweep");
    let neither = rejections::<YaraRuleset>("x", &json!({ "paused": true }), None);
    assert_eq!(neither, ["sources must have at least one entry, unless feed is set"]);

    let site = json!({ "storage": { "url": "s3://bucket/site" }, "cells": [{ "name": "a" }] });
    let (valid, invalid) = (json!({ "allowedFeeds": ["https://git.example/acme"] }), json!({ "allowedFeeds": ["*"] }));
    assert_rejects::<Orchestrator>(&merged(&orchestrator(), &valid), &invalid, "allowedFeeds must be URLs");
    assert_rejects::<Site>(&merged(&site, &valid), &invalid, "allowedFeeds must be URLs");
}

#[test]
fn override_needs_one_rule_an_effect_and_a_reason() {
    let disabled = json!({ "rule": "a", "disabled": true, "reason": "noisy" });
    let lowered = json!({ "rule": "a", "namespace": "web", "severity": "low", "reason": "adware" });
    let ruleset = json!({ "sources": [{ "name": "a.yar", "inline": "x" }], "overrides": [disabled, lowered] });
    for (change, words) in [
        (json!({ "rule": "web_*" }), "the name of one rule"),
        (json!({ "rule": "web:a" }), "put its file in overrides[].namespace"),
        (json!({ "disabled": false }), "must set disabled: true, a severity, or both"),
        (json!({ "reason": " \n" }), "must say why"),
    ] {
        assert_rejects::<YaraRuleset>(&ruleset, &json!({ "overrides": [merged(&disabled, &change)] }), words);
    }
}

#[test]
fn events_and_index_are_validated() {
    let queue = "https://sqs.test/1/q";
    let corpus = json!({ "url": "s3://bucket/files", "events": { "source": "SQS", "queueUrl": queue }, "index": { "percent": 8 } });
    for (change, message) in [
        (json!({ "events": { "source": "Webhook", "queueUrl": queue } }), "events.queueUrl is required"),
        (
            json!({ "events": { "source": "SQS", "queueUrl": "https://a:b@sqs.test/1/q" } }),
            "events.queueUrl must be a URL",
        ),
        (json!({ "index": { "percent": 1 } }), "index.percent must be between"),
        (json!({ "index": { "percent": 9 } }), "index.percent must be between"),
    ] {
        assert_rejects::<Corpus>(&corpus, &change, message);
    }
    let webhook = json!({ "url": "s3://bucket/files", "events": { "source": "Webhook" } });
    assert_rejects::<Corpus>(&webhook, &json!({ "events": { "source": "SQS" } }), "events.queueUrl is required");

    let site = json!({ "storage": { "url": "s3://bucket/site" }, "cells": [{ "name": "a" }] });
    let (valid, invalid) = (json!({ "allowedQueues": [queue] }), json!({ "allowedQueues": ["*"] }));
    assert_rejects::<Orchestrator>(&merged(&orchestrator(), &valid), &invalid, "allowedQueues must be URLs");
    assert_rejects::<Site>(&merged(&site, &valid), &invalid, "allowedQueues must be URLs");
}

#[test]
fn shared_fields_are_validated_in_every_kind() {
    let dataset = json!({
        "versions": { "url": "s3://bucket/d" }, "volume": { "size": "10Gi", "storageClassName": "fast" }
    });
    let worker = json!({ "replicas": 1, "cores": 1 });
    let corpus = json!({ "url": "s3://bucket/files" });
    let rules = json!({ "sources": [{ "name": "a.yar", "inline": "x" }] });
    let long = "x".repeat(60);
    assert_ne!(rejections::<BatchDataset>("7dataset", &dataset, None), [""; 0]);
    assert_ne!(rejections::<BatchDataset>(&format!("dataset-{long}"), &dataset, None), [""; 0]);
    assert_ne!(rejections::<ScanWorker>("7worker", &worker, None), [""; 0]);
    assert_ne!(rejections::<ScanWorker>(&format!("worker-{long}"), &worker, None), [""; 0]);
    assert_ne!(rejections::<Corpus>(&format!("corpus-{long}"), &corpus, None), [""; 0]);
    assert_ne!(rejections::<YaraRuleset>(&format!("rules-{long}"), &rules, None), [""; 0]);

    let plenty = json!({ "resources": { "requests": { "cpu": "plenty" } } });
    assert_rejects::<Orchestrator>(&orchestrator(), &plenty, "must be a quantity");
    assert_rejects::<BatchDataset>(&dataset, &plenty, "must be a quantity");
    let at = |endpoint: &str| json!({ "versions": { "url": "s3://bucket/d", "endpoint": endpoint } });
    assert_rejects::<BatchDataset>(&dataset, &at("http://minio:9000"), "allowHttp: true");
    assert_rejects::<BatchDataset>(&dataset, &at("minio:9000"), "endpoint must be https://host");
    let keys = json!({ "versions": { "url": "gs://bucket/d", "credentialsSecret": { "name": "keys" } } });
    assert_rejects::<BatchDataset>(&dataset, &keys, "spec.pods.serviceAccountName");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "access": {} }), "omit it to allow unauthenticated clients");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "version": "yesterday" }), "version must be latest");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "rollout": { "wait": "soon" } }), "must be a duration");
    assert_rejects::<BatchDataset>(&dataset, &json!({ "volume": { "size": "0" } }), "above zero");
    let volume = |size: &str, class: &str| json!({ "volume": { "size": size, "storageClassName": class } });
    let (smaller, has) = (merged(&dataset, &volume("5Gi", "fast")), json!({ "volumeCapacity": "10Gi" }));
    let message = rejections_with_status::<BatchDataset>("x", &smaller, Some(&dataset), Some(&has)).join(" ");
    assert!(message.contains("cannot shrink"), "{message}");
    assert_class_is_fixed_once_bound::<BatchDataset>(&merged(&dataset, &volume("10Gi", "fast")));

    assert_rejects::<ScanWorker>(&worker, &json!({ "storage": { "endpoint": "minio:9000" } }), "endpoint must be");
    assert_rejects::<ScanWorker>(&worker, &json!({ "fileTimeout": "soon" }), "must be a duration");
    let below = json!({ "autoscaling": { "minReplicas": -1, "maxReplicas": 2 } });
    assert_rejects::<ScanWorker>(&worker, &below, "minReplicas must be between");
    assert_rejects::<Corpus>(&corpus, &json!({ "listingInterval": "soon" }), "must be a duration");

    let (other, status) = (json!({ "orchestratorRef": { "name": "b" } }), json!({ "orchestrator": "a" }));
    let moved = rejections_with_status::<Corpus>("x", &merged(&corpus, &other), Some(&corpus), Some(&status));
    assert_ne!(moved, [""; 0]);
    let moved = rejections_with_status::<ScanWorker>("x", &merged(&worker, &other), Some(&worker), Some(&status));
    assert_ne!(moved, [""; 0]);
}

/// Checks the rules for names and references that `Credential` and `SuppressionList` share.
fn assert_checks_name_and_references<K: CustomResourceExt>(base: &Value) {
    let name = |length: usize| format!("{:x<length$}", K::api_resource().plural);
    assert_eq!(rejections::<K>(&name(40), base, None), [""; 0]);
    assert_eq!(rejections::<K>(&name(41), base, None), ["metadata.name must have at most 40 characters"]);
    let (site, other) = (json!({ "siteRef": { "name": "s" } }), json!({ "orchestratorRef": { "name": "b" } }));
    let referring = merged(base, &json!({ "orchestratorRef": { "name": "a" } }));
    assert_rejects::<K>(&referring, &site, "not both");
    assert_reference_is_fixed_once_used::<K>(base);
    let status = json!({ "orchestrator": "a" });
    let change_to = |spec: &Value| rejections_with_status::<K>("x", spec, Some(base), Some(&status)).join(" ");
    assert_eq!(change_to(&referring), "");
    assert!(change_to(&merged(base, &other)).contains("other than status.orchestrator"));
    assert!(change_to(&merged(base, &site)).contains("siteRef cannot change"));
}

#[test]
fn malformed_and_reserved_metadata_is_rejected() {
    fn check<K: CustomResourceExt>(bare: &Value) {
        let labels = json!({ "team": "", "example.com/Cost_center": "a.1", "app.kubernetes.io/version": "1" });
        let valid =
            json!({ "commonMetadata": { "labels": labels, "annotations": { "dragnet.dev.example/a": "any text" } } });
        for (metadata, words) in [
            (json!({ "labels": { "my team": "red" } }), "a key must be a name"),
            (json!({ "labels": { "team": "red team" } }), "a label's value"),
            (json!({ "labels": { "app.kubernetes.io/instance": "other" } }), "reserved keys"),
            (json!({ "annotations": { "dragnet.dev/template": "x" } }), "reserved keys"),
        ] {
            assert_rejects::<K>(&merged(bare, &valid), &json!({ "commonMetadata": metadata }), words);
        }
    }
    check::<Orchestrator>(&orchestrator());
    check::<ScanWorker>(&json!({ "replicas": 1, "cores": 1 }));
    check::<BatchDataset>(&json!({ "versions": { "url": "s3://bucket/d" }, "volume": { "size": "10Gi" } }));
    check::<Site>(&json!({ "storage": { "url": "s3://bucket/site" }, "cells": [{ "name": "a" }] }));
    check::<Credential>(&json!({ "role": "ingest", "lifetime": "2h" }));
}

#[test]
fn invalid_credential_is_rejected() {
    let credential = json!({ "role": "ingest", "lifetime": "2d", "overlap": "24h" });
    assert_checks_name_and_references::<Credential>(&credential);
    assert_eq!(rejections::<Credential>("brief", &json!({ "role": "ingest", "lifetime": "1h" }), None), [""; 0]);
    let statuses = [json!({ "orchestrator": "a" }), json!({ "orchestrator": "a", "tokenId": "1" })];
    assert_fixed_once_used::<Credential>(&credential, &json!({ "role": "verdict" }), statuses, "role cannot change");
    for (change, words) in [
        (json!({ "overlap": "1d1s" }), "at most half of lifetime"),
        (json!({ "overlap": "0s" }), "at least 1s"),
        (json!({ "overlap": "soon" }), "must be a duration"),
        (json!({ "lifetime": "59m", "overlap": "1s" }), "between 1h and 8784h"),
        (json!({ "lifetime": "366d1s" }), "between 1h and 8784h"),
    ] {
        assert_rejects::<Credential>(&credential, &change, words);
    }
}

#[test]
fn invalid_suppression_list_is_rejected() {
    let by_hash = json!({ "sha256": "aB".repeat(32), "reason": "ours", "expiresAt": "2020-01-31T00:00:00+01:00" });
    let by_rule = json!({ "ruleset": "web", "rule": "shell", "path": "vendor/*", "reason": "ours" });
    let valid = json!({ "entries": [by_hash, by_rule] });
    assert_checks_name_and_references::<SuppressionList>(&valid);
    for (entry, words) in [
        (json!({ "rule": "shell", "reason": "ours" }), "or rule and path"),
        (merged(&by_hash, &json!({ "ruleset": "web" })), "sha256 alone"),
        (merged(&by_hash, &json!({ "sha256": "ab" })), "64 hexadecimal digits"),
        (merged(&by_rule, &json!({ "expiresAt": "30d" })), "must be a time"),
        (merged(&by_rule, &json!({ "reason": " " })), "must say why"),
    ] {
        assert_rejects::<SuppressionList>(&valid, &json!({ "entries": [entry] }), words);
    }
}

/// Returns the cases of all tests above.
fn all_cases() -> Vec<Case> {
    CASES.take();
    accepts_the_url_form_of_each_cloud();
    invalid_orchestrator_is_rejected();
    an_orchestrator_may_change_within_limits();
    names_that_are_invalid_for_pods_are_rejected();
    resources_take_16_integers_or_quantities();
    invalid_scan_worker_is_rejected();
    invalid_site_is_rejected();
    invalid_web_server_is_rejected();
    grant_names_one_group_or_user();
    invalid_upload_quota_is_rejected();
    invalid_proxies_are_rejected();
    durations_may_have_days();
    invalid_datasets_corpora_and_rulesets_are_rejected();
    numbers_out_of_range_are_rejected();
    invalid_settings_of_scheduled_builds_are_rejected();
    rocksdb_source_has_a_column_family_instead_of_columns();
    prefix_is_set_in_one_place_and_fixed_once_served();
    fields_are_fixed_once_they_have_had_an_effect();
    only_the_current_orchestrator_can_be_referenced_later();
    site_reference_is_exclusive_and_fixed_once_used();
    invalid_alert_destination_is_rejected();
    invalid_feed_is_rejected();
    override_needs_one_rule_an_effect_and_a_reason();
    events_and_index_are_validated();
    shared_fields_are_validated_in_every_kind();
    invalid_credential_is_rejected();
    malformed_and_reserved_metadata_is_rejected();
    invalid_suppression_list_is_rejected();
    CASES.take()
}

/// Returns the messages of all rules in a schema.
fn messages_of(schema: &Value) -> BTreeSet<String> {
    let rules = schema["x-kubernetes-validations"].as_array().into_iter().flatten();
    let own = rules.filter_map(|rule| Some(rule["message"].as_str()?.to_owned()));
    let fields = schema["properties"].as_object().into_iter().flat_map(|fields| fields.values());
    let parts = fields.chain(schema.get("items")).chain(schema.get("additionalProperties"));
    own.chain(parts.flat_map(messages_of)).collect()
}

#[test]
fn every_rule_is_covered_by_a_test() {
    let cases = all_cases();
    let mut unseen = Vec::new();
    for crd in crd::crds() {
        let kind = crd.spec.names.kind;
        let seen =
            cases.iter().filter(|case| case.kind == kind).flat_map(|case| &case.messages).collect::<BTreeSet<_>>();
        let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
        let messages = messages_of(&serde_json::to_value(schema).unwrap());
        unseen.extend(messages.iter().filter(|message| !seen.contains(message)).map(|it| format!("{kind}: {it}")));
    }
    assert!(unseen.is_empty(), "{}", unseen.join("\n"));
}

/// The local CEL evaluation is only meaningful if a real API server gives the same results.
#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn api_server_gives_the_same_results() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    let definitions: Vec<_> = crd::crds().iter().map(|crd| crd::yaml(crd).unwrap()).collect();
    kubectl.apply(&definitions.join("\n---\n")).unwrap();
    kubectl.run(&["wait", "--for=condition=Established", "--timeout=60s", "crd", "--all"]).unwrap();

    let mut cases = all_cases();
    for (number, case) in cases.iter_mut().enumerate().filter(|(_, case)| case.name == "x") {
        case.name = format!("x-{number}");
    }
    let object = |cases: &Case, spec: &Value| {
        let metadata = json!({ "name": cases.name, "namespace": "default" });
        json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": cases.kind, "metadata": metadata, "spec": spec })
    };
    let before = cases.iter().filter_map(|case| Some(object(case, case.old.as_ref()?)));
    kubectl.apply(&list(before.collect())).unwrap();
    for case in cases.iter().filter(|case| case.status.is_some()) {
        let patch = json!({ "status": case.status }).to_string();
        kubectl
            .run(&["patch", &case.kind, &case.name, "--subresource=status", "--type=merge", "--patch", &patch])
            .unwrap();
    }
    let response = dry_run(&kubectl, &list(cases.iter().map(|case| object(case, &case.spec)).collect()));
    for case in &cases {
        let about = response.split_once(&format!("\"{}\" is invalid", case.name)).map(|(_, rest)| rest);
        let about = about.and_then(|rest| rest.split("\" is invalid").next()).unwrap_or_default();
        assert_eq!(about.is_empty(), case.messages.is_empty(), "{case:?}: {about}");
        // The two implementations word evaluation errors differently.
        for message in case.messages.iter().filter(|message| !message.starts_with("rule evaluation error")) {
            assert!(about.contains(message), "{} {}: {message:?} is not in {about}", case.kind, case.name);
        }
    }
    assert!(cases.iter().filter(|case| !case.messages.is_empty()).count() > 50, "too few cases are rejections");
}

/// Exceeds every schema limit of every kind, and checks that the error names the field.
#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn every_schema_limit_is_enforced_and_names_its_field() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    let mut cases = Vec::new();
    for crd in crd::crds() {
        kubectl.apply(&crd::yaml(&crd).unwrap()).unwrap();
        let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
        let schema = serde_json::to_value(schema).unwrap();
        let invalid = invalid_values(&schema["properties"]["spec"]);
        cases.extend(invalid.into_iter().map(|(path, spec)| (crd.spec.names.kind.clone(), path, spec)));
    }
    kubectl.run(&["wait", "--for=condition=Established", "--timeout=60s", "crd", "--all"]).unwrap();
    let object = |(number, (kind, _, spec)): (usize, &(String, String, Value))| {
        let metadata = json!({ "name": format!("limit-{number}"), "namespace": "default" });
        json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec })
    };
    let response = dry_run(&kubectl, &list(cases.iter().enumerate().map(object).collect()));
    for (number, (kind, path, spec)) in cases.iter().enumerate() {
        let about = response.split_once(&format!("\"limit-{number}\" is invalid")).map(|(_, rest)| rest);
        let about = about.and_then(|rest| rest.split("\" is invalid").next()).unwrap_or_default();
        assert!(about.contains(&format!("spec{path}: ")), "{kind}{path} with {spec}: {about}");
    }
    assert!(cases.len() > 50, "only {} limits were found", cases.len());
}

/// Returns, for each limit in a schema, the field's path and a minimal object that exceeds the limit.
fn invalid_values(schema: &Value) -> Vec<(String, Value)> {
    let mut invalid = Vec::new();
    let number = |key: &str| schema[key].as_u64().and_then(|number| usize::try_from(number).ok());
    let at_root = |value: Value| (String::new(), value);
    if schema["enum"].is_array() {
        invalid.push(at_root(json!("nonsense")));
    }
    if let Some(longest) = number("maxLength").filter(|longest| *longest < 10_000) {
        invalid.push(at_root(json!("x".repeat(longest + 1))));
    }
    if number("minLength").is_some_and(|shortest| shortest > 0) {
        invalid.push(at_root(json!("")));
    }
    // Schemas store integer limits as floats.
    let least = schema["minimum"].as_f64().and_then(|least| least.to_string().parse::<i64>().ok());
    invalid.extend(least.filter(|_| schema["type"] == "integer").map(|least| at_root(json!(least - 1))));
    if let Some(items) = schema["items"].as_object() {
        // Some lists require unique keys.
        let list_key = schema["x-kubernetes-list-map-keys"][0].as_str();
        let key = list_key.unwrap_or("name");
        let item = |number: usize| match items.get("properties") {
            Some(fields) if fields[key].is_object() => json!({ key: format!("x{number}") }),
            Some(_) => json!({}),
            None => json!(format!("x{number}")),
        };
        invalid.extend(number("maxItems").map(|most| at_root((0..=most).map(item).collect())));
        let inside = invalid_values(&schema["items"]);
        invalid.extend(inside.into_iter().map(|(path, mut value)| {
            if list_key.is_some() && value[key].is_null() {
                value[key] = json!("x"); // The server checks list keys before it validates the items.
            }
            (format!("[0]{path}"), json!([value]))
        }));
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let inside = invalid_values(field).into_iter();
        invalid.extend(inside.map(|(path, value)| (format!(".{name}{path}"), json!({ name: value }))));
    }
    if schema["additionalProperties"].is_object() {
        let inside = invalid_values(&schema["additionalProperties"]).into_iter();
        invalid.extend(inside.map(|(path, value)| (format!(".any{path}"), json!({ "any": value }))));
    }
    invalid
}

fn list(items: Vec<Value>) -> String {
    json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
}

/// Returns the server's response to a dry run of the objects.
fn dry_run(kubectl: &Kubectl, objects: &str) -> String {
    // Skips `kubectl`'s client-side validation, which stops at the first missing field.
    let apply = ["apply", "--validate=false", "--server-side", "--force-conflicts", "--dry-run=server", "--filename=-"];
    let output = testcluster::output(kubectl.command(&apply), Some(objects)).unwrap();
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn generated_crds_are_up_to_date() {
    for crd in crd::crds() {
        let path = format!("crds/{}_{}.yaml", crd.spec.group, crd.spec.names.plural);
        let stored = std::fs::read_to_string(testkit::package_path("../..").join(&path)).unwrap_or_default();
        assert!(stored == crd::yaml(&crd).unwrap(), "{path} is out of date; run `cargo xtask fix`");
    }
}
