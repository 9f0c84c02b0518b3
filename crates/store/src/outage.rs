//! Repeats a job's failed requests through a short storage outage, so that the job does not lose its work.
//!
//! The client library gives up after a few seconds. That suits a job that has just started, because its failure is
//! reported promptly and costs nothing. A job that has downloaded or scanned much would repeat all of that.
//!
//! The retries belong to the task that runs the job, so they cover every store that it uses. A bucket's requests are
//! repeated by [`crate::outage_client`], broken downloads by [`crate::resume`], and those to a directory here.

use std::{
    fmt,
    hash::{BuildHasher as _, RandomState},
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use types::Lock as _;

use crate::{Error, Store};

/// Maximum time for which one request is repeated.
///
/// It exceeds the 3 minutes after which the client library stops its own retries, so the two do not multiply. It is less
/// than the 5 minutes for which the credentials in a signed request stay valid.
const MAX_OUTAGE: Duration = Duration::from_mins(4);
/// Minimum time after a request was given up during which no other is repeated. The job needs it to classify the error.
const COOLDOWN: Duration = Duration::from_mins(1);
const REPORT_INTERVAL: Duration = Duration::from_mins(1);
/// A job has work to lose once it has received this many bytes from buckets.
const MIN_WORK_BYTES: u64 = 1 << 20;
/// A job also has work to lose once it has run for this long, unless the storage was failing already.
const MIN_WORK_TIME: Duration = Duration::from_secs(10);
/// Bounds of the delay before a retry, which is a quarter of the time since the first failure.
const DELAY_BOUNDS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

tokio::task_local! {
    static CURRENT: OutageRetries;
}

/// The retries of one job. Clones share their state.
#[derive(Clone)]
pub struct OutageRetries(Arc<Shared>);

struct Shared {
    started_at: Instant,
    state: Mutex<State>,
    is_cancelled: watch::Sender<bool>,
    on_outage: Box<dyn Fn(&str) + Send + Sync>,
}

/// Decides whether a job repeats a request. Times are measured from the start of the job.
#[derive(Default)]
struct State {
    received_bytes: u64,
    has_work: bool,
    /// Whether the latest request has failed.
    is_failing: bool,
    reported_at: Option<Duration>,
    gave_up_at: Option<Duration>,
    /// Whether no request has succeeded since `gave_up_at`.
    is_down: bool,
}

impl State {
    fn on_request(&mut self, now: Duration) {
        self.has_work |= !self.is_failing && now >= MIN_WORK_TIME;
    }

    fn on_response(&mut self, bytes: u64) {
        self.received_bytes = self.received_bytes.saturating_add(bytes);
        self.has_work |= self.received_bytes >= MIN_WORK_BYTES;
        self.is_failing = false;
        self.is_down = false;
    }

    /// Returns the delay before the next attempt of a request, or `None` if there is none.
    fn on_failure(&mut self, failing_since: Duration, now: Duration) -> Option<Duration> {
        self.is_failing = true;
        if !self.has_work || self.is_down || self.gave_up_at.is_some_and(|at| now < at + COOLDOWN) {
            return None;
        }
        let outage = now.saturating_sub(failing_since);
        if outage >= MAX_OUTAGE {
            self.gave_up_at = Some(now);
            self.is_down = true;
            return None;
        }
        Some((outage / 4).clamp(DELAY_BOUNDS.0, DELAY_BOUNDS.1))
    }

    /// Returns whether to report a retry, and then counts it as reported.
    fn take_report(&mut self, now: Duration) -> bool {
        let is_due = self.reported_at.is_none_or(|at| now >= at + REPORT_INTERVAL);
        if is_due {
            self.reported_at = Some(now);
        }
        is_due
    }
}

impl OutageRetries {
    /// Creates the retries of a job that starts now. `on_outage` receives the error of a repeated request, at most once
    /// per minute.
    pub fn new(on_outage: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(Shared {
            started_at: Instant::now(),
            state: Mutex::default(),
            is_cancelled: watch::Sender::new(false),
            on_outage: Box::new(on_outage),
        }))
    }

    /// Returns the retries of the current task, to pass them to a task that it spawns.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Applies these retries to the requests of `work`.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Like [`Self::scope`], but ends all retries when `cancelled` completes. `job` still runs to its end.
    pub async fn scope_until<F: Future>(self, cancelled: impl Future<Output = ()>, job: F) -> F::Output {
        let mut job = pin!(self.clone().scope(job));
        tokio::select! {
            output = &mut job => return output,
            () = cancelled => {}
        }
        self.0.is_cancelled.send_replace(true);
        job.await
    }
}

impl fmt::Debug for OutageRetries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OutageRetries")
    }
}

/// The attempts of one request.
pub(crate) struct Attempts {
    job: Arc<Shared>,
    failing_since: Option<Duration>,
}

impl Attempts {
    /// Starts a request. Returns `None` if the current task has no [`OutageRetries`].
    pub(crate) fn start() -> Option<Self> {
        let OutageRetries(job) = OutageRetries::current()?;
        job.state.locked().on_request(job.started_at.elapsed());
        Some(Self { job, failing_since: None })
    }

    /// Records that the storage has responded, with `bytes` bytes of content.
    pub(crate) fn record_response(&self, bytes: u64) {
        self.job.state.locked().on_response(bytes);
    }

    /// Records a failure, and waits until the request should be repeated. Returns `false` if it must fail instead.
    pub(crate) async fn back_off(&mut self, reason: &str) -> bool {
        let now = self.job.started_at.elapsed();
        let delay = self.job.state.locked().on_failure(*self.failing_since.get_or_insert(now), now);
        let Some(delay) = delay else { return false };
        if self.job.state.locked().take_report(now) {
            (self.job.on_outage)(reason);
        }
        // Jitter keeps requests that failed together from returning together.
        let percent = 75 + u32::try_from(RandomState::new().hash_one(0_u8) % 50).unwrap_or(0);
        let mut is_cancelled = self.job.is_cancelled.subscribe();
        tokio::select! {
            () = sleep(delay * percent / 100) => true,
            _ = is_cancelled.wait_for(|is_cancelled| *is_cancelled) => false,
        }
    }
}

impl Store {
    /// Runs `operation`. Repeats it while this is a directory that is unmounted or returns I/O errors.
    pub(crate) async fn repeat_if_local<'a, T>(
        &self,
        operation: impl Fn() -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let attempts = if self.is_local() { Attempts::start() } else { None };
        let Some(mut attempts) = attempts else { return operation().await };
        loop {
            let error = match operation().await {
                Err(error) if error.is_local_outage() => error,
                result => {
                    attempts.record_response(0);
                    return result;
                }
            };
            if !Box::pin(attempts.back_off(&error.summary())).await {
                return Err(error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use bytes::Bytes;
    use tokio::sync::Notify;

    use super::*;

    /// Fails a request from second `start` until it is given up. Returns the seconds for which it was repeated.
    fn repeated_secs(state: &mut State, start: u64) -> u64 {
        let start = Duration::from_secs(start);
        let mut now = start;
        state.on_request(now);
        while let Some(delay) = state.on_failure(start, now) {
            now += delay;
        }
        (now - start).as_secs() / 10 * 10
    }

    #[test]
    fn only_a_job_with_work_to_lose_repeats_a_request() {
        let mut state = State::default();
        state.on_response(MIN_WORK_BYTES - 1);
        assert_eq!(repeated_secs(&mut state, 9), 0);
        assert_eq!(repeated_secs(&mut state, 60), 0, "the job has spent its time on failures");
        state.on_response(1);
        assert_eq!(repeated_secs(&mut state, 61), 240);
        assert_eq!(repeated_secs(&mut State::default(), 10), 240);
    }

    #[test]
    fn job_waits_only_once_for_one_failure() {
        let mut state = State::default();
        assert_eq!([100, 1_000].map(|start| repeated_secs(&mut state, start)), [240, 0]);
        state.on_response(0);
        assert_eq!(repeated_secs(&mut state, 2_000), 240, "this is another outage");
        state.on_response(0);
        assert_eq!(repeated_secs(&mut state, 2_250), 0, "the storage works, so the object is damaged");
    }

    /// Returns a store whose volume is not mounted, and a function that mounts it. It has the object `old`.
    async fn unmounted(dir: &tempfile::TempDir) -> (Store, impl Fn() + Send + Sync + use<>) {
        let mount_point = dir.path().join("mount");
        let volume = dir.path().join("volume");
        let store = Store::open(&format!("file://{}", mount_point.display())).unwrap().requiring_marker("marker");
        store.write_marker().await.unwrap();
        store.put("old", Bytes::from_static(b"rows")).await.unwrap();
        fs::rename(&mount_point, &volume).unwrap();
        (store, move || fs::rename(&volume, &mount_point).unwrap())
    }

    fn with_work(on_outage: impl Fn() + Send + Sync + 'static) -> OutageRetries {
        let retries = OutageRetries::new(move |reason| {
            assert!(reason.ends_with("check that it is mounted"), "{reason}");
            on_outage();
        });
        retries.0.state.locked().on_response(MIN_WORK_BYTES);
        retries
    }

    #[tokio::test]
    async fn requests_to_a_directory_wait_until_it_is_mounted_again() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (store, mount) = unmounted(&dirs[0]).await;
        with_work(mount).scope(store.put("new", Bytes::from_static(b"more"))).await.unwrap();
        assert_eq!(store.get("new").await.unwrap(), "more");

        let (store, mount) = unmounted(&dirs[1]).await;
        assert_eq!(with_work(mount).scope(store.get("old")).await.unwrap(), "rows");
    }

    #[tokio::test]
    async fn cancellation_ends_the_wait() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _mount) = unmounted(&dir).await;
        let has_failed = Arc::new(Notify::new());
        let on_outage = Arc::clone(&has_failed);
        let job = with_work(move || on_outage.notify_one()).scope_until(has_failed.notified(), store.get("old"));
        let result = tokio::time::timeout(testkit::TIMEOUT, job).await.unwrap();
        assert!(matches!(result, Err(Error::MarkerMissing { .. })));
    }
}
