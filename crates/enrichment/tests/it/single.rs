use auth::authority::Authority;
use enrichment::{Datasets, Lookup, Reason, Source};
use jiff::{SignedDuration, Timestamp};

use crate::server::{Server, connection_config, datasets, found, free_port, metrics, missing, name, options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returns_one_result_per_key_in_order() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    server.set("b", "").await;
    let datasets = datasets(&server.address(), options());
    let results = datasets.lookup(&name(), &["b", "nobody", "a", "a"]).await;
    assert_eq!(results, [found(""), missing(), found("one"), found("one")]);
    assert_eq!(datasets.lookup::<&str>(&name(), &[]).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn splits_keys_into_bounded_batches() {
    let server = Server::start(&[]).await;
    let mut load = vec!["MSET".to_owned()];
    (0..1000).for_each(|number| load.extend([format!("k{number}"), format!("v{number}")]));
    let load: Vec<_> = load.iter().map(String::as_str).collect();
    let () = server.command(&load).await;
    let datasets = datasets(&server.address(), enrichment::Options { batch: 64, ..options() });
    let keys: Vec<_> = (0..1001).map(|number| format!("k{number}")).collect();
    let results = datasets.lookup(&name(), &keys).await;
    assert_eq!((results.len(), &results[999], &results[1000]), (1001, &found("v999"), &missing()));
    let reply: String = server.command(&["INFO", "commandstats"]).await;
    assert!(reply.contains("cmdstat_mget:calls=16,"), "1001 keys in batches of 64: {reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uses_the_configured_prefix_and_database() {
    let server = Server::start(&[]).await;
    let client = redis::Client::open(format!("redis://{}/3", server.address())).unwrap();
    let mut third = client.get_multiplexed_async_connection_with_config(&connection_config()).await.unwrap();
    let () = redis::cmd("SET").arg("pkg:a").arg("here").query_async(&mut third).await.unwrap();
    server.set("a", "not here").await;
    let datasets = datasets(&format!("{}/3?prefix=pkg:", server.address()), options());
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [found("here")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_is_the_first_line_of_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    std::fs::write(&file, "secret\r\nof the day\n").unwrap();
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let () = server.command(&["CONFIG", "SET", "requirepass", "secret"]).await;
    let location = format!("{}?password_file={}", server.address(), file.display());
    assert_eq!(datasets(&location, options()).lookup(&name(), &["a"]).await, [found("one")]);
    let without = datasets(&server.address(), options()).lookup(&name(), &["a"]).await;
    assert!(
        matches!(&without[..], [Lookup::Unavailable(Reason::Rejected { message, .. })] if message.contains("NOAUTH")),
        "{without:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_server_must_be_signed_by_the_configured_ca() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, variants] = ["ours", "others"].map(|name| {
        let authority = Authority::new("test.local".parse().unwrap(), Timestamp::now()).unwrap();
        let host = authority.issue_host(&["localhost".to_owned()], Timestamp::now(), SignedDuration::from_hours(1));
        host.unwrap().write(&dir.path().join(name)).unwrap();
        dir.path().join(name)
    });
    let port = free_port().to_string();
    let [certificate, key, authority] =
        ["tls.crt", "tls.key", "ca.crt"].map(|name| ours.join(name).to_str().unwrap().to_owned());
    let files = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &authority];
    let server = Server::start(&[&["--tls-port", &port, "--tls-auth-clients", "no"][..], &files].concat()).await;
    server.set("a", "one").await;
    let lookup = async |trusted: &std::path::Path| {
        let source = format!("packages=rediss://localhost:{port}?ca_file={}/ca.crt", trusted.display());
        let datasets = Datasets::new(vec![source.parse::<Source>().unwrap()], options()).unwrap();
        datasets.lookup(&name(), &["a", "b"]).await
    };
    assert_eq!(lookup(&ours).await, [found("one"), missing()]);
    let rejected = lookup(&variants).await;
    assert!(matches!(rejected[..], [Lookup::Unavailable(_), Lookup::Unavailable(_)]), "{rejected:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_value_is_unavailable() {
    let server = Server::start(&[]).await;
    server.set("large", &"x".repeat(11)).await;
    server.set("small", &"x".repeat(10)).await;
    let datasets = datasets(&server.address(), enrichment::Options { max_value: 10, ..options() });
    let results = datasets.lookup(&name(), &["large", "small"]).await;
    assert_eq!(results, [Lookup::Unavailable(Reason::TooLarge { bytes: 11, version: None }), found(&"x".repeat(10))]);
}

#[tokio::test]
async fn unconfigured_dataset_is_unavailable() {
    let datasets = Datasets::default();
    assert_eq!(datasets.lookup(&name(), &["a"]).await, [Lookup::Unavailable(Reason::NotConfigured)]);
}

#[test]
fn rejects_duplicate_dataset_and_missing_password() {
    let source: Source = "packages=redis://a:1".parse().unwrap();
    assert!(Datasets::new(vec![source.clone(), source], options()).unwrap_err().to_string().contains("twice"));
    for (file, expected) in [("/nowhere", "failed to read"), ("/dev/null", "is empty")] {
        let source: Source = format!("packages=redis://a:1?password_file={file}").parse().unwrap();
        let rejected = Datasets::new(vec![source], options()).unwrap_err().to_string();
        assert!(rejected.contains(file) && rejected.contains(expected), "{rejected}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_add_up() {
    let server = Server::start(&[]).await;
    server.set("a", "one").await;
    let datasets = datasets(&server.address(), options());
    datasets.lookup(&name(), &["a", "b", "c"]).await;
    drop(server);
    let lost = datasets.lookup(&name(), &["a", "b"]).await;
    assert!(lost.iter().all(|result| matches!(result, Lookup::Unavailable(_))), "{lost:?}");
    let counts = datasets.metrics().counts(&name());
    assert_eq!((counts.lookups, counts.hits, counts.misses, counts.unavailable), (5, 1, 2, 2));
    let text = metrics(&datasets);
    for line in [
        "dragnet_enrichment_lookups_total{dataset=\"packages\"} 5",
        "dragnet_enrichment_unavailable_total{dataset=\"packages\",reason=\"disconnected\"} 2",
        "dragnet_enrichment_lookup_seconds_count{dataset=\"packages\"} 2",
    ] {
        assert!(text.contains(line), "{line} is not in\n{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_keys_under_alternative_spellings() {
    let server = Server::start(&[]).await;
    server.set("a", "as asked").await;
    server.set("A", "not asked for").await;
    server.set("B", "in capitals").await;
    let datasets = datasets(&server.address(), options());
    let keys = ["a", "b", "c"];
    let variants = |key: &[u8]| vec![b"?".to_vec(), key.to_ascii_uppercase()];
    let answers = datasets.lookup_with_variants(&name(), &keys, variants).await;
    let results: Vec<_> = answers.into_iter().map(|answer| answer.lookup).collect();
    assert_eq!(results, [found("as asked"), found("in capitals"), missing()]);
    let counts = datasets.metrics().counts(&name());
    assert_eq!((counts.lookups, counts.hits, counts.misses), (3, 2, 1), "each key is counted once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sample_contains_only_keys_with_the_prefix() {
    let server = Server::start(&[]).await;
    let mut load = vec!["MSET".to_owned()];
    (0..300).for_each(|number| load.extend([format!("other:{number}"), "x".to_owned()]));
    load.extend(["p*:a", "one", "p*:b", "two", "pq:c", "three"].map(str::to_owned));
    let load: Vec<_> = load.iter().map(String::as_str).collect();
    let () = server.command(&load).await;
    let datasets = datasets(&format!("{}?prefix=p*:", server.address()), options());
    let sample = datasets.sample(&name(), None).await.unwrap();
    let ours = [(b"a".to_vec(), b"one".to_vec()), (b"b".to_vec(), b"two".to_vec())];
    assert!(!sample.is_empty() && sample.iter().all(|record| ours.contains(record)), "{sample:?}");
    drop(server);
    assert!(datasets.sample(&name(), None).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_passes_on_an_empty_dataset_without_scan_and_fails_without_a_server() {
    let server = Server::start(&[]).await;
    let () = server.command(&["ACL", "SETUSER", "default", "-scan"]).await;
    let datasets = datasets(&server.address(), options());
    assert_eq!(datasets.check(&name(), None).await, Ok(()));
    drop(server);
    assert_eq!(datasets.check(&name(), None).await.unwrap_err().label(), "disconnected");
    assert_eq!(Datasets::default().check(&name(), None).await, Err(Reason::NotConfigured));
}
