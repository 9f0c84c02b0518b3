//! Counts rare events, so that tests can assert that the simulation exercises them.

use std::{cell::RefCell, collections::BTreeMap};

use super::{DURATION, MAX_SEEDS, disk::Flaw, seeds::Repeat, simulate_until};

thread_local! {
    /// The number of times that each event has occurred. The counts are thread-local and a simulation runs in one
    /// thread, so each test has its own counts.
    static COUNTS: RefCell<BTreeMap<String, u64>> = const { RefCell::new(BTreeMap::new()) };
}

pub(super) fn count(event: &str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(event.to_owned()).or_default() += 1);
}

pub(super) fn reset() {
    COUNTS.with_borrow_mut(BTreeMap::clear);
}

/// Returns the entries of `events` that have not occurred.
pub(super) fn missing<'a>(events: &[&'a str]) -> Vec<&'a str> {
    COUNTS.with_borrow(|counts| events.iter().copied().filter(|event| !counts.contains_key(*event)).collect())
}

/// Runs the simulation with successive seeds until every event in `events` has occurred.
///
/// The seeds in `known` have the events, and are tried first to save time. A change of the cluster can move the events
/// to other seeds. The test then takes longer, and its output shows the new ones.
///
/// # Panics
/// Panics if an event is still missing after `MAX_SEEDS` seeds.
pub(super) fn assert_all_occur(known: &[u64], events: &[&'static str]) {
    let others = (1..=MAX_SEEDS).filter(|seed| !known.contains(seed));
    assert_all_occur_in(known.iter().copied().chain(others), events);
}

/// Like [`assert_all_occur`], but runs the given seeds.
pub(super) fn assert_all_occur_in(seeds: impl Iterator<Item = u64>, events: &[&'static str]) {
    let _repeat = Repeat::Test;
    reset();
    for seed in seeds {
        eprintln!("seed {seed}: waiting for {:?}", missing(events));
        simulate_until(seed, DURATION, Flaw::None, || missing(events).is_empty());
        if missing(events).is_empty() {
            return;
        }
    }
    panic!("expected each of {events:?}, counted {:?}", COUNTS.take());
}
