//! Tests dark reads between two `redis-server` processes.

use std::{fs, time::Duration};

use enrichment::{
    Datasets, Lookup, Options,
    dark::{Counts, DarkReads, Side},
};
use rustix::process::Signal;
use testkit::{TIMEOUT, asynchronous::eventually};
use tokio::task::JoinSet;

use crate::{
    fake::{Fake, values},
    server::{Server, found, free_port, metrics, missing, name, options},
};

/// A client with a candidate, and its background task.
struct Client {
    datasets: Datasets,
    dir: tempfile::TempDir,
    _background: JoinSet<!>,
}

impl Client {
    fn start(current: &str, candidate: &str, file: &str, options: Options) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dark-reads.yaml");
        fs::write(&path, file).unwrap();
        let candidate = format!("packages=redis://{candidate}").parse().unwrap();
        let datasets = crate::server::datasets(current, options).with_candidates(vec![candidate], path).unwrap();
        let (dark_reads, mut background) = (datasets.dark_reads().unwrap().clone(), JoinSet::new());
        background.spawn(async move { dark_reads.run().await });
        Self { datasets, dir, _background: background }
    }

    fn dark_reads(&self) -> &DarkReads {
        self.datasets.dark_reads().unwrap()
    }

    async fn lookup(&self, keys: &[&str]) -> Vec<Lookup> {
        self.datasets.lookup(&name(), keys).await
    }

    fn counts(&self) -> Counts {
        self.dark_reads().metrics().counts(&name())
    }

    /// Waits until `keys` sampled keys are accounted for, and returns the counts.
    async fn counts_of(&self, keys: u64) -> Counts {
        eventually("the keys are counted", async || {
            let counts = self.counts();
            let different = counts.different_value + counts.missing_in_current + counts.missing_in_candidate;
            counts.equal + different + counts.version_skew + counts.unavailable + counts.dropped >= keys
        })
        .await;
        self.counts()
    }

    /// Replaces the file, and waits until the metrics have `line`.
    async fn change_file(&self, content: &str, line: &str) {
        fs::write(self.dir.path().join("dark-reads.yaml"), content).unwrap();
        eventually(line, async || metrics(&self.datasets).lines().any(|exported| exported == line)).await;
    }
}

async fn server_with(pairs: &[&str]) -> Server {
    let server = Server::start(&[]).await;
    let () = server.command(&[&["MSET"], pairs].concat()).await;
    server
}

const COMPARE_ALL: &str = "packages: {compare: 100, live: 0}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planted_differences_are_counted_exactly_whichever_source_answers() {
    let current = server_with(&["same", "1", "changed", "1", "lost", "", "lost too", "1", "UPPER", "1"]).await;
    let candidate = server_with(&["p:same", "1", "p:changed", "1 ", "p:added", "1", "p:upper", "1"]).await;
    let keys = ["same", "changed", "lost", "lost too", "added", "nowhere", "upper"].repeat(100);
    for live in [0, 50, 100] {
        let file = format!("packages: {{compare: 100, live: {live}}}");
        let client = Client::start(&current.address(), &format!("{}?prefix=p:", candidate.address()), &file, options());
        client.datasets.lookup_with_variants(&name(), &keys, |key| vec![key.to_ascii_uppercase()]).await;
        let expected = Counts {
            equal: 300,
            different_value: 100,
            missing_in_current: 100,
            missing_in_candidate: 200,
            ..Counts::default()
        };
        assert_eq!(client.counts_of(700).await, expected, "live: {live}");
        assert_eq!(client.datasets.metrics().counts(&name()).lookups, 700, "comparisons are not lookups");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_or_dead_candidate_does_not_change_results() {
    let (current, wrong) = (server_with(&["a", "1"]).await, server_with(&["a", "2", "b", "2"]).await);
    for (candidate, expected) in [
        (wrong.address(), Counts { different_value: 5, missing_in_current: 5, ..Counts::default() }),
        (format!("127.0.0.1:{}", free_port()), Counts { unavailable: 10, ..Counts::default() }),
    ] {
        let client = Client::start(&current.address(), &candidate, COMPARE_ALL, options());
        for round in 1..=5 {
            assert_eq!(client.lookup(&["a", "b"]).await, [found("1"), missing()]);
            client.counts_of(2 * round).await;
        }
        assert_eq!(client.counts(), expected);
        let text = metrics(&client.datasets);
        assert!(!text.contains("server_left_alone{"), "comparisons have their own circuit breaker:\n{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_candidate_fills_the_queue_without_delaying_lookups() {
    let value = "v".repeat(1_000);
    let (current, candidate) = (server_with(&["a", &value]).await, server_with(&["a", &value]).await);
    candidate.signal(Signal::STOP);
    let options = Options { comparison_queue: 10_000, deadline: TIMEOUT, ..options() };
    let client = Client::start(&current.address(), &candidate.address(), COMPARE_ALL, options);
    for _ in 0..50 {
        assert_eq!(client.lookup(&["a"]).await, [found(&value)]);
    }
    // No comparison has finished or timed out, so no lookup waited for one.
    let dropped = client.counts().dropped;
    assert_eq!(client.counts(), Counts { dropped, ..Counts::default() });
    assert!((41..50).contains(&dropped), "{dropped}");

    candidate.signal(Signal::CONT);
    assert_eq!(client.counts_of(50).await, Counts { equal: 50 - dropped, dropped, ..Counts::default() });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn candidate_that_is_down_is_only_probed_until_it_recovers() {
    let (current, candidate) = (server_with(&["a", "1"]).await, server_with(&["a", "1"]).await);
    candidate.signal(Signal::STOP);
    let options = Options { deadline: Duration::from_secs(1), ..options() };
    let client = Client::start(&current.address(), &candidate.address(), COMPARE_ALL, options);
    client.lookup(&["a"]).await;
    assert_eq!(client.counts_of(1).await, Counts { unavailable: 1, ..Counts::default() });

    // The candidate is now known to be down. Only a few keys are queued to probe it, and the rest immediately count as
    // unavailable.
    client.lookup(&["a"; 100]).await;
    assert!(client.counts().unavailable >= 69, "{:?}", client.counts());
    candidate.signal(Signal::CONT);
    let before = client.counts_of(101).await;
    client.lookup(&["a"]).await;
    let before_recovery = client.counts_of(102).await;
    assert!(before_recovery.equal > before.equal, "{before_recovery:?}");
    client.lookup(&["a"; 100]).await;
    assert_eq!(client.counts_of(202).await, Counts { equal: before_recovery.equal + 100, ..before_recovery });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_keys_do_not_fall_back_to_the_current_source() {
    let current = server_with(&["a", "1"]).await;
    let dead = format!("127.0.0.1:{}", free_port());
    let client = Client::start(&current.address(), &dead, "packages: {compare: 100, live: 100}", options());
    assert!(matches!(client.lookup(&["a"]).await[..], [Lookup::Unavailable(_)]));
    assert_eq!(client.counts(), Counts { unavailable: 1, ..Counts::default() });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn version_switch_counts_as_skew() {
    let current = Fake::with_versions(["000001-0000000a"]).await;
    let candidate = Fake::with_versions(["000001-0000000a", "000001-0000000a", "000002-0000000b"]).await;
    let client = Client::start(&current.address.to_string(), &candidate.address.to_string(), COMPARE_ALL, options());
    client.lookup(&["a", "nobody"]).await;
    assert_eq!(client.counts_of(2).await, Counts { equal: 2, ..Counts::default() });
    client.lookup(&["a", "nobody"]).await;
    assert_eq!(client.counts_of(4).await, Counts { equal: 3, version_skew: 1, ..Counts::default() });
    let text = metrics(&client.datasets);
    for (kind, keys) in [("different_value", 1), ("missing_in_current", 0), ("missing_in_candidate", 0)] {
        let line = format!("dragnet_dark_read_skewed_total{{dataset=\"packages\",kind=\"{kind}\"}} {keys}\n");
        assert!(text.contains(&line), "{line} is not in\n{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_are_compared_in_small_batches_of_distinct_keys() {
    let current = Server::start(&[]).await;
    let (value, (sender, batches)) = ("v".repeat(1 << 20), std::sync::mpsc::channel());
    let candidate = Fake::start(move |args, reply| match args {
        ["MGET", keys @ ..] => {
            sender.send(keys.len()).unwrap();
            values(keys, &value, reply);
        }
        _ => reply.error("ERR unknown command"),
    })
    .await;
    let options = Options { max_value: 512 << 20, ..options() };
    let client = Client::start(&current.address(), &candidate.address.to_string(), COMPARE_ALL, options);
    client.lookup(&["a", "b", "c", "d", "e", "f", "g", "h", "a", "a", "a", "a"]).await;
    assert_eq!(client.counts_of(12).await, Counts { missing_in_current: 12, ..Counts::default() });
    assert_eq!(Vec::from_iter(batches.try_iter()), [4, 4, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answer_without_a_version_gets_that_of_the_current_source() {
    let candidate = Fake::with_versions(["000002-0000000a"]).await;
    let (skew, different) =
        (Counts { version_skew: 1, ..Counts::default() }, Counts { different_value: 1, ..Counts::default() });
    for (version, answer, expected) in [
        ("000001-0000000a", "of 000001-0000000a", different),
        ("000001-0000000b", "of 000001-0000000b", skew),
        ("000002-0000000a", "from before a switch", skew),
    ] {
        let current = Fake::with_versions([version]).await;
        let client =
            Client::start(&current.address.to_string(), &candidate.address.to_string(), COMPARE_ALL, options());
        client.dark_reads().get(&name()).unwrap().compare(Side::Current, [(&b"a"[..], &found(answer))]);
        assert_eq!(client.counts_of(1).await, expected, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_file_takes_effect_and_invalid_file_keeps_the_percentages() {
    let keys: Vec<_> = (0..40).map(|key| key.to_string()).collect();
    let keys: Vec<_> = keys.iter().map(String::as_str).collect();
    let filled = async |side: Side| {
        let pairs = keys.iter().flat_map(|key| [(*key).to_owned(), format!("{key} in {}", side.label())]);
        server_with(&Vec::from_iter(pairs.collect::<Vec<_>>().iter().map(String::as_str))).await
    };
    let (current, candidate) = (filled(Side::Current).await, filled(Side::Candidate).await);
    let client = Client::start(&current.address(), &candidate.address(), "{}", options());
    let live_keys = async || {
        let answers = client.datasets.lookup_with_variants(&name(), &keys, |_| Vec::new()).await;
        for (key, answer) in keys.iter().zip(&answers) {
            assert_eq!(answer.lookup, found(&format!("{key} in {}", answer.source.unwrap().label())));
        }
        Vec::from_iter((0..keys.len()).filter(|key| answers[*key].source == Some(Side::Candidate)))
    };
    assert!(live_keys().await.is_empty());

    client
        .change_file("packages: {live: 50}", r#"dragnet_dark_read_percent{dataset="packages",setting="live"} 50.0"#)
        .await;
    let half = live_keys().await;
    assert!((10..30).contains(&half.len()), "{half:?}");

    client.change_file("packages: {live: 500}", "dragnet_dark_read_file_invalid 1").await;
    assert_eq!(live_keys().await, half);

    client.change_file("packages: {live: 0}", "dragnet_dark_read_file_invalid 0").await;
    assert!(live_keys().await.is_empty());
    assert_eq!(client.counts(), Counts::default(), "nothing is compared at 0%");
    let text = metrics(&client.datasets);
    for line in [
        r#"dragnet_dark_read_comparisons_total{dataset="packages",result="version_skew"} 0"#,
        r#"dragnet_dark_read_dropped_total{dataset="packages"} 0"#,
        r#"dragnet_dark_read_lookup_seconds_count{dataset="packages",source="current"} 4"#,
        r#"dragnet_dark_read_lookup_seconds_count{dataset="packages",source="candidate"} 2"#,
    ] {
        assert!(text.contains(line), "{line} is not in\n{text}");
    }
}
