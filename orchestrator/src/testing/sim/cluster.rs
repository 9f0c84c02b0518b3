//! The members of one simulated cluster: their processes, disks and clocks.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, atomic::AtomicI64},
    time::Duration,
};

use openraft::{
    BasicNode, Instant as _,
    async_runtime::{AsyncRuntime as _, WatchReceiver as _},
};
use scheduling::{Command, State};
use tempfile::TempDir;
use testkit::Rng;
use tokio_util::sync::CancellationToken;
use types::{LeaseId, Lock as _, Timestamp};

use super::{
    disk::{Disk, Flaw},
    monitor::{Clocks, Peers},
    network::{Connector, Network},
    reference::{Observer, Reference},
    runtime::{Runtime, abort_tasks, spawn_for},
    snapshot_dir::FaultyDir,
};
use crate::{
    cluster::{Observations, log_version::NegotiatedVersion, monitor::Monitor},
    leader::{self, Driver},
    metrics::Metrics,
    raft::{
        self, Instant, Raft,
        machine::{Machine, StateView},
    },
};

/// Wall-clock time at the start of the simulation.
const EPOCH_MS: u64 = 1_700_000_000_000;
/// Log entries retained after a snapshot. Small, so that a member that was briefly down needs a snapshot.
const RETAINED_ENTRIES: u64 = 60;

/// Returns the wall-clock time without skew.
pub(super) fn wall_clock() -> Timestamp {
    Timestamp(EPOCH_MS + u64::try_from(Instant::now().since_start().as_millis()).unwrap())
}

/// One running member.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) handle: leader::Handle,
    pub(super) view: StateView,
    pub(super) raft: Raft,
    pub(super) format: Arc<NegotiatedVersion>,
    pub(super) observations: Arc<Observations>,
    pub(super) metrics: Arc<Metrics>,
}

impl Process {
    /// Returns the leader that this member knows.
    pub(super) fn leader(&self) -> Option<u64> {
        self.raft.server_metrics().borrow_watched().current_leader
    }
}

/// The parts of a member that outlive its process.
pub(super) struct Host {
    pub(super) disk: Disk,
    pub(super) snapshots: Arc<FaultyDir>,
    /// Clock skew, in milliseconds.
    pub(super) skew: Arc<AtomicI64>,
}

pub(super) struct Cluster {
    pub(super) network: Network,
    pub(super) hosts: BTreeMap<u64, Host>,
    processes: Mutex<BTreeMap<u64, Process>>,
    reference: Mutex<Reference>,
    /// Holds the snapshot directories, and deletes them when dropped.
    _root: TempDir,
}

impl Cluster {
    /// Creates a cluster whose members are not running yet.
    pub(super) fn new(members: [u64; 3], network: Network, rng: &mut Rng, flaw: Flaw) -> Arc<Self> {
        let root = tempfile::tempdir().unwrap();
        let hosts = members.map(|member| {
            let snapshots = FaultyDir::new(root.path().join(member.to_string()));
            (member, Host { disk: Disk::new(rng.fork(), flaw), snapshots, skew: Arc::default() })
        });
        let (processes, reference) = Default::default();
        Arc::new(Self { network, hosts: hosts.into(), processes, reference, _root: root })
    }

    /// Passes every committed command to `observer`, once and in order.
    pub(super) fn observe(&self, observer: Observer) {
        self.reference.locked().observer = Some(observer);
    }

    /// Returns the running members.
    pub(super) fn members(&self) -> Vec<u64> {
        self.processes.locked().keys().copied().collect()
    }

    pub(super) fn processes(&self) -> BTreeMap<u64, Process> {
        self.processes.locked().clone()
    }

    pub(super) fn process(&self, member: u64) -> Option<Process> {
        self.processes.locked().get(&member).cloned()
    }

    /// Returns the number of committed scan results.
    pub(super) fn scans(&self) -> usize {
        self.reference.locked().scans
    }

    pub(super) fn handle(&self, member: u64) -> Option<leader::Handle> {
        self.processes.locked().get(&member).map(|process| process.handle.clone())
    }

    /// Proposes `command` to one member after another until it is committed. Tries each member at most once.
    pub(super) async fn propose(&self, command: Command) {
        for handle in self.members().into_iter().filter_map(|member| self.handle(member)) {
            let proposed = Runtime::timeout(Duration::from_secs(1), handle.propose(command.clone(), None));
            if matches!(proposed.await, Ok(Ok(_))) {
                return;
            }
        }
    }

    /// Reads the latest state that any member has applied.
    pub(super) fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.reference.locked().state)
    }

    pub(super) fn is_settled(&self, lease: LeaseId) -> bool {
        self.reference.locked().is_settled(lease)
    }

    /// Returns whether all members are running and have applied the same entries.
    pub(super) fn members_agree(&self) -> bool {
        let indexes: Vec<_> = self.processes.locked().values().map(|process| process.view.last_applied()).collect();
        indexes.len() == self.hosts.len() && indexes.iter().all(|index| index.is_some() && *index == indexes[0])
    }

    /// Compares a member's state with the reference state built by replaying the log. Runs after every step of any
    /// task, with the task's owner. Only a member's own tasks change its state.
    pub(super) fn inspect(&self, owner: u64) {
        if let Some(process) = self.processes.locked().get(&owner) {
            self.reference.locked().check(owner, &self.hosts[&owner].disk, &process.view);
        }
    }

    /// Returns the trace hash, which is the same for the same seed.
    pub(super) fn trace(&self) -> u64 {
        self.reference.locked().trace
    }

    /// Starts a member. `on_start` runs in the new simulated process, so a crash of the member also ends any tasks
    /// spawned by `on_start`.
    pub(super) fn start(self: &Arc<Self>, member: u64, on_start: impl FnOnce(&Process) + Send + 'static) {
        spawn_for(member, Arc::clone(self).run_member(member, on_start));
    }

    pub(super) fn crash(&self, member: u64) {
        self.network.leave(member);
        let process = self.processes.locked().remove(&member);
        drop(process);
        abort_tasks(member);
        self.hosts[&member].disk.crash();
        self.hosts[&member].snapshots.crash();
        self.reference.locked().restarted(member);
    }

    pub(super) fn snapshot(&self, member: u64) {
        if let Some(Process { raft, .. }) = self.processes().remove(&member) {
            spawn_for(member, async move { drop(raft.trigger().snapshot().await) }); // Raft may have stopped
        }
    }

    pub(super) fn transfer_leadership(&self, to: u64) {
        for (member, Process { raft, .. }) in self.processes() {
            spawn_for(member, async move { drop(raft.trigger().transfer_leader(to).await) }); // fails on followers
        }
    }

    /// Runs a member as `server` does, but without the gRPC services.
    async fn run_member(self: Arc<Self>, id: u64, on_start: impl FnOnce(&Process)) {
        let (started, host) = (Instant::now(), &self.hosts[&id]);
        let clocks = Box::new(Clocks { member: id, skew: Arc::clone(&host.skew) });
        let machine = Machine::open_with(Arc::clone(&host.snapshots).open(), clocks).unwrap();
        let (view, startup_term) = (machine.view(), host.disk.last_term());
        let connector = Connector { network: self.network.clone(), from: id };
        let config = raft::config("simulation", RETAINED_ENTRIES).unwrap();
        let raft = Raft::new(openraft::Raft::new(id, config, connector, host.disk.open(), machine).await.unwrap());
        let driver_config = leader::Config {
            ruleset_wait: Duration::from_secs(10),
            session_ttl: Duration::from_secs(6),
            heartbeat: Duration::from_millis(1_200),
            storage_url: String::new(),
            backup_urls: Vec::new(),
            storage_marker: String::new(),
            advance_look_ups: None,
            is_disk_full: Arc::default(),
        };
        let format = Arc::<NegotiatedVersion>::default();
        if started.since_start() > Duration::from_secs(10) {
            format.set(scheduling::NEWEST_FORMAT); // the last member was upgraded
        }
        let metrics = Arc::<Metrics>::default();
        let (driver, handle) = Driver::new(
            raft.clone(),
            view.clone(),
            driver_config,
            startup_term,
            Arc::clone(&format),
            Arc::clone(&metrics),
        );
        self.network.join(id, raft.clone());
        let observations = Arc::new(Observations::new(view.clone()));
        let peers = Box::new(Peers { cluster: Arc::clone(&self), from: id });
        spawn_for(id, Monitor::new(id, raft.clone(), view.clone(), Arc::clone(&observations), peers, None).run());
        let process = Process { handle, view, raft: raft.clone(), format, observations, metrics };
        on_start(&process);
        self.processes.locked().insert(id, process);
        // Raft may already have stopped on a full disk.
        if raft.is_initialized().await.is_ok_and(|is_initialized| !is_initialized) {
            let members: BTreeMap<_, _> = self.hosts.keys().map(|member| (*member, BasicNode::default())).collect();
            drop(raft.initialize(members).await); // another member may have initialized first
        }
        driver.run(CancellationToken::new()).await;
        self.network.leave(id); // Raft has stopped, so the member is unreachable
    }
}
