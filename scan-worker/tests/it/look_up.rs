//! Tests that a real worker looks up a stored file, and then inspects and reads it.

use std::{
    fs::{self, File},
    time::{Duration, UNIX_EPOCH},
};

use corpus::{Hashes, Manifest, Source};
use futures::{StreamExt as _, stream::BoxStream};
use protocol::{
    look_up::Query,
    v1::{
        self,
        on_demand_server::{OnDemand, OnDemandServer},
        read_file_order::Action,
        scan_done_report::Result as Outcome,
        scan_order::Part,
        scan_report::Report,
        scan_server::ScanServer,
        worker_server::WorkerServer,
    },
};
use store::{Store, keys};
use testkit::TIMEOUT;
use tokio::{net::TcpListener, sync::mpsc, task::JoinSet, time::timeout};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};
use types::{Digest, FileHash, SegmentOrdinal};

use crate::{
    fake_leader::FakeLeader,
    fixture::{corpus_key, start_worker},
};

const CONTENT: &[u8] = b"first string\nsecond string\n";
const MODIFIED_AT_MS: u64 = 1_500_000_000_123;

/// A worker's stream for on-demand requests.
struct Connection {
    orders: mpsc::Sender<v1::ScanOrder>,
    reports: Streaming<v1::ScanReport>,
}

impl Connection {
    async fn next(&mut self) -> Report {
        timeout(TIMEOUT, self.reports.message()).await.unwrap().unwrap().unwrap().report.unwrap()
    }

    async fn send(&mut self, order: u64, part: Part) {
        self.orders.send(v1::ScanOrder { order, part: Some(part) }).await.unwrap();
    }

    async fn run(&mut self, part: Part) -> Outcome {
        self.send(1, part).await;
        let Report::Done(done) = self.next().await else { panic!("not a result") };
        done.result.unwrap()
    }

    async fn read(&mut self, template: &v1::ReadFileOrder, action: Action) -> v1::InspectFileResponse {
        match self.run(Part::ReadFile(v1::ReadFileOrder { action: Some(action), ..template.clone() })).await {
            Outcome::Inspected(response) => response,
            other => panic!("not inspected: {other:?}"),
        }
    }
}

/// An `OnDemand` service that passes each worker's stream to the test.
struct Acceptor(mpsc::Sender<Connection>);

#[tonic::async_trait]
impl OnDemand for Acceptor {
    type ServeScansStream = BoxStream<'static, Result<v1::ScanOrder, Status>>;

    async fn scan_file(
        &self,
        _: Request<Streaming<v1::ScanFileRequest>>,
    ) -> Result<Response<v1::ScanFileResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_pool(&self, _: Request<v1::GetPoolRequest>) -> Result<Response<v1::GetPoolResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn serve_scans(
        &self,
        request: Request<Streaming<v1::ScanReport>>,
    ) -> Result<Response<Self::ServeScansStream>, Status> {
        let (orders, outgoing) = mpsc::channel(1);
        let connection = Connection { orders, reports: request.into_inner() };
        self.0.send(connection).await.map_err(|_| Status::unavailable("the test has ended"))?;
        Ok(Response::new(ReceiverStream::new(outgoing).map(Ok).boxed()))
    }
}

/// Moves `leader` to an address that also serves on-demand requests, and returns the receiver of their streams.
async fn serve_orders(leader: &mut FakeLeader, tasks: &mut JoinSet<()>) -> mpsc::Receiver<Connection> {
    let (listener, (sender, connections)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), mpsc::channel(1));
    leader.address = listener.local_addr().unwrap();
    let server = tonic::transport::Server::builder()
        .add_service(WorkerServer::new(leader.clone()))
        .add_service(ScanServer::new(leader.clone()))
        .add_service(OnDemandServer::new(Acceptor(sender)));
    let serving = Box::pin(server.serve_with_incoming(TcpListenerStream::new(listener)));
    tasks.spawn(async move { serving.await.unwrap() });
    connections
}

/// Stores the manifest and the hashes of a corpus whose only file has `CONTENT`.
async fn store_segment(storage_url: &str, corpus_url: &str) -> v1::Segment {
    let manifest = Manifest { files: Source::open(corpus_url).unwrap().list().collect(), discriminator: 0 };
    let (store, (digest, bytes)) = (Store::open(storage_url).unwrap(), manifest.encode());
    store.put(&keys::manifest(&digest), bytes).await.unwrap();
    store.put(&keys::hashes(&digest), Hashes::new(vec![Some(Digest::of(CONTENT))]).encode()).await.unwrap();
    v1::Segment::new(SegmentOrdinal(0), &manifest.descriptor())
}

fn strings(response: &v1::InspectFileResponse) -> Vec<(u64, &str)> {
    response.strings.iter().flat_map(|strings| &strings.items).map(|item| (item.offset, item.text.as_str())).collect()
}

#[tokio::test]
async fn place_from_a_look_up_can_be_inspected_and_read() {
    let dir = tempfile::tempdir().unwrap();
    let [storage_url, url] = ["storage", "files"].map(|name| format!("file://{}/{name}", dir.path().display()));
    let path = dir.path().join("files/notes");
    fs::create_dir(dir.path().join("files")).unwrap();
    fs::write(&path, CONTENT).unwrap();
    File::open(&path).unwrap().set_modified(UNIX_EPOCH + Duration::from_millis(MODIFIED_AT_MS)).unwrap();
    let segment = store_segment(&storage_url, &url).await;
    let key = Some((&corpus_key()).into());
    let corpus = Some(v1::CorpusRef { id: 1, key, url, max_file_bytes: 1 << 20, ..Default::default() });

    let (mut leader, mut tasks) = (FakeLeader::start(storage_url.clone()).await, JoinSet::new());
    leader.state().segments.push(segment.clone());
    let mut connections = serve_orders(&mut leader, &mut tasks).await;
    let _process = start_worker(&leader, dir.path(), &["--scanners", "1"], None);
    let mut worker = timeout(TIMEOUT, connections.recv()).await.unwrap().unwrap();
    let Report::Ready(ready) = worker.next().await else { panic!("not ready") };
    for kind in [v1::OrderKind::LookUpFiles, v1::OrderKind::ReadContent, v1::OrderKind::Lanes] {
        assert!(ready.kinds.contains(&kind.into()), "{kind:?}");
    }

    let order = v1::LookUpFilesOrder {
        storage_url: storage_url.clone(),
        corpus: corpus.clone(),
        query: Some((&Query::Hashes(vec![FileHash::Sha256(Digest::of(CONTENT))])).into()),
        segments: vec![v1::SearchSegment { segment: Some(segment), ..Default::default() }],
        ..Default::default()
    };
    let Outcome::LookedUp(report) = worker.run(Part::LookUpFiles(order)).await else { panic!("not looked up") };
    let place = report.page.unwrap().places.remove(0);
    let file = v1::StoredFile { corpus: place.corpus, path: place.path, sha256: place.file_sha256, segment: Some(0) };
    let order = v1::ReadFileOrder { storage_url, corpus, file: Some(file), ..Default::default() };

    // These downloads wait for a credit while the other orders run.
    let download = Part::ReadFile(v1::ReadFileOrder { action: Some(Action::DownloadCredits(0)), ..order.clone() });
    worker.send(2, download.clone()).await;
    worker.send(3, download).await;
    worker.send(2, Part::Dropped(v1::ScanDropped {})).await;

    let inspection = v1::Inspection { format: true, strings: true, ..Default::default() };
    let inspected = worker.read(&order, Action::Inspect(inspection)).await;
    assert_eq!(strings(&inspected), [(0, "first string"), (13, "second string")]);
    assert_eq!(inspected.modified_at_ms, Some(MODIFIED_AT_MS.cast_signed()));
    assert_eq!(inspected.format.unwrap().mime_type, "text/plain");

    let range = v1::ContentRange { offset: 13, length: 6, ..Default::default() };
    let bytes = worker.read(&order, Action::Read(range.clone())).await;
    assert_eq!((bytes.size, bytes.windows, bytes.strings), (27, vec![b"second".to_vec()], None));
    let page = worker.read(&order, Action::Read(v1::ContentRange { strings: true, ..range })).await;
    assert_eq!((strings(&page), page.windows.len()), (vec![(13, "second string")], 0));

    worker.send(3, Part::Credit(v1::ChunkCredit {})).await;
    let Report::Chunk(report) = worker.next().await else { panic!("not a chunk") };
    assert_eq!((report.order, report.chunk.unwrap().data), (3, CONTENT.to_vec()));
}
