//! Finds the jobs that need a worker which honors the roles of datasets, and maintains the records of their values.

use types::{CorpusId, LeaseId};

use super::Planner;
use crate::{State, Work};

/// Returns whether `work` needs [`Capabilities::dataset_values`](super::Capabilities::dataset_values). `None` stands
/// for any scan of the corpus, which may include a check while a round is open.
pub(super) fn is_needed(state: &State, id: CorpusId, work: Option<&Work>) -> bool {
    let Some(corpus) = state.corpus(id).filter(|corpus| corpus.datasets.is_tracked()) else { return false };
    let has_roles = !corpus.spec.dataset_roles.is_empty();
    match work {
        None => has_roles || state.active_hunts(id).any(|(_, version, coverage)| coverage.is_checking(version)),
        Some(Work::Scan { segment, targets, .. }) => {
            has_roles
                || targets.iter().any(|target| {
                    state.coverage(id, target.ruleset).is_some_and(|coverage| coverage.is_check(*segment, target))
                })
        }
        Some(Work::Compact { sources, .. }) => state
            .coverage_of(id)
            .any(|(_, coverage)| sources.iter().any(|source| coverage.values_of(*source).is_some())),
        Some(Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } | Work::Index { .. }) => false,
    }
}

impl Planner {
    /// Returns whether a lease is for a job with roles, checks or recorded values that its worker would ignore.
    ///
    /// This happens if a corpus or a hunt changes between planning a grant and applying it.
    pub fn lacks_values_for(&self, state: &State, lease: LeaseId) -> bool {
        state.lease(lease).is_some_and(|lease| {
            !self.fleet.of(lease.session).dataset_values && is_needed(state, lease.work.corpus(), Some(&lease.work))
        })
    }
}
