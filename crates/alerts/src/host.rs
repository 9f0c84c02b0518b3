//! The interface to the replicated state.

use futures::future::BoxFuture;
use scheduling::{Progress, State};
use tokio::sync::watch;
use types::Timestamp;

/// A member of a cluster, as the [`Engine`](crate::Engine) uses it.
pub trait Host: Send + Sync {
    /// Calls `read` once with the applied state. No entry can be applied in the meantime.
    fn with_state(&self, read: &mut dyn FnMut(&State));

    /// Returns a receiver that is notified when the state changes.
    fn watch_state(&self) -> watch::Receiver<u64>;

    /// Returns the cluster's time.
    fn now(&self) -> Timestamp;

    /// Returns whether this member considers itself the leader.
    fn is_leader(&self) -> bool;

    /// Waits until this member's state includes every committed entry, and returns whether it is still the leader.
    fn confirm_leadership(&self) -> BoxFuture<'_, bool>;

    /// Commits and applies progress. After an error, it may or may not have been committed.
    fn commit(&self, progress: Progress) -> BoxFuture<'_, Result<(), String>>;
}

impl dyn Host {
    /// Like [`Host::with_state`], and returns the closure's result.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        let (mut read, mut result) = (Some(read), None);
        self.with_state(&mut |state| result = read.take().map(|read| read(state)));
        result.expect("the host calls the closure once")
    }
}
