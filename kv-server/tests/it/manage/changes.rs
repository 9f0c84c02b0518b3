//! Tests what a server reports about a new version: the keys that differ, and a key loss.

use std::ops::Range;

use dataset::VersionId;
use types::Timestamp;

use super::{
    fixture::{Client, Fixture, Server},
    sidecar::manager,
};

fn rows(keys: Range<u32>, value: &str) -> String {
    keys.map(|key| format!("k{key},{value}\n")).collect::<Vec<_>>().concat()
}

/// Waits until `KV.VERSION` has the reply `expected`.
fn wait_for_version(server: &mut Server, expected: &str) {
    let address = server.kv.clone();
    server.process.wait_until(expected, || {
        Client::connect(&address).call(&["KV.VERSION", "facts", "WITHKEYLOSS"]).is_ok_and(|reply| reply == expected)
    });
}

fn publish(fixture: &Fixture, server: &mut Server, rows: &str, shards: u16) -> VersionId {
    let version = fixture.build_rows(rows, shards, true);
    wait_for_version(server, &version.to_string());
    version
}

fn changes(server: &Server, from: VersionId, to: VersionId) -> Result<Vec<String>, String> {
    let reply = server.redis(&["KV.CHANGES", "facts", &from.to_string(), &to.to_string()])?;
    let mut keys: Vec<_> = reply.split_whitespace().map(str::to_owned).collect();
    keys.sort();
    Ok(keys)
}

#[test]
fn lists_added_removed_and_changed_keys_also_after_a_rollback() {
    let fixture = Fixture::new();
    let mut server = fixture.server(&[]);
    let same = rows(0..100, "a");
    let first = publish(&fixture, &mut server, &format!("{same}changed,1\nremoved,1\nzz,1\n"), 4);
    let second = publish(&fixture, &mut server, &format!("{same}added,1\nchanged,2\n"), 4);
    assert_eq!(changes(&server, first, second).unwrap(), ["added", "changed", "removed", "zz"]);
    assert_eq!(changes(&server, second, second).unwrap(), [""; 0]);

    fixture.block_on(fixture.repository.rollback("wrong", Timestamp(1))).unwrap();
    wait_for_version(&mut server, &first.to_string());
    assert_eq!(changes(&server, second, first).unwrap(), ["added", "changed", "removed", "zz"]);

    let third = publish(&fixture, &mut server, &same, 2);
    assert!(changes(&server, first, third).unwrap_err().contains("different shards"));
    server.process.wait_until("the second version is removed", || !fixture.local().contains(&second.to_string()));
    assert!(changes(&server, second, third).unwrap_err().contains("is not open"));

    let mut client = Client::connect(&server.kv);
    client.call(&["MULTI"]).unwrap();
    assert!(client.call(&["KV.CHANGES", "facts", "a", "b"]).unwrap_err().contains("inside MULTI"));
}

#[test]
fn lists_at_most_100_000_keys() {
    let fixture = Fixture::new();
    let mut server = fixture.server(&[]);
    let first = publish(&fixture, &mut server, &rows(0..100_000, "a"), 1);
    let second = publish(&fixture, &mut server, &rows(0..100_000, "b"), 1);
    let mut keys = changes(&server, first, second).unwrap();
    assert_eq!(keys.len(), 100_000);
    keys.dedup();
    assert_eq!(keys.len(), 100_000, "no key is repeated where a slice ends");
    let third = publish(&fixture, &mut server, &rows(0..100_001, "c"), 1);
    assert!(changes(&server, second, third).unwrap_err().contains("more than 100000 keys differ"));
}

#[test]
fn key_loss_is_reported_with_its_version_until_it_is_confirmed() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&["--manager", "sidecar"]);
    let mut sidecar = manager(&fixture, &server, &[]);
    wait_for_version(&mut server, &first.to_string());
    let small = fixture.build_rows(&rows(0..3, "a"), 2, true);
    let mut client = Client::connect(&server.kv);
    let reply = server.process.wait_until("the switch", || {
        client.call(&["KV.VERSION", "facts", "withkeyloss"]).ok().filter(|reply| *reply != first.to_string())
    });
    assert_eq!(reply, format!("{small} 200 3"));
    assert_eq!(server.redis(&["KV.VERSION", "facts"]).unwrap(), small.to_string());

    sidecar.kill();
    drop(server);
    let mut server = fixture.server(&["--manager", "sidecar"]);
    wait_for_version(&mut server, &reply);

    let _sidecar = manager(&fixture, &server, &[]);
    fixture.block_on(fixture.repository.announce(small)).unwrap();
    wait_for_version(&mut server, &small.to_string());
}
