//! Tests with clients that send malformed, oversized or incomplete requests, or do not read.

use std::io::Write as _;

use testkit::eventually;

use super::fixture::{Server, request, write_shard};

const TOO_LARGE: &str = "-ERR reply larger than --output-limit\r\n";

#[test]
fn protocol_errors_close_the_connection_with_a_reason() {
    let server = Server::with_1000_keys(&[]);
    let long = "x".repeat(70_000);
    for (bytes, reply) in [
        ("*x\r\n", "-ERR Protocol error: invalid multibulk length\r\n"),
        ("*10000000\r\n", "-ERR Protocol error: invalid multibulk length\r\n"),
        ("*2147483648\r\n", "-ERR Protocol error: invalid multibulk length\r\n"),
        ("*1\r\n$1073741824\r\n", "-ERR Protocol error: invalid bulk length\r\n"),
        ("*1\r\n$-5\r\n", "-ERR Protocol error: invalid bulk length\r\n"),
        ("*1\r\n:5\r\n", "-ERR Protocol error: expected '$', got ':'\r\n"),
        ("GET \"a\r\n", "-ERR Protocol error: unbalanced quotes in request\r\n"),
        (long.as_str(), "-ERR Protocol error: too big inline request\r\n"),
    ] {
        let mut client = server.connect();
        client.send("PING\r\n");
        client.send(bytes);
        assert_eq!(client.read_to_end(), format!("+PONG\r\n{reply}"), "{:.40}", bytes);
    }
    server.connect().expect("GET key:00001", "$10\r\nvalue of 1\r\n");
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"malformed\"}"), 8.0);
}

#[test]
fn declared_lengths_allocate_no_memory() {
    let server = Server::with_1000_keys(&[]);
    server.connect().expect("PING", "+PONG\r\n");
    let before = server.resident_bytes();
    let clients: Vec<_> = (0..100)
        .map(|_| {
            let mut client = server.connect();
            client.send("*1000000\r\n$3\r\nGET\r\n$536870912\r\nx");
            client
        })
        .collect();
    server.connect().expect("PING", "+PONG\r\n");
    let grown = server.resident_bytes().saturating_sub(before);
    assert!(grown < 20 << 20, "{} connections took {grown} bytes", clients.len());
}

#[test]
fn unauthenticated_clients_are_restricted() {
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    std::fs::write(&password, "open sesame\n").unwrap();
    let server = Server::with_1000_keys(&["--password-file", password.to_str().unwrap()]);
    let mut client = server.connect();
    client.expect("GET key:00001", "-NOAUTH Authentication required.\r\n");
    client.expect("SET a b", "-NOAUTH Authentication required.\r\n");
    client.expect("HELLO 3 AUTH default wrong", "-WRONGPASS invalid username-password pair or user is disabled.\r\n");
    client.expect("AUTH wrong", "-WRONGPASS invalid username-password pair or user is disabled.\r\n");
    assert!(client.call("HELLO 3").starts_with("-NOAUTH HELLO must be called"));
    client.expect("AUTH \"open sesame\"", "+OK\r\n");
    client.expect("GET key:00001", "$10\r\nvalue of 1\r\n");
    client.expect("RESET", "+RESET\r\n");
    client.expect("GET key:00001", "-NOAUTH Authentication required.\r\n");
    assert_eq!(server.metric("dragnet_kv_wrong_passwords_total"), 2.0);

    for (bytes, reply) in [
        ("*11\r\n", "-ERR Protocol error: unauthenticated multibulk length\r\n"),
        ("*2\r\n$3\r\nGET\r\n$16385\r\n", "-ERR Protocol error: unauthenticated bulk length\r\n"),
    ] {
        let mut client = server.connect();
        client.send(bytes);
        assert_eq!(client.read_to_end(), reply);
    }
}

#[test]
fn incomplete_request_times_out() {
    let server = Server::with_1000_keys(&["--stall-timeout", "1s"]);
    let mut idle = server.connect();
    idle.expect("PING", "+PONG\r\n");
    let mut half = server.connect();
    half.send("*2\r\n$3\r\nGET\r\n$9\r\nkey:0");
    assert_eq!(half.read_to_end(), "");
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"stalled\"}"), 1.0);
    idle.expect("PING", "+PONG\r\n"); // an idle connection is not stalled
}

#[test]
fn long_pipeline_is_answered_in_order() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let mut reader = server.connect();
    reader.stream = client.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || {
        let all: Vec<u8> =
            (0..100_000).flat_map(|number| request(&["GET", &format!("key:{:05}", number % 1000)])).collect();
        client.send(all);
        client
    });
    for number in 0..100_000 {
        let value = format!("value of {}", number % 1000);
        assert_eq!(reader.reply(), format!("${}\r\n{value}\r\n", value.len()));
    }
    sending.join().unwrap();
}

#[test]
fn client_that_does_not_read_uses_bounded_memory() {
    let dir = tempfile::tempdir().unwrap();
    let records = dir.path().join("large");
    write_shard(&records, [("large", vec![b'x'; 100_000])]);
    let server = Server::start(&["--rocksdb", records.to_str().unwrap(), "--stall-timeout", "2s"]);
    let before = server.resident_bytes();
    let mut non_readers = Vec::new();
    for _ in 0..20 {
        let mut client = server.connect();
        client.send(request(&["GET", "large"]).repeat(2_000)); // 200 MB of replies each
        non_readers.push(client);
    }
    let mut client = server.connect();
    for _ in 0..100 {
        assert_eq!(client.call("STRLEN large"), ":100000\r\n");
    }
    let grown = server.resident_bytes().saturating_sub(before);
    assert!(grown < 100 << 20, "{grown} bytes");
    eventually("clients that do not read are disconnected", || {
        server.metric("dragnet_kv_closed_connections_total{reason=\"stalled\"}") == 20.0
    });
}

#[test]
fn reply_over_the_output_limit_closes_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let records = dir.path().join("large");
    write_shard(&records, [("large", vec![b'x'; 1_000_000])]);
    let server = Server::start(&["--rocksdb", records.to_str().unwrap(), "--output-limit", "2MiB"]);
    let mut client = server.connect();
    client.expect("MGET large", &format!("*1\r\n$1000000\r\n{}\r\n", "x".repeat(1_000_000)));
    client.send(request(&[&["MGET"][..], &["large"; 100]].concat()));
    assert_eq!(client.read_to_end(), TOO_LARGE);
    // The limit also applies to a transaction, and earlier replies are still sent.
    let mut client = server.connect();
    client.send("PING\r\nMULTI\r\nGET large\r\nGET large\r\nGET large\r\nGET large\r\nEXEC\r\nPING\r\n");
    assert_eq!(client.read_to_end(), format!("+PONG\r\n+OK\r\n{}{TOO_LARGE}", "+QUEUED\r\n".repeat(4)));
    // With replies off, the error is suppressed too.
    let mut client = server.connect();
    client.send("CLIENT REPLY OFF\r\n");
    client.send(request(&[&["MGET"][..], &["large"; 100]].concat()));
    assert_eq!(client.read_to_end(), "");
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"output\"}"), 3.0);
    server.connect().expect("STRLEN large", ":1000000\r\n");
}

#[test]
fn one_request_may_hold_many_keys() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let keys: Vec<String> = (0..100_000).map(|number| format!("key:{:05}", number % 2000)).collect();
    let mut arguments = vec!["EXISTS"];
    arguments.extend(keys.iter().map(String::as_str));
    client.send(request(&arguments));
    assert_eq!(client.reply(), ":50000\r\n");
    arguments[0] = "MGET";
    client.send(request(&arguments));
    let reply = client.reply();
    assert!(reply.starts_with("*100000\r\n$10\r\nvalue of 0\r\n"), "{reply:.60}");
    assert_eq!(reply.matches("$-1\r\n").count(), 50_000);
}

#[test]
fn request_with_many_keys_runs_in_the_read_pool() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let waits = || server.metric("dragnet_kv_waits_total");
    let mut call = |command: &str, keys: usize| {
        client.send(request(&[&[command][..], &vec!["key:00001"; keys]].concat()));
        client.reply()
    };
    assert_eq!(call("EXISTS", 1_000), ":1000\r\n");
    assert!(call("MGET", 1_000).starts_with("*1000\r\n"));
    assert_eq!(waits(), 0.0, "small in-memory requests stay on the event loop");
    assert_eq!(call("EXISTS", 1_048_575), ":1048575\r\n");
    assert_eq!(waits(), 1.0);
    assert!(call("MGET", 2_000).starts_with("*2000\r\n"));
    assert_eq!(waits(), 2.0);
    // The same number of keys, as separate requests in a transaction.
    let gets = "GET key:00001\r\n".repeat(2_000);
    client.send(format!("MULTI\r\n{gets}EXEC\r\n"));
    for _ in 0..2_001 {
        client.reply();
    }
    assert!(client.reply().starts_with("*2000\r\n$10\r\nvalue of 1\r\n"));
    assert_eq!(waits(), 3.0);
    assert_eq!(
        server.metric("dragnet_kv_requests_total{command=\"mget\"}"),
        2.0,
        "a request that moves to the read pool is counted once"
    );
}

#[test]
fn large_reply_is_built_in_the_read_pool() {
    let dir = tempfile::tempdir().unwrap();
    let records = dir.path().join("records");
    let value = "x".repeat(60_000);
    write_shard(&records, [("a", value.as_str()), ("b", "")]);
    let server = Server::start(&["--rocksdb", records.to_str().unwrap()]);
    let mut client = server.connect();
    let waits = || server.metric("dragnet_kv_waits_total");
    let bulk = format!("$60000\r\n{value}\r\n");
    let expected = |pairs: usize| format!("*{}\r\n{}", 2 * pairs, format!("{bulk}$0\r\n\r\n").repeat(pairs));
    let mget = |pairs: usize| request(&[&["MGET"][..], &["a", "b"].repeat(pairs)].concat());
    client.send(mget(4));
    assert_eq!(client.reply(), expected(4));
    assert_eq!(waits(), 0.0, "small in-memory requests stay on the event loop");
    client.send(mget(500));
    assert_eq!(client.reply(), expected(500));
    assert_eq!(waits(), 1.0);
    // The same reply size, as separate requests in a transaction.
    client.send(format!("MULTI\r\n{}EXEC\r\n", "GET a\r\nGET b\r\n".repeat(100)));
    for _ in 0..201 {
        client.reply();
    }
    assert_eq!(client.reply(), expected(100));
    assert_eq!(waits(), 2.0);
    assert_eq!(
        server.metric("dragnet_kv_requests_total{command=\"mget\"}"),
        2.0,
        "a request that moves to the read pool is counted once"
    );
}

#[test]
fn request_over_the_size_limit_closes_the_connection() {
    let server = Server::with_1000_keys(&[]);
    let closed = || server.metric("dragnet_kv_closed_connections_total{reason=\"query\"}");
    let mut client = server.connect();
    let value = "x".repeat(60 << 20);
    client.send(request(&["ECHO", &value]));
    assert_eq!(client.reply().len(), value.len() + "$62914560\r\n\r\n".len());
    assert_eq!(server.metric("dragnet_kv_waits_total"), 1.0, "the large reply is built in the read pool");
    assert_eq!(closed(), 0.0);
    // The argument declares 500 MiB, and the server closes the connection after 64 MiB.
    let _ = client.stream.write_all(b"*2\r\n$4\r\nECHO\r\n$524288000\r\n");
    let _ = client.stream.write_all("x".repeat(70 << 20).as_bytes());
    assert_eq!(client.read_to_end(), "");
    assert_eq!(closed(), 1.0);
}

#[test]
fn rejects_overlong_patterns() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let (longest, longer) = ("k*".repeat(512), "k*".repeat(513));
    client.expect(&format!("KEYS {longest}"), "*0\r\n");
    client.expect(&format!("KEYS {longer}"), "-ERR the pattern is longer than 1024 bytes\r\n");
    client.expect(&format!("SCAN 0 MATCH {longer}"), "-ERR the pattern is longer than 1024 bytes\r\n");
    client.expect(&format!("CONFIG GET {longer}"), "-ERR at most 64 patterns of 1024 bytes\r\n");
    client.expect(&format!("CONFIG GET{}", " x".repeat(65)), "-ERR at most 64 patterns of 1024 bytes\r\n");
    client.expect(&format!("COMMAND LIST FILTERBY PATTERN {longer}"), "-ERR syntax error\r\n");
}

#[test]
fn repeated_command_docs_hit_the_output_limit() {
    let server = Server::with_1000_keys(&["--output-limit", "2MiB"]);
    for words in ["DOCS", "INFO"] {
        let mut client = server.connect();
        client.send(request(&[&["COMMAND", words][..], &["config|get"; 50_000]].concat()));
        assert_eq!(client.read_to_end(), TOO_LARGE, "COMMAND {words}");
    }
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"output\"}"), 2.0);
    let mut client = server.connect();
    assert!(client.call("COMMAND INFO get get").starts_with("*2\r\n"));
}

#[test]
fn queued_transactions_count_towards_the_memory_budget() {
    // connections get 10% of this, split between 2 event loops
    let server = Server::with_1000_keys(&["--memory", "80MiB"]);
    let queue = |bytes: usize| {
        let mut client = server.connect();
        client.expect("MULTI", "+OK\r\n");
        // some connections are closed mid-request
        let _ = client.stream.write_all(&request(&["ECHO", &"x".repeat(bytes)]));
        let reply = client.reply_or_eof();
        assert!(reply.is_empty() || reply == "+QUEUED\r\n", "{reply}");
        client
    };
    let mut small = queue(1000);
    let large: Vec<_> = (0..8).map(|_| queue(3 << 20)).collect();
    let closed = || server.metric("dragnet_kv_closed_connections_total{reason=\"memory\"}");
    eventually("connections over the memory budget are closed", || closed() >= 4.0);
    small.expect("PING", "+QUEUED\r\n");
    drop(large);
}

#[test]
fn unauthenticated_client_times_out_despite_activity() {
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    std::fs::write(&password, "open sesame\n").unwrap();
    let server = Server::with_1000_keys(&["--password-file", password.to_str().unwrap(), "--stall-timeout", "1s"]);
    let mut client = server.connect();
    eventually("the server closes the connection", || {
        // the connection may be closed, which the next line detects
        let _ = client.stream.write_all(b"GET key:00001\r\n");
        let reply = client.reply_or_eof();
        assert!(reply.is_empty() || reply == "-NOAUTH Authentication required.\r\n", "{reply}");
        reply.is_empty().then_some(())
    });
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"stalled\"}"), 1.0);
}
