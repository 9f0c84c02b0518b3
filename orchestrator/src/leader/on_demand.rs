//! Assigns on-demand requests (orders), such as single-file scans, to workers.
//!
//! Each worker reserves one scanner for these requests, and registers the scanner on a dedicated stream. Assignments
//! are kept only in the leader's memory, so clients retry unfinished scans after a change of leader.
//!
//! Each [`Lane`] has its own slots and its own limit of waiting callers.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use protocol::v1;
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::{Instant, timeout_at},
};
use types::{Digest, Lock as _, Tenant};

use super::{
    demand::{Demand, Pool},
    lane::Lane,
};

/// Maximum number of callers waiting in one lane. Further callers are rejected as busy.
const MAX_WAITING: usize = 256;
/// Timeout for finding a free worker. Long enough for other scans to finish and for workers to reconnect after a
/// failover.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that an on-demand request other than a scan waits if no suitable worker is connected. It allows for several
/// reconnection attempts, which workers make every 200 ms.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of chunks in flight from a worker during a file download. Together the chunks take 1 MiB.
pub(crate) const DOWNLOAD_CREDITS: u32 = 4;

pub(crate) type OrderSender = mpsc::Sender<v1::ScanOrder>;
/// Receives a worker's result, or an error if the worker disconnects first.
pub(crate) type ResultReceiver = oneshot::Receiver<v1::scan_done_report::Result>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoWorker {
    /// No connected worker both serves the tenant and supports this kind of request.
    Missing,
    /// All eligible workers are busy.
    Busy,
    /// No worker serves the tenant, but an autoscaler is expected to start one.
    Starting,
    /// The autoscaler has started no worker within this time.
    NotStarted(Duration),
}

/// The kind of request that a worker must support.
#[derive(Clone, Copy)]
enum Need<'r> {
    /// A scan with the rulesets that have these digests.
    Scan(&'r [Digest]),
    /// Like `Scan`, but some of the rulesets need a worker that supports this kind of order.
    NewerScan(v1::OrderKind, &'r [Digest]),
    Order(v1::OrderKind),
    /// Like `Order`, but in a given lane.
    InLane(v1::OrderKind, Lane),
    /// Like `InLane`, but on none of the workers with these names.
    Elsewhere(v1::OrderKind, Lane, &'r [String]),
}

impl Need<'_> {
    fn lane(self) -> Lane {
        if let Self::InLane(_, lane) | Self::Elsewhere(_, lane, _) = self { lane } else { Lane::Main }
    }

    /// Returns whether the result depends on the archives that the worker can open.
    fn unpacks(self) -> bool {
        match self {
            Self::Scan(_) | Self::NewerScan(..) => true,
            Self::Order(kind) | Self::InLane(kind, _) | Self::Elsewhere(kind, ..) => {
                matches!(kind, v1::OrderKind::ReadFile | v1::OrderKind::ReadContent | v1::OrderKind::DownloadMember)
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Dispatcher {
    inner: Mutex<Inner>,
    freed: Notify,
}

#[derive(Default)]
struct Inner {
    last_id: u64,
    waiting: BTreeMap<Lane, usize>,
    /// Workers, keyed by stream ID.
    workers: BTreeMap<u64, Worker>,
    demand: Demand,
}

impl Inner {
    fn has_workers(&self, tenant: &Tenant) -> bool {
        self.workers.values().any(|worker| worker.serves(tenant))
    }

    /// Returns the on-demand request with the ID `order`, if the worker on `stream` is still executing that request.
    fn current(&mut self, stream: u64, order: u64) -> Option<&mut ActiveOrder> {
        self.workers.get_mut(&stream)?.active.get_mut(&order)
    }
}

struct Worker {
    name: String,
    /// The only tenant that the worker serves, if the worker is restricted to one.
    tenant: Option<Tenant>,
    opens_archives: bool,
    archive_formats: u32,
    /// The supported values of [`v1::OrderKind`].
    kinds: Vec<i32>,
    orders: OrderSender,
    /// The running orders, by ID.
    active: BTreeMap<u64, ActiveOrder>,
    /// The ID of the background order that runs beside `active`, and the channel for its result.
    background: Option<(u64, oneshot::Sender<v1::scan_done_report::Result>)>,
    /// Digests of the rulesets that the worker's scanner has compiled.
    rules: Vec<Digest>,
}

/// An on-demand request that a worker is currently executing.
struct ActiveOrder {
    lane: Lane,
    tenant: Tenant,
    reply: oneshot::Sender<v1::scan_done_report::Result>,
    /// The channel for the chunks of a download.
    chunks: Option<mpsc::Sender<v1::FileChunk>>,
}

impl Worker {
    fn serves(&self, tenant: &Tenant) -> bool {
        self.tenant.as_ref().is_none_or(|own| own == tenant)
    }

    fn supports(&self, need: Need<'_>) -> bool {
        match need {
            Need::Scan(_) => true,
            Need::NewerScan(kind, _) | Need::Order(kind) | Need::InLane(kind, _) => self.kinds.contains(&kind.into()),
            Need::Elsewhere(kind, _, tried) => self.kinds.contains(&kind.into()) && !tried.contains(&self.name),
        }
    }

    /// Ranks the worker by the archives that it opens. Large containers came in the same release as previews. Newer
    /// workers also look up uploads in datasets.
    fn unpacking(&self) -> (u32, [bool; 3]) {
        let supports = |kind| self.supports(Need::Order(kind));
        (
            self.archive_formats,
            [v1::OrderKind::Preview, v1::OrderKind::LargeFiles, v1::OrderKind::DatasetRoles].map(supports),
        )
    }

    fn lane_for(&self, need: Need<'_>) -> Lane {
        if self.supports(Need::Order(v1::OrderKind::Lanes)) { need.lane() } else { Lane::Main }
    }

    fn has_free_slot(&self, need: Need<'_>) -> bool {
        let lane = self.lane_for(need);
        self.active.values().filter(|order| order.lane == lane).count() < lane.slots()
    }
}

/// A worker's registration. Removes the worker when dropped.
pub(crate) struct Registration<'d> {
    dispatcher: &'d Dispatcher,
    stream: u64,
}

/// A reservation of a worker for one on-demand request. Dropping it before the result arrives cancels the request.
pub(crate) struct Assignment<'d> {
    dispatcher: &'d Dispatcher,
    stream: u64,
    order: u64,
    pub(crate) worker: String,
    pub(crate) opens_archives: bool,
    orders: OrderSender,
}

impl Dispatcher {
    /// Creates a dispatcher that gives an autoscaler `start_timeout` to start a worker. Without an external autoscaler,
    /// it expects one only after [`Self::announce_autoscaler`].
    pub(crate) fn new(has_external_autoscaler: bool, start_timeout: Duration) -> Self {
        let inner = Inner { demand: Demand::new(has_external_autoscaler, start_timeout), ..Inner::default() };
        Self { inner: Mutex::new(inner), freed: Notify::new() }
    }

    pub(crate) fn announce_autoscaler(&self) {
        self.inner.locked().demand.announce_autoscaler(Instant::now());
    }

    pub(crate) fn is_autoscaled(&self) -> bool {
        self.inner.locked().demand.is_autoscaled(Instant::now())
    }

    /// Returns the state of the tenant's pool.
    pub(crate) fn pool(&self, tenant: &Tenant) -> Pool {
        let inner = self.inner.locked();
        inner.demand.pool(tenant, inner.has_workers(tenant), Instant::now())
    }

    /// Records that the tenant needs a worker, and returns the state of its pool.
    pub(crate) fn wake(&self, tenant: &Tenant) -> Pool {
        let mut inner = self.inner.locked();
        let (has_worker, now) = (inner.has_workers(tenant), Instant::now());
        inner.demand.record(tenant, has_worker, now);
        inner.demand.pool(tenant, has_worker, now)
    }

    /// Returns the number of tenants that have recently needed a worker or are using one. With `only`, no other tenant
    /// counts.
    pub(crate) fn demand(&self, only: Option<&Tenant>) -> u64 {
        let inner = self.inner.locked();
        let running = inner.workers.values().flat_map(|worker| worker.active.values()).map(|order| &order.tenant);
        let tenants: BTreeSet<_> = inner.demand.tenants(Instant::now()).chain(running).collect();
        tenants.into_iter().filter(|tenant| only.is_none_or(|own| own == *tenant)).count() as u64
    }

    /// Frees the memory of expired demand. Must be called periodically.
    pub(crate) fn prune_demand(&self) {
        self.inner.locked().demand.prune(Instant::now());
    }

    pub(crate) fn register(
        &self,
        ready: v1::ScanReady,
        tenant: Option<Tenant>,
        orders: OrderSender,
    ) -> Registration<'_> {
        let v1::ScanReady { worker: name, opens_archives, kinds, archive_formats } = ready;
        let mut inner = self.inner.locked();
        inner.demand.on_worker(tenant.as_ref());
        inner.last_id += 1;
        let stream = inner.last_id;
        let worker = Worker {
            name,
            tenant,
            opens_archives,
            archive_formats,
            kinds,
            orders,
            active: BTreeMap::new(),
            background: None,
            rules: Vec::new(),
        };
        inner.workers.insert(stream, worker);
        drop(inner);
        self.freed.notify_waiters();
        Registration { dispatcher: self, stream }
    }

    /// Waits for a free worker that serves the tenant. Prefers a worker that has already compiled these rules.
    ///
    /// A worker is chosen only if none of the tenant's workers opens more archive formats.
    pub(crate) async fn assign(
        &self,
        tenant: &Tenant,
        rules: &[Digest],
    ) -> Result<(Assignment<'_>, ResultReceiver), NoWorker> {
        self.acquire(tenant, Need::Scan(rules), ACQUIRE_TIMEOUT).await
    }

    /// Like [`Self::assign`], but waits for a worker that supports `kind`.
    pub(crate) async fn assign_newer(
        &self,
        tenant: &Tenant,
        kind: v1::OrderKind,
        rules: &[Digest],
    ) -> Result<(Assignment<'_>, ResultReceiver), NoWorker> {
        self.acquire(tenant, Need::NewerScan(kind, rules), ACQUIRE_TIMEOUT).await
    }

    /// Waits for a free slot in `lane`, on a worker that serves the tenant and supports this kind of on-demand request.
    pub(crate) async fn assign_order(
        &self,
        tenant: &Tenant,
        kind: v1::OrderKind,
        lane: Lane,
    ) -> Result<(Assignment<'_>, ResultReceiver), NoWorker> {
        self.acquire(tenant, Need::InLane(kind, lane), CONNECT_TIMEOUT).await
    }

    /// Reserves a worker for this kind of on-demand request if one is free and no caller is waiting for a worker.
    pub(crate) fn assign_idle(&self, tenant: &Tenant, kind: v1::OrderKind) -> Option<(Assignment<'_>, ResultReceiver)> {
        let has_waiters = self.inner.locked().waiting.values().any(|callers| *callers > 0);
        if has_waiters { None } else { self.try_assign(tenant, Need::Order(kind)) }
    }

    /// Reserves a free slot in `lane`, on a worker that supports `kind` and is not named in `tried`. Does not wait.
    pub(crate) fn assign_elsewhere(
        &self,
        tenant: &Tenant,
        kind: v1::OrderKind,
        lane: Lane,
        tried: &[String],
    ) -> Option<(Assignment<'_>, ResultReceiver)> {
        self.try_assign(tenant, Need::Elsewhere(kind, lane, tried))
    }

    /// Sends an order that runs beside a worker's on-demand requests, and replaces its previous such order. Returns the
    /// worker's name, or `None` if no worker can take the order.
    ///
    /// Workers take turns, so that one with a fault does not get every order. The order does not count as demand.
    pub(crate) fn start_background(
        &self,
        tenant: &Tenant,
        kind: v1::OrderKind,
        part: v1::scan_order::Part,
    ) -> Option<(String, ResultReceiver)> {
        let mut inner = self.inner.locked();
        inner.last_id += 1;
        let order = inner.last_id;
        let mut able: Vec<_> =
            inner.workers.values_mut().filter(|it| it.serves(tenant) && it.supports(Need::Order(kind))).collect();
        let worker = able.swap_remove(usize::try_from(order.checked_rem(able.len() as u64)?).ok()?);
        worker.orders.try_send(v1::ScanOrder { order, part: Some(part) }).ok()?;
        let (reply, receiver) = oneshot::channel();
        worker.background = Some((order, reply));
        Some((worker.name.clone(), receiver))
    }

    /// Returns whether a worker that serves the tenant supports this kind of order.
    pub(crate) fn supports(&self, tenant: &Tenant, kind: v1::OrderKind) -> bool {
        self.has_workers_for(tenant, Need::Order(kind))
    }

    /// Returns whether a worker of any release serves the tenant.
    pub(crate) fn has_workers(&self, tenant: &Tenant) -> bool {
        self.inner.locked().has_workers(tenant)
    }

    fn has_workers_for(&self, tenant: &Tenant, need: Need<'_>) -> bool {
        self.inner.locked().workers.values().any(|worker| worker.serves(tenant) && worker.supports(need))
    }

    /// Waits for a suitable worker to become free, and reserves it. The timeout is normally [`ACQUIRE_TIMEOUT`]. If no
    /// suitable worker is connected, `connect_timeout` applies instead. Only the client waits for an autoscaler.
    async fn acquire(
        &self,
        tenant: &Tenant,
        need: Need<'_>,
        connect_timeout: Duration,
    ) -> Result<(Assignment<'_>, ResultReceiver), NoWorker> {
        let pool = self.wake(tenant);
        let _waiting = WaitGuard::new(self, need.lane()).map_err(|busy| autoscaler_error(pool).unwrap_or(busy))?;
        let connect_timeout = if autoscaler_error(pool).is_some() { CONNECT_TIMEOUT } else { connect_timeout };
        let started = Instant::now();
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            freed.as_mut().enable(); // register before checking, so that no notification is missed
            if let Some(assignment) = self.try_assign(tenant, need) {
                return Ok(assignment);
            }
            let time_limit = if self.has_workers_for(tenant, need) { ACQUIRE_TIMEOUT } else { connect_timeout };
            if timeout_at(started + time_limit, freed).await.is_err() {
                let none = if self.has_workers_for(tenant, need) { NoWorker::Busy } else { NoWorker::Missing };
                return Err(autoscaler_error(self.wake(tenant)).unwrap_or(none));
            }
        }
    }

    /// Returns the number of connected workers that serve the tenant.
    pub(crate) fn worker_count(&self, tenant: &Tenant) -> u32 {
        self.inner
            .locked()
            .workers
            .values()
            .filter(|worker| worker.serves(tenant))
            .count()
            .try_into()
            .unwrap_or(u32::MAX)
    }

    fn try_assign(&self, tenant: &Tenant, need: Need<'_>) -> Option<(Assignment<'_>, ResultReceiver)> {
        let mut inner = self.inner.locked();
        let order = inner.last_id + 1;
        let opens_archives = inner.workers.values().any(|worker| worker.opens_archives && worker.serves(tenant));
        let is_able = |worker: &Worker| worker.serves(tenant) && worker.supports(need);
        // Other orders may use any release, so that they do not all go to the first upgraded worker.
        let unpacks = need.unpacks();
        let newest = inner.workers.values().filter(|it| unpacks && is_able(it)).map(Worker::unpacking).max();
        let is_eligible = |worker: &Worker| {
            is_able(worker) && worker.opens_archives == opens_archives && Some(worker.unpacking()) >= newest
        };
        let free = inner.workers.iter_mut().filter(|(_, worker)| worker.has_free_slot(need) && is_eligible(worker));
        let has_rules =
            |worker: &Worker| matches!(need, Need::Scan(rules) | Need::NewerScan(_, rules) if worker.rules == rules);
        let rank = |worker: &Worker| {
            (has_rules(worker), worker.tenant.is_some(), Reverse(worker.active.len()), worker.rules.is_empty())
        };
        let (stream, worker) = free.max_by_key(|(_, worker)| rank(worker))?;
        let (reply, receiver) = oneshot::channel();
        let lane = worker.lane_for(need);
        worker.active.insert(order, ActiveOrder { lane, tenant: tenant.clone(), reply, chunks: None });
        if let Need::Scan(rules) | Need::NewerScan(_, rules) = need {
            worker.rules = rules.to_vec();
        }
        let (stream, worker, orders) = (*stream, worker.name.clone(), worker.orders.clone());
        inner.last_id = order;
        Some((Assignment { dispatcher: self, stream, order, worker, opens_archives, orders }, receiver))
    }
}

/// Returns the error for a caller that is waiting for an autoscaler, or `None` if it is not.
fn autoscaler_error(pool: Pool) -> Option<NoWorker> {
    match pool {
        Pool::Idle | Pool::Starting => Some(NoWorker::Starting),
        Pool::NotStarted(timeout) => Some(NoWorker::NotStarted(timeout)),
        Pool::Ready | Pool::Empty => None,
    }
}

struct WaitGuard<'d> {
    dispatcher: &'d Dispatcher,
    lane: Lane,
}

impl<'d> WaitGuard<'d> {
    fn new(dispatcher: &'d Dispatcher, lane: Lane) -> Result<Self, NoWorker> {
        let mut inner = dispatcher.inner.locked();
        let waiting = inner.waiting.entry(lane).or_default();
        if *waiting >= MAX_WAITING {
            return Err(NoWorker::Busy);
        }
        *waiting += 1;
        Ok(Self { dispatcher, lane })
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.dispatcher.inner.locked().waiting.entry(self.lane).and_modify(|waiting| *waiting -= 1);
    }
}

impl Registration<'_> {
    /// Forwards a chunk of a file download without blocking. Aborts the download if the worker sends more chunks than
    /// flow control allows.
    pub(crate) fn deliver(&self, v1::ChunkReport { order, chunk }: v1::ChunkReport) {
        if let Some(current) = self.dispatcher.inner.locked().current(self.stream, order) {
            current.chunks.take_if(|chunks| chunks.try_send(chunk.unwrap_or_default()).is_err());
        }
    }

    pub(crate) fn complete(&self, report: v1::ScanDoneReport) {
        let v1::ScanDoneReport { order, result } = report;
        let mut inner = self.dispatcher.inner.locked();
        let Some(worker) = inner.workers.get_mut(&self.stream) else { return };
        let current = worker.active.remove(&order).map(|current| current.reply);
        if let Some(reply) = current.or_else(|| worker.background.take_if(|it| it.0 == order).map(|it| it.1)) {
            drop(inner);
            if let Some(result) = result {
                let _ = reply.send(result); // the caller may have disconnected
            }
            self.dispatcher.freed.notify_waiters();
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.dispatcher.inner.locked().workers.remove(&self.stream);
    }
}

impl Assignment<'_> {
    /// Returns the receiver for the chunks of a file download. The channel closes when the download request ends.
    pub(crate) fn receive_chunks(&self) -> mpsc::Receiver<v1::FileChunk> {
        let (sender, receiver) = mpsc::channel(DOWNLOAD_CREDITS as usize);
        if let Some(current) = self.dispatcher.inner.locked().current(self.stream, self.order) {
            current.chunks = Some(sender);
        }
        receiver
    }

    /// Sends a message to the worker. Fails if it has disconnected.
    pub(crate) async fn send(&self, part: v1::scan_order::Part) -> Result<(), ()> {
        self.orders.send(v1::ScanOrder { order: self.order, part: Some(part) }).await.map_err(drop)
    }
}

impl Drop for Assignment<'_> {
    fn drop(&mut self) {
        let mut inner = self.dispatcher.inner.locked();
        let Some(worker) = inner.workers.get_mut(&self.stream) else { return };
        let Some(ActiveOrder { lane, .. }) = worker.active.remove(&self.order) else {
            return; // the scan has already finished
        };
        let dropped = v1::scan_order::Part::Dropped(v1::ScanDropped {});
        let is_sent = self.orders.try_send(v1::ScanOrder { order: self.order, part: Some(dropped) }).is_ok();
        // Orders in the other lanes end by themselves, and must not break an upload that fills the queue.
        if !is_sent && lane == Lane::Main {
            inner.workers.remove(&self.stream); // the worker is not reading: close its stream so that it reconnects
        }
        drop(inner);
        self.dispatcher.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(name: &str, opens_archives: bool) -> v1::ScanReady {
        v1::ScanReady { worker: name.to_owned(), opens_archives, ..v1::ScanReady::default() }
    }

    fn worker<'d>(dispatcher: &'d Dispatcher, name: &str) -> (Registration<'d>, mpsc::Receiver<v1::ScanOrder>) {
        let (orders, inbox) = mpsc::channel(8);
        (dispatcher.register(ready(name, true), None, orders), inbox)
    }

    fn missing(order: u64) -> v1::ScanDoneReport {
        v1::ScanDoneReport { order, result: Some(v1::scan_done_report::Result::Missing("x".to_owned())) }
    }

    #[tokio::test]
    async fn busy_worker_makes_the_next_caller_wait() {
        let dispatcher = Dispatcher::default();
        assert!(dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).is_none(), "there is no worker");
        let (stream, _inbox) = worker(&dispatcher, "a");
        let (first, receiver) = dispatcher.assign(&Tenant::default(), &[]).await.unwrap();
        assert!(dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).is_none(), "the worker is busy");
        let order = first.order;
        let tenant = Tenant::default();
        let (second, ()) = tokio::join!(dispatcher.assign(&tenant, &[]), async { stream.complete(missing(order)) });
        assert_eq!(receiver.await.ok(), missing(order).result);
        assert_ne!(second.unwrap().0.order, order);
    }

    const LOOK_UP: Need<'static> = Need::InLane(v1::OrderKind::LookUpFiles, Lane::HashLookUp);

    fn with_kinds(kinds: &[v1::OrderKind]) -> v1::ScanReady {
        v1::ScanReady { kinds: kinds.iter().map(|kind| i32::from(*kind)).collect(), ..ready("a", true) }
    }

    #[tokio::test]
    async fn look_ups_pass_running_and_waiting_scans() {
        let (dispatcher, tenant, (orders, _inbox)) = (Dispatcher::default(), Tenant::default(), mpsc::channel(1));
        let stream = dispatcher.register(with_kinds(&[v1::OrderKind::LookUpFiles, v1::OrderKind::Lanes]), None, orders);
        let (scan, scanned) = dispatcher.try_assign(&tenant, Need::Scan(&[])).unwrap();
        dispatcher.inner.locked().waiting.insert(Lane::Main, MAX_WAITING);
        let (first, looked_up) = dispatcher.acquire(&tenant, LOOK_UP, CONNECT_TIMEOUT).await.unwrap();
        let second = dispatcher.try_assign(&tenant, LOOK_UP).unwrap();
        assert!(dispatcher.try_assign(&tenant, LOOK_UP).is_none(), "the lane is full");
        stream.complete(missing(first.order));
        assert!(looked_up.await.is_ok());
        assert!(dispatcher.try_assign(&tenant, Need::Scan(&[])).is_none(), "the scan still runs");

        scan.send(v1::scan_order::Part::Chunk(Vec::new())).await.unwrap();
        drop(second);
        stream.complete(missing(scan.order));
        assert!(scanned.await.is_ok(), "a cancellation that finds the queue full does not end the scan");
    }

    #[test]
    fn worker_without_lanes_gets_one_order_at_a_time() {
        let (dispatcher, tenant, (orders, _inbox)) = (Dispatcher::default(), Tenant::default(), mpsc::channel(8));
        let _older = dispatcher.register(with_kinds(&[v1::OrderKind::LookUpFiles]), None, orders);
        for (first, second) in [(Need::Scan(&[]), LOOK_UP), (LOOK_UP, Need::Scan(&[])), (LOOK_UP, LOOK_UP)] {
            let _running = dispatcher.try_assign(&tenant, first).unwrap();
            assert!(dispatcher.try_assign(&tenant, second).is_none());
        }
    }

    #[tokio::test]
    async fn prefers_a_worker_that_has_compiled_the_rules() {
        let dispatcher = Dispatcher::default();
        let rules = |name: &[u8]| vec![Digest::of(name)];
        let _workers = ["a", "b", "c"].map(|name| worker(&dispatcher, name));
        let name = dispatcher.assign(&Tenant::default(), &rules(b"x")).await.unwrap().0.worker.clone();
        for _ in 0..3 {
            assert_eq!(dispatcher.assign(&Tenant::default(), &rules(b"x")).await.unwrap().0.worker, name);
        }
        assert_ne!(
            dispatcher.assign(&Tenant::default(), &rules(b"y")).await.unwrap().0.worker,
            name,
            "prefers a worker without compiled rules"
        );
    }

    #[test]
    fn worker_of_one_tenant_scans_only_that_tenants_files() {
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let red: Tenant = "red".parse().unwrap();
        let _dedicated = dispatcher.register(ready("dedicated", true), Some(red.clone()), orders);
        assert!(dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).is_none());
        let _shared = worker(&dispatcher, "shared");
        assert_eq!(dispatcher.try_assign(&red, Need::Scan(&[])).unwrap().0.worker, "dedicated");
        assert_eq!(dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).unwrap().0.worker, "shared");
    }

    #[test]
    fn older_worker_is_used_only_if_there_is_no_other() {
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let _older = dispatcher.register(ready("older", false), None, orders);
        assert!(!dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).unwrap().0.opens_archives);
        let _newer = worker(&dispatcher, "newer");
        let (busy, _result) = dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).unwrap();
        assert_eq!(busy.worker, "newer");
        assert!(dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).is_none());
    }

    #[test]
    fn scan_waits_for_the_worker_with_the_newest_formats() {
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let _newer = dispatcher.register(v1::ScanReady { archive_formats: 2, ..ready("newer", true) }, None, orders);
        let _older = worker(&dispatcher, "older");
        let (busy, _result) = dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).unwrap();
        assert_eq!(busy.worker, "newer");
        assert!(dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).is_none());
    }

    #[test]
    fn read_needs_the_newest_formats_but_a_look_up_does_not() {
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let _workers = [("newer", 3), ("older", 2)].map(|(name, archive_formats)| {
            let kinds = vec![v1::OrderKind::ReadContent.into(), v1::OrderKind::LookUpFiles.into()];
            dispatcher.register(v1::ScanReady { kinds, archive_formats, ..ready(name, true) }, None, orders.clone())
        });
        let assign = |kind| dispatcher.try_assign(&Tenant::default(), Need::Order(kind));
        let (busy, _result) = assign(v1::OrderKind::ReadContent).unwrap();
        assert_eq!(busy.worker, "newer");
        assert!(assign(v1::OrderKind::ReadContent).is_none());
        assert_eq!(assign(v1::OrderKind::LookUpFiles).unwrap().0.worker, "older");
    }

    #[test]
    fn worker_that_opens_containers_is_preferred_for_scans_and_needed_for_their_estimates() {
        use v1::OrderKind::{EstimateReads, Preview};
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let assign = |need| dispatcher.try_assign(&Tenant::default(), need);
        let estimate = |limit| Need::Order(crate::leader::orders::kind_for_containers(EstimateReads, limit));
        let _older = dispatcher.register(with_kinds(&[EstimateReads]), None, orders.clone());
        assert_eq!([Need::Scan(&[]), estimate(0), estimate(1)].map(|need| assign(need).is_some()), [true, true, false]);
        let newer = v1::ScanReady { worker: "newer".to_owned(), ..with_kinds(&[EstimateReads, Preview]) };
        let _newer = dispatcher.register(newer, None, orders);
        let (busy, _result) = assign(estimate(1)).unwrap();
        assert_eq!(busy.worker, "newer");
        assert!(assign(Need::Scan(&[])).is_none());
    }

    #[test]
    fn worker_of_release_0_6_gets_no_order_for_large_files() {
        use v1::OrderKind::{EstimateReads, HashIndex, LargeFiles, LookUpNames, Preview, ReadFile};
        let (orders, _inbox) = mpsc::channel(8);
        let dispatcher = Dispatcher::default();
        let assign = |kind| Some(dispatcher.try_assign(&Tenant::default(), Need::Order(kind))?.0.worker.clone());
        let mut spec = types::CorpusSpec::new("file:///data".to_owned());
        spec.archives = Some(types::ArchiveLimits { scan_large_files: true, ..types::ArchiveLimits::MAX });
        let needed = [
            crate::leader::orders::kind_for_corpus(LookUpNames, &spec),
            crate::leader::orders::kind_for_corpus(HashIndex, &spec),
            crate::leader::orders::kind_for_estimate(types::RuleSupport::Libyara, &spec),
        ];
        let mut kinds = vec![EstimateReads, HashIndex, LookUpNames, Preview, ReadFile];
        let _older = dispatcher.register(with_kinds(&kinds), None, orders.clone());
        assert_eq!(needed.map(assign), [None, None, None]);

        kinds.push(LargeFiles);
        let newer = v1::ScanReady { worker: "newer".to_owned(), ..with_kinds(&kinds) };
        let _newer = dispatcher.register(newer, None, orders);
        for kind in needed.into_iter().chain([ReadFile]) {
            assert_eq!(assign(kind).as_deref(), Some("newer"));
        }
    }

    #[test]
    fn order_goes_only_to_a_worker_that_announced_its_kind() {
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let assign = |kind| Some(dispatcher.try_assign(&Tenant::default(), Need::Order(kind))?.0.worker.clone());
        let _older = worker(&dispatcher, "older");
        assert_eq!(assign(v1::OrderKind::ReadFile), None);
        let newer = v1::ScanReady { kinds: vec![v1::OrderKind::ReadFile.into()], ..ready("newer", true) };
        let _newer = dispatcher.register(newer, None, orders);
        assert_eq!(assign(v1::OrderKind::ReadFile).as_deref(), Some("newer"));
        assert_eq!(assign(v1::OrderKind::TestRules), None);
    }

    #[test]
    fn yara_x_scan_goes_only_to_a_worker_that_has_yara_x() {
        let (dispatcher, (orders, _inbox)) = (Dispatcher::default(), mpsc::channel(8));
        let _older = worker(&dispatcher, "older");
        assert!(dispatcher.try_assign(&Tenant::default(), Need::NewerScan(v1::OrderKind::YaraX, &[])).is_none());
        let newer = v1::ScanReady { kinds: vec![v1::OrderKind::YaraX.into()], ..ready("newer", true) };
        let _newer = dispatcher.register(newer, None, orders);
        assert_eq!(
            dispatcher.try_assign(&Tenant::default(), Need::NewerScan(v1::OrderKind::YaraX, &[])).unwrap().0.worker,
            "newer"
        );
    }

    #[test]
    fn download_takes_only_its_own_chunks_and_only_within_its_credits() {
        let dispatcher = Dispatcher::default();
        let (stream, _inbox) = worker(&dispatcher, "a");
        let (assignment, _result) = dispatcher.try_assign(&Tenant::default(), Need::Scan(&[])).unwrap();
        let chunks = assignment.receive_chunks();
        stream.deliver(v1::ChunkReport { order: assignment.order - 1, chunk: None });
        assert!(chunks.is_empty());
        for _ in 0..=DOWNLOAD_CREDITS {
            assert!(!chunks.is_closed());
            stream.deliver(v1::ChunkReport { order: assignment.order, chunk: None });
        }
        assert_eq!((chunks.len(), chunks.is_closed()), (DOWNLOAD_CREDITS as usize, true));
    }

    #[tokio::test]
    async fn dropped_assignment_cancels_the_scan() {
        let dispatcher = Dispatcher::default();
        let (_stream, mut inbox) = worker(&dispatcher, "a");
        drop(dispatcher.assign(&Tenant::default(), &[]).await.unwrap());
        assert!(matches!(inbox.recv().await.unwrap().part, Some(v1::scan_order::Part::Dropped(_))));
        assert!(dispatcher.assign(&Tenant::default(), &[]).await.is_ok());
    }

    #[tokio::test]
    async fn disconnected_worker_fails_its_scan() {
        let dispatcher = Dispatcher::default();
        let (stream, _inbox) = worker(&dispatcher, "a");
        let (_assignment, receiver) = dispatcher.assign(&Tenant::default(), &[]).await.unwrap();
        drop(stream);
        assert!(receiver.await.is_err());
    }

    #[test]
    fn running_order_is_demand_of_its_tenant() {
        let (dispatcher, red) = (Dispatcher::default(), "red".parse::<Tenant>().unwrap());
        let _worker = worker(&dispatcher, "a");
        let running = dispatcher.try_assign(&red, Need::Scan(&[])).unwrap();
        assert_eq!([None, Some(&red), Some(&Tenant::default())].map(|only| dispatcher.demand(only)), [1, 1, 0]);
        drop(running);
        assert_eq!(dispatcher.demand(None), 0);
    }

    #[tokio::test]
    async fn caller_beyond_the_limit_still_learns_that_a_worker_is_starting() {
        let minute = Duration::from_secs(60);
        for (dispatcher, expected) in [
            (Dispatcher::new(false, minute), NoWorker::Busy),
            (Dispatcher::new(true, minute), NoWorker::Starting),
            (Dispatcher::new(true, Duration::ZERO), NoWorker::NotStarted(Duration::ZERO)),
        ] {
            dispatcher.inner.locked().waiting.insert(Lane::Main, MAX_WAITING);
            assert_eq!(dispatcher.assign(&Tenant::default(), &[]).await.err(), Some(expected));
            assert_eq!(dispatcher.demand(None), 1);
        }
    }
}
