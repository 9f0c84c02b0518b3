//! Differences between the servers are counted by kind.

use super::fixture::{Proxy, Server, encode};

const RESULTS: [&str; 6] =
    ["equal", "different_value", "missing_in_current", "missing_in_candidate", "unavailable", "version_skew"];

/// Waits for `total` comparisons, and returns the count of each of [`RESULTS`].
fn results(proxy: &Proxy, total: f64) -> [f64; 6] {
    proxy.wait_for_metric("comparisons_total", total);
    RESULTS.map(|result| proxy.metric(&format!("result=\"{result}\"")))
}

#[test]
fn planted_differences_are_counted_exactly_whichever_server_answers() {
    let redis = Server::redis(&["MSET same 1 changed secret-old removed 1"]);
    let candidate = Server::kv(&["same,1", "changed,secret-new", "added,1"]);
    for live in [0, 50, 100] {
        let proxy = Proxy::start(&redis.url(), &candidate.url(), &format!("compare: 100, live: {live}"));
        let reads = "GET same\nGET changed\nMGET same nowhere removed changed added\nGET removed\nGET removed\n";
        let mut client = proxy.connect();
        client.check("GET same\n", "$1 1");
        client.finish(&reads.repeat(100));
        assert_eq!(results(&proxy, 901.0), [301.0, 200.0, 100.0, 300.0, 0.0, 0.0], "live: {live}");
        assert_eq!(proxy.metric("dropped_total"), 0.0);
        assert!(!proxy.server.process.log().contains("secret"), "values must not be logged");
    }
}

#[test]
fn only_reads_of_the_dataset_are_compared() {
    let redis = Server::redis(&["SET fact:a 0", "SELECT 2", "MSET fact:a 1 other 2", "RPUSH fact:list x"]);
    let candidate = Server::kv(&["a,1"]);
    let proxy = Proxy::start(&format!("{}/2?prefix=fact:", redis.url()), &candidate.url(), "compare: 100");
    let ignored = "GET fact:a\nSELECT 2\nGET other\nGET fact:list\nMULTI\nGET fact:a\nSET other 3\nEXEC\n";
    proxy.connect().finish(&format!("{ignored}MGET other fact:a\n"));
    assert_eq!(results(&proxy, 1.0), [1.0, 0.0, 0.0, 0.0, 0.0, 0.0]);
    assert_eq!((proxy.metric("shadow_reads_total"), proxy.metric("bypassed_reads_total")), (5.0, 3.0));
}

#[test]
fn read_only_transactions_are_compared_and_answered_by_the_current_server() {
    let redis = Server::redis(&["MSET same 1 changed old", "RPUSH list x"]);
    let candidate = Server::redis(&["MSET same 1 changed new added 2"]);
    let proxy = Proxy::start(&redis.url(), &candidate.url(), "compare: 100");
    let mut client = proxy.connect();

    // The default pipeline of redis-py sends this in one write.
    let pipeline = [encode(&["MULTI"]), encode(&["GET", "same"]), encode(&["MGET", "changed"]), encode(&["EXEC"])];
    client.check(&pipeline.concat(), "+OK +QUEUED +QUEUED *2 $1 1 *1 $3 old");
    assert_eq!(results(&proxy, 2.0), [1.0, 1.0, 0.0, 0.0, 0.0, 0.0]);
    assert_eq!(proxy.metric("bypassed_reads_total"), 0.0);

    // Other commands, refused commands and failed reads do not shift the values.
    client.check("MULTI\nLRANGE list 0 -1\n", "+OK +QUEUED");
    // Valkey aborts the transaction when it refuses these.
    if !redis.connect().finish("MULTI\nWATCH same\nMULTI\nEXEC\n").contains("-EXECABORT") {
        client.check("WATCH same\nMULTI\n", "-ERR -ERR");
    }
    client.check("GET list\nMGET added same\nEXEC\n", "+QUEUED +QUEUED *3 *1 $1 x -WRONGTYPE *2 $-1 $1 1");
    assert_eq!(results(&proxy, 4.0), [2.0, 1.0, 1.0, 0.0, 0.0, 0.0]);
    assert_eq!((proxy.metric("bypassed_reads_total"), proxy.metric("dropped_total")), (1.0, 0.0));
}

#[test]
fn difference_between_versions_is_skew() {
    let (current, candidate) = (Server::kv(&["a,1", "b,1"]), Server::kv(&["a,2", "b,1"]));
    let proxy = Proxy::start(&current.url(), &candidate.url(), "compare: 100");
    proxy.connect().check("MGET a b\n", "*2 $1 1 $1 1");
    assert_eq!(results(&proxy, 2.0), [1.0, 0.0, 0.0, 0.0, 0.0, 1.0]);
}
