//! Collects each member's status from the member itself, or from the leader if the member cannot be reached.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::Result;
use client::{Cluster, StatusReport, member_status, status_report};
use futures::future::join_all;
use protocol::v1;
use tokio::time::{Instant, sleep};

/// Time without an acknowledged heartbeat after which a member counts as down. The leader's metrics use the same limit.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// Time to wait for the leader to confirm contact with a member. Covers several heartbeats.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The status response of each queried member, keyed by the member's address.
pub(super) type Responses = BTreeMap<String, Result<v1::StatusResponse>>;

pub(super) struct Survey {
    pub(super) responses: Responses,
    /// Members that are up according to the leader, but have not responded to this client. The client either did not
    /// query them or could not reach them.
    pub(super) reachable_by_leader: BTreeSet<u64>,
    /// Cells that did not respond to a router.
    pub(super) missing_cells: Vec<String>,
}

pub(super) async fn run(cluster: &Cluster) -> Survey {
    // Through a tunnel, query only the leader, because each member would need its own kubectl process.
    if cluster.dialer().has_tunnel()
        && let Some((address, status)) = query_leader(cluster).await
        && !status.router
    {
        let reachable_by_leader = contacted_within(&status, MAX_SILENCE).collect();
        return Survey {
            responses: Responses::from([(address, Ok(status))]),
            reachable_by_leader,
            missing_cells: Vec::new(),
        };
    }
    let (responses, missing_cells) = query_all(cluster).await;
    let reachable_by_leader = confirm_with_leader(cluster, &responses).await;
    Survey { responses, reachable_by_leader, missing_cells }
}

pub(super) fn is_leader(status: &v1::StatusResponse) -> bool {
    status.node_id != 0 && status.leader_id == status.node_id
}

/// Returns the leader's address and status, found through the first configured address.
async fn query_leader(cluster: &Cluster) -> Option<(String, v1::StatusResponse)> {
    let first = cluster.addresses().first()?;
    let status = member_status(cluster.dialer(), first).await.ok()?;
    if is_leader(&status) {
        return Some((first.clone(), status));
    }
    let address = Some(status.leader_address).filter(|address| !address.is_empty())?;
    let status = member_status(cluster.dialer(), &address).await.ok().filter(is_leader)?;
    Some((address, status))
}

/// Requests the status of each configured address. Then queries any other members named in the responses.
///
/// Returns the responses and the names of any cells that a router could not reach.
async fn query_all(cluster: &Cluster) -> (Responses, Vec<String>) {
    let (mut responses, mut missing) = (Responses::new(), BTreeSet::new());
    let mut next: BTreeSet<String> = cluster.addresses().iter().cloned().collect();
    while !next.is_empty() {
        let results = join_all(next.iter().map(|address| status_report(cluster.dialer(), address))).await;
        let statuses = results.into_iter().map(|result| {
            let StatusReport { status, missing_cells } = result?;
            missing.extend(missing_cells);
            Ok(status)
        });
        responses.extend(next.into_iter().zip(statuses));
        let responded = responding_ids(&responses);
        let members = responses.values().flatten().flat_map(|status| &status.members);
        let unqueried = members.filter(|it| !responded.contains(&it.node_id) && !responses.contains_key(&it.address));
        next = unqueried.map(|member| member.address.clone()).collect();
    }
    (responses, missing.into_iter().collect())
}

/// Asks the leader which of the members that did not respond to this client are still up, and returns their IDs.
///
/// Only heartbeats acknowledged during this call count, because a member may have failed since an earlier one.
async fn confirm_with_leader(cluster: &Cluster, responses: &Responses) -> BTreeSet<u64> {
    let mut confirmed = BTreeSet::new();
    let leaders = responses.iter().filter_map(|(address, response)| Some((address, response.as_ref().ok()?)));
    let leader = leaders.filter(|(_, status)| is_leader(status)).max_by_key(|(_, status)| status.term);
    let Some((address, status)) = leader else { return confirmed };
    let (responded, since) = (responding_ids(responses), Instant::now());
    let mut unconfirmed: BTreeSet<u64> =
        contacted_within(status, MAX_SILENCE).filter(|id| !responded.contains(id)).collect();
    while !unconfirmed.is_empty() && since.elapsed() < CONFIRM_TIMEOUT {
        sleep(POLL_INTERVAL).await;
        let waited = since.elapsed();
        let Ok(status) = member_status(cluster.dialer(), address).await else { break };
        confirmed.extend(contacted_within(&status, waited).filter(|id| unconfirmed.remove(id)));
    }
    confirmed
}

fn responding_ids(responses: &Responses) -> BTreeSet<u64> {
    responses.values().flatten().map(|status| status.node_id).collect()
}

fn contacted_within(leader: &v1::StatusResponse, time: Duration) -> impl Iterator<Item = u64> {
    let is_recent = move |member: &&v1::Member| member.silent_ms.is_some_and(|ms| Duration::from_millis(ms) < time);
    leader.members.iter().filter(is_recent).map(|member| member.node_id)
}
