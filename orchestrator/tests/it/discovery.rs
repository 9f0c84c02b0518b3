//! Tests event settings, hints, watches and range listings, with a worker that each test drives step by step.

use futures::TryStreamExt as _;
use protocol::{
    Channel,
    client::channel,
    v1::{
        self, EventSourceKind, discovery_client::DiscoveryClient, grant::Job, leader_message::Message as FromLeader,
        scan_client::ScanClient, search_client::SearchClient, settle_listing::Result as Listed,
        worker_client::WorkerClient, worker_message::Message,
    },
};
use store::{Store, keys};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::{
    access::TestCa,
    cluster::{Cluster, TIMEOUT, eventually, key},
};

const QUEUE: &str = "https://sqs.test/1/samples";

pub(crate) struct Worker {
    to_leader: mpsc::Sender<v1::WorkerMessage>,
    messages: tonic::Streaming<v1::LeaderMessage>,
    /// Messages that arrived while the test waited for another one.
    unread: Vec<FromLeader>,
}

impl Worker {
    async fn connect(cluster: &Cluster, name: &str) -> Self {
        Self::connect_with(
            cluster,
            name,
            Some(v1::Capabilities {
                incremental: true,
                watches: true,
                index_format: 1,
                yara_x: true,
                ..Default::default()
            }),
        )
        .await
    }

    async fn connect_with(cluster: &Cluster, name: &str, capabilities: Option<v1::Capabilities>) -> Self {
        let hello = v1::Hello {
            worker: name.to_owned(),
            unpacker: Some(v1::Unpacker { formats_version: 1, passwords_id: 0 }),
            capabilities,
            ..v1::Hello::default()
        };
        Self::open(cluster, hello).await
    }

    pub(crate) async fn open(cluster: &Cluster, hello: v1::Hello) -> Self {
        let (to_leader, outgoing) = mpsc::channel(16);
        to_leader.send(v1::WorkerMessage { message: Some(Message::Hello(hello)) }).await.unwrap();
        let mut client = WorkerClient::new(channel(cluster.address(0)).unwrap());
        let messages = client.work(ReceiverStream::new(outgoing)).await.unwrap().into_inner();
        Self { to_leader, messages, unread: Vec::new() }
    }

    pub(crate) async fn send(&self, message: Message) {
        self.to_leader.send(v1::WorkerMessage { message: Some(message) }).await.unwrap();
    }

    async fn receive(&mut self, is_wanted: &dyn Fn(&FromLeader) -> bool) -> FromLeader {
        loop {
            if let Some(position) = self.unread.iter().position(is_wanted) {
                return self.unread.remove(position);
            }
            let message = timeout(TIMEOUT, self.messages.message()).await.unwrap().unwrap().unwrap();
            self.unread.extend(message.message);
        }
    }

    /// Returns the refusal of a request, which is empty if it was accepted.
    pub(crate) async fn answer(&mut self, request: u64) -> String {
        let answer = self.receive(&|it| matches!(it, FromLeader::Answer(answer) if answer.request == request)).await;
        let FromLeader::Answer(answer) = answer else { unreachable!() };
        answer.refusal
    }

    pub(crate) async fn session(&mut self) -> Option<v1::SessionId> {
        let FromLeader::Welcome(welcome) = self.receive(&|it| matches!(it, FromLeader::Welcome(_))).await else {
            unreachable!()
        };
        welcome.session
    }

    pub(crate) async fn next_job(&mut self) -> (Option<v1::LeaseId>, Job) {
        self.send(Message::Ask(v1::Ask { jobs: 1 })).await;
        let grant = self.next_grant().await;
        (grant.lease, grant.job.unwrap())
    }

    async fn next_grant(&mut self) -> v1::Grant {
        let FromLeader::Grant(grant) = self.receive(&|it| matches!(it, FromLeader::Grant(_))).await else {
            unreachable!()
        };
        grant
    }

    async fn next_watches(&mut self) -> Vec<v1::Watch> {
        let FromLeader::Watches(it) = self.receive(&|it| matches!(it, FromLeader::Watches(_))).await else {
            unreachable!()
        };
        it.watches
    }

    pub(crate) async fn settle(&mut self, lease: Option<v1::LeaseId>, result: Listed) {
        let settle = v1::SettleListing { request: 1, lease, result: Some(result), ..Default::default() };
        self.send(Message::SettleListing(settle)).await;
        assert_eq!(self.answer(1).await, "");
    }
}

fn with_events(url: &str, kind: EventSourceKind, queue_url: &str) -> v1::PutCorpusRequest {
    let events = Some(v1::EventSource { kind: kind.into(), queue_url: queue_url.to_owned() });
    v1::PutCorpusRequest { key: Some(key("files")), url: url.to_owned(), events, ..Default::default() }
}

async fn put(channel: &Channel, request: v1::PutCorpusRequest) -> Result<v1::PutCorpusResponse, Status> {
    Ok(ScanClient::new(channel.clone()).put_corpus(request).await?.into_inner())
}

async fn notify(channel: &Channel, keys: &[&str]) -> Result<(u32, u32), Status> {
    let changes = v1::Changes { keys: keys.iter().copied().map(Vec::from).collect(), ..Default::default() };
    let request = v1::NotifyChangesRequest { corpus: Some(key("files")), changes: Some(changes), ..Default::default() };
    let response = DiscoveryClient::new(channel.clone()).notify_changes(request).await?.into_inner();
    Ok((response.accepted, response.ignored))
}

async fn wait_for_status(cluster: &Cluster, is_met: &dyn Fn(&v1::DiscoveryStatus) -> bool) {
    let status = async || cluster.corpora().await.pop().unwrap().discovery.filter(is_met);
    eventually("the corpus has the expected status", status).await;
}

/// Starts a cluster whose sessions need no heartbeats.
pub(crate) async fn start() -> (Cluster, Channel) {
    let cluster = Cluster::start_with(1, &["--session-ttl", "10m"]).await;
    cluster.corpora().await;
    let channel = channel(cluster.address(0)).unwrap();
    (cluster, channel)
}

#[tokio::test]
async fn new_file_is_looked_up_and_scanned_in_a_live_slot_of_a_busy_worker() {
    let (cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let mut worker = Worker::connect(&cluster, "one").await;
    let append = |lease, byte, files| {
        let segments = vec![v1::Segment { ordinal: 0, manifest: vec![byte; 32], files, bytes: 4_096 }];
        Message::AppendSegments(v1::AppendSegments { request: 2, lease, segments, ..Default::default() })
    };
    let (lease, Job::List(_)) = worker.next_job().await else { panic!() };
    worker.send(append(lease, 1, 4_096)).await;
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    assert!(matches!(worker.next_job().await.1, Job::Scan(_)));

    worker.send(Message::AskLive(v1::AskLive { jobs: 2, withdraw: false })).await;
    let work = async {
        let look_up = worker.next_grant().await;
        assert!(look_up.in_live_slot && matches!(look_up.job, Some(Job::LookUp(_))), "{look_up:?}");
        worker.send(append(look_up.lease, 2, 1)).await;
        worker.settle(look_up.lease, Listed::LookedUp(v1::LookedUp::default())).await;
        worker.next_grant().await
    };
    let (answer, scan) = tokio::join!(notify(&channel, &["new"]), Box::pin(work));
    assert_eq!((answer.unwrap(), scan.in_live_slot, scan.is_live_scan), ((1, 0), true, true));
}

#[tokio::test]
async fn webhook_is_answered_after_its_look_up_which_avoids_running_ranges() {
    let (cluster, channel) = start().await;
    assert_eq!(notify(&channel, &[]).await.unwrap_err().code(), Code::NotFound);
    put(&channel, with_events("file:///in", EventSourceKind::Unspecified, "")).await.unwrap();
    assert!(notify(&channel, &[]).await.unwrap_err().message().contains("--events webhook"));
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    assert_eq!(notify(&channel, &["../outside"]).await.unwrap(), (0, 1));
    assert_eq!(notify(&channel, &["a"; 10_001]).await.unwrap_err().code(), Code::InvalidArgument);

    let mut worker = Worker::connect(&cluster, "one").await;
    let (lease, Job::List(v1::ListJob { may_split: true, .. })) = worker.next_job().await else { panic!() };
    worker.settle(lease, Listed::Split(v1::Split { boundaries: vec![b"m".to_vec()] })).await;
    let (range_lease, Job::ListRange(job)) = worker.next_job().await else { panic!() };
    assert_eq!(job.ranges[0].end, Some(b"m".to_vec()));

    let work = async {
        wait_for_status(&cluster, &|status| status.queued_keys == 2).await;
        let (lease, Job::LookUp(look_up)) = worker.next_job().await else { panic!() };
        assert_eq!((look_up.keys, &look_up.ranges[0].start[..]), (vec![b"z".to_vec()], &b"m"[..]));
        let segment = v1::Segment { ordinal: 0, manifest: vec![1; 32], files: 1, bytes: 1 };
        let append = v1::AppendSegments { request: 2, lease, segments: vec![segment], ..Default::default() };
        worker.send(Message::AppendSegments(append)).await;
        let ranges = vec![v1::KeyRange { pending: false, ..job.ranges[0].clone() }];
        worker.settle(range_lease, Listed::Ranges(v1::RangesListed { ranges })).await;
        worker.settle(lease, Listed::LookedUp(v1::LookedUp::default())).await;

        // The other range may be granted first.
        let (lease, look_up) = loop {
            if let (lease, Job::LookUp(look_up)) = worker.next_job().await {
                break (lease, look_up);
            }
        };
        assert_eq!(look_up.keys, [b"a"]);
        lease
    };
    let mut call = Box::pin(notify(&channel, &["z", "a", "z"]));
    let lease = tokio::select! {
        biased;
        answer = &mut call => panic!("answered before the look-up: {answer:?}"),
        lease = Box::pin(work) => lease,
    };
    worker.settle(lease, Listed::LookedUp(v1::LookedUp::default())).await;
    assert_eq!(call.await.unwrap(), (2, 0));
    wait_for_status(&cluster, &|it| {
        (it.ranges, it.pending_ranges, it.files_from_events, it.queued_keys) == (2, 1, 1, 0)
    })
    .await;
    let (_, metrics) = cluster.get(0, "/metrics").await.unwrap();
    assert!(metrics.contains(r#"_files_from_events{tenant="default",corpus="files"} 1"#), "{metrics}");
    testkit::metrics::assert_documented("orchestrator", &metrics);
}

#[tokio::test]
async fn unverified_files_are_looked_up_after_the_scan_of_their_segment() {
    let (cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    cluster.put_ruleset("rules", "rule a { condition: true }").await;
    let mut worker = Worker::connect(&cluster, "one").await;
    let (lease, Job::List(_)) = worker.next_job().await else { panic!() };
    let segments = vec![v1::Segment { ordinal: 0, manifest: vec![1; 32], files: 1, bytes: 1 }];
    worker
        .send(Message::AppendSegments(v1::AppendSegments { request: 2, lease, segments, ..Default::default() }))
        .await;
    let (scan, Job::Scan(job)) = worker.next_job().await else { panic!() };
    let request =
        v1::ListSegmentsRequest { corpus_id: job.corpus.unwrap().id, scanned_of: vec![0], ..Default::default() };
    let pages = ScanClient::new(channel).list_segments(request).await.unwrap().into_inner();
    let pages: Vec<_> = pages.try_collect().await.unwrap();
    assert_eq!(pages.last().unwrap().being_read, [0]);

    let files = |key: &[u8], has_event| v1::UnverifiedFiles { segment: 0, keys: vec![key.to_vec()], has_event };
    let unverified = vec![files(b"a", false), files(b"b", true)];
    let changes = Some(v1::FileChanges { unverified, ..Default::default() });
    worker.send(Message::AppendSegments(v1::AppendSegments { request: 3, lease, changes, ..Default::default() })).await;
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    worker.send(Message::Settle(v1::Settle { request: 4, lease: scan, ..Default::default() })).await;
    loop {
        match worker.next_job().await {
            (_, Job::LookUp(look_up)) => {
                assert_eq!(look_up.keys, [b"a", b"b"]);
                return assert_eq!(look_up.event_keys, [1]);
            }
            (lease, Job::List(_)) => worker.settle(lease, Listed::Done(v1::Skipped::default())).await,
            _ => {} // the scan is granted again
        }
    }
}

#[tokio::test]
async fn look_up_after_a_backoff_counts_as_an_event() {
    let (cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    let mut worker = Worker::connect(&cluster, "one").await;
    let (lease, Job::List(_)) = worker.next_job().await else { panic!() };
    let postponed = vec![v1::FileVersion { key: b"a".to_vec(), version: "1".to_owned() }];
    let changes = Some(v1::FileChanges { stored: vec![b"a".to_vec(); 4], postponed, ..Default::default() });
    worker.send(Message::AppendSegments(v1::AppendSegments { request: 2, lease, changes, ..Default::default() })).await;
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    loop {
        match worker.next_job().await {
            (_, Job::LookUp(look_up)) => return assert_eq!(look_up.event_keys, [0]),
            (lease, _) => worker.settle(lease, Listed::Done(v1::Skipped::default())).await,
        }
    }
}

#[tokio::test]
async fn segments_that_an_older_worker_shares_between_corpora_get_their_own_manifests() {
    let (cluster, channel) = start().await;
    let (segment, manifest) = crate::cell::segment();
    let (shared, bytes) = manifest.encode();
    Store::open(&cluster.storage_url()).unwrap().put(&keys::manifest(&shared), bytes).await.unwrap();
    let (mut worker, mut corpora) = (Worker::connect_with(&cluster, "old", None).await, Vec::new());
    for name in ["red", "blue"] {
        let request = v1::PutCorpusRequest {
            key: Some(key(name)),
            url: format!("s3://{name}"),
            listing_interval_ms: 3_600_000,
            ..Default::default()
        };
        corpora.push(put(&channel, request).await.unwrap().id);
        let (lease, Job::List(_)) = worker.next_job().await else { panic!() };
        let append = v1::AppendSegments { request: 2, lease, segments: vec![segment.clone()], ..Default::default() };
        worker.send(Message::AppendSegments(append)).await;
        worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    }
    let mut digests = Vec::new();
    for corpus_id in corpora {
        let replaced = async || {
            let request = v1::ListSegmentsRequest { corpus_id, ..Default::default() };
            let mut pages = ScanClient::new(channel.clone()).list_segments(request).await.unwrap().into_inner();
            pages.message().await.unwrap().unwrap().segments[0].manifest().ok().filter(|digest| *digest != shared)
        };
        digests.push(eventually("the manifest is replaced", replaced).await);
    }
    assert_ne!(digests[0], digests[1]);
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn watch_reports_hints_and_health_and_survives_its_worker() {
    let (cluster, channel) = start().await;
    let corpus_id = put(&channel, with_events("file:///in", EventSourceKind::Inotify, "")).await.unwrap().id;
    wait_for_status(&cluster, &|status| status.events_error.starts_with("no worker is watching")).await;
    let mut first = Worker::connect(&cluster, "first").await;
    assert_eq!(first.next_watches().await[0].corpus.as_ref().unwrap().url, "file:///in");
    first.send(Message::WatchStatus(v1::WatchStatus { corpus_id, error: "too many watches".to_owned() })).await;
    wait_for_status(&cluster, &|it| it.watched_by == "first" && it.events_error == "too many watches").await;
    first.send(Message::WatchStatus(v1::WatchStatus { corpus_id, error: String::new() })).await;
    let (lease, Job::List(_)) = first.next_job().await else { panic!() };
    first.settle(lease, Listed::Done(v1::Skipped::default())).await;

    let changes = Some(v1::Changes { relist: true, ..Default::default() });
    let relist = Message::Hints(v1::Hints { request: 7, corpus_id, changes });
    let mut second = Worker::connect(&cluster, "second").await;
    second.send(relist.clone()).await;
    assert_ne!(second.answer(7).await, "", "the worker does not have the watch");
    drop(first);
    assert_eq!(second.next_watches().await.len(), 1);
    second.send(relist).await;
    assert_eq!(second.answer(7).await, "");
    assert!(matches!(second.next_job().await.1, Job::List(_)), "the next listing was an hour away");

    put(&channel, with_events("file:///in", EventSourceKind::Unspecified, "")).await.unwrap();
    assert_eq!(second.next_watches().await, []);
}

#[tokio::test]
async fn only_an_admin_chooses_a_queue_and_updates_keep_the_settings() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    cluster.corpora().await;
    let [admin, curator] = ["admin/ada", "curator/cy"].map(|it| ca.dialer(it).channel(cluster.address(0)).unwrap());
    let sqs = with_events("s3://samples", EventSourceKind::Sqs, QUEUE);
    assert_eq!(put(&curator, sqs.clone()).await.unwrap_err().code(), Code::PermissionDenied);
    for invalid in [
        with_events("s3://samples", EventSourceKind::Inotify, ""),
        with_events("s3://samples", EventSourceKind::Sqs, "https://ada:secret@sqs.test/1/samples"),
        v1::PutCorpusRequest { index_percent: Some(9), ..sqs.clone() },
    ] {
        assert_eq!(put(&admin, invalid).await.unwrap_err().code(), Code::InvalidArgument);
    }

    let all = v1::PutCorpusRequest {
        index_percent: Some(4),
        no_compaction: Some(true),
        all_hashes: Some(true),
        read_budget: Some("2.0%".to_owned()),
        host_pattern: Some("{host}".to_owned()),
        gating_rulesets: Some(["b", "a", "b"].into_iter().collect()),
        ..sqs.clone()
    };
    let expected = v1::CorpusFeatures {
        adaptive_listing: true,
        events: sqs.events.clone(),
        index_percent: 4,
        no_compaction: true,
        all_hashes: true,
        read_budget: "2%".to_owned(),
        host_pattern: "{host}/".to_owned(),
        gating_rulesets: vec!["a".to_owned(), "b".to_owned()],
        dataset_roles: None,
    };
    assert_eq!(put(&admin, all).await.unwrap().features.as_ref(), Some(&expected));
    let from_old_client = v1::PutCorpusRequest { events: None, listing_interval_ms: 5_000, ..sqs.clone() };
    put(&curator, from_old_client).await.unwrap();
    put(&curator, sqs.clone()).await.unwrap();
    assert_eq!(cluster.corpora().await[0].features, Some(expected));

    let shared = put(&admin, v1::PutCorpusRequest { key: Some(key("other")), ..sqs }).await.unwrap_err();
    assert!(shared.message().starts_with("another corpus uses this queue"), "{shared}");
}

#[tokio::test]
async fn corpus_reports_that_its_workers_are_too_old_to_list_it() {
    let (cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    let error = async || cluster.corpora().await.pop().unwrap().listing_error;
    let mut old = Worker::connect_with(&cluster, "old", None).await;
    let (lease, _) = old.next_job().await;
    assert_eq!(error().await, "");

    // The result is the same as if a newer worker had split the corpus and was then rolled back.
    old.settle(lease, Listed::Split(v1::Split::default())).await;
    assert!(error().await.contains("the workers are too old"));

    Worker::connect(&cluster, "new").await.next_job().await;
    assert_eq!(error().await, "");
}

#[tokio::test]
async fn queued_webhook_succeeds_and_its_failed_look_up_causes_a_listing() {
    let (cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    let mut worker = Worker::connect(&cluster, "one").await;
    let (listing, Job::List(_)) = worker.next_job().await else { panic!() };

    let changes = Some(v1::Changes { keys: vec![b"a".to_vec()], ..Default::default() });
    let request =
        v1::NotifyChangesRequest { corpus: Some(key("files")), changes, may_queue: true, ..Default::default() };
    assert!(DiscoveryClient::new(channel.clone()).notify_changes(request).await.unwrap().into_inner().queued);
    eventually("the queued event is demand", async || cluster.status(0).await.filter(|it| it.worker_demand == 1)).await;
    worker.settle(listing, Listed::Done(v1::Skipped::default())).await;
    for _ in 0..3 {
        let (lease, Job::LookUp(_)) = worker.next_job().await else { panic!() };
        worker.settle(lease, Listed::Failed("access denied".to_owned())).await;
    }
    assert!(matches!(worker.next_job().await.1, Job::List(_)), "the next listing was an hour away");
}

#[tokio::test]
async fn webhook_that_does_not_wait_loses_no_key() {
    let (mut cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    let mut worker = Worker::connect(&cluster, "one").await;
    let (lease, Job::List(_)) = worker.next_job().await else { panic!() };
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    let queue = async |keys: Vec<Vec<u8>>| {
        let (corpus, changes) = (Some(key("files")), Some(v1::Changes { keys, ..Default::default() }));
        let request = v1::NotifyChangesRequest { corpus, changes, no_wait: true, ..Default::default() };
        let response = DiscoveryClient::new(channel.clone()).notify_changes(request).await;
        response.map(|response| response.into_inner().queued).map_err(|status| status.code())
    };
    for name in [b"a", b"b"] {
        assert_eq!(queue(vec![name.to_vec()]).await, Ok(true));
    }
    for _ in 0..3 {
        let (lease, Job::LookUp(look_up)) = worker.next_job().await else { panic!() };
        assert_eq!(look_up.keys, [b"a", b"b"]);
        worker.settle(lease, Listed::Failed("access denied".to_owned())).await;
    }
    let (lease, Job::List(_)) = worker.next_job().await else { panic!("the failure caused no listing") };
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;

    // 20 requests of 810 kB fill the queue.
    let large: Vec<_> = (1_000..1_200_u32).map(|number| number.to_string().repeat(1_000).into_bytes()).collect();
    for _ in 0..20 {
        assert_eq!(queue(large.clone()).await, Ok(true));
    }
    assert_eq!(queue(large).await, Err(Code::ResourceExhausted));

    cluster.kill(0);
    cluster.restart(0);
    eventually("there is a new leader", async || notify(&channel, &[]).await.ok()).await;
    assert!(matches!(Worker::connect(&cluster, "two").await.next_job().await.1, Job::List(_)));
}

#[tokio::test]
async fn verdict_request_is_looked_up_but_is_no_event_and_causes_no_listing() {
    let (cluster, channel) = start().await;
    let gating_rulesets = Some(["gate"].into_iter().collect());
    let gated = v1::PutCorpusRequest { gating_rulesets, ..with_events("file:///in", EventSourceKind::Webhook, "") };
    let corpus_id = put(&channel, gated).await.unwrap().id;
    let capabilities = v1::Capabilities { incremental: true, object_versions: true, ..Default::default() };
    let mut worker = Worker::connect_with(&cluster, "one", Some(capabilities)).await;
    let (lease, Job::List(_)) = worker.next_job().await else { panic!() };
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    let verdict = async |name: &str| {
        let request = v1::GetVerdictRequest { corpus: Some(key("files")), key: name.into(), ..Default::default() };
        SearchClient::new(channel.clone()).get_verdict(request).await.unwrap().into_inner().verdict
    };
    for (name, expected) in [("a", "pending"), ("/in/a", "pending"), ("b", "pending"), ("../c", "incomplete")] {
        assert_eq!(verdict(name).await, expected, "{name}");
    }
    wait_for_status(&cluster, &|status| (status.queued_keys, status.last_event_at_ms) == (2, 0)).await;
    let (lease, Job::LookUp(look_up)) = worker.next_job().await else { panic!() };
    assert_eq!(look_up.keys, [b"a", b"b"]);
    let changes = Some(v1::Changes { relist: true, ..Default::default() });
    worker.send(Message::Hints(v1::Hints { request: 7, corpus_id, changes })).await;
    assert_eq!(worker.answer(7).await, "");
    worker.settle(lease, Listed::Failed("access denied".to_owned())).await;

    assert_eq!(verdict("c").await, "pending");
    wait_for_status(&cluster, &|status| status.queued_keys == 1).await;
    let (_, Job::LookUp(look_up)) = worker.next_job().await else { panic!("the request caused a listing") };
    assert_eq!(look_up.keys, [b"c"]);
}

#[tokio::test]
async fn expired_token_of_a_sender_is_reported_until_a_newer_one_is_used() {
    let (cluster, channel) = start().await;
    put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap();
    for (token_expires_at_ms, is_expiring) in [(1_000, true), (u64::MAX, false)] {
        let (corpus, changes) =
            (Some(key("files")), Some(v1::Changes { keys: vec![b"a".to_vec()], ..Default::default() }));
        let request =
            v1::NotifyChangesRequest { corpus, changes, may_queue: true, token_expires_at_ms, ..Default::default() };
        DiscoveryClient::new(channel.clone()).notify_changes(request).await.unwrap();
        let warning = "the sender's API token expired at 1970-01-01T00:00:01Z;";
        wait_for_status(&cluster, &|status| status.events_warning.starts_with(warning) == is_expiring).await;
        let sample = format!(r#"events_token_expiring{{tenant="default",corpus="files"}} {}"#, u8::from(is_expiring));
        assert!(cluster.wait_for_page(0, "/metrics").await.1.contains(&sample), "{sample}");
    }
}

#[tokio::test]
async fn range_job_may_request_another_listing() {
    let (cluster, channel) = start().await;
    let corpus_id = put(&channel, with_events("file:///in", EventSourceKind::Webhook, "")).await.unwrap().id;
    let mut worker = Worker::connect(&cluster, "one").await;
    let (lease, _) = worker.next_job().await;
    worker.settle(lease, Listed::Split(v1::Split::default())).await;
    let (lease, Job::ListRange(job)) = worker.next_job().await else { panic!() };

    let changes = Some(v1::Changes { relist: true, ..Default::default() });
    worker.send(Message::Hints(v1::Hints { request: 7, corpus_id, changes })).await;
    assert_eq!(worker.answer(7).await, "");
    let ranges = vec![v1::KeyRange { pending: false, ..job.ranges[0].clone() }];
    worker.settle(lease, Listed::Ranges(v1::RangesListed { ranges })).await;
    assert!(matches!(worker.next_job().await.1, Job::ListRange(_)), "the next listing was an hour away");
}
