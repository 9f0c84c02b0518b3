//! Runs a delivery task for each alert destination and lane while this orchestrator is the leader. Also handles
//! requests for a destination's status and for test alerts.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use formats::{Alert, Subject};
use outbound::{Keyring, Proxy};
use scheduling::{Lane, State};
use store::Store;
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};
use types::{CorpusKey, DestinationKey, DestinationSpec, FindingPolicy, Lock as _};

use crate::{
    Host, Status, counter,
    endpoint::Endpoint,
    ledger::Reply,
    matchers::SeverityWatch,
    reader::Reader,
    response::Attempt,
    sender::Sender,
    shared::{Context, Shared, Signal},
    verdicts::{Bucket, VerdictSender},
};

/// Minimum interval between checks of the replicated state, which can change thousands of times per second.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum interval between checks of the replicated state. Polling is needed because a member can lose leadership
/// without any state change.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_TESTS: usize = 16;
/// Time after sending a test alert by which Splunk must confirm that it was indexed. A user is waiting for the result.
const TEST_CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for checking a bucket. Other changes of destinations and feeds wait for it.
const BUCKET_CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// Delivers the alerts of all tenants.
pub struct Engine {
    context: Arc<Context>,
    running: Mutex<BTreeMap<DestinationKey, Task>>,
    tests: Semaphore,
}

struct Task {
    /// Indexed by [`Lane`].
    lanes: Arc<[Shared; 2]>,
    handles: [AbortHandle; 3],
    severities: SeverityWatch,
}

/// The parts of the replicated state that a destination's tasks must react to.
struct Wanted {
    generation: u64,
    signals: [Signal; 2],
    policy: Option<Arc<FindingPolicy>>,
}

impl Task {
    /// Counts the pending alerts again if a severity override has changed. The sender cannot do that while it is idle.
    fn update_policy(&mut self, policy: Option<Arc<FindingPolicy>>) {
        if self.severities.update(policy.as_ref()) {
            self.lanes.iter().for_each(Shared::recount);
        }
    }
}

/// The result of sending a test alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestOutcome {
    /// The alert's ID.
    pub id: String,
    /// The HTTP status of the response, or `None` if the receiver did not respond.
    pub http_status: Option<u16>,
    /// The reason why the test failed, or `None` if the receiver accepted the alert.
    pub error: Option<String>,
    pub elapsed: Duration,
}

/// The reason why a test alert could not be attempted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TestError {
    #[error("there is no such destination; `dragnet alerts list` shows them")]
    Unknown,
    #[error("the destination is not approved; ask an administrator to run `dragnet alerts approve`")]
    NotApproved,
    #[error("{MAX_CONCURRENT_TESTS} tests are already running; try again in a few seconds")]
    Busy,
}

impl Engine {
    /// Creates an engine. Links in alerts point to `web_url`, unless the destination sets its own web UI address.
    /// Each destination that writes tags verifies each of them once in the cluster `cluster_id`, or continuously at
    /// the rate `verify_tags_per_s`.
    pub fn new(
        host: Arc<dyn Host>,
        store: Store,
        keyring: Keyring,
        web_url: Option<String>,
        proxy: Proxy,
        cluster_id: String,
        verify_tags_per_s: Option<u32>,
    ) -> Self {
        let (sender_readers, counter_readers) = (Reader::for_lanes(store.clone()), Reader::for_lanes(store.clone()));
        let context = Arc::new(Context {
            host,
            sender_readers,
            counter_readers,
            store,
            keyring,
            web_url,
            proxy,
            cluster_id,
            verify_tags_per_s,
        });
        Self { context, running: Mutex::default(), tests: Semaphore::new(MAX_CONCURRENT_TESTS) }
    }

    /// Delivers alerts while this member is the leader. Never returns. Dropping the future stops all deliveries.
    ///
    /// # Panics
    /// Panics if a delivery task panics.
    pub async fn run(&self) {
        let (mut changes, mut tasks) = (self.context.host.watch_state(), JoinSet::new());
        self.running.locked().clear();
        loop {
            changes.mark_unchanged();
            self.reconcile(&mut tasks);
            while let Some(ended) = tasks.try_join_next() {
                if let Some(panic) = ended.err().and_then(|error| error.try_into_panic().ok()) {
                    std::panic::resume_unwind(panic);
                }
            }
            sleep(MIN_CHECK_INTERVAL).await;
            let _ = timeout(MAX_CHECK_INTERVAL, changes.changed()).await;
        }
    }

    /// Returns a destination's status, or `None` if the destination does not exist. Only the leader counts pending
    /// alerts.
    pub fn status(&self, key: &DestinationKey) -> Option<Status> {
        let lanes = self.lanes(key);
        let observed = lanes.as_deref().map(|lanes| {
            (lanes[0].generation, lanes.each_ref().map(|lane| lane.observed().clone()), lanes[0].last_loss().clone())
        });
        self.context.host.read(|state| {
            let destination = state.destination(key)?;
            let observed = observed.filter(|(generation, ..)| *generation == destination.generation);
            let (_, observed, last_loss) = observed.unwrap_or_default();
            Some(
                Status { last_loss, ..Status::new(destination, state.alerts(&key.tenant)?, observed) }
                    .with_verdicts(state, key)
                    .with_dropped_events(state, key),
            )
        })
    }

    /// Fails while the pending alerts of any destination cannot be read. A receiver's failures are only in its
    /// destination's status.
    pub fn check(&self) -> Result<(), String> {
        for lane in self.running.locked().values().flat_map(|task| task.lanes.iter()) {
            if let Some(error) = &lane.observed().count_error {
                return Err(format!("destination {}: {error}", lane.key));
            }
        }
        Ok(())
    }

    /// Sends one test alert, without retries. Works even if the destination is paused. The alert is not included in the
    /// destination's delivery counts. For a destination that writes tags, [checks its bucket](Self::check_bucket).
    pub async fn test(&self, key: &DestinationKey) -> Result<TestOutcome, TestError> {
        let _permit = self.tests.try_acquire().map_err(|_| TestError::Busy)?;
        let spec = self.context.host.read(|state| {
            let destination = state.destination(key).ok_or(TestError::Unknown)?;
            destination.is_approved().then(|| destination.spec.clone()).ok_or(TestError::NotApproved)
        })?;
        let alert = Arc::new(Alert { at: self.context.host.now(), subject: Subject::Test });
        let (id, started) = (alert.id(key.tenant.0.as_str()).to_string(), Instant::now());
        let attempt = match Endpoint::open(&self.context, key, &spec).await {
            Ok(_) if spec.writes_tags() => match self.check_bucket(key, &spec).await {
                Ok(()) => Attempt {
                    reply: Reply::Accepted,
                    http_status: Some(200),
                    message: String::new(),
                    retry_after: None,
                },
                Err(message) => Attempt::unavailable(message),
            },
            Ok(endpoint) => endpoint.send(vec![alert], sleep(TEST_CONFIRMATION_TIMEOUT)).await,
            Err(message) => Attempt::unavailable(message),
        };
        let error = (attempt.reply != Reply::Accepted).then_some(attempt.message);
        if let Some(lanes) = self.lanes(key).filter(|_| error.is_none()) {
            lanes.iter().for_each(|shared| shared.signal.send_modify(|signal| signal.passed_tests += 1));
        }
        Ok(TestOutcome { id, http_status: attempt.http_status, error, elapsed: started.elapsed() })
    }

    /// Checks that a destination that writes tags can reach its corpus's bucket, and that the bucket has versioning.
    /// The caller must have an administrator's approval. The error is a message for users.
    pub async fn check_bucket(&self, key: &DestinationKey, spec: &DestinationSpec) -> Result<(), String> {
        let Some(name) = spec.tagged_corpus() else { return Ok(()) };
        let corpus = CorpusKey { tenant: key.tenant.clone(), name: name.clone() };
        let url = self.context.host.read(|state| Some(state.gate(state.corpus_id(&corpus)?)?.corpus.spec.url.clone()));
        let url = url.ok_or_else(|| format!("corpus {name} does not exist, or has no gating ruleset"))?;
        let endpoint = Endpoint::open(&self.context, key, spec).await?;
        let check = async { Bucket::open(&endpoint, &url).await?.check_versioning().await };
        let checked = timeout(BUCKET_CHECK_TIMEOUT, Box::pin(check)).await;
        let sts = if spec.role_arn.is_some() { " or STS" } else { "" };
        checked.map_err(|_| format!("{}{sts} did not respond in time; check the URL", spec.origin))?
    }

    /// Starts, wakes and stops delivery tasks to match the destinations in the replicated state.
    fn reconcile(&self, tasks: &mut JoinSet<()>) {
        let wanted = if self.context.host.is_leader() { self.context.host.read(signals) } else { BTreeMap::new() };
        let mut running = self.running.locked();
        running.retain(|key, task| {
            let is_wanted = wanted.get(key).is_some_and(|it| it.generation == task.lanes[0].generation);
            if !is_wanted {
                task.handles.iter().for_each(AbortHandle::abort);
            }
            is_wanted
        });
        for (key, Wanted { generation, signals, policy }) in wanted {
            let task = running.entry(key).or_insert_with_key(|key| self.spawn(tasks, key, generation));
            task.update_policy(policy);
            for (shared, new) in task.lanes.iter().zip(signals) {
                shared.signal.send_if_modified(|signal| {
                    let new = Signal { passed_tests: signal.passed_tests, ..new };
                    std::mem::replace(signal, new) != new
                });
            }
        }
    }

    fn spawn(&self, tasks: &mut JoinSet<()>, key: &DestinationKey, generation: u64) -> Task {
        let lanes = Arc::new(Shared::of_lanes(key, generation));
        let [retroactive, live] = Lane::ALL.map(|lane| {
            let (context, lanes) = (Arc::clone(&self.context), Arc::clone(&lanes));
            tasks.spawn(async move {
                let own = &lanes[lane as usize];
                tokio::join!(Box::pin(Sender::new(&context, own).run()), Box::pin(counter::run(&context, own)));
            })
        });
        let (context, shared) = (Arc::clone(&self.context), Arc::clone(&lanes));
        let verdicts = tasks
            .spawn(async move { Box::pin(VerdictSender::new(&context, &shared[Lane::Live as usize]).run()).await });
        Task { lanes, handles: [retroactive, live, verdicts], severities: SeverityWatch::default() }
    }

    fn lanes(&self, key: &DestinationKey) -> Option<Arc<[Shared; 2]>> {
        self.running.locked().get(key).map(|task| Arc::clone(&task.lanes))
    }
}

/// Returns the destinations whose tenants this cell serves. A changed signal wakes the destination's tasks.
fn signals(state: &State) -> BTreeMap<DestinationKey, Wanted> {
    let served = state.destinations().filter(|(key, _)| state.check_write(&key.tenant).is_ok());
    let signals = served.filter_map(|(key, destination)| {
        let (revision, overflowed, is_active) = (destination.revision, destination.overflowed, destination.is_active());
        let alerts = state.alerts(&key.tenant)?;
        let signal =
            |lane| Signal { revision, end: alerts.outbox_of(lane).end(), overflowed, is_active, passed_tests: 0 };
        let signals = Lane::ALL.map(signal);
        let policy = state.policy(&key.tenant).cloned();
        Some((key, Wanted { generation: destination.generation, signals, policy }))
    });
    signals.collect()
}
