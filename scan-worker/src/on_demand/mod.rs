//! Serves on-demand scans of single files, using a separate stream and a reserved scanner.
//!
//! ```text
//!  leader ──ScanOrder, chunks of the file──► Server ──► job::Runner::run_on_demand ──► the reserved scanner
//!         ◄──────────ScanReport────────────
//! ```

mod find;

use std::{convert::Infallible, sync::Arc, time::Duration};

use corpus::FileEntry;
use enrichment::Datasets;
use protocol::{
    client::{self, LeaderClient},
    v1::{
        self, on_demand_client::OnDemandClient, scan_done_report::Result as Outcome, scan_file_order::File,
        scan_order::Part, scan_report::Report,
    },
};
use store::Store;
use telemetry::chain;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};
use tracing::{debug, info};
use types::ArchiveLimits;

use self::find::{FileQuery, find, unescaped};
use crate::{
    job::{Corpus, Inputs, OnDemandFile, RulesetDiskCache, Runner, Target},
    metrics::Metrics,
    origin::{Buckets, Origin, Upload},
    passwords::CurrentPasswords,
    pool,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// Retry delay when the leader runs an older release without on-demand scans.
const UNSUPPORTED_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Capacity of the report queue. Only one scan runs at a time.
const REPORT_QUEUE_CAPACITY: usize = 4;
/// Maximum number of received chunks that are waiting to be written.
const CHUNK_QUEUE_CAPACITY: usize = 4;
/// The leader's size limit for uploaded files. The worker applies it to their members.
const MAX_UPLOAD_BYTES: u64 = 512 << 20;

pub(crate) struct Server {
    pub(crate) leader: Arc<LeaderClient>,
    pub(crate) worker: String,
    /// The pool of the reserved scanner.
    pub(crate) pool: pool::Handle,
    pub(crate) disk_cache: RulesetDiskCache,
    pub(crate) datasets: Arc<Datasets>,
    pub(crate) buckets: Arc<Buckets>,
    pub(crate) passwords: CurrentPasswords,
    pub(crate) metrics: Metrics,
}

/// The cached runner, with the storage URL that it was created for.
type CachedRunner = Option<(String, Arc<Runner>)>;

impl Server {
    pub(crate) async fn run(self) -> Infallible {
        let mut cached = None;
        loop {
            let delay = match self.connect().await {
                Ok((reports, orders)) => {
                    self.serve(reports, orders, &mut cached).await;
                    RECONNECT_DELAY
                }
                Err(client::Error::Rejected(status)) if status.code() == Code::Unimplemented => UNSUPPORTED_RETRY_DELAY,
                Err(error) => {
                    debug!(%error, "failed to connect to the leader for on-demand scans");
                    RECONNECT_DELAY
                }
            };
            sleep(delay).await;
        }
    }

    async fn connect(&self) -> Result<(mpsc::Sender<v1::ScanReport>, Streaming<v1::ScanOrder>), client::Error> {
        let connect = |channel| async {
            let mut client = OnDemandClient::new(channel).max_encoding_message_size(protocol::MAX_MESSAGE_BYTES);
            let (reports, messages) = mpsc::channel(REPORT_QUEUE_CAPACITY);
            let ready = Report::Ready(v1::ScanReady { worker: self.worker.clone(), opens_archives: true });
            let sent = reports.try_send(v1::ScanReport { report: Some(ready) });
            sent.expect("an empty channel has capacity");
            Ok((reports, client.serve_scans(ReceiverStream::new(messages)).await?.into_inner()))
        };
        self.leader.call(CONNECT_TIMEOUT, connect).await
    }

    /// Executes scan orders until the stream ends, then cancels any running scan.
    async fn serve(
        &self,
        reports: mpsc::Sender<v1::ScanReport>,
        mut orders: Streaming<v1::ScanOrder>,
        cached: &mut CachedRunner,
    ) {
        let mut work = JoinSet::new();
        let mut chunks = None;
        while let Ok(Some(v1::ScanOrder { order, part })) = orders.message().await {
            match part {
                Some(Part::Begin(begin)) => {
                    work.abort_all();
                    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
                    chunks = Some(sender);
                    let runner = self.runner(&begin, cached);
                    let (reports, leader) = (reports.clone(), Arc::clone(&self.leader));
                    work.spawn(async move {
                        let result = match runner {
                            Ok(runner) => {
                                execute(&runner, &leader, begin, receiver).await.unwrap_or_else(Outcome::Hindered)
                            }
                            Err(reason) => Outcome::Hindered(reason),
                        };
                        let done = v1::ScanDoneReport { order, result: Some(result) };
                        // If the stream is closed, no client is waiting for the result.
                        let _ = reports.send(v1::ScanReport { report: Some(Report::Done(done)) }).await;
                    });
                }
                Some(Part::Chunk(chunk)) => {
                    if let Some(chunks) = &chunks {
                        let _ = chunks.send(chunk).await; // fails if the scan has already finished
                    }
                }
                Some(Part::Dropped(v1::ScanDropped {})) => work.abort_all(),
                None => debug!(order, "ignoring unknown on-demand scan message"),
            }
            while work.try_join_next().is_some() {}
        }
    }

    fn runner(&self, order: &v1::ScanFileOrder, cached: &mut CachedRunner) -> Result<Arc<Runner>, String> {
        let (storage_url, marker) = (&order.storage_url, &order.storage_marker);
        if let Some((url, runner)) = cached
            && url == storage_url
            && runner.inputs.store().marker().unwrap_or_default() == marker
        {
            return Ok(Arc::clone(runner));
        }
        let store = Store::open_marked(storage_url, marker).map_err(|error| chain(&error))?;
        let runner = Arc::new(Runner {
            inputs: Inputs::new(store, self.disk_cache.clone()),
            pool: self.pool.clone(),
            leader: Arc::clone(&self.leader),
            datasets: Arc::clone(&self.datasets),
            buckets: Arc::clone(&self.buckets),
            passwords: self.passwords.clone(),
            metrics: self.metrics.clone(),
        });
        *cached = Some((storage_url.to_owned(), Arc::clone(&runner)));
        Ok(runner)
    }
}

/// Executes one scan order. An error means that the environment failed.
async fn execute(
    runner: &Runner,
    leader: &LeaderClient,
    order: v1::ScanFileOrder,
    chunks: mpsc::Receiver<Vec<u8>>,
) -> Result<Outcome, String> {
    let started = Instant::now();
    let v1::ScanFileOrder { storage_url: _, storage_marker: _, targets, file, corpora, archives } = order;
    let archives = archives.map(ArchiveLimits::try_from).transpose().map_err(|error| chain(&error))?;
    let targets = targets.into_iter().map(Target::from_wire).collect::<Result<Vec<_>, _>>();
    let targets = targets.map_err(|error| chain(&error))?;
    let corpora = corpora.into_iter().map(Corpus::from_wire).collect::<Result<Vec<_>, _>>();
    let corpora = corpora.map_err(|error| chain(&error))?;
    let query = match file.ok_or("the request has no file")? {
        File::Sent(sent) => Err(sent),
        File::StoredPath(path) => Ok(FileQuery::Path(path)),
        File::StoredSha256(sha256) => {
            Ok(FileQuery::Sha256(types::Digest::try_from(sha256.as_slice()).map_err(|error| chain(&error))?))
        }
    };
    let file = match query {
        Err(sent) => receive(sent, archives, chunks).await?,
        Ok(query) => match find(runner, leader, corpora, &query).await? {
            Some(file) => file,
            None => return Ok(Outcome::Missing(not_found_message(&query))),
        },
    };
    let (bytes, rulesets) = (file.entry.size, targets.len());
    let response = runner.run_on_demand(file, targets).await?;
    info!(bytes, rulesets, findings = response.findings.len(), elapsed = ?started.elapsed(), "on-demand scan finished");
    Ok(Outcome::Answer(response))
}

fn not_found_message(query: &FileQuery) -> String {
    match query {
        FileQuery::Path(path) => {
            let path = corpus::display_key(&unescaped(path).unwrap_or_else(|| path.clone()));
            format!("no corpus has a file {path} at present; specify the path as it appears in findings")
        }
        FileQuery::Sha256(sha256) => format!("no scanned file that still exists has the SHA-256 {sha256}"),
    }
}

async fn receive(
    sent: v1::SentFile,
    archives: Option<ArchiveLimits>,
    mut chunks: mpsc::Receiver<Vec<u8>>,
) -> Result<OnDemandFile, String> {
    let v1::SentFile { path, bytes } = sent;
    let failed = |error: std::io::Error| format!("failed to store the uploaded file: {error}");
    let mut file = Upload::new(bytes).map_err(failed)?;
    while !file.is_complete() {
        let chunk = chunks.recv().await.ok_or("the upload ended early")?;
        file.append(&chunk).map_err(failed)?;
    }
    Ok(OnDemandFile {
        source: Origin::Uploaded(file.finish()),
        entry: FileEntry { key: path, size: bytes, etag: String::new() },
        max_file_bytes: MAX_UPLOAD_BYTES,
        archives,
        corpus: String::new(),
        datasets: Vec::new(),
    })
}
