//! Tests starting, stopping and restarting `dragnet up`, and its startup errors.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    os::{
        fd::OwnedFd,
        unix::{fs::symlink, net::UnixStream},
    },
    process::Stdio,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use testkit::{Process, free_ports};

use crate::cluster::{Cluster, Suspended, dragnet, eventually, is_alive, processes_using, stderr};

#[test]
fn rejects_a_second_up_in_the_same_directory() {
    let cluster = Cluster::start();
    let output = dragnet(&["up", "--dir", cluster.data().to_str().unwrap()]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(text.contains(&format!("process id {}", cluster.up_pid())), "{text}");
    assert!(text.contains("--dir"), "{text}");
}

#[test]
fn reports_a_port_conflict_before_starting() {
    let port = free_ports(3);
    let taken = TcpListener::bind(("127.0.0.1", port + 1)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let args = ["up", "--dir", dir.path().to_str().unwrap(), "--port", &port.to_string()];
    let output = dragnet(&args).output().unwrap();
    assert!(!output.status.success());
    let text = stderr(&output);
    assert!(text.contains(&format!("port {} ", port + 1)) && text.contains("--port"), "{text}");
    assert!(!dir.path().join("up.json").exists());
    drop(taken);
}

#[test]
fn existing_cluster_reports_a_port_conflict_while_it_waits_for_the_port() {
    let port = free_ports(1);
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let settings = serde_json::json!({"format": 1, "port": port, "orchestrators": 1, "bootstrapped": true});
    fs::write(dir.path().join("up.json"), settings.to_string()).unwrap();
    let mut up = Process::spawn(&mut dragnet(&["up", "--dir", dir.path().to_str().unwrap()]));
    up.wait_for_log(&format!("port {port} on 127.0.0.1 is in use; waiting up to 20 s"));
}

#[test]
fn state_survives_a_restart() {
    let mut cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("a.txt", "hello")]);
    cluster.ok(&["corpus", "add", "some", files.to_str().unwrap()]);
    let mut follower = cluster.command(&["audit", "--follow", "--json"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut records = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(records.any(|record| record.contains("some")));
    assert!(cluster.stop().success());
    assert!(processes_using(&cluster.data()).is_empty());

    cluster.up(&[]);
    let corpora = cluster.objects(&["corpus", "list"]);
    assert_eq!(corpora.len(), 1);
    assert_eq!(corpora[0]["name"], "some");
    cluster.ok(&["corpus", "remove", "some"]);
    let saw_record = records.any(|record| record.contains("some"));
    follower.kill().unwrap();
    follower.wait().unwrap();
    assert!(saw_record, "`audit --follow` should survive the restart");
}

#[test]
fn a_cluster_keeps_its_ports() {
    let mut cluster = Cluster::start();
    cluster.stop();
    let output = dragnet(&["up", "--dir", cluster.data().to_str().unwrap(), "--port", "1234"]).output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    assert!(stderr(&output).contains(&cluster.port.to_string()), "{}", stderr(&output));
}

#[test]
fn children_exit_when_up_is_killed() {
    let mut cluster = Cluster::start();
    let children = processes_using(&cluster.data());
    assert!(!children.is_empty());
    cluster.kill_up();
    eventually("the children of `up` exit", || processes_using(&cluster.data()).is_empty());
    // The directory is unlocked at once, and the ports are free once the children have exited.
    cluster.up(&[]);
}

#[test]
fn blocked_standard_output_does_not_delay_sigterm() {
    let (mut output, _reader) = UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while output.write_all(&[0; 4096]).is_ok() {}
    output.set_nonblocking(false).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(3).to_string();
    let mut command = dragnet(&["up", "--dir", dir.path().to_str().unwrap(), "--port", &port]);
    command.args(["--orchestrators", "1", "--scanners", "1", "--no-web"]);
    let mut up = Process::spawn_with_stdout(&mut command, Some(OwnedFd::from(output).into()));
    // This file is the last step of the start before the summary.
    up.wait_until("the cluster has started", || dir.path().join("metrics/address").exists());
    assert!(up.stop(Signal::TERM).success());
    assert!(processes_using(dir.path()).is_empty());
}

#[test]
fn crashed_process_is_restarted() {
    let cluster = Cluster::start();
    let member = cluster.data().join("orchestrator-1");
    let first = processes_using(&member)[0];
    kill_process(Pid::from_raw(first.cast_signed()).unwrap(), Signal::KILL).unwrap();
    eventually("the member is restarted", || {
        processes_using(&member).iter().any(|pid| *pid != first && is_alive(*pid))
    });
    eventually("the member is the leader again", || cluster.run(&["status"]).status.success());
    assert!(
        cluster.up_output().contains("orchestrator-1 exited (signal 9), restarting in 1 s"),
        "{}",
        cluster.up_output()
    );
}

#[test]
fn exit_names_its_error_although_the_log_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(3).to_string();
    fs::create_dir(dir.path().join("logs")).unwrap();
    symlink("/dev/full", dir.path().join("logs/orchestrator-1.log")).unwrap();
    let mut command = dragnet(&["up", "--dir", dir.path().to_str().unwrap(), "--port", &port]);
    command.args(["--orchestrators", "1", "--scanners", "1", "--no-web"]);
    // The orchestrator exits because its HTTP port is in use.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    command.env("DRAGNET_HTTP_LISTEN", taken.local_addr().unwrap().to_string());
    let mut up = Process::spawn(&mut command).stopped_by(Signal::INT);

    let exit = up.wait_for_log("orchestrator-1 exited (exit code 1)");
    assert!(exit.contains("; last error: failed to ") && exit.contains("Address already in use"), "{exit}");
    assert_eq!(up.log().matches("No space left on device").count(), 1, "{}", up.log());
}

#[test]
fn new_cluster_has_its_own_ports_and_the_default_member_count_of_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(50);
    let start = |default_members: &str| {
        let mut command = dragnet(&["up", "--json", "--scanners", "1", "--port", &port.to_string(), "--dir"]);
        command.arg(dir.path()).env("DRAGNET_DEFAULT_ORCHESTRATORS", default_members);
        Process::spawn(&mut command).stopped_by(Signal::INT)
    };
    let mut refused = start("2");
    assert_eq!(refused.wait().code(), Some(64));
    assert!(refused.log().contains("DRAGNET_DEFAULT_ORCHESTRATORS must be 1 or 3"), "{}", refused.log());

    // The second start finds an existing cluster, which ignores the variable.
    for default_members in ["1", "3"] {
        let mut up = start(default_members);
        let summary: Value = serde_json::from_str(&up.wait_for_log("\"ready\":true")).unwrap();
        assert_eq!(summary["cluster"], serde_json::json!([format!("127.0.0.1:{port}")]));
        assert_eq!(summary["all_metrics"], format!("127.0.0.1:{}", port + 30));
        assert_eq!(summary["web"], format!("http://127.0.0.1:{}", port + 31));
        assert!(up.stop(Signal::INT).success());
    }
}

#[test]
fn cluster_tolerates_and_reports_one_unresponsive_member() {
    let cluster = Cluster::start_with(&[]);
    let objects = cluster.objects(&["status"]);
    assert_eq!(objects[0]["cluster"]["voters"], 3);
    assert_eq!(objects[0]["cluster"]["reachable_voters"], 3);
    let leader = objects[0]["cluster"]["leader_id"].clone();
    let members: Vec<&Value> = objects[1..].iter().map(|object| &object["member"]).collect();
    assert_eq!(members.len(), 3);
    let follower = members.iter().find(|member| member["node_id"] != leader).unwrap();
    assert_eq!(follower["role"], "follower");

    // Use SIGSTOP, because `up` would restart a killed member.
    let address = follower["address"].as_str().unwrap();
    let number = address.rsplit_once(':').unwrap().1.parse::<u16>().unwrap() - cluster.port + 1;
    let pid = processes_using(&cluster.data().join(format!("orchestrator-{number}")))[0];
    let suspended = Suspended::new(pid);
    let text = cluster.ok(&["status"]);
    drop(suspended);
    assert!(text.contains("health   degraded: a voter is down") && text.contains("2 of 3 voters reachable"), "{text}");
    assert!(text.contains(&format!("{address}  down")), "{text}");
    assert!(text.contains(&format!("{address} is unreachable")), "{text}");
}
