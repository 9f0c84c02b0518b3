//! Tests the proxy with `live` above 0. The candidate serves the live keys, but only to clients that the current server
//! accepts.

use rustix::process::Signal;

use super::fixture::{Proxy, Server, encode};
use crate::cluster::eventually;

/// Starts a proxy at `live: 100`. The key `a` is `old` on the current server and `new` on the candidate.
pub(super) fn all_live(setup: &[&str]) -> (Proxy, Server, Server) {
    let (redis, candidate) = (Server::redis(&[&["SET a old"], setup].concat()), Server::redis(&["SET a new"]));
    (Proxy::start(&redis.url(), &candidate.url(), "live: 100"), redis, candidate)
}

#[test]
fn percentages_change_on_an_open_connection() {
    let keys: Vec<String> = (0..200).map(|key| format!("k{key}")).collect();
    let redis = Server::redis(&[&format!("MSET {} old", keys.join(" old "))]);
    let rows: Vec<String> = keys.iter().map(|key| format!("{key},new")).collect();
    let candidate = Server::kv(&rows.iter().map(String::as_str).collect::<Vec<_>>());
    let proxy = Proxy::start(&redis.url(), &candidate.url(), "live: 0");
    let mut client = proxy.connect();
    let mut live_keys = || -> Vec<&String> {
        let gets: String = keys.iter().map(|key| format!("GET {key}\n")).collect();
        client.send(&format!("{gets}MGET {}\n", keys.join(" ")));
        let lines: Vec<String> = (0..4 * keys.len() + 1).map(|_| client.read_line()).collect();
        assert_eq!(lines[..400], lines[401..], "GET and MGET should agree");
        keys.iter().zip(lines.chunks(2)).filter(|(_, reply)| reply[1] == "new").map(|(key, _)| key).collect()
    };
    assert!(live_keys().is_empty());
    proxy.set_live(50);
    let half = live_keys();
    assert!((70..130).contains(&half.len()), "{}", half.len());

    proxy.write_file("facts: {live: 101}");
    proxy.wait_for_metric("file_invalid", 1.0);
    assert_eq!(live_keys(), half);
    proxy.set_live(100);
    assert_eq!(live_keys().len(), keys.len());
    proxy.set_live(0);
    assert!(live_keys().is_empty());
}

#[test]
fn live_reads_keep_their_order_and_do_not_need_the_current_server() {
    let (proxy, redis, _candidate) = all_live(&[]);
    let mut client = proxy.connect();
    client.check("GET a\n", "$3 new");
    client.check("GET a\nWAIT 1 20\nMGET b a\nECHO x\nGET b\n", "$3 new :0 *2 $-1 $3 new $1 x $-1");
    redis.process.signal(Signal::STOP);
    client.check("GET a\n", "$3 new");
}

#[test]
fn idle_timeout_of_the_current_server_spares_a_busy_client() {
    let (proxy, redis, _candidate) = all_live(&[]);
    let mut client = proxy.connect();
    client.check("GET a\n", "$3 new");
    let mut idle = redis.connect();
    idle.check("CONFIG SET timeout 2\n", "+OK");
    idle.0.set_nonblocking(true).unwrap();
    eventually("Redis has closed the idle client", || {
        client.check("GET a\n", "$3 new");
        idle.0.peek(&mut [0]).is_ok()
    });
    client.check("PING\n", "+PONG");
}

#[test]
fn nulls_follow_the_protocol_version() {
    let (proxy, _redis, _candidate) = all_live(&[]);
    let mut client = proxy.connect();
    client.send("HELLO 3\nGET b\n");
    while client.read_line() != "_" {}
    client.check("HELLO 4\nMGET b a\n", "-NOPROTO *2 _ $3 new");
    client.check("GET b\nRESET\nGET b\n", "_ +RESET $-1");
}

#[test]
fn candidate_data_needs_authentication_by_the_current_server() {
    let (proxy, _redis, _candidate) = all_live(&["ACL SETUSER limited on >pw +get ~b", "CONFIG SET requirepass pw"]);
    let mut client = proxy.connect();
    client.check("GET a\nAUTH wrong\nMGET a\n", "-NOAUTH -WRONGPASS -NOAUTH");
    client.check("GET a\nAUTH pw\nGET a\n", "-NOAUTH +OK $3 new");
    client.check("GET a\nRESET\nGET a\n", "$3 new +RESET -NOAUTH");
    client.check("AUTH limited pw\nGET b\n", "+OK $-1");
    client.check("GET a\n", "-NOPERM");
    // Redis 7.2 and later omit the errors of these logins, which must not shift the permission of `b` to `a`.
    client.check("GET b\nAUTH limited wrong\nGET a\nGET b\n", "$-1 -WRONGPASS -NOPERM $-1");
    client.check("GET b\nHELLO 3 AUTH limited wrong\nGET a\nGET b\n", "$-1 -WRONGPASS -NOPERM $-1");
}

#[test]
fn transactions_tracking_subscriptions_and_other_databases_bypass_the_candidate() {
    let (proxy, _redis, _candidate) = all_live(&["SELECT 1", "SET a one"]);
    let mut client = proxy.connect();
    for (requests, replies) in [
        ("MULTI\nGET a\nEXEC\n", "+OK +QUEUED *1 $3 old"),
        ("SELECT 1\nGET a\nSELECT 99\nGET a\nSELECT 0\n", "+OK $3 one -ERR $3 one +OK"),
        ("CLIENT TRACKING on\nGET a\nCLIENT TRACKING off\n", "+OK $3 old +OK"),
        ("MULTI\nSELECT 1\nEXEC\nGET a\nRESET\n", "+OK +QUEUED *1 +OK $3 one +RESET"),
    ] {
        client.check("GET a\n", "$3 new");
        client.check(requests, replies);
    }
    client.check("GET a\nSUBSCRIBE x\nRESET\nGET a\n", "$3 new *3 $9 subscribe $1 x :1 +RESET $3 old");
    client.check("SET a 1\nCLIENT REPLY SKIP\nSET a 2\nGET a\n", "-READONLY $3 old");
}

#[test]
fn unavailable_candidate_is_an_error_and_not_a_fallback() {
    let (proxy, _redis, candidate) = all_live(&[]);
    drop(candidate);
    let mut client = proxy.connect();
    let error = client.line("GET a");
    assert!(error.starts_with("-ERR dragnet shadow failed to read from the candidate: no connection to"), "{error}");
    client.check("MGET a b\nPING\n", "-ERR +PONG");
    assert_eq!(proxy.metric("failed_live_reads_total"), 2.0);
}

#[test]
fn writes_are_refused_only_while_keys_are_live() {
    let (proxy, redis, candidate) = all_live(&[]);
    let mut client = proxy.connect();
    client.check("SET a 1\nEVAL \"return 1\" 0\nEVAL_RO \"return 1\" 0\n", "-READONLY -READONLY :1");
    client.check("MULTI\nDEL a\nEXEC\n", "+OK -READONLY -EXECABORT");
    client.check(&(encode(&["SET", "a", &"v".repeat(2 << 20)]) + "PING\n"), "-READONLY +PONG");
    client.check("GETEX a\nSORT b\nBITFIELD b GET u8 0\n", "$3 old *0 *1 :0");
    client.check("SELECT 99\nSET a 1\nSELECT 1\n", "-ERR -READONLY +OK");
    client.check("SET a 1\nMOVE a 0\nFLUSHALL\nSELECT 0\nSET a 1\n", "+OK -READONLY -READONLY +OK -READONLY");
    redis.connect().check("GET a\n", "$3 old");

    proxy.set_live(0);
    client.check("SET a 1\nGET a\n", "+OK $1 1");
    candidate.connect().check("GET a\n", "$3 new");
}

#[test]
fn keys_outside_the_prefix_stay_writable() {
    let (redis, candidate) = (Server::redis(&[]), Server::redis(&["SET a new"]));
    let proxy = Proxy::start(&format!("{}?prefix=fact:", redis.url()), &candidate.url(), "live: 100");
    let requests = "SET a own\nMSET b 1 fact:a 1\nFLUSHDB\nMGET a fact:a\n";
    proxy.connect().check(requests, "+OK -READONLY -READONLY *2 $3 own $3 new");
}
