//! Runs the operator as a process against a dedicated API server.

use std::{
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use serde_json::Value;
use tempfile::TempDir;
use testcluster::{ApiServer, Checkout, Kubectl};
use testkit::{Process, Signal, eventually, free_port, http};

/// Namespace in which the chart installs the operator.
pub(crate) const OPERATOR_NAMESPACE: &str = "dragnet-system";

/// One operator replica with the chart's ServiceAccount, RBAC and environment. It is killed when dropped.
pub(crate) struct Operator {
    process: Process,
    http: u16,
    _dir: TempDir,
}

impl Operator {
    pub(crate) fn start(server: &ApiServer, name: &str, variables: &[(&str, &str)]) -> Self {
        Self::install(server, name, &[], variables)
    }

    /// Starts an operator that watches one namespace and has no permissions elsewhere.
    pub(crate) fn start_for(server: &ApiServer, name: &str, namespace: &str, variables: &[(&str, &str)]) -> Self {
        Self::install(server, name, &["--set", &format!("watchNamespaces={{{namespace}}}")], variables)
    }

    /// Starts an operator whose CA comes from cert-manager.
    pub(crate) fn start_with_issuer(server: &ApiServer, name: &str) -> Self {
        Self::install(server, name, &["--set", "authority.issuerRef.name=corporate"], &[])
    }

    /// Starts an operator with these arguments for Helm.
    pub(crate) fn install(server: &ApiServer, name: &str, values: &[&str], variables: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let http = free_port();
        let (kubeconfig, chart) = install(server, dir.path(), values);
        let mut command = Command::new(env!("CARGO_BIN_EXE_operator"));
        command
            .envs(chart)
            .env("KUBECONFIG", kubeconfig)
            .env("DRAGNET_IMAGE", "dragnet:test")
            .env("DRAGNET_WEBHOOK", "off")
            .env("POD_NAME", name)
            .env("POD_NAMESPACE", OPERATOR_NAMESPACE)
            .env("DRAGNET_HTTP_LISTEN", format!("127.0.0.1:{http}"))
            .envs(variables.iter().copied());
        Self { process: Process::spawn(&mut command), http, _dir: dir }
    }

    /// Returns the status and body of `GET path`, or `None` without a response.
    pub(crate) fn get(&self, path: &str) -> Option<(u16, String)> {
        http::get(format!("127.0.0.1:{}", self.http), path)
    }

    /// Returns the port for health checks and metrics.
    pub(crate) fn port(&self) -> u16 {
        self.http
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.get("/metrics").is_some_and(|(_, text)| text.lines().any(|line| line == "dragnet_operator_is_leader 1"))
    }

    pub(crate) fn wait_until_leading(&self) {
        eventually("the operator is the leader", || self.is_leader());
    }

    /// Stops the operator and waits for it to exit.
    pub(crate) fn stop(mut self) -> ExitStatus {
        self.process.stop(Signal::TERM)
    }

    /// Waits for the operator to exit by itself.
    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        self.process.wait()
    }

    pub(crate) fn log(&self) -> String {
        self.process.log()
    }
}

/// Applies the chart's RBAC objects but not its pods. Returns a kubeconfig with those permissions, and the container's
/// environment.
fn install(server: &ApiServer, dir: &Path, values: &[&str]) -> (PathBuf, Vec<(String, String)>) {
    let kubectl = server.kubectl();
    let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: {OPERATOR_NAMESPACE}}}\n");
    let rendered = |template: &str| rendered_with(template, values);
    kubectl.apply(&[namespace, rendered("serviceaccount"), rendered("rbac")].join("\n---\n")).unwrap();

    let as_json = kubectl.command(&["create", "--dry-run=client", "--output=json", "--filename=-"]);
    let deployment = testcluster::run(as_json, Some(&rendered("deployment"))).unwrap();
    let deployment: Value = serde_json::from_str(&deployment).unwrap();
    let pod = &deployment["spec"]["template"]["spec"];
    let account = pod["serviceAccountName"].as_str().unwrap();
    let user = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{account}");
    let is_allowed =
        || kubectl.in_namespace(OPERATOR_NAMESPACE).as_user(&user).run(&["auth", "can-i", "create", "leases"]);
    eventually("the RBAC rules take effect", is_allowed);
    let token = kubectl.in_namespace(OPERATOR_NAMESPACE).run(&["create", "token", account]).unwrap();
    let kubeconfig = dir.join("kubeconfig");
    std::fs::copy(server.kubeconfig(), &kubeconfig).unwrap();
    let ours = format!("--kubeconfig={}", kubeconfig.display());
    let credentials = format!("--token={}", token.trim_end());
    kubectl.run(&["config", &ours, "set-credentials", "operator", &credentials]).unwrap();
    kubectl.run(&["config", &ours, "set-context", "--current", "--user=operator"]).unwrap();

    let variable = |variable: &Value| {
        let text = |key: &str| variable[key].as_str().map(str::to_owned);
        Some((text("name")?, text("value")?))
    };
    let variables = pod["containers"][0]["env"].as_array().unwrap().iter().filter_map(variable).collect();
    (kubeconfig, variables)
}

/// Renders a template of the chart with Helm.
pub(crate) fn rendered(template: &str) -> String {
    rendered_with(template, &[])
}

pub(crate) fn rendered_with(template: &str, values: &[&str]) -> String {
    let place = Checkout::find().unwrap();
    let mut helm = Command::new(place.program("helm").expect("helm is built with the API server"));
    helm.args([
        "template",
        "dragnet",
        "--namespace",
        OPERATOR_NAMESPACE,
        "--kube-version",
        "1.36.0",
        "--set",
        "logging.format=text",
    ])
    .args(["--show-only", &format!("templates/{template}.yaml")])
    .args(values)
    .arg(place.repository().join("charts/dragnet"))
    .env("KUBECONFIG", "/nonexistent");
    testcluster::run(helm, None).unwrap()
}

/// Installs the CRDs.
pub(crate) fn install_crds(kubectl: &Kubectl) {
    for file in crd_files() {
        kubectl.apply(&std::fs::read_to_string(file).unwrap()).unwrap();
    }
    kubectl.run(&["wait", "--for=condition=Established", "--timeout=60s", "crd", "--all"]).unwrap();
    // Refresh kubectl's discovery cache, which may describe an earlier server on this port.
    kubectl.run(&["api-resources"]).unwrap();
}

pub(crate) fn crd_files() -> Vec<PathBuf> {
    let dir = testkit::package_path("../crds");
    let mut files: Vec<PathBuf> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}
