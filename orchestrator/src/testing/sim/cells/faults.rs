//! Injects faults into the site. All faults except network faults end automatically.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::AsyncRuntime as _;
use testkit::Rng;

use super::{
    cell::Cell,
    traps::Fault,
    world::{CONTROLLERS, MEMBERS, WORKERS, World},
};
use crate::testing::sim::{
    maintenance,
    runtime::{Runtime, abort_tasks, freeze, spawn_for, thaw},
};

/// The simulator's owner ID for the tasks that undo injected faults.
const SUPERVISOR: u64 = 91;

impl World {
    /// Injects random faults and maintenance commands. Never returns.
    pub(super) async fn inject_random_faults(self: Arc<Self>, mut rng: Rng) {
        loop {
            Runtime::sleep(rng.millis(100, 1_500)).await;
            let index = rng.index(2);
            let (cell, member) = (&self.cells[index], rng.pick(&MEMBERS[index]));
            let network = &cell.cluster.network;
            match rng.below(32) {
                0 => crash_member(cell, member, &mut rng),
                1 => stall(member, &mut rng),
                2 => network.cut(member, rng.pick(&MEMBERS[index])),
                3 => network.cut(member, rng.pick(&CONTROLLERS)),
                4 => network.degrade(rng.below(50), 1 + rng.below(60)),
                5 => cell.cluster.transfer_leadership(member),
                6 => self.start_worker(index, rng.pick(&WORKERS[index]), rng.fork()),
                7 => self.crash_controller(rng.pick(&CONTROLLERS), &mut rng),
                8 => stall(rng.pick(&CONTROLLERS), &mut rng),
                9..12 => cell.cluster.snapshot(member),
                12..22 => network.heal(),
                _ => {
                    if let Some(command) = cell.cluster.with_state(|state| maintenance::command(state, &mut rng)) {
                        cell.propose(command).await;
                    }
                }
            }
        }
    }

    /// Injects `fault` while a tenant is moving out of the cell `source`. Returns false if the fault needs a leader and
    /// the affected cell has no leader.
    pub(super) fn inject_fault(self: &Arc<Self>, fault: Fault, controller: u64, source: usize, rng: &mut Rng) -> bool {
        let mut crash_leader = |cell: &Arc<Cell>| cell.leader().map(|leader| crash_member(cell, leader, rng)).is_some();
        match fault {
            Fault::SourceLeaderCrash => return crash_leader(&self.cells[source]),
            Fault::TargetLeaderCrash => return crash_leader(&self.cells[1 - source]),
            Fault::ControllerCrash => self.crash_controller(controller, rng),
            Fault::ControllerStall => stall(controller, rng),
        }
        true
    }

    fn crash_controller(self: &Arc<Self>, controller: u64, rng: &mut Rng) {
        abort_tasks(controller);
        let (world, restart_rng) = (Arc::clone(self), rng.fork());
        after(rng.millis(0, 3_000), move || world.start_controller(controller, restart_rng));
    }
}

fn crash_member(cell: &Arc<Cell>, member: u64, rng: &mut Rng) {
    if cell.cluster.handle(member).is_some() {
        cell.crash(member);
        let cell = Arc::clone(cell);
        after(rng.millis(0, 3_000), move || cell.start(member));
    }
}

fn stall(owner: u64, rng: &mut Rng) {
    freeze(owner);
    after(rng.millis(200, 5_000), move || thaw(owner));
}

fn after(delay: Duration, act: impl FnOnce() + Send + 'static) {
    spawn_for(SUPERVISOR, async move {
        Runtime::sleep(delay).await;
        act();
    });
}
