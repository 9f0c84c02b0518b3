//! Tests a rollback of the CRDs under a running operator.

use serde_json::{Value, json};
use testcluster::ApiServer;
use testkit::eventually;

use crate::{
    api::condition,
    process::{Operator, install_crds},
};

const RESOURCES: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {storage: {url: 's3://bucket/x'}}
---
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {name: uploads, namespace: default}
spec: {url: 's3://bucket/uploads', gatingRulesets: [malware], orchestratorRef: {name: later}}
";

/// Makes each write of a Corpus's status fail with an internal error that contains the marker's path.
const FAILING_WEBHOOK: &str = "
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: failing}
webhooks:
  - name: failing.status.schema
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: missing}}
    rules: [{apiGroups: [dragnet.dev], apiVersions: ['*'], resources: [corpora/status], operations: [UPDATE]}]
";

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn error_that_mentions_the_marker_does_not_stop_the_operator() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(RESOURCES).unwrap();
    kubectl.apply(FAILING_WEBHOOK).unwrap();
    let write = ["patch", "corpus/uploads", "--subresource=status", "--type=merge", "--patch={}"];
    eventually("the webhook takes effect", || kubectl.run(&write).err());

    let operator = Operator::start(&server, "one", &[]);
    eventually("the status write fails", || operator.log().contains("failing.status.schema"));
    kubectl.run(&["delete", "validatingwebhookconfiguration", "failing"]).unwrap();
    eventually("the retry succeeds", || condition(&kubectl.get("corpus", "uploads").ok()?, "Ready"));
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn crd_rollback_stops_the_operator_and_removes_no_setting() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let mut operator = Operator::start(&server, "one", &[]);
    kubectl.apply(RESOURCES).unwrap();
    let corpus = || kubectl.get("corpus", "uploads").ok();
    eventually("the corpus has a status", || condition(&corpus()?, "Ready"));

    let install = |versions: &Value| {
        kubectl.patch("crd", "corpora.dragnet.dev", &json!({ "spec": { "versions": versions } })).unwrap();
    };
    let current = kubectl.get("crd", "corpora.dragnet.dev").unwrap()["spec"]["versions"].take();
    let mut older = current.clone();
    for (part, field) in [("spec", "gatingRulesets"), ("status", "schema")] {
        let fields = &mut older[0]["schema"]["openAPIV3Schema"]["properties"][part]["properties"];
        fields.as_object_mut().unwrap().remove(field).unwrap();
    }
    install(&older);
    eventually("the setting is hidden", || corpus().filter(|it| it["spec"]["gatingRulesets"].is_null()));
    // This changes the corpus's status, which the operator may try to write before its watch shows the rollback.
    let (orchestrator, _) = RESOURCES.split_once("---").unwrap();
    kubectl.apply(&orchestrator.replace("name: main", "name: later")).unwrap();

    assert!(!operator.wait_for_exit().success());
    assert!(operator.log().contains("older than this operator"), "{}", operator.log());
    let events = kubectl.list("events", None).unwrap();
    assert!(events.iter().any(|event| event["reason"] == "CrdsOutdated" && event["type"] == "Warning"), "{events:?}");

    let restarted = Operator::start(&server, "one", &[]);
    let (status, _) = eventually("readiness names the missing field", || {
        restarted.get("/readyz").filter(|(_, body)| body.contains("spec.gatingRulesets of Corpus"))
    });
    assert_eq!(status, 503);
    assert!(restarted.get("/metrics").unwrap().1.contains("\ndragnet_operator_missing_definitions 1\n"));

    install(&current);
    restarted.wait_until_leading();
    let restored = eventually("the current schema is served", || corpus().filter(crd::revision::is_marked));
    assert_eq!(restored["spec"]["gatingRulesets"], json!(["malware"]));
}
