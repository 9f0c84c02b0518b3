//! The interface to the replicated state.

use std::collections::BTreeSet;

use findings::Finding;
use futures::future::BoxFuture;
use scheduling::{Progress, State, VerdictCommand};
use tokio::sync::watch;
use types::{CorpusId, DestinationKey, Tenant, Timestamp};

/// The interface through which the alert [`Engine`](crate::Engine) accesses the cluster member that it runs on.
pub trait Host: Send + Sync {
    /// Calls `read` once with this member's copy of the replicated state. No Raft log entry can be applied during the
    /// call.
    fn with_state(&self, read: &mut dyn FnMut(&State));

    /// Returns a receiver that is notified when the state changes.
    fn watch_state(&self) -> watch::Receiver<u64>;

    /// Reads the tenant's findings with these IDs from storage. Omits those that no object has.
    fn find_findings(&self, tenant: Tenant, ids: BTreeSet<u128>) -> BoxFuture<'_, Result<Vec<Finding>, String>>;

    /// Returns the cluster's time.
    fn now(&self) -> Timestamp;

    /// Returns whether this member considers itself the leader.
    fn is_leader(&self) -> bool;

    /// Waits until this member has applied every committed log entry. Returns whether this member is still the leader.
    fn confirm_leadership(&self) -> BoxFuture<'_, bool>;

    /// Commits a destination's delivery progress to the Raft log and applies it. After an error, the progress may or
    /// may not have been committed.
    fn commit(&self, progress: Progress) -> BoxFuture<'_, Result<(), String>>;

    /// Like [`Self::commit`], for the delivery of a corpus's verdicts.
    fn commit_verdicts(&self, corpus: CorpusId, command: VerdictCommand) -> BoxFuture<'_, Result<(), String>>;

    /// Commits and applies that a destination's receiver responded with 410 Gone, which pauses the destination.
    ///
    /// Fails if the destination no longer has this generation and revision, or if a member is too old for the command.
    fn mark_gone(&self, key: DestinationKey, generation: u64, revision: u64) -> BoxFuture<'_, Result<(), String>>;
}

impl dyn Host {
    /// Like [`Host::with_state`], and returns the closure's result.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        let (mut read, mut result) = (Some(read), None);
        self.with_state(&mut |state| result = read.take().map(|read| read(state)));
        result.expect("the host calls the closure once")
    }
}
