//! Tests the archive setting of corpora, its log format, and the rescans of incomplete archives.

use std::{
    future::{Ready, ready},
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use protocol::{
    client::Error,
    v1::{self, ArchiveProblem, receipts_client::ReceiptsClient, scan_client::ScanClient},
};
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::{
    Code, Request, Response, Status,
    server::{Grpc, UnaryService},
    service::Routes,
    transport::Server,
};
use tonic_prost::ProstCodec;
use types::{ARCHIVE_FORMATS_VERSION, ArchiveLimits};

use crate::{
    cluster::{Cluster, TIMEOUT, eventually, key},
    faults::script,
    rescans::TEXT,
    worker::{FakeWorker, Ledger, Script},
};

const DEEPER: ArchiveLimits = ArchiveLimits { max_depth: 9, ..ArchiveLimits::DEFAULT };

/// Puts the corpus `name`, and returns the limits that it then has.
async fn put(
    cluster: &Cluster,
    name: &str,
    archives: Option<Option<ArchiveLimits>>,
) -> Result<Option<ArchiveLimits>, Error> {
    let call = |channel| async move {
        let request = v1::PutCorpusRequest {
            key: Some(key(name)),
            url: format!("file:///corpora/{name}"),
            listing_interval_ms: 3_600_000,
            archives: archives.map(Into::into),
            ..v1::PutCorpusRequest::default()
        };
        ScanClient::new(channel).put_corpus(request).await
    };
    Ok(cluster.client().call(TIMEOUT, call).await?.into_inner().archives.unwrap().to_limits().unwrap())
}

/// Starts a worker that finds 2 segments, each with an archive that has `problem`.
fn worker(cluster: &Cluster, ledger: &Arc<Mutex<Ledger>>, passwords_id: u32, problem: ArchiveProblem) -> FakeWorker {
    let unpacker = Some(v1::Unpacker { formats_version: 1, passwords_id });
    let script = script(cluster, &format!("worker-{passwords_id}"), ledger);
    FakeWorker::start(Script { segments: 2, unpacker, archive_problem: Some(problem), ..script })
}

/// Waits until both segments have been scanned `times` times and nothing is pending.
async fn wait_for_scans(cluster: &Cluster, ledger: &Mutex<Ledger>, times: u32) -> v1::Hunt {
    eventually("each segment has the expected number of scans", async || {
        let counts: Vec<_> = ledger.lock().unwrap().accepted.values().copied().collect();
        cluster.hunts().await.pop().filter(|hunt| counts == [times; 2] && hunt.state() == v1::HuntState::CaughtUp)
    })
    .await
}

#[tokio::test]
async fn new_corpus_opens_archives_and_an_update_keeps_the_setting() {
    let cluster = Cluster::start(1).await;
    assert_eq!(put(&cluster, "files", None).await.unwrap(), Some(ArchiveLimits::DEFAULT));
    for setting in [Some(DEEPER), None] {
        assert_eq!(put(&cluster, "files", Some(setting)).await.unwrap(), setting);
        assert_eq!(put(&cluster, "files", None).await.unwrap(), setting);
        assert_eq!(cluster.corpora().await[0].archives, setting.map(Into::into));
    }
    let error = put(&cluster, "files", Some(Some(ArchiveLimits { max_depth: 65, ..DEEPER }))).await.unwrap_err();
    assert!(error.to_string().contains("max_depth must be at most 64"), "{error}");
}

#[tokio::test]
async fn new_corpus_waits_for_a_member_that_does_not_respond() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.wait_for_leader().await;
    let away = (leader + 1) % 3;
    cluster.signal(away, Signal::STOP);
    let (key, url) = (Some(key("files")), "file:///corpora/files".to_owned());
    let mut client = ScanClient::new(cluster.dialer.channel(cluster.address(leader)).unwrap());
    let status = client.put_corpus(v1::PutCorpusRequest { key, url, ..Default::default() }).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().starts_with("cannot turn archives on: member "), "{status}");

    cluster.signal(away, Signal::CONT);
    assert_eq!(put(&cluster, "files", None).await.unwrap(), Some(ArchiveLimits::DEFAULT));
}

/// The `Status` call of a member whose release reads log formats up to `log_format`.
struct OlderStatus {
    node_id: u64,
    log_format: u32,
}

impl UnaryService<v1::StatusRequest> for OlderStatus {
    type Response = v1::StatusResponse;
    type Future = Ready<Result<Response<v1::StatusResponse>, Status>>;

    fn call(&mut self, _request: Request<v1::StatusRequest>) -> Self::Future {
        let Self { node_id, log_format } = *self;
        ready(Ok(Response::new(v1::StatusResponse { node_id, log_format, ..Default::default() })))
    }
}

/// Serves [`OlderStatus`] at the address of a stopped member, until `stop` is cancelled.
pub(crate) async fn serve_older_member(address: SocketAddr, node_id: u64, log_format: u32, stop: CancellationToken) {
    let status = move |request: axum::extract::Request| async move {
        let codec = ProstCodec::<v1::StatusResponse, v1::StatusRequest>::default();
        Grpc::new(codec).unary(OlderStatus { node_id, log_format }, request).await
    };
    let other = async || Status::unavailable("the member is starting").into_http::<axum::body::Body>();
    let router = axum::Router::new().route("/dragnet.v1.Cluster/Status", axum::routing::post(status)).fallback(other);
    let server = Server::builder().add_routes(Routes::from(router));
    server.serve_with_shutdown(address, stop.cancelled_owned()).await.unwrap();
}

#[tokio::test]
async fn archives_stay_off_until_every_member_can_read_their_format() {
    let mut cluster = Cluster::start(3).await;
    let away = (cluster.wait_for_leader().await + 1) % 3;
    let (node_id, stop) = (cluster.wait_for_status(away).await.node_id, CancellationToken::new());
    cluster.kill(away);
    let mut older = JoinSet::new();
    let address = cluster.address(away).parse().unwrap();
    older.spawn(serve_older_member(address, node_id, scheduling::ARCHIVES_FORMAT - 1, stop.clone()));
    assert_eq!(put(&cluster, "files", None).await.unwrap(), None);
    assert!(!cluster.corpora().await[0].features.as_ref().unwrap().all_hashes, "the default falls back");
    cluster.put_ruleset("rules", TEXT).await;
    let ledger = Arc::default();
    let _worker = worker(&cluster, &ledger, 1, ArchiveProblem::Encrypted);
    assert!(!wait_for_scans(&cluster, &ledger, 1).await.archives.unwrap().enabled);

    // This would succeed if the scans had put an entry of the new format in the log.
    let Err(Error::Rejected(status)) = put(&cluster, "files", Some(Some(DEEPER))).await else { panic!("accepted") };
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert!(status.message().starts_with("cannot turn archives on: member "), "{status}");

    stop.cancel();
    older.join_all().await;
    cluster.restart(away);
    eventually("the member is upgraded", async || put(&cluster, "files", Some(Some(DEEPER))).await.ok()).await;
    assert_eq!(wait_for_scans(&cluster, &ledger, 2).await.archives.unwrap().incomplete, 2);
    cluster.check_replicas_agree().await;
}

/// Puts the corpus `name` as the CLI does, and returns its container size limit.
async fn put_containers(cluster: &Cluster, name: &str, max_container_bytes: Option<u64>) -> Result<u64, Error> {
    let call = |channel| async move {
        let (key, url) = (Some(key(name)), format!("file:///corpora/{name}"));
        let request =
            v1::PutCorpusRequest { key, url, max_container_bytes, default_containers: true, ..Default::default() };
        ScanClient::new(channel).put_corpus(request).await
    };
    Ok(cluster.client().call(TIMEOUT, call).await?.into_inner().archives.unwrap().limits.unwrap().max_container_bytes)
}

#[tokio::test]
async fn containers_stay_off_while_a_member_reads_only_format_13() {
    let mut cluster = Cluster::start(3).await;
    let away = (cluster.wait_for_leader().await + 1) % 3;
    let (node_id, stop) = (cluster.wait_for_status(away).await.node_id, CancellationToken::new());
    cluster.kill(away);
    let mut older = JoinSet::new();
    older.spawn(serve_older_member(cluster.address(away).parse().unwrap(), node_id, 13, stop.clone()));
    assert_eq!(put_containers(&cluster, "files", None).await.unwrap(), 0);
    let Err(Error::Rejected(status)) = put_containers(&cluster, "files", Some(1 << 30)).await else {
        panic!("accepted")
    };
    assert!(status.message().starts_with("cannot set a container size limit: member "), "{status}");
    stop.cancel();
    older.join_all().await;
}

#[tokio::test]
async fn old_worker_prevents_the_default_container_size_and_is_named_in_the_status() {
    let (cluster, ledger) = (Cluster::start(1).await, Arc::default());
    assert_eq!(put_containers(&cluster, "files", None).await.unwrap(), 32 << 30);
    cluster.put_ruleset("rules", TEXT).await;
    let _old = worker(&cluster, &ledger, 1, ArchiveProblem::Encrypted);
    eventually("the hunt waits", async || cluster.hunts().await.pop().filter(|hunt| hunt.needs_newer_workers)).await;
    assert_eq!(put_containers(&cluster, "later", None).await.unwrap(), 0);
}

#[tokio::test]
async fn raised_limit_makes_the_archives_pending_before_the_call_returns() {
    let (cluster, ledger) = (Cluster::start(1).await, Arc::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("rules", TEXT).await;
    let first = worker(&cluster, &ledger, 1, ArchiveProblem::DepthLimit);
    let before = wait_for_scans(&cluster, &ledger, 1).await;
    drop(first);
    put(&cluster, "files", Some(Some(DEEPER))).await.unwrap();
    assert_eq!(cluster.hunts().await[0].pending_files, before.stored_files);
    let _second = worker(&cluster, &ledger, 1, ArchiveProblem::DepthLimit);
    assert_eq!(wait_for_scans(&cluster, &ledger, 2).await.archives, before.archives);
}

#[tokio::test]
async fn new_passwords_cause_a_rescan_under_the_next_leader() {
    let (mut cluster, ledger) = (Cluster::start(3).await, Arc::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("rules", TEXT).await;
    let old = worker(&cluster, &ledger, 1, ArchiveProblem::Encrypted);
    let before = wait_for_scans(&cluster, &ledger, 1).await;
    let _new = worker(&cluster, &ledger, 2, ArchiveProblem::Encrypted);
    let leader = cluster.wait_for_leader().await;
    cluster.kill(leader);
    drop(old);
    let after = wait_for_scans(&cluster, &ledger, 2).await;
    assert_eq!((after.outcomes, after.archives), (before.outcomes, before.archives));
}

/// Starts a worker that finds 2 segments and opens the archive formats of this release.
fn current_worker(cluster: &Cluster, ledger: &Arc<Mutex<Ledger>>) -> FakeWorker {
    let unpacker = Some(v1::Unpacker { formats_version: ARCHIVE_FORMATS_VERSION, passwords_id: 1 });
    FakeWorker::start(Script { segments: 2, unpacker, ..script(cluster, "current", ledger) })
}

#[tokio::test]
async fn new_formats_cause_a_rescan_once_the_older_worker_has_left() {
    let (cluster, ledger) = (Cluster::start(1).await, Arc::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("rules", TEXT).await;
    let older = worker(&cluster, &ledger, 1, ArchiveProblem::Damaged);
    assert_eq!(wait_for_scans(&cluster, &ledger, 1).await.formats_rescan(), v1::FormatsRescan::Waiting);
    let _current = current_worker(&cluster, &ledger);
    drop(older);
    assert_eq!(wait_for_scans(&cluster, &ledger, 2).await.formats_rescan(), v1::FormatsRescan::Unspecified);
}

#[tokio::test]
async fn new_cluster_needs_no_rescan_even_if_a_member_is_lost_before_the_first_scan() {
    let (mut cluster, ledger) = (Cluster::start(3).await, Arc::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("rules", TEXT).await;
    let leader = cluster.wait_for_leader().await;
    cluster.kill(leader);
    let _current = current_worker(&cluster, &ledger);
    assert_eq!(wait_for_scans(&cluster, &ledger, 1).await.formats_rescan(), v1::FormatsRescan::Unspecified);
}

#[tokio::test]
async fn hunt_says_that_it_waits_for_newer_workers() {
    let (cluster, ledger) = (Cluster::start(1).await, Arc::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("rules", TEXT).await;
    let _older = FakeWorker::start(Script { unpacker: None, ..script(&cluster, "older", &ledger) });
    eventually("the hunt says why it waits", async || cluster.hunts().await.pop().filter(|it| it.needs_newer_workers))
        .await;
    assert!(ledger.lock().unwrap().leases.is_empty());
    let _newer = worker(&cluster, &ledger, 1, ArchiveProblem::Damaged);
    assert!(!wait_for_scans(&cluster, &ledger, 1).await.needs_newer_workers);
}

#[tokio::test]
async fn archive_that_matched_is_listed_only_in_a_read_of_findings() {
    let (cluster, ledger) = (Cluster::start(1).await, Arc::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("rules", TEXT).await;
    let _worker = worker(&cluster, &ledger, 1, ArchiveProblem::Damaged);
    wait_for_scans(&cluster, &ledger, 1).await;
    let archive = v1::IncompleteArchive {
        file: 1,
        problems: vec![ArchiveProblem::Damaged.into()],
        detail: "inner.zip".to_owned(),
    };
    for (with_gaps, expected) in [(true, vec![archive]), (false, vec![])] {
        let mut client = ReceiptsClient::new(protocol::client::channel(cluster.address(0)).unwrap());
        let request = v1::ReadExceptionsRequest { with_gaps, ..v1::ReadExceptionsRequest::default() };
        let mut messages = client.read_exceptions(request).await.unwrap().into_inner();
        messages.message().await.unwrap().expect("the first message has no segment");
        assert_eq!(messages.message().await.unwrap().unwrap().segment.unwrap().archives, expected);
    }
}
