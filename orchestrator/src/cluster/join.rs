//! Obtains the node's identity and joins the cluster.

use std::{sync::Arc, time::Duration};

use protocol::{
    client::LeaderClient,
    v1::{self, cluster_client::ClusterClient},
};
use tokio::{net::TcpListener, time::sleep};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::{
    auth::Authenticator,
    backup,
    cluster::{
        bootstrap,
        identity::{self, Identity, Origin},
    },
    config::{Config, Start},
};

/// Timeout for reserving a node ID, long enough for an election or catch-up. On timeout, the process exits.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const ADD_MEMBER_TIMEOUT: Duration = Duration::from_secs(90);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Identity(#[from] identity::Error),
    #[error(
        "{dir} does not belong to a cluster yet; start the first node with --bootstrap, and the \
         others with --join HOST:PORT of a running member"
    )]
    NoCluster { dir: std::path::PathBuf },
    #[error("failed to join the cluster")]
    Join { source: protocol::client::Error },
    #[error("failed to restore a cluster from {url}")]
    Restore { url: String, source: backup::Error },
    #[error("failed to serve gRPC while waiting for bootstrap")]
    Await { source: tonic::transport::Error },
}

/// Loads the node's identity or creates it as configured. With `--await-bootstrap`, serves `listener` while waiting.
pub(crate) async fn load_or_create_identity(
    config: &Config,
    authenticator: &Arc<Authenticator>,
    listener: TcpListener,
) -> Result<Identity, Error> {
    if let Some(identity) = Identity::load(&config.dir)? {
        return Ok(identity);
    }
    let identity = match &config.start {
        Start::Bootstrap => Identity::new(identity::random_cluster_id()?, 1, Origin::Bootstrapped),
        Start::Join(members) => {
            allocate_identity(
                &LeaderClient::new(members.clone()).with_dialer(authenticator.dialer()),
                &config.advertise,
                "",
                JOIN_TIMEOUT,
            )
            .await?
        }
        Start::AwaitBootstrap => {
            return bootstrap::wait_for_bootstrap(config, authenticator, listener)
                .await
                .map_err(|source| Error::Await { source });
        }
        Start::Restore(url) => {
            let options = backup::RestoreOptions { url, from_cluster_id: "", cluster_id: "" };
            let restored = backup::restore(&config.dir, &config.advertise, options).await;
            let restored = restored.map_err(|source| Error::Restore { url: url.clone(), source });
            return restored.map(|(identity, _)| identity);
        }
        Start::Rejoin => return Err(Error::NoCluster { dir: config.dir.clone() }),
    };
    identity.save(&config.dir)?;
    tracing::info!(node_id = identity.node_id, cluster_id = identity.cluster_id, "identity created");
    Ok(identity)
}

/// Reserves a node ID in the cluster that `client` connects to. If `cluster_id` is not empty, the cluster must have
/// that ID.
pub(crate) async fn allocate_identity(
    client: &LeaderClient,
    address: &str,
    cluster_id: &str,
    timeout: Duration,
) -> Result<Identity, Error> {
    let allocate = |channel| async move {
        let request = v1::AllocateNodeRequest { address: address.to_owned(), cluster_id: cluster_id.to_owned() };
        ClusterClient::new(channel).allocate_node(request).await
    };
    let response = client.call(timeout, allocate).await.map_err(|source| Error::Join { source })?.into_inner();
    Ok(Identity::new(response.cluster_id, response.node_id, Origin::Joined))
}

/// Requests promotion to voter, retrying until it succeeds or the node has been removed.
pub(crate) async fn request_promotion(node_id: u64, client: LeaderClient, stop: CancellationToken) {
    let promote = |channel| async move {
        let request = v1::PromoteMemberRequest { node_id, wait_ms: 60_000 };
        ClusterClient::new(channel).promote_member(request).await
    };
    loop {
        let promoted = tokio::select! {
            () = stop.cancelled() => return,
            promoted = client.call(ADD_MEMBER_TIMEOUT, promote) => promoted,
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
    let add = |channel| {
        let request = v1::AddMemberRequest {
            node_id: identity.node_id,
            address: address.clone(),
            cluster_id: identity.cluster_id.clone(),
            learner_only: false,
        };
        async move { ClusterClient::new(channel).add_member(request).await }
    };
    loop {
        let added = tokio::select! {
            () = stop.cancelled() => return,
            added = client.call(ADD_MEMBER_TIMEOUT, add) => added,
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
