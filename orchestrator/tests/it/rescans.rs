//! Tests rescans and automatic retries.

use std::sync::{Arc, Mutex};

use protocol::v1::{self, FileException, scan_client::ScanClient};

use crate::{
    cluster::{Cluster, TIMEOUT, artifact, eventually, key},
    faults::script,
    worker::{FakeWorker, Ledger, Script},
};

const SEGMENTS: usize = 3;

pub(crate) const TEXT: &str = "rule one {condition: true}";

pub(crate) struct Fixture {
    pub(crate) cluster: Cluster,
    ledger: Arc<Mutex<Ledger>>,
    _worker: FakeWorker,
}

impl Fixture {
    /// Starts a cluster with a caught-up hunt that has one exception in each segment.
    pub(crate) async fn start(size: usize, flags: &[&str], exception: FileException) -> Self {
        let cluster = Cluster::start_with(size, flags).await;
        cluster.put_corpus("files").await;
        cluster.put_ruleset("rules", TEXT).await;
        let ledger = Arc::default();
        let segments = u32::try_from(SEGMENTS).unwrap();
        let worker = FakeWorker::start(Script { segments, exception, ..script(&cluster, "worker", &ledger) });
        let fixture = Self { cluster, ledger, _worker: worker };
        fixture.wait_for_scans(1).await;
        fixture
    }

    /// Waits until each segment has been scanned `times` times and nothing is pending.
    pub(crate) async fn wait_for_scans(&self, times: u32) -> v1::Hunt {
        eventually("each segment has the expected number of scans", async || {
            let counts: Vec<_> = self.ledger.lock().unwrap().accepted.values().copied().collect();
            let hunt = self.cluster.hunts().await.pop()?;
            let is_done = counts == [times; SEGMENTS] && hunt.state() == v1::HuntState::CaughtUp;
            is_done.then_some(hunt)
        })
        .await
    }

    async fn rescan(&self, request: v1::HuntAgainRequest) -> Result<u64, protocol::client::Error> {
        rescan(&self.cluster, request).await
    }
}

async fn rescan(cluster: &Cluster, request: v1::HuntAgainRequest) -> Result<u64, protocol::client::Error> {
    let call = |channel| {
        let request = request.clone();
        async move { ScanClient::new(channel).hunt_again(request).await }
    };
    cluster.client().call(TIMEOUT, call).await.map(|response| response.into_inner().segments)
}

fn request() -> v1::HuntAgainRequest {
    v1::HuntAgainRequest { ruleset: Some(key("rules")), ..v1::HuntAgainRequest::default() }
}

#[tokio::test]
async fn rescan_replaces_results_without_double_counting() {
    let fixture = Fixture::start(3, &[], FileException::TimedOut).await;
    let before = fixture.wait_for_scans(1).await;
    assert_eq!(fixture.rescan(request()).await.unwrap(), 3);
    let after = fixture.wait_for_scans(2).await;
    assert_eq!((after.outcomes, after.findings), (before.outcomes, before.findings));

    let exceptions = v1::HuntAgainRequest { exceptions_only: true, corpus: "files".to_owned(), ..request() };
    assert_eq!(fixture.rescan(exceptions).await.unwrap(), 3);
    assert_eq!(fixture.wait_for_scans(3).await.outcomes, before.outcomes);

    let since = after.answers_since_ms;
    let answered_before = v1::HuntAgainRequest { answered_before_ms: since, ..request() };
    assert_eq!(fixture.rescan(answered_before).await.unwrap(), 0, "no result is that old");
    let from_fast_clock = v1::HuntAgainRequest { answered_before_ms: u64::MAX - 1, ..request() };
    assert_eq!(fixture.rescan(from_fast_clock).await.unwrap(), 3);
    let week = 7 * 86_400_000;
    assert!(fixture.wait_for_scans(4).await.answers_since_ms < since + week, "later rescans are not blocked");
    fixture.cluster.check_replicas_agree().await;

    for (name, corpus) in [("nothing", ""), ("rules", "nowhere")] {
        let unknown = v1::HuntAgainRequest { ruleset: Some(key(name)), corpus: corpus.to_owned(), ..request() };
        let error = fixture.rescan(unknown).await.unwrap_err();
        assert!(error.to_string().starts_with("there is no "), "{error}");
    }
}

#[tokio::test]
async fn prefilter_miss_rescans_a_caught_up_hunt() {
    let fixture = Fixture::start(1, &[], FileException::TimedOut).await;
    let pushed: types::RulesetArtifact = serde_json::from_slice(&artifact(TEXT)).unwrap();
    let unit = pushed.unit_digests()[0];
    // Simulate a report from a worker with a slow clock that was scanning another ruleset.
    let misses = format!(r#"{{"format":1,"units":{{"{unit}":{{"found_at_ms":7,"hunted_again":["default/other"]}}}}}}"#);
    let storage = store::Store::open(&fixture.cluster.storage_url()).unwrap();
    storage.put(store::keys::PREFILTER_MISSES, misses.into()).await.unwrap();
    fixture.wait_for_scans(2).await;
}

#[tokio::test]
async fn unreadable_files_are_retried_automatically() {
    let fixture = Fixture::start(1, &["--retry-exceptions-s", "1"], FileException::Unreadable).await;
    fixture.wait_for_scans(2).await;
}

#[tokio::test]
async fn files_that_were_too_large_are_scanned_when_the_limit_is_raised() {
    let fixture = Fixture::start(1, &[], FileException::TooLarge).await;
    let request = v1::PutCorpusRequest {
        key: Some(key("files")),
        url: "file:///corpora/files".to_owned(),
        max_file_bytes: 1 << 30,
        listing_interval_ms: 3_600_000,
        ..v1::PutCorpusRequest::default()
    };
    let mut client = ScanClient::new(protocol::client::channel(fixture.cluster.address(0)).unwrap());
    client.put_corpus(request.clone()).await.unwrap();
    fixture.wait_for_scans(2).await;
    client.put_corpus(request).await.unwrap();
    let hunt = fixture.cluster.hunts().await.pop().unwrap();
    assert_eq!(hunt.pending_files, 0, "the limit is unchanged");
}

#[tokio::test]
async fn rescan_of_a_retired_ruleset_is_rejected() {
    let fixture = Fixture::start(1, &[], FileException::TooLarge).await;
    let mut client = ScanClient::new(protocol::client::channel(fixture.cluster.address(0)).unwrap());
    let retired = v1::RulesetState::Retired.into();
    client.set_ruleset_state(v1::SetRulesetStateRequest { key: Some(key("rules")), state: retired }).await.unwrap();
    let before = fixture.cluster.hunts().await;
    let refused = fixture.rescan(request()).await.unwrap_err().to_string();
    assert!(refused.contains("rules is retired") && refused.contains("push it again"), "{refused}");
    assert_eq!(fixture.cluster.hunts().await, before);
}
