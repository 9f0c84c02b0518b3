//! Selects the member to read tables from. Prefers a follower that has caught up with the leader's applied index at the
//! start of the query.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use protocol::{
    MAX_MESSAGE_BYTES, client,
    dialer::Dialer,
    v1::{self, cluster_client::ClusterClient, read_tables_response::Part, tables_client::TablesClient},
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, Streaming};

use crate::{client::Cluster, report::notify};

/// Timeout for finding a leader, the same as in other commands.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(150);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for the first response. A follower may wait several seconds to catch up.
const FIRST_PART_TIMEOUT: Duration = Duration::from_secs(10);
const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// A member that has had no contact with the leader for this long is tried after other followers.
const MAX_SILENCE_MS: u64 = 2_000;

pub(in crate::commands) struct Members {
    /// Member addresses in the order in which they are tried.
    addresses: Vec<String>,
    leader: Option<String>,
    dialer: Dialer,
    /// The leader's applied index.
    pub(super) log_index: u64,
}

impl Members {
    pub(in crate::commands) async fn find(cluster: &Cluster) -> Result<Self> {
        // Each member that is contacted through a tunnel needs its own kubectl process.
        if cluster.dialer().has_tunnel()
            && let Ok(status) = cluster.find_leader(SEARCH_TIMEOUT).await
        {
            return Ok(Self { leader: cluster.leader().known_leader().await, ..Self::from_status(cluster, &status) });
        }
        let started = Instant::now();
        loop {
            let mut responses =
                join_all(cluster.addresses().iter().map(|address| brief_status(cluster.dialer(), address))).await;
            let with_leader = responses.iter().flatten().find(|status| !status.leader_address.is_empty());
            if let Some(leader) = with_leader.map(|status| status.leader_address.clone())
                && current_leader(responses.iter().flatten()).is_none()
            {
                responses.push(brief_status(cluster.dialer(), &leader).await);
            }
            if let Some(status) = current_leader(responses.iter().flatten()) {
                return Ok(Self::from_status(cluster, status));
            }
            if let Some(status) = responses.iter().flatten().next() {
                notify("note: no leader answers; what a member knows may be old");
                return Ok(Self::from_status(cluster, status));
            }
            if started.elapsed() + RETRY_INTERVAL >= SEARCH_TIMEOUT {
                let source =
                    responses.into_iter().find_map(Result::err).unwrap_or_else(|| Status::unavailable("no answer"));
                let (waited, addresses) = (started.elapsed(), cluster.addresses().join(", "));
                return Err(client::Error::NoLeader { waited, addresses, source: Box::new(source) }.into());
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns the addresses in the order in which they are tried, followers first.
    pub(in crate::commands) fn into_addresses(self) -> Vec<String> {
        self.addresses
    }

    fn from_status(cluster: &Cluster, status: &v1::StatusResponse) -> Self {
        let rank =
            |member: &&v1::Member| (member.silent_ms.is_none_or(|silent| silent > MAX_SILENCE_MS), member.leader);
        let mut members: Vec<_> = status.members.iter().collect();
        members.sort_by_key(|member| (rank(member).1, rank(member).0));
        let mut addresses: Vec<_> = members.into_iter().map(|member| member.address.clone()).collect();
        // The addresses given by the user may be reachable when the advertised ones are not.
        let configured = cluster.addresses().iter().filter(|address| !addresses.contains(address)).cloned();
        addresses.extend(configured.collect::<Vec<_>>());
        let leader = Some(status.leader_address.clone()).filter(|address| !address.is_empty());
        Self { addresses, leader, dialer: cluster.dialer().clone(), log_index: status.applied_index }
    }

    /// Starts a read, and returns the table schemas and the stream of the remaining parts.
    pub(super) async fn read(
        &self,
        request: v1::ReadTablesRequest,
    ) -> Result<(v1::FrozenTables, Streaming<v1::ReadTablesResponse>)> {
        let mut last_error = None;
        // Findings are read from the leader, which records the read in the audit log.
        let leader_first = (request.findings || self.dialer.has_tunnel()).then_some(self.leader.as_ref()).flatten();
        for address in leader_first.into_iter().chain(&self.addresses) {
            match timeout(FIRST_PART_TIMEOUT, start_read(&self.dialer, address, request.clone())).await {
                Ok(Ok(started)) => return Ok(started),
                Ok(Err(error)) => last_error = Some(error),
                Err(_) => last_error = Some(Status::deadline_exceeded(format!("{address} does not answer"))),
            }
        }
        let last_error = last_error.unwrap_or_else(|| Status::unavailable("the cluster has no members"));
        Err(client::Error::Rejected(Box::new(last_error))).context("no member reads its tables out")
    }
}

/// Returns the self-reported leader with the highest term. Ignores nodes that await a role, whose own ID and leader ID
/// are both 0.
fn current_leader<'a>(members: impl Iterator<Item = &'a v1::StatusResponse>) -> Option<&'a v1::StatusResponse> {
    members
        .filter(|member| member.leader_id != 0 && member.node_id == member.leader_id)
        .max_by_key(|member| member.term)
}

async fn start_read(
    dialer: &Dialer,
    address: &str,
    request: v1::ReadTablesRequest,
) -> Result<(v1::FrozenTables, Streaming<v1::ReadTablesResponse>), Status> {
    let channel = dialer.channel(address).map_err(|error| Status::unavailable(error.to_string()))?;
    let mut client = TablesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut parts = client.read_tables(request).await?.into_inner();
    match parts.message().await?.and_then(|first| first.part) {
        Some(Part::Tables(head)) => Ok((head, parts)),
        _ => Err(Status::data_loss(format!("{address} broke off"))),
    }
}

pub(super) async fn next_part(parts: &mut Streaming<v1::ReadTablesResponse>) -> Result<Part> {
    let broken = "the answer broke off; run the command again";
    let message = timeout(PART_TIMEOUT, parts.message()).await.context("the member went silent")?.context(broken)?;
    match message {
        Some(v1::ReadTablesResponse { part: Some(part) }) => Ok(part),
        Some(_) => bail!("the member runs a newer release, and says what this program does not know"),
        None => bail!(broken),
    }
}

async fn brief_status(dialer: &Dialer, address: &str) -> Result<v1::StatusResponse, Status> {
    let channel = dialer.channel(address).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let mut client = ClusterClient::new(channel);
    let response = timeout(dialer.timeout(STATUS_TIMEOUT), client.status(v1::StatusRequest { brief: true })).await;
    Ok(response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")))?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_with_highest_term_wins() {
        let member = |node_id, leader_id, term| v1::StatusResponse { node_id, leader_id, term, ..Default::default() };
        let newcomer = member(0, 0, 0);
        assert_eq!(current_leader([&newcomer, &member(2, 1, 7)].into_iter()), None);
        let (deposed, elected) = (member(1, 1, 7), member(3, 3, 8));
        assert_eq!(current_leader([&newcomer, &deposed, &elected, &deposed].into_iter()), Some(&elected));
    }
}
