//! Joins a cluster: reserves a node ID, and requests membership and promotion.

use std::time::Duration;

use protocol::{client::LeaderClient, v1};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::identity::{Identity, Origin};

const ADD_MEMBER_TIMEOUT: Duration = Duration::from_secs(90);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
#[error("failed to join the cluster")]
pub(crate) struct Error {
    pub(crate) source: protocol::client::Error,
}

/// Reserves a node ID in the cluster that `client` connects to. If `cluster_id` is not empty, the cluster must have
/// that ID.
pub(crate) async fn allocate_identity(
    client: &LeaderClient,
    address: &str,
    cluster_id: &str,
    timeout: Duration,
) -> Result<Identity, Error> {
    let request = v1::AllocateNodeRequest { address: address.to_owned(), cluster_id: cluster_id.to_owned() };
    let response = client.send(timeout, request).await.map_err(|source| Error { source })?.into_inner();
    Ok(Identity::new(response.cluster_id, response.node_id, Origin::Joined))
}

/// Requests promotion to voter, retrying until it succeeds or the node has been removed.
pub(crate) async fn request_promotion(node_id: u64, client: LeaderClient, stop: CancellationToken) {
    let request = v1::PromoteMemberRequest { node_id, wait_ms: 60_000 };
    loop {
        let promoted = tokio::select! {
            () = stop.cancelled() => return,
            promoted = client.send(ADD_MEMBER_TIMEOUT, request) => promoted,
        };
        match promoted {
            Ok(_) => return tracing::info!(node_id, "promoted to voter"),
            Err(protocol::client::Error::Rejected(status)) if status.code() == Code::NotFound => {
                return tracing::warn!(error = status.message(), "promotion abandoned: this node is not a member");
            }
            Err(error) => tracing::warn!(%error, "promotion to voter failed; retrying"),
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(RETRY_INTERVAL) => {}
        }
    }
}

/// Requests membership, retrying until this node is a voter. This node's gRPC services must already be running, because
/// the leader connects to them.
pub(crate) async fn request_membership(
    identity: Identity,
    client: LeaderClient,
    address: String,
    stop: CancellationToken,
) {
    let request = v1::AddMemberRequest {
        node_id: identity.node_id,
        address: address.clone(),
        cluster_id: identity.cluster_id.clone(),
        learner_only: false,
    };
    loop {
        let added = tokio::select! {
            () = stop.cancelled() => return,
            added = client.send(ADD_MEMBER_TIMEOUT, request.clone()) => added,
        };
        match added {
            Ok(_) => {
                tracing::info!(node_id = identity.node_id, "promoted to voter");
                return;
            }
            Err(error) => tracing::warn!(%error, "failed to join the cluster; retrying"),
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(RETRY_INTERVAL) => {}
        }
    }
}
