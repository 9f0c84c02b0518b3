//! Discards the kept results of deleted corpora when their time has run out.

use std::collections::BTreeSet;

use scheduling::{AuditAction, Command, DeletionCommand, State};
use types::{CorpusKey, Timestamp};

use crate::{
    cluster::Replica,
    jobs::{Failure, Pass},
    proposer::Proposer,
};

/// Discards the results that have expired. Leader only.
pub(crate) async fn expire(replica: &Replica, proposer: &Proposer, pass: &mut Pass) -> Result<(), Failure> {
    // Time that may not have passed does not count.
    let now = Timestamp(replica.view.time().0.saturating_sub(replica.view.clock().recent_jump_ms()));
    for key in replica.view.read(|state| expired(state, now)) {
        let action = AuditAction::automatic("Scan/DeleteCorpus").about(&key.tenant, &key.name);
        let command = Command::Deletion { key, command: DeletionCommand::Expire };
        pass.check(proposer.propose(command, Some(action)).await);
    }
    Ok(())
}

/// Returns the keys whose results have expired at `now`, except those of tenants that accept no changes.
fn expired(state: &State, now: Timestamp) -> BTreeSet<CorpusKey> {
    let expired = state.deleted_corpora().filter(|deleted| deleted.kept_until() <= now);
    let keys = expired.map(|deleted| &deleted.corpus().key);
    keys.filter(|key| state.check_write(&key.tenant).is_ok()).cloned().collect()
}
