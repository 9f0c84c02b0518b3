//! The simulated cluster of 3 members and 3 workers, and the faults injected into it.

use std::{
    sync::{Arc, Mutex, MutexGuard, atomic::Ordering},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use scheduling::{Command, HuntState, Priority};
use testkit::Rng;
use types::{CorpusKey, CorpusSelection, CorpusSpec, Digest, Lock as _, Name, RulesetKey, Tenant};

use super::{
    cluster::{Cluster, Host},
    datasets,
    disk::Flaw,
    incremental::{self, Bucket},
    lost_objects, maintenance,
    mounts::Mounts,
    network::Network,
    runtime::{Runtime, abort_tasks, freeze, spawn_for, thaw},
    snapshot_dir::Fault,
    verdicts::GatedCorpus,
    worker::Worker,
};
use crate::raft::Instant;

pub(super) const MEMBERS: [u64; 3] = [1, 2, 3];
/// Network IDs of the workers, distinct from those of members.
pub(super) const WORKERS: [u64; 3] = [11, 12, 13];
pub(super) const CLIENT: u64 = 10;
/// Timeout for convergence after the faults stop. Covers the longest backoffs.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(900);

/// State shared by the members, workers and client.
pub(super) struct Shared {
    pub(super) cluster: Arc<Cluster>,
    pub(super) storage: lost_objects::Storage,
    mounts: Mutex<Mounts>,
    /// The files of the corpus that [`incremental`] simulates. `None` if this run does not include that corpus.
    pub(super) bucket: Option<Arc<Bucket>>,
    /// Whether the plain corpora get [`datasets`].
    pub(super) has_datasets: bool,
}

impl Shared {
    /// Returns the settings for every simulated corpus except the one in the `incremental` module. The simulation
    /// cannot run compaction jobs for these corpora.
    pub(super) fn plain_spec(&self) -> CorpusSpec {
        CorpusSpec { no_compaction: self.bucket.is_some(), ..CorpusSpec::default() }
    }

    pub(super) fn mounts(&self) -> MutexGuard<'_, Mounts> {
        self.mounts.locked()
    }
}

pub(super) struct World {
    pub(super) cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    gated: Option<Arc<GatedCorpus>>,
    rng: Rng,
    frozen: Vec<u64>,
}

impl World {
    pub(super) fn new(seed: u64, flaw: Flaw) -> Self {
        let mut rng = Rng::new(seed);
        let cluster = Cluster::new(MEMBERS, Network::new(rng.fork()), &mut rng, flaw);
        let shared = Shared {
            cluster: Arc::clone(&cluster),
            storage: lost_objects::Storage::default(),
            mounts: Mutex::new(Mounts::new(Rng::new(!seed))),
            bucket: incremental::is_enabled(seed).then(Arc::default),
            has_datasets: datasets::is_enabled(seed),
        };
        let gated = shared.bucket.clone().filter(|_| incremental::is_gated(seed));
        let gated = gated.map(|bucket| GatedCorpus::new(incremental::corpus_key(), bucket));
        if let Some(bucket) = shared.bucket.clone() {
            let gated = gated.clone();
            cluster.observe(Box::new(move |step| {
                bucket.check(step);
                gated.iter().for_each(|gated| gated.check(step));
            }));
        }
        Self { cluster, shared: Arc::new(shared), gated, rng, frozen: Vec::new() }
    }

    /// Injects faults for `time`, then heals them and waits for convergence.
    pub(super) async fn run(mut self, time: Duration) {
        MEMBERS.into_iter().for_each(|member| self.start(member));
        WORKERS.into_iter().for_each(|worker| self.start_worker(worker));
        let end = Instant::now() + time;
        spawn_for(CLIENT, lost_objects::run(Arc::clone(&self.shared), self.rng.fork(), end));
        if let Some(bucket) = self.shared.bucket.clone() {
            let is_gated = self.gated.is_some();
            spawn_for(CLIENT, incremental::run(Arc::clone(&self.cluster), bucket, is_gated, self.rng.fork(), end));
        }
        if self.shared.has_datasets {
            spawn_for(CLIENT, datasets::run(Arc::clone(&self.cluster), self.rng.fork(), end));
        }
        if let Some(gated) = self.gated.clone() {
            spawn_for(CLIENT, gated.run(Arc::clone(&self.cluster), self.rng.fork()));
        }
        while Instant::now() < end {
            let pause = self.rng.millis(20, 1_500);
            Runtime::sleep(pause).await;
            self.cluster.with_state(|state| self.shared.mounts().check(state));
            self.shared.mounts().inject_fault(&WORKERS);
            self.random_step().await;
            if self.rng.one_in(3) {
                self.submit_maintenance();
            }
        }
        self.heal();
        self.gated.iter().for_each(|gated| gated.stop_curator());
        self.shared.mounts().stabilize();
        self.wait_for_convergence().await;
        self.cluster.with_state(|state| self.shared.mounts().check(state));
    }

    pub(super) fn start(&self, member: u64) {
        self.cluster.start(member, |_| {});
    }

    pub(super) fn start_worker(&mut self, worker: u64) {
        let (cluster, shared) = (Arc::clone(&self.cluster), Arc::clone(&self.shared));
        spawn_for(worker, Worker::new(worker, cluster, shared, self.rng.fork()).run());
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
                self.cluster.crash(member);
                let pause = self.rng.millis(0, 4_000);
                Runtime::sleep(pause).await;
                self.start(member);
            }
            3 => {
                self.wait_for_worst_moment().await;
                MEMBERS.into_iter().for_each(|member| self.cluster.crash(member));
                MEMBERS.into_iter().for_each(|member| self.start(member));
            }
            4..6 => self.cluster.network.cut(member, other),
            6 => {
                for other in MEMBERS.into_iter().chain(WORKERS) {
                    self.cluster.network.cut(member, other);
                    self.cluster.network.cut(other, member);
                }
            }
            7 => {
                let (from, to) = if self.rng.one_in(2) { (worker, member) } else { (member, worker) };
                self.cluster.network.cut(from, to);
            }
            8..10 => {
                let (lost, max_latency_ms) = (self.rng.below(200), 1 + self.rng.below(400));
                self.cluster.network.degrade(lost, max_latency_ms);
            }
            10..14 => self.cluster.network.heal(),
            14..16 => {
                let jump = [-3_600_000, -5_000, 5_000, 40_000, 3_600_000][usize::try_from(self.rng.below(5)).unwrap()];
                self.cluster.hosts[&member].skew.store(jump, Ordering::Relaxed);
            }
            16..18 => self.stall(member),
            18 => self.stall(worker),
            19 => {
                abort_tasks(worker);
                self.start_worker(worker);
            }
            20..22 => self.cluster.snapshot(member),
            22 => self.cluster.transfer_leadership(member),
            23 => {
                // Raft and the process stop at the first write. The member restarts once space is freed.
                self.cluster.hosts[&member].disk.set_full(true);
                self.cluster.hosts[&member].snapshots.fail(Fault::Full);
                if self.rng.one_in(2) {
                    self.cluster.snapshot(member);
                }
                let pause = self.rng.millis(0, 4_000);
                Runtime::sleep(pause).await;
                self.cluster.crash(member);
                self.cluster.hosts[&member].disk.set_full(false);
                self.start(member);
            }
            _ => {
                let command = self.random_command();
                self.submit(command);
            }
        }
    }

    /// Waits for the worst moment for a power failure: a member has applied a log entry, but most members have not yet
    /// flushed it to disk.
    ///
    /// If the disks work correctly, that moment never comes, and the wait ends after a short timeout.
    async fn wait_for_worst_moment(&self) {
        for _ in 0..500 {
            let applied = self.cluster.processes().values().filter_map(|it| it.view.last_applied()).max();
            let may_lose =
                |host: &&Host| host.disk.first_unflushed().zip(applied).is_some_and(|(first, id)| first <= id.index);
            if self.cluster.hosts.values().filter(may_lose).count() * 2 > MEMBERS.len() {
                return;
            }
            Runtime::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Starts a snapshot that fails partway. The caller then crashes the member.
    async fn interrupt_snapshot(&mut self, member: u64) {
        let percent = usize::try_from(self.rng.below(5) * 25).unwrap();
        let fault = if self.rng.one_in(3) { Fault::Renamed } else { Fault::Torn { percent } };
        self.cluster.hosts[&member].snapshots.fail(fault);
        self.cluster.snapshot(member);
        Runtime::sleep(Duration::from_millis(1)).await;
    }

    /// Freezes a member or worker, as if its machine were swapping. Resumes the previously frozen process.
    fn stall(&mut self, owner: u64) {
        self.frozen.drain(..).for_each(thaw);
        freeze(owner);
        self.frozen.push(owner);
    }

    fn submit_maintenance(&mut self) {
        let command = self.cluster.with_state(|state| maintenance::command(state, &mut self.rng));
        if let Some(command) = command {
            self.submit(command);
        }
    }

    /// Submits a client command. Tries each member up to 20 times, until the leader accepts the command.
    fn submit(&self, command: Command) {
        let cluster = Arc::clone(&self.cluster);
        spawn_for(CLIENT, async move {
            for _ in 0..20 {
                for member in cluster.members() {
                    let Some(handle) = cluster.handle(member) else { continue };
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
                    ..self.shared.plain_spec()
                },
                key: CorpusKey { tenant, name },
            },
            3..8 => {
                // Some sources have the same unit, so that segments advance. Runs with the incremental corpus are left
                // out, because their rare events depend on a few known seeds.
                let sources = self.rng.below(5);
                let unit = if self.shared.bucket.is_some() { sources } else { sources / 2 };
                let [digest, unit] = [sources, unit].map(|number| Digest::of(&number.to_le_bytes()));
                let priority = [Priority::Sweep, Priority::Sweep, Priority::Urgent, Priority::Background];
                Command::PutRuleset {
                    key: RulesetKey { tenant, name },
                    digest,
                    units: vec![unit],
                    corpora: CorpusSelection::All,
                    source_bytes: 1,
                    priority: priority[usize::try_from(self.rng.below(4)).unwrap()],
                    engine: types::Engine::Libyara,
                    conventions: types::Conventions::Dragnet,
                    uses_known_bad: false,
                    by: None,
                }
            }
            _ => Command::DeleteCorpus { key: CorpusKey { tenant, name } },
        }
    }

    fn heal(&mut self) {
        self.frozen.drain(..).for_each(thaw);
        self.cluster.network.heal();
        self.cluster.hosts.values().for_each(|host| host.skew.store(0, Ordering::Relaxed));
        // Also finish the rolling upgrade, because members of the first release do not support rescans.
        self.cluster.processes().values().for_each(|process| process.format.set(scheduling::NEWEST_FORMAT));
    }

    /// Waits until all pending work is done and all members have converged. Panics on timeout.
    async fn wait_for_convergence(&self) {
        let end = Instant::now() + CONVERGENCE_TIMEOUT;
        while !self.has_converged() {
            let state = || self.cluster.with_state(|state| state.hunts().collect::<Vec<_>>());
            assert!(Instant::now() < end, "the cluster did not converge: {:#?}", state());
            Runtime::sleep(Duration::from_millis(500)).await;
        }
    }

    fn has_converged(&self) -> bool {
        self.cluster.members_agree()
            && self.cluster.with_state(|state| {
                self.shared.storage.is_repaired(state)
                    && !state.hunts().any(|hunt| hunt.state == HuntState::Running)
                    && self.shared.bucket.as_ref().is_none_or(|bucket| bucket.has_converged(state))
                    && self.gated.as_ref().is_none_or(|gated| gated.has_converged(state))
            })
    }
}
