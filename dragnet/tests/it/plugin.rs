//! `kubectl dragnet` with the real kubectl and an API server that has no nodes, and `ui` with a script in place of
//! kubectl. `e2e/` covers commands that reach pods.

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use serde_json::{Value, json};
use tempfile::TempDir;
use testcluster::{ApiServer, Checkout};
use testkit::{Process, Signal};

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
        let mut command = Command::new(home.join("kubectl"));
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

/// Stands in for kubectl. It records its arguments, and answers from files in `$HOME`. Its port forward listens
/// nowhere, and lasts until the test deletes the file `forwarding`.
const FAKE_KUBECTL: &str = r#"#!/bin/sh
cd "$HOME" || exit
echo "$*" >> calls
case "$*" in
*"get sites.dragnet.dev --output"*) echo '{"items": []}' ;;
*"get orchestrators.dragnet.dev --output"*)
    echo '{"items": [{"metadata": {"name": "main", "namespace": "team"}, "status": '"$(cat status 2>/dev/null || echo {})"'}]}' ;;
*" get "*) cat resource ;;
*"port-forward "*)
    touch forwarding
    echo "Forwarding from 127.0.0.1:${FORWARDED_PORT:-40123} -> 7680"
    while [ -e forwarding ]; do sleep 0.1; done ;;
*" exec "*)
    if [ -e forbidden ]; then echo 'Error from server (Forbidden): pods "web" is forbidden' >&2; exit 1; fi
    echo 'http://127.0.0.1:40123/login#secret' ;;
*) exit 1 ;;
esac
"#;
const FAKE_BROWSER: &str = "#!/bin/sh\necho \"$*\" > \"$HOME/opened\"\n";
const STORAGE_FAILURE: &str = "NoSuchBucket; create the bucket, or correct spec.storage.url";
const LINK: &str = "http://127.0.0.1:40123/login#secret";

/// A home directory with the plugin, `FAKE_KUBECTL` and `FAKE_BROWSER`.
struct Desktop {
    home: TempDir,
}

impl Desktop {
    fn new() -> Self {
        let desktop = Self { home: tempfile::tempdir().unwrap() };
        symlink(PROGRAM, desktop.path("kubectl-dragnet")).unwrap();
        for (name, script) in [("kubectl", FAKE_KUBECTL), ("browser", FAKE_BROWSER)] {
            let source = desktop.path("script");
            fs::write(&source, script).unwrap();
            fs::set_permissions(&source, fs::Permissions::from_mode(0o755)).unwrap();
            testcluster::copy_program(&source, &desktop.path(name)).unwrap();
        }
        desktop
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Replaces the Orchestrator or Site with one that has `web` as its `spec.web`.
    fn set_resource(&self, web: &Value, web_ready: &str) {
        let conditions = json!([
            { "type": "Ready", "status": "True" },
            { "type": "WebReady", "status": web_ready, "message": "0 ready" },
        ]);
        self.set_conditions(web, &conditions);
    }

    /// Replaces the resource with one that cannot use its storage. It can stand for a Site and for its cell.
    fn set_storage_failure(&self, reason: &str, quorum: &str) {
        let conditions = json!([
            { "type": "Ready", "status": "False", "reason": reason, "message": STORAGE_FAILURE },
            { "type": "StorageHealthy", "status": "False", "reason": reason, "message": STORAGE_FAILURE },
            { "type": "QuorumHealthy", "status": quorum },
            { "type": "WebReady", "status": "True" },
        ]);
        self.set_conditions(&json!({ "ingress": { "host": "localhost" } }), &conditions);
    }

    fn set_conditions(&self, web: &Value, conditions: &Value) {
        let spec = json!({ "web": web, "cells": [{ "name": "cell" }] });
        let resource = json!({ "spec": spec, "status": { "conditions": conditions } });
        fs::write(self.path("next"), resource.to_string()).unwrap();
        fs::rename(self.path("next"), self.path("resource")).unwrap();
    }

    fn plugin(&self, line: &str) -> Command {
        let mut command = Command::new(self.path("kubectl-dragnet"));
        command.args(line.split(' ')).env_clear().env("HOME", self.home.path()).env("BROWSER", self.path("browser"));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.home.path().display()));
        command
    }

    /// Returns the arguments of each run of `kubectl VERB`, without the name of the account that runs the test.
    fn calls(&self, verb: &str) -> Vec<String> {
        let calls = fs::read_to_string(self.path("calls")).unwrap();
        let calls = calls.lines().filter(|call| call.split(' ').any(|word| word == verb));
        calls
            .map(|call| call.split(' ').filter(|word| !word.starts_with("--user=")).collect::<Vec<_>>().join(" "))
            .collect()
    }
}

#[test]
fn ui_waits_logs_in_through_a_private_file_and_keeps_forwarding() {
    let desktop = Desktop::new();
    desktop.set_resource(&json!({}), "False");
    let printed = fs::File::create(desktop.path("stdout")).unwrap();
    let mut ui = Process::spawn_with_stdout(&mut desktop.plugin("--context far ui"), Some(printed));
    assert_eq!(ui.wait_for_log("waiting"), "waiting for orchestrators.dragnet.dev/main: not WebReady: 0 ready");
    desktop.set_resource(&json!({}), "True");

    let opened = || fs::read_to_string(desktop.path("opened")).ok().filter(|line| line.ends_with('\n'));
    let opened = ui.wait_until("the browser starts", opened);
    let page = Path::new(opened.trim_end());
    assert_eq!(page.parent(), Some(desktop.home.path()));
    assert_eq!(fs::metadata(page).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(fs::read_to_string(page).unwrap().contains(&format!("url={LINK}\"")));
    assert_eq!(fs::read_to_string(desktop.path("stdout")).unwrap(), format!("{LINK}\n"));
    let login = "--context far --namespace=team exec deployment/main-web --container=web -- /dragnet web login \
                 --role=admin --tenant=team --public-url=http://127.0.0.1:40123";
    assert_eq!(desktop.calls("exec"), [login]);

    fs::remove_file(desktop.path("forwarding")).unwrap();
    ui.wait_for_log("forwarding port 40123 again");
    let forward = |ports: &str| {
        format!("--context far --namespace=team port-forward --address=127.0.0.1 service/main-web {ports}")
    };
    assert_eq!(desktop.calls("port-forward"), [forward(":7680"), forward("40123:7680")]);
    assert_eq!(ui.stop(Signal::TERM).code(), Some(0));
    assert!(!page.exists());
}

#[test]
fn ui_needs_no_port_forward_behind_an_ingress() {
    let desktop = Desktop::new();
    desktop.set_resource(&json!({ "ingress": { "host": "localhost" } }), "True");
    for options in ["--role viewer", "--tenant blue", "--all-tenants"] {
        let line = format!("--json -n red ui --site shared/main --no-browser {options}");
        let output = desktop.plugin(&line).output().unwrap();
        assert!(output.status.success(), "{}", stderr(&output));
        assert_eq!(serde_json::from_str::<Value>(&stdout(&output)).unwrap(), json!({ "url": LINK }));
    }
    let login =
        "--namespace red --namespace=shared exec deployment/main-site-web --container=web -- /dragnet web login";
    let expected = ["--role=viewer --tenant=red", "--role=admin --tenant=blue", "--role=admin"];
    assert_eq!(desktop.calls("exec"), expected.map(|options| format!("{login} {options}")));
    assert!(desktop.calls("port-forward").is_empty() && !desktop.path("opened").exists());

    let output = desktop.plugin("ui").env("BROWSER", "false").output().unwrap();
    let note = "note: failed to start a browser: false ended with exit status: 1; open the link yourself\n";
    assert!(output.status.success() && stderr(&output).ends_with(note), "{output:?}");
}

#[test]
fn ui_explains_why_it_cannot_log_in() {
    let desktop = Desktop::new();
    fs::write(desktop.path("forbidden"), "").unwrap();
    let patch = r#"kubectl patch orchestrators.dragnet.dev/main -n team --type=merge -p '{"spec":{"web":{}}}'"#;
    for (web, web_ready, expected) in [
        (Value::Null, "False", patch),
        (json!({}), "False", ": not WebReady: 0 ready; see `kubectl describe orchestrators.dragnet.dev/main -n team`"),
        (json!({}), "True", "needs the permission `create` on `pods/exec` in namespace team"),
    ] {
        desktop.set_resource(&web, web_ready);
        let output = desktop.plugin("ui --timeout 1ms").output().unwrap();
        assert!(output.status.code() == Some(1) && stderr(&output).contains(expected), "{output:?}");
        assert_eq!(stdout(&output), "");
    }
}

#[test]
fn ui_reports_unusable_storage_and_logs_in_only_with_a_leader() {
    let desktop = Desktop::new();
    for reason in ["StorageUnreachable", "StorageRefused"] {
        desktop.set_storage_failure(reason, "Unknown");
        let output = desktop.plugin("ui --timeout 1ms").output().unwrap();
        assert!(output.status.code() == Some(1) && stderr(&output).contains(STORAGE_FAILURE), "{output:?}");
        assert_eq!(stdout(&output), "");
    }
    desktop.set_storage_failure("StorageRefused", "True");
    for (line, orchestrator) in [("ui --no-browser", "main"), ("-n red ui --no-browser --site shared/main", "cell")] {
        let output = desktop.plugin(line).output().unwrap();
        let warning = format!("orchestrators.dragnet.dev/{orchestrator} cannot use its storage: {STORAGE_FAILURE}");
        assert!(output.status.success() && stderr(&output).contains(&warning), "{output:?}");
        assert_eq!(stdout(&output), format!("{LINK}\n"));
    }
}

#[test]
fn command_that_reaches_no_leader_reports_the_cause() {
    let desktop = Desktop::new();
    desktop.set_storage_failure("StorageUnreachable", "Unknown");
    // A member that never responds.
    let member = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = member.local_addr().unwrap().port().to_string();
    let warning = format!("warning: orchestrators.dragnet.dev/main cannot use its storage: {STORAGE_FAILURE}\n");
    for (status, error) in [
        (json!({}), "has no members yet"),
        (json!({ "members": [{ "name": "main-orchestrator-0" }] }), "no leader answered"),
    ] {
        fs::write(desktop.path("status"), status.to_string()).unwrap();
        let output = desktop.plugin("corpus list").env("FORWARDED_PORT", &port).output().unwrap();
        let printed = stderr(&output);
        assert!(output.status.code() == Some(1) && printed.contains(error) && printed.contains(&warning), "{printed}");
        let has_help = printed.contains("help: `kubectl dragnet status` shows");
        assert!(has_help == (error == "no leader answered") && !printed.contains("dragnet up"), "{printed}");
    }
}
