//! Protects a tenant's stored objects from garbage collection while the tenant moves to this cell.
//!
//! Newly copied objects look like garbage until the tenant is activated here. If this cell served the tenant before,
//! older objects may also remain. They need the same protection, because the move reuses them instead of copying them
//! again.

use std::sync::Arc;

use scheduling::State;
use tokio::sync::{Mutex, MutexGuard};
use tonic::Status;

use crate::cluster::Replica;

/// Synchronizes garbage collection with tenant imports.
pub(crate) struct Deletions {
    replica: Arc<Replica>,
    /// The lock that garbage collection holds while deleting a batch of objects.
    batch: Mutex<()>,
}

impl Deletions {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Self { replica, batch: Mutex::default() }
    }

    /// Returns whether garbage collection is currently barred from deleting objects.
    ///
    /// Deletions pause during a tenant import. They also pause while a tenant is suspended or on hold after a restore,
    /// because the restored state may lack references to that tenant's newest objects.
    pub(crate) fn are_paused(state: &State) -> bool {
        state.is_importing()
            || state.tenancies().any(|(_, tenancy)| tenancy.suspended)
            || state.held_tenants().next().is_some()
    }

    /// Grants permission to delete one batch of objects. Hold the guard until the batch is deleted.
    ///
    /// `planned` is the state from which the deletions were computed. Fails if a tenant has started moving to this cell
    /// since then, or if this node is no longer the leader.
    pub(crate) async fn permit(&self, planned: &State) -> Result<MutexGuard<'_, ()>, Status> {
        let batch = self.batch.lock().await;
        self.replica.ensure_leader().await?;
        if self.replica.view.read(|current| has_arrivals(planned, current)) {
            return Err(Status::aborted("garbage collection stopped because a tenant is moving to this cell"));
        }
        Ok(batch)
    }

    /// Waits for any batch of deletions that garbage collection started before the tenant import. Once this returns, no
    /// object is deleted until the import ends.
    pub(crate) async fn wait_for_batch(&self) {
        drop(self.batch.lock().await);
    }
}

/// Returns whether a tenant arrived between the two states. A tenant arrives when this cell starts importing it or
/// claims it from another cell.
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
