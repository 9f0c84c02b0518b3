//! Transfers leadership to another voter, on request or before a shutdown.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::interval;

use super::Replica;
use crate::raft::HEARTBEAT;

/// Transfers leadership to the node with the ID `to`, or by default to the most up-to-date voter. Returns the ID of the
/// chosen node.
pub(crate) async fn transfer_leadership(
    replica: &Replica,
    to: Option<u64>,
    time_limit: Duration,
) -> Result<u64, String> {
    let own = replica.identity.node_id;
    let voters = replica.members().into_iter().filter(|member| member.voter && member.id != own);
    let voters: Vec<u64> = voters.map(|member| member.id).collect();
    let to = match to {
        Some(to) if to == own && replica.raft.is_leader() => return Ok(own),
        Some(to) if voters.contains(&to) => to,
        Some(to) => return Err(format!("cannot transfer leadership to node {to}: choose another voter")),
        None => most_up_to_date(replica, &voters).ok_or("no other voter is reachable")?,
    };
    replica.raft.trigger().transfer_leader(to).await.map_err(|error| error.to_string())?;
    let wait = replica.raft.wait(Some(time_limit));
    let transferred = wait.metrics(|metrics| metrics.current_leader.is_some_and(|id| id != own), "another leader");
    tokio::select! {
        transferred = transferred => transferred.map(|_| to).map_err(|error| error.to_string()),
        () = all_voters_unreachable(replica, &voters) => Err("the other voters became unreachable".to_owned()),
    }
}

/// Waits until this node is the leader and none of `voters` has responded recently. Never completes on a follower.
async fn all_voters_unreachable(replica: &Replica, voters: &[u64]) {
    let mut tick = interval(HEARTBEAT);
    loop {
        tick.tick().await;
        if replica.raft.is_leader() && !voters.iter().any(|voter| responded_recently(replica, *voter)) {
            return;
        }
    }
}

fn most_up_to_date(replica: &Replica, voters: &[u64]) -> Option<u64> {
    // `responded_recently` also borrows the metrics. A nested borrow deadlocks if Raft updates them in between.
    let metrics = replica.raft.metrics().borrow_watched().clone();
    let replication = metrics.replication.as_ref()?;
    let last_contact = metrics.heartbeat.as_ref()?;
    // Break ties by the most recent response.
    let at = |id: &u64| last_contact.get(id).and_then(|at| at.as_ref()).map(|at| **at);
    voters
        .iter()
        .copied()
        .filter(|voter| responded_recently(replica, *voter))
        .max_by_key(|id| (replication.get(id).copied().flatten().map(|id| id.index), at(id)))
}

/// Returns whether a voter responded within the last 4 heartbeat intervals.
fn responded_recently(replica: &Replica, voter: u64) -> bool {
    replica.time_since_contact(voter).is_some_and(|elapsed| elapsed < HEARTBEAT * 4)
}
