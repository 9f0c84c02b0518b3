//! Determines the node's membership status and readiness. A node is ready if it is in contact with a leader and has
//! caught up.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use openraft::async_runtime::WatchReceiver;
use protocol::v1::MemberRole;
use tokio::time::Instant;

use super::Replica;
use crate::raft::{HEARTBEAT, quorum};

/// Maximum number of committed entries that a member may have left to apply and still be ready. This much lag is
/// normal, because a busy leader has about this many entries in flight between two heartbeats.
const MAX_APPLY_LAG: u64 = 1_000;
/// Time without leader contact after which a follower is not ready. Several times as long as an election.
const LEADER_CONTACT_TIMEOUT_MS: u64 = 5_000;

/// The time of the last contact with a leader.
#[derive(Debug)]
struct LastLeaderContact {
    started: Instant,
    /// Milliseconds from `started` to the last contact with a leader. 0 if there has been no contact.
    contact_ms: AtomicU64,
}

impl LastLeaderContact {
    fn new() -> Self {
        Self { started: Instant::now(), contact_ms: AtomicU64::new(0) }
    }

    fn record(&self) {
        self.contact_ms.store(self.now_ms().max(1), Ordering::Relaxed);
    }

    fn elapsed_ms(&self) -> Option<u64> {
        let last_contact = self.contact_ms.load(Ordering::Relaxed);
        (last_contact > 0).then(|| self.now_ms().saturating_sub(last_contact))
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Tracks whether this node is a member and can serve requests.
pub(crate) struct Readiness {
    replica: Arc<Replica>,
    leader_contact: LastLeaderContact,
    /// Whether this process has ever seen itself in the membership.
    was_member: AtomicBool,
}

impl Readiness {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Self { replica, leader_contact: LastLeaderContact::new(), was_member: AtomicBool::new(false) }
    }

    /// Records that a leader has just replicated to this node.
    pub(crate) fn record_leader_contact(&self) {
        self.leader_contact.record();
    }

    /// Returns this node's membership status according to its own log, which may be stale.
    pub(crate) fn role(&self) -> MemberRole {
        let metrics = self.replica.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let id = self.replica.identity.node_id;
        let role = if membership.voter_ids().any(|voter| voter == id) {
            MemberRole::Voter
        } else if membership.get_node(&id).is_some() {
            MemberRole::Learner
        } else if self.was_member.load(Ordering::Relaxed) {
            MemberRole::Removed
        } else {
            MemberRole::Joining
        };
        if matches!(role, MemberRole::Voter | MemberRole::Learner) {
            self.was_member.store(true, Ordering::Relaxed);
        }
        role
    }

    /// Returns `Ok` if the node is ready, or a human-readable reason why it is not.
    pub(crate) fn check(&self) -> Result<(), String> {
        match self.role() {
            MemberRole::Voter | MemberRole::Learner => {}
            MemberRole::Removed => return Err("removed from the cluster".to_owned()),
            MemberRole::Joining | MemberRole::Awaiting | MemberRole::Unspecified => {
                return Err("not a member of the cluster yet".to_owned());
            }
        }
        if self.replica.raft.is_leader() {
            if !quorum::quorum_is_fresh(&self.replica.raft, HEARTBEAT * 8) {
                return Err("this node is the leader but cannot reach a majority".to_owned());
            }
        } else {
            match self.leader_contact.elapsed_ms() {
                None => return Err("no leader contact since startup".to_owned()),
                Some(elapsed) if elapsed > LEADER_CONTACT_TIMEOUT_MS => {
                    return Err(format!("no leader contact for {} s", elapsed / 1_000));
                }
                Some(_) => {}
            }
        }
        let committed = {
            let metrics = self.replica.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.cluster_committed.max(metrics.local_committed).map_or(0, |id| id.index)
        };
        let applied = self.replica.view.last_applied().map_or(0, |id| id.index);
        let behind = committed.saturating_sub(applied);
        if committed == 0 || behind > MAX_APPLY_LAG {
            return Err(format!("catching up: {behind} committed entries are not applied yet"));
        }
        Ok(())
    }
}
