//! Tests of user certificate requests against a real API server.

use std::{
    ffi::OsString,
    path::Path,
    process::{Command, Output},
};

use auth::authority::Authority;
use jiff::Timestamp;
use serde_json::{Value, json};
use testcluster::{ApiServer, Checkout};
use testkit::{eventually, workspace_program};

use crate::process::{OPERATOR_NAMESPACE, Operator, install_crds, rendered, rendered_with};

const ORCHESTRATOR: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 1, storage: {url: 's3://bucket/x'}, access: strict}
";

/// Returns a kubeconfig for a user with these roles of the chart in the namespace.
pub(crate) fn user_kubeconfig(server: &ApiServer, dir: &Path, name: &str, roles: &[&str]) -> String {
    let kubectl = server.kubectl();
    kubectl.run(&["create", "serviceaccount", name]).unwrap();
    for role in roles {
        let (role, account) =
            (format!("--clusterrole=dragnet-operator-{role}"), format!("--serviceaccount=default:{name}"));
        kubectl
            .run(&["create", "rolebinding", &format!("{name}{role}").replace("--clusterrole=", "-"), &role, &account])
            .unwrap();
    }
    let token = kubectl.run(&["create", "token", name]).unwrap();
    let file = dir.join(name);
    std::fs::copy(server.kubeconfig(), &file).unwrap();
    let ours = format!("--kubeconfig={}", file.display());
    kubectl.run(&["config", &ours, "set-credentials", name, &format!("--token={}", token.trim_end())]).unwrap();
    kubectl.run(&["config", &ours, "set-context", "--current", &format!("--user={name}")]).unwrap();
    file.to_string_lossy().into_owned()
}

/// Returns a `PATH` that includes kubectl.
pub(crate) fn path_with_kubectl() -> OsString {
    let kubectl = Checkout::find().unwrap().program("kubectl").unwrap();
    let mut path = kubectl.parent().unwrap().as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap());
    path
}

/// Runs `dragnet login` as that user.
pub(crate) fn log_in(dir: &Path, kubeconfig: &str) -> Output {
    let mut command = Command::new(workspace_program("dragnet"));
    command
        .args(["login", "--json", "--kubeconfig", kubeconfig])
        .env("PATH", path_with_kubectl())
        .env("XDG_CACHE_HOME", dir);
    command.output().unwrap()
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn users_get_the_role_that_matches_their_permissions() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let (kubectl, dir) = (server.kubectl(), tempfile::tempdir().unwrap());
    install_crds(&kubectl);
    kubectl.apply(&rendered("rbac-people")).unwrap();
    let operator = Operator::start(&server, "one", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    eventually("the status names the signer", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        orchestrator["status"]["access"]["signer"].as_str().map(str::to_owned)
    });
    let early = log_in(dir.path(), &user_kubeconfig(&server, dir.path(), "early", &["view"]));
    assert!(String::from_utf8_lossy(&early.stderr).contains("rbac.loginSubjects"), "{early:?}");
    let subjects = r#"rbac.loginSubjects=[{"kind":"Group","name":"system:serviceaccounts:default"}]"#;
    kubectl.apply(&rendered_with("rbac-people", &["--set-json", subjects])).unwrap();
    for (name, roles, identity) in [
        ("vera", &["view"][..], "spiffe://main.default/ns/default/viewer/"),
        ("ada", &["view", "edit"], "spiffe://main.default/ns/default/curator/"),
        ("root", &["view", "edit", "admin"], "spiffe://main.default/admin/"),
    ] {
        let kubeconfig = user_kubeconfig(&server, dir.path(), name, roles);
        let response = log_in(dir.path(), &kubeconfig);
        assert!(response.status.success(), "{response:?}; {}", operator.log());
        let printed: Value = serde_json::from_slice(&response.stdout).unwrap();
        let subject = printed["identity"].as_str().unwrap();
        assert!(subject.starts_with(identity) && subject.contains(&format!("default-{name}-")), "{subject}");
        assert!(Path::new(printed["folder"].as_str().unwrap()).join("tls.key").is_file());
        let again: Value = serde_json::from_slice(&log_in(dir.path(), &kubeconfig).stdout).unwrap();
        assert_eq!(again["identity"], printed["identity"]);
    }

    // A user who may read only Orchestrators.
    let only = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": "dragnet-operator-guest" },
        "rules": [{ "apiGroups": ["dragnet.dev"], "resources": ["orchestrators"], "verbs": ["get", "list"] }],
    });
    kubectl.apply(&only.to_string()).unwrap();
    let guest = log_in(dir.path(), &user_kubeconfig(&server, dir.path(), "guest", &["guest"]));
    let cause = String::from_utf8_lossy(&guest.stderr);
    assert!(!guest.status.success() && cause.contains("you may not get yararulesets.dragnet.dev"), "{cause}");
    let log = operator.log();
    assert!(!log.contains("may not modify existing certificate"), "a request was signed twice: {log}");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn namespaced_operator_stores_one_certificate_per_role() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let (kubectl, dir) = (server.kubectl(), tempfile::tempdir().unwrap());
    install_crds(&kubectl);
    let _operator = Operator::start_for(&server, "one", "default", &[]);
    kubectl.apply(ORCHESTRATOR).unwrap();
    eventually("the viewer Secret exists", || kubectl.try_get("secret", "dragnet-viewer").ok()?);
    eventually("the status has the authentication mode", || {
        kubectl.get("orchestrator", "main").ok()?["status"]["access"]["members"].as_str().map(str::to_owned)
    });
    let reader = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": "dragnet-operator-reader" },
        "rules": [
            { "apiGroups": ["dragnet.dev"], "resources": ["orchestrators"], "verbs": ["get", "list"] },
            { "apiGroups": [""], "resources": ["secrets"], "resourceNames": ["dragnet-viewer"], "verbs": ["get"] },
        ],
    });
    kubectl.apply(&reader.to_string()).unwrap();
    let response = log_in(dir.path(), &user_kubeconfig(&server, dir.path(), "vera", &["reader"]));
    assert!(response.status.success(), "{response:?}");
    let printed: Value = serde_json::from_slice(&response.stdout).unwrap();
    assert_eq!(printed["identity"], "spiffe://main.default/ns/default/viewer/shared");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn cert_manager_ca_signs_member_certificates() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start_with_issuer(&server, "one");
    kubectl.apply(ORCHESTRATOR).unwrap();
    eventually("the status reports the missing CA", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        orchestrator["status"].to_string().contains("cert-manager has not issued the CA").then_some(())
    });

    let authority = Authority::new("dragnet".parse().unwrap(), Timestamp::now()).unwrap();
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
        "metadata": { "name": "dragnet-operator-authority-issued", "namespace": OPERATOR_NAMESPACE },
        "stringData": { "tls.crt": authority.certificates(), "tls.key": authority.key() },
    });
    kubectl.apply(&secret.to_string()).unwrap();
    let trusted = eventually("members have certificates", || {
        let secret = kubectl.try_get("secret", "dragnet-identities").ok()??;
        secret["data"]["main.member.crt"].is_string().then(|| secret["data"]["ca.crt"].clone())
    });
    let issued = kubectl.in_namespace(OPERATOR_NAMESPACE).get("secret", "dragnet-operator-authority-issued").unwrap();
    assert_eq!(trusted, issued["data"]["tls.crt"]);
}
