//! Tests how the leader relays reads of stored files, with a scripted worker.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::v1::{
    self, files_client::FilesClient, on_demand_client::OnDemandClient, read_file_order::Action,
    scan_client::ScanClient, scan_done_report::Result as Outcome, scan_order::Part, scan_report::Report,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::{cluster::Cluster, forwarding::on_behalf_of};

/// A worker that serves on-demand requests as the test directs.
pub(crate) struct Worker {
    reports: mpsc::Sender<Report>,
    orders: Streaming<v1::ScanOrder>,
    order: u64,
}

impl Worker {
    pub(crate) async fn connect(cluster: &Cluster, kinds: Vec<i32>) -> Self {
        let (reports, outgoing) = mpsc::channel(1);
        let ready =
            Report::Ready(v1::ScanReady { worker: "w".to_owned(), opens_archives: true, kinds, archive_formats: 0 });
        let outgoing = stream::iter([ready]).chain(ReceiverStream::new(outgoing));
        let mut client = OnDemandClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
        let orders = client.serve_scans(outgoing.map(|report| v1::ScanReport { report: Some(report) })).await;
        Self { reports, orders: orders.unwrap().into_inner(), order: 0 }
    }

    pub(crate) async fn next(&mut self) -> Part {
        let v1::ScanOrder { order, part } = self.orders.message().await.unwrap().unwrap();
        self.order = order;
        part.unwrap()
    }

    /// Reports the result of the current order.
    pub(crate) async fn finish(&self, result: Outcome) {
        self.reports.send(Report::Done(v1::ScanDoneReport { order: self.order, result: Some(result) })).await.unwrap();
    }

    /// Accepts a download, sends its first chunk, and receives the credit for it.
    async fn start_download(&mut self) {
        let part = self.next().await;
        assert!(matches!(&part, Part::ReadFile(order) if order.action == Some(Action::DownloadCredits(4))), "{part:?}");
        let chunk = Some(v1::FileChunk { size: 2, data: vec![1] });
        self.reports.send(Report::Chunk(v1::ChunkReport { order: self.order, chunk })).await.unwrap();
        assert!(matches!(self.next().await, Part::Credit(_)));
    }
}

/// Returns the audit records of one call.
pub(crate) async fn audit_records(cluster: &Cluster, call: &str) -> Vec<v1::AuditRecord> {
    let mut client = ScanClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    let records = client.list_audit(v1::ListAuditRequest::default()).await.unwrap().into_inner();
    let records: Vec<v1::AuditRecord> = records.try_collect().await.unwrap();
    records.into_iter().filter(|record| record.call == call).collect()
}

async fn read(cluster: &Cluster, range: v1::ContentRange) -> Result<v1::InspectFileResponse, Status> {
    let file = v1::StoredFile { corpus: "files".to_owned(), path: b"/a".to_vec(), sha256: vec![7; 32], segment: None };
    let request = v1::ReadContentRequest { tenant: String::new(), file: Some(file), range: Some(range) };
    let mut client = FilesClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    Ok(client.read(request).await?.into_inner())
}

async fn download(cluster: &Cluster) -> Result<Streaming<v1::FileChunk>, Status> {
    let file = v1::StoredFile { corpus: "files".to_owned(), sha256: vec![0; 32], ..Default::default() };
    let mut client = FilesClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    Ok(client.download(v1::DownloadFileRequest { file: Some(file), ..Default::default() }).await?.into_inner())
}

#[tokio::test]
async fn download_needs_a_newer_worker_and_ends_when_either_side_does() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let _older = Worker::connect(&cluster, Vec::new()).await;
    let refused = download(&cluster).await.unwrap_err();
    assert!(refused.message().contains("upgrade the workers"), "{refused}");

    let mut worker = Worker::connect(&cluster, vec![v1::OrderKind::ReadFile.into()]).await;
    let (abandoned, ()) = tokio::join!(download(&cluster), worker.start_download());
    drop(abandoned.unwrap());
    assert!(matches!(worker.next().await, Part::Dropped(_)));

    let (chunks, ()) = tokio::join!(download(&cluster), worker.start_download());
    let mut chunks = chunks.unwrap();
    assert_eq!(chunks.message().await.unwrap().unwrap().data, [1]);
    worker.finish(Outcome::Missing("the file changed".to_owned())).await;
    assert_eq!(chunks.message().await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn reads_of_one_file_are_limited_and_share_an_audit_record() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let _older = Worker::connect(&cluster, vec![v1::OrderKind::ReadFile.into()]).await;
    let mut worker = Worker::connect(&cluster, vec![v1::OrderKind::ReadContent.into()]).await;
    let too_long = v1::ContentRange { length: protocol::files::MAX_READ_BYTES + 1, ..Default::default() };
    assert_eq!(read(&cluster, too_long).await.unwrap_err().code(), Code::InvalidArgument);

    for offset in [0, 4096] {
        let range = v1::ContentRange { offset, length: 2, ..Default::default() };
        let expected = v1::InspectFileResponse { size: 5000, windows: vec![vec![1, 2]], ..Default::default() };
        let answer = async {
            let Part::ReadFile(order) = worker.next().await else { panic!("not a read") };
            assert_eq!(order.action, Some(Action::Read(range.clone())));
            worker.finish(Outcome::Inspected(expected.clone())).await;
        };
        let (response, ()) = tokio::join!(read(&cluster, range.clone()), answer);
        assert_eq!(response.unwrap(), expected);
    }
    let records = audit_records(&cluster, "Files/Read").await;
    let records: Vec<_> = records.iter().map(|record| (record.about.as_str(), record.digest.clone())).collect();
    assert_eq!(records, [("corpus files, file /a", vec![7; 32])]);
}

#[tokio::test]
async fn analyst_inspects_only_the_start_of_a_file_without_findings() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let mut worker = Worker::connect(&cluster, vec![v1::OrderKind::ReadFile.into()]).await;
    let inspect = async |role: &str, offset| {
        let file =
            v1::StoredFile { corpus: "files".to_owned(), path: b"/a".to_vec(), sha256: vec![7; 32], segment: Some(0) };
        let inspection = v1::Inspection { windows: vec![v1::ByteRange { offset, length: 256 }], ..Default::default() };
        let request =
            v1::InspectFileRequest { tenant: "default".to_owned(), file: Some(file), inspection: Some(inspection) };
        let request = on_behalf_of(&format!("spiffe://test.local/ns/default/{role}/ada"), request);
        FilesClient::new(cluster.dialer.channel(cluster.address(0)).unwrap()).inspect(request).await
    };
    let refused = inspect("analyst", 1).await.unwrap_err();
    assert!(refused.message().ends_with("requires the role curator"), "{refused}");
    for (role, offset) in [("analyst", 0), ("curator", 1)] {
        let answer = async {
            worker.next().await;
            worker.finish(Outcome::Inspected(v1::InspectFileResponse::default())).await;
        };
        tokio::join!(inspect(role, offset), answer).0.unwrap();
    }
}

#[tokio::test]
async fn read_wakes_a_pool_that_is_scaled_to_zero() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let pool = async || {
        let mut client = OnDemandClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
        let pool = client.get_pool(v1::GetPoolRequest::default()).await.unwrap().into_inner();
        let status = cluster.wait_for_status(0).await;
        (pool.state(), status.autoscaled, status.worker_demand)
    };
    assert_eq!(pool().await, (v1::PoolState::Unavailable, false, 0));
    cluster.node(0).announce_autoscaler(v1::AnnounceAutoscalerRequest {}).await.unwrap();
    assert_eq!(pool().await, (v1::PoolState::Idle, true, 0));

    let range = v1::ContentRange { length: 1, ..Default::default() };
    let refused = read(&cluster, range.clone()).await.unwrap_err();
    assert!(protocol::client::is_worker_starting(&refused), "{refused}");
    assert_eq!(pool().await, (v1::PoolState::Starting, true, 1));
    let (_, metrics) = cluster.wait_for_page(0, "/metrics").await;
    assert!(metrics.contains("\ndragnet_orchestrator_worker_demand 1\n"), "{metrics}");

    let mut worker = Worker::connect(&cluster, vec![v1::OrderKind::ReadContent.into()]).await;
    let answer = async {
        worker.next().await;
        worker.finish(Outcome::Inspected(v1::InspectFileResponse { size: 1, ..Default::default() })).await;
    };
    let (response, ()) = tokio::join!(read(&cluster, range), answer);
    assert_eq!((response.unwrap().size, pool().await), (1, (v1::PoolState::Ready, true, 1)));
}
