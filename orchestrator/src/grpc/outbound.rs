//! Helpers shared by the gRPC services for alert destinations and rule feeds.

use std::fmt::Display;

use admission::Caller;
use auth::identity::Role;
use protocol::{ConvertError, v1};
use scheduling::{ALERTS_FORMAT, Approval, State};
use tokio::sync::MutexGuard;
use tonic::Status;
use types::Tenant;

use super::gate;
use crate::{low_priority::blocking, node::Node};

/// Parses the required key of a request.
pub(super) fn parse_key<K: TryFrom<v1::Key, Error = ConvertError>>(key: Option<v1::Key>) -> Result<K, Status> {
    Ok(key.ok_or_else(ConvertError::missing("key"))?.try_into()?)
}

/// Returns whether a destination or feed is approved automatically when this caller creates or updates it.
pub(super) fn approves(caller: &Caller, request_approval: bool) -> bool {
    !request_approval && caller.role().is_none_or(|role| role == Role::Admin)
}

/// Returns whether the caller may see text that can quote rules or findings.
pub(super) fn sees_details(caller: &Caller) -> bool {
    caller.role() != Some(Role::Viewer)
}

/// Returns the leader's current state. Fails unless this cell accepts writes for `tenant`.
pub(super) async fn writable_state(node: &Node, tenant: &Tenant) -> Result<State, Status> {
    node.replica.ensure_leader().await?;
    let (_, state) = node.replica.view.clone_state();
    gate::check_write(&state, tenant)?;
    Ok(state)
}

/// Like [`writable_state`], but also blocks other updates and deletions until the guard is dropped.
///
/// An update copies the stored secrets into the new configuration. Without the lock, the update could restore old
/// secrets that a concurrent call has just replaced.
pub(super) async fn lock_for_put<'a>(node: &'a Node, tenant: &Tenant) -> Result<(MutexGuard<'a, ()>, State), Status> {
    writable_state(node, tenant).await?;
    // Check the format before taking the lock, because the check may wait for an unreachable member.
    node.log_versions.require_format(ALERTS_FORMAT).await?;
    let guard = node.outbound_writes.lock().await;
    Ok((guard, node.replica.view.clone_state().1))
}

/// Calls `step` with the keyring on a blocking thread, because the keyring reads files.
pub(super) async fn with_keyring<T: Send + 'static>(
    node: &Node,
    step: impl FnOnce(&::outbound::Keyring) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let keyring = node.keyring.clone();
    blocking(move || step(&keyring)).await?
}

pub(super) fn parse_mode(value: i32) -> Result<v1::PutMode, ConvertError> {
    v1::PutMode::try_from(value).map_err(|_| ConvertError::Unknown { field: "mode", value })
}

/// Checks that the CA certificates, if any, can be used for TLS.
pub(super) fn check_ca(pem: Option<&str>) -> Result<(), Status> {
    pem.map_or(Ok(()), ::outbound::Client::check_ca).map_err(invalid)
}

pub(super) fn invalid(error: impl Display) -> Status {
    Status::invalid_argument(error.to_string())
}

pub(super) fn keyring_status(error: ::outbound::KeyringError) -> Status {
    Status::failed_precondition(error.to_string())
}

pub(super) fn approval(approval: &Approval) -> v1::OutboundApproval {
    v1::OutboundApproval { user: approval.by.clone(), at_ms: approval.at.0 }
}
