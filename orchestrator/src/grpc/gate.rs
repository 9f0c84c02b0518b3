//! Rejects requests for tenants that this cell does not serve. A standalone cluster only rejects the changes and
//! scans of a tenant that is on hold.
//!
//! A handler must use the same state snapshot for the check and for the read. Otherwise the tenant could move to
//! another cell between the two, and would appear to have no data.

use scheduling::State;
use tonic::Status;
use types::Tenant;

use crate::{node::Node, proposer::rejection_status};

/// Returns the leader's current state and its log index. Fails unless this cell serves reads for `tenant`.
pub(super) async fn read_snapshot(node: &Node, tenant: &str) -> Result<(u64, State), Status> {
    node.replica.ensure_leader().await?;
    let (index, state) = node.replica.view.clone_state();
    check_read(&state, tenant)?;
    Ok((index, state))
}

/// Checks that this cell serves reads of `tenant`.
///
/// An empty `tenant` means all tenants, and always passes the check. The caller must then filter the rows with
/// [`is_listed`].
pub(super) fn check_read(state: &State, tenant: &str) -> Result<(), Status> {
    let Ok(tenant) = tenant.parse() else { return Ok(()) };
    state.check_read(&tenant).map_err(|rejection| rejection_status(&rejection))
}

/// Checks that this cell accepts writes for `tenant`.
///
/// The state machine repeats the check. Doing it early avoids validating the request against a state that lacks the
/// tenant, and keeps rejected retries out of the Raft log.
pub(super) fn check_write(state: &State, tenant: &Tenant) -> Result<(), Status> {
    state.check_write(tenant).map_err(|rejection| rejection_status(&rejection))
}

/// Checks that `tenant` may have files scanned on demand, which a tenant on hold may not.
pub(super) fn check_scan(state: &State, tenant: &Tenant) -> Result<(), Status> {
    state.check_not_held(tenant).map_err(|rejection| rejection_status(&rejection))
}

/// Like [`check_write`], on the leader's current state.
pub(super) async fn ensure_writable(node: &Node, tenant: &Tenant) -> Result<(), Status> {
    // If the tenant may be rejected, confirm leadership first so that the state is current.
    if node.replica.view.read(|state| state.site().is_some() || state.is_held(tenant)) {
        node.replica.ensure_leader().await?;
        node.replica.view.read(|state| check_write(state, tenant))?;
    }
    Ok(())
}

/// Returns whether a read should include the rows of the tenant `owner`. `filter` is the requested tenant, or empty for
/// all tenants.
pub(super) fn is_listed(state: &State, filter: &str, owner: &Tenant) -> bool {
    (filter.is_empty() || filter == owner.0.as_str()) && state.check_read(owner).is_ok()
}
