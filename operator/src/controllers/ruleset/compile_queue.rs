//! Limits each namespace to compiling one ruleset at a time.
//!
//! Compiling can take minutes, and there are few compilers. With this limit, one tenant's slow rulesets wait for each
//! other, and delay other tenants by at most one compilation.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::{
    sync::{Mutex as AsyncMutex, OwnedMutexGuard},
    time::{Instant, timeout},
};
use types::Lock as _;

#[derive(Debug)]
pub(super) struct CompileQueue {
    max_wait: Duration,
    /// The compile lock of each namespace that is compiling rules. Unused locks are removed the next time any lock is
    /// requested.
    locks: Mutex<BTreeMap<String, Arc<NamespaceLock>>>,
}

/// Guard that holds a namespace's exclusive right to compile rules.
pub(crate) type NamespaceGuard = OwnedMutexGuard<()>;

#[derive(Debug)]
struct NamespaceLock {
    lock: Arc<AsyncMutex<()>>,
    /// Time at which this namespace's compile lock was last acquired.
    acquired_at: Mutex<Instant>,
}

impl CompileQueue {
    pub(super) fn new(max_wait: Duration) -> Self {
        Self { max_wait, locks: Mutex::default() }
    }

    /// Waits up to `max_wait` for the namespace's compile lock. On timeout, returns `None`, and the caller should
    /// requeue.
    ///
    /// Gives up immediately if the current holder has already had the lock for that long.
    pub(super) async fn acquire(&self, namespace: &str) -> Option<NamespaceGuard> {
        let entry = self.entry(namespace);
        let acquired_at = || entry.acquired_at.locked();
        let time_limit = if acquired_at().elapsed() < self.max_wait { self.max_wait } else { Duration::ZERO };
        let guard = timeout(time_limit, Arc::clone(&entry.lock).lock_owned()).await.ok()?;
        *acquired_at() = Instant::now();
        Some(guard)
    }

    fn entry(&self, namespace: &str) -> Arc<NamespaceLock> {
        let new = || NamespaceLock { lock: Arc::default(), acquired_at: Mutex::new(Instant::now()) };
        let mut locks = self.locks.locked();
        // Holders and waiters keep a reference to their entry.
        locks.retain(|_, entry| Arc::strong_count(entry) > 1 || Arc::strong_count(&entry.lock) > 1);
        Arc::clone(locks.entry(namespace.to_owned()).or_insert_with(|| Arc::new(new())))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn recent_holder_is_awaited_and_namespaces_are_independent() {
        let locks = CompileQueue::new(Duration::from_secs(3600));
        let first = locks.acquire("red").await.unwrap();
        let mut second = pin!(locks.acquire("red"));
        assert!(poll!(&mut second).is_pending());
        assert!(locks.acquire("blue").await.is_some());
        drop(first);
        assert!(second.await.is_some());
    }

    #[tokio::test]
    async fn slow_holder_is_not_awaited() {
        let locks = CompileQueue::new(Duration::ZERO);
        let first = locks.acquire("red").await.unwrap();
        assert!(locks.acquire("red").await.is_none());
        assert!(locks.acquire("blue").await.is_some());
        drop(first);
        assert!(locks.acquire("red").await.is_some());
    }
}
