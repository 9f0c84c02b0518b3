//! Streams tables from one member of the cluster.

use std::time::Duration;

use client::{Cluster, Members, next_message};
use protocol::{
    MAX_MESSAGE_BYTES,
    client::{Error as CallError, missing_cells, moved_hint},
    dialer::Dialer,
    v1::{self, read_tables_response::Part, tables_client::TablesClient},
};
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::{Error, Result};

/// Timeout for the first response. A follower may wait several seconds to catch up.
const FIRST_PART_TIMEOUT: Duration = Duration::from_secs(10);

/// An open stream of table data from a cluster member. The first message has already been received.
pub(crate) struct Read {
    pub(crate) head: v1::FrozenTables,
    /// The rest of the stream, after the first message with the table schemas.
    pub(crate) parts: Streaming<v1::ReadTablesResponse>,
    /// The cells whose tenants are missing from a router's merged response.
    pub(crate) missing_cells: Vec<String>,
}

/// Starts reading tables from the first member that accepts the request.
pub(crate) async fn read(cluster: &Cluster, members: &Members, request: v1::ReadTablesRequest) -> Result<Read> {
    let mut last_error = Status::unavailable("the cluster has no members");
    // Findings are read from the leader, which records the read in the audit log.
    let leader_first = members.leader.as_ref().filter(|_| request.findings || cluster.dialer().has_tunnel());
    for address in leader_first.into_iter().chain(&members.addresses) {
        last_error = match timeout(FIRST_PART_TIMEOUT, start_read(cluster.dialer(), address, request.clone())).await {
            Ok(Ok(started)) => return Ok(started),
            Ok(Err(error)) => error,
            Err(_) => Status::deadline_exceeded(format!("no response from {address}")),
        };
        // Stop if this cell does not serve the tenant. The other members belong to the same cell, and a connection
        // error from one of them would replace this more useful error.
        if moved_hint(&last_error).is_some() {
            break;
        }
    }
    Err(client::Error::request("read the tables from any member")(CallError::Rejected(Box::new(last_error))).into())
}

async fn start_read(dialer: &Dialer, address: &str, request: v1::ReadTablesRequest) -> Result<Read, Status> {
    let channel = dialer.channel(address).map_err(|error| Status::unavailable(error.to_string()))?;
    let mut client = TablesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let (metadata, mut parts, _) = client.read_tables(request).await?.into_parts();
    match parts.message().await?.and_then(|first| first.part) {
        Some(Part::Tables(head)) => Ok(Read { head, parts, missing_cells: missing_cells(&metadata) }),
        _ => Err(Status::data_loss(format!("{address} sent no table schemas"))),
    }
}

/// Returns the next message of a table stream. Fails if the stream has ended, because a complete stream always finishes
/// with [`Part::End`].
pub(crate) async fn next_part(parts: &mut Streaming<v1::ReadTablesResponse>) -> Result<Part> {
    let message = next_message(parts).await?.ok_or(client::Error::Interrupted { source: None })?;
    message.part.ok_or(Error::UnknownPart)
}
