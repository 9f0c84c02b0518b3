//! Determines whether a leader is still in contact with a majority of voters.

use std::time::Duration;

use openraft::Instant as _;

use super::Raft;

/// Time without contact to a majority after which a leader is isolated. The others have elected a successor by then.
const ISOLATED_AFTER: Duration = Duration::from_secs(2);

/// Returns whether this node was elected leader but has lost contact with the majority.
pub(crate) fn is_isolated(raft: &Raft) -> bool {
    let last_contact = raft.as_leader().ok().and_then(|leader| leader.last_quorum_acked());
    last_contact.is_some() && !quorum_is_fresh(raft, ISOLATED_AFTER)
}

/// Returns whether a majority of voters responded within the last `limit`. With a `limit` below the minimum election
/// timeout, `true` means that no other leader can exist.
pub(crate) fn quorum_is_fresh(raft: &Raft, limit: Duration) -> bool {
    let Ok(leader) = raft.as_leader() else {
        return false;
    };
    if raft.voter_ids().nth(1).is_none() {
        return true; // a single voter is its own majority and receives no acknowledgements while idle
    }
    leader.last_quorum_acked().is_some_and(|acked| acked.elapsed() < limit)
}
