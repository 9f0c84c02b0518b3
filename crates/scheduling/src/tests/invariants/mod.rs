//! Invariants of serialized states and of private fields, in addition to those in [`crate::invariants`].

pub(super) mod consistent_effects;
mod identical_replicas;
mod immutable_clones;
pub(super) mod kept_results;

use crate::invariants::Step;

#[derive(Default)]
pub(super) struct SerializationInvariants {
    view: immutable_clones::View,
    replica: identical_replicas::Replica,
}

impl SerializationInvariants {
    /// Panics if an invariant is violated.
    pub(super) fn check(&mut self, step: &Step<'_>) {
        self.view.check(step);
        self.replica.check(step);
    }
}
