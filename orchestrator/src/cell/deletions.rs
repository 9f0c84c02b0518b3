//! Keeps garbage collection from deleting the objects of an arriving tenant.
//!
//! Until the tenant is activated, its objects look like garbage: both new copies, and those left from an earlier stay
//! that the move does not copy again.

use std::sync::Arc;

use scheduling::State;
use tokio::sync::{Mutex, MutexGuard};
use tonic::Status;

use crate::cluster::Replica;

/// Orders batches of deletions and imports.
pub(crate) struct Deletions {
    replica: Arc<Replica>,
    /// Held while a batch is deleted.
    batch: Mutex<()>,
}

impl Deletions {
    pub(super) fn new(replica: Arc<Replica>) -> Self {
        Self { replica, batch: Mutex::default() }
    }

    /// Returns whether no object may be deleted. The state of a restored cell may lack a tenant's newest references.
    pub(crate) fn are_paused(state: &State) -> bool {
        state.is_importing() || state.tenancies().any(|(_, tenancy)| tenancy.suspended)
    }

    /// Permits one batch of the deletions that were planned on the state `planned`. Hold the guard until the batch has
    /// ended. Fails if this node is no longer the leader, or if a tenant has begun to arrive since.
    pub(crate) async fn permit(&self, planned: &State) -> Result<MutexGuard<'_, ()>, Status> {
        let batch = self.batch.lock().await;
        self.replica.ensure_leader().await?;
        if self.replica.view.read(|current| has_arrivals(planned, current)) {
            return Err(Status::aborted("garbage collection stopped because a tenant is moving to this cell"));
        }
        Ok(batch)
    }

    /// Waits for a batch that was permitted before an import began. Objects that exist afterwards stay.
    pub(super) async fn wait_for_batch(&self) {
        drop(self.batch.lock().await);
    }
}

/// Returns whether an import began between two states, or a tenant that was known to be elsewhere was claimed.
fn has_arrivals(before: &State, after: &State) -> bool {
    let mut elsewhere = before.tenancies().filter(|(_, tenancy)| !tenancy.phase.is_owner());
    after.imports_begun() != before.imports_begun()
        || elsewhere.any(|(tenant, _)| after.tenancy(tenant).is_some_and(|tenancy| tenancy.phase.is_owner()))
}

#[cfg(test)]
mod tests {
    use scheduling::{CellCommand, Command, MoveStep, Stamp};

    use super::*;

    fn after(state: &State, command: CellCommand) -> State {
        let mut state = state.clone();
        state.apply(Stamp { index: 1, at: state.now(), first_slot: 0 }, Command::Cell(command));
        state
    }

    #[test]
    fn plan_is_outdated_by_any_arrival_since() {
        let step = |step| CellCommand::Advance { tenant: "red".parse().unwrap(), epoch: 2, step };
        let claim = CellCommand::ClaimTenant { tenant: "red".parse().unwrap(), epoch: 3, allowed_prefixes: None };
        let empty = after(&State::default(), CellCommand::JoinSite { site_id: "s".into(), cell: "b".parse().unwrap() });
        let importing = after(&empty, step(MoveStep::BeginImport { peer: "a".parse().unwrap() }));
        let discarded = after(&importing, step(MoveStep::Discard));

        assert_eq!([&empty, &importing, &discarded].map(Deletions::are_paused), [false, true, false]);
        assert!(has_arrivals(&empty, &importing) && has_arrivals(&empty, &discarded));
        assert!(has_arrivals(&discarded, &after(&discarded, claim.clone())));
        assert!(!has_arrivals(&empty, &after(&empty, claim)), "a new tenant's objects have new leases");
    }
}
