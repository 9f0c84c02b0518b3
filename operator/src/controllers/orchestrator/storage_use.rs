//! Tracks whether `spec.storage.url` has taken effect. Until it has, the API server accepts a correction.

use super::observed::Observed;

/// Returns the next value of `status.storageUnused`.
///
/// It is true for a new Orchestrator, and false for good once a member of its cluster has accessed the storage. A
/// cluster that an older operator created may have used its storage, even if the storage is failing now.
pub(super) fn is_unused(observed: &Observed) -> bool {
    let is_new = |status: &crd::OrchestratorStatus| !status.founded && status.recovery.is_none();
    let was_unused = observed.resource.status.as_ref().is_none_or(|status| status.storage_unused || is_new(status));
    let mut reports = observed.pods.values().filter_map(|pod| pod.report.as_ref());
    was_unused && !reports.any(|report| report.node_id != 0 && report.storage_error.as_deref() == Some(""))
}
