//! Tests on-demand requests to a cluster whose workers are scaled to zero. The test acts as the autoscaler.

use std::thread;

use testkit::{Process, Signal, free_ports, http};

use crate::{
    cluster::{Cluster, eventually, stderr},
    web::Client,
};

const RULE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;
const NOTE: &str = "note: the worker pool is scaled to zero; waiting for a worker to start";
const T: &str = "/tenants/default";
/// Offsets from the orchestrator's port. The cluster's commands use the offsets 0 to 2.
const METRICS_PORT: u16 = 3;
const WEB_PORT: u16 = 4;

fn address(cluster: &Cluster, offset: u16) -> String {
    format!("127.0.0.1:{}", cluster.port + offset)
}

fn spawn(cluster: &Cluster, line: &str) -> Process {
    Process::spawn(&mut cluster.command(line))
}

fn start_orchestrator(cluster: &Cluster, flags: &str) -> Process {
    let (listen, metrics) = (address(cluster, 0), address(cluster, METRICS_PORT));
    let line = format!(
        "orchestrator --bootstrap --dir node --listen {listen} --http-listen {metrics} --storage file://{} \
         --external-autoscaler {flags}",
        cluster.data().display()
    );
    let mut orchestrator = spawn(cluster, &line);
    orchestrator.wait_until("the cluster responds", || cluster.run(&["corpus", "list"]).status.success());
    orchestrator
}

fn start_worker(cluster: &Cluster) -> Process {
    spawn(cluster, &format!("scan-worker --orchestrators {} --scanners 1", address(cluster, 0)))
}

/// Starts a web server, and logs in as an admin.
fn start_web(cluster: &Cluster) -> (Process, Client) {
    let listen = address(cluster, WEB_PORT);
    let mut server = spawn(cluster, &format!("web --state-dir web --listen {listen}"));
    let anonymous = Client::new(&format!("http://{listen}"));
    server.wait_until("the web server listens", || anonymous.is_served());
    let state = cluster.dir.path().join("web");
    (server, anonymous.log_in(&cluster.ok(&["web", "login", "--state-dir", state.to_str().unwrap()])))
}

/// Scans a corpus of one file with a worker that then stops.
fn hunt(cluster: &Cluster) {
    let mut worker = start_worker(cluster);
    let (files, rules) =
        (cluster.write_dir("files", &[("a", "a needle")]), cluster.write_dir("words", &[("a.yar", RULE)]));
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "24h"]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    worker.stop(Signal::TERM);
}

/// Returns the value of the gauge that an autoscaler reads.
fn demand(cluster: &Cluster) -> Option<f64> {
    let (_, text) = http::get(address(cluster, METRICS_PORT), "/metrics")?;
    text.lines().find_map(|line| line.strip_prefix("dragnet_orchestrator_worker_demand ")?.parse().ok())
}

#[test]
fn on_demand_requests_wake_the_pool_and_wait_for_it() {
    let cluster = Cluster::unstarted(free_ports(WEB_PORT + 1));
    cluster.write_dir("data", &[]);
    let orchestrator = start_orchestrator(&cluster, "");
    let (_server, admin) = start_web(&cluster);
    hunt(&cluster);
    eventually("the pool is idle", || admin.get(&format!("{T}/pool")).ok()["state"] == "idle");
    eventually("the status says so", || cluster.ok(&["status"]).contains("scaled to zero and starts on demand"));

    requests_succeed_once_a_worker_starts(&cluster, &admin);

    drop(orchestrator);
    let _orchestrator = start_orchestrator(&cluster, "--worker-start-timeout 1s");
    let late = cluster.run("scan --on-cluster files/a");
    assert!(!late.status.success() && stderr(&late).contains("no worker started within 1s"), "{late:?}");
}

fn requests_succeed_once_a_worker_starts(cluster: &Cluster, admin: &Client) {
    thread::scope(|scope| {
        let upload = scope.spawn(|| admin.upload(&format!("{T}/scans?name=b"), "another needle"));
        let mut commands = [
            ("scan --on-cluster files/a --json", r#""identifier":"needle""#),
            ("search needle", "/files/a  0x2  needle"),
            ("rules test words --json", r#""findings":1"#),
        ]
        .map(|(line, expected)| (spawn(cluster, line), expected));
        for (process, _) in &mut commands {
            process.wait_for_log(NOTE);
        }
        eventually("the demand is published", || demand(cluster) == Some(1.0));
        assert_eq!(admin.get(&format!("{T}/pool")).ok()["state"], "starting");

        let mut worker = start_worker(cluster);
        for (mut process, expected) in commands {
            let (status, output) = (process.wait(), process.log());
            assert!(status.success() && output.contains(expected), "{status}: {output}");
            assert_eq!(output.matches(NOTE).count(), 1, "{output}");
        }
        assert_eq!(upload.join().unwrap().ok()["verdict"], "matched");
        worker.stop(Signal::TERM);
    });
}
