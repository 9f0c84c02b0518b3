use std::{sync::atomic::Ordering, time::Duration};

use enrichment::{Limits, Lookup, Options, Reason};
use rustix::process::Signal;

use crate::{
    fake::{Fake, versioned},
    proxy::Proxy,
    server::{Server, datasets, found, lookup_until, metrics, name, options},
};

fn short_deadline() -> Options {
    Options { deadline: Duration::from_secs(1), ..options() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_server_times_out_opens_the_breaker_and_recovers() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let cool_down = Duration::from_secs(3600);
    let mut options = Options { breaker: Limits { failures: 3, cool_down }, ..short_deadline() };
    let slow_to_retry = datasets(&server.address(), options);
    // Longer than the pause between polls, so that a poll finds the breaker open.
    options.breaker.cool_down = Duration::from_millis(500);
    let quick_to_retry = datasets(&server.address(), options);
    lookup_until(&slow_to_retry, &["a"], |results| results == [found("one")]).await;
    server.signal(Signal::STOP);
    for _ in 0..3 {
        let results = slow_to_retry.lookup(&name(), &["a"]).await;
        assert!(matches!(results[..], [Lookup::Unavailable(Reason::TimedOut { .. })]), "{results:?}");
    }
    let blocked = slow_to_retry.lookup(&name(), &["a", "b"]).await;
    assert!(matches!(blocked[..], [Lookup::Unavailable(Reason::CircuitOpen { .. }), _]), "{blocked:?}");
    lookup_until(&quick_to_retry, &["a"], |results| {
        matches!(results, [Lookup::Unavailable(Reason::CircuitOpen { .. })])
    })
    .await;
    server.signal(Signal::CONT);
    lookup_until(&quick_to_retry, &["a"], |results| results == [found("one")]).await;
    // The other client's circuit breaker is still open.
    assert!(matches!(
        slow_to_retry.lookup(&name(), &["a"]).await[..],
        [Lookup::Unavailable(Reason::CircuitOpen { .. })]
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_reply_makes_keys_unavailable() {
    let server = Server::start(&[]).await;
    server.set("a", &"x".repeat(10_000)).await;
    let proxy = Proxy::start(server.address()).await;
    let datasets = datasets(&proxy.address.to_string(), options());
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found(&"x".repeat(10_000))]);
    // Both the existing connection and its replacement are cut in the middle of the value.
    proxy.cut_after(5_000);
    let results = datasets.lookup(&name(), &["a", "b"]).await;
    assert!(
        matches!(results[..], [Lookup::Unavailable(Reason::Disconnected { .. }), Lookup::Unavailable(_)]),
        "{results:?}"
    );
    proxy.restore();
    lookup_until(&datasets, &["a"], |results| matches!(results, [Lookup::Found { .. }])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reconnects_after_an_idle_connection_is_closed() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let proxy = Proxy::start(server.address()).await;
    let datasets = datasets(&proxy.address.to_string(), options());
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found("one")]);
    for _ in 0..5 {
        let _: i64 = server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]).await;
        assert_eq!(datasets.lookup(&name(), &["a"]).await, [found("one")]);
    }
    assert!(proxy.connections.load(Ordering::Relaxed) >= 2);
    assert_eq!(datasets.metrics().counts(&name()).unavailable, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_errors_open_the_breaker() {
    let server = Server::start(&[]).await;
    let () = server.command(&["CONFIG", "SET", "maxmemory", "0"]).await;
    let () = server.command(&["ACL", "SETUSER", "default", "-mget"]).await;
    let datasets = datasets(
        &server.address(),
        Options { breaker: Limits { failures: 2, cool_down: Duration::from_secs(3600) }, ..options() },
    );
    for _ in 0..2 {
        let results = datasets.lookup(&name(), &["a"]).await;
        assert!(
            matches!(&results[..], [Lookup::Unavailable(Reason::Rejected { message, .. })] if message.contains("NOPERM")),
            "{results:?}"
        );
    }
    assert!(matches!(datasets.lookup(&name(), &["a"]).await[..], [Lookup::Unavailable(Reason::CircuitOpen { .. })]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metric_reports_an_open_breaker_until_a_trial_succeeds() {
    let server = Fake::start(|_, reply| reply.error("ERR out of order")).await;
    let cool_down = Duration::from_secs(3600);
    let mut options = Options { breaker: Limits { failures: 3, cool_down }, ..options() };
    let slow_to_retry = datasets(&server.address.to_string(), options);
    // Longer than the pause between polls, so that a poll finds the breaker open.
    options.breaker.cool_down = Duration::from_millis(500);
    let quick_to_retry = datasets(&server.address.to_string(), options);
    let series = |circuit_open: u8| {
        format!(
            "dragnet_enrichment_server_left_alone{{dataset=\"packages\",server=\"{}\"}} {circuit_open}",
            server.address
        )
    };
    for failure in 1..=3 {
        assert!(!metrics(&slow_to_retry).contains(&series(1)), "before failure {failure}");
        let results = slow_to_retry.lookup(&name(), &["a"]).await;
        assert!(matches!(results[..], [Lookup::Unavailable(Reason::Rejected { .. })]), "{results:?}");
    }
    let received = server.received("MGET");
    for _ in 0..10 {
        let results = slow_to_retry.lookup(&name(), &["a"]).await;
        assert!(matches!(results[..], [Lookup::Unavailable(Reason::CircuitOpen { .. })]), "{results:?}");
    }
    assert_eq!((received, server.received("MGET")), (3, 3), "an open breaker sends no requests");
    assert!(metrics(&slow_to_retry).contains(&series(1)), "{}", metrics(&slow_to_retry));
    testkit::metrics::assert_documented("scan-worker", &metrics(&slow_to_retry));

    lookup_until(&quick_to_retry, &["a"], |results| {
        matches!(results, [Lookup::Unavailable(Reason::CircuitOpen { .. })])
    })
    .await;
    server.set_script(versioned(["one"]));
    lookup_until(&quick_to_retry, &["a"], |results| matches!(results, [Lookup::Found { .. }])).await;
    assert!(metrics(&quick_to_retry).contains(&series(0)), "{}", metrics(&quick_to_retry));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_of_the_wrong_type_does_not_affect_others() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let _: i64 = server.command(&["LPUSH", "list", "x"]).await;
    let results = datasets(&server.address(), options()).lookup(&name(), &["a", "list"]).await;
    assert_eq!(results[0], found("one"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connects_once_the_server_starts() {
    let port = crate::server::free_port();
    let datasets = datasets(&format!("127.0.0.1:{port}"), options());
    let results = datasets.lookup(&name(), &["a"]).await;
    assert!(matches!(results[..], [Lookup::Unavailable(Reason::Disconnected { .. })]), "{results:?}");
    let server = Server::start_at(port, &[]).await;
    server.set("a", "one").await;
    lookup_until(&datasets, &["a"], |results| results == [found("one")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_lookups_share_one_connection() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let proxy = Proxy::start(server.address()).await;
    let datasets = datasets(&proxy.address.to_string(), options());
    let name = name();
    let lookups = (0..50).map(|_| datasets.lookup(&name, &["a"]));
    for results in futures::future::join_all(lookups).await {
        assert_eq!(results, [found("one")]);
    }
    assert_eq!(proxy.connections.load(Ordering::Relaxed), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_connection_is_one_failure() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let breaker = Limits { failures: 2, cool_down: Duration::from_secs(3600) };
    let (datasets, name) = (datasets(&server.address(), Options { breaker, ..short_deadline() }), name());
    assert_eq!(datasets.lookup(&name, &["a"]).await, [found("one")]);
    server.signal(Signal::STOP);
    for results in futures::future::join_all((0..5).map(|_| datasets.lookup(&name, &["a"]))).await {
        assert!(matches!(results[..], [Lookup::Unavailable(Reason::TimedOut { .. })]), "{results:?}");
    }
    server.signal(Signal::CONT);
    assert_eq!(datasets.lookup(&name, &["a"]).await, [found("one")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_concurrent_lookups_open_more_connections() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let proxy = Proxy::start(server.address()).await;
    let (datasets, name) = (datasets(&proxy.address.to_string(), Options { connections: 3, ..options() }), name());
    for (lookups, connections) in [(1, 1), (1, 1), (50, 3)] {
        server.signal(Signal::STOP);
        let lookups = futures::future::join_all((0..lookups).map(|_| datasets.lookup(&name, &["a"])));
        let (results, ()) = futures::future::join(lookups, async { server.signal(Signal::CONT) }).await;
        assert!(results.iter().all(|results| *results == [found("one")]), "{results:?}");
        assert_eq!(proxy.connections.load(Ordering::Relaxed), connections);
    }
}
