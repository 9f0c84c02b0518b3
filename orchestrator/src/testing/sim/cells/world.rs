//! The simulated site, and an administrator who moves its tenants back and forth.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use protocol::v1::{self, MoveStep};
use scheduling::{CellCommand, Command, HuntState, Phase, State};
use site::{Controller, Placement, Settings, Site, SiteFile};
use tempfile::TempDir;
use testkit::Rng;
use types::{CorpusKey, Lock as _, Tenant};

use super::{
    cell::Cell,
    connection::Connections,
    environment::{Clock, SiteStore},
    history::{History, phase},
    jobs::{GatedFiles, Jobs},
    objects::Objects,
    router::{Router, put_corpus},
    traps::{Call, Trap, Traps},
};
use crate::{
    raft::{Instant, log_store::LogStore},
    testing::{
        fixtures::put_destination,
        sim::{
            network::Network,
            runtime::{Runtime, abort_tasks, spawn_for},
            tally,
            verdicts::GatedCorpus,
            worker::Worker,
        },
    },
};

pub(super) const MEMBERS: [[u64; 3]; 2] = [[1, 2, 3], [4, 5, 6]];
pub(super) const WORKERS: [[u64; 2]; 2] = [[11, 12], [13, 14]];
pub(super) const CONTROLLERS: [u64; 2] = [21, 22];
const ROUTERS: [u64; 2] = [31, 32];
const ADMINISTRATOR: u64 = 41;
const RANDOM_FAULTS: u64 = 42;
const VERDICTS: u64 = 43;

/// The simulated tenants. `red` and `blue` exist before the site is created, one in each cell. The other tenants are
/// assigned to a cell on their first write.
const TENANTS: [&str; 4] = ["red", "blue", "green", "grey"];
const SITE_FILE: &str = "
storage: s3://site
cells:
  a: {addresses: ['a:7601']}
  b: {addresses: ['b:7601']}
tenants:
  red: {allowed_prefixes: ['file:///red']}
  blue: {allowed_prefixes: ['file:///blue']}
";
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for each stage of a tenant move during fault injection.
const MOVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for convergence after the faults stop. Covers the longest backoffs.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct World {
    seed: u64,
    pub(super) cells: [Arc<Cell>; 2],
    jobs: [Arc<Jobs>; 2],
    objects: Arc<Mutex<Objects>>,
    /// The corpus that has verdicts, in runs with an even seed.
    gated: Option<Arc<GatedCorpus>>,
    site_store: Arc<SiteStore>,
    traps: Arc<Traps>,
    /// Whether each controller takes over moves without waiting for their reports to time out.
    takes_over_at_once: Mutex<BTreeMap<u64, bool>>,
    _log_dir: TempDir,
}

fn tenants() -> [Tenant; 4] {
    TENANTS.map(|name| name.parse().unwrap())
}

impl World {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        let (mut rng, log_dir) = (Rng::new(seed), tempfile::tempdir().unwrap());
        let (network, log) = (Network::new(rng.fork()), LogStore::open(log_dir.path()).unwrap());
        let cells = [("a", MEMBERS[0]), ("b", MEMBERS[1])]
            .map(|(name, members)| Arc::new(Cell::new(name, members, network.clone(), log.clone(), &mut rng)));
        let objects = Arc::new(Mutex::new(Objects::new(cells.each_ref().map(|cell| cell.bucket.clone()))));
        let history = Arc::new(Mutex::new(History::new(tenants())));
        let key = CorpusKey { tenant: tenants()[0].clone(), name: "x".parse().unwrap() };
        let gated = seed.is_multiple_of(2).then(|| GatedCorpus::new(key, Arc::new(GatedFiles)));
        for (index, cell) in cells.iter().enumerate() {
            let (history, objects, gated) = (Arc::clone(&history), Arc::clone(&objects), gated.clone());
            cell.cluster.observe(Box::new(move |step| {
                history.locked().check(index, step);
                objects.locked().observe(index, step);
                gated.iter().for_each(|gated| gated.check(step));
            }));
            let skew_ms = -i64::from(rng.below_u32(5_000));
            cell.cluster.hosts.values().for_each(|host| host.skew.store(skew_ms, Ordering::Relaxed));
        }
        let jobs = [0, 1].map(|index| Arc::new(Jobs::new(index, cells[index].cluster.clone(), objects.clone())));
        let (site_store, traps) = (Arc::new(SiteStore::new(rng.fork())), Arc::new(Traps::new(rng.fork())));
        let takes_over_at_once = Mutex::default();
        Arc::new(Self { seed, cells, jobs, objects, gated, site_store, traps, takes_over_at_once, _log_dir: log_dir })
    }

    /// Moves tenants under faults, once for each of `traps`. Then heals the faults and waits for convergence.
    pub(super) async fn run(self: Arc<Self>, traps: &[Trap]) {
        let mut rng = Rng::new(!self.seed);
        self.start(&mut rng).await;
        Runtime::sleep(rng.millis(2_000, 5_000)).await;
        spawn_for(RANDOM_FAULTS, Arc::clone(&self).inject_random_faults(rng.fork()));
        for trap in traps {
            self.move_tenant(*trap, &mut rng).await;
        }
        abort_tasks(RANDOM_FAULTS);
        self.gated.iter().for_each(|gated| gated.stop_curator());
        self.cells[0].cluster.network.heal();
        self.traps.heal();
        // Taking over at once is a fault too. Each takeover restarts the copy, so a throttled move may never end.
        let faulty: Vec<u64> = CONTROLLERS.into_iter().filter(|id| self.takes_over_at_once.locked()[id]).collect();
        faulty.into_iter().for_each(|id| self.spawn_controller(id, false, rng.fork()));
        let is_idle = |placement: &Placement| placement.tenants.values().all(|placed| placed.open_move.is_none());
        let has_closed_moves = self.wait_for(CONVERGENCE_TIMEOUT, is_idle).await.is_some();
        assert!(has_closed_moves, "invariant 8: a move stays open: {}", self.describe().await);
        ROUTERS.into_iter().for_each(abort_tasks);
        let has_converged = self.wait_for(CONVERGENCE_TIMEOUT, |placement| self.has_converged(placement)).await;
        assert!(has_converged.is_some(), "invariant 8: the site did not converge: {}", self.describe().await);
    }

    async fn start(self: &Arc<Self>, rng: &mut Rng) {
        for (index, cell) in self.cells.iter().enumerate() {
            MEMBERS[index].into_iter().for_each(|member| cell.start(member));
            WORKERS[index].into_iter().for_each(|worker| self.start_worker(index, worker, rng.fork()));
            if let Some(gated) = self.gated.clone() {
                spawn_for(VERDICTS, gated.run(Arc::clone(&cell.cluster), rng.fork()));
            }
        }
        let gated = self.gated.as_ref().map(|gated| &gated.key);
        for (cell, tenant) in self.cells.iter().zip(tenants()) {
            // Commit a command of the newest log format first. Otherwise the leader would query the members' formats
            // over gRPC, which is not simulated.
            let newest = Command::enabling(scheduling::NEWEST_FORMAT).expect("a command enables the newest format");
            let destination = put_destination(&tenant.to_string());
            let allowed_prefixes = Some(vec![format!("file:///{tenant}")]);
            let restrict = Command::Cell(CellCommand::SetAllowedPrefixes { tenant: tenant.clone(), allowed_prefixes });
            let corpus = put_corpus(CorpusKey { tenant, name: "x".parse().unwrap() }, gated);
            for command in [newest, destination, restrict, corpus] {
                while !cell.propose(command.clone()).await {
                    Runtime::sleep(POLL_INTERVAL).await;
                }
            }
        }
        CONTROLLERS.into_iter().for_each(|controller| self.start_controller(controller, rng.fork()));
        let acknowledged = Arc::default();
        for id in ROUTERS {
            let (site, cells, acknowledged) = (self.site(id), self.cells.clone(), Arc::clone(&acknowledged));
            let tenants = [0, 0, 0, 0, 1, 2, 2, 3].map(|index| tenants()[index].clone()).to_vec();
            let (owners, gated) = (BTreeMap::new(), gated.cloned());
            let router = Router { id, site, cells, tenants, acknowledged, owners, gated, rng: rng.fork() };
            spawn_for(id, router.run());
        }
    }

    /// Starts or restarts a worker of a cell.
    pub(super) fn start_worker(&self, cell: usize, worker: u64, rng: Rng) {
        abort_tasks(worker);
        spawn_for(worker, Worker::new(worker, self.cells[cell].cluster.clone(), self.jobs[cell].clone(), rng).run());
    }

    /// Starts or restarts a controller. Some controllers take over a move immediately, so that two controllers run the
    /// same move concurrently.
    pub(super) fn start_controller(&self, id: u64, mut rng: Rng) {
        self.spawn_controller(id, rng.one_in(2), rng);
    }

    fn spawn_controller(&self, id: u64, takes_over_at_once: bool, mut rng: Rng) {
        abort_tasks(id);
        self.takes_over_at_once.locked().insert(id, takes_over_at_once);
        let mut settings = Settings { revoke_after: Duration::from_millis(1_500), ..Settings::default() };
        if takes_over_at_once {
            settings.takeover_after = Duration::ZERO;
        }
        let controller = Controller::new(self.site(id), format!("{id}-{}", rng.next_u64()), settings);
        spawn_for(id, async move {
            controller.run().await;
        });
    }

    fn site(&self, caller: u64) -> Site {
        let connections = Connections { cells: self.cells.clone(), caller, traps: Arc::clone(&self.traps) };
        let file = SiteFile::parse(SITE_FILE, Path::new("/")).unwrap();
        Site::new(file, Arc::new(connections), self.site_store.clone(), Arc::new(Clock))
    }

    /// Starts moving a tenant to the other cell. Injects a fault when the controller makes a certain call. `trap`
    /// specifies both the fault and the call.
    async fn move_tenant(self: &Arc<Self>, trap: Trap, rng: &mut Rng) {
        let (site, tenant) = (self.site(ADMINISTRATOR), tenants()[rng.pick(&[0, 0, 0, 2])].clone());
        let is_at_rest =
            |placement: &Placement| placement.tenants.get(&tenant).is_some_and(|it| it.open_move.is_none());
        let Some(placement) = self.wait_for(MOVE_TIMEOUT, is_at_rest).await else { return };
        let source = self.cells.iter().position(|cell| placement.cell_of(&tenant) == Some(&cell.name)).unwrap();
        Runtime::sleep(rng.millis(0, 2_000)).await;
        if trap.call == Call::Advance(MoveStep::Revoke) {
            self.jobs[source].slow_down(Some(tenant.clone()));
            Runtime::sleep(Duration::from_secs(1)).await; // most earlier jobs end
            let is_scanning = |_: &Placement| self.cells[source].cluster.with_state(|state| state.jobs_of(&tenant) > 0);
            self.wait_for(MOVE_TIMEOUT, is_scanning).await;
        }
        let sprung = self.traps.arm(trap.call);
        let hold = matches!(trap.call, Call::Advance(MoveStep::Abort | MoveStep::Discard));
        let (name, to) = (tenant.to_string(), self.cells[1 - source].name.to_string());
        let max_objects_per_second = Some(rng.pick(&[0, 0, 20]));
        let request =
            v1::MoveTenantRequest { tenant: name.clone(), to, hold, max_objects_per_second, ..Default::default() };
        drop(site.move_tenant(request, "administrator").await); // on failure, the trap times out
        if hold || rng.one_in(10) {
            let delay = rng.millis(500, 2_500);
            spawn_for(ADMINISTRATOR, abort_after(delay, site, name));
        }
        if let Ok(Ok(controller)) = Runtime::timeout(MOVE_TIMEOUT, sprung).await {
            // A call takes about 10 ms, so the fault comes before, during or after its commit.
            Runtime::sleep(rng.millis(0, 20)).await;
            if self.inject_fault(trap.fault, controller, source, rng) {
                tally::count(&trap.to_string());
            }
        }
        self.jobs[source].slow_down(None);
    }

    /// Waits until the placement of tenants in cells satisfies `condition`. Keeps checking the cells' stored objects
    /// while waiting.
    async fn wait_for(&self, timeout: Duration, condition: impl Fn(&Placement) -> bool) -> Option<Placement> {
        let (site, end) = (self.site(ADMINISTRATOR), Instant::now() + timeout);
        while Instant::now() < end {
            for (index, cell) in self.cells.iter().enumerate() {
                cell.cluster.with_state(|state| self.objects.locked().check(index, state));
            }
            if let Some(placement) = site.placement().await.ok().flatten().filter(&condition) {
                return Some(placement);
            }
            Runtime::sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Returns whether the site has converged. Each cell must serve exactly the tenants assigned to it in `placement`.
    /// No move may be in progress, and all hunts must have caught up.
    fn has_converged(&self, placement: &Placement) -> bool {
        self.cells.iter().all(|cell| {
            let is_settled = |state: &State, tenant: &Tenant| match phase(state, tenant) {
                Phase::Serving => placement.cell_of(tenant) == Some(&cell.name),
                Phase::Moved | Phase::Absent => placement.cell_of(tenant) != Some(&cell.name),
                Phase::Exporting | Phase::Draining | Phase::Frozen | Phase::Importing | Phase::Prepared => false,
            };
            cell.cluster.members_agree()
                && cell.cluster.with_state(|state| {
                    tenants().iter().all(|tenant| is_settled(state, tenant))
                        && !state.hunts().any(|hunt| hunt.state == HuntState::Running)
                        && self.gated.as_ref().is_none_or(|gated| gated.has_converged(state))
                })
        })
    }

    async fn describe(&self) -> String {
        let tenancies = self
            .cells
            .each_ref()
            .map(|cell| cell.cluster.with_state(|state| format!("{:?}", state.tenancies().collect::<Vec<_>>())));
        let listed = self.site(ADMINISTRATOR).list_tenants(v1::ListTenantsRequest::default()).await;
        format!("{listed:?}\n{tenancies:#?}")
    }
}

/// Waits for `delay`, and then asks the site to abort the tenant's move. Retries a few times, because the site's
/// storage may fail.
async fn abort_after(delay: Duration, site: Site, tenant: String) {
    Runtime::sleep(delay).await;
    for _ in 0..5 {
        if site.abort_move(v1::AbortMoveRequest { tenant: tenant.clone() }, "administrator").await.is_ok() {
            return;
        }
    }
}
