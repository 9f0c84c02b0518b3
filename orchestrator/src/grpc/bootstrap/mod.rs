//! Implements `--await-bootstrap`: a node with an empty volume serves health and status until it receives a bootstrap,
//! join or restore request.
//!
//! ```text
//! Found, Join, Restore ──► waiting::Service ──command──► wait_for_bootstrap ──► identity on disk ──► normal startup
//! ```
//!
//! Requests run here, one at a time, rather than in their RPC handlers, so that a client disconnect cannot leave a
//! partly initialized member. The first successful request ends the wait.

pub(crate) mod waiting;

use std::{sync::Arc, time::Duration};

use protocol::{
    client::LeaderClient,
    dialer::Dialer,
    v1::{self, cluster_server::ClusterServer},
};
use telemetry::chain;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, service::Routes};

use crate::{
    auth::{self, Authenticator},
    backup::{self, Backup},
    cluster::{
        identity::{self, Identity, Origin},
        join,
    },
    config::Config,
    storage::revocations,
};

/// Capacity of the queue of bootstrap, join and restore requests. A client that retries after a timeout may have
/// several requests queued.
const QUEUE_CAPACITY: usize = 16;
/// Shutdown timeout for the temporary server that runs until bootstrap. Long enough for the last response to reach the
/// client, but short because an idle connection can delay startup by this much.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for reserving a node ID. Shorter than the client's timeout, so that the client receives the error.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// A request that initializes an empty node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum BootstrapCommand {
    Init(v1::FoundRequest),
    Join(v1::JoinRequest),
    Restore(v1::RestoreRequest),
}

pub(crate) struct PendingCommand {
    command: BootstrapCommand,
    reply: oneshot::Sender<Result<v1::RoleResponse, Status>>,
}

/// Serves on `listener` until a request gives this node an identity.
///
/// This function is cancel safe: the node's volume is left either uninitialized or fully initialized.
pub(crate) async fn wait_for_bootstrap(
    config: &Config,
    authenticator: &Arc<Authenticator>,
    listener: TcpListener,
) -> Result<Identity, tonic::transport::Error> {
    let (sender, mut commands) = mpsc::channel(QUEUE_CAPACITY);
    let dialer = authenticator.dialer();
    let stop = CancellationToken::new();
    let service = waiting::Service::new(sender, config);
    // Other services return `UNAVAILABLE`, so that clients retry or try another member.
    let other = async || Status::unavailable(waiting::WAITING).into_http::<axum::body::Body>();
    let routes = Routes::new(ClusterServer::new(service)).into_axum_router().fallback(other);
    let serve = auth::server()
        .add_routes(auth::authorize(Routes::from(routes)))
        .serve_with_incoming_shutdown(Arc::clone(authenticator).incoming(listener), stop.clone().cancelled_owned());
    tokio::pin!(serve);
    tracing::info!(
        address = config.advertise,
        "the directory is empty; waiting for a bootstrap, join or restore request"
    );
    let identity = tokio::select! {
        served = &mut serve => return Err(served.expect_err("the server is not stopped before bootstrap")),
        identity = process_commands(config, &dialer, &mut commands) => identity,
    };
    stop.cancel();
    drop(timeout(SHUTDOWN_TIMEOUT, serve).await); // drops any connections that are still open
    Ok(identity)
}

async fn process_commands(config: &Config, dialer: &Dialer, commands: &mut mpsc::Receiver<PendingCommand>) -> Identity {
    // A failed request and its error, kept if the client disconnected before receiving the error. An identical retry
    // gets this error and is not executed again.
    let mut undelivered: Option<(BootstrapCommand, Status)> = None;
    while let Some(PendingCommand { command, reply }) = commands.recv().await {
        if let Some((_, status)) = undelivered.as_ref().filter(|(failed, _)| *failed == command) {
            if reply.send(Err(status.clone())).is_ok() {
                undelivered = None;
            }
            continue;
        }
        match execute(config, dialer, command.clone()).await {
            Ok((identity, restored)) => {
                let restored = restored.map(|backup| backup.to_wire());
                drop(reply.send(Ok(response(&identity, restored)))); // a client that timed out will retry
                return identity;
            }
            Err(status) => {
                tracing::warn!(reason = status.message(), "bootstrap request failed");
                undelivered = reply.send(Err(status.clone())).is_err().then_some((command, status));
            }
        }
    }
    std::future::pending().await
}

async fn execute(
    config: &Config,
    dialer: &Dialer,
    command: BootstrapCommand,
) -> Result<(Identity, Option<Backup>), Status> {
    match command {
        BootstrapCommand::Init(v1::FoundRequest { cluster_id }) => {
            let cluster_id = identity::cluster_id_or_random(&cluster_id).map_err(|error| identity_status(&error))?;
            save(config, Identity::new(cluster_id, 1, Origin::Bootstrapped)).map(|identity| (identity, None))
        }
        BootstrapCommand::Join(v1::JoinRequest { addresses, cluster_id }) => {
            if addresses.is_empty() {
                return Err(Status::invalid_argument("a join request needs the address of at least one member"));
            }
            let client = LeaderClient::new(addresses).with_dialer(dialer.clone());
            let identity = join::allocate_identity(&client, &config.advertise, &cluster_id, JOIN_TIMEOUT).await;
            let identity = identity.map_err(|error| match error {
                join::Error { source: protocol::client::Error::Rejected(status) } => *status,
                error => Status::unavailable(chain(&error)),
            })?;
            save(config, identity).map(|identity| (identity, None))
        }
        BootstrapCommand::Restore(v1::RestoreRequest { url, cluster_id, from_cluster_id }) => {
            let options = backup::RestoreOptions {
                url: &url,
                from_cluster_id: &from_cluster_id,
                cluster_id: &cluster_id,
                storage_url: &config.storage_url,
                home_tenant: &config.home_tenant,
            };
            let restored = backup::restore(&config.dir, &config.advertise, options).await;
            restored.map(|(identity, backup)| (identity, Some(backup))).map_err(|error| backup_status(&error))
        }
    }
}

fn save(config: &Config, identity: Identity) -> Result<Identity, Status> {
    identity.save(&config.dir).map_err(|error| Status::internal(chain(&error)))?;
    tracing::info!(node_id = identity.node_id, cluster_id = identity.cluster_id, "identity created");
    Ok(identity)
}

fn identity_status(error: &identity::Error) -> Status {
    match error {
        identity::Error::ClusterId { .. } => Status::invalid_argument(error.to_string()),
        _ => Status::internal(chain(error)),
    }
}

/// Converts a backup error to a status.
pub(crate) fn backup_status(error: &backup::Error) -> Status {
    let text = match error {
        backup::Error::Open { source, .. }
        | backup::Error::Storage { source, .. }
        | backup::Error::Revocations { source: revocations::Error::Storage(source), .. } => {
            format!("{error}: {}", source.summary())
        }
        _ => chain(error),
    };
    match error {
        backup::Error::Missing { .. } => Status::not_found(text),
        backup::Error::Damaged { .. } => Status::data_loss(text),
        backup::Error::Identity(error) => identity_status(error),
        _ if error.is_retryable() => Status::unavailable(text),
        _ => Status::invalid_argument(text),
    }
}

pub(crate) fn response(identity: &Identity, restored: Option<v1::BackupInfo>) -> v1::RoleResponse {
    v1::RoleResponse { cluster_id: identity.cluster_id.clone(), node_id: identity.node_id, restored }
}

/// Handles a bootstrap, join or restore request on a node that is already a member. Succeeds if the node's identity
/// matches the request.
pub(crate) fn handle_on_member(identity: &Identity, command: &BootstrapCommand) -> Result<v1::RoleResponse, Status> {
    let (origin, cluster_id) = match command {
        BootstrapCommand::Init(request) => (Origin::Bootstrapped, &request.cluster_id),
        BootstrapCommand::Join(request) => (Origin::Joined, &request.cluster_id),
        BootstrapCommand::Restore(request) => (Origin::Restored, &request.cluster_id),
    };
    if identity.origin == origin && (cluster_id.is_empty() || *cluster_id == identity.cluster_id) {
        return Ok(response(identity, None));
    }
    let Identity { cluster_id, node_id, .. } = identity;
    let mut status = Status::already_exists(format!("already initialized as node {node_id} of cluster {cluster_id}"));
    let metadata = status.metadata_mut();
    if let Ok(value) = cluster_id.parse() {
        metadata.insert(protocol::CLUSTER_ID_METADATA, value);
    }
    metadata.insert(protocol::NODE_ID_METADATA, (*node_id).into());
    Err(status)
}
