//! Tests for opening and closing connections.

use std::io::Write as _;

use testkit::{Signal, eventually};

use super::fixture::{Server, request};

#[test]
fn rejects_connections_over_the_limit() {
    let server = Server::with_1000_keys(&["--max-connections", "2"]);
    let (mut first, mut second) = (server.connect(), server.connect());
    first.expect("PING", "+PONG\r\n");
    second.expect("PING", "+PONG\r\n");
    assert_eq!(server.connect().read_to_end(), "-ERR max number of clients reached\r\n");
    assert_eq!(server.metric("dragnet_kv_rejected_connections_total"), 1.0);
    drop(first);
    eventually("a new connection is accepted", || {
        let mut third = server.connect();
        third.stream.write_all(b"PING\r\n").ok()?;
        (third.reply_or_eof() == "+PONG\r\n").then_some(())
    });
}

#[test]
fn idle_connection_times_out() {
    let server = Server::with_1000_keys(&["--idle-timeout", "1s"]);
    let mut client = server.connect();
    assert_eq!(client.read_to_end(), "");
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"idle\"}"), 1.0);
    assert_eq!(server.metric("dragnet_kv_open_connections"), 0.0);
}

#[test]
fn requests_after_quit_are_ignored() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    client.send("PING\r\nQUIT\r\nPING\r\n");
    assert_eq!(client.read_to_end(), "+PONG\r\n+OK\r\n");
}

#[test]
fn half_closed_connection_still_gets_its_replies() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    client.send("GET key:00001\r\nGET key:00002\r\n");
    client.stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(client.read_to_end(), "$10\r\nvalue of 1\r\n$10\r\nvalue of 2\r\n");
}

#[test]
fn handles_requests_sent_byte_by_byte() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    client.stream.set_nodelay(true).unwrap();
    for byte in request(&["GET", "key:00042"]).repeat(3) {
        client.send([byte]);
    }
    for _ in 0..3 {
        assert_eq!(client.reply(), "$11\r\nvalue of 42\r\n");
    }
}

#[test]
fn sigterm_drains_connections_and_exits_successfully() {
    let mut server = Server::with_1000_keys(&[]);
    let mut idle = server.connect();
    idle.expect("PING", "+PONG\r\n");
    server.process.signal(Signal::TERM);
    assert_eq!(idle.read_to_end(), "");
    assert!(server.process.wait().success(), "{}", server.log());
}

#[test]
fn client_that_does_not_read_cannot_block_shutdown() {
    let mut server = Server::with_1000_keys(&["--drain-timeout", "1s"]);
    let mut non_reader = server.connect();
    non_reader.send(request(&[&["MGET"][..], &["key:00001"; 1000]].concat()).repeat(200));
    server.process.signal(Signal::TERM);
    assert!(server.process.wait().success(), "{}", server.log());
}
