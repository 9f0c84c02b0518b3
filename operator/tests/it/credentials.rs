//! Tests of Credentials against a real API server, with the chart's RBAC.

use testcluster::ApiServer;
use testkit::eventually;

use crate::{
    api::condition,
    process::{Operator, install_crds},
};

const OPEN_ORCHESTRATOR: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 3, access: open, storage: {url: 's3://bucket/x', credentialsSecret: {name: keys}}}
";

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn credential_reports_why_it_cannot_be_issued() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.run(&["create", "secret", "generic", "dragnet-credential-ingest", "--from-literal=token=theirs"]).unwrap();
    let expect = |name: &str, role: &str, reason: &str| {
        let manifest = format!(
            "
apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {{name: {name}, namespace: default}}
spec: {{role: {role}, lifetime: 1h}}
"
        );
        kubectl.apply(&manifest).unwrap();
        eventually(&format!("{name} is degraded with the reason {reason}"), || {
            condition(&kubectl.get("credential", name).ok()?, "Degraded").filter(|it| it.0 == "True" && it.1 == reason)
        });
    };
    expect("ingest", "ingest", "NameTaken");
    expect("unlisted", "ingest", "SecretForbidden");
    kubectl.apply(OPEN_ORCHESTRATOR).unwrap();
    expect("rules", "rules", "AccessOpen");
    assert_eq!(kubectl.try_get("secret", "dragnet-credential-rules").unwrap(), None);
}
