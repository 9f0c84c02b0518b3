//! Invariants that must hold after every command. Tests and cluster simulations check them.
//!
//! Each invariant has its own file, and reads the state only through accessor methods.

mod checked_values;
mod consistent_receipts;
mod exclusive_leases;
mod fenced_tenants;
mod monotonic_attempts;
mod monotonic_lease_ids;
mod no_repeated_grants;
mod stable_advances;
mod stable_merges;
mod valid_plans;

use types::Timestamp;

use crate::{Command, Event, Stamp, State};

/// One applied command, with the state before and after it.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    pub before: &'a State,
    pub stamp: Stamp,
    pub command: &'a Command,
    pub events: &'a [Event],
    pub after: &'a State,
    /// Number of jobs that could be granted now, if the caller has counted them.
    pub grantable: Option<usize>,
    pub now: Timestamp,
}

/// The invariant checker, with the state that some invariants keep between steps.
#[derive(Debug, Default)]
pub struct Invariants {
    fencing: monotonic_lease_ids::LeaseIds,
}

impl Invariants {
    /// Checks all invariants for the next step.
    ///
    /// # Panics
    ///
    /// Panics if an invariant is violated.
    pub fn check(&mut self, step: &Step<'_>) {
        exclusive_leases::check(step);
        fenced_tenants::check(step);
        no_repeated_grants::check(step);
        consistent_receipts::check(step);
        checked_values::check(step);
        monotonic_attempts::check(step);
        stable_advances::check(step);
        stable_merges::check(step);
        valid_plans::check(step);
        self.fencing.check(step);
    }
}

/// Returns whether two replicas hold the same state.
///
/// Simulations call this instead of `==`, which would be compiled in their crate and therefore without optimization.
#[inline(never)]
pub fn are_identical(one: &State, other: &State) -> bool {
    one == other
}
