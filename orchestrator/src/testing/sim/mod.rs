//! Deterministic simulation of a cluster with fault injection. Members, workers, network, disks and clocks run on
//! virtual time in one thread.
//!
//! ```text
//! worker ─► leader::Driver ──► openraft ──► Disk (crashes between write and flush, fills up)
//!                ▲                │ Network (delay, loss, partitions, also one-way)
//!                └─── Machine ◄───┘
//! reference: replays the committed log, checks invariants, and is compared with a member after each of its steps
//! ```
//!
//! The driver, openraft, the state machine and its snapshots are the real code. gRPC, `raft-log` and scanners are not
//! covered. The seed determines the whole run: reproduce one with `cargo xtask sim --seed N`.
//!
//! Every fourth seed adds a corpus from the `incremental` module. That corpus needs the newest log format from the
//! start. The `cells` module builds a site from two simulated clusters. The `progress` module checks that scanning
//! continues while a fault lasts, and `hangs` does so for hung storage, hung workers and very long jobs. Half of the runs
//! with that corpus or with cells also have `verdicts`. Every eighth seed has `datasets`.

mod cells;
mod cluster;
mod datasets;
mod disk;
mod hangs;
mod identities;
mod incremental;
mod lost_objects;
mod maintenance;
mod monitor;
mod mounts;
mod network;
mod progress;
mod random_jobs;
mod reference;
mod runtime;
mod seeds;
mod snapshot_dir;
mod stream;
mod tally;
mod verdicts;
mod work_stealing;
mod worker;
mod world;

use std::{panic, sync::Arc, time::Duration};

use disk::Flaw;
pub use runtime::Runtime;
use seeds::{Repeat, split_by_seed};
use world::World;

/// Maximum number of seeds that a test tries while it waits for a rare event.
const MAX_SEEDS: u64 = 200;
const DURATION: Duration = Duration::from_secs(40);

/// Runs one simulation and returns a hash of its trace.
fn simulate(seed: u64, duration: Duration, flaw: Flaw) -> u64 {
    simulate_until(seed, duration, flaw, || false)
}

/// Like [`simulate`], but ends soon after `is_done` returns `true`.
fn simulate_until(seed: u64, duration: Duration, flaw: Flaw, is_done: impl Fn() -> bool) -> u64 {
    let world = World::new(seed, flaw);
    let (cluster, inspected) = (Arc::clone(&world.cluster), Arc::clone(&world.cluster));
    runtime::run(seed, runtime::until(is_done, world.run(duration)), move |owner| inspected.inspect(owner));
    cluster.trace()
}

fn run_part(part: u64) {
    // Any 4 consecutive seeds include one with the incremental corpus.
    seeds::run_part(part, testkit::budget(4, 104), 1, |seed| simulate(seed, DURATION, Flaw::None));
}

split_by_seed!(faults_never_lose_or_duplicate_results, run_part);

#[test]
fn same_seed_gives_the_same_trace() {
    let _repeat = Repeat::Test;
    let duration = testkit::budget(DURATION / 8, DURATION / 2);
    let [first, repeated, other] = [7, 7, 8].map(|seed| simulate(seed, duration, Flaw::None));
    assert_eq!(first, repeated);
    assert_ne!(first, other);
}

/// Asserts that the simulation detects a deliberate durability bug.
fn assert_detected(flaw: Flaw) {
    let _repeat = Repeat::Test;
    let is_detected = |seed| panic::catch_unwind(|| simulate(seed, DURATION, flaw)).is_err();
    assert!((1..=MAX_SEEDS).any(is_detected), "{flaw:?} was not detected");
}

#[test]
fn detects_writes_that_are_acknowledged_before_the_flush() {
    assert_detected(Flaw::EarlyAck);
}

#[test]
fn detects_votes_that_are_lost_in_a_crash() {
    assert_detected(Flaw::LosesVotes);
}
