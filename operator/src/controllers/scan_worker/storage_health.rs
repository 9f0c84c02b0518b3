//! Reports the object storage errors that keep a pool from working.

use crate::{
    controllers::{orchestrator::storage_reason, ruleset::status::truncate},
    runtime::{conditions::ConditionUpdate, health, pods::KEY_REFRESH_HINT},
};

/// The storage errors in the leader's status. Each is empty if there is none.
#[derive(Debug, Default)]
pub(super) struct StorageErrors {
    pub(super) of_leader: String,
    /// The error of some worker. The leader does not record its pool.
    pub(super) of_worker: String,
}

impl StorageErrors {
    /// Returns the reports for a pool that has pods. `is_only_pool` means that no other pool has any.
    pub(super) fn condition_updates(&self, is_only_pool: bool) -> Vec<ConditionUpdate> {
        if !self.of_leader.is_empty() {
            let message = "jobs wait, because the Orchestrator cannot use its spec.storage; see its conditions";
            return health::fault(storage_reason(&self.of_leader), message);
        }
        if self.of_worker.is_empty() {
            return Vec::new();
        }
        let (reason, error) = (storage_reason(&self.of_worker), truncate(&self.of_worker));
        let remedy = format!("check spec.storage and the Secret in its credentialsSecret; {KEY_REFRESH_HINT}");
        if is_only_pool {
            health::fault(reason, format!("the workers cannot use the Orchestrator's storage: {error}; {remedy}"))
        } else {
            let problem = "a worker of this or another ScanWorker cannot use the Orchestrator's storage";
            health::warning(reason, format!("{problem}: {error}; {remedy}"))
        }
    }
}
