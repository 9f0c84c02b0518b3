//! Tests of an Orchestrator whose single member is a real process in place of a pod.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl, S3Server};
use testkit::{Process, eventually, workspace_program};

use crate::{
    api::condition,
    process::{Operator, install_crds},
    user_certs::path_with_kubectl,
};

/// Loopback addresses reserved for these tests, because members always use the same port.
pub(crate) const ADDRESSES: [&str; 4] = ["127.76.1.1", "127.76.1.2", "127.76.1.3", "127.76.1.4"];
/// Advertised address of the first pod of the Orchestrator `main`.
pub(crate) const FIRST: &str = "main-orchestrator-0.main-orchestrator-peers.default.svc:7601";

/// Returns the command for a member that listens on `address` and advertises `advertise`.
pub(crate) fn member(dir: &Path, address: &str, advertise: &str) -> Command {
    let mut command = Command::new(workspace_program("orchestrator"));
    command
        .arg(format!("--dir={}", dir.join("data").display()))
        .arg(format!("--listen={address}:7601"))
        .arg(format!("--advertise={advertise}"))
        .arg(format!("--storage=file://{}", dir.join("objects").display()))
        .arg("--await-role");
    command
}

/// Applies the Orchestrator `main`, and creates its pod as if it were running at `address`.
pub(crate) fn make_pod(kubectl: &Kubectl, address: &str) {
    let orchestrator = json!({
        "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator",
        "metadata": { "name": "main", "namespace": "default" },
        "spec": { "replicas": 1, "storage": { "url": "s3://dragnet/objects" } }
    });
    kubectl.apply(&orchestrator.to_string()).unwrap();
    let set = eventually("there is a StatefulSet", || kubectl.try_get("statefulset", "main-orchestrator").ok()?);
    let mut metadata = set["spec"]["template"]["metadata"].clone();
    metadata["name"] = "main-orchestrator-0".into();
    let containers = json!([{ "name": "orchestrator", "image": "dragnet:test" }]);
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": { "containers": containers } });
    kubectl.apply(&pod.to_string()).unwrap();
    let status = json!({ "status": { "podIP": address, "podIPs": [{ "ip": address }] } }).to_string();
    kubectl.run(&["patch", "pod", "main-orchestrator-0", "--subresource=status", "--patch", &status]).unwrap();
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn paused_orchestrator_is_still_backed_up() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[("DRAGNET_DEFAULT_ACCESS", "open")]);
    let dir = tempfile::tempdir().unwrap();
    let Some(storage) = S3Server::start_or_skip("dragnet") else { return };
    let _member = Process::spawn(member(dir.path(), ADDRESSES[0], FIRST).envs(storage.environment()));
    make_pod(&kubectl, ADDRESSES[0]);
    eventually("the cluster is bootstrapped", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        (condition(&orchestrator, "QuorumHealthy")?.0 == "True").then_some(())
    });

    let change = json!({ "spec": { "paused": true, "backup": { "url": "s3://dragnet/backups" } } });
    kubectl.patch("orchestrator", "main", &change).unwrap();
    let orchestrator = eventually("there is a backup", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        orchestrator["status"]["backup"]["lastUrl"].is_string().then_some(orchestrator)
    });
    assert_eq!(condition(&orchestrator, "Paused").unwrap().0, "True");
    assert_eq!(condition(&orchestrator, "BackupHealthy").unwrap().0, "True");
    assert!(kubectl.try_get("pod", "main-orchestrator-0").unwrap().is_some(), "the pod is untouched");

    let annotation = json!({ "metadata": { "annotations": { "dragnet.dev/backup": "before the upgrade" } } });
    kubectl.patch("orchestrator", "main", &annotation).unwrap();
    let backup = eventually("the requested backup is written", || {
        let backup = kubectl.get("orchestrator", "main").ok()?["status"]["backup"].take();
        (backup["asked"] == "before the upgrade").then_some(backup)
    });
    assert!(backup["error"].is_null(), "{backup}");
}

/// Writes the files that the kubelet would mount for the pods of the StatefulSet, below `dir`.
fn mount_identity(kubectl: &Kubectl, dir: &Path) {
    let set = kubectl.get("statefulset", "main-orchestrator").unwrap();
    let volumes = set["spec"]["template"]["spec"]["volumes"].as_array().unwrap();
    let identity = volumes.iter().find(|volume| volume["name"] == "identity").unwrap();
    let secret = kubectl.get("secret", identity["secret"]["secretName"].as_str().unwrap()).unwrap();
    for item in identity["secret"]["items"].as_array().unwrap() {
        let encoded = secret["data"][item["key"].as_str().unwrap()].as_str().unwrap();
        let decode = Command::new("base64").arg("--decode").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut decode = decode.unwrap();
        std::io::Write::write_all(&mut decode.stdin.take().unwrap(), encoded.as_bytes()).unwrap();
        let path = dir.join(item["path"].as_str().unwrap());
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, decode.wait_with_output().unwrap().stdout).unwrap();
    }
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn strict_cluster_bootstraps_and_requires_a_certificate() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let _operator = Operator::start(&server, "one", &[]);
    let dir = tempfile::tempdir().unwrap();
    make_pod(&kubectl, ADDRESSES[2]);
    let identity = dir.path().join("identity");
    mount_identity(&kubectl, &identity);
    let more = ["--access=strict".to_owned(), format!("--identity={}", identity.join("member").display())];
    let _member = Process::spawn(member(dir.path(), ADDRESSES[2], FIRST).args(more));
    eventually("the cluster is bootstrapped", || {
        let orchestrator = kubectl.get("orchestrator", "main").ok()?;
        (condition(&orchestrator, "QuorumHealthy")?.0 == "True").then_some(())
    });

    let dragnet = |variables: &[(&str, &Path)]| {
        let program = Path::new(env!("CARGO_BIN_EXE_operator")).with_file_name("dragnet");
        let mut command = Command::new(program);
        command.args(["status", "--json", "--cluster", &format!("{}:7601", ADDRESSES[2])]);
        command.env("PATH", path_with_kubectl()).env("XDG_CACHE_HOME", dir.path()).env("KUBECONFIG", "/nonexistent");
        command.envs(variables.iter().copied()).output().unwrap()
    };
    let in_pod = dragnet(&[("DRAGNET_IDENTITY", &identity.join("admin"))]);
    let elsewhere = dragnet(&[("KUBECONFIG", server.kubeconfig())]);
    for output in [in_pod, elsewhere] {
        let first = output.stdout.split(|byte| *byte == b'\n').next().unwrap();
        let summary: Value = serde_json::from_slice(first).unwrap_or_else(|_| panic!("{output:?}"));
        assert_eq!(summary["cluster"]["access"], "strict", "{output:?}");
    }
    let rejected = dragnet(&[]);
    assert!(!rejected.status.success(), "{rejected:?}");
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("certificate"), "{rejected:?}");
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn other_member_at_a_reused_pod_ip_is_ignored() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    let operator = Operator::start(&server, "one", &[("DRAGNET_DEFAULT_ACCESS", "open")]);
    let dir = tempfile::tempdir().unwrap();
    let other = FIRST.replace("main", "other");
    let _member = Process::spawn(&mut member(dir.path(), ADDRESSES[1], &other));
    let listens = || std::net::TcpStream::connect((ADDRESSES[1], 7601)).ok();
    eventually("the member of another Orchestrator listens", listens);
    make_pod(&kubectl, ADDRESSES[1]);

    let reconciles = || {
        let (_, text) = operator.get("/metrics")?;
        let line = text.lines().find(|line| line.contains("reconciles_total{kind=\"Orchestrator\"}"));
        line?.rsplit(' ').next()?.parse::<u64>().ok()
    };
    let before = eventually("the Orchestrator is reconciled", reconciles);
    // One reconcile chooses the ID, and one bootstraps the cluster.
    eventually("the Orchestrator is reconciled several more times", || (reconciles()? > before + 3).then_some(()));
    let orchestrator = kubectl.get("orchestrator", "main").unwrap();
    assert!(
        orchestrator["status"].get("clusterId").is_none(),
        "an unresponsive pod is not bootstrapped: {orchestrator}"
    );
    assert!(!dir.path().join("data/identity.json").exists(), "the other member is untouched");
}
