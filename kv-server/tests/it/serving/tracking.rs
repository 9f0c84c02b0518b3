//! Tests for client-side caching and for switching versions under load.

use std::sync::Arc;

use clap::Parser as _;
use kv_server::{
    config::{Args, Config},
    server::Server,
};

use super::fixture::{Connection, Server as Process, request, write_shard};

/// Starts an in-process server, so that the test can switch versions directly.
async fn server(dir: &std::path::Path) -> Server {
    let source = format!("{},name=facts", dir.join("1").display());
    let arguments = ["kv-server", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--rocksdb", &source];
    Server::bind(Config::from_args(Args::try_parse_from(arguments).unwrap()).unwrap()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn switch_invalidates_only_resp3_tracking_clients() {
    let dir = tempfile::tempdir().unwrap();
    write_shard(&dir.path().join("1"), [("key", "old")]);
    write_shard(&dir.path().join("2"), [("key", "new")]);
    let server = server(dir.path()).await;
    let connect = || Connection::to(server.kv_address());
    let (mut caching, mut plain, mut old) = (connect(), connect(), connect());
    let blocking = tokio::task::spawn_blocking(move || {
        assert!(caching.call("HELLO 3").starts_with("%7"));
        caching.expect("CLIENT TRACKING ON", "+OK\r\n");
        caching.expect("GET key", "$3\r\nold\r\n");
        plain.expect("GET key", "$3\r\nold\r\n");
        old.expect("CLIENT TRACKING ON", "+OK\r\n"); // a RESP2 client cannot distinguish a push from a reply
        (caching, plain, old)
    });
    let (mut caching, mut plain, mut old) = blocking.await.unwrap();

    let catalog = server.catalog().clone();
    let path = dir.path().join("2");
    let opened = Arc::new(catalog.open("facts", &path, None).unwrap());
    let before = catalog.switch("facts", opened).unwrap().unwrap();
    let blocking = tokio::task::spawn_blocking(move || {
        assert_eq!(caching.reply(), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
        caching.expect("GET key", "$3\r\nnew\r\n");
        plain.expect("GET key", "$3\r\nnew\r\n");
        old.expect("GET key", "$3\r\nnew\r\n");
        caching
    });
    let mut caching = blocking.await.unwrap();

    catalog.switch("facts", before).unwrap();
    let blocking = tokio::task::spawn_blocking(move || {
        assert_eq!(caching.reply(), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
        caching.expect("GET key", "$3\r\nold\r\n");
        caching.expect("CLIENT TRACKING OFF", "+OK\r\n");
        caching
    });
    blocking.await.unwrap();
    server.drain(std::time::Duration::from_secs(5)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_while_versions_are_switched() {
    let dir = tempfile::tempdir().unwrap();
    write_shard(&dir.path().join("1"), [("key", "old")]);
    write_shard(&dir.path().join("2"), [("key", "new")]);
    let server = server(dir.path()).await;
    let address = server.kv_address();
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let readers: Vec<_> = (0..4)
        .map(|_| {
            let stop = stop.clone();
            tokio::task::spawn_blocking(move || {
                let mut client = Connection::to(address);
                let mut seen = std::collections::BTreeSet::new();
                while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                    seen.insert(client.call("GET key"));
                }
                seen
            })
        })
        .collect();
    let catalog = server.catalog().clone();
    for round in 0..50 {
        let path = dir.path().join(if round % 2 == 0 { "2" } else { "1" });
        let opened = Arc::new(catalog.open("facts", &path, None).unwrap());
        catalog.switch("facts", opened).unwrap();
    }
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    for client in readers {
        for reply in client.await.unwrap() {
            assert!(reply == "$3\r\nold\r\n" || reply == "$3\r\nnew\r\n", "{reply}");
        }
    }
    server.drain(std::time::Duration::from_secs(5)).await.unwrap();
}

#[test]
fn tracking_prefixes_are_limited() {
    let server = Process::with_1000_keys(&[]);
    let mut client = server.connect();
    let track = |prefixes: &[&str]| {
        let mut arguments = vec!["CLIENT", "TRACKING", "ON", "BCAST"];
        arguments.extend(prefixes.iter().flat_map(|prefix| ["PREFIX", prefix]));
        request(&arguments)
    };
    let (long, longer) = ("x".repeat(64 << 10), "x".repeat((64 << 10) + 1));
    client.send(track(&[&longer]));
    assert_eq!(client.reply(), "-ERR too many prefixes\r\n");
    let many: Vec<String> = (0..65).map(|number| format!("{number:02}")).collect();
    client.send(track(&many.iter().map(String::as_str).collect::<Vec<_>>()));
    assert_eq!(client.reply(), "-ERR too many prefixes\r\n");
    client.send(track(&[&long]));
    assert_eq!(client.reply(), "+OK\r\n");
}
