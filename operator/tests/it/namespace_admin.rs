//! Tests what an admin of one namespace can do without changing the Helm release, against a real API server with RBAC.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::{
    api::condition,
    process::{OPERATOR_NAMESPACE, Operator, install_crds, rendered_with},
    user_certs::{log_in, user_kubeconfig},
};

const ADMIN: &str = "nadia";
const ANALYST: &str = "system:serviceaccount:default:ada";

const ORCHESTRATOR: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: default}
spec: {replicas: 1, storage: {url: 's3://bucket/x'}, access: strict}
";

const CREDENTIAL: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {name: mail, namespace: default}
spec: {role: verdict}
";

/// Installs the chart, and returns the operator and a client for an admin of the namespace `default`.
fn install(server: &ApiServer, values: &[&str]) -> (Operator, Kubectl) {
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply(&rendered_with("rbac-people", values)).unwrap();
    // No controller aggregates roles here, so bind the parts of the built-in role `admin`.
    for prefix in ["system:aggregate-to", "dragnet-operator"] {
        for level in ["view", "edit", "admin"] {
            let role = format!("{prefix}-{level}");
            kubectl.run(&["create", "rolebinding", &role, "--clusterrole", &role, "--user", ADMIN]).unwrap();
        }
    }
    (Operator::install(server, "one", values, &[]), kubectl.as_user(ADMIN))
}

fn is_allowed(kubectl: &Kubectl, verb: &str, resource: &str) -> bool {
    kubectl.run(&["auth", "can-i", verb, resource]).is_ok()
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn admin_adds_a_credential_with_the_commands_in_its_status() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let (_operator, admin) = install(&server, &[]);
    let kubectl = server.kubectl();
    let wait_for = |reason: &str| {
        eventually(&format!("the Credential has the reason {reason}"), || {
            kubectl.get("credential", "mail").ok().filter(|it| condition(it, "Ready").is_some_and(|it| it.1 == reason))
        })
    };
    admin.apply(CREDENTIAL).unwrap();
    let credential = wait_for("SecretForbidden");
    let mut conditions = credential["status"]["conditions"].as_array().unwrap().iter();
    let message = conditions.find(|condition| condition["type"] == "Ready").unwrap()["message"].as_str().unwrap();
    let commands: Vec<&str> = message.split('`').filter_map(|part| part.strip_prefix("kubectl ")).collect();
    assert_eq!(commands.len(), 2, "{message}");
    for command in commands {
        admin.run(&command.split(' ').collect::<Vec<_>>()).unwrap();
    }
    // Any change triggers a reconcile before the next poll. There is no Orchestrator to issue a token.
    admin.patch("credential", "mail", &json!({ "spec": { "lifetime": "1h" } })).unwrap();
    wait_for("ReferenceNotFound");

    let operator = kubectl.as_user(&format!("system:serviceaccount:{OPERATOR_NAMESPACE}:dragnet-operator"));
    let secret = |name: &str| json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name } }).to_string();
    operator.apply(&secret("dragnet-credential-mail")).unwrap();
    assert!(operator.apply_invalid(&secret("other")).unwrap().contains("Forbidden"));
    assert!(!is_allowed(&operator, "get", "secret/other"));
    assert!(!is_allowed(&operator, "list", "secrets"));
    assert!(!is_allowed(&operator.in_namespace("kube-public"), "get", "secret/dragnet-credential-mail"));
}

/// Checks that a user can log in as an analyst exactly while the namespace's admin binds the chart's role.
fn check_login(values: &[&str]) {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let (operator, admin) = install(&server, values);
    let (kubectl, dir) = (server.kubectl(), tempfile::tempdir().unwrap());
    admin.apply(ORCHESTRATOR).unwrap();
    eventually("the status has the authentication mode", || {
        kubectl.get("orchestrator", "main").ok()?["status"]["access"]["members"].as_str().map(str::to_owned)
    });
    let kubeconfig = user_kubeconfig(&server, dir.path(), "ada", &[]);
    assert!(!log_in(dir.path(), &kubeconfig).status.success(), "the login role alone grants nothing");

    admin.run(&["create", "rolebinding", "ada", "--clusterrole=dragnet-operator-analyst", "--user", ANALYST]).unwrap();
    let analyst = kubectl.as_user(ANALYST);
    eventually("the binding takes effect", || is_allowed(&analyst, "create", "yararulesets"));
    let response = log_in(dir.path(), &kubeconfig);
    assert!(response.status.success(), "{response:?}; {}", operator.log());
    let printed: Value = serde_json::from_slice(&response.stdout).unwrap();
    let identity = printed["identity"].as_str().unwrap();
    assert!(identity.starts_with("spiffe://main.default/ns/default/analyst/"), "{identity}");
    assert!(!is_allowed(&analyst, "get", "secret/dragnet-identities"));

    admin.run(&["delete", "rolebinding", "ada"]).unwrap();
    eventually("the login is refused", || !log_in(dir.path(), &kubeconfig).status.success());
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn admin_lets_an_analyst_log_in() {
    check_login(&["--set-json", r#"rbac.loginSubjects=[{"kind":"Group","name":"system:authenticated"}]"#]);
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn admin_lets_an_analyst_log_in_under_a_namespaced_operator() {
    check_login(&["--set", "watchNamespaces={default}"]);
}
