//! Counts rare events, so that tests can assert that the simulation exercises them.

use std::{cell::RefCell, collections::BTreeMap};

use super::{DURATION, SEEDS, disk::Flaw, simulate};

thread_local! {
    /// A simulation runs in one thread, so each test has its own counts.
    static COUNTS: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
}

pub(super) fn count(event: &'static str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(event).or_default() += 1);
}

/// Runs seeds until each of the events has occurred.
///
/// # Panics
/// If the usual seeds are not enough.
pub(super) fn assert_all_occur(events: &[&'static str]) {
    COUNTS.with_borrow_mut(BTreeMap::clear);
    for seed in 1..=SEEDS {
        simulate(seed, DURATION, Flaw::None);
        if COUNTS.with_borrow(|counts| events.iter().all(|event| counts.contains_key(event))) {
            return;
        }
    }
    panic!("expected each of {events:?}, counted {:?}", COUNTS.take());
}
