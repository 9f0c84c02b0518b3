//! The reconcile loop of one dataset on one server: observes, decides, acts and reports after every change.
//!
//! ```text
//!         each poll ─► announcement ─┐
//!        a request, or a job's end ──┼─► decide ─► switch · close · remove · cancel       immediately
//!                disk, server ───────┘         └─► download · verify · open               one background job at a time
//! ```
//!
//! The loop never waits for storage or a job, so a rollback works even while a download is running or hung. Failures
//! are recorded, counted, reported and retried later. The loop exits only when it is stopped.

use std::{
    collections::BTreeSet,
    num::NonZeroU64,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dataset::{RateLimit, VersionId};
use kv_admin::{Announcement, ErrorCode, Kind, LastError, Observed, Report, State};
use service::clock::unix_millis;
use telemetry::chain;
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, field::display, info, warn};

use super::{
    decide::{Announced, IdleReason, Local, Policy, Step, decide, ready},
    disk::{DatasetDir, remove_slowly},
    download::Download,
    error::Error,
    job::{Job, TaskResult, Work, transfer_complete},
    open_versions::WarmUp,
    persisted::PersistedState,
    retry::BackoffPolicy,
    server::Server,
    storage::Storage,
    throttle::{Throttle, limit},
    verify,
};
use crate::catalog::ShardSelection;

/// Interval between status reports while a job is running.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Time to wait at shutdown for a job to stop. Ample for jobs that read files, which check for cancellation every 50
/// ms.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub struct Config {
    pub policy: Policy,
    /// Interval between polls of the announcement in object storage.
    pub poll: Duration,
    /// The shards that this server holds.
    pub shards: ShardSelection,
    /// Download rate limit per dataset, in bytes per second. If `None`, downloads are limited to `prepare_rate`, but
    /// only while the server is serving another version.
    pub download_rate: Option<u64>,
    /// Rate limit for verifying and preloading a dataset version, in bytes per second. Applies only while another
    /// version is being served. 0 means no limit.
    pub prepare_rate: u64,
    /// Timeout for one object storage request of at most 4 MiB.
    pub storage_timeout: Duration,
    /// Disk space that downloads must leave free, in bytes.
    pub reserve: u64,
    pub backoff: BackoffPolicy,
}

pub(crate) struct DatasetReconciler {
    name: String,
    storage: Storage,
    dataset_dir: DatasetDir,
    server: Server,
    config: Arc<Config>,
    persisted: PersistedState,
    local: Local,
    /// Dataset versions that this process verified but failed to record in `verified.json`.
    unrecorded: BTreeSet<VersionId>,
    /// Whether a download has been cancelled since the last version switch. If so, the next download is allowed to
    /// finish even if a newer version is announced.
    abandoned_download: bool,
    report: Report,
    tasks: JoinSet<TaskResult>,
    polling: bool,
    job: Option<Job>,
    rate: RateLimit,
    prepare_rate: RateLimit,
    /// Cancelled jobs that are still running. Their files must not be touched.
    cancelled_jobs: BTreeSet<u64>,
    jobs_started: u64,
    removals: JoinSet<()>,
    /// Total bytes fetched by all downloads since startup.
    downloaded_bytes: Arc<AtomicU64>,
}

impl DatasetReconciler {
    pub(crate) fn new(
        name: &str,
        storage: Storage,
        dataset_dir: DatasetDir,
        server: Server,
        config: Arc<Config>,
    ) -> Result<Self, Error> {
        let persisted = PersistedState::read(&dataset_dir);
        let mut report = Report { last_error: persisted.failures.latest().cloned(), ..Report::default() };
        report.announcement = persisted.announcement.clone().unwrap_or_default();
        report.managed_since_ms = Some(unix_millis());
        let rate = RateLimit::new(config.download_rate.and_then(NonZeroU64::new));
        let prepare_rate = limit(config.prepare_rate);
        let mut reconciler = Self {
            name: name.to_owned(),
            storage,
            dataset_dir,
            server,
            config,
            persisted,
            local: Local::default(),
            unrecorded: BTreeSet::new(),
            abandoned_download: false,
            report,
            tasks: JoinSet::new(),
            polling: false,
            job: None,
            rate,
            prepare_rate,
            cancelled_jobs: BTreeSet::new(),
            jobs_started: 0,
            removals: JoinSet::new(),
            downloaded_bytes: Arc::default(),
        };
        reconciler.scan_disk()?;
        for dir in reconciler.dataset_dir.leftovers()? {
            info!(dataset = %reconciler.name, dir = %dir.display(), "deleting leftovers of a previous run");
            reconciler.removals.spawn(remove_slowly(dir));
        }
        Ok(reconciler)
    }

    /// Runs the reconcile loop until `stop` is cancelled.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut poll = interval(self.config.poll);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut report_tick = interval(REPORT_INTERVAL);
        report_tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.reconcile().await;
            tokio::select! {
                () = stop.cancelled() => break,
                _ = poll.tick() => self.poll(),
                _ = report_tick.tick(), if self.job.is_some() || self.report.retry_at_ms.is_some() => {}
                Some(result_of_task) = self.tasks.join_next() => self.on_task_finished(result_of_task).await,
                Some(_) = self.removals.join_next() => {}
                () = self.server.wait_for_request() => {}
                () = transfer_complete(&self.job, self.report.state) => {}
            }
        }
        if let Some(job) = self.job.take() {
            job.cancel.cancel();
            let is_other = |result_of_task: Result<TaskResult, _>| !matches!(result_of_task, Ok(TaskResult::Job { number, .. }) if number == job.number);
            let job_finished = async { while self.tasks.join_next().await.is_some_and(is_other) {} };
            let _ = timeout(SHUTDOWN_TIMEOUT, job_finished).await; // on timeout, the job ends with the process
        }
    }

    /// Starts a poll of the announcement, unless one is in flight.
    fn poll(&mut self) {
        if self.polling {
            return;
        }
        self.polling = true;
        let (storage, max_wait) = (self.storage.clone(), self.config.storage_timeout);
        self.tasks.spawn(async move {
            let stalled = |_| Error::StorageTimeout { object: "the announcement".to_owned(), timeout: max_wait };
            let request = async {
                let read = storage.repository().await?.announcement().await;
                read.map(summarize).map_err(|source| Error::Announcement { source })
            };
            TaskResult::Poll(timeout(max_wait, request).await.map_err(stalled).flatten())
        });
    }

    /// Executes steps until no further step can run immediately, then reports the status.
    async fn reconcile(&mut self) {
        let mut server_reachable = true;
        loop {
            let observed = match self.server.observed().await {
                Ok(observed) => observed,
                Err(error) => {
                    debug!(dataset = %self.name, error = chain(&error), "server is unreachable");
                    server_reachable = false;
                    break;
                }
            };
            self.local.now = unix_millis();
            self.local.failures = self.persisted.failures.to_model();
            self.local.working = self.job.as_ref().map(|job| job.version);
            self.local.is_downloaded = self.job.as_ref().is_some_and(|job| job.state() != State::Downloading);
            let announced = self.persisted.announcement.as_ref().map(Announced::from);
            let step = decide(&observed, announced.as_ref(), &self.local, self.config.policy);
            self.report.ready = ready(&observed, announced.as_ref());
            if !self.execute(step, &observed).await {
                break;
            }
        }
        self.report.counters.downloaded_bytes = self.downloaded_bytes.load(Ordering::Relaxed);
        if server_reachable {
            self.send_report().await;
        }
    }

    async fn send_report(&self) {
        if let Err(error) = self.server.report(self.report.clone()).await {
            debug!(dataset = %self.name, error = chain(&error), "failed to send the status report");
        }
    }

    /// Executes or starts a step. Returns whether another step may follow immediately.
    async fn execute(&mut self, step: Step, observed: &Observed) -> bool {
        match step {
            Step::Download(version) => self.start_job(version, Work::Download, observed),
            Step::Verify(version) => self.start_job(version, Work::Verify, observed),
            Step::Open(version) => self.start_job(version, Work::Open, observed),
            Step::Cancel(version) => {
                info!(dataset = %self.name, %version, "cancelling the job of a version that is no longer needed");
                let job = self.job.take().expect("only a running job is cancelled");
                self.abandoned_download |= job.state() == State::Downloading;
                job.cancel.cancel();
                self.cancelled_jobs.insert(job.number);
                return true;
            }
            Step::Switch(version) => {
                let switched = self.switch(version).await;
                if switched.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::NotDesired)) {
                    return true; // the owner has changed its selection since `observed`
                }
                if switched.is_ok() {
                    (self.abandoned_download, self.local.protected_download) = (false, None);
                }
                let is_resolved = |error: &LastError| error.version.is_none_or(|failed| failed <= version);
                if switched.is_ok() && self.report.last_error.as_ref().is_some_and(is_resolved) {
                    self.report.last_error = None;
                }
                return self.record_result(version, switched);
            }
            Step::Close(version) => {
                let closed = self.server.close(version).await;
                return self.record_result(version, closed);
            }
            Step::Remove(version) => {
                let removed = self.remove(version);
                return self.record_result(version, removed);
            }
            Step::Discard(version) => {
                if !self.cancelled_jobs.is_empty() {
                    return false; // the loop wakes when the cancelled job ends
                }
                info!(dataset = %self.name, %version, "discarding a partial download that is no longer needed");
                let discarded = self.discard_download(version);
                return self.record_result(version, discarded);
            }
            Step::Idle(reason) => self.report_idle(reason, observed),
        }
        false
    }

    async fn switch(&self, version: VersionId) -> Result<(), Error> {
        // Clients must not see the version without its key loss, or hunts would recheck every file.
        if self.report.announcement.unconfirmed.contains_key(&version) {
            self.server.report(self.report.clone()).await?;
        }
        self.server.switch(version).await
    }

    /// Records the error if a step failed, and returns whether the step succeeded. After a failure the caller must
    /// stop, or it would retry the step in a tight loop.
    fn record_result(&mut self, version: VersionId, result: Result<(), Error>) -> bool {
        result.map_err(|error| self.fail(Some(version), &error)).is_ok()
    }

    fn report_idle(&mut self, reason: IdleReason, observed: &Observed) {
        self.report.retry_at_ms = None;
        self.report.progress = None;
        (self.report.state, self.report.version) = match reason {
            IdleReason::Serving => (State::Serving, None),
            IdleReason::Ready(version) => (State::Ready, Some(version)),
            IdleReason::Unreachable(version) => (State::Unreachable, Some(version)),
            IdleReason::NothingAllowed if observed.owned => (State::AwaitingOwner, None),
            IdleReason::NothingAllowed => (State::NothingAllowed, None),
            IdleReason::BackingOff { version, until } => {
                self.report.retry_at_ms = Some(until);
                // Report this version's error again if the status has none. A temporary storage error may have replaced
                // it.
                if self.report.last_error.is_none() {
                    self.report.last_error = self.persisted.failures.error(version).cloned();
                }
                (State::BackingOff, Some(version))
            }
            IdleReason::Working(version) => {
                let job = self.job.as_ref().expect("the working state implies a running job");
                self.report.progress = job.progress();
                (job.state(), Some(version))
            }
        };
    }

    fn start_job(&mut self, version: VersionId, work: Work, observed: &Observed) {
        if !self.cancelled_jobs.is_empty() {
            return; // the loop wakes when the cancelled job ends
        }
        self.jobs_started += 1;
        let number = self.jobs_started;
        let job = Job::new(number, version, work);
        info!(dataset = %self.name, %version, work = ?work, "job started");
        self.report.retry_at_ms = None;
        (self.report.state, self.report.version) = (job.state(), Some(version));
        let cancel = job.cancel.clone();
        let throttle = match observed.serving {
            Some(_) => Throttle::background(self.prepare_rate.clone()),
            None => Throttle::unlimited(),
        };
        match work {
            Work::Download => {
                self.report.counters.downloads += 1;
                if self.abandoned_download {
                    self.local.protected_download.get_or_insert(version);
                }
                let download = Download {
                    storage: self.storage.clone(),
                    dataset_dir: self.dataset_dir.clone(),
                    version,
                    served: observed.serving,
                    config: self.config.clone(),
                    // Throttle by default, because downloads are hashed and written on the cores that serve requests.
                    rate: match self.config.download_rate {
                        None if observed.serving.is_some() => self.prepare_rate.clone(),
                        _configured => self.rate.clone(),
                    },
                    throttle,
                    cancel,
                    done_bytes: job.done_bytes.clone(),
                    total_bytes: job.total_bytes.clone(),
                    fetched_bytes: self.downloaded_bytes.clone(),
                    verifying: job.verifying.clone(),
                };
                self.tasks.spawn(async move { TaskResult::Job { number, result: download.run().await } });
            }
            Work::Verify => {
                let dir = self.dataset_dir.version(version);
                let shards = self.config.shards.clone();
                let verifying = verify::files_and_records(dir, version, shards, cancel, throttle);
                self.tasks.spawn(async move { TaskResult::Job { number, result: verifying.await } });
            }
            Work::Open => {
                let server = self.server.clone();
                // Do not warm a version that is opened only in case of a rollback.
                let warm = match observed.previous == Some(version) && observed.serving.is_some() {
                    true => WarmUp::Unthrottled(false),
                    false => WarmUp::AtRate(self.config.prepare_rate),
                };
                let opening = async move {
                    tokio::select! {
                        () = cancel.cancelled() => Err(Error::Cancelled),
                        opened = server.open(version, warm) => opened,
                    }
                };
                self.tasks.spawn(async move { TaskResult::Job { number, result: opening.await } });
            }
        }
        self.job = Some(job);
    }

    async fn on_task_finished(&mut self, result_of_task: Result<TaskResult, tokio::task::JoinError>) {
        match result_of_task {
            Ok(TaskResult::Poll(result)) => self.on_poll(result).await,
            Ok(TaskResult::Job { number, result }) => self.on_job_finished(number, result),
            // A task panicked. Assume that it was the job rather than a poll, since polls run little code. The job's
            // files are left as if the process had been killed.
            Err(error) => {
                self.polling = false;
                self.cancelled_jobs.clear();
                if let Some(job) = &self.job {
                    let number = job.number;
                    self.on_job_finished(number, Err(Error::Panicked { reason: error.to_string() }));
                }
            }
        }
    }

    async fn on_poll(&mut self, result: Result<Announcement, Error>) {
        self.polling = false;
        let last_known = self.persisted.announcement.clone().unwrap_or_default();
        let result = result.and_then(|read| self.reject_stale(read, &last_known));
        self.local.announcement_rejected = result.as_ref().is_err_and(Error::is_rejected_announcement);
        match result {
            Ok(announcement) => {
                if !self.local.reachable {
                    self.local.reachable = true;
                    self.persisted.failures.clear_storage_failures();
                    self.report.last_error.take_if(|error| error.version.is_none());
                }
                self.report.announcement_read_at_ms = Some(unix_millis());
                if self.persisted.announcement.as_ref() != Some(&announcement) {
                    info!(
                        dataset = %self.name, epoch = announcement.epoch, version = announcement.announced.map(display),
                        pinned = announcement.pinned.map(display), "announcement changed"
                    );
                    let is_recreated = announcement.is_recreated(&last_known);
                    self.persisted.announcement = Some(announcement.clone());
                    self.report.announcement = announcement;
                    self.save_state();
                    if is_recreated {
                        self.send_report().await; // report before deciding, because this clears the server's override
                    }
                }
            }
            Err(error) => {
                self.local.reachable = false;
                self.fail(None, &error);
            }
        }
    }

    /// Returns the newly read announcement, or an error if it is older than `last_known`. Announcement epochs only
    /// increase, so an older announcement must be a stale copy.
    fn reject_stale(&self, read: Announcement, last_known: &Announcement) -> Result<Announcement, Error> {
        let url = || self.storage.url().to_owned();
        match read.epoch {
            epoch if epoch >= last_known.epoch || read.is_recreated(last_known) => Ok(read),
            // Typically an unmounted directory or an emptied bucket.
            0 => Err(Error::AnnouncementMissing { url: url(), epoch: last_known.epoch }),
            epoch => Err(Error::AnnouncementStale { url: url(), epoch, known: last_known.epoch }),
        }
    }

    fn on_job_finished(&mut self, number: u64, result: Result<(), Error>) {
        if self.cancelled_jobs.remove(&number) {
            self.refresh();
            return;
        }
        let Some(job) = self.job.take_if(|job| job.number == number) else { return };
        let version = job.version;
        match result {
            Ok(()) => {
                info!(dataset = %self.name, %version, work = ?job.work, "job finished");
                if job.work != Work::Open {
                    self.report.counters.verifications += 1;
                    if !self.has_verified_marker(version) {
                        self.unrecorded.insert(version);
                    }
                }
                if self.persisted.failures.remove(version) {
                    self.save_state();
                }
            }
            Err(error) => self.on_job_failed(&job, &error),
        }
        self.report.progress = None;
        self.refresh();
    }

    fn on_job_failed(&mut self, job: &Job, error: &Error) {
        let version = job.version;
        let failure = self.fail(Some(version), error);
        let mut backoff = self.config.backoff;
        let cleanup = match job.work {
            Work::Download if error.keeps_download() => Ok(()),
            Work::Download => self.discard_download(version),
            // Remove the corrupt copy and download it again without backoff, since the one in storage may be good.
            Work::Verify if failure.kind == Kind::Verification => match self.remove(version) {
                Ok(()) => return,
                failed => failed,
            },
            // Keep the files, because a read error does not imply corruption.
            Work::Verify => Ok(()),
            // The server is down, which is not the version's fault. It should return soon, so use the short backoff.
            Work::Open if matches!(error, Error::ServerUnreachable { .. }) => {
                backoff.other = backoff.storage;
                Ok(())
            }
            // The files may be at fault, so verify them again.
            Work::Open => {
                self.unrecorded.remove(&version);
                verify::remove_marker(&self.dataset_dir.version(version))
            }
        };
        if let Err(error) = cleanup {
            warn!(dataset = %self.name, %version, error = chain(&error), "failed to clean up");
        }
        self.persisted.failures.add(version, failure, &backoff);
        self.save_state();
    }

    /// Logs and counts a failure and records it in the status. All failures go through here.
    fn fail(&mut self, version: Option<VersionId>, error: &Error) -> LastError {
        let failure = error.to_last_error(version);
        let LastError { kind, error, file, offset, .. } = &failure;
        // An unreachable store fails on every poll. Log the error only when it changes, but count it every time.
        if self.report.last_error.as_ref().is_none_or(|last| last.error != failure.error) {
            let version = version.map(display);
            warn!(dataset = %self.name, version, kind = kind.as_str(), error, file, offset, "dataset update failed; the served version is unchanged");
        }
        self.report.counters.count_failure(*kind);
        self.report.last_error = Some(failure.clone());
        failure
    }

    fn discard_download(&mut self, version: VersionId) -> Result<(), Error> {
        if let Some(dir) = self.dataset_dir.set_download_aside(version)? {
            self.removals.spawn(remove_slowly(dir));
        }
        self.local.partial.remove(&version);
        Ok(())
    }

    fn remove(&mut self, version: VersionId) -> Result<(), Error> {
        info!(dataset = %self.name, %version, "removing version");
        let dir = self.dataset_dir.set_aside(version)?;
        self.removals.spawn(remove_slowly(dir));
        self.local.verified.remove(&version);
        self.local.unverified.remove(&version);
        self.unrecorded.remove(&version);
        Ok(())
    }

    fn refresh(&mut self) {
        if let Err(error) = self.scan_disk() {
            self.fail(None, &error);
        }
    }

    /// Lists the local versions and checks whether each is unchanged since verification. Compares only file metadata.
    fn scan_disk(&mut self) -> Result<(), Error> {
        let versions = self.dataset_dir.versions()?.into_iter();
        let (verified, unverified) =
            versions.partition(|version| self.has_verified_marker(*version) || self.unrecorded.contains(version));
        self.local.verified = verified;
        self.local.unverified = unverified;
        self.local.partial = self.dataset_dir.downloads()?.into_iter().collect();
        Ok(())
    }

    fn has_verified_marker(&self, version: VersionId) -> bool {
        verify::is_verified(&self.dataset_dir.version(version), version, &self.config.shards)
    }

    fn save_state(&self) {
        if let Err(error) = self.persisted.save(&self.dataset_dir) {
            error!(dataset = %self.name, error = chain(&error), "failed to save the announcement and failure history");
        }
    }
}

/// Returns the parts of the announcement that the status reports.
fn summarize(read: dataset::Announcement) -> Announcement {
    let dataset::Announcement { format: _, epoch, lineage, version, previous, pin, bad, unconfirmed } = read;
    let bad = bad.into_keys().collect();
    Announcement { epoch, lineage, announced: version, announced_previous: previous, pinned: pin, bad, unconfirmed }
}
