//! Tests that the order in which the operator meets the resources of one commit does not change the alerts.

use std::process::Command;

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl, S3Server};
use testkit::{Process, eventually, receiver::Receiver, workspace_program};

use crate::{
    member::{ADDRESSES, FIRST, make_pod, member},
    process::{Operator, install_crds},
};

const RULES: &str = "rule wanted { condition: true } rule suppressed { condition: true } rule off { condition: true }";
const SIGNING_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn apply(kubectl: &Kubectl, kind: &str, name: &str, spec: &Value) {
    let metadata = json!({ "name": name, "namespace": "default" });
    let resource = json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec });
    kubectl.apply(&resource.to_string()).unwrap();
}

/// Declares the destination `name`, whose URL path and key in the Secret have the same name.
fn declare_destination(kubectl: &Kubectl, name: &str, receiver: &Receiver) {
    let url = receiver.url(&format!("/{name}"));
    let spec = json!({ "format": "json", "url": url, "secretFrom": { "key": name } });
    apply(kubectl, "AlertDestination", name, &spec);
}

fn add_secret(kubectl: &Kubectl, name: &str) {
    kubectl.patch("secret", "dragnet-alerts", &json!({ "stringData": { name: SIGNING_SECRET } })).unwrap();
}

/// Waits for an alert about `file`, and returns all alerts of the destination `name` as sorted `RULE FILE`.
fn alerts_until(receiver: &Receiver, name: &str, file: &str) -> Vec<String> {
    eventually(&format!("{name} has an alert for {file}"), || {
        let mut alerts = Vec::new();
        for alert in receiver.alerts(&format!("/{name}")) {
            // A test alert has no sample.
            if let Some((_, name)) = alert["data"]["path"].as_str().and_then(|path| path.split_once("/samples/")) {
                alerts.push(format!("{} {name}", alert["data"]["rule"].as_str().unwrap()));
            }
        }
        alerts.sort();
        alerts.iter().any(|alert| alert.ends_with(file)).then_some(alerts)
    })
}

/// Runs [`child_process_applies_one_commit`] in a mount namespace in which the Orchestrator's Services have an address.
#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn destination_gets_each_wanted_finding_once_whenever_its_secret_arrives() {
    if !testkit::can_mount_or_skip() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let hosts = dir.path().join("hosts");
    let peers = "main-orchestrator-peers.default.svc";
    let names = format!("main-orchestrator.default.svc {peers} main-orchestrator-0.{peers}");
    std::fs::write(&hosts, format!("127.0.0.1 localhost\n{} {names}\n", ADDRESSES[3])).unwrap();
    let mut child = Command::new("unshare");
    child.args(["-Urm", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#]).arg(&hosts);
    child.arg(std::env::current_exe().unwrap());
    child.args(["--ignored", "--exact", "order::child_process_applies_one_commit"]);
    assert!(child.status().unwrap().success());
}

#[test]
#[ignore = "started by another test"]
fn child_process_applies_one_commit() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let Some(storage) = S3Server::start_or_skip("dragnet") else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let receiver = Receiver::start();
    storage.put("samples/first.txt", b"first").unwrap();

    kubectl.run(&["create", "secret", "generic", "dragnet-alerts"]).unwrap();
    add_secret(&kubectl, "punctual");
    declare_destination(&kubectl, "punctual", &receiver);
    declare_destination(&kubectl, "late", &receiver);
    apply(&kubectl, "Corpus", "samples", &json!({ "url": "s3://dragnet/samples", "listingInterval": "2s" }));
    let overrides = json!([{ "rule": "off", "disabled": true, "reason": "noisy" }]);
    let ruleset = json!({ "sources": [{ "name": "a.yar", "inline": RULES }], "overrides": overrides });
    apply(&kubectl, "YaraRuleset", "rules", &ruleset);
    let entry = json!({ "rule": "suppressed", "path": "*.txt", "reason": "known" });
    apply(&kubectl, "SuppressionList", "known", &json!({ "entries": [entry] }));

    let start_operator = |name| Operator::start(&server, name, &[("DRAGNET_DEFAULT_ACCESS", "open")]);
    let operator = start_operator("one");
    let dir = tempfile::tempdir().unwrap();
    let keyring = dir.path().join("keyring");
    std::fs::create_dir(&keyring).unwrap();
    std::fs::write(keyring.join("current.key"), SIGNING_SECRET).unwrap();
    let mut orchestrator = member(dir.path(), ADDRESSES[3], FIRST);
    let _orchestrator = Process::spawn(orchestrator.arg("--keyring").arg(&keyring).envs(storage.environment()));
    make_pod(&kubectl, ADDRESSES[3]);
    let mut worker = Command::new(workspace_program("scan-worker"));
    worker.args(["--orchestrators", &format!("{}:7601", ADDRESSES[3]), "--scanners", "1"]);
    let _worker = Process::spawn(worker.envs(storage.environment()));
    alerts_until(&receiver, "punctual", "first.txt");

    assert!(operator.stop().success());
    add_secret(&kubectl, "late");
    let operator = start_operator("two");
    alerts_until(&receiver, "late", "first.txt");

    // A restarted operator sends both destinations again, before it sends a requested test alert.
    assert!(operator.stop().success());
    kubectl.run(&["annotate", "alertdestination", "late", "dragnet.dev/test=1"]).unwrap();
    let _operator = start_operator("three");
    eventually("the destination is tested", || {
        kubectl.get("alertdestination", "late").is_ok_and(|resource| !resource["status"]["test"].is_null())
    });
    storage.put("samples/second.txt", b"second").unwrap();
    for name in ["punctual", "late"] {
        assert_eq!(alerts_until(&receiver, name, "second.txt"), ["wanted first.txt", "wanted second.txt"], "{name}");
    }
}
