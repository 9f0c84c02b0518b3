//! Serves the leader's on-demand requests ("orders" in the protocol), such as scans and reads of single files. Uses a
//! separate stream and a reserved scanner.
//!
//! ```text
//!  leader ──ScanOrder, chunks of the file──► Server ──► job::Runner::run_on_demand ──► the reserved scanner
//!         ◄──────────ScanReport────────────
//! ```

mod dataset_changes;
mod datasets;
mod feed;
mod find;
mod look_up;
mod preview;
mod read;
mod work;

use std::{path::PathBuf, sync::Arc, time::Duration};

use corpus::FileEntry;
use enrichment::Datasets;
use protocol::{
    client::{self, LeaderClient},
    v1::{
        self, on_demand_client::OnDemandClient, read_file_order::Action, scan_done_report::Result as Outcome,
        scan_file_order::File, scan_order::Part, scan_report::Report,
    },
};
use scanner::Launcher;
use store::Store;
use telemetry::chain;
use tokio::{
    sync::{Semaphore, mpsc, watch},
    time::{Instant, sleep},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};
use tracing::{debug, info};
use types::ArchiveLimits;

use self::{
    find::{FileQuery, Found, find, unescaped},
    read::ChunkSender,
    work::Work,
};
use crate::{
    job::{Corpus, CorpusDatasets, Inputs, OnDemandFile, RulesetCache, Runner, Target},
    metrics::Metrics,
    origin::{Buckets, Origin, Upload},
    passwords::CurrentPasswords,
    pool,
    stall::Watchdog,
};

/// The kinds of on-demand request that this worker supports besides scans.
const ORDER_KINDS: &[v1::OrderKind] = &[
    v1::OrderKind::ReadFile,
    v1::OrderKind::TestRules,
    v1::OrderKind::TestFiles,
    v1::OrderKind::CompileFeed,
    v1::OrderKind::Search,
    v1::OrderKind::SearchRelated,
    v1::OrderKind::SimilarFiles,
    v1::OrderKind::YaraX,
    v1::OrderKind::Conventions,
    v1::OrderKind::LookUpFiles,
    v1::OrderKind::ReadContent,
    v1::OrderKind::HashIndex,
    v1::OrderKind::LookUpNames,
    v1::OrderKind::NameEvidence,
    v1::OrderKind::EstimateReads,
    v1::OrderKind::Lanes,
    v1::OrderKind::Preview,
    v1::OrderKind::DownloadMember,
    v1::OrderKind::LargeFiles,
    v1::OrderKind::LookUpDatasets,
    v1::OrderKind::DatasetChanges,
    v1::OrderKind::DatasetRoles,
];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// Retry delay when the leader runs an older release without on-demand scans.
const UNSUPPORTED_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Capacity of the report queue. An order waits for room in it.
const REPORT_QUEUE_CAPACITY: usize = 4;
/// Maximum number of received chunks that are waiting to be written.
const CHUNK_QUEUE_CAPACITY: usize = 4;
/// The leader's size limit for uploaded files. The worker also applies it to each member of an uploaded archive.
const MAX_UPLOAD_BYTES: u64 = 512 << 20;

pub(crate) struct Server {
    pub(crate) leader: Arc<LeaderClient>,
    /// The address of the leader that the worker's session is attached to.
    pub(crate) session_leader: watch::Receiver<String>,
    pub(crate) worker: String,
    /// A pool with one scanner, which is reserved for on-demand requests.
    pub(crate) pool: pool::Handle,
    /// Starts the sandboxed processes that inspect files.
    pub(crate) launcher: Launcher,
    /// The number of scanners that run hunts.
    pub(crate) scanners: u32,
    pub(crate) rulesets: Arc<RulesetCache>,
    /// The directories that listings skip.
    pub(crate) excluded_dirs: Vec<PathBuf>,
    pub(crate) datasets: Arc<Datasets>,
    pub(crate) buckets: Arc<Buckets>,
    pub(crate) passwords: CurrentPasswords,
    pub(crate) metrics: Metrics,
    pub(crate) watchdog: Watchdog,
}

/// The cached runner, with the storage URL that it was created for.
type CachedRunner = Option<(String, Arc<Runner>)>;

impl Server {
    pub(crate) async fn run(self) -> ! {
        let mut cached = None;
        loop {
            let delay = match self.connect().await {
                Ok((reports, orders)) => {
                    tokio::select! {
                        biased;
                        () = self.wait_for_another_leader() => {}
                        () = self.serve(reports, orders, &mut cached) => {}
                    }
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

    /// Waits until the session moves to another leader than the current one. A frozen leader does not end its streams.
    async fn wait_for_another_leader(&self) {
        let (current, mut session_leader) = (self.leader.known_leader().await, self.session_leader.clone());
        // The two streams may reach the same leader at different addresses, so only a change counts.
        let before = session_leader.wait_for(|now| !now.is_empty()).await.map(|now| now.clone()).unwrap_or_default();
        let has_ended = session_leader.wait_for(|now| *now != before && Some(now) != current.as_ref()).await.is_err();
        if has_ended {
            std::future::pending::<()>().await;
        }
    }

    async fn connect(&self) -> Result<(mpsc::Sender<v1::ScanReport>, Streaming<v1::ScanOrder>), client::Error> {
        let connect = |channel| async {
            let mut client = OnDemandClient::new(channel)
                .max_encoding_message_size(protocol::MAX_MESSAGE_BYTES)
                .max_decoding_message_size(protocol::MAX_MESSAGE_BYTES);
            let (reports, messages) = mpsc::channel(REPORT_QUEUE_CAPACITY);
            let kinds = ORDER_KINDS.iter().map(|kind| i32::from(*kind)).collect();
            let ready = Report::Ready(v1::ScanReady {
                worker: self.worker.clone(),
                opens_archives: true,
                kinds,
                archive_formats: types::ARCHIVE_FORMATS_VERSION,
            });
            let sent = reports.try_send(v1::ScanReport { report: Some(ready) });
            sent.expect("an empty channel has capacity");
            Ok((reports, client.serve_scans(ReceiverStream::new(messages)).await?.into_inner()))
        };
        self.leader.call(CONNECT_TIMEOUT, connect).await
    }

    /// Executes the leader's requests until the stream ends, then cancels any request that is still running.
    async fn serve(
        &self,
        reports: mpsc::Sender<v1::ScanReport>,
        mut orders: Streaming<v1::ScanOrder>,
        cached: &mut CachedRunner,
    ) {
        let mut work = Work::new(reports.clone(), self.watchdog.clone());
        let budget = look_up::Budget::for_look_ups();
        // The leader runs at most one upload, download, inspection and background order at a time.
        let (mut chunks, mut inspection, mut background) = (None, None, None);
        let (mut download, mut credits) = (0, Arc::new(Semaphore::new(0)));
        while let Ok(Some(v1::ScanOrder { order, part })) = orders.message().await {
            match part {
                Some(Part::Begin(begin)) => {
                    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
                    chunks = Some(sender);
                    let runner = self.runner(&begin.storage_url, &begin.storage_marker, cached);
                    let leader = Arc::clone(&self.leader);
                    work.start(order, async move { execute(&*runner?, &leader, begin, receiver).await });
                }
                Some(Part::Chunk(chunk)) => {
                    if let Some(chunks) = &chunks {
                        let _ = chunks.send(chunk).await; // fails if the scan has already finished
                    }
                }
                Some(Part::ReadFile(read)) => {
                    let sender = ChunkSender { order, reports: reports.clone(), credits: Arc::new(Semaphore::new(0)) };
                    if matches!(read.action, Some(Action::DownloadCredits(_))) {
                        (download, credits) = (order, Arc::clone(&sender.credits));
                    } else if let Some(previous) = inspection.replace(order) {
                        work.cancel(previous); // the leader sends no cancellation while its queue is full
                    }
                    let runner = self.runner(&read.storage_url, &read.storage_marker, cached);
                    let launcher = self.launcher.clone();
                    work.start(order, async move { read::execute(&*runner?, &launcher, read, sender).await });
                }
                // Ignore flow-control credits for an earlier request, whose last chunks the leader may still be
                // forwarding.
                Some(Part::Credit(v1::ChunkCredit {})) => credits.add_permits(usize::from(order == download)),
                Some(Part::Dropped(v1::ScanDropped {})) => work.cancel(order),
                Some(Part::TestRules(test)) => {
                    let runner = self.runner(&test.storage_url, &test.storage_marker, cached);
                    let scanners_per_worker = self.scanners;
                    work.start(order, async move {
                        let response = runner?.test_rules(test).await?;
                        Ok(Outcome::Tested(v1::TestRulesResponse { scanners_per_worker, ..response }))
                    });
                }
                Some(Part::EstimateReads(request)) => {
                    let runner = self.runner(&request.storage_url, &request.storage_marker, cached);
                    work.start(order, async move {
                        Box::pin(runner?.estimate_reads(request)).await.map(Outcome::Estimated)
                    });
                }
                Some(Part::Search(search)) => {
                    let runner = self.runner(&search.storage_url, &search.storage_marker, cached);
                    work.start(order, async move { Ok(Outcome::Searched(runner?.search(search).await?)) });
                }
                Some(Part::LookUpFiles(request)) => {
                    let budget = budget.clone();
                    let runner = self.runner(&request.storage_url, &request.storage_marker, cached);
                    work.start(order, async move {
                        let store = runner?.inputs.store().clone();
                        look_up::execute(store, budget, request).await.map(Outcome::LookedUp)
                    });
                }
                Some(Part::HashIndex(request)) => {
                    let budget = budget.clone();
                    let runner = self.runner(&request.storage_url, &request.storage_marker, cached);
                    if look_up::index::is_background(&request)
                        && let Some(previous) = background.replace(order)
                    {
                        work.cancel(previous);
                    }
                    work.start(order, async move {
                        let store = runner?.inputs.store().clone();
                        Ok(Outcome::HashIndex(look_up::index::execute(store, budget, request).await))
                    });
                }
                Some(Part::Preview(request)) => {
                    let runner = self.runner(&request.storage_url, &request.storage_marker, cached);
                    let excluded_dirs = self.excluded_dirs.clone();
                    work.start(order, async move { preview::execute(&*runner?, excluded_dirs, request).await });
                }
                Some(Part::LookUpDatasets(request)) => {
                    let client = Arc::clone(&self.datasets);
                    work.start(order, async move {
                        datasets::execute(&client, request)
                            .await
                            .map(Outcome::DatasetValues)
                            .map_err(|error| chain(&error))
                    });
                }
                Some(Part::DatasetChanges(request)) => {
                    let datasets = Arc::clone(&self.datasets);
                    work.start(order, async move {
                        Ok(Outcome::DatasetChanges(dataset_changes::execute(&datasets, request).await))
                    });
                }
                Some(Part::CompileFeed(compile)) => work.start(order, feed::compile(compile)),
                None => debug!(order, "ignoring unknown on-demand scan message"),
            }
        }
    }

    fn runner(&self, storage_url: &str, marker: &str, cached: &mut CachedRunner) -> Result<Arc<Runner>, String> {
        if let Some((url, runner)) = cached
            && url == storage_url
            && runner.inputs.store().marker().unwrap_or_default() == marker
        {
            return Ok(Arc::clone(runner));
        }
        let store = Store::open_marked(storage_url, marker).map_err(|error| chain(&error))?;
        let runner = Arc::new(Runner {
            inputs: Inputs::new(store, Arc::clone(&self.rulesets)),
            pool: self.pool.clone(),
            leader: Arc::clone(&self.leader),
            datasets: Arc::clone(&self.datasets),
            buckets: Arc::clone(&self.buckets),
            passwords: self.passwords.clone(),
            metrics: self.metrics.clone(),
            false_negatives: Default::default(),
        });
        *cached = Some((storage_url.to_owned(), Arc::clone(&runner)));
        Ok(runner)
    }
}

/// Executes one scan request. An error is reported as a transient failure, because another worker may succeed.
async fn execute(
    runner: &Runner,
    leader: &LeaderClient,
    order: v1::ScanFileOrder,
    chunks: mpsc::Receiver<Vec<u8>>,
) -> Result<Outcome, String> {
    let started = Instant::now();
    let v1::ScanFileOrder {
        storage_url: _,
        storage_marker: _,
        targets,
        file,
        corpora,
        archives,
        passwords,
        candidates,
        datasets,
        dataset_roles,
    } = order;
    let datasets = datasets::from_wire(datasets, dataset_roles).map_err(|error| chain(&error))?;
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
        Err(sent) => receive(sent, archives, datasets, chunks).await?,
        Ok(query) => match find(runner, leader, corpora, &query, &candidates).await? {
            Some(Found::Current(file) | Found::Stale(file)) => file,
            Some(Found::Inaccessible(reason)) => return Ok(Outcome::Missing(reason)),
            None => return Ok(Outcome::Missing(not_found_message(&query))),
        },
    };
    let (bytes, rulesets) = (file.entry.size, targets.len());
    let response = runner.run_on_demand(file, targets, &passwords).await?;
    info!(bytes, rulesets, findings = response.findings.len(), elapsed = ?started.elapsed(), "on-demand scan finished");
    Ok(Outcome::Answer(response))
}

fn not_found_message(query: &FileQuery) -> String {
    match query {
        FileQuery::Path(path) => {
            let path = corpus::display_key(&unescaped(path).unwrap_or_else(|| path.clone()));
            format!("file {path} was not found in any corpus; specify the path as it appears in findings")
        }
        FileQuery::Sha256(sha256) => {
            format!(
                "no scanned file has the SHA-256 {sha256}; `dragnet lookup` also finds deleted files and archive \
                 members, and says what is not hashed yet"
            )
        }
    }
}

async fn receive(
    sent: v1::SentFile,
    archives: Option<ArchiveLimits>,
    datasets: CorpusDatasets,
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
        datasets,
    })
}
