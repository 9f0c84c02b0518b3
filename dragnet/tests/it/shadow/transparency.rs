//! At `live: 0`, clients receive exactly what the current server sends.

use std::{net::Shutdown, process::Command};

use rustix::process::Signal;
use testkit::free_port;

use super::fixture::{Proxy, Server, encode};
use crate::cluster::{eventually, stderr};

/// Pipelines that each run on a new connection.
fn scripts() -> Vec<String> {
    let large = "0123456789".repeat(300_000);
    let small = [
        "GET a\nget missing\r\nMGET a missing \"b\"\n\n*0\r\nGET\nGET a b\nMGET\nGET list\nNOSUCH a\nPING\n",
        "HELLO 3\nGET missing\nMGET a missing\nHGETALL missing\nHELLO 4\nGET a\nHELLO 2\nGET missing\n",
        "HELLO 3\nDEBUG PROTOCOL attrib\nGET a\nDEBUG PROTOCOL push\nGET a\nDEBUG PROTOCOL verbatim\nGET b\n",
        "HELLO 3\nCLIENT TRACKING on\nGET a\nSET a changed\nGET a\nCLIENT TRACKING off\nGET b\n",
        "WATCH a\nGET a\nMULTI\nGET a\nSET a 2\nSELECT 1\nMGET a b\nEXEC\nGET a\nMULTI\nNOSUCH\nEXEC\nRESET\nGET a\n",
        "SELECT 1\nGET a\nSELECT 99\nGET a\nSELECT x\nSELECT 0\nGET a\nAUTH wrong\nAUTH default any\nGET a\n",
        // Redis 7.2 and later answer a failed login only at the start of a pipeline.
        "AUTH nobody wrong\nGET a\n",
        "GET a\nSUBSCRIBE x y\nGET a\nPING\nUNSUBSCRIBE x y\nGET a\nPSUBSCRIBE *\nRESET\nGET b\n",
        "HELLO 3\nSUBSCRIBE x\nGET a\nPUBLISH x hello\nGET b\n",
        "CLIENT REPLY SKIP\nGET a\nGET b\nCLIENT REPLY OFF\nSET a 3\nGET a\nCLIENT REPLY ON\nGET a\n",
        "GET a\nBLPOP missing 0.01\nBLPOP list 0\nGET b\nEVAL \"return {1, {2, {3}}}\" 0\n",
        "GET a\n*1\r\n:1\r\nGET a\n",
        "GET a\nGET \"unbalanced\n",
    ];
    let large = [encode(&["SET", "large", &large]), encode(&["GET", "large"]), encode(&["MGET", "a", &large])];
    small.into_iter().map(str::to_owned).chain([large.concat() + "GET a\n"]).collect()
}

/// Runs each script on fresh data, and returns the replies without the connection's ID, which `HELLO` reports.
fn run_scripts(redis: &Server, through: &Server) -> Vec<String> {
    let run = |script: &String| {
        redis.connect().finish("FLUSHALL\nMSET a 1 b 2\nRPUSH list x\n");
        let replies = through.connect().finish(script);
        let mut parts = replies.split("$2\r\nid\r\n:");
        let first = parts.next().unwrap();
        [first].into_iter().chain(parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit()))).collect()
    };
    scripts().iter().map(run).collect()
}

#[test]
fn replies_are_identical_with_a_wrong_hung_or_dead_candidate() {
    let (redis, candidate) = (Server::redis(&[]), Server::kv(&["a,wrong", "missing,present"]));
    let expected = run_scripts(&redis, &redis);
    let proxy = Proxy::start(&redis.url(), &candidate.url(), "compare: 100");
    for (state, signal) in [("wrong", Signal::CONT), ("hung", Signal::STOP), ("dead", Signal::KILL)] {
        candidate.process.signal(signal);
        for ((actual, expected), script) in run_scripts(&redis, &proxy.server).iter().zip(&expected).zip(scripts()) {
            assert!(actual == expected, "{state} candidate, {script:.200}\n{actual:.2000}\n{expected:.2000}");
        }
        eventually("a difference is counted", || proxy.metric("different_value") > 0.0);
    }
    eventually("the candidate is unavailable", || proxy.metric("unavailable") > 0.0);
}

#[test]
fn messages_arrive_without_a_request() {
    let redis = Server::redis(&[]);
    let proxy = Proxy::start(&redis.url(), &redis.url(), "compare: 100");
    let (mut subscriber, mut monitor, mut blocked) = (proxy.connect(), proxy.connect(), proxy.connect());
    subscriber.check("SUBSCRIBE news\n", "*3 $9 subscribe $4 news :1");
    blocked.send("BLPOP jobs 0\n");
    eventually("the client is blocked", || redis.info("blocked_clients") == "1");
    monitor.check("MONITOR\n", "+OK");

    proxy.connect().check("PUBLISH news hi\nRPUSH jobs one\n", ":1 :1");
    subscriber.check("", "*3 $7 message $4 news $2 hi");
    blocked.check("", "*2 $4 jobs $3 one");
    assert!(monitor.read_line().ends_with(r#""PUBLISH" "news" "hi""#));
}

#[test]
fn replication_stream_passes_through() {
    let redis = Server::redis(&["SET a 1", "CONFIG SET repl-diskless-sync-delay 0"]);
    let proxy = Proxy::start(&redis.url(), &redis.url(), "compare: 100");
    let replica = Server::redis(&[&format!("REPLICAOF 127.0.0.1 {}", proxy.server.port)]);
    eventually("the replica has the key", || replica.connect().line("EXISTS a") == ":1");
}

#[test]
fn current_server_may_use_tls() {
    let dir = tempfile::tempdir().unwrap();
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=redis \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE";
    let created = Command::new("openssl").args(request.split_whitespace()).current_dir(&dir).output().unwrap();
    assert!(created.status.success(), "{}", stderr(&created));
    let (dir, port) = (dir.path().display(), free_port());
    let tls = format!("CONFIG SET tls-cert-file {dir}/cert tls-key-file {dir}/key tls-auth-clients no tls-port {port}");
    let redis = Server::redis(&[&tls]);
    let proxy = Proxy::start(&format!("rediss://127.0.0.1:{port}?ca_file={dir}/cert"), &redis.url(), "compare: 100");
    let value = "v".repeat(3_000_000);
    let replies = proxy.connect().finish(&(encode(&["SET", "a", &value]) + "GET a\n"));
    assert!(replies == format!("+OK\r\n$3000000\r\n{value}\r\n+OK\r\n"), "{replies:.200}");
}

#[test]
fn half_closed_client_gets_its_replies() {
    let (redis, candidate) = (Server::redis(&["SET a old"]), Server::redis(&["SET a new"]));
    for (percentages, value) in [("compare: 100", "old"), ("live: 100", "new")] {
        let proxy = Proxy::start(&redis.url(), &candidate.url(), percentages);
        let mut client = proxy.connect();
        client.check("GET a\n", &format!("$3 {value}"));
        client.send("GET a\nPING\nGET a\n");
        client.0.shutdown(Shutdown::Write).unwrap();
        assert_eq!(client.read_to_end(), format!("$3\r\n{value}\r\n+PONG\r\n$3\r\n{value}\r\n"));
    }
}

#[test]
fn closing_either_side_closes_the_other() {
    let redis = Server::redis(&[]);
    let proxy = Proxy::start(&redis.url(), &redis.url(), "compare: 100");
    let mut blocked = proxy.connect();
    blocked.send("BLPOP jobs 0\n");
    eventually("the client is blocked", || redis.info("blocked_clients") == "1");
    drop(blocked);
    eventually("the server has dropped the client", || redis.info("blocked_clients") == "0");

    let mut idle = proxy.connect();
    idle.check("PING\n", "+PONG");
    redis.connect().finish("CLIENT KILL TYPE normal\n");
    assert_eq!(idle.read_to_end(), "");
    proxy.wait_for_metric("shadow_connections", 0.0);
}
