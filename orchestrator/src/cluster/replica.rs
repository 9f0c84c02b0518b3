//! The local Raft replica, and queries about the leader and the other members.

use std::{collections::BTreeSet, time::Duration};

use openraft::{ReadPolicy, async_runtime::WatchReceiver};
use protocol::{client::not_leader, dialer::Dialer};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::identity::Identity;
use crate::{
    jobs::{Host, Scope},
    raft::{Raft, log_store::LogStore, machine::StateView, quorum},
};

/// Maximum time that a call waits for a new leader to determine cluster time.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(4);

/// This node's Raft instance, with its log and applied state.
pub(crate) struct Replica {
    pub(crate) identity: Identity,
    /// The `host:port` that this node advertises.
    pub(crate) advertise: String,
    pub(crate) raft: Raft,
    pub(crate) view: StateView,
    pub(crate) log: LogStore,
    /// Opens connections to other members.
    pub(crate) dialer: Dialer,
}

/// A member in the last known membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) voter: bool,
}

impl Replica {
    /// Returns the leader's ID and address, if known.
    pub(crate) fn leader(&self) -> Option<(u64, String)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let node = metrics.membership_config.membership().get_node(&id)?;
        Some((id, node.addr.clone()))
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let nodes = membership.nodes();
        nodes.map(|(id, node)| Member { id: *id, address: node.addr.clone(), voter: voters.contains(id) }).collect()
    }

    pub(crate) fn member(&self, id: u64) -> Option<Member> {
        self.members().into_iter().find(|member| member.id == id)
    }

    /// Returns whether the cluster is in joint consensus.
    pub(crate) fn is_joint_consensus(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_joint_config().len() > 1
    }

    /// Returns whether a change of the voters is incomplete: it is in joint consensus, or not known to be committed.
    pub(crate) fn are_voters_changing(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().get_joint_config();
        voters.len() > 1 || voters != metrics.committed_membership_config.membership().get_joint_config()
    }

    /// Returns a member's replication lag in entries. Leader only.
    pub(crate) fn lag(&self, id: u64) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&id)?.as_ref()?.index;
        Some(metrics.last_log_index.unwrap_or(0).saturating_sub(matched))
    }

    /// Returns the time since a member last responded, or `None` if it has not responded in this term. Leader only.
    pub(crate) fn time_since_contact(&self, id: u64) -> Option<Duration> {
        if id == self.identity.node_id {
            return Some(Duration::ZERO);
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last_contact = metrics.heartbeat.as_ref()?.get(&id)?.as_ref()?;
        Some(openraft::Instant::elapsed(&**last_contact))
    }

    /// Returns whether this node was elected leader but has lost contact with the majority.
    pub(crate) fn is_isolated(&self) -> bool {
        quorum::is_isolated(&self.raft)
    }

    /// Returns a status that redirects the caller to the known leader.
    ///
    /// An isolated leader cannot learn of its successor. It names the other voters in turn, because the caller may be
    /// able to reach them without knowing their addresses.
    pub(crate) fn redirect(&self) -> Status {
        if self.is_isolated() {
            let mut others = self.members();
            others.retain(|member| member.voter && member.id != self.identity.node_id);
            let second = usize::try_from(self.view.clock().host.uptime_ms() / 1_000).unwrap_or_default();
            let other = second.checked_rem(others.len()).map(|turn| others[turn].address.as_str());
            let message = "this node has lost contact with the majority of its cluster";
            return Status::with_metadata(Code::Unavailable, message, not_leader(other).metadata().clone());
        }
        not_leader(self.leader().map(|(_, address)| address).as_deref())
    }

    /// Checks that this node holds the leader lease, so that reads of its state are linearizable.
    pub(crate) async fn ensure_leader(&self) -> Result<(), Status> {
        match self.raft.ensure_linearizable(ReadPolicy::LeaseRead).await {
            Ok(_) => self.wait_for_clock().await,
            Err(_) => Err(self.redirect()),
        }
    }

    /// Waits until a new leader has determined cluster time. Returns at once on a follower.
    pub(crate) async fn wait_for_clock(&self) -> Result<(), Status> {
        if self.view.clock().now().is_some() || !self.raft.is_leader() {
            return Ok(());
        }
        let known = timeout(CLOCK_TIMEOUT, self.view.clock().wait_until_known()).await;
        known.map_err(|_| Status::unavailable("the leader is waiting for the other members to report their clocks"))
    }
}

impl Host for Replica {
    fn tenure(&self, scope: Scope) -> Option<u64> {
        match scope {
            Scope::Leader => {
                self.raft.as_leader().ok().filter(|_| self.raft.is_leader()).map(|leader| leader.leader_id().term)
            }
            Scope::Followers => (!self.raft.is_leader() || self.members().len() == 1).then_some(0),
            Scope::Members => Some(0),
        }
    }

    fn now(&self) -> types::Timestamp {
        self.view.cluster_time()
    }
}
