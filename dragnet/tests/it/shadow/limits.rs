//! Connection limits, backpressure, start-up errors and shutdown.

use std::fs;

use rustix::process::Signal;

use super::fixture::{Proxy, Server, encode};
use crate::cluster::{dragnet, eventually, stderr};

fn peak_memory_kib(server: &Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.process.id())).unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    value.trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
fn clients_beyond_the_limit_are_rejected() {
    let redis = Server::redis(&[]);
    let proxy = Proxy::start_with(&redis.url(), &redis.url(), "compare: 0", &["--max-clients", "1"]);
    let mut first = proxy.connect();
    first.check("PING\n", "+PONG");
    assert_eq!(proxy.connect().read_to_end(), "-ERR max number of clients reached\r\n");
    first.finish("");
    proxy.wait_for_metric("shadow_connections", 0.0);
    proxy.connect().check("PING\n", "+PONG");
}

#[test]
fn unreachable_current_server_is_reported_to_the_client() {
    let redis = Server::redis(&[]);
    let proxy = Proxy::start(&redis.url(), &redis.url(), "compare: 0");
    drop(redis);
    let error = proxy.connect().read_to_end();
    assert!(error.starts_with("-ERR dragnet shadow failed to connect to the current server"), "{error}");
}

#[test]
fn client_may_write_a_long_pipeline_before_it_reads() {
    // Requests and replies each exceed the kernel's socket buffers.
    let (key, value, count) = ("k".repeat(1000), "v".repeat(1000), 20_000);
    let redis = Server::redis(&[&format!("SET {key} {value}")]);
    for percentages in ["compare: 100", "live: 100"] {
        let proxy = Proxy::start(&redis.url(), &redis.url(), percentages);
        let replies = proxy.connect().finish(&encode(&["GET", &key]).repeat(count));
        assert!(replies == format!("$1000\r\n{value}\r\n").repeat(count) + "+OK\r\n", "{percentages}");
    }
}

#[test]
fn replies_for_a_slow_client_are_not_buffered() {
    let redis = Server::redis(&["SETRANGE large 1000000 x"]);
    let proxy = Proxy::start(&redis.url(), &redis.url(), "compare: 0");
    let before = peak_memory_kib(&proxy.server);
    let mut client = proxy.connect();
    client.send(&("GET large\n".repeat(100) + "SET done 1\n"));
    eventually("the server has produced all replies", || redis.connect().line("EXISTS done") == ":1");
    assert!(client.finish("").len() > 100_000_000);
    let growth = peak_memory_kib(&proxy.server) - before;
    assert!(growth < 30_000, "{growth} KiB");
}

#[test]
fn shutdown_closes_idle_clients_and_finishes_requests() {
    let redis = Server::redis(&[]);
    let mut proxy = Proxy::start(&redis.url(), &redis.url(), "compare: 0");
    let (mut idle, mut busy) = (proxy.connect(), proxy.connect());
    idle.check("PING\n", "+PONG");
    busy.send("BLPOP jobs 0\n");
    eventually("the client is blocked", || redis.info("blocked_clients") == "1");
    proxy.server.process.signal(Signal::TERM);
    assert_eq!(idle.read_to_end(), "");
    redis.connect().check("RPUSH jobs one\n", ":1");
    assert_eq!(busy.read_to_end(), "*2\r\n$4\r\njobs\r\n$3\r\none\r\n");
    assert!(proxy.server.process.wait().success());
}

#[test]
fn invalid_file_is_a_usage_error_at_start() {
    let redis = Server::redis(&[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "other: {compare: 10}").unwrap();
    let mut command = dragnet(&["shadow", "--listen=127.0.0.1:0", "--current", &redis.url(), "--dark-reads"]);
    let output = command.arg(file.path()).arg(format!("--candidate=facts={}", redis.url())).output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    assert!(stderr(&output).contains("other"), "{}", stderr(&output));
}
