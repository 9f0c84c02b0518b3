//! Simulates a site with two cells. Tenants move between the cells while their hunts are running.
//!
//! ```text
//! routers (stale) ──► Proposer ──┐   each cell: 3 members, 2 workers, a bucket, garbage collection
//! 2 controllers ──► cell::Cell ──┴─► log ──► history: follows each tenant through both logs
//! ```
//!
//! The controller, the placement, each cell's part in a move and the garbage collector are the real code, in addition
//! to what the single cluster covers. The routers are a model. The simulation checks these invariants:
//!
//! 1. At most one cell accepts a tenant's writes or grants its work.
//! 2. Every acknowledged write and result survives, and receipts are equal at handoff and activation.
//! 3. No result counts twice, only revoked jobs are repeated, and revoking counts no failure.
//! 4. A tenant's lease IDs strictly increase across cells.
//! 5. Every referenced object exists, even with garbage collection at zero retention.
//! 6. A copy never replaces newer state, hashes, identities or change times, nor any manifest, ruleset or findings.
//! 7. A move does not touch other tenants.
//! 8. Once faults stop, every move commits or aborts.

mod bucket;
mod cell;
mod connection;
mod environment;
mod faults;
mod history;
mod jobs;
mod objects;
mod router;
mod summary;
mod traps;
mod world;

use super::{
    MAX_SEEDS, runtime,
    seeds::{self, Repeat, split_by_seed},
    tally,
};
use traps::{TRAPS_PER_SEED, Trap};
use world::World;

/// Runs one simulation, which moves a tenant for each of `traps`. Returns a hash of its trace.
fn simulate(seed: u64, traps: &[Trap]) -> u64 {
    simulate_until(seed, traps, || false)
}

/// Like [`simulate`], but ends soon after `is_done` returns `true`.
fn simulate_until(seed: u64, traps: &[Trap], is_done: impl Fn() -> bool) -> u64 {
    // The real code creates Tokio timeouts. Nothing drives this runtime, so they never expire.
    let timers = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _context = timers.enter();
    let world = World::new(seed);
    let (cells, inspected) = (world.cells.clone(), world.cells.clone());
    let inspect = move |owner| inspected.iter().for_each(|cell| cell.cluster.inspect(owner));
    runtime::run(seed, runtime::until(is_done, world.run(traps)), inspect);
    cells[0].cluster.trace() ^ cells[1].cluster.trace().rotate_left(1)
}

/// Runs half as many seeds as the single cluster does.
fn run_part(part: u64) {
    // 52 seeds interrupt each of the 13 calls of a move in each of 4 ways.
    seeds::run_part(part, testkit::budget(2, 52), 2, |seed| simulate(seed, &Trap::for_seed(seed)));
}

split_by_seed!(faults_never_lose_or_duplicate_a_moving_tenant, run_part);

#[test]
fn every_step_of_a_move_is_interrupted_and_every_event_occurs() {
    let _repeat = Repeat::Test;
    let traps = Trap::for_each_call();
    let names: Vec<_> = traps.iter().map(Trap::to_string).collect();
    let mut expected = [history::EVENTS, router::EVENTS, cell::EVENTS].concat();
    expected.push(super::verdicts::MOVED);
    expected.extend(names.iter().map(String::as_str));
    tally::reset();
    // The first 4 seeds trigger the traps, and have all events.
    for seed in 1..=MAX_SEEDS {
        let missing = tally::missing(&expected);
        if missing.is_empty() {
            break;
        }
        eprintln!("seed {seed}: waiting for {missing:?}");
        // A move can end before it triggers its trap, which is then set again.
        let unsprung = traps.iter().copied().filter(|trap| missing.contains(&trap.to_string().as_str()));
        let next: Vec<_> = unsprung.chain(Trap::for_seed(seed)).take(TRAPS_PER_SEED).collect();
        simulate_until(seed, &next, || tally::missing(&expected).is_empty());
    }
    assert_eq!(tally::missing(&expected), [""; 0], "some events never occurred");
}

#[test]
fn same_seed_gives_the_same_trace() {
    let _repeat = Repeat::Test;
    let [first, repeated, other] = [7, 7, 8].map(|seed| simulate(seed, &Trap::for_seed(7)[..1]));
    assert_eq!(first, repeated);
    assert_ne!(first, other);
}
