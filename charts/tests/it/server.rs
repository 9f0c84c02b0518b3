//! Tests installing, uninstalling and reinstalling the charts on a real API server, and the operator's permissions
//! there.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use charts::Helm;
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

/// The number of custom resource definitions in the charts.
const CRDS: usize = crd::KINDS.len();
const OPERATOR: &str = "system:serviceaccount:dragnet-system:dragnet-operator";
const CORPUS: &str = "{apiVersion: dragnet.dev/v1alpha1, kind: Corpus, metadata: {name: kept, namespace: default}, spec: {url: 's3://bucket/files'}}";

pub(crate) struct Server {
    helm: Helm,
    server: ApiServer,
}

impl Server {
    pub(crate) fn or_skip() -> Option<Self> {
        let helm = Helm::or_skip()?;
        let server = ApiServer::start_or_skip()?;
        server.kubectl().run(&["create", "namespace", "dragnet-system"]).unwrap();
        Some(Self { helm, server })
    }

    pub(crate) fn kubectl(&self) -> Kubectl {
        self.server.kubectl()
    }

    /// Runs helm without waiting for pods, because there are no nodes to run them.
    fn helm(&self, arguments: &[&str]) -> String {
        self.try_helm(arguments).unwrap()
    }

    fn try_helm(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(self.helm.place().program("helm").unwrap());
        command.args(arguments).args(["--namespace", "dragnet-system"]).env("KUBECONFIG", self.server.kubeconfig());
        testcluster::run(command, None)
    }

    pub(crate) fn install(&self, release: &str, chart: &str, more: &[&str]) -> String {
        self.try_install(release, chart, more).unwrap()
    }

    fn try_install(&self, release: &str, chart: &str, more: &[&str]) -> Result<String> {
        let chart = self.helm.place().repository().join("charts").join(chart);
        self.try_helm(&[&["upgrade", "--install", release, path(&chart)], more].concat())
    }
}

/// Counts Dragnet's CRDs, excluding any that are being deleted, because deletion is asynchronous.
fn count_crds(kubectl: &Kubectl) -> usize {
    let ours = kubectl.list("crd", Some("app.kubernetes.io/part-of=dragnet")).unwrap();
    ours.iter().filter(|kind| kind["metadata"]["deletionTimestamp"].is_null()).count()
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn uninstall_keeps_crds_and_reinstall_adopts_them() {
    let Some(server) = Server::or_skip() else { return };
    server.install("dragnet-crds", "dragnet-crds", &[]);
    let kubectl = server.kubectl();
    kubectl
        .run(&[
            "wait",
            "--for=condition=Established",
            "crd",
            "--selector",
            "app.kubernetes.io/part-of=dragnet",
            "--timeout=30s",
        ])
        .unwrap();
    eventually("corpora are served", || kubectl.apply(CORPUS));
    let notes = server.install("dragnet", "dragnet", &[]);
    assert!(!notes.contains("FIRST"), "the CRDs are installed: {notes}");

    server.helm(&["uninstall", "dragnet"]);
    server.helm(&["uninstall", "dragnet-crds"]);

    let corpus = kubectl.get("corpora", "kept").unwrap();
    assert!(corpus["metadata"]["deletionTimestamp"].is_null(), "{corpus}");
    assert_eq!(count_crds(&kubectl), CRDS);
    assert!(kubectl.try_get("clusterrole", "dragnet-operator").unwrap().is_none(), "other objects are deleted");

    server.install("dragnet-crds", "dragnet-crds", &[]);
    server.install("dragnet", "dragnet", &[]);
    assert_eq!(kubectl.get("corpora", "kept").unwrap()["metadata"]["uid"], corpus["metadata"]["uid"]);
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn crds_installed_by_the_main_chart_survive_uninstall() {
    let Some(server) = Server::or_skip() else { return };
    let notes = server.install("dragnet", "dragnet", &["--set", "installCrds=true"]);
    assert!(!notes.contains("FIRST"), "the CRDs are installed: {notes}");
    let kubectl = server.kubectl();
    eventually("corpora are served", || kubectl.apply(CORPUS));

    server.helm(&["uninstall", "dragnet"]);

    assert!(kubectl.get("corpora", "kept").unwrap()["metadata"]["deletionTimestamp"].is_null());
    assert_eq!(count_crds(&kubectl), CRDS);
    // Migrate to two separate charts, as docs/operations/kubernetes-install.md describes.
    server.install("dragnet-crds", "dragnet-crds", &["--take-ownership"]);
    server.install("dragnet", "dragnet", &[]);
    assert_eq!(count_crds(&kubectl), CRDS);
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn two_operators_cannot_watch_one_namespace() {
    let Some(server) = Server::or_skip() else { return };
    let (red, blue) = (["--set", "watchNamespaces={default}"], ["--set", "watchNamespaces={kube-public}"]);
    let rejected = |release: &str, more: &[&str]| {
        let rejection =
            server.try_install(release, "dragnet", more).expect_err("the installation should be rejected").to_string();
        assert!(rejection.contains("watches the same namespaces"), "{rejection}");
    };
    server.install("dragnet", "dragnet", &[]);
    rejected("second", &[]);
    rejected("second", &red);
    server.install("dragnet", "dragnet", &red);
    rejected("second", &red);
    server.install("second", "dragnet", &blue);
    // Only one release can own the namespace's NetworkPolicies.
    let allowed = ["--set", "refuseNeighbours=false", "--set", "networkPolicy.enabled=false"];
    server.install("second", "dragnet", &[&red[..], &allowed].concat());
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn selector_edited_by_aks_allows_upgrades_and_still_refuses_neighbours() {
    let Some(server) = Server::or_skip() else { return };
    let (kind, name) = ("validatingwebhookconfiguration", "dragnet-operator");
    let selector = || server.kubectl().get(kind, name).unwrap()["webhooks"][0]["namespaceSelector"].clone();
    let scoped = ["--set", "watchNamespaces={default}"];
    server.install("dragnet", "dragnet", &scoped);
    let added = serde_json::json!({"key": "control-plane", "operator": "NotIn", "values": ["true"]});
    let patch =
        format!(r#"[{{"op":"add","path":"/webhooks/0/namespaceSelector/matchExpressions/-","value":{added}}}]"#);
    let manager = "--field-manager=admissionsenforcer";
    server.kubectl().run(&["patch", kind, name, manager, "--type=json", "--patch", &patch]).unwrap();
    let edited = selector();

    server.install("dragnet", "dragnet", &scoped);
    assert_eq!(selector(), edited);
    let rejection = server.try_install("second", "dragnet", &scoped).unwrap_err().to_string();
    assert!(rejection.contains("watches the same namespaces"), "{rejection}");

    server.install("dragnet", "dragnet", &["--reset-values", "--force-conflicts"]);
    assert_eq!(selector(), serde_json::json!({"matchExpressions": [added]}));
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn upgrade_keeps_the_injected_ca_bundle() {
    let Some(server) = Server::or_skip() else { return };
    server.install("dragnet", "dragnet", &[]);
    // Patch the CA bundle as the operator does, with its ServiceAccount.
    let certificate = "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCg==";
    let patch = format!(r#"[{{"op": "add", "path": "/webhooks/0/clientConfig/caBundle", "value": "{certificate}"}}]"#);
    let operator = server.kubectl().as_user(OPERATOR);
    let patch = ["patch", "validatingwebhookconfiguration", "dragnet-operator", "--type=json", "--patch", &patch];
    eventually("the RBAC rules take effect", || operator.run(&patch));

    server.install("dragnet", "dragnet", &["--set", "webhook.failurePolicy=Fail"]);

    let webhook =
        server.kubectl().get("validatingwebhookconfiguration", "dragnet-operator").unwrap()["webhooks"][0].clone();
    assert_eq!(webhook["failurePolicy"], "Fail");
    assert_eq!(webhook["clientConfig"]["caBundle"], certificate);
}

#[test]
#[ignore = "needs helm and an API server; run by `make e2e`"]
fn operator_account_has_only_the_required_permissions() {
    let Some(server) = Server::or_skip() else { return };
    server.install("dragnet-crds", "dragnet-crds", &[]);
    server.install("dragnet", "dragnet", &["--set", "watchNamespaces={default}"]);
    let can = |arguments: &[&str]| {
        let operator = server.kubectl().as_user(OPERATOR);
        operator.run(&[&["auth", "can-i"], arguments].concat()).is_ok_and(|response| response.trim() == "yes")
    };
    for allowed in [
        &["create", "statefulsets.apps", "-n", "default"][..],
        &["patch", "deployments.apps", "-n", "default"],
        &["patch", "orchestrators.dragnet.dev", "--subresource=status", "-n", "default"],
        &["get", "secrets/dragnet-identities", "-n", "default"],
        &["patch", "secrets/dragnet-keyring", "-n", "default"],
        &["create", "secrets/dragnet-credential-ingest", "-n", "default"],
        &["list", "credentials.dragnet.dev", "-n", "default"],
        &["patch", "suppressionlists.dragnet.dev", "--subresource=status", "-n", "default"],
        // OpenShift demands these to change owner references.
        &["delete", "secrets/dragnet-identities", "-n", "default"],
        &["delete", "secrets/dragnet-viewer", "-n", "default"],
        &["update", "orchestrators.dragnet.dev", "--subresource=finalizers", "-n", "default"],
        &["get", "secrets/dragnet-alerts", "-n", "default"],
        &["create", "events.events.k8s.io", "-n", "default"],
        &["update", "leases.coordination.k8s.io/dragnet-operator", "-n", "dragnet-system"],
    ] {
        eventually(&format!("the operator may {allowed:?}"), || can(allowed));
    }
    for rejected in [
        &["get", "secrets", "-n", "default"][..],
        &["get", "secrets/dragnet-credential-other", "-n", "default"],
        &["patch", "secrets/other", "-n", "default"],
        &["patch", "secrets/dragnet-alerts", "-n", "default"],
        &["list", "secrets", "-n", "default"],
        &["delete", "secrets", "-n", "default"],
        &["delete", "secrets/dragnet-keyring", "-n", "default"],
        &["create", "statefulsets.apps", "-n", "dragnet-system"],
        &["get", "secrets", "-n", "kube-system"],
        &["create", "pods", "-n", "default"],
        &["create", "pods", "--subresource=exec", "-n", "default"],
        &["create", "rolebindings.rbac.authorization.k8s.io", "-n", "default"],
        &["patch", "customresourcedefinitions.apiextensions.k8s.io"],
        &["patch", "validatingwebhookconfigurations.admissionregistration.k8s.io/other"],
        &["update", "leases.coordination.k8s.io/other", "-n", "dragnet-system"],
        &["get", "storageclasses.storage.k8s.io"],
        &["delete", "namespaces"],
    ] {
        assert!(!can(rejected), "{rejected:?}");
    }
}
