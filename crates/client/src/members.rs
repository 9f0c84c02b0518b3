//! Orders a cluster's members for requests that any member can handle. Followers are tried first, to reduce the load on
//! the leader.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use protocol::{client::Error as CallError, v1};
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::{Cluster, Error, Notice, Result, status::brief_status};

/// Timeout for finding a leader, the same as for other requests.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(150);
/// How long a follower may be out of contact with the leader before the client prefers the other followers.
const MAX_SILENCE_MS: u64 = 2_000;

/// The members of a cluster, in the order in which to try them.
#[derive(Debug)]
pub struct Members {
    /// Member addresses, followers first.
    pub addresses: Vec<String>,
    /// The leader's address, if one is known.
    pub leader: Option<String>,
    /// The leader's applied index. If there is no leader, it is the applied index of the member that responded.
    pub log_index: u64,
    /// True if the addresses are those of a site's routers.
    pub are_routers: bool,
}

impl Members {
    /// Discovers the cluster's members. If there is no leader, gets the list from any member and reports
    /// [`Notice::StaleRead`].
    pub fn find(cluster: &Cluster) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            // Through a tunnel, query only the leader, because each member would need its own kubectl process.
            if cluster.dialer().has_tunnel()
                && let Ok(status) = cluster.find_leader(SEARCH_TIMEOUT).await
            {
                let leader = cluster.leader().known_leader().await;
                if status.router {
                    return Ok(Self::routers(leader.into_iter().collect()));
                }
                return Ok(Self { leader, ..Self::from_status(cluster, &status) });
            }
            let started = Instant::now();
            loop {
                let mut responses =
                    join_all(cluster.addresses().iter().map(|address| brief_status(cluster.dialer(), address))).await;
                let is_router = |response: &Result<v1::StatusResponse, _>| response.as_ref().is_ok_and(|it| it.router);
                if responses.iter().any(is_router) {
                    let routers =
                        cluster.addresses().iter().zip(&responses).filter(|(_, response)| is_router(response));
                    return Ok(Self::routers(routers.map(|(address, _)| address.clone()).collect()));
                }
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
                    cluster.notify(Notice::StaleRead);
                    return Ok(Self::from_status(cluster, status));
                }
                if started.elapsed() + RETRY_INTERVAL >= SEARCH_TIMEOUT {
                    let source = responses
                        .into_iter()
                        .find_map(Result::err)
                        .unwrap_or_else(|| Status::unavailable("no response"));
                    let (waited, addresses) = (started.elapsed(), cluster.addresses().join(", "));
                    let error = CallError::NoLeader { waited, addresses, source: Box::new(source) };
                    return Err(Error::request("find the cluster's members")(error));
                }
                sleep(RETRY_INTERVAL).await;
            }
        })
    }

    fn from_status(cluster: &Cluster, status: &v1::StatusResponse) -> Self {
        let rank =
            |member: &&v1::Member| (member.leader, member.silent_ms.is_none_or(|silent| silent > MAX_SILENCE_MS));
        let mut members: Vec<_> = status.members.iter().collect();
        members.sort_by_key(rank);
        let mut addresses: Vec<_> = members.into_iter().map(|member| member.address.clone()).collect();
        // The addresses given by the user may be reachable when the advertised ones are not.
        let configured = cluster.addresses().iter().filter(|address| !addresses.contains(address)).cloned();
        addresses.extend(configured.collect::<Vec<_>>());
        let leader = Some(status.leader_address.clone()).filter(|address| !address.is_empty());
        Self { addresses, leader, log_index: status.applied_index, are_routers: false }
    }

    /// Creates a member list that consists of a site's routers.
    ///
    /// `log_index` is 0, because each cell has its own Raft log and there is no single index to wait for. The data is
    /// still current, because routers read from the cells' leaders.
    fn routers(addresses: Vec<String>) -> Self {
        Self { addresses, leader: None, log_index: 0, are_routers: true }
    }
}

/// Returns the member with the highest term among those that claim to be the leader.
///
/// Ignores nodes that have not joined a cluster yet. Such a node would look like a leader, because its own ID and its
/// leader ID are both 0.
fn current_leader<'a>(members: impl Iterator<Item = &'a v1::StatusResponse>) -> Option<&'a v1::StatusResponse> {
    members
        .filter(|member| member.leader_id != 0 && member.node_id == member.leader_id)
        .max_by_key(|member| member.term)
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
