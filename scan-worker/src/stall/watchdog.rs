//! Times all accesses to storage, and decides when a job has stalled.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, atomic::Ordering::Relaxed},
    time::Duration,
};

use protocol::{causes::STORAGE_SILENT, v1::grant::Job};
use store::PendingRead;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};
use types::{Digest, Lock as _};
use url::Url;

use super::{
    Activity, Call, Phase,
    hung_files::HungFiles,
    limits::{self, Admission, Location, SilentThread},
    mounts::MountTable,
    probe::{Access, Probe},
};
use crate::metrics::Metrics;

/// Maximum time between checks. A short stall timeout gets 40 checks.
const MAX_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum silence after which an access is [`Phase::Blocked`]. With a short stall timeout, it is 1/8 of that.
const MAX_BLOCKED_AFTER: Duration = Duration::from_secs(5);

/// The monitor of a worker's jobs. Clones refer to the same one.
#[derive(Clone)]
pub(crate) struct Watchdog(Arc<Shared>);

struct Shared {
    timeout: Duration,
    metrics: Metrics,
    /// The URL of the cluster's own storage, once a job has opened it.
    cluster_storage: Mutex<Option<Url>>,
    watched: Mutex<Watched>,
    /// The threads without an answer at the latest check.
    silent: Mutex<Vec<SilentThread>>,
    /// No other lock may be taken while this one is held, except that of a heartbeat.
    hung_files: Mutex<HungFiles>,
}

#[derive(Default)]
struct Watched {
    jobs: Vec<WatchedJob>,
    calls: Vec<WatchedCall>,
}

struct WatchedJob {
    activity: Activity,
    reads: Silence,
    /// `None` for work that no job waits behind.
    steps: Option<u64>,
    /// The probe of the bucket during the current silence.
    probe: Option<Probe>,
}

struct WatchedCall {
    call: Call,
    silence: Silence,
    /// The corpus's mounts when the call was first found blocked.
    mounts: Option<Digest>,
    /// The probe of the directory during the current silence.
    probe: Option<Probe>,
    /// See [`SilentThread::is_on_hung_file`]. It stays set when the file is forgotten.
    is_on_hung_file: bool,
}

/// The time for which a counter has not changed. It adds up checks, so a pause of the whole process does not count.
#[derive(Default)]
struct Silence {
    counter: u64,
    duration: Duration,
}

impl Silence {
    /// Returns whether the counter has changed.
    fn update(&mut self, counter: u64, waited: Duration) -> bool {
        let has_changed = std::mem::replace(&mut self.counter, counter) != counter;
        self.duration = if has_changed { Duration::ZERO } else { self.duration + waited };
        has_changed
    }
}

impl Watchdog {
    pub(crate) fn new(timeout: Duration, metrics: Metrics) -> Self {
        Self(Arc::new(Shared {
            timeout,
            metrics,
            cluster_storage: Mutex::default(),
            watched: Mutex::default(),
            silent: Mutex::default(),
            hung_files: Mutex::default(),
        }))
    }

    /// Records the URL of the cluster's own storage, so that its silence is not blamed on a corpus.
    pub(crate) fn set_cluster_storage(&self, url: &str) {
        // A store has parsed the same URL.
        *self.0.cluster_storage.locked() = Url::parse(url).ok();
    }

    /// Returns the activity for a granted job. No scan waits behind a listing, so the steps of periodic listings must
    /// not hide a pool that has stopped.
    pub(crate) fn activity_for(&self, job: &Job) -> Activity {
        match job {
            Job::Scan(_) | Job::Compact(_) | Job::Index(_) => self.activity(),
            Job::List(_) | Job::ListRange(_) | Job::LookUp(_) => self.side_activity(),
        }
    }

    /// Returns the activity for work that other jobs may wait behind.
    pub(crate) fn activity(&self) -> Activity {
        self.watch_job(Some(0))
    }

    /// Returns the activity for an order or a watch. Its steps do not count for the jobs that are queueing.
    pub(crate) fn side_activity(&self) -> Activity {
        self.watch_job(None)
    }

    fn watch_job(&self, steps: Option<u64>) -> Activity {
        let activity = Activity::new(self.clone());
        let job = WatchedJob { activity: activity.clone(), reads: Silence::default(), steps, probe: None };
        self.0.watched.locked().jobs.push(job);
        activity
    }

    pub(super) fn watch_call(&self, call: Call) {
        let call = WatchedCall { call, silence: Silence::default(), mounts: None, probe: None, is_on_hung_file: false };
        self.0.watched.locked().calls.push(call);
    }

    pub(super) fn hung_files(&self) -> MutexGuard<'_, HungFiles> {
        self.0.hung_files.locked()
    }

    pub(super) fn admit(&self, location: &Location) -> Admission {
        // Only directories have stuck threads, so those of others are no reason to refuse a bucket.
        if crate::origin::Bucket::is_url(&location.url) {
            return Admission::Admit;
        }
        limits::admit(&self.0.silent.locked(), location, self.0.timeout)
    }

    pub(crate) fn interval(&self) -> Duration {
        MAX_INTERVAL.min(self.0.timeout / 40)
    }

    pub(crate) async fn run(&self) -> ! {
        let mut checks = interval(self.interval());
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            checks.tick().await;
            self.check();
        }
    }

    /// Advances all clocks by one interval.
    pub(super) fn check(&self) {
        let Watched { jobs, calls } = &mut *self.0.watched.locked();
        calls.retain_mut(|watched| self.check_call(watched));
        self.check_hung_files(calls);
        self.record_silent(calls);
        jobs.retain(|job| Arc::strong_count(&job.activity.0) > 1);
        let blocked: Vec<_> =
            calls.iter().map(|watched| &watched.call).filter(|call| call.phase() != Phase::Answering).collect();
        let mut has_advanced = false;
        for job in jobs.iter_mut() {
            let of_reads = self.check_reads(job);
            let own = blocked.iter().filter(|call| Arc::ptr_eq(&call.0.activity.0, &job.activity.0));
            let phase = own.map(|call| call.phase()).fold(of_reads, Phase::max);
            job.activity.0.phase.send_if_modified(|old| std::mem::replace(old, phase) != phase);
            if let Some(before) = &mut job.steps {
                let steps = job.activity.own_steps();
                has_advanced |= std::mem::replace(before, steps) != steps;
            }
        }
        for WatchedJob { activity: Activity(job), .. } in jobs.iter() {
            if has_advanced && job.queueing.load(Relaxed) > 0 && *job.phase.borrow() == Phase::Answering {
                job.steps_ahead.fetch_add(1, Relaxed);
            }
        }
    }

    /// Updates the phase of a call. Returns `false` once the call has ended.
    fn check_call(&self, watched: &mut WatchedCall) -> bool {
        let WatchedCall { call, silence, mounts, probe, is_on_hung_file } = watched;
        let has_ended = Arc::strong_count(&call.0) == 1;
        let waited = if call.0.is_excused.load(Relaxed) { Duration::ZERO } else { self.interval() };
        if silence.update(call.heartbeat().beats(), waited) {
            call.0.activity.step();
            *mounts = None;
            *probe = None;
            *is_on_hung_file = false;
        }
        let phase = if has_ended { Phase::Answering } else { self.phase_after(silence.duration) };
        let tenant = &call.0.location.tenant;
        match (call.phase() == Phase::Stuck, phase == Phase::Stuck) {
            (false, true) => {
                warn!(%tenant, path = call.path(), "thread is stuck on storage that does not answer");
                if let (Some(probe), Some(awaited)) = (probe.take(), call.access()) {
                    self.record_hung(&call.0.location, &probe, |access| access.file == awaited.file);
                }
                // This precedes the new phase, at which the pool kills the thread's scanners.
                let path = call.path();
                call.0.activity.stall(format!("{}; {}", self.describe(&path), MountTable::read().advice_for(&path)));
            }
            (true, false) => info!(%tenant, path = call.path(), "stuck thread has returned"),
            (false, false) | (true, true) => {}
        }
        *call.0.phase.locked() = phase;
        !has_ended
    }

    /// Returns the phase of a job's requests to buckets.
    fn check_reads(&self, job: &mut WatchedJob) -> Phase {
        let reads = &job.activity.0.reads;
        // The clock pauses between a timeout and its retry.
        let is_waiting = reads.is_waiting();
        if job.reads.update(reads.answers(), if is_waiting { self.interval() } else { Duration::ZERO }) {
            job.probe = None;
        }
        if job.probe.is_none() && self.is_probe_due(&job.reads) {
            let mut suspects: Vec<_> = job.activity.0.downloads.locked().values().cloned().collect();
            suspects.retain(Access::is_requested);
            job.probe = Some(self.start_probe(&job.activity, suspects, BTreeSet::new()));
        }
        let phase = if is_waiting { self.phase_after(job.reads.duration) } else { Phase::Answering };
        if phase == Phase::Stuck {
            if let Some(probe) = job.probe.take() {
                let location = job.activity.0.location.locked().clone();
                let awaited = job.activity.0.downloads.locked().clone();
                self.record_hung(&location, &probe, |access| awaited.contains_key(&access.entry().key));
            }
            // The last read may have ended since the check, and the job then continues.
            if let Some(reason) = self.describe_silence(&reads.pending()) {
                job.activity.stall(reason);
            }
        }
        phase
    }

    /// Returns the reason for the stall of a job whose `reads` are all silent, or `None` if there are none.
    fn describe_silence(&self, reads: &[PendingRead]) -> Option<String> {
        let storage = self.0.cluster_storage.locked().clone();
        let is_of_cluster = |read: &&PendingRead| storage.as_ref().is_some_and(|url| url.as_str() == &*read.store_url);
        match reads.iter().find(is_of_cluster) {
            Some(read) => Some(format!("{STORAGE_SILENT}: {}", self.describe(&read.location))),
            None => Some(self.describe(&reads.last()?.location)),
        }
    }

    /// Starts the probes of directories that are due, and compares the hung files with the threads that still wait.
    fn check_hung_files(&self, calls: &mut [WatchedCall]) {
        let silent = calls.iter().map(|watched| &watched.call).filter(|call| call.phase() != Phase::Answering);
        let awaited: Vec<_> = silent.map(|call| (call.0.location.clone(), call.heartbeat().key())).collect();
        for watched in calls.iter_mut().filter(|watched| watched.call.phase() != Phase::Answering) {
            let call = &watched.call;
            let job = &call.0.activity;
            let location = &call.0.location;
            if watched.probe.is_none()
                && self.is_probe_due(&watched.silence)
                && !job.0.is_probing.load(Relaxed)
                && let Some(access) = call.access()
            {
                let keys = awaited.iter().filter(|(other, _)| other == location).map(|(_, key)| key.clone()).collect();
                watched.probe = Some(self.start_probe(job, vec![access], keys));
            }
            if !watched.is_on_hung_file {
                let key = call.heartbeat().key();
                watched.is_on_hung_file =
                    call.0.follows_answer.load(Relaxed) || self.hung_files().contains_key(location, &key);
            }
        }
        self.hung_files().expire(self.interval(), |location, key| {
            awaited.iter().any(|(other_location, other_key)| other_key == key && other_location == location)
        });
    }

    fn is_probe_due(&self, silence: &Silence) -> bool {
        (self.0.timeout / 2..self.0.timeout).contains(&silence.duration)
    }

    /// Starts a probe that avoids the files with `silent_keys`, and those that are known to hang.
    fn start_probe(&self, job: &Activity, suspects: Vec<Access>, mut silent_keys: BTreeSet<Vec<u8>>) -> Probe {
        let location = job.0.location.locked().clone();
        silent_keys.extend(self.hung_files().keys(&location).cloned());
        Probe::start(job, suspects, silent_keys, self.0.timeout / 4)
    }

    /// Remembers the files that `probe` has found hung, if they have still not answered.
    fn record_hung(&self, location: &Location, probe: &Probe, is_awaited: impl Fn(&Access) -> bool) {
        for access in probe.hung_files().iter().filter(|access| is_awaited(access)) {
            let path = corpus::display_key(&access.origin.path_of(access.entry()));
            warn!(tenant = %location.tenant, path, "file does not answer, although its storage does");
            let directory = probe.hung_directory(access);
            if let Some(directory) = directory {
                let directory = corpus::display_key(directory);
                warn!(tenant = %location.tenant, directory, "directory does not answer, although its storage does");
            }
            let neighbors = directory.and_then(|directory| access.keys_in(directory));
            self.hung_files().insert(location, access.entry(), neighbors);
        }
    }

    fn record_silent(&self, calls: &mut [WatchedCall]) {
        let mut table = None;
        let mut silent = Vec::new();
        for watched in calls.iter_mut().filter(|watched| watched.call.phase() != Phase::Answering) {
            let WatchedCall { call, silence, mounts, is_on_hung_file, .. } = watched;
            let table = table.get_or_insert_with(MountTable::read);
            let current = table.digest_of(&call.0.location.url);
            silent.push(SilentThread {
                location: call.0.location.clone(),
                path: call.path(),
                advice: table.advice_for(&call.path()),
                phase: call.phase(),
                silence: silence.duration,
                predates_mounts: *mounts.get_or_insert(current) != current,
                is_on_hung_file: *is_on_hung_file,
            });
        }
        self.0.metrics.set_stuck_threads(silent.iter().filter(|thread| thread.phase == Phase::Stuck).count());
        *self.0.silent.locked() = silent;
    }

    fn phase_after(&self, silence: Duration) -> Phase {
        if silence >= self.0.timeout {
            Phase::Stuck
        } else if silence >= MAX_BLOCKED_AFTER.min(self.0.timeout / 8) {
            Phase::Blocked
        } else {
            Phase::Answering
        }
    }

    fn describe(&self, path: &str) -> String {
        format!("no answer for {:?} from {path}", self.0.timeout)
    }
}

impl std::fmt::Debug for Watchdog {
    /// Omits the jobs, which refer back to the watchdog.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watchdog").field("timeout", &self.0.timeout).finish_non_exhaustive()
    }
}
