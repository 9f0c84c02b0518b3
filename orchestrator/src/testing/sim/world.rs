//! The simulated cluster of 3 members and 3 workers, and the faults injected into it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use openraft::{BasicNode, Instant as _, async_runtime::AsyncRuntime as _};
use scheduling::{Command, HuntState, Priority};
use tempfile::TempDir;
use testkit::Rng;
use tokio_util::sync::CancellationToken;
use types::{CorpusKey, CorpusSelection, CorpusSpec, Digest, LeaseId, Name, RulesetKey, Tenant, Timestamp};

use super::{
    disk::{Disk, Flaw},
    lost_objects, maintenance,
    mounts::Mounts,
    network::{Connector, Network},
    reference::Reference,
    runtime::{Runtime, abort_tasks, freeze, spawn_for, thaw},
    snapshot_dir::{Fault, FaultyDir},
    worker::Worker,
};
use crate::{
    cluster::log_version::NegotiatedVersion,
    leader::{self, Driver},
    metrics::Metrics,
    raft::{
        self, Instant, Raft,
        machine::{Machine, StateView},
    },
};

const MEMBERS: [u64; 3] = [1, 2, 3];
/// Network IDs of the workers, distinct from those of members.
const WORKERS: [u64; 3] = [11, 12, 13];
const CLIENT: u64 = 10;
/// Wall-clock time at the start of the simulation.
const EPOCH_MS: i64 = 1_700_000_000_000;
/// Log entries retained after a snapshot. Small, so that a member that was briefly down needs a snapshot.
const RETAINED_ENTRIES: u64 = 60;
/// Timeout for convergence after the faults stop. Covers the longest backoffs.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(900);

/// One running member.
struct Process {
    handle: leader::Handle,
    view: StateView,
    raft: Raft,
    format: Arc<NegotiatedVersion>,
}

/// State shared by the members, workers and client.
pub(super) struct Shared {
    pub(super) network: Network,
    pub(super) storage: lost_objects::Storage,
    processes: Mutex<BTreeMap<u64, Process>>,
    disks: BTreeMap<u64, Disk>,
    reference: Mutex<Reference>,
    mounts: Mutex<Mounts>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    pub(super) fn members(&self) -> Vec<u64> {
        lock(&self.processes).keys().copied().collect()
    }

    pub(super) fn handle(&self, member: u64) -> Option<leader::Handle> {
        lock(&self.processes).get(&member).map(|process| process.handle.clone())
    }

    /// Reads the latest state that any member has applied.
    pub(super) fn with_state<T>(&self, read: impl FnOnce(&scheduling::State) -> T) -> T {
        read(&lock(&self.reference).state)
    }

    pub(super) fn is_settled(&self, lease: LeaseId) -> bool {
        lock(&self.reference).is_settled(lease)
    }

    pub(super) fn mounts(&self) -> MutexGuard<'_, Mounts> {
        lock(&self.mounts)
    }

    /// Compares all members with the reference. Runs after every step of any task.
    pub(super) fn inspect(&self) {
        let mut reference = lock(&self.reference);
        for (member, process) in &*lock(&self.processes) {
            reference.check(*member, &self.disks[member], &process.view);
        }
    }

    /// Returns the trace hash, which is the same for the same seed.
    pub(super) fn trace(&self) -> u64 {
        lock(&self.reference).trace
    }
}

pub(super) struct World {
    pub(super) shared: Arc<Shared>,
    rng: Rng,
    snapshot_dirs: BTreeMap<u64, Arc<FaultyDir>>,
    /// Holds the snapshot directories, and deletes them when dropped.
    _root: TempDir,
    /// Clock skew of each member, in milliseconds.
    skews: BTreeMap<u64, Arc<AtomicI64>>,
    frozen: Vec<u64>,
}

impl World {
    pub(super) fn new(seed: u64, flaw: Flaw) -> Self {
        let mut rng = Rng::new(seed);
        let shared = Shared {
            network: Network::new(rng.fork()),
            storage: lost_objects::Storage::default(),
            processes: Mutex::default(),
            disks: MEMBERS.map(|member| (member, Disk::new(rng.fork(), flaw))).into(),
            reference: Mutex::default(),
            mounts: Mutex::new(Mounts::new(Rng::new(!seed))),
        };
        let root = tempfile::tempdir().unwrap();
        let snapshot_dirs = MEMBERS.map(|member| (member, FaultyDir::new(root.path().join(member.to_string())))).into();
        let skews = MEMBERS.map(|member| (member, Arc::default())).into();
        Self { shared: Arc::new(shared), rng, snapshot_dirs, _root: root, skews, frozen: Vec::new() }
    }

    /// Injects faults for `time`, then heals them and waits for convergence.
    pub(super) async fn run(mut self, time: Duration) {
        MEMBERS.into_iter().for_each(|member| self.start(member));
        WORKERS.into_iter().for_each(|worker| self.start_worker(worker));
        let end = Instant::now() + time;
        spawn_for(CLIENT, lost_objects::run(Arc::clone(&self.shared), self.rng.fork(), end));
        while Instant::now() < end {
            let pause = self.rng.millis(20, 1_500);
            Runtime::sleep(pause).await;
            self.shared.mounts().check(&lock(&self.shared.reference).state);
            self.shared.mounts().inject_fault(&WORKERS);
            self.random_step().await;
            if self.rng.one_in(3) {
                self.submit_maintenance();
            }
        }
        self.heal();
        self.shared.mounts().stabilize();
        self.wait_for_convergence().await;
        self.shared.mounts().check(&lock(&self.shared.reference).state);
    }

    fn start(&self, member: u64) {
        let (shared, disk) = (Arc::clone(&self.shared), self.shared.disks[&member].clone());
        let (dir, skew) = (Arc::clone(&self.snapshot_dirs[&member]), Arc::clone(&self.skews[&member]));
        spawn_for(member, run_member(member, shared, disk, dir, skew));
    }

    fn crash(&self, member: u64) {
        self.shared.network.leave(member);
        let process = lock(&self.shared.processes).remove(&member);
        drop(process);
        abort_tasks(member);
        self.shared.disks[&member].crash();
        self.snapshot_dirs[&member].crash();
        lock(&self.shared.reference).restarted(member);
    }

    fn start_worker(&mut self, worker: u64) {
        spawn_for(worker, Worker::new(worker, Arc::clone(&self.shared), self.rng.fork()).run());
    }

    async fn random_step(&mut self) {
        let member = MEMBERS[usize::try_from(self.rng.below(3)).unwrap()];
        let other = MEMBERS[usize::try_from(self.rng.below(3)).unwrap()];
        let worker = WORKERS[usize::try_from(self.rng.below(3)).unwrap()];
        match self.rng.below(30) {
            0..3 => {
                if self.rng.one_in(3) {
                    self.interrupt_snapshot(member).await;
                }
                self.crash(member);
                let pause = self.rng.millis(0, 4_000);
                Runtime::sleep(pause).await;
                self.start(member);
            }
            3 => {
                self.wait_for_worst_moment().await;
                MEMBERS.into_iter().for_each(|member| self.crash(member));
                MEMBERS.into_iter().for_each(|member| self.start(member));
            }
            4..6 => self.shared.network.cut(member, other),
            6 => {
                for other in MEMBERS.into_iter().chain(WORKERS) {
                    self.shared.network.cut(member, other);
                    self.shared.network.cut(other, member);
                }
            }
            7 => {
                let (from, to) = if self.rng.one_in(2) { (worker, member) } else { (member, worker) };
                self.shared.network.cut(from, to);
            }
            8..10 => {
                let (lost, max_latency_ms) = (self.rng.below(200), 1 + self.rng.below(400));
                self.shared.network.degrade(lost, max_latency_ms);
            }
            10..14 => self.shared.network.heal(),
            14..16 => {
                let jump = [-3_600_000, -5_000, 5_000, 40_000, 3_600_000][usize::try_from(self.rng.below(5)).unwrap()];
                self.skews[&member].store(jump, Ordering::Relaxed);
            }
            16..18 => self.stall(member),
            18 => self.stall(worker),
            19 => {
                abort_tasks(worker);
                self.start_worker(worker);
            }
            20..22 => self.snapshot(member),
            22 => self.transfer_leadership(member),
            23 => {
                // Raft and the process stop at the first write. The member restarts once space is freed.
                self.shared.disks[&member].set_full(true);
                self.snapshot_dirs[&member].fail(Fault::Full);
                if self.rng.one_in(2) {
                    self.snapshot(member);
                }
                let pause = self.rng.millis(0, 4_000);
                Runtime::sleep(pause).await;
                self.crash(member);
                self.shared.disks[&member].set_full(false);
                self.start(member);
            }
            _ => {
                let command = self.random_command();
                self.submit(command);
            }
        }
    }

    /// Waits briefly for the worst moment for a power failure: a member has applied an entry that a majority of disks
    /// could lose. With correct disks this never happens, and the wait times out.
    async fn wait_for_worst_moment(&self) {
        for _ in 0..500 {
            let applied = lock(&self.shared.processes).values().filter_map(|it| it.view.last_applied()).max();
            let may_lose =
                |disk: &&Disk| disk.first_unflushed().zip(applied).is_some_and(|(first, id)| first <= id.index);
            if self.shared.disks.values().filter(may_lose).count() * 2 > MEMBERS.len() {
                return;
            }
            Runtime::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Starts a snapshot that fails partway. The caller then crashes the member.
    async fn interrupt_snapshot(&mut self, member: u64) {
        let percent = usize::try_from(self.rng.below(5) * 25).unwrap();
        let fault = if self.rng.one_in(3) { Fault::Renamed } else { Fault::Torn { percent } };
        self.snapshot_dirs[&member].fail(fault);
        self.snapshot(member);
        Runtime::sleep(Duration::from_millis(1)).await;
    }

    /// Freezes a member or worker, as on a machine that swaps, and resumes the previously frozen one.
    fn stall(&mut self, owner: u64) {
        self.frozen.drain(..).for_each(thaw);
        freeze(owner);
        self.frozen.push(owner);
    }

    fn snapshot(&self, member: u64) {
        let raft = lock(&self.shared.processes).get(&member).map(|process| process.raft.clone());
        if let Some(raft) = raft {
            spawn_for(member, async move { drop(raft.trigger().snapshot().await) }); // Raft may have stopped
        }
    }

    fn transfer_leadership(&self, to: u64) {
        for (member, process) in &*lock(&self.shared.processes) {
            let raft = process.raft.clone();
            spawn_for(*member, async move { drop(raft.trigger().transfer_leader(to).await) }); // fails on followers
        }
    }

    fn submit_maintenance(&mut self) {
        let command = maintenance::command(&lock(&self.shared.reference).state, &mut self.rng);
        if let Some(command) = command {
            self.submit(command);
        }
    }

    /// Submits a client command, retrying on all members until the leader accepts it.
    fn submit(&self, command: Command) {
        let shared = Arc::clone(&self.shared);
        spawn_for(CLIENT, async move {
            for _ in 0..20 {
                for member in shared.members() {
                    let Some(handle) = shared.handle(member) else { continue };
                    let proposed = Runtime::timeout(Duration::from_secs(3), handle.propose(command.clone(), None));
                    if matches!(proposed.await, Ok(Ok(_))) {
                        return;
                    }
                }
                Runtime::sleep(Duration::from_millis(300)).await;
            }
        });
    }

    fn random_command(&mut self) -> Command {
        let tenant: Tenant = ["a", "b"][usize::try_from(self.rng.below(2)).unwrap()].parse().unwrap();
        let name = Name::new(["x", "y"][usize::try_from(self.rng.below(2)).unwrap()]).unwrap();
        match self.rng.below(9) {
            0..3 => Command::PutCorpus {
                spec: CorpusSpec {
                    url: format!("file:///{tenant}/{name}"),
                    max_file_bytes: 1 << 20,
                    listing_interval_ms: 20_000,
                    datasets: Vec::new(),
                    include: Vec::new(),
                    exclude: Vec::new(),
                    archives: None,
                },
                key: CorpusKey { tenant, name },
            },
            3..8 => {
                let unit = Digest::of(&self.rng.below(5).to_le_bytes());
                let priority = [Priority::Sweep, Priority::Sweep, Priority::Urgent, Priority::Background];
                Command::PutRuleset {
                    key: RulesetKey { tenant, name },
                    digest: unit,
                    units: vec![unit],
                    corpora: CorpusSelection::All,
                    source_bytes: 1,
                    priority: priority[usize::try_from(self.rng.below(4)).unwrap()],
                }
            }
            _ => Command::DeleteCorpus { key: CorpusKey { tenant, name } },
        }
    }

    fn heal(&mut self) {
        self.frozen.drain(..).for_each(thaw);
        self.shared.network.heal();
        self.skews.values().for_each(|skew| skew.store(0, Ordering::Relaxed));
        // Also finish the rolling upgrade, because members of the first release do not support rescans.
        lock(&self.shared.processes).values().for_each(|process| process.format.set(scheduling::NEWEST_FORMAT));
    }

    /// Waits until all pending work is done and all members have converged. Panics on timeout.
    async fn wait_for_convergence(&self) {
        let end = Instant::now() + CONVERGENCE_TIMEOUT;
        while !self.has_converged() {
            let state = || lock(&self.shared.reference).state.hunts().collect::<Vec<_>>();
            assert!(Instant::now() < end, "the cluster did not converge: {:#?}", state());
            Runtime::sleep(Duration::from_millis(500)).await;
        }
    }

    fn has_converged(&self) -> bool {
        let reference = lock(&self.shared.reference);
        let processes = lock(&self.shared.processes);
        let indexes: Vec<_> = processes.values().map(|process| process.view.last_applied()).collect();
        let is_pending = |state| matches!(state, HuntState::Running);
        indexes.len() == MEMBERS.len()
            && self.shared.storage.is_repaired(&reference.state)
            && indexes.iter().all(|index| index.is_some() && *index == indexes[0])
            && !reference.state.hunts().any(|hunt| is_pending(hunt.state))
    }
}

/// Runs a member as `server` does, but without the gRPC services.
async fn run_member(id: u64, shared: Arc<Shared>, disk: Disk, dir: Arc<FaultyDir>, skew: Arc<AtomicI64>) {
    let started = Instant::now();
    let elapsed_ms = move || i64::try_from(Instant::now().since_start().as_millis()).unwrap();
    let wall = move || Timestamp(u64::try_from(EPOCH_MS + elapsed_ms() + skew.load(Ordering::Relaxed)).unwrap());
    let machine = Machine::open_with(dir.open(), Box::new(wall)).unwrap();
    let (view, startup_term) = (machine.view(), disk.last_term());
    let connector = Connector { network: shared.network.clone(), from: id };
    let config = raft::config("simulation", RETAINED_ENTRIES).unwrap();
    let raft = Raft::new(id, config, connector, disk.open(), machine).await.unwrap();
    let driver_config = leader::Config {
        session_ttl: Duration::from_secs(6),
        heartbeat: Duration::from_millis(1_200),
        storage_url: String::new(),
        storage_marker: String::new(),
    };
    let format = Arc::<NegotiatedVersion>::default();
    if started.since_start() > Duration::from_secs(10) {
        format.set(scheduling::NEWEST_FORMAT); // the last member was upgraded
    }
    let metrics = Arc::<Metrics>::default();
    let (driver, handle) =
        Driver::new(raft.clone(), view.clone(), driver_config, startup_term, Arc::clone(&format), metrics);
    shared.network.join(id, raft.clone());
    lock(&shared.processes).insert(id, Process { handle, view, raft: raft.clone(), format });
    // Raft may already have stopped on a full disk.
    if raft.is_initialized().await.is_ok_and(|is_initialized| !is_initialized) {
        let members: BTreeMap<_, _> = MEMBERS.map(|member| (member, BasicNode::default())).into();
        drop(raft.initialize(members).await); // another member may have initialized first
    }
    driver.run(CancellationToken::new()).await;
    shared.network.leave(id); // Raft has stopped, so the member is unreachable
}
