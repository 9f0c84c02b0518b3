//! Tests for authentication and TLS.

use std::{
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::{PermissionsExt as _, chown},
    path::Path,
    sync::Arc,
};

use auth::{authority::Authority, tls};
use jiff::{SignedDuration, Timestamp};
use testkit::eventually;
use tokio_rustls::rustls::{ClientConnection, StreamOwned, pki_types::ServerName};

use super::fixture::{Server, request};

const WRONG: &str = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";

#[test]
fn users_authenticate_until_they_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    for (user, password) in [("ada", "one"), ("bo", "two")] {
        std::fs::write(dir.path().join(user), password).unwrap();
    }
    let server = Server::with_1000_keys(&["--users", dir.path().to_str().unwrap()]);
    let mut client = server.connect();
    client.expect("GET key:00001", "-NOAUTH Authentication required.\r\n");
    client.expect("AUTH one", WRONG);
    client.expect("AUTH ada two", WRONG);
    client.expect("AUTH ada one", "+OK\r\n");
    client.expect("ACL WHOAMI", "$3\r\nada\r\n");
    client.expect("ACL USERS", "*2\r\n$3\r\nada\r\n$2\r\nbo\r\n");
    client.expect("GET key:00001", "$10\r\nvalue of 1\r\n");
    assert!(client.call("CLIENT INFO").contains(" user=ada "));
    assert!(client.call("ACL SETUSER bo on nopass").starts_with("-READONLY"));
    assert!(client.call("HELLO 3 AUTH bo two").starts_with('%'));
    client.expect("ACL WHOAMI", "$2\r\nbo\r\n");

    std::fs::remove_file(dir.path().join("bo")).unwrap();
    eventually("the user bo is removed", || client.call("GET key:00001").starts_with("-NOAUTH"));
    client.expect("AUTH bo two", WRONG);
    client.expect("AUTH ada one", "+OK\r\n");
}

#[test]
#[ignore = "needs root; run by `make e2e`"]
fn local_auth_restricts_both_ports_to_the_owner_and_the_group() {
    /// The user and group `nobody`.
    const NOBODY: u32 = 65_534;
    if !rustix::process::geteuid().is_root() {
        return testkit::skip("only root can connect as another account");
    }
    let dir = tempfile::tempdir().unwrap();
    let server = Server::with_1000_keys(&["--local-auth", dir.path().to_str().unwrap()]);
    let statuses = || {
        [("GET", "/healthz"), ("GET", "/metrics"), ("GET", "/datasets"), ("POST", "/datasets/none/rollback")]
            .map(|(method, path)| server.admin(method, path, "").0)
    };
    let has_access = || {
        server.connect().expect("GET key:00001", "$10\r\nvalue of 1\r\n");
        assert_eq!(statuses(), [200, 200, 200, 404]);
    };
    // On Linux, each thread has its own user ID.
    let as_nobody = |check: &(dyn Fn() + Sync)| {
        let run = || {
            rustix::thread::set_thread_uid(rustix::thread::Uid::from_raw(NOBODY)).unwrap();
            check();
        };
        std::thread::scope(|scope| scope.spawn(run).join().unwrap());
    };

    has_access();
    as_nobody(&|| {
        let reply = server.connect().read_to_end();
        assert!(reply.starts_with("-DENIED ") && reply.contains("nobody may not use it"), "{reply}");
        assert_eq!(statuses(), [200, 403, 403, 403]);
    });
    chown(dir.path(), None, Some(NOBODY)).unwrap();
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o750)).unwrap();
    as_nobody(&has_access);
}

/// Writes a certificate for `localhost` to `dir`.
fn issue(dir: &Path) {
    let authority = Authority::new("test.local".parse().unwrap(), Timestamp::now()).unwrap();
    let hour = SignedDuration::from_hours(1);
    authority.issue_host(&["localhost".to_owned()], Timestamp::now(), hour).unwrap().write(dir).unwrap();
}

fn connect(server: &Server, dir: &Path) -> StreamOwned<ClientConnection, TcpStream> {
    let client_config = tls::client_config(&dir.join("ca.crt")).unwrap();
    let host = ServerName::try_from("localhost").unwrap();
    let connection = ClientConnection::new(Arc::clone(&client_config), host).unwrap();
    StreamOwned::new(connection, server.connect().stream)
}

/// Sends `requests` and reads exactly `bytes` bytes of replies.
fn exchange(stream: &mut (impl Read + Write), requests: &[u8], bytes: usize) -> std::io::Result<Vec<u8>> {
    stream.write_all(requests)?;
    let mut responses = vec![0; bytes];
    stream.read_exact(&mut responses)?;
    Ok(responses)
}

#[test]
fn tls_replies_match_plaintext_replies() {
    let dir = tempfile::tempdir().unwrap();
    issue(dir.path());
    let (tls_server, plain_server) =
        (Server::with_1000_keys(&["--tls", dir.path().to_str().unwrap()]), Server::with_1000_keys(&[]));
    let mut client = connect(&tls_server, dir.path());
    // A single request, a pipeline, and a reply of 20,000 values that takes several turns.
    let mget = request(&[&["MGET"][..], &["key:00123"; 20_000]].concat());
    for requests in [request(&["PING"]), request(&["GET", "key:00001"]).repeat(5000), mget] {
        let mut plain = plain_server.connect();
        plain.send([&requests[..], b"QUIT\r\n"].concat());
        let expected = plain.read_to_end();
        let expected = expected.strip_suffix("+OK\r\n").unwrap();
        let responses = exchange(&mut client, &requests, expected.len()).unwrap();
        assert!(responses == expected.as_bytes(), "{} bytes differ", expected.len());
    }
    client.write_all(b"QUIT\r\n").unwrap();
    let mut rest = String::new();
    client.read_to_string(&mut rest).unwrap(); // fails if the TLS stream is truncated
    assert_eq!(rest, "+OK\r\n");

    let mut plaintext = tls_server.connect();
    plaintext.send("PING\r\n");
    assert_eq!(plaintext.read_to_end(), "-ERR this port speaks TLS only\r\n");
}

#[test]
fn certificate_rotates_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    issue(dir.path());
    let server = Server::with_1000_keys(&["--tls", dir.path().to_str().unwrap()]);
    let ping = |stream: &mut StreamOwned<_, _>| exchange(stream, b"PING\r\n", 7);
    let mut before = connect(&server, dir.path());
    ping(&mut before).unwrap();
    issue(dir.path()); // signed by a different CA
    eventually("the server presents the new certificate", || ping(&mut connect(&server, dir.path())).ok());
    assert_eq!(ping(&mut before).unwrap(), b"+PONG\r\n", "existing connections stay open");
}

#[test]
fn connection_without_a_handshake_times_out() {
    let dir = tempfile::tempdir().unwrap();
    issue(dir.path());
    let server = Server::with_1000_keys(&["--tls", dir.path().to_str().unwrap(), "--stall-timeout", "1s"]);
    assert_eq!(server.connect().read_to_end(), "");
    assert_eq!(server.metric("dragnet_kv_closed_connections_total{reason=\"stalled\"}"), 1.0);
}

/// Returns the minimum number of arguments of a command, according to `COMMAND INFO`.
fn arity(client: &mut super::fixture::Connection, name: &str) -> usize {
    let info = client.call(&format!("COMMAND INFO {name}"));
    let arity = info.lines().find_map(|line| line.strip_prefix(':')).unwrap();
    arity.trim_start_matches('-').parse().unwrap()
}

#[test]
fn every_command_requires_authentication() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("ada"), "one").unwrap();
    let server = Server::with_1000_keys(&["--users", dir.path().to_str().unwrap()]);
    let mut ada = server.connect();
    ada.expect("AUTH ada one", "+OK\r\n");
    let names = ada.call("COMMAND LIST");
    let names: Vec<_> = names.lines().filter(|line| !line.starts_with(['*', '$'])).collect();
    assert!(names.len() > 200, "{}", names.len());
    // Skip containers, which return an arity error without a subcommand, as in Redis.
    let is_leaf = |name: &str| !names.iter().any(|other| other.split_once('|').is_some_and(|(it, _)| it == name));
    let mut anonymous = server.connect();
    for name in names.iter().filter(|name| is_leaf(name) && !["auth", "hello", "quit", "reset"].contains(name)) {
        let mut words: Vec<&str> = name.split('|').collect();
        words.resize(arity(&mut ada, name).max(words.len()), "1");
        let refused = anonymous.call(&words.join(" "));
        // Redis uses this wording even without a transaction.
        let discarded = if *name == "exec" { "EXECABORT Transaction discarded because of: " } else { "" };
        assert_eq!(refused, format!("-{discarded}NOAUTH Authentication required.\r\n"), "{words:?}");
    }
}
