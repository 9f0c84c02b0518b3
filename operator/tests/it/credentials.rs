//! Tests of Credentials against a real API server, with the chart's RBAC.

use testcluster::ApiServer;
use testkit::eventually;

use crate::{
    api::condition,
    process::{Operator, install_crds},
};

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn credential_reports_a_foreign_or_forbidden_secret() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.run(&["create", "secret", "generic", "dragnet-credential-ingest", "--from-literal=token=theirs"]).unwrap();
    for (name, reason) in [("ingest", "NameTaken"), ("unlisted", "SecretForbidden")] {
        let manifest = format!(
            "
apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {{name: {name}, namespace: default}}
spec: {{role: ingest}}
"
        );
        kubectl.apply(&manifest).unwrap();
        eventually(&format!("{name} is degraded with the reason {reason}"), || {
            condition(&kubectl.get("credential", name).ok()?, "Degraded").filter(|it| it.0 == "True" && it.1 == reason)
        });
    }
}
