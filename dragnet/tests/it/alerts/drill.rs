//! Tests the restore drill of `docs/reference/restore-drill.md`: a backup is restored in another namespace, on a copy
//! of the object storage.

use std::{path::Path, process::Command};

use testkit::{Process, free_ports};

use super::{Fixture, NEEDLE, receiver::Receiver, text};
use crate::cluster::{Cluster, dragnet, eventually, stdout};

/// Starts the orchestrator of the namespace `drill`, with the flags that the operator would choose.
fn start_orchestrator(drill: &Fixture, production: &Cluster) -> Process {
    let dir = drill.cluster.dir.path();
    let mut command = dragnet(&["orchestrator", "--listen", &format!("127.0.0.1:{}", drill.cluster.port)]);
    command.env("DRAGNET_HOME_TENANT", "drill").arg("--dir").arg(dir.join("node"));
    command.args(["--storage", &url(&dir.join("objects")), "--restore", &url(&dir.join("backups"))]);
    let orchestrator = Process::spawn(command.arg("--keyring").arg(production.data().join("keyring")));
    eventually("the restored cluster has a leader", || drill.cluster.try_objects(&["corpus", "list"]).is_some());
    orchestrator
}

fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

/// Returns the name, size and modification time of everything below `dir`.
fn listing(dir: &Path) -> String {
    stdout(&Command::new("find").arg(dir).args(["-printf", "%p %s %T@\n"]).output().unwrap())
}

fn held_tenants(drill: &Fixture) -> Vec<String> {
    let status = drill.objects("status --tenant drill").remove(0);
    let items = status["attention"]["items"].as_array().unwrap();
    items.iter().filter(|item| item["kind"] == "held_tenant").map(|item| text(&item["name"])).collect()
}

#[test]
fn restored_tenant_leaves_production_alone_until_it_is_confirmed() {
    let in_namespace = |cluster: &mut Cluster| cluster.env.push(("DRAGNET_HOME_TENANT", "default"));
    let (mut production, mut receiver) = (Fixture::of(Cluster::start_configured(in_namespace)), Receiver::start());
    production.ok(&format!("alerts add siem --url {}", receiver.url("/siem")));
    production.push("needles", &[NEEDLE]);
    production.add_files("delivered", 1, "needle");
    production.wait_receipt("siem", [1, 0, 0, 0]);
    receiver.stop();
    production.add_files("pending", 1, "needle");
    production.wait_receipt("siem", [1, 1, 0, 0]);
    let findings = production.finding_ids("");

    let drill = Fixture { cluster: Cluster::unstarted(free_ports(3)) };
    let (storage, copy) = (production.cluster.data().join("objects"), drill.cluster.dir.path());
    production.ok(&format!("cluster backup --to {}", url(&copy.join("backups"))));
    production.cluster.stop(); // so that any later request or write is the drill's
    assert!(Command::new("cp").arg("-a").arg(&storage).arg(copy).status().unwrap().success());
    let stored = listing(&storage);
    production.add_files("unscanned", 1, "needle");
    receiver.restart();
    receiver.take();

    let mut orchestrator = start_orchestrator(&drill, &production.cluster);
    let address = format!("127.0.0.1:{}", drill.cluster.port);
    let _worker = Process::spawn(&mut dragnet(&["scan-worker", "--scanners", "1", "--orchestrators", &address]));
    assert_eq!(held_tenants(&drill), ["default"]);
    assert_eq!(drill.finding_ids(""), findings);
    drill.fails("alerts test siem", "tenant default is on hold");
    drill.write("sample", "needle");
    drill.fails("scan --on-cluster sample", "tenant default is on hold");

    orchestrator.kill();
    let _orchestrator = start_orchestrator(&drill, &production.cluster);
    // The namespace's own tenant scans and alerts, so the held one would have had the time to do the same.
    drill.cluster.write_dir("own", &[("a", "needle")]);
    drill.write("needles.yar", NEEDLE);
    drill.ok(&format!("--tenant drill alerts add own --url {}", receiver.url("/own")));
    drill.ok("--tenant drill rules push needles.yar");
    drill.ok("--tenant drill corpus add own own");
    eventually("the namespace's tenant has alerted", || receiver.alerts("/own").len() == 1);
    assert_eq!(held_tenants(&drill), ["default"]);
    assert_eq!((receiver.requests("/siem").len(), drill.finding_ids("")), (0, findings));

    drill.fails("cluster confirm defualt", "there is no tenant defualt");
    assert_eq!(drill.objects("cluster confirm default")[0]["was_held"], true);
    assert_eq!(drill.objects("cluster confirm default")[0]["was_held"], false);
    assert_eq!(held_tenants(&drill), [""; 0]);
    drill.wait_receipt("siem", [3, 0, 0, 0]);
    assert_eq!(receiver.alerts("/siem").len(), 2, "the pending alert and the new one, but not the delivered one");
    assert_eq!(listing(&storage), stored, "production's storage is unchanged");
}
