//! One simulated cell: a cluster with its bucket, services and garbage collector.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use openraft::async_runtime::AsyncRuntime as _;
use protocol::dialer::Dialer;
use scheduling::Command;
use store::Store;
use testkit::Rng;
use tokio::sync::oneshot;
use tonic::Status;
use types::{Lock as _, Name};

use super::bucket::Bucket;
use crate::{
    cluster::{
        LogVersions, Replica,
        identity::{Identity, Origin},
    },
    maintenance::{
        access::is_import_due,
        retention::{Sweeper, gc::GarbageCollector},
    },
    proposer::{Proposer, actions::ActionPreparer},
    raft::log_store::LogStore,
    testing::sim::{
        cluster::{Cluster, Process, wall_clock},
        disk::Flaw,
        network::Network,
        runtime::{Runtime, spawn_for},
        tally,
    },
};

const COLLECTED: &str = "garbage was deleted";
pub(super) const EVENTS: &[&str] = &[COLLECTED];

/// The ID of the simulated owner of all request delivery tasks. The sender does not own these tasks, so a request is
/// delivered even if its sender crashes.
const IN_TRANSIT: u64 = 90;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const GC_INTERVAL: Duration = Duration::from_millis(400);
const IMPORT_INTERVAL: Duration = Duration::from_millis(200);
const HOUR_MS: u64 = 3_600_000;

/// The components of one running member.
pub(super) struct Services {
    pub(super) replica: Arc<Replica>,
    pub(super) proposer: Arc<Proposer>,
    pub(super) tenancies: crate::cell::Cell,
}

pub(super) struct Cell {
    pub(super) name: Name,
    pub(super) cluster: Arc<Cluster>,
    pub(super) bucket: Bucket,
    services: Mutex<BTreeMap<u64, Arc<Services>>>,
    /// An empty log store, present only because `Replica` requires it. Raft uses the simulated disk instead.
    unused_log: LogStore,
    rng: Mutex<Rng>,
}

impl Cell {
    pub(super) fn new(name: &str, members: [u64; 3], network: Network, unused_log: LogStore, rng: &mut Rng) -> Self {
        Self {
            name: name.parse().unwrap(),
            cluster: Cluster::new(members, network, rng, Flaw::None),
            bucket: Bucket::new(rng.fork()),
            services: Mutex::default(),
            unused_log,
            rng: Mutex::new(rng.fork()),
        }
    }

    pub(super) fn start(self: &Arc<Self>, member: u64) {
        let cell = Arc::clone(self);
        self.cluster.start(member, move |process| {
            let store = cell.bucket.open(cell.name.as_str());
            let services = Arc::new(cell.create_services(member, process, store.clone()));
            cell.services.locked().insert(member, Arc::clone(&services));
            spawn_for(member, import_revocations(Arc::clone(&services)));
            spawn_for(member, collect_garbage(services, store));
        });
    }

    pub(super) fn crash(&self, member: u64) {
        self.services.locked().remove(&member);
        self.cluster.crash(member);
    }

    fn create_services(&self, member: u64, process: &Process, store: Store) -> Services {
        process.format.set(scheduling::NEWEST_FORMAT);
        let replica = Arc::new(Replica {
            identity: Identity::new(self.name.to_string(), member, Origin::Bootstrapped),
            advertise: String::new(),
            raft: process.raft.clone(),
            view: process.view.clone(),
            log: self.unused_log.clone(),
            dialer: Dialer::default(),
        });
        let versions = Arc::new(LogVersions::new(replica.clone(), process.format.clone()));
        let actions = ActionPreparer::new(replica.clone(), versions.clone(), Arc::default(), store.clone());
        let proposer = Arc::new(Proposer::new(replica.clone(), process.handle.clone(), versions.clone(), actions));
        let tenancies = crate::cell::Cell::new(replica.clone(), proposer.clone(), versions, store);
        Services { replica, proposer, tenancies }
    }

    /// Returns a member that considers itself the leader. That member may already have been deposed.
    pub(super) fn leader(&self) -> Option<u64> {
        let services = self.services.locked();
        let leaders = services.iter().filter(|(_, services)| services.replica.raft.is_leader());
        self.rng.locked().try_pick(&leaders.map(|(member, _)| *member).collect::<Vec<_>>())
    }

    /// Simulates an RPC by running `serve` in a leader's process. `extra_delay` is added to the request's network
    /// latency. The request is served even if the caller has timed out or crashed in the meantime.
    pub(super) async fn call<T, F>(
        self: &Arc<Self>,
        caller: u64,
        extra_delay: Duration,
        serve: impl FnOnce(Arc<Services>) -> F + Send + 'static,
    ) -> Result<T, Status>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let Some(member) = self.leader() else {
            Runtime::sleep(Duration::from_millis(100)).await;
            return Err(Status::unavailable("there is no leader"));
        };
        let (cell, (reply, response)) = (Arc::clone(self), oneshot::channel());
        spawn_for(IN_TRANSIT, async move {
            let network = cell.cluster.network.clone();
            network.transmit(caller, member).await;
            Runtime::sleep(extra_delay).await;
            let Some(services) = cell.services.locked().get(&member).cloned() else { return };
            spawn_for(member, async move {
                let result = serve(services).await;
                network.transmit(member, caller).await;
                drop(reply.send(result)); // the caller may have stopped waiting
            });
        });
        let response = Runtime::timeout(CALL_TIMEOUT, response).await;
        let response = response.map_err(|_| Status::deadline_exceeded("the call timed out"))?;
        response.map_err(|_| Status::unavailable("the connection was reset"))?
    }

    /// Proposes a command once, without checking the members' log format. Returns whether it was committed.
    pub(super) async fn propose(&self, command: Command) -> bool {
        let Some(handle) = self.leader().and_then(|leader| self.cluster.handle(leader)) else { return false };
        matches!(Runtime::timeout(CALL_TIMEOUT, handle.propose(command, None)).await, Ok(Ok(_)))
    }
}

/// Imports the cell's earlier revocations into its access ledger. A restored tenant that has moved waits for this.
///
/// This replaces the leader's own job, whose timers need a real runtime.
async fn import_revocations(services: Arc<Services>) {
    loop {
        Runtime::sleep(IMPORT_INTERVAL).await;
        if services.replica.raft.is_leader() && services.replica.view.read(is_import_due) {
            drop(Box::pin(services.tenancies.ledger.import()).await); // the next turn retries after a failure
        }
    }
}

/// Runs garbage collection with a retention period of zero while the member is the leader.
///
/// Manifests and ruleset sources are normally kept for at least an hour. To bypass this minimum, the collector's clock
/// advances by more than an hour between runs.
async fn collect_garbage(services: Arc<Services>, store: Store) {
    let started = wall_clock();
    loop {
        Runtime::sleep(GC_INTERVAL).await;
        if !services.replica.raft.is_leader() || services.replica.ensure_leader().await.is_err() {
            continue;
        }
        let (index, state) = services.replica.view.clone_state();
        let now = wall_clock().plus_ms((wall_clock().0 - started.0) * HOUR_MS / 100);
        let collector = GarbageCollector { index, state: &state, now, skew_ms: 0, retention_ms: 0, released: &[] };
        let deletions = Some(&*services.tenancies.deletions);
        let sweeper = Sweeper { store: &store, state: &state, deletions, pins: None, audit: None };
        if collector.collect(&store, Some(&sweeper)).await.is_ok_and(|stats| stats.removed.objects > 0) {
            tally::count(COLLECTED);
        }
    }
}
