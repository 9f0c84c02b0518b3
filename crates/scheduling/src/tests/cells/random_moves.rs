//! Moves two tenants between two cells during random histories, with aborts, restores and late duplicates.

use std::collections::{BTreeMap, BTreeSet};

use testkit::Rng;
use types::{LeaseId, Tenant};

use super::harness::{advance, join, name, random_kind, random_restriction, stage, tenant};
use crate::{
    CellCommand, Command, Event, MoveStep, Phase, Stamp, State, Tenancy, TenantObject, TenantState,
    invariants::{Invariants, Step},
    model::Model,
    tests::{grantable::grantable, history::Leader, invariants::SerializationInvariants, slices::assert_slices_agree},
};

const COMMANDS: usize = 400;
const CELLS: [&str; 2] = ["east", "west"];

struct Cell {
    state: State,
    model: Model,
    leader: Leader,
    invariants: Invariants,
    encoded: SerializationInvariants,
    log: Vec<(Stamp, Command)>,
}

/// A controller's progress with one tenant, and the facts that later steps are checked against.
#[derive(Default)]
struct Move {
    epoch: u64,
    source: usize,
    frozen: Option<TenantState>,
    last_round: Option<TenantState>,
    copied: BTreeSet<TenantObject>,
    last_lease: Option<LeaseId>,
}

struct TwoCells {
    cells: [Cell; 2],
    moves: BTreeMap<Tenant, Move>,
    /// All commands that the controller has sent. The test may deliver any of them again.
    sent: Vec<(usize, Command)>,
    rng: Rng,
    activations: u32,
}

#[test]
fn tenants_survive_random_moves() {
    let histories = testkit::budget(4, 120);
    let (mut activations, mut attempts) = (0, 0);
    for seed in 0..histories {
        println!("seed {seed}");
        let mut site = TwoCells::new(seed);
        (0..COMMANDS).for_each(|_| site.random_step());
        for tenant in [tenant("a"), tenant("b")] {
            assert!((0..50).any(|_| !site.control(&tenant)), "the move neither commits nor aborts");
            assert_eq!(site.cells.iter().filter(|cell| cell.state.grants_work(&tenant)).count(), 1);
            attempts += site.moves[&tenant].epoch - 1;
        }
        if seed.is_multiple_of(4) {
            site.cells.iter().for_each(|cell| assert_slices_agree(&cell.log));
        }
        activations += u64::from(site.activations);
    }
    assert!(activations > 2 * histories && attempts > activations + histories, "{activations} of {attempts}");
}

impl TwoCells {
    fn new(seed: u64) -> Self {
        let cells = CELLS.map(|_| {
            let (state, model, invariants, encoded) = Default::default();
            Cell { state, model, leader: Leader::new(), invariants, encoded, log: Vec::new() }
        });
        let moves = ["a", "b"].map(|it| (tenant(it), Move { epoch: 1, ..Move::default() })).into();
        let mut site = Self { cells, moves, sent: Vec::new(), rng: Rng::new(seed), activations: 0 };
        (0..30).for_each(|_| site.work(0));
        (0..2).for_each(|cell| site.send(cell, join(CELLS[cell])));
        for tenant in [tenant("a"), tenant("b")] {
            site.send(0, Command::Cell(CellCommand::ClaimTenant { tenant, epoch: 1, allowed_prefixes: None }));
        }
        site
    }

    fn random_step(&mut self) {
        let (cell, tenant) = (self.rng.index(2), tenant(self.rng.pick(&["a", "a", "b"])));
        let Move { epoch, source, .. } = self.moves[&tenant];
        match self.rng.below_u32(200) {
            0..50 if !self.control(&tenant) => {
                let source = usize::from(self.tenancy(1, &tenant).phase.is_owner());
                let last_lease = self.moves[&tenant].last_lease;
                self.moves.insert(tenant, Move { epoch: epoch + 1, source, last_lease, ..Move::default() });
            }
            0..50 => {}
            50..70 => {
                let (cell, duplicate) = self.rng.pick(&self.sent);
                self.commit(cell, duplicate);
            }
            70..73 => self.send(source, advance(&tenant, epoch, MoveStep::Abort)),
            73..76 => {
                let command = random_restriction(&mut self.rng);
                self.commit(cell, command);
            }
            76 => self.commit(cell, Command::Cell(CellCommand::SuspendTenants)),
            77..80 => {
                let stalled = self.cells[cell].state.stalled_moves(self.cells[cell].leader.now());
                stalled.into_iter().for_each(|abort| self.send(cell, abort));
            }
            _ => self.work(cell),
        }
    }

    /// Sends the next step of the tenant's move. Returns `false` if the move is over.
    fn control(&mut self, tenant: &Tenant) -> bool {
        let Move { epoch, source, .. } = self.moves[tenant];
        let target = 1 - source;
        let (from, to) = (self.tenancy(source, tenant), self.tenancy(target, tenant));
        let (cell, epoch, step) = match (from.phase, to.phase) {
            _ if from.suspended => (source, from.epoch, MoveStep::Confirm),
            _ if to.suspended => (target, to.epoch, MoveStep::Confirm),
            _ if epoch == 1 || to.epoch == epoch || to.aborted_through == epoch => return false,
            _ if from.aborted_through == epoch => (target, epoch, MoveStep::Discard),
            (_, Phase::Absent | Phase::Moved) => (target, epoch, MoveStep::BeginImport { peer: name(CELLS[source]) }),
            (Phase::Serving, _) => (source, epoch, MoveStep::BeginExport { peer: name(CELLS[target]) }),
            (Phase::Exporting | Phase::Draining | Phase::Frozen, Phase::Importing) if self.rng.one_in(2) => {
                self.copy(tenant);
                return true;
            }
            (Phase::Exporting, _) => (source, epoch, MoveStep::Drain),
            (Phase::Draining, _) => (source, epoch, self.rng.pick(&[MoveStep::Revoke, MoveStep::Freeze])),
            (Phase::Frozen, Phase::Importing) => {
                let manifest = self.cells[target].state.staging(tenant).unwrap().manifest();
                let Some(manifest) = manifest else { return true };
                (target, epoch, MoveStep::Prepare { digest: manifest.digest() })
            }
            (Phase::Frozen, _) => (source, epoch, MoveStep::Handoff { digest: to.digest.unwrap() }),
            _ => (target, epoch, MoveStep::Activate { digest: from.digest.unwrap(), lease_floor: from.lease_floor }),
        };
        self.send(cell, advance(tenant, epoch, step));
        true
    }

    /// Runs one round of the dual write.
    fn copy(&mut self, tenant: &Tenant) {
        let progress = self.moves.get_mut(tenant).unwrap();
        let (source, epoch) = (&self.cells[progress.source], progress.epoch);
        let index = source.log.last().unwrap().0.index;
        let (manifest, chunks) = source.state.export_move(tenant, epoch, index).unwrap();
        let copy = TenantState::assemble(&manifest, |digest| chunks.iter().find(|it| it.digest() == *digest)).unwrap();
        assert_eq!(copy, source.state.export(tenant));
        progress
            .copied
            .extend(progress.last_round.as_ref().map_or_else(|| copy.objects(), |it| copy.objects_since(it)));
        assert!(copy.objects().iter().all(|object| progress.copied.contains(object)), "an object was not copied");
        assert_eq!(copy.objects_since(&copy), []);
        progress.last_round = Some(copy);
        let target = 1 - progress.source;
        self.send(target, stage(tenant, epoch, manifest, chunks));
        if let Some(enable) = self.cells[target].state.format_to_enable(tenant).filter(|_| !self.rng.one_in(4)) {
            self.send(target, enable);
        }
    }

    fn work(&mut self, cell: usize) {
        let Cell { state, leader, .. } = &mut self.cells[cell];
        let (stamp, command) = leader.step(state, random_kind(&mut self.rng), self.rng.next_u64());
        self.apply(cell, stamp, command);
    }

    fn send(&mut self, cell: usize, command: Command) {
        self.sent.push((cell, command.clone()));
        self.commit(cell, command);
    }

    fn commit(&mut self, cell: usize, command: Command) {
        let stamp = self.cells[cell].leader.stamp(&mut self.rng);
        self.apply(cell, stamp, command);
    }

    fn apply(&mut self, cell: usize, stamp: Stamp, command: Command) {
        let before = self.cells[cell].state.clone();
        let events = self.cells[cell].apply(stamp, &command);
        let after = &self.cells[cell].state;
        for (tenant, progress) in &mut self.moves {
            let owners = self.cells.iter().filter(|it| it.state.tenancy(tenant).is_some_and(|it| it.phase.is_owner()));
            assert!(owners.count() <= 1, "tenant {tenant} has two owners");
            for lease in after.leases_of(tenant).filter(|lease| before.lease(*lease).is_none()) {
                assert!(progress.last_lease.replace(lease) < Some(lease), "lease {lease} is not the highest");
            }
            match [&before, after].map(|state| state.tenancy(tenant).map(|tenancy| tenancy.phase)) {
                [Some(Phase::Draining), Some(Phase::Frozen)] => progress.frozen = Some(after.export(tenant)),
                [Some(Phase::Prepared), Some(Phase::Serving)] => {
                    let (frozen, active) = (progress.frozen.take().unwrap(), after.export(tenant));
                    assert_eq!((active.receipts(), active), (frozen.receipts(), frozen));
                    self.activations += 1;
                }
                _ => {}
            }
            if let Command::Cell(CellCommand::Advance { tenant: moving, .. }) = &command
                && moving != tenant
            {
                assert_eq!(before.export(tenant), after.export(tenant), "{events:?}");
                assert!(before.leases_of(tenant).eq(after.leases_of(tenant)));
            }
        }
    }

    fn tenancy(&self, cell: usize, tenant: &Tenant) -> Tenancy {
        self.cells[cell].state.tenancy(tenant).cloned().unwrap_or_default()
    }
}

impl Cell {
    /// Applies a command, and checks the model and the invariants of one cell.
    fn apply(&mut self, stamp: Stamp, command: &Command) -> Vec<Event> {
        let before = self.state.clone();
        let events = self.state.apply(stamp, command.clone());
        self.log.push((stamp, command.clone()));
        self.leader.on_event(&self.state, &events);
        assert_eq!(events, self.model.apply(stamp, command.clone()), "{command:?}");
        assert_eq!(self.model.differences(&self.state), [""; 0], "{command:?}");
        if stamp.index.is_multiple_of(100) {
            self.model = Model::from_state(&self.state);
        }
        let (now, after) = (self.leader.now(), &self.state);
        let grantable = Some(grantable(&self.model, now));
        let step = Step { before: &before, stamp, command, events: &events, after, grantable, now };
        self.invariants.check(&step);
        self.encoded.check(&step);
        events
    }
}
