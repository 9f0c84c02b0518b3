//! Tests of the operator against a real API server without controllers or nodes: what it writes and what it leaves
//! alone.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::process::{OPERATOR_NAMESPACE, Operator, install_crds};

const ORCHESTRATOR: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 3, storage: {url: 's3://bucket/x', credentialsSecret: {name: keys}}}
";

const WORKER: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: ScanWorker
metadata: {name: pool, namespace: default}
spec: {replicas: 2, cores: 2}
";

const KUBECTL_RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

pub(crate) fn condition(object: &Value, name: &str) -> Option<(String, String)> {
    let conditions = object["status"]["conditions"].as_array()?;
    let found = conditions.iter().find(|condition| condition["type"] == name)?;
    Some((found["status"].as_str()?.to_owned(), found["reason"].as_str()?.to_owned()))
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn waits_for_missing_crds() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let operator = Operator::start(&server, "one", &[]);
    let (status, reason) = eventually("readiness names the missing CRDs", || {
        operator.get("/readyz").filter(|(_, body)| body.contains("custom resource definitions are missing"))
    });
    assert_eq!(status, 503);
    assert!(reason.contains("Orchestrator, ScanWorker, BatchDataset, Site, Corpus, YaraRuleset"), "{reason}");
    assert!(reason.contains("AlertDestination"), "{reason}");
    assert_eq!(operator.get("/healthz").unwrap().0, 200, "a waiting operator is live");
    let other = Operator::start(&server, "two", &[]);
    eventually("the second replica waits too", || {
        other.get("/readyz").filter(|(_, body)| body.contains("are missing"))
    });
    assert_eq!(other.stop().code(), Some(0), "a waiting operator stops cleanly");
    install_crds(&server.kubectl());
    operator.wait_until_leading();
    assert_eq!(operator.get("/readyz").unwrap().0, 200);
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn waits_for_outdated_crds() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let mut older = kubectl.get("crd", "orchestrators.dragnet.dev").unwrap()["spec"]["versions"].take();
    let status = older.pointer_mut("/0/schema/openAPIV3Schema/properties/status/properties").unwrap();
    status.as_object_mut().unwrap().remove("restore").unwrap();
    kubectl.patch("crd", "orchestrators.dragnet.dev", &json!({ "spec": { "versions": older } })).unwrap();
    let is_published = || {
        let served = kubectl.run(&["get", "--raw", "/openapi/v3/apis/dragnet.dev/v1alpha1"]).ok()?;
        let served: Value = serde_json::from_str(&served).ok()?;
        let schema = &served["components"]["schemas"]["dev.dragnet.v1alpha1.Orchestrator"];
        let status = schema["properties"]["status"]["properties"].as_object()?;
        (!status.contains_key("restore")).then_some(())
    };
    eventually("the older schema is published", is_published);
    let operator = Operator::start(&server, "one", &[]);
    let (status, reason) = eventually("readiness names the outdated CRD", || {
        operator.get("/readyz").filter(|(_, body)| body.contains("older than this operator"))
    });
    assert_eq!(status, 503);
    assert!(reason.contains("status.restore of Orchestrator; upgrade the chart dragnet-crds"), "{reason}");
    install_crds(&kubectl);
    operator.wait_until_leading();
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn an_orchestrator_gets_its_objects_and_a_status() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();

    let set = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "main-orchestrator").ok()?);
    assert_eq!(set["spec"]["replicas"], 3);
    assert_eq!(set["spec"]["podManagementPolicy"], "Parallel");
    assert_eq!(set["spec"]["updateStrategy"]["type"], "OnDelete");
    assert_eq!(set["metadata"]["ownerReferences"][0]["kind"], "Orchestrator");
    for (kind, name) in [
        ("service", "main-orchestrator"),
        ("service", "main-orchestrator-peers"),
        ("serviceaccount", "main-orchestrator"),
        ("poddisruptionbudget", "main-orchestrator"),
    ] {
        eventually(&format!("there is {kind} {name}"), || kubectl.try_get(kind, name).ok()?);
    }
    let orchestrator = eventually("there is a status", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        condition(&orchestrator, "Ready").is_some().then_some(orchestrator)
    });
    assert_eq!(condition(&orchestrator, "Ready").unwrap(), ("False".to_owned(), "WaitingForPods".to_owned()));
    assert_eq!(condition(&orchestrator, "QuorumHealthy").unwrap().0, "Unknown");
    assert_eq!(orchestrator["status"]["observedGeneration"], 1);
    let found = eventually("an Event is published", || {
        let events = kubectl.list("events.events.k8s.io", None).ok()?;
        events.into_iter().find(|event| event["reason"] == "Created" && event["regarding"]["name"] == "main")
    });
    assert!(found["note"].as_str().unwrap().contains("3 pods"), "{found}");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn drift_is_corrected_and_foreign_fields_are_kept() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    eventually("there is a Service", || kubectl.try_get("service", "main-orchestrator").ok()?);

    let change = json!({
        "metadata": { "annotations": { "team": "theirs" } },
        "spec": { "selector": { "app.kubernetes.io/instance": "other" } }
    });
    kubectl.patch("service", "main-orchestrator", &change).unwrap();
    let service = eventually("the selector is restored", || {
        let service = kubectl.get("service", "main-orchestrator").ok()?;
        (service["spec"]["selector"]["app.kubernetes.io/instance"] == "main").then_some(service)
    });
    assert_eq!(service["metadata"]["annotations"]["team"], "theirs", "a foreign annotation is kept");

    kubectl.run(&["delete", "poddisruptionbudget", "main-orchestrator"]).unwrap();
    eventually("the PodDisruptionBudget is recreated", || {
        kubectl.try_get("poddisruptionbudget", "main-orchestrator").ok()?
    });

    let annotations = || {
        let mut set = kubectl.try_get("statefulset", "main-orchestrator").ok()??;
        Some(set["spec"]["template"]["metadata"]["annotations"].take())
    };
    let before = eventually("there is a StatefulSet", annotations);
    kubectl.run(&["rollout", "restart", "statefulset/main-orchestrator"]).unwrap();
    let after = eventually("the restart changes the template's digest", || {
        annotations().filter(|now| now["dragnet.dev/template"] != before["dragnet.dev/template"])
    });
    assert!(after[KUBECTL_RESTARTED_AT].is_string(), "{after}");
    assert_eq!(after["dragnet.dev/restarted-at"], after[KUBECTL_RESTARTED_AT]);
    eventually("the status records the restart", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        (orchestrator["status"]["restartedAt"] == after[KUBECTL_RESTARTED_AT]).then_some(())
    });
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn name_conflict_is_reported_and_the_object_is_untouched() {
    let Some(server) = ApiServer::start_or_skip() else {
        return;
    };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let theirs = "
apiVersion: v1
kind: Service
metadata: {name: main-orchestrator, namespace: default}
spec: {ports: [{port: 80}], selector: {app: theirs}}
";
    kubectl.apply(theirs).unwrap();
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    let orchestrator = eventually("the status reports the problem", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        (condition(&orchestrator, "Degraded")? == ("True".to_owned(), "NameTaken".to_owned())).then_some(orchestrator)
    });
    let message = orchestrator["status"]["conditions"].to_string();
    assert!(message.contains("Service main-orchestrator exists") && message.contains("rename"), "{message}");
    assert_eq!(kubectl.get("service", "main-orchestrator").unwrap()["spec"]["selector"], json!({ "app": "theirs" }));
}

/// Returns the `--access` and `--identity` flags of a template's containers.
fn identity_flags(object: &Value) -> Vec<String> {
    let container = &object["spec"]["template"]["spec"]["containers"][0];
    let arguments = container["args"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let expected = arguments.filter(|word| word.starts_with("--access=") || word.starts_with("--identity="));
    expected.map(str::to_owned).collect()
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn new_cluster_is_strict_and_existing_cluster_stays_open() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let set = |name: &str| kubectl.try_get("statefulset", &format!("{name}-orchestrator")).ok()?;
    let before = Operator::start(&server, "one", &[("DRAGNET_DEFAULT_ACCESS", "open")]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    assert_eq!(identity_flags(&eventually("there is a StatefulSet", || set("main"))), [""; 0]);
    eventually("the mode is recorded in the status", || {
        kubectl.get("orchestrator", "main").ok()?["status"]["access"]["wanted"].as_str().map(str::to_owned)
    });
    before.stop();
    // Simulate the status of an operator that predates `spec.access`.
    let remove_access = json!([{ "op": "remove", "path": "/status/access" }]).to_string();
    let patch = ["patch", "orchestrator", "main", "--subresource=status", "--type=json", "--patch", &remove_access];
    kubectl.run(&patch).unwrap();

    let _operator = Operator::start(&server, "two", &[]);
    kubectl.apply(&ORCHESTRATOR.replace("name: main", "name: new")).unwrap();
    let worker = WORKER.replace("cores: 2", "cores: 2, orchestratorRef: {name: new}");
    kubectl.apply(&worker).unwrap();
    let new = eventually("the new cluster has a StatefulSet", || set("new"));
    assert_eq!(identity_flags(&new), ["--access=strict", "--identity=/etc/dragnet/identity/member"]);
    let pool =
        eventually("its workers have a Deployment", || kubectl.try_get("deployment", "pool-scan-worker").ok()?);
    assert_eq!(identity_flags(&pool), ["--identity=/etc/dragnet/identity"]);
    let secret = kubectl.get("secret", "dragnet-identities").unwrap();
    for key in ["ca.crt", "new.member.crt", "new.member.key", "new.admin.crt", "pool.worker.crt", "pool.worker.key"] {
        assert!(secret["data"][key].is_string(), "{key} is missing");
    }
    assert!(secret["data"]["main.member.crt"].is_null(), "an open cluster needs no certificate");
    let owners: Vec<_> =
        secret["metadata"]["ownerReferences"].as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert!(owners.len() == 2 && owners.contains(&&json!("new")) && owners.contains(&&json!("pool")), "{owners:?}");
    let secured = |name: &str| condition(&kubectl.get("orchestrator", name).ok()?, "Secured");
    let expected = |status: &str, reason: &str| Some((status.to_owned(), reason.to_owned()));
    eventually("the old cluster is reported as open", || {
        (secured("main") == expected("False", "AccessNotChosen")).then_some(())
    });
    eventually("the new cluster is reported as secured", || {
        (secured("new") == expected("True", "AsExpected")).then_some(())
    });
    assert_eq!(identity_flags(&set("main").unwrap()), [""; 0]);

    // The change completes without a rolling update, because this test has no pods.
    kubectl.patch("orchestrator", "main", &json!({ "spec": { "access": "strict" } })).unwrap();
    eventually("the cluster becomes strict", || {
        let is_strict = identity_flags(&set("main")?).first().is_some_and(|word| word == "--access=strict");
        is_strict.then_some(())
    });
    // Removing the field does not open the cluster.
    kubectl.patch("orchestrator", "main", &json!({ "spec": { "access": null, "sessionTtl": "20s" } })).unwrap();
    eventually("the StatefulSet has the new setting", || {
        let ttl = "--session-ttl-ms=20000";
        set("main")?["spec"]["template"]["spec"]["containers"][0]["args"]
            .as_array()?
            .contains(&json!(ttl))
            .then_some(())
    });
    assert_eq!(identity_flags(&set("main").unwrap())[0], "--access=strict");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn recreated_cluster_gets_new_certificates_and_keeps_its_keyring() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    let mut keyrings = Vec::new();
    for _ in 0..2 {
        kubectl.apply(ORCHESTRATOR).unwrap();
        eventually("its members have certificates", || {
            let secret = kubectl.try_get("secret", "dragnet-identities").ok()??;
            secret["data"]["main.member.crt"].is_string().then_some(())
        });
        keyrings.push(eventually("there is a keyring", || kubectl.try_get("secret", "dragnet-keyring").ok()?));
        kubectl.run(&["delete", "orchestrator", "main"]).unwrap();
        // Simulate Kubernetes' garbage collector.
        kubectl.run(&["delete", "secret", "dragnet-identities"]).unwrap();
    }
    assert!(keyrings[0]["metadata"]["ownerReferences"].is_null(), "the keyring outlives its Orchestrators");
    assert_eq!(keyrings[0]["data"], keyrings[1]["data"]);
    assert_eq!(keyrings[0]["data"]["initial.key"], keyrings[0]["data"]["current.key"], "a late keyring loses no key");

    // Rotate the key, as the guide describes.
    let old = &keyrings[0]["data"]["current.key"];
    kubectl.patch("secret", "dragnet-keyring", &json!({ "data": { "old.key": old, "current.key": null } })).unwrap();
    kubectl.apply(ORCHESTRATOR).unwrap();
    let rotated = eventually("there is a new key", || {
        Some(kubectl.get("secret", "dragnet-keyring").ok()?["data"].take()).filter(|it| it["current.key"].is_string())
    });
    assert!(rotated["old.key"] == *old && rotated["current.key"] != *old, "{rotated}");
}

/// Restoring a backup removes all owner references, as does `kubectl delete --cascade=orphan` followed by a new
/// resource.
#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn orphaned_objects_are_adopted() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let objects = [
        ("serviceaccount", "main-orchestrator"),
        ("service", "main-orchestrator-peers"),
        ("service", "main-orchestrator"),
        ("poddisruptionbudget", "main-orchestrator"),
        ("networkpolicy", "main-orchestrator"),
        ("statefulset", "main-orchestrator"),
    ];
    let before = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "main-orchestrator").ok()?);
    before.stop();
    kubectl.run(&["delete", "orchestrator", "main"]).unwrap();
    for (kind, name) in objects {
        kubectl.patch(kind, name, &json!({ "metadata": { "ownerReferences": null } })).unwrap();
    }

    kubectl.apply(ORCHESTRATOR).unwrap();
    let _operator = Operator::start(&server, "two", &[]);
    let owner = kubectl.get("orchestrator", "main").unwrap()["metadata"]["uid"].clone();
    for (kind, name) in objects {
        eventually(&format!("{kind} {name} has an owner"), || {
            let object = kubectl.get(kind, name).ok()?;
            (object["metadata"]["ownerReferences"][0]["uid"] == owner).then_some(())
        });
    }
    assert!(wait_for_event(&kubectl, "main", "Adopted").contains("was adopted"));
}

/// Creates the first PVC, as the StatefulSet controller would.
fn claim_first_volume(kubectl: &Kubectl) {
    let set = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "main-orchestrator").ok()?);
    let claim = &set["spec"]["volumeClaimTemplates"][0];
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": claim["spec"],
        "metadata": { "name": "data-main-orchestrator-0", "labels": claim["metadata"]["labels"] }
    });
    kubectl.apply(&claim.to_string()).unwrap();
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn unbound_claim_is_recreated_with_the_corrected_size() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(&ORCHESTRATOR.replace("replicas: 3", "replicas: 3, volume: {size: 100Ti}")).unwrap();
    claim_first_volume(&kubectl);
    let size = json!({ "spec": { "resources": { "requests": { "storage": "10Gi" } } } });
    let rejection = kubectl.patch("pvc", "data-main-orchestrator-0", &size).unwrap_err().to_string();
    assert!(rejection.contains("immutable"), "an unbound PVC should be immutable: {rejection}");

    kubectl.patch("orchestrator", "main", &json!({ "spec": { "volume": { "size": "10Gi" } } })).unwrap();
    let is_deleted = |kind: &str, name: &str| {
        let object = kubectl.try_get(kind, name).ok()?;
        object.is_none_or(|object| object["metadata"]["deletionTimestamp"].is_string()).then_some(())
    };
    eventually("the StatefulSet is deleted", || is_deleted("statefulset", "main-orchestrator"));
    // Simulate the garbage collector.
    kubectl.patch("statefulset", "main-orchestrator", &json!({ "metadata": { "finalizers": null } })).unwrap();
    eventually("the PVC is deleted", || is_deleted("pvc", "data-main-orchestrator-0"));
}

/// Reverts a mistyped size under the API server's real validation rules.
#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn failed_expansion_can_be_reverted() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(&ORCHESTRATOR.replace("replicas: 3", "replicas: 3, volume: {size: 100Ti}")).unwrap();
    claim_first_volume(&kubectl);
    let status = json!({ "status": {
        "phase": "Bound", "capacity": { "storage": "1Gi" },
        "conditions": [{ "type": "ControllerResizeError", "status": "True", "message": "16 TiB are the most" }]
    }});
    let patch = ["patch", "pvc", "data-main-orchestrator-0", "--subresource=status", "--patch", &status.to_string()];
    kubectl.run(&patch).unwrap();
    let orchestrator = eventually("the status reports the problem", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        (condition(&orchestrator, "Degraded")?.1 == "ResizeRefused").then_some(orchestrator)
    });
    assert!(orchestrator["status"]["conditions"].to_string().contains("16 TiB are the most"), "{orchestrator}");
    assert_eq!(orchestrator["status"]["volumeCapacity"], "1Gi");

    kubectl.patch("orchestrator", "main", &json!({ "spec": { "volume": { "size": "1Gi" } } })).unwrap();
    let claim = eventually("the PVC's request is lowered", || {
        let claim = kubectl.get("pvc", "data-main-orchestrator-0").ok()?;
        (claim["spec"]["resources"]["requests"]["storage"] != "100Ti").then_some(claim)
    });
    assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "1025Mi", "the minimum that Kubernetes allows");
    let options = &claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"];
    assert_eq!(options, "Prune=false,Delete=false", "an existing PVC is protected too");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn unparsable_object_does_not_block_others() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    // Simulate an object stored under a less strict CRD. The status keeps its schema, which has the revision marker.
    let strict = kubectl.get("crd", "orchestrators.dragnet.dev").unwrap();
    let status = strict.pointer("/spec/versions/0/schema/openAPIV3Schema/properties/status").unwrap();
    let spec = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    let lax = json!({ "spec": { "versions": [{
        "name": "v1alpha1", "served": true, "storage": true, "subresources": { "status": {} },
        "schema": { "openAPIV3Schema": { "type": "object", "properties": { "spec": spec, "status": status } } }
    }]}});
    kubectl.patch("crd", "orchestrators.dragnet.dev", &lax).unwrap();
    let bad = ORCHESTRATOR.replace("name: main", "name: bad").replace("replicas: 3", "replicas: three");
    let _operator = Operator::start(&server, "one", &[]);
    eventually("the lax CRD takes effect", || kubectl.apply(&bad).ok());
    kubectl.apply(ORCHESTRATOR).unwrap();
    let bad = eventually("the invalid resource is reported", || {
        let bad = kubectl.get("orchestrator", "bad").ok()?;
        (condition(&bad, "Degraded")? == ("True".to_owned(), "InvalidSpec".to_owned())).then_some(bad)
    });
    assert!(bad["status"]["conditions"].to_string().contains("three"), "{bad}");
    eventually("the valid resource is reconciled", || kubectl.try_get("statefulset", "main-orchestrator").ok()?);
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn a_scan_worker_gets_pods_and_follows_kubectl_scale() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(WORKER).unwrap();
    let worker = eventually("the missing reference is reported", || {
        let worker = kubectl.get("scanworker", "pool").ok()?;
        (condition(&worker, "Ready")?.1 == "ReferenceNotFound").then_some(worker)
    });
    assert!(worker["status"]["conditions"].to_string().contains("there is no Orchestrator in namespace default"));

    kubectl.apply(ORCHESTRATOR).unwrap();
    let replicas = |wanted: i64| {
        kubectl.try_get("deployment", "pool-scan-worker").ok()??["spec"]["replicas"].as_i64().filter(|it| *it == wanted)
    };
    eventually("the Deployment has 2 replicas", || replicas(2));
    kubectl.run(&["rollout", "restart", "deployment/pool-scan-worker"]).unwrap();
    kubectl.run(&["scale", "scanworker", "pool", "--replicas=5"]).unwrap();
    eventually("the Deployment has 5 replicas", || replicas(5));
    let template = kubectl.get("deployment", "pool-scan-worker").unwrap()["spec"]["template"].take();
    assert!(template["metadata"]["annotations"][KUBECTL_RESTARTED_AT].is_string(), "the restart is not undone");
    let scale = kubectl.run(&["get", "--raw", "/apis/dragnet.dev/v1alpha1/namespaces/default/scanworkers/pool/scale"]);
    let scale: Value = serde_json::from_str(&scale.unwrap()).unwrap();
    assert_eq!(
        scale["status"]["selector"],
        "app.kubernetes.io/component=scan-worker,app.kubernetes.io/instance=pool,app.kubernetes.io/name=dragnet"
    );

    let wait_for_flag = |flag: &str| {
        eventually(&format!("the workers have {flag}"), || {
            let deployment = kubectl.get("deployment", "pool-scan-worker").ok()?;
            let flags = deployment["spec"]["template"]["spec"]["containers"][0]["args"].as_array()?;
            flags.contains(&json!(flag)).then_some(())
        });
    };
    kubectl.patch("scanworker", "pool", &json!({ "spec": { "datasets": ["known"] } })).unwrap();
    wait_for_flag("--kv=known=redis://known-kv-missing.default.svc:6379");
    kubectl.apply(DATASET).unwrap();
    wait_for_flag("--kv=known=redis://known-kv.default.svc:6379?cluster=true");
}

const DATASET: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {name: known, namespace: default}
spec:
  versions: {url: 's3://facts/known'}
  source: {storage: {url: 's3://rows/known.csv'}, format: csv, key: sha256}
  shards: 2
  replicas: 2
";

/// Waits until the status shows that this generation is paused.
fn wait_until_paused(kubectl: &Kubectl, kind: &str, name: &str, generation: i64) {
    eventually(&format!("{kind} {name} is paused"), || {
        let object = kubectl.get(kind, name).ok()?;
        let is_paused = condition(&object, "Paused")? == ("True".to_owned(), "PausedBySpec".to_owned());
        (is_paused && object["status"]["observedGeneration"] == generation).then_some(())
    });
}

/// Waits for an Event about the object, and returns its note.
pub(crate) fn wait_for_event(kubectl: &Kubectl, name: &str, reason: &str) -> String {
    eventually(&format!("{name} has an Event with reason {reason}"), || {
        let events = kubectl.list("events.events.k8s.io", None).ok()?;
        let found = events.into_iter().find(|event| event["reason"] == reason && event["regarding"]["name"] == name)?;
        found["note"].as_str().map(str::to_owned)
    })
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn paused_scan_worker_is_not_reconciled() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(&[ORCHESTRATOR, WORKER].join("---\n")).unwrap();
    let deployment = || kubectl.try_get("deployment", "pool-scan-worker").ok()?;
    let before = eventually("there is a Deployment", deployment);
    assert!(wait_for_event(&kubectl, "pool", "Created").contains("2 pods"));

    let generation = kubectl.get("scanworker", "pool").unwrap()["metadata"]["generation"].as_i64().unwrap();
    kubectl.patch("scanworker", "pool", &json!({ "spec": { "paused": true, "replicas": 5, "cores": 4 } })).unwrap();
    wait_until_paused(&kubectl, "scanworker", "pool", generation + 1);
    wait_for_event(&kubectl, "pool", "PausedBySpec");
    assert_eq!(deployment().unwrap()["spec"], before["spec"]);
    kubectl.run(&["delete", "deployment", "pool-scan-worker"]).unwrap();
    kubectl.patch("scanworker", "pool", &json!({ "spec": { "replicas": 6 } })).unwrap();
    wait_until_paused(&kubectl, "scanworker", "pool", generation + 2);
    assert_eq!(deployment(), None, "a deleted Deployment is not recreated while paused");

    kubectl.patch("scanworker", "pool", &json!({ "spec": { "paused": false } })).unwrap();
    let after = eventually("the Deployment is recreated", deployment);
    assert_eq!(after["spec"]["replicas"], 6);
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn paused_dataset_is_not_reconciled() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(DATASET).unwrap();
    let set = || kubectl.try_get("statefulset", "known-kv").ok()?;
    let jobs = || {
        let jobs = kubectl.list("jobs", None).unwrap();
        jobs.iter().map(|job| job["metadata"]["name"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let before = eventually("there is a StatefulSet", set);
    assert!(wait_for_event(&kubectl, "known", "BuildStarted").contains("spec.source"));
    let built = jobs();
    assert_eq!(built.len(), 1);

    let generation = kubectl.get("batchdataset", "known").unwrap()["metadata"]["generation"].as_i64().unwrap();
    let change = json!({ "spec": { "paused": true, "replicas": 1, "source": { "revision": "again" } } });
    kubectl.patch("batchdataset", "known", &change).unwrap();
    wait_until_paused(&kubectl, "batchdataset", "known", generation + 1);
    assert_eq!((&set().unwrap()["spec"], jobs()), (&before["spec"], built.clone()), "no build starts while paused");

    kubectl.patch("batchdataset", "known", &json!({ "spec": { "paused": false } })).unwrap();
    eventually("there are fewer servers", || (set()?["spec"]["replicas"] == 2).then_some(()));
    let job = eventually("the new revision is built", || jobs().into_iter().find(|job| !built.contains(job)));
    let note = format!("started Job {job} to build from spec.source");
    eventually("the second Event with this reason has its own note", || {
        kubectl.list("events.events.k8s.io", None).ok()?.into_iter().find(|event| event["note"] == note)
    });
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn api_server_error_appears_in_the_dataset_status() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    // Register a webhook at an address where nothing listens. Writes then fail with a server error rather than a
    // rejection.
    let broken = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": { "name": "broken" },
        "webhooks": [{
            "name": "broken.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": "Fail",
            "clientConfig": { "url": "https://127.0.0.1:1/" },
            "rules": [{ "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["statefulsets"], "operations": ["*"] }],
        }],
    });
    kubectl.apply(&broken.to_string()).unwrap();
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(DATASET).unwrap();
    let dataset = eventually("the status reports the problem", || {
        let dataset = kubectl.get("batchdataset", "known").ok()?;
        (condition(&dataset, "Degraded")? == ("True".to_owned(), "ApiRefused".to_owned())).then_some(dataset)
    });
    assert!(dataset["status"]["conditions"].to_string().contains("broken.example.com"), "{dataset}");
    kubectl.run(&["delete", "validatingwebhookconfiguration", "broken"]).unwrap();
    eventually("a running update continues", || {
        let dataset = kubectl.get("batchdataset", "known").ok()?;
        (condition(&dataset, "Degraded")?.0 == "False").then_some(())
    });
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn standby_replica_takes_over() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let first = Operator::start(&server, "one", &[]);
    first.wait_until_leading();
    let second = Operator::start(&server, "two", &[]);
    eventually("the standby replica is ready", || second.get("/readyz").filter(|(status, _)| *status == 200));
    assert!(!second.is_leader());
    assert_eq!(first.stop().code(), Some(0));
    second.wait_until_leading();
    let holder = kubectl.in_namespace(OPERATOR_NAMESPACE).get("lease", "dragnet-operator").unwrap();
    assert!(holder["spec"]["holderIdentity"].as_str().unwrap().starts_with("two_"), "{holder}");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn replica_exits_when_it_loses_the_lease() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let mut operator = Operator::start(&server, "one", &[]);
    operator.wait_until_leading();
    kubectl
        .in_namespace(OPERATOR_NAMESPACE)
        .patch("lease", "dragnet-operator", &json!({ "spec": { "holderIdentity": "somebody-else" } }))
        .unwrap();
    assert_eq!(operator.wait_for_exit().code(), Some(1));
    assert!(operator.log().contains("leadership was lost"), "{}", operator.log());
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn idle_reconciles_make_no_api_requests() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let operator = Operator::start(&server, "one", &[]);
    kubectl.apply(&[ORCHESTRATOR, DATASET].join("---\n")).unwrap();
    eventually("there is a PodDisruptionBudget", || {
        kubectl.try_get("poddisruptionbudget", "main-orchestrator").ok()?
    });
    // No node runs the server, so it never becomes ready.
    let set = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "known-kv").ok()?);
    let mut metadata = set["spec"]["template"]["metadata"].clone();
    metadata["name"] = "known-kv-0".into();
    let containers = json!([{ "name": "kv-server", "image": "dragnet:test" }]);
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": { "containers": containers } });
    kubectl.apply(&pod.to_string()).unwrap();
    let sum = |text: &str, name: &str| -> u64 {
        text.lines()
            .filter(|line| line.starts_with(name))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
            .sum()
    };
    let counts = || {
        let (_, text) = operator.get("/metrics")?;
        let reconciles = |kind: &str| sum(&text, &format!("dragnet_operator_reconciles_total{{kind=\"{kind}\"}}"));
        let requests = sum(&text, "dragnet_operator_api_requests_total");
        Some((reconciles("Orchestrator").min(reconciles("BatchDataset")), requests))
    };
    // The operator keeps reconciling, because the pods never become ready. These reconciles must make no API requests.
    let mut settled = counts().unwrap();
    eventually("each resource is reconciled 3 times without an API request", || {
        let now = counts()?;
        if now.1 != settled.1 {
            settled = now;
        }
        (now.0 >= settled.0 + 3).then_some(())
    });
}
