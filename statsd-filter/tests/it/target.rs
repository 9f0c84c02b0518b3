//! Tests with agents that are down, restart or change address.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use crate::filter::{Agent, Client, Filter, close_socket, received};

#[test]
fn counts_errors_while_the_target_is_down_and_recovers() {
    let agent = Agent::new();
    let address = agent.address();
    let mut filter = Filter::start(&agent, &[]);
    let client = Client::for_filter(&mut filter);
    drop(agent);
    filter.wait_until("send errors", |filter| {
        client.send("lost:1|c");
        filter.metric("send_errors_total") >= 3
    });
    filter.wait_for_log("lines are lost");

    let agent = Agent::at(address);
    client.send("back:1|c");
    while !agent.datagram().ends_with(b"back:1|c") {} // earlier lines may share its datagram
    wait_until_accounted(&mut filter);
}

#[test]
fn reconnects_to_a_recreated_unix_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("agent.sock");
    let args = ["--listen-host", "127.0.0.1", "--listen-port", "0", "--target-socket", path.to_str().unwrap()];
    let mut filter = Filter::start_with(tempfile::tempdir().unwrap(), &args);
    let client = Client::for_filter(&mut filter);
    client.send("early:1|c");
    filter.wait_for_metric("lines_send_failed_total", 1);

    for round in 0..3 {
        let agent = UnixDatagram::bind(&path).unwrap();
        agent.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        client.send(format!("life{round}:1|c"));
        let mut buffer = [0; 100];
        let length = received(|| agent.recv(&mut buffer)).unwrap();
        assert_eq!(&buffer[..length], format!("life{round}:1|c").as_bytes());
        close_socket(agent, &path);
        std::fs::remove_file(&path).unwrap();
    }
    wait_until_accounted(&mut filter);
}

#[test]
fn blocked_agent_loses_lines_but_does_not_stall_the_filter() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("agent.sock");
    let agent = UnixDatagram::bind(&path).unwrap(); // never read, so its small queue fills
    let args = [
        "--listen-host",
        "127.0.0.1",
        "--listen-port",
        "0",
        "--target-socket",
        path.to_str().unwrap(),
        "--pack-delay-us",
        "0",
    ];
    let mut filter = Filter::start_with(tempfile::tempdir().unwrap(), &args);
    let client = Client::for_filter(&mut filter);
    filter.wait_until("lost lines", |filter| {
        client.send("a:1|c");
        filter.metric("lines_send_failed_total") >= 3
    });
    drop(agent);
}

#[test]
fn starts_even_if_the_target_does_not_resolve() {
    let args =
        ["--listen-host", "127.0.0.1", "--listen-port", "0", "--target-host", "agent.invalid", "--target-port", "8125"];
    let mut filter = Filter::start_with(tempfile::tempdir().unwrap(), &args);
    filter.wait_for_log("failed to resolve the target");
    Client::for_filter(&mut filter).send("a:1|c");
    filter.wait_for_metric("lines_send_failed_total", 1);
}

/// Waits until every received line is counted as forwarded or failed.
fn wait_until_accounted(filter: &mut Filter) {
    filter.wait_until("balanced", |filter| {
        let settled = ["lines_forwarded_total", "lines_send_failed_total"].map(|name| filter.metric(name));
        filter.metric("lines_received_total") == settled.iter().sum::<u64>()
    });
}
