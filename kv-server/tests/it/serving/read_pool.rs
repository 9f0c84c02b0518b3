//! Tests for reads that may block on the disk.

use testkit::{Signal, eventually};

use super::fixture::{Server, numbered, request, write_shard};

/// Starts a server with so little memory that every record is read from disk.
fn server_with_little_memory() -> (tempfile::TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    let records = dir.path().join("records");
    write_shard(&records, numbered(20_000));
    let server = Server::start(&["--rocksdb", records.to_str().unwrap(), "--memory", "100KiB", "--read-threads", "2"]);
    (dir, server)
}

#[test]
fn replies_stay_in_order_across_the_read_pool() {
    let (_dir, server) = server_with_little_memory();
    let mut client = server.connect();
    let number = |index: usize| index * 7919 % 20_000;
    let mut all = Vec::new();
    for index in 0..5_000 {
        all.extend_from_slice(&request(&["PING", &index.to_string()]));
        all.extend_from_slice(&request(&["GET", &format!("key:{:05}", number(index))]));
    }
    let mut reader = server.connect();
    reader.stream = client.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || client.send(all));
    for index in 0..5_000 {
        let ping = index.to_string();
        assert_eq!(reader.reply(), format!("${}\r\n{ping}\r\n", ping.len()));
        let value = format!("value of {}", number(index));
        assert_eq!(reader.reply(), format!("${}\r\n{value}\r\n", value.len()));
    }
    sending.join().unwrap();
    assert!(server.metric("dragnet_kv_waits_total") > 0.0);
    assert_eq!(server.metric("dragnet_kv_waiting"), 0.0);
}

#[test]
fn transaction_in_the_read_pool_replies_once() {
    let (_dir, server) = server_with_little_memory();
    let mut client = server.connect();
    for round in 0..20 {
        let (first, second) = (round * 997, round * 991 + 17);
        client.send(format!("MULTI\r\nGET key:{first:05}\r\nPING\r\nGET key:{second:05}\r\nEXEC\r\nPING\r\n"));
        for expected in ["+OK\r\n", "+QUEUED\r\n", "+QUEUED\r\n", "+QUEUED\r\n"] {
            assert_eq!(client.reply(), expected);
        }
        let (first, second) = (format!("value of {first}"), format!("value of {second}"));
        let expected = format!("*3\r\n${}\r\n{first}\r\n+PONG\r\n${}\r\n{second}\r\n", first.len(), second.len());
        assert_eq!(client.reply(), expected);
        assert_eq!(client.reply(), "+PONG\r\n");
    }
}

#[test]
fn disconnect_during_a_disk_read_leaks_no_connection() {
    let (_dir, mut server) = server_with_little_memory();
    for index in 0..200 {
        let mut client = server.connect();
        client.send(request(&["GET", &format!("key:{:05}", index * 97)]));
    }
    eventually("all connections are closed", || server.metric("dragnet_kv_open_connections") == 0.0);
    server.connect().expect("GET key:00001", "$10\r\nvalue of 1\r\n");
    server.process.signal(Signal::TERM);
    assert!(server.process.wait().success(), "{}", server.log());
}

/// Starts a server and returns a pattern that takes 250,000 steps per key, so that a scan takes seconds.
fn server_with_slow_scans(read_threads: &str) -> (tempfile::TempDir, Server, String) {
    let dir = tempfile::tempdir().unwrap();
    let records = dir.path().join("records");
    let long = "a".repeat(1000);
    let mut all: Vec<_> = (0..5_000).map(|number| (format!("{long}{number:05}"), String::new())).collect();
    all.extend(numbered(1_000));
    write_shard(&records, all);
    let records = records.to_str().unwrap();
    let server = Server::start(&["--rocksdb", records, "--memory", "100KiB", "--read-threads", read_threads]);
    (dir, server, format!("*{}x", "a".repeat(500)))
}

#[test]
fn scans_leave_a_thread_for_reads() {
    let (_dir, server, pattern) = server_with_slow_scans("2");
    let mut scanners: Vec<_> = (0..16).map(|_| server.connect()).collect();
    for (number, scanner) in scanners.iter_mut().enumerate() {
        let before = if number % 2 == 0 { "GET key:00001\r\n" } else { "" }; // a scan may follow a read in a pipeline
        scanner.send(format!("{before}KEYS {pattern}\r\n"));
    }
    let waiting = || server.metric("dragnet_kv_waiting");
    eventually("all scans are in the read pool", || waiting() == 16.0);
    let mut client = server.connect();
    for number in [17, 400, 800] {
        let value = format!("value of {number}");
        client.expect(&format!("GET key:{number:05}"), &format!("${}\r\n{value}\r\n", value.len()));
    }
    assert!(waiting() >= 15.0, "reads did not wait for the scans");
    drop(scanners);
}

#[test]
fn rerun_transaction_starts_in_its_original_database() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["zero", "one"] {
        write_shard(&dir.path().join(name), [("key", name)]);
    }
    let at = |name: &str, extra: &str| format!("{}{extra}", dir.path().join(name).display());
    let server = Server::start(&["--rocksdb", &at("zero", ""), "--rocksdb", &at("one", ",db=1")]);
    let mut client = server.connect();
    // KEYS needs the read pool, but the GET before it does not. If the transaction started on the event loop and was
    // rerun on the pool, the first GET would wrongly read from database 1.
    client.send("MULTI\r\nGET key\r\nSELECT 1\r\nKEYS *\r\nGET key\r\nEXEC\r\nGET key\r\n");
    for expected in ["+OK\r\n", "+QUEUED\r\n", "+QUEUED\r\n", "+QUEUED\r\n", "+QUEUED\r\n"] {
        assert_eq!(client.reply(), expected);
    }
    assert_eq!(client.reply(), "*4\r\n$4\r\nzero\r\n+OK\r\n*1\r\n$3\r\nkey\r\n$3\r\none\r\n");
    assert_eq!(client.reply(), "$3\r\none\r\n");
    assert_eq!(server.metric("dragnet_kv_hits_total"), 3.0, "rerun requests are counted once");
}
