//! Tests of server-side apply with two field managers on one object.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::process::{Operator, install_crds};

const ORCHESTRATOR: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 3, storage: {url: 's3://bucket/x', credentialsSecret: {name: keys}}}
";

/// Another manager's manifest, with one field that the operator owns and one that it does not set.
const THEIRS: &str = "
apiVersion: v1
kind: Service
metadata: {name: main-orchestrator, namespace: default, annotations: {team: theirs}}
spec: {selector: {app.kubernetes.io/instance: other}}
";

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn operator_reclaims_its_fields_from_another_manager() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    eventually("there is a Service", || kubectl.try_get("service", "main-orchestrator").ok()?);

    let rejection = apply_as_other(&kubectl, &[]).unwrap_err();
    assert!(rejection.contains("conflict with \"dragnet-operator\""), "{rejection}");
    assert!(rejection.contains(".spec.selector"), "{rejection}");

    apply_as_other(&kubectl, &["--force-conflicts"]).unwrap();
    let service = eventually("the selector is restored", || {
        let service = kubectl.get("service", "main-orchestrator").ok()?;
        (service["spec"]["selector"]["app.kubernetes.io/instance"] == "main").then_some(service)
    });
    assert_eq!(service["metadata"]["annotations"]["team"], "theirs", "fields that the operator does not set are kept");
    assert_eq!(managers_of(&kubectl, "/f:spec/f:selector"), ["dragnet-operator"]);
    assert_eq!(managers_of(&kubectl, "/f:metadata/f:annotations/f:team"), ["somebody"]);
}

/// Applies [`THEIRS`] as another manager. The error is kubectl's message.
fn apply_as_other(kubectl: &Kubectl, flags: &[&str]) -> Result<(), String> {
    let apply = [&["apply", "--server-side", "--field-manager=somebody", "--filename=-"], flags].concat();
    let output = testcluster::output(kubectl.command(&apply), Some(THEIRS)).unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// Returns the managers of a field of the Service.
fn managers_of(kubectl: &Kubectl, field: &str) -> Vec<String> {
    let shown = ["get", "service", "main-orchestrator", "--show-managed-fields", "--output=json"];
    let service: Value = serde_json::from_str(&kubectl.run(&shown).unwrap()).unwrap();
    let entries = service["metadata"]["managedFields"].as_array().unwrap().iter();
    let owners = entries.filter(|entry| entry["fieldsV1"].pointer(field) == Some(&json!({})));
    owners.map(|entry| entry["manager"].as_str().unwrap().to_owned()).collect()
}
