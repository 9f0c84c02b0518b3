//! Tests that results carry the right dataset version, using scripted fake servers.

use std::time::Duration;

use enrichment::{Datasets, Limits, Lookup, Options, Reason};

use crate::{
    fake::{Fake, values, versioned},
    server::{datasets, found, metrics, missing, name, options},
};

fn found_in(value: &str, version: &str) -> Lookup {
    Lookup::Found { value: value.as_bytes().to_vec(), version: Some(version.into()) }
}

fn client_for(server: &Fake) -> Datasets {
    datasets(&server.address.to_string(), options())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_carry_the_dataset_version() {
    let server = Fake::with_versions(["000001-a"]).await;
    let results = client_for(&server).lookup(&name(), &["a", "nobody"]).await;
    assert_eq!(results, [found_in("of 000001-a", "000001-a"), Lookup::Missing { version: Some("000001-a".into()) }]);
    assert_eq!((server.received("KV.VERSION"), server.received("MGET")), (2, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_a_batch_after_a_version_switch() {
    // Three batches: one before the switch, one during it, and the retry of the second.
    let server = Fake::with_versions(["one", "one", "one", "two", "two"]).await;
    let datasets = datasets(&server.address.to_string(), Options { batch: 1, ..options() });
    let results = datasets.lookup(&name(), &["a", "b"]).await;
    assert_eq!(results, [found_in("of one", "one"), found_in("of two", "two")]);
    assert_eq!((server.received("KV.VERSION"), server.received("MGET")), (6, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_version_appearing_counts_as_a_switch() {
    let mut version_requests = 0;
    let server = Fake::start(move |args, reply| match args {
        ["KV.VERSION", _] => {
            version_requests += 1;
            if version_requests == 1 { reply.null() } else { reply.bulk(b"one") }
        }
        // No version is served yet during the first request.
        ["MGET", keys @ ..] if version_requests == 1 => values(&vec!["nobody"; keys.len()], "", reply),
        ["MGET", keys @ ..] => values(keys, "here", reply),
        _ => reply.ok(),
    })
    .await;
    assert_eq!(client_for(&server).lookup(&name(), &["a"]).await, [found_in("here", "one")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_switches_make_keys_unavailable_without_opening_the_breaker() {
    let two_lookups = ["1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13"];
    let server = Fake::with_versions(two_lookups).await;
    let breaker = Limits { failures: 1, cool_down: Duration::from_secs(3600) };
    let datasets = datasets(&server.address.to_string(), Options { breaker, ..options() });
    for lookup in 1..=2 {
        let results = datasets.lookup(&name(), &["a", "nobody"]).await;
        let switching = |result: &Lookup| matches!(result, Lookup::Unavailable(Reason::Switching { .. }));
        assert!(results.len() == 2 && results.iter().all(switching), "{results:?}");
        assert_eq!(server.received("MGET"), lookup * 3, "tries");
    }
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found_in("of 13", "13")], "the version is stable again");
    let reply = "dragnet_enrichment_unavailable_total{dataset=\"packages\",reason=\"switching\"} 4";
    assert!(metrics(&datasets).contains(reply), "{}", metrics(&datasets));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn miss_without_a_served_version_is_unavailable() {
    for knows_the_name in [true, false] {
        let server = Fake::start(move |args, reply| match args {
            ["KV.VERSION", _] if knows_the_name => reply.null(),
            ["KV.VERSION", _] => reply.error("ERR no such dataset"),
            ["MGET", keys @ ..] => values(keys, "of another one", reply),
            _ => reply.ok(),
        })
        .await;
        let results = client_for(&server).lookup(&name(), &["nobody"]).await;
        assert!(
            matches!(&results[..], [Lookup::Unavailable(Reason::Rejected { message, .. })] if message.contains("no version of packages")),
            "{results:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stops_requesting_versions_from_a_server_without_support() {
    let server = Fake::start(|args, reply| match args {
        ["MGET", keys @ ..] => values(keys, "one", reply),
        [command, ..] => reply.error(format!("ERR unknown command '{command}'")),
        [] => reply.ok(),
    })
    .await;
    let datasets = client_for(&server);
    for _ in 0..3 {
        assert_eq!(datasets.lookup(&name(), &["a", "nobody"]).await, [found("one"), missing()]);
    }
    assert_eq!((server.received("KV.VERSION"), server.received("MGET")), (2, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_versions_again_after_reconnecting() {
    let server = Fake::start(|args, reply| match args {
        ["MGET", keys @ ..] => values(keys, "one", reply),
        [command, ..] => reply.error(format!("ERR unknown command '{command}'")),
        [] => reply.ok(),
    })
    .await;
    let datasets = client_for(&server);
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found("one")]);
    server.set_script(versioned(["000001-a"]));
    // The client notices the closed connection only after it has built the next batch for the previous server.
    server.hang_up();
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found_in("of 000001-a", "000001-a")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reconnect_does_not_count_as_a_version_switch() {
    let server = Fake::start(|args, reply| match args {
        ["MGET", keys @ ..] => values(keys, "plain", reply),
        _ => reply.error("ERR unknown command"),
    })
    .await;
    let datasets = client_for(&server);
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found("plain")]);
    // The new server switches versions during the first two attempts, so the lookup needs its third and last attempt.
    server.set_script(versioned(["1", "2", "3", "4", "5"]));
    server.hang_up();
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found_in("of 5", "5")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_fails_until_a_version_is_served() {
    let server = Fake::start(|args, reply| match args {
        ["MGET", _] => values(&["nobody"], "", reply),
        _ => reply.null(),
    })
    .await;
    let datasets = client_for(&server);
    let expected = format!("{} refused the request: it serves no version of packages", server.address);
    assert_eq!(datasets.check(&name(), None).await.unwrap_err().to_string(), expected);
    server.set_script(versioned(["one"]));
    assert_eq!(datasets.check(&name(), None).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn served_version_is_followed_without_lookups() {
    let server = Fake::with_versions(["one", "two"]).await;
    let datasets = client_for(&server);
    for expected in ["one", "two"] {
        assert_eq!(datasets.served(&name(), None).await.unwrap().versions, [expected]);
    }
    assert_eq!((server.received("KV.VERSION"), server.received("MGET")), (4, 0));
    server.set_script(|_, reply| reply.error("ERR no such dataset"));
    assert!(datasets.served(&name(), None).await.is_err());
}
