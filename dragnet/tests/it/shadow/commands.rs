//! Compares the proxy's classification of commands with the command table of the installed Redis or Valkey.

use std::process::Command;

use serde_json::Value;

use super::{
    fixture::{Proxy, Server, encode},
    live::all_live,
};
use crate::cluster::eventually;

/// The latest releases whose commands the proxy knows, by the field of `INFO` that has the version. Valkey comes first,
/// because it reports a `redis_version` too.
const LATEST_KNOWN: [(&str, [u32; 2]); 2] = [("valkey_version", [9, 1]), ("redis_version", [8, 8])];

/// Commands that may write, although the server does not flag them so.
const UNFLAGGED_WRITES: [&str; 5] = ["debug", "eval", "evalsha", "fcall", "xgroup"];

const REFUSED_AS_UNKNOWN: &str = "-READONLY dragnet shadow refuses unknown commands";

fn is_known_release(redis: &Server) -> bool {
    let mut versions = LATEST_KNOWN.iter().map(|(field, latest)| (redis.info(field), latest));
    let (version, latest) = versions.find(|(version, _)| !version.is_empty()).unwrap();
    let numbers: Vec<u32> = version.split('.').take(2).map(|number| number.parse().unwrap()).collect();
    numbers[..] <= latest[..]
}

/// Returns the names of the server's commands that write, and of the others. Commands of modules other than the
/// built-in vector sets have a dot in their name, and are left out because they depend on the installation.
fn writes_and_others(redis: &Server) -> (Vec<String>, Vec<String>) {
    let table = Command::new("redis-cli").args(["-2", "--json", "-p", &redis.port.to_string(), "COMMAND"]).output();
    let table: Vec<Value> = serde_json::from_slice(&table.unwrap().stdout).unwrap();
    let (mut writes, mut others) = (Vec::new(), Vec::new());
    for command in table {
        let name = command[0].as_str().unwrap().to_owned();
        if name.contains('.') {
            continue;
        }
        if command[2].as_array().unwrap().contains(&"write".into()) || UNFLAGGED_WRITES.contains(&name.as_str()) {
            writes.push(name);
        } else {
            others.push(name);
        }
    }
    assert!(writes.len() > 90 && others.len() > 90, "{writes:?} {others:?}");
    (writes, others)
}

#[test]
fn every_write_command_of_redis_is_refused() {
    let (proxy, redis, _candidate) = all_live(&[]);
    let (writes, _) = writes_and_others(&redis);
    let is_known_release = is_known_release(&redis);
    let mut client = proxy.connect();
    for name in &writes {
        let reply = client.line(&format!("{name} a STORE SET"));
        assert!(reply.starts_with("-READONLY "), "{name}: {reply}");
        assert!(!(is_known_release && reply.starts_with(REFUSED_AS_UNKNOWN)), "{name} is missing from the list");
    }
    let count = f64::from(u32::try_from(writes.len()).unwrap());
    eventually("the writes are counted", || proxy.metric("refused_writes_total") == count);
}

#[test]
fn every_other_command_of_redis_reaches_it() {
    let (proxy, redis, _candidate) = all_live(&[]);
    let (_, others) = writes_and_others(&redis);
    let is_known_release = is_known_release(&redis);
    // Without permissions, commands such as SHUTDOWN have no effect.
    redis.connect().check("ACL SETUSER default -@all\n", "+OK");
    for name in others {
        let reply = proxy.connect().line(&name);
        if !is_known_release && reply.starts_with(REFUSED_AS_UNKNOWN) {
            continue;
        }
        assert_eq!(reply, redis.connect().line(&name), "{name}");
    }
}

#[test]
fn unknown_commands_are_refused_only_while_keys_are_live() {
    // To the proxy, a renamed command is like one of a later release or a module.
    let redis = Server::redis_with(&["--rename-command", "FLUSHALL", "LATER.WIPE"], &["SET fact:a old"]);
    let proxy = Proxy::start(&format!("{}?prefix=fact:", redis.url()), &redis.url(), "live: 100");
    let mut client = proxy.connect();
    let reply = client.line("LATER.WIPE");
    assert!(reply.starts_with(REFUSED_AS_UNKNOWN), "{reply}");
    client.check("MULTI\nLATER.WIPE\nEXEC\n", "+OK -READONLY -EXECABORT");
    client.check(&encode(&["LATER.WIPE", &"v".repeat(2 << 20)]), "-READONLY");
    client.check("SELECT 1\n", "+OK");
    client.check("LATER.WIPE\n", "-READONLY");
    redis.connect().check("DBSIZE\n", ":1");

    proxy.set_live(0);
    client.check("LATER.WIPE\n", "+OK");
    redis.connect().check("DBSIZE\n", ":0");
}

#[test]
fn modules_for_data_types_may_write_outside_the_prefix() {
    let redis = Server::redis_with(&["--rename-command", "SET", "JSON.SET"], &[]);
    let proxy = Proxy::start(&format!("{}?prefix=fact:", redis.url()), &redis.url(), "live: 100");
    proxy.connect().check("JSON.SET own 1\nJSON.SET fact:a 1\nDBSIZE\n", "+OK -READONLY :1");
}

#[test]
fn write_in_a_syntax_that_only_some_servers_accept_is_a_protocol_error() {
    let (proxy, redis, _candidate) = all_live(&[]);
    let mut client = proxy.connect();
    client.send("PING\nSET \"a\"b 1\nDEL a\n");
    let replies = client.read_to_end();
    assert!(replies.starts_with("+PONG\r\n-ERR Protocol error"), "{replies}");
    redis.connect().check("EXISTS a\nEXISTS ab\n", ":1 :0");
}

#[test]
fn blank_line_does_not_turn_an_argument_into_a_write() {
    let (proxy, redis, _candidate) = all_live(&[]);
    proxy.connect().check(&format!("  \r\n{}", encode(&["ECHO", "DEL a"])), "$5 DEL");
    redis.connect().check("EXISTS a\n", ":1");
}

#[test]
fn http_request_still_makes_redis_close_the_connection() {
    let (proxy, _redis, _candidate) = all_live(&[]);
    for start in ["POST / HTTP/1.1", "Host: localhost"] {
        let mut client = proxy.connect();
        client.send(&format!("{start}\r\nPING\r\n"));
        assert_eq!(client.read_to_end(), "", "{start}");
    }
}
