//! Wires the session, jobs and scanners together, and shuts them down in order.

use std::{collections::BTreeMap, future::Future, path::PathBuf, sync::Arc, time::Duration};

use download::{Buffer, TempSpace};
use enrichment::Datasets;
use futures::FutureExt as _;
use protocol::{
    client::LeaderClient,
    v1::{self, grant::Job},
};
use scanner::{Launcher, driver::Limits, wire::Settings};
use store::{OutageRetries, Store};
use telemetry::chain;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, Interval, MissedTickBehavior, interval, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug, error, info, info_span, warn};
use types::LeaseId;

use crate::{
    config::Config,
    dataset_probe::DatasetProbe,
    give_up,
    job::{Inputs, RulesetCache, RulesetDiskCache, Runner, ScanJob},
    leader::{self, Event, RequestOutcome, Session, StealEvent},
    listing::Lister,
    maintenance,
    metrics::{self, Endpoint, JobEnd, Metrics},
    on_demand,
    origin::Buckets,
    passwords::{CurrentPasswords, Reloader},
    pool::{self, Costs, Meter, Pool},
    profiles::{self, CurrentProfiles},
    stall::{Activity, Stop, Watchdog},
    stopwatch::Stopwatch,
    watch::{self, Watches},
    work_stealing,
};

/// How often the worker checks whether it is time to write its rule cost statistics. A short interval makes the first
/// statistics appear sooner.
const COSTS_POLL_INTERVAL: Duration = Duration::from_secs(2);
const FINAL_COSTS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for reporting lost objects. A report that fails is repeated after the next failed read.
const LOSS_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the worker reports the progress of its scan jobs.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Pool(#[from] pool::Error),
    #[error(transparent)]
    Datasets(#[from] enrichment::Error),
    #[error(transparent)]
    Metrics(#[from] metrics::Error),
    #[error("a scanner's thread exited unexpectedly")]
    ScannerThreadExited,
    #[error("the session task exited unexpectedly")]
    SessionEnded,
    #[error("a job's task panicked")]
    JobPanicked(#[source] tokio::task::JoinError),
    #[error("the dark-reads task panicked")]
    DarkReadsPanicked(#[source] tokio::task::JoinError),
}

/// Runs a worker until `shutdown` is ready, then drains it.
pub async fn serve(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
    let Config {
        orchestrators,
        dialer,
        name,
        scanners,
        file_timeout,
        stall_timeout,
        sandbox,
        password_file,
        passwords,
        profile_file,
        profiles,
        prefilter,
        hash_lanes,
        work_stealing,
        excluded_dirs,
        cache_dir,
        buckets_only,
        range_files,
        min_free_temp,
        datasets: sources,
        dataset_wait,
        candidates,
        dark_reads,
        metrics_listen,
        metrics_auth,
        drain_timeout,
    } = config;
    let datasets = Datasets::new(sources.clone(), enrichment::Options::default())?;
    let datasets = Arc::new(match dark_reads {
        Some(file) => datasets.with_candidates(candidates, file)?,
        None => datasets,
    });
    let (probe, dataset_report) = DatasetProbe::new(sources, Arc::clone(&datasets), dataset_wait)?;
    let mut comparisons = JoinSet::new();
    if let Some(dark_reads) = datasets.dark_reads().cloned() {
        comparisons.spawn(async move { dark_reads.run().await });
    }
    let (reloader, passwords) = Reloader::new(password_file, passwords);
    let (profile_reloader, profiles) = profiles::Reloader::new(profile_file, profiles);
    let metrics = Metrics::default();
    metrics.set_scanners(scanners);
    let endpoint = Endpoint::bind(metrics_listen, metrics_auth, &metrics, &datasets).await?;
    let launcher = Launcher {
        executable: PathBuf::from("/proc/self/exe"),
        name: "scan-worker",
        sandbox,
        file_timeout,
        settings: Settings { hashes_in_lanes: hash_lanes.is_some(), ..Settings::default() },
        prefilter,
    };
    let watchdog = Watchdog::new(stall_timeout, metrics.clone());
    let costs = Arc::new(Costs::default());
    let limits = Limits::for_file_timeout(file_timeout);
    let buffer = Buffer::new(Buffer::default_bytes(scanners));
    let temp_space = TempSpace::new(min_free_temp, scanners as usize);
    let pool = Pool::start(scanners, &launcher, limits, &metrics, &costs, &buffer, hash_lanes)?;
    // The scanner for on-demand scans starts with its first file, then stays running.
    let mut reserved = Pool::start(1, &launcher, limits, &metrics, &costs, &buffer, None)?;
    let rulesets = Arc::new(RulesetCache::new(RulesetDiskCache::new(cache_dir)));
    let client = Arc::new(LeaderClient::new(orchestrators.clone()).with_dialer(dialer.clone()));
    let connected_to = tokio::sync::watch::Sender::new(String::new());
    let on_demand = on_demand::Server {
        leader: Arc::clone(&client),
        session_leader: connected_to.subscribe(),
        worker: name.clone(),
        excluded_dirs: excluded_dirs.clone(),
        pool: reserved.handle(),
        scanners,
        launcher: launcher.clone(),
        rulesets: Arc::clone(&rulesets),
        datasets: Arc::clone(&datasets),
        buckets: Arc::new(
            Buckets::new(buckets_only, profiles.clone())
                .with_excluded_dirs(excluded_dirs.clone())
                .with_temp_space(temp_space.with_own_limit(1)),
        ),
        passwords: passwords.clone(),
        metrics: metrics.clone(),
        watchdog: watchdog.clone(),
    };
    // Run one more job than there are scanners, so that its inputs load while the others are scanned.
    let session = leader::Config {
        addresses: orchestrators.clone(),
        dialer,
        client: Arc::clone(&client),
        connected_to,
        worker: name.clone(),
        piece_format: if work_stealing { work_stealing::format_token(prefilter) } else { String::new() },
        capacity: scanners.saturating_add(1),
        metrics: metrics.clone(),
        dataset_report,
        passwords: passwords.clone(),
    };
    let (session, handle, events) = Session::new(session);
    let hash_lanes = hash_lanes.is_some();
    info!(worker = name, scanners, hash_lanes, orchestrators = orchestrators.join(","), "scan worker started");
    let mut tasks = JoinSet::new();
    tasks.spawn(session.run());
    let mut worker = Worker {
        watches: Watches::new(handle.clone(), metrics.clone()),
        metrics,
        client,
        excluded_dirs,
        rulesets,
        buckets_only,
        profiles,
        range_files,
        temp_space,
        datasets,
        passwords,
        costs,
        pool,
        session: handle,
        events,
        tasks,
        jobs: JoinSet::new(),
        runners: None,
        storage_url: String::new(),
        storage_marker: String::new(),
        scans: CancellationToken::new(),
        background: CancellationToken::new(),
        leases: BTreeMap::new(),
        stolen: CancellationToken::new(),
        draining: CancellationToken::new(),
        watchdog: watchdog.clone(),
        max_quiet: stall_timeout + file_timeout,
    };
    let work = async {
        let result = worker.run(shutdown).await;
        if result.is_ok() {
            worker.drain(drain_timeout).await;
        }
        result
    };
    // Keep serving HTTP during the drain, so that the worker can report it.
    let result = tokio::select! {
        result = work => result,
        error = endpoint.serve() => Err(error.into()),
        never = probe.run() => match never {},
        never = watchdog.run() => match never {},
        never = reloader.run() => match never {},
        never = profile_reloader.run() => match never {},
        never = on_demand.run() => match never {},
        Some(Err(error)) = comparisons.join_next() => Err(Error::DarkReadsPanicked(error)),
        () = reserved.supervise() => Err(Error::ScannerThreadExited),
    };
    let stopped = tokio::task::spawn_blocking(move || reserved.stop());
    worker.shut_down().await;
    let _ = stopped.await;
    result
}

struct Worker {
    metrics: Metrics,
    client: Arc<LeaderClient>,
    excluded_dirs: Vec<PathBuf>,
    rulesets: Arc<RulesetCache>,
    buckets_only: bool,
    profiles: CurrentProfiles,
    range_files: u64,
    temp_space: TempSpace,
    datasets: Arc<Datasets>,
    passwords: CurrentPasswords,
    costs: Arc<Costs>,
    pool: Pool,
    session: leader::Handle,
    events: mpsc::Receiver<Event>,
    /// Holds only the session task. When that task ends, the worker stops.
    tasks: JoinSet<()>,
    jobs: JoinSet<()>,
    watches: Watches,
    runners: Option<JobRunners>,
    storage_url: String,
    storage_marker: String,
    /// Cancels scan jobs when the session ends.
    scans: CancellationToken,
    /// The cancellation token for all jobs other than scans. It is cancelled when the session ends or the worker
    /// drains.
    background: CancellationToken,
    leases: BTreeMap<LeaseId, RunningJob>,
    /// Cancels the scan of files stolen from another worker.
    stolen: CancellationToken,
    /// Cancelled when the drain begins. A job that is blocked on its storage is then not waited for.
    draining: CancellationToken,
    watchdog: Watchdog,
    /// The longest time for which a healthy job may not advance.
    max_quiet: Duration,
}

#[derive(Clone)]
struct RunningJob {
    /// Stops the job. It is also cancelled when the job ends normally, so any cancelled job can be forgotten.
    cancel: CancellationToken,
    /// Only scan jobs use their meter.
    meter: Meter,
    activity: Activity,
    in_live_slot: bool,
}

/// The runner and lister shared by the jobs of one session.
#[derive(Clone)]
struct JobRunners {
    runner: Arc<Runner>,
    lister: Arc<Lister>,
}

impl Worker {
    async fn run(&mut self, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
        tokio::pin!(shutdown);
        let mut costs_poll = interval(COSTS_POLL_INTERVAL);
        let mut corpora_poll = interval(crate::listing::cache::MIN_CHECK_INTERVAL);
        let mut progress_tick = progress_interval();
        loop {
            tokio::select! {
                () = &mut shutdown => return Ok(()),
                event = self.events.recv() => match event {
                    Some(event) => self.handle_event(event),
                    None => return Err(Error::SessionEnded),
                },
                Some(ended) = self.jobs.join_next() => ended.map_err(Error::JobPanicked)?,
                _ = self.tasks.join_next() => return Err(Error::SessionEnded),
                () = self.pool.supervise() => return Err(Error::ScannerThreadExited),
                _ = costs_poll.tick() => if self.costs.is_write_due() { self.write_costs() },
                _ = corpora_poll.tick() => {
                    self.release_removed_corpora();
                    self.report_lost_objects();
                }
                _ = progress_tick.tick() => self.report_progress(),
            }
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Opened { storage_url } => {
                self.cancel_jobs();
                self.storage_url = storage_url;
                self.storage_marker.clear();
                self.runners = None; // cached corpus state is stale if the cluster was restored from a backup
                self.rulesets.reset();
            }
            // Ignore an empty marker: during an upgrade, leadership may move to an older release that sends none.
            Event::StorageMarker(marker) if marker.is_empty() || marker == self.storage_marker => {}
            Event::StorageMarker(marker) => (self.storage_marker, self.runners) = (marker, None),
            Event::Ended => {
                self.cancel_jobs();
                self.runners = None; // the next session may have another storage, so write no costs to this one
            }
            Event::Granted(grant) => self.start_job(*grant),
            Event::Revoked(lease) => self.revoke(lease),
            Event::Steal(event) => self.handle_steal_event(event),
            Event::Watches(watches) => self.replace_watches(watches),
        }
    }

    fn handle_steal_event(&mut self, event: StealEvent) {
        let session = self.session.clone();
        match event {
            StealEvent::OfferRequested(request) => {
                let offer = work_stealing::offer(&self.pool.handle(), request);
                self.jobs.spawn(async move { session.offer_piece(offer).await });
            }
            StealEvent::Completed(done) => work_stealing::accept_results(&self.pool.handle(), &self.metrics, &done),
            StealEvent::Assigned(piece) => {
                std::mem::replace(&mut self.stolen, self.scans.child_token()).cancel();
                let runners = self.runners();
                let activity = self.watchdog.activity();
                self.jobs.spawn(scan_stolen(runners, session, *piece, activity, self.stolen.clone()));
            }
            StealEvent::Cancelled => self.stolen.cancel(),
        }
    }

    fn cancel_jobs(&mut self) {
        self.scans.cancel();
        self.background.cancel();
        self.scans = CancellationToken::new();
        self.background = CancellationToken::new();
    }

    fn start_job(&mut self, grant: v1::Grant) {
        let v1::Grant { lease, attempt, job, is_live_scan, in_live_slot } = grant;
        let Some(lease) = lease.map(LeaseId::from) else { return };
        let Some(job) = job else { return warn!(%lease, "ignoring grant with an unknown job type") };
        let (kind, group, span) = match job {
            Job::Scan(_) => ("scan", &self.scans, info_span!("scan", %lease, attempt)),
            Job::List(_) => ("list", &self.background, info_span!("list", %lease, attempt)),
            Job::ListRange(_) => ("list_range", &self.background, info_span!("list_range", %lease, attempt)),
            Job::LookUp(_) => ("look_up", &self.background, info_span!("look_up", %lease, attempt)),
            Job::Compact(_) => ("compact", &self.background, info_span!("compact", %lease, attempt)),
            Job::Index(_) => ("index", &self.background, info_span!("index", %lease, attempt)),
        };
        let corpus = if let Job::Scan(scan) = &job { scan.corpus.as_ref() } else { None };
        let turn = corpus.map(|corpus| self.pool.handle().register(lease, types::CorpusId(corpus.id), in_live_slot));
        let activity = self.watchdog.activity_for(&job);
        let running = RunningJob { cancel: group.child_token(), meter: Meter::default(), activity, in_live_slot };
        let job =
            supervise_job(self.runners(), self.session.clone(), lease, job, running.clone(), self.draining.clone());
        let priority = is_live_scan.then(|| self.pool.handle().prioritize(lease));
        self.spawn_job(kind, lease, running, job.inspect(move |_| drop((priority, turn))).instrument(span));
    }

    fn replace_watches(&mut self, watches: Vec<v1::Watch>) {
        let limits = watch::Limits {
            buckets_only: self.buckets_only,
            profiles: self.profiles.clone(),
            excluded_dirs: self.excluded_dirs.clone(),
            storage_url: self.storage_url.clone(),
            watchdog: self.watchdog.clone(),
        };
        self.watches.replace(watches, &limits, &mut self.jobs);
    }

    /// Spawns a job. If it ends without a result, releases its lease so that the worker requests another job.
    fn spawn_job(
        &mut self,
        kind: &'static str,
        lease: LeaseId,
        running: RunningJob,
        job: impl Future<Output = JobEnd> + Send + 'static,
    ) {
        let cancel = running.cancel.clone();
        self.leases.retain(|_, job| !job.cancel.is_cancelled());
        self.leases.insert(lease, running);
        let retries = OutageRetries::new(move |reason| warn!(%lease, reason, "storage request failed; repeating it"));
        let job = retries.scope_until(cancel.clone().cancelled_owned(), Box::pin(job));
        let (session, job) = (self.session.clone(), Box::pin(job));
        self.jobs.spawn(with_job_metrics(kind, self.metrics.clone(), async move {
            let _ended = cancel.drop_guard();
            let end = job.await;
            if matches!(end, JobEnd::Dropped) {
                session.release(lease).await;
            }
            end
        }));
    }

    fn revoke(&mut self, lease: LeaseId) {
        if let Some(job) = self.leases.remove(&lease) {
            info!(%lease, "lease revoked");
            job.cancel.cancel();
        }
    }

    /// Reports every running scan, even an unchanged one, because the leader may be new.
    fn report_progress(&self) {
        let progress = |(lease, job): (&LeaseId, &RunningJob)| {
            let (files, bytes) = job.meter.scanned();
            (files > 0 && !job.cancel.is_cancelled()).then(|| v1::JobProgress {
                lease: Some((*lease).into()),
                files,
                bytes,
            })
        };
        let jobs: Vec<_> = self.leases.iter().filter_map(progress).collect();
        if !jobs.is_empty() {
            self.session.report_progress(v1::Progress { jobs });
        }
        self.report_activity();
    }

    fn report_activity(&self) {
        let mut jobs = Vec::new();
        for (lease, job) in self.leases.iter().filter(|(_, job)| !job.cancel.is_cancelled()) {
            // The meter also counts the files that other workers have scanned for the job.
            let steps = job.activity.steps() + u64::from(job.meter.scanned().0);
            jobs.push(v1::JobActivity { lease: Some((*lease).into()), steps, in_live_slot: job.in_live_slot });
        }
        if !jobs.is_empty() {
            let max_quiet_ms = u64::try_from(self.max_quiet.as_millis()).unwrap_or(u64::MAX);
            self.session.report_activity(v1::Activity { jobs, max_quiet_ms });
        }
    }

    /// Returns the session's runners, opening the storage on first use. A failure is retried with the next job.
    fn runners(&mut self) -> Result<JobRunners, String> {
        if let Some(runners) = &self.runners {
            return Ok(runners.clone());
        }
        let store = Store::open_marked(&self.storage_url, &self.storage_marker)
            .map(Store::requiring_conditional_writes)
            .map_err(|error| {
                let reason = chain(&error);
                error!(storage_url = self.storage_url, reason, "cannot open the object storage");
                reason
            })?;
        self.watchdog.set_cluster_storage(store.url());
        let datasets = Arc::clone(&self.datasets);
        let metrics = self.metrics.clone();
        let buckets = Buckets::new(self.buckets_only, self.profiles.clone());
        let buckets = buckets.with_excluded_dirs(self.excluded_dirs.clone());
        let buckets = Arc::new(buckets.with_temp_space(self.temp_space.clone()));
        let inputs = Inputs::new(store.clone(), Arc::clone(&self.rulesets));
        let leader = Arc::clone(&self.client);
        let runner = Runner {
            inputs,
            pool: self.pool.handle(),
            leader: Arc::clone(&leader),
            datasets,
            buckets: Arc::clone(&buckets),
            passwords: self.passwords.clone(),
            metrics,
            false_negatives: Default::default(),
        };
        let lister = Lister::new(store, leader, self.excluded_dirs.clone(), buckets).with_range_files(self.range_files);
        let runners = JobRunners { runner: Arc::new(runner), lister: Arc::new(lister) };
        self.runners = Some(runners.clone());
        Ok(runners)
    }

    fn release_removed_corpora(&mut self) {
        let Some(lister) = self.runners.as_ref().map(|runners| Arc::clone(&runners.lister)) else { return };
        let idle = lister.idle_corpora();
        if !idle.is_empty() {
            self.jobs.spawn(async move { lister.release_removed(idle).await });
        }
    }

    /// Asks the leader to verify the stored objects that this worker has found missing or corrupt.
    fn report_lost_objects(&mut self) {
        let keys = Vec::from_iter(objects::losses::take());
        if keys.is_empty() {
            return;
        }
        let leader = Arc::clone(&self.client);
        self.jobs.spawn(async move {
            let request = v1::VerifySegmentRequest { keys, ..Default::default() };
            if let Err(error) = leader.send(LOSS_REPORT_TIMEOUT, request).await {
                debug!(%error, "failed to report lost objects");
            }
        });
    }

    fn write_costs(&mut self) {
        let Some(JobRunners { runner, lister: _ }) = &self.runners else { return };
        let (costs, store) = (Arc::clone(&self.costs), runner.inputs.store().clone());
        self.jobs.spawn(async move { costs.write(&store).await });
    }

    /// Finishes running scans within `grace_period` and releases the remaining leases. Other jobs are cancelled,
    /// because they can take long and are safe to repeat.
    async fn drain(&mut self, grace_period: Duration) {
        info!(jobs = self.jobs.len(), ?grace_period, "draining");
        self.metrics.set_draining();
        let deadline = Instant::now() + grace_period;
        self.session.drain().await;
        self.draining.cancel();
        self.background.cancel();
        self.stolen.cancel();
        self.watches.stop_all();
        let mut progress_tick = progress_interval();
        let finished = async {
            loop {
                tokio::select! {
                    ended = self.jobs.join_next() => if ended.is_none() { return },
                    _ = progress_tick.tick() => self.report_progress(),
                    // Keep receiving events, so that the session does not block on a full queue.
                    Some(event) = self.events.recv() => match event {
                        Event::Steal(event @ (StealEvent::OfferRequested(_) | StealEvent::Completed(_))) => self.handle_steal_event(event),
                        Event::Steal(StealEvent::Assigned(_) | StealEvent::Cancelled) => {}
                        Event::Revoked(lease) => self.revoke(lease),
                        event @ (Event::Opened { .. } | Event::StorageMarker(_) | Event::Granted(_) | Event::Watches(_) | Event::Ended) => {
                            debug!(?event, "ignored while draining");
                        }
                    },
                }
            }
        };
        if timeout_at(deadline, finished).await.is_err() {
            warn!(jobs = self.jobs.len(), "drain timed out; releasing the remaining jobs");
        }
        self.jobs.abort_all();
        self.events.close(); // events are no longer read, and the session must not block on them
        if let Some(JobRunners { runner, lister: _ }) = &self.runners {
            // Best effort: the last minute of costs is not worth waiting for slow storage.
            let _ = timeout(FINAL_COSTS_TIMEOUT, self.costs.write(runner.inputs.store())).await;
        }
        let goodbye = self.session.goodbye();
        // If `Goodbye` does not arrive, the leader ends the session when it times out.
        if timeout_at(deadline.max(Instant::now() + Duration::from_secs(3)), goodbye).await.is_err() {
            warn!("timed out ending the session");
        }
    }

    async fn shut_down(mut self) {
        self.jobs.shutdown().await;
        self.tasks.shutdown().await;
        let pool = self.pool;
        let _ = tokio::task::spawn_blocking(move || pool.stop()).await;
        info!("scan worker stopped");
    }
}

fn progress_interval() -> Interval {
    let mut ticks = interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Tracks a job in the metrics from start to end, even if it is aborted.
async fn with_job_metrics(kind: &'static str, metrics: Metrics, job: impl Future<Output = JobEnd>) {
    struct Count {
        kind: &'static str,
        metrics: Metrics,
        end: JobEnd,
    }
    impl Drop for Count {
        fn drop(&mut self) {
            self.metrics.job_ended(self.kind, self.end);
        }
    }
    metrics.job_started();
    let mut count = Count { kind, metrics, end: JobEnd::Dropped };
    count.end = job.await;
}

/// Runs a job of any kind, and gives it up if its storage stops answering.
async fn supervise_job(
    runners: Result<JobRunners, String>,
    session: leader::Handle,
    lease: LeaseId,
    job: Job,
    running: RunningJob,
    draining: CancellationToken,
) -> JobEnd {
    let report = give_up::Report::of(&job);
    let job = Box::pin(run_job(runners, session.clone(), lease, job, running.clone()));
    let interrupt = async {
        draining.run_until_cancelled(running.cancel.cancelled()).await;
    };
    match running.activity.supervise(job, interrupt).await {
        Ok(end) => end,
        Err(Stop::Stalled(reason)) if !running.cancel.is_cancelled() => {
            report.send(&session, lease, &running.meter, &reason).await
        }
        Err(Stop::Stalled(_) | Stop::Interrupted) => JobEnd::Dropped,
    }
}

async fn run_job(
    runners: Result<JobRunners, String>,
    session: leader::Handle,
    lease: LeaseId,
    job: Job,
    RunningJob { cancel, meter, .. }: RunningJob,
) -> JobEnd {
    match (job, runners) {
        (Job::Scan(job), runners) => Box::pin(scan(runners, session, lease, job, meter, cancel)).await,
        (Job::List(job), Ok(runners)) => Box::pin(runners.lister.list_job(lease, job, &session, &cancel)).await,
        (Job::ListRange(job), Ok(runners)) => Box::pin(runners.lister.list_range(lease, job, &session, &cancel)).await,
        (Job::LookUp(job), Ok(runners)) => Box::pin(runners.lister.look_up(lease, job, &session, &cancel)).await,
        (Job::Compact(job), Ok(runners)) => maintenance::compact(&runners.runner, lease, &job, &session, &cancel).await,
        (Job::Index(job), Ok(runners)) => maintenance::index(&runners.runner, lease, job, &session, &cancel).await,
        (Job::List(_) | Job::ListRange(_) | Job::LookUp(_), Err(reason)) => fail_listing(&session, lease, reason).await,
        (Job::Compact(_) | Job::Index(_), Err(reason)) => maintenance::fail(&session, lease, &reason).await,
    }
}

async fn scan(
    runners: Result<JobRunners, String>,
    session: leader::Handle,
    lease: LeaseId,
    job: v1::ScanJob,
    meter: Meter,
    cancel: CancellationToken,
) -> JobEnd {
    let started = Instant::now();
    let for_all_targets = |verdict| give_up::results_of(&job, Some(verdict));
    let mut results = match (ScanJob::from_wire(lease, job.clone()), runners) {
        (Ok(job), Ok(runners)) => {
            let mut run = Box::pin(runners.runner.run(&job, &meter, &cancel));
            tokio::select! {
                biased;
                results = &mut run => results,
                () = meter.scans_ended() => {
                    session.share_slot(lease);
                    run.await
                }
            }
        }
        (Err(error), _) => for_all_targets(v1::ruleset_result::Verdict::Failed(chain(&error))),
        (Ok(_), Err(reason)) => for_all_targets(v1::ruleset_result::Verdict::Hindered(reason)),
    };
    if cancel.is_cancelled() {
        debug!("scan dropped");
        return JobEnd::Dropped;
    }
    for result in &mut results {
        if let Some(v1::ruleset_result::Verdict::Hindered(reason)) = &mut result.verdict {
            crate::stall::name_dead_mount(reason);
        }
    }
    log_summary(&job, &results, started.elapsed());
    let mut stopwatch = Stopwatch::start();
    let outcome = session.settle(lease, results, &meter, started.elapsed()).await;
    stopwatch.finish("commit result");
    match outcome {
        RequestOutcome::Accepted => JobEnd::Settled,
        RequestOutcome::Rejected(rejection) => {
            info!(reason = rejection, "result rejected; it was already applied or the lease is lost");
            JobEnd::Refused
        }
        RequestOutcome::SessionEnded => {
            debug!("the session ended before the result was committed");
            JobEnd::Dropped
        }
    }
}

/// Scans files stolen from another worker's job.
async fn scan_stolen(
    runners: Result<JobRunners, String>,
    session: leader::Handle,
    piece: v1::Piece,
    activity: Activity,
    cancel: CancellationToken,
) {
    let v1::Piece { lease: Some(wire_lease), job: Some(job), piece } = piece else { return };
    let lease = LeaseId::from(wire_lease);
    let results = async {
        let job = ScanJob::from_wire(lease, job).map_err(|error| chain(&error))?;
        let piece = rmp_serde::from_slice(&piece).map_err(|error| chain(&error))?;
        Box::pin(runners?.runner.run_stolen(&job, piece, &cancel)).await
    };
    let results = activity.supervise(Box::pin(results), cancel.cancelled()).map(|result| match result {
        Ok(results) => results,
        Err(Stop::Stalled(reason)) => Err(reason),
        Err(Stop::Interrupted) => Err("cancelled".to_owned()),
    });
    let results = match results.instrument(info_span!("piece", %lease)).await {
        _ if cancel.is_cancelled() => return,
        Ok(results) => results.encode(),
        Err(reason) => {
            info!(%lease, reason, "failed to scan stolen files");
            Vec::new()
        }
    };
    session.piece_done(v1::PieceDone { lease: Some(wire_lease), answers: results }).await;
}

/// Logs a summary of the job, and a warning for each failed ruleset.
fn log_summary(job: &v1::ScanJob, results: &[v1::RulesetResult], elapsed: Duration) {
    let (mut findings, mut excepted, mut scanned_bytes) = (0, 0, 0);
    for v1::RulesetResult { ruleset_id, to, verdict } in results {
        match verdict {
            Some(v1::ruleset_result::Verdict::Done(done)) => {
                findings += u64::from(done.findings);
                excepted += done.excepted.len();
                scanned_bytes = scanned_bytes.max(done.scanned_bytes);
            }
            Some(v1::ruleset_result::Verdict::Failed(reason)) => warn!(ruleset_id, to, reason, "scan failed"),
            // Transient failures have already been logged.
            Some(v1::ruleset_result::Verdict::Hindered(_)) | None => {}
        }
    }
    let segment = job.segment.as_ref().map_or(0, |segment| segment.ordinal);
    let files = job.segment.as_ref().map_or(0, |segment| segment.files);
    info!(segment, files, rulesets = results.len(), findings, excepted, scanned_bytes, ?elapsed, "segment scanned");
}

/// Fails a listing or a look-up that could not start.
async fn fail_listing(session: &leader::Handle, lease: LeaseId, reason: String) -> JobEnd {
    warn!(reason, "listing failed");
    JobEnd::from(session.settle_listing(lease, v1::settle_listing::Result::Failed(reason)).await)
}
