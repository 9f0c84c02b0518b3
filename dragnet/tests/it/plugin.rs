//! `kubectl dragnet` with the real kubectl and an API server that has no nodes. `e2e/` covers commands that reach pods.

use std::{fs, os::unix::fs::symlink, process::Output};

use serde_json::{Value, json};
use tempfile::TempDir;
use testcluster::{ApiServer, Checkout};

use crate::cluster::{PROGRAM, dragnet, stderr, stdout};

/// A user who has the plugin installed, and the Orchestrator `main` in the namespace `team`.
struct User {
    server: ApiServer,
    home: TempDir,
}

impl User {
    /// Sets up the user, or skips the test. `status` is what the operator would have written.
    fn new_or_skip(status: &Value) -> Option<Self> {
        let user = Self { server: ApiServer::start_or_skip()?, home: tempfile::tempdir().unwrap() };
        let location = Checkout::find().unwrap();
        symlink(location.program("kubectl").unwrap(), user.home.path().join("kubectl")).unwrap();
        symlink(PROGRAM, user.home.path().join("kubectl-dragnet")).unwrap();
        let kubectl = user.server.kubectl().in_namespace("team");
        kubectl.run(&["create", "namespace", "team"]).unwrap();
        let definition = location.repository().join("crds/dragnet.dev_orchestrators.yaml");
        kubectl.apply(&fs::read_to_string(definition).unwrap()).unwrap();
        kubectl.run(&["wait", "--for=condition=Established", "--timeout=60s", "crd", "--all"]).unwrap();
        let orchestrator = json!({
            "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator", "metadata": { "name": "main" },
            "spec": { "replicas": 1, "storage": { "url": "s3://bucket/cell" } },
        });
        kubectl.apply(&orchestrator.to_string()).unwrap();
        let patch = json!({ "status": status }).to_string();
        kubectl.run(&["patch", "orchestrator", "main", "--subresource=status", "--type=merge", "-p", &patch]).unwrap();
        Some(user)
    }

    fn kubectl(&self, args: &[&str]) -> Output {
        let home = self.home.path();
        let mut command = std::process::Command::new(home.join("kubectl"));
        command.args(args).current_dir(home).env_clear().env("KUBECONFIG", self.server.kubeconfig());
        command.envs([("PATH", home), ("HOME", home)]).output().unwrap()
    }
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn kubectls_reason_for_a_failed_port_forward_is_shown() {
    let Some(user) = User::new_or_skip(&json!({ "leader": "main-orchestrator-0" })) else { return };
    for (args, expected) in [
        (&["dragnet", "-n", "team", "status"][..], r#"pods "main-orchestrator-0" not found"#),
        (&["dragnet", "corpus", "list", "--namespace=team"], "cannot forward a port to pod main-orchestrator-0"),
        (&["dragnet", "status"], "there is no Orchestrator in this namespace"),
        (&["dragnet", "--context", "far", "status"], "far"),
    ] {
        let output = user.kubectl(args);
        assert!(output.status.code() == Some(1) && stderr(&output).contains(expected), "{args:?}: {output:?}");
    }
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn logging_in_again_gets_the_current_role() {
    let status = json!({ "access": { "wanted": "strict", "members": "strict" } });
    let Some(user) = User::new_or_skip(&status) else { return };
    let ok = |output: Output| {
        assert!(output.status.success(), "{}", stderr(&output));
        stdout(&output)
    };
    let identity = |args: &[&str]| ok(dragnet(&["identity"]).args(args).current_dir(&user.home).output().unwrap());
    identity(&["ca", "ca"]);
    for role in ["viewer", "analyst"] {
        identity(&["issue", role, "ada", "--ca", "ca", "--out", "own"]);
        let files = "--from-file=ca.crt=own/ca.crt,main.crt=own/tls.crt,main.key=own/tls.key";
        ok(user.kubectl(&["-n", "team", "create", "secret", "generic", &format!("dragnet-{role}"), files]));
        let reported: Value =
            serde_json::from_str(&ok(user.kubectl(&["dragnet", "-n", "team", "login", "--json"]))).unwrap();
        assert_eq!(reported["identity"], format!("spiffe://dragnet.local/ns/default/{role}/ada"));
    }
}
