//! Tests for commands that cover all keys.

use std::collections::BTreeSet;

use super::fixture::{Connection, Server, numbered, write_shard};

/// Runs a full SCAN and returns the keys and the number of replies.
fn scan(client: &mut Connection, options: &str) -> (Vec<String>, usize) {
    let (mut keys, mut cursor, mut replies) = (Vec::new(), "0".to_owned(), 0);
    loop {
        let reply = client.call(&format!("SCAN {cursor} {options}"));
        let mut lines = reply.split("\r\n").filter(|line| !line.starts_with(['*', '$']) && !line.is_empty());
        cursor = lines.next().unwrap().to_owned();
        keys.extend(lines.map(str::to_owned));
        replies += 1;
        if cursor == "0" {
            return (keys, replies);
        }
    }
}

#[test]
fn scan_returns_every_key_once() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let (keys, replies) = scan(&mut client, "");
    let expected: BTreeSet<String> = numbered(1000).map(|(key, _)| key).collect();
    assert_eq!(keys.len(), 1000);
    assert_eq!(keys.into_iter().collect::<BTreeSet<_>>(), expected);
    assert!(replies >= 100, "{replies}");
    assert_eq!(scan(&mut client, "COUNT 1000000").1, 1);
    assert_eq!(scan(&mut client, "MATCH *7 COUNT 100").0.len(), 100);
    assert_eq!(scan(&mut client, "TYPE string COUNT 500").0.len(), 1000);
    assert_eq!(scan(&mut client, "TYPE hash COUNT 500").0.len(), 0);
}

#[test]
fn scan_continues_across_connections_and_datasets() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    write_shard(&first, [("1", "a"), ("2", "b")]);
    write_shard(&second, [("1", "c"), ("2", "d"), ("3", "e")]);
    let first = format!("{},prefix=a:", first.display());
    let second = format!("{},prefix=b:", second.display());
    let server = Server::start(&["--rocksdb", &first, "--rocksdb", &second]);
    let (mut keys, mut cursor) = (Vec::new(), "0".to_owned());
    loop {
        let reply = server.connect().call(&format!("SCAN {cursor} COUNT 1"));
        let mut lines = reply.split("\r\n").filter(|line| !line.starts_with(['*', '$']) && !line.is_empty());
        cursor = lines.next().unwrap().to_owned();
        keys.extend(lines.map(str::to_owned));
        if cursor == "0" {
            break;
        }
    }
    keys.sort();
    assert_eq!(keys, ["a:1", "a:2", "b:1", "b:2", "b:3"]);
}

#[test]
fn rejects_unknown_cursors() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    for cursor in ["1", "9223372036854775807", "18446744073709551615", "18446744073709551616", "-1", "x", "1x"] {
        client.expect(&format!("SCAN {cursor}"), "-ERR invalid cursor\r\n");
    }
    client.expect("SCAN 0 COUNT 0", "-ERR syntax error\r\n");
    client.expect("SCAN 0 COUNT x", "-ERR value is not an integer or out of range\r\n");
    client.expect("SCAN 0 MATCH", "-ERR syntax error\r\n");
}

#[test]
fn keys_are_found_by_pattern() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    client.expect("KEYS key:0004[12]", "*2\r\n$9\r\nkey:00041\r\n$9\r\nkey:00042\r\n");
    client.expect("KEYS nothing*", "*0\r\n");
    assert!(client.call("KEYS *").starts_with("*1000\r\n"));
    let key = client.call("RANDOMKEY");
    assert!(key.starts_with("$9\r\nkey:00"), "{key}");
    let several: BTreeSet<_> = (0..50).map(|_| client.call("RANDOMKEY")).collect();
    assert!(several.len() > 5, "{several:?}");
}

#[test]
fn randomkey_can_return_every_key() {
    let dir = tempfile::tempdir().unwrap();
    let long = "x".repeat(100);
    let keys = ["a", "ab", "abc", "b", &long, &format!("{long}1"), &format!("{long}2")];
    write_shard(dir.path(), keys.map(|key| (key, "")));
    let server = Server::start(&["--rocksdb", &format!("{},name=facts", dir.path().display())]);
    let mut client = server.connect();
    let mut missing = BTreeSet::from(keys.map(|key| format!("${}\r\n{key}\r\n", key.len())));
    for _ in 0..10_000 {
        missing.remove(&client.call("RANDOMKEY"));
        if missing.is_empty() {
            return;
        }
    }
    panic!("RANDOMKEY never returned {missing:?}");
}

#[test]
fn counts_and_lists_keys_in_a_slot() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let slot = resp::hash_slot(b"key:00042");
    let expected = numbered(1000).filter(|(key, _)| resp::hash_slot(key.as_bytes()) == slot).count();
    client.expect(&format!("CLUSTER COUNTKEYSINSLOT {slot}"), &format!(":{expected}\r\n"));
    assert!(client.call(&format!("CLUSTER GETKEYSINSLOT {slot} 10")).contains("key:00042"));
    client.expect("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot\r\n");
}

#[test]
fn countkeysinslot_has_no_key_limit() {
    let dir = tempfile::tempdir().unwrap();
    let keys: Vec<String> = (0..1_000_001).map(|number| format!("key:{number:07}")).collect();
    let mut keys_in_slot = vec![0_usize; 16_384];
    for key in &keys {
        keys_in_slot[usize::from(resp::hash_slot(key.as_bytes()))] += 1;
    }
    write_shard(dir.path(), keys.into_iter().map(|key| (key, "")));
    let server = Server::start(&["--rocksdb", &format!("{},name=facts", dir.path().display())]);
    let mut client = server.connect();

    for slot in [0, resp::hash_slot(b"key:1000000"), 16_383] {
        let expected = keys_in_slot[usize::from(slot)];
        assert!(expected > 10, "{expected}");
        client.expect(&format!("CLUSTER COUNTKEYSINSLOT {slot}"), &format!(":{expected}\r\n"));
    }
    client.expect("KEYS key:0*x", "*0\r\n"); // examines exactly 1 million keys
    client.expect("KEYS *", "-ERR KEYS would look at more than 1000000 keys, use SCAN instead\r\n");
}
