//! Tests for hash slots spread over several nodes.

use testkit::eventually;

use super::fixture::{Connection, Server, request};

const FIRST: &str = "1111111111111111111111111111111111111111";
const SECOND: &str = "2222222222222222222222222222222222222222";

fn topology(epoch: u64, first: &str) -> String {
    format!(
        r#"{{"epoch":{epoch},"nodes":[{{"id":"{FIRST}","host":"kv-0.kv","port":6379,"slots":[{first}]}},
            {{"id":"{SECOND}","host":"kv-1.kv","port":6379,"slots":[[8192,16383]]}}]}}"#
    )
}

fn node(topology: &str) -> (tempfile::TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("topology.json");
    std::fs::write(&path, topology).unwrap();
    let server = Server::with_1000_keys(&["--cluster-topology", path.to_str().unwrap(), "--cluster-node", FIRST]);
    (dir, server)
}

#[test]
fn standalone_node_serves_all_slots() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let port = server.address.port();
    let slots = client.call("CLUSTER SLOTS");
    assert!(
        slots.starts_with(&format!("*1\r\n*3\r\n:0\r\n:16383\r\n*4\r\n$9\r\n127.0.0.1\r\n:{port}\r\n$40\r\n")),
        "{slots}"
    );
    assert!(client.call("CLUSTER INFO").contains("cluster_state:ok\r\ncluster_slots_assigned:16384\r\n"));
    let nodes = client.call("CLUSTER NODES");
    assert!(nodes.contains(" myself,master - 0 0 0 connected 0-16383\n"), "{nodes}");
    client.expect("CLUSTER KEYSLOT foo", ":12182\r\n");
    client.expect("MGET key:00001 key:00002", "*2\r\n$10\r\nvalue of 1\r\n$10\r\nvalue of 2\r\n");
}

#[test]
fn key_of_another_node_gets_moved() {
    let (_dir, server) = node(&topology(7, "[0,8191]"));
    let mut client = server.connect();
    client.expect("GET foo", "-MOVED 12182 kv-1.kv:6379\r\n");
    client.expect("GET bar", "$-1\r\n");
    client.expect("MGET foo bar", "-CROSSSLOT Keys in request don't hash to the same slot\r\n");
    client.expect("SELECT 1", "-ERR SELECT is not allowed in cluster mode\r\n");
    client.expect("READONLY", "+OK\r\n");
    client.expect("GET foo", "-MOVED 12182 kv-1.kv:6379\r\n");
    let slots = client.call("CLUSTER SLOTS");
    assert!(slots.starts_with("*2\r\n*3\r\n:0\r\n:8191\r\n*4\r\n$7\r\nkv-0.kv\r\n:6379\r\n"), "{slots}");
    assert!(client.call("CLUSTER SHARDS").starts_with("*2\r\n*4\r\n$5\r\nslots\r\n*2\r\n:0\r\n:8191\r\n"));
    client.expect("CLUSTER MYID", &format!("$40\r\n{FIRST}\r\n"));
    assert!(client.call("HELLO").contains("cluster"));
    client.expect("ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
}

/// Pipelines GETs for `keys` and checks each reply against `reply`.
fn get_all(client: &mut Connection, keys: &[String], reply: impl Fn(&str) -> String) {
    client.send(keys.iter().flat_map(|key| request(&["GET", key])).collect::<Vec<_>>());
    for key in keys {
        assert_eq!(client.reply(), reply(key), "{key}");
    }
}

#[test]
fn pipelined_gets_are_routed_per_key() {
    let (_dir, server) = node(&topology(7, "[0,8191]"));
    let mut client = server.connect();
    let number = |key: &str| key[4..].parse::<usize>().unwrap();
    let value = |key: &str| match number(key) {
        0..1000 => format!("${}\r\nvalue of {}\r\n", format!("value of {}", number(key)).len(), number(key)),
        _missing => "$-1\r\n".to_owned(),
    };
    let reply = |key: &str| match resp::hash_slot(key.as_bytes()) {
        0..8192 => value(key),
        slot => format!("-MOVED {slot} kv-1.kv:6379\r\n"),
    };
    // With mixed slots, the other node's keys interrupt batches both in the middle and at the end.
    let mixed: Vec<String> = (0..1200).map(|number| format!("key:{number:05}")).collect();
    let (ours, others): (Vec<_>, Vec<_>) =
        mixed.iter().cloned().partition(|key| resp::hash_slot(key.as_bytes()) < 8192);
    get_all(&mut client, &mixed, reply);
    for run in [3, 4, 31, 32, 33] {
        let keys: Vec<String> = ours
            .chunks(run)
            .zip(&others)
            .flat_map(|(run, other)| [run, std::slice::from_ref(other)].concat())
            .collect();
        get_all(&mut client, &keys, reply);
    }
    get_all(&mut client, &ours, value);
}

#[test]
fn replica_serves_reads_only_after_readonly() {
    let topology = format!(
        r#"{{"epoch":7,"nodes":[{{"id":"{FIRST}","host":"kv-0.kv","port":6379,"replica_of":"{SECOND}"}},
            {{"id":"{SECOND}","host":"kv-1.kv","port":6379,"slots":[[0,16383]]}}]}}"#
    );
    let (_dir, server) = node(&topology);
    let mut client = server.connect();
    let keys: Vec<String> = (0..100).map(|number| format!("key:{number:05}")).collect();
    let moved = |key: &str| format!("-MOVED {} kv-1.kv:6379\r\n", resp::hash_slot(key.as_bytes()));
    let value = |key: &str| {
        let value = format!("value of {}", key[4..].parse::<usize>().unwrap());
        format!("${}\r\n{value}\r\n", value.len())
    };
    get_all(&mut client, &keys, moved);
    client.expect("READONLY", "+OK\r\n");
    get_all(&mut client, &keys, value);
    let slots = client.call("CLUSTER SLOTS");
    assert!(slots.starts_with("*1\r\n*4\r\n:0\r\n:16383\r\n*4\r\n$7\r\nkv-1.kv\r\n"), "{slots}");
    let nodes = client.call("CLUSTER NODES");
    assert!(nodes.contains(&format!("{FIRST} kv-0.kv:6379@16379 myself,slave {SECOND} ")), "{nodes}");
    client.expect("READWRITE", "+OK\r\n");
    get_all(&mut client, &keys, moved);
    client.expect("ROLE", "*5\r\n$5\r\nslave\r\n$7\r\nkv-1.kv\r\n:6379\r\n$9\r\nconnected\r\n:0\r\n");
}

#[test]
fn unassigned_slots_get_clusterdown() {
    let (_dir, server) = node(&topology(7, "[0,100]"));
    server.connect().expect("GET bar", "-CLUSTERDOWN Hash slot not served\r\n");
    assert!(server.connect().call("CLUSTER INFO").contains("cluster_state:fail"));
}

#[test]
fn applies_only_newer_topologies() {
    let (dir, server) = node(&topology(7, "[0,100]"));
    let mut client = server.connect();
    client.expect("GET bar", "-CLUSTERDOWN Hash slot not served\r\n");
    let (status, body) = server.admin("PUT", "/topology", &topology(6, "[0,8191]"));
    assert!(status >= 400 && body.contains("epoch 6 is not newer than 7"), "{status} {body}");
    let (status, body) = server.admin("PUT", "/topology", r#"{"epoch":8}"#);
    assert!(status >= 400 && body.contains("missing field `nodes`"), "{status} {body}");
    client.expect("GET bar", "-CLUSTERDOWN Hash slot not served\r\n");
    assert_eq!(server.admin("PUT", "/topology", &topology(8, "[0,8191]")).0, 200);
    client.expect("GET bar", "$-1\r\n");
    std::fs::write(dir.path().join("topology.json"), topology(9, "[0,100]")).unwrap();
    eventually("the file is read again", || client.call("GET bar").starts_with("-CLUSTERDOWN"));
}
