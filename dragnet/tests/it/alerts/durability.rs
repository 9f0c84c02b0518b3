//! Tests that no alert is lost in a failover, an outage of the receiver, a restart or a move.

use rustix::process::{Pid, Signal, kill_process};

use super::{
    Fixture, NEEDLE, THREAD,
    receiver::{Behaviour, Receiver},
    standard_webhooks::is_signed_with,
    terms, text,
};
use crate::{
    cluster::{Cluster, Suspended, eventually, processes_using},
    router::start_site,
};

pub(super) fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), signal).unwrap();
}

/// Returns the number of the member that leads, counting from 1.
pub(super) fn leader(cluster: &Cluster) -> Option<u16> {
    let address = text(&cluster.try_objects(&["status"])?[0]["cluster"]["leader_address"]);
    Some(address.rsplit_once(':')?.1.parse::<u16>().ok()? - cluster.port + 1)
}

#[test]
fn every_finding_is_delivered_although_the_leader_and_the_receiver_fail_during_a_hunt() {
    let (fixture, mut receiver) = (Fixture::of(Cluster::start_with(&[])), Receiver::start());
    let cluster = &fixture.cluster;
    let secret = fixture.ok(&format!("alerts add hook --url {}/hook --batch-size 10", receiver.origin()));
    receiver.set("/hook", Behaviour::HangAfter(3));
    fixture.push("needles", &[NEEDLE]);
    fixture.add_files("first", 200, "needle and thread");
    fixture.wait_scanned(200);
    eventually("a request is in flight", || receiver.requests("/hook").len() > 3);

    // Suspend the worker so that the second hunt cannot finish, and suspend `up` so that it cannot restart the leader.
    let worker = Suspended::new(processes_using(&cluster.data().join("worked-out"))[0]);
    fixture.push("threads", &[THREAD]);
    assert_eq!(fixture.objects("receipt threads")[0]["pending_files"], 200);
    let (killed, supervisor) = (leader(cluster).unwrap(), Suspended::new(cluster.up_pid()));
    signal(processes_using(&cluster.data().join(format!("orchestrator-{killed}")))[0], Signal::KILL);
    receiver.stop();
    fixture.add_files("second", 100, "needle and thread");
    drop(worker);
    eventually("another member leads", || leader(cluster).is_some_and(|leader| leader != killed));
    drop(supervisor);

    let failing = fixture.wait_until("hook", |shown| shown["state"] == "retrying");
    assert!(terms(&failing)[0] <= 30, "only accepted alerts are delivered: {failing:#}");
    receiver.set("/hook", Behaviour::Accept);
    receiver.restart();
    fixture.wait_scanned(300);
    fixture.wait_receipt("hook", [600, 0, 0, 0]);
    let findings = fixture.finding_ids("");
    assert_eq!(findings.len(), 600);
    assert_eq!(receiver.values("/hook", "/id"), findings);
    assert!(receiver.requests("/hook").iter().all(|request| is_signed_with(request, &secret)));
}

#[test]
fn pending_alerts_and_their_secret_survive_a_restart_and_a_move() {
    let site = start_site();
    site.ok(&["tenant", "pin", "default", "a"]);
    site.ok(&["tenant", "unpin", "default"]);
    let (mut fixture, receiver) = (Fixture::of(site), Receiver::start());
    let secret = fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("delivered", 5, "needle");
    fixture.wait_receipt("hook", [5, 0, 0, 0]);

    // Replace version 1 while its alerts are pending. After that, only the alert outbox refers to its findings.
    fixture.ok("alerts pause hook");
    fixture.add_files("pending", 7, "needle and thread");
    fixture.wait_scanned(12);
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.wait_scanned(12);
    fixture.wait_receipt("hook", [5, 14, 0, 0]);

    assert!(fixture.cluster.stop().success());
    fixture.cluster.up(&["--scanners", "1"]);
    fixture.wait_receipt("hook", [5, 14, 0, 0]);
    fixture.ok("tenant move default --to b");
    fixture.wait_receipt("hook", [5, 14, 0, 0]);

    fixture.ok("alerts resume hook");
    fixture.add_files("moved", 3, "needle");
    fixture.wait_receipt("hook", [22, 0, 0, 0]);
    assert_eq!(receiver.values("/hook", "/id"), fixture.finding_ids(""));
    assert_eq!(receiver.alerts("/hook").len(), 22, "the old cell must not send them too");
    assert!(receiver.requests("/hook").iter().all(|request| is_signed_with(request, &secret)));
}
