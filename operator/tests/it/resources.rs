//! Tests of corpora, rulesets, destinations and datasets against a real API server, without a running Dragnet cluster.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::{
    api::{condition, wait_for_event},
    process::{OPERATOR_NAMESPACE, Operator, install_crds},
};

const BROKEN: &str = r#"
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {name: web, namespace: default}
spec:
  sources:
  - name: web.yar
    inline: |
      rule a {
        condition: nonsense
      }
"#;

const FROM_MAP: &str = r#"
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {name: web, namespace: default}
spec: {sources: [{name: web.yar, configMap: {name: rules, key: web.yar}}]}
"#;

const CORPUS: &str = r#"
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {name: incoming, namespace: default}
spec: {url: 's3://samples/incoming', datasets: [known]}
"#;

const OUTBOUND: &str = r#"
apiVersion: dragnet.dev/v1alpha1
kind: AlertDestination
metadata: {name: chat, namespace: default}
spec: {format: slack, urlFrom: {key: chat}}
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {name: fed, namespace: default}
spec: {feed: {git: {url: 'https://git.example/rules.git'}}}
"#;

const DATASET: &str = r#"
apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {name: known, namespace: default}
spec:
  versions: {url: 's3://facts/known'}
  source: {storage: {url: 's3://rows/known.csv'}, format: csv, key: sha256}
  shards: 2
  replicas: 2
"#;

const WEBHOOK: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: dragnet-operator}
webhooks:
- name: rules.dragnet.dev
  clientConfig: {service: {name: dragnet-operator, namespace: default, path: /validate-yararuleset}}
  rules: [{apiGroups: [dragnet.dev], apiVersions: [v1alpha1], resources: [nothings], operations: [CREATE]}]
  failurePolicy: Ignore
  sideEffects: None
  admissionReviewVersions: [v1]
"#;

fn message(object: &Value, name: &str) -> String {
    let conditions = object["status"]["conditions"].as_array().unwrap();
    let found = conditions.iter().find(|condition| condition["type"] == name).unwrap();
    found["message"].as_str().unwrap().to_owned()
}

/// Waits until the condition of an object has this status and reason, and returns the object.
fn wait_for_condition(kubectl: &Kubectl, object: (&str, &str), wanted: (&str, &str, &str)) -> Value {
    let (kind, name) = object;
    let (type_, status, reason) = wanted;
    eventually(&format!("{type_} of {kind} {name} is {status}: {reason}"), || {
        let found = kubectl.try_get(kind, name).ok()??;
        (condition(&found, type_)? == (status.to_owned(), reason.to_owned())).then_some(found)
    })
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn compile_error_is_reported_without_a_webhook() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(BROKEN).unwrap();
    let ruleset = wait_for_condition(&kubectl, ("yararuleset", "web"), ("RulesValid", "False", "RulesBroken"));
    let expected = "spec.sources[0] (web.yar), line 2, column 14: undefined identifier \"nonsense\"";
    assert!(message(&ruleset, "RulesValid").starts_with(expected), "{ruleset}");
    assert_eq!((&ruleset["status"]["state"], &ruleset["status"]["version"]), (&json!("Refused"), &Value::Null));
    assert_eq!(condition(&ruleset, "Complete").unwrap().0, "False");

    kubectl.apply(&BROKEN.replace("nonsense", "true")).unwrap();
    let ruleset = wait_for_condition(&kubectl, ("yararuleset", "web"), ("RulesValid", "True", "AsExpected"));
    assert_eq!(ruleset["status"].get("problems"), None);
    wait_for_condition(&kubectl, ("yararuleset", "web"), ("Ready", "False", "ReferenceNotFound"));
    assert!(message(&ruleset, "Ready").contains("there is no Orchestrator in namespace default"), "{ruleset}");

    kubectl.run(&["delete", "yararuleset", "web", "--timeout=30s"]).unwrap();
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn config_map_changes_are_noticed() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(FROM_MAP).unwrap();
    let ruleset = wait_for_condition(&kubectl, ("yararuleset", "web"), ("RulesValid", "False", "ReferenceNotFound"));
    assert!(message(&ruleset, "RulesValid").contains("there is no ConfigMap \"rules\""), "{ruleset}");
    kubectl.run(&["create", "configmap", "rules", "--from-literal=web.yar=rule a { condition: x }"]).unwrap();
    let ruleset = wait_for_condition(&kubectl, ("yararuleset", "web"), ("RulesValid", "False", "RulesBroken"));
    assert!(message(&ruleset, "RulesValid").contains("ConfigMap rules, key web.yar, line 1"), "{ruleset}");
    let windows = json!({ "data": { "web.yar": r#"rule a { condition: filepath contains "\\System32" }"# } });
    kubectl.patch("configmap", "rules", &windows).unwrap();
    eventually("the conventions are suggested", || {
        let ruleset = kubectl.try_get("yararuleset", "web").ok()??;
        message(&ruleset, "RulesValid").contains("set spec.conventions to thor").then_some(())
    });
    let good = json!({ "data": { "web.yar": "rule a { condition: true }" } });
    kubectl.patch("configmap", "rules", &good).unwrap();
    wait_for_condition(&kubectl, ("yararuleset", "web"), ("RulesValid", "True", "AsExpected"));
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn resources_with_a_missing_reference_are_reported_and_deletable() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(CORPUS).unwrap();
    let corpus = wait_for_condition(&kubectl, ("corpus", "incoming"), ("Ready", "False", "ReferenceNotFound"));
    assert!(message(&corpus, "Ready").contains("create one"), "{corpus}");
    kubectl.run(&["delete", "corpus", "incoming", "--timeout=30s"]).unwrap();

    kubectl.apply(OUTBOUND).unwrap();
    let missing = ("Ready", "False", "ReferenceNotFound");
    let destination = wait_for_condition(&kubectl, ("alertdestination", "chat"), missing);
    assert_eq!(destination["spec"]["urlFrom"]["name"], "dragnet-alerts");
    let ruleset = wait_for_condition(&kubectl, ("yararuleset", "fed"), missing);
    assert_eq!(condition(&ruleset, "RulesValid").unwrap().0, "Unknown", "only the cluster compiles a feed");
    kubectl.run(&["delete", "alertdestination/chat", "yararuleset/fed", "--timeout=30s"]).unwrap();
}

/// Creates the ruleset `web` with a value that only a newer operator knows, and waits for its status.
fn create_unparsable_ruleset(kubectl: &Kubectl) {
    kubectl.apply(&BROKEN.replace("nonsense", "true")).unwrap();
    wait_for_condition(kubectl, ("yararuleset", "web"), ("RulesValid", "True", "AsExpected"));

    let class = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/priorityClass/enum/-";
    let newer = json!([{ "op": "add", "path": class, "value": "someday" }]).to_string();
    kubectl.run(&["patch", "crd", "yararulesets.dragnet.dev", "--type=json", "--patch", &newer]).unwrap();
    let change = json!({ "spec": { "priorityClass": "someday" } });
    eventually("the API server accepts the new value", || kubectl.patch("yararuleset", "web", &change).ok());
    let ruleset = wait_for_condition(kubectl, ("yararuleset", "web"), ("Ready", "False", "InvalidSpec"));
    assert!(message(&ruleset, "Ready").contains("someday"), "{ruleset}");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn late_status_of_a_former_leader_is_corrected() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    // Like a complete ruleset, this one is not requeued before the resync.
    create_unparsable_ruleset(&kubectl);
    let late = json!({ "status": { "conditions": [] } }).to_string();
    // The first correction may come from a reconcile that was already queued.
    for _ in 0..3 {
        kubectl.run(&["patch", "yararuleset/web", "--subresource=status", "--type=merge", "--patch", &late]).unwrap();
        wait_for_condition(&kubectl, ("yararuleset", "web"), ("Ready", "False", "InvalidSpec"));
    }
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn resource_from_a_newer_version_can_be_deleted() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    create_unparsable_ruleset(&kubectl);
    kubectl.run(&["delete", "yararuleset", "web", "--timeout=30s"]).unwrap();
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn dataset_gets_servers_a_build_and_a_token() {
    let Some(server) = ApiServer::start_or_skip() else {
        return;
    };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let operator = Operator::start(&server, "one", &[]);
    kubectl.apply(DATASET).unwrap();
    let set = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "known-kv").ok()?);
    assert_eq!(set["spec"]["replicas"], 4);
    for (kind, name) in [
        ("service", "known-kv"),
        ("service", "known-kv-nodes"),
        ("secret", "dragnet-identities"),
        ("poddisruptionbudget", "known-kv"),
    ] {
        eventually(&format!("there is {kind} {name}"), || kubectl.try_get(kind, name).ok()?);
    }
    let map = eventually("there is a topology", || kubectl.try_get("configmap", "known-kv-topology").ok()?);
    let topology: Value = serde_json::from_str(map["data"]["topology.json"].as_str().unwrap()).unwrap();
    assert_eq!((&topology["epoch"], topology["nodes"].as_array().unwrap().len()), (&json!(1), 4));
    let job = eventually("there is a Job", || kubectl.list("jobs", None).ok()?.pop());
    assert_eq!((&job["spec"]["completions"], &job["spec"]["completionMode"]), (&json!(2), &json!("Indexed")));
    let dataset = wait_for_condition(&kubectl, ("batchdataset", "known"), ("SourceBuilt", "False", "Building"));
    assert_eq!(dataset["status"]["servers"], "0/4");
    let token = || kubectl.get("secret", "dragnet-identities").unwrap()["data"]["known.kv-server.token"].clone();
    let before = token();
    assert!(before.as_str().unwrap().len() > 40, "{before}");
    assert_eq!(operator.stop().code(), Some(0), "the operator stops cleanly");
    // Simulate a restore from a backup.
    kubectl.patch("secret", "dragnet-identities", &json!({ "metadata": { "ownerReferences": null } })).unwrap();
    let _operator = Operator::start(&server, "two", &[]);
    kubectl.patch("batchdataset", "known", &json!({ "spec": { "replicas": 1 } })).unwrap();
    eventually("there are fewer servers", || {
        (kubectl.get("statefulset", "known-kv").ok()?["spec"]["replicas"] == 2).then_some(())
    });
    eventually("the Secret has an owner", || {
        let secret = kubectl.get("secret", "dragnet-identities").ok()?;
        (secret["metadata"]["ownerReferences"][0]["kind"] == "BatchDataset").then_some(())
    });
    assert_eq!(token(), before, "a new operator keeps the token");
    assert_eq!(kubectl.list("jobs", None).unwrap().len(), 1, "the build is not repeated");

    // No pod ever starts here, as under an exhausted quota.
    let wait_for_job = |what: &str, pointer: &str, expected: &str| {
        eventually(what, || {
            let jobs = kubectl.list("jobs", None).ok()?;
            jobs.into_iter().find(|job| job.pointer(pointer).is_some_and(|value| value == expected))
        })
    };
    let resources = json!({ "spec": { "build": { "resources": { "requests": { "cpu": "50m" } } } } });
    kubectl.patch("batchdataset", "known", &resources).unwrap();
    let cpu = "/spec/template/spec/containers/0/resources/requests/cpu";
    let replaced = wait_for_job("the blocked Job is replaced", cpu, "50m");
    assert_eq!(replaced["metadata"]["name"], job["metadata"]["name"]);
    assert_ne!(replaced["metadata"]["uid"], job["metadata"]["uid"]);
    assert!(wait_for_event(&kubectl, "known", "BuildJobReplaced").ends_with("with the current settings"));

    kubectl.patch("batchdataset", "known", &json!({ "spec": { "storageFrom": { "name": "main" } } })).unwrap();
    let dataset = wait_for_condition(&kubectl, ("batchdataset", "known"), ("Ready", "False", "ReferenceNotFound"));
    assert_eq!(message(&dataset, "Ready"), "spec.storageFrom: there is no Orchestrator main in namespace default");
    let orchestrator = json!({
        "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator",
        "metadata": { "name": "main", "namespace": "default" },
        "spec": { "storage": { "url": "s3://bucket/x", "region": "eu" } }
    });
    kubectl.apply(&orchestrator.to_string()).unwrap();
    wait_for_job("the build inherits the region", "/spec/template/spec/containers/0/env/0/value", "eu");
}

/// The webhook's Service has no pods here, as if a firewall blocked the API server.
#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn uncalled_webhook_is_reported() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(&WEBHOOK.replace("[nothings]", "[yararulesets]").replace("[CREATE]", "[CREATE, UPDATE]")).unwrap();
    kubectl.apply(&BROKEN.replace("nonsense", "true")).unwrap();
    let variables = [("DRAGNET_WEBHOOK", "own"), ("DRAGNET_WEBHOOK_LISTEN", "127.0.0.1:0")];
    let _operator = Operator::start(&server, "one", &variables);
    eventually("the status reports the problem", || {
        let ruleset = wait_for_condition(&kubectl, ("yararuleset", "web"), ("RulesValid", "True", "AsExpected"));
        message(&ruleset, "RulesValid").contains("does not call the webhook").then_some(())
    });
    let ruleset = kubectl.get("yararuleset", "web").unwrap();
    assert!(ruleset["spec"]["sources"].to_string().contains("rule a"), "the probe changes nothing: {ruleset}");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn webhook_certificate_is_issued_once_and_published() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(WEBHOOK).unwrap();
    let variables = [("DRAGNET_WEBHOOK", "own"), ("DRAGNET_WEBHOOK_LISTEN", "127.0.0.1:0")];
    let ca_bundle = || {
        eventually("the configuration has a CA bundle", || {
            let configuration = kubectl.get("validatingwebhookconfiguration", "dragnet-operator").ok()?;
            configuration["webhooks"][0]["clientConfig"]["caBundle"].as_str().map(str::to_owned)
        })
    };
    let operator = Operator::start(&server, "one", &variables);
    let bundle = ca_bundle();
    let secret = kubectl.in_namespace(OPERATOR_NAMESPACE).get("secret", "dragnet-operator-webhook").unwrap();
    assert_eq!(secret["data"]["ca.crt"], bundle);
    let configuration = kubectl.get("validatingwebhookconfiguration", "dragnet-operator").unwrap();
    assert_eq!(
        configuration["webhooks"][0]["clientConfig"]["service"]["name"], "dragnet-operator",
        "other fields are kept"
    );
    drop(operator);

    let unset = json!([{ "op": "remove", "path": "/webhooks/0/clientConfig/caBundle" }]);
    let patch = ["patch", "validatingwebhookconfiguration", "dragnet-operator", "--type=json", "-p"];
    kubectl.run(&[&patch[..], &[&unset.to_string()]].concat()).unwrap();
    let _operator = Operator::start(&server, "two", &variables);
    assert_eq!(ca_bundle(), bundle, "another replica reuses the certificate");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn late_webhook_configuration_gets_the_ca_bundle() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let variables = [("DRAGNET_WEBHOOK", "own"), ("DRAGNET_WEBHOOK_LISTEN", "127.0.0.1:0")];
    let operator = Operator::start(&server, "one", &variables);
    eventually("the operator finds no configuration", || {
        operator.log().contains("waiting for the webhook configuration").then_some(())
    });

    kubectl.apply(WEBHOOK).unwrap();
    let bundle = eventually("the configuration has a CA bundle", || {
        let configuration = kubectl.get("validatingwebhookconfiguration", "dragnet-operator").ok()?;
        configuration["webhooks"][0]["clientConfig"]["caBundle"].as_str().map(str::to_owned)
    });
    let secret = kubectl.in_namespace(OPERATOR_NAMESPACE).get("secret", "dragnet-operator-webhook").unwrap();
    assert_eq!(secret["data"]["ca.crt"], bundle);
}
