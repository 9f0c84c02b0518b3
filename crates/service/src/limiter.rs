//! Limits the number of open connections by evicting the one that has been idle longest.

use std::sync::{Arc, Mutex, Weak};

use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use types::Lock as _;

/// A handle to an admitted connection. Dropping the last clone frees its slot.
#[derive(Clone, Debug)]
pub struct ConnectionPermit(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    eviction: CancellationToken,
}

#[derive(Debug)]
struct State {
    /// Number of requests in progress.
    requests: usize,
    /// When the last request ended, or when the connection was accepted.
    idle_since: Instant,
}

/// A guard that marks a connection as having a request in progress.
#[derive(Debug)]
pub struct RequestGuard(ConnectionPermit);

impl ConnectionPermit {
    fn new() -> Self {
        let state = State { requests: 0, idle_since: Instant::now() };
        Self(Arc::new(Inner { state: Mutex::new(state), eviction: CancellationToken::new() }))
    }

    /// Marks the connection as busy until the returned guard is dropped.
    pub fn start_request(&self) -> RequestGuard {
        self.0.state.locked().requests += 1;
        RequestGuard(self.clone())
    }

    /// Returns a future that completes when the connection is evicted and must be closed.
    pub fn evicted(&self) -> WaitForCancellationFutureOwned {
        self.0.eviction.clone().cancelled_owned()
    }
}

impl Inner {
    /// Returns the time at which the connection became idle, or `None` if a request is in progress.
    fn idle_since(&self) -> Option<Instant> {
        let state = self.state.locked();
        (state.requests == 0).then_some(state.idle_since)
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let mut state = self.0.0.state.locked();
        state.requests -= 1;
        state.idle_since = Instant::now();
    }
}

/// Lower bound for `purge_threshold`, so that closed connections stay in the list while it is short and cheap to scan.
/// A smaller `max_connections` overrides it.
const MIN_PURGE_THRESHOLD: usize = 64;

/// A connection limiter. Tracks connections in order of arrival.
#[derive(Debug)]
pub struct ConnectionLimiter {
    max_connections: usize,
    connections: Vec<Weak<Inner>>,
    /// Length of `connections` at which closed connections are next purged.
    purge_threshold: usize,
}

impl ConnectionLimiter {
    pub fn new(max_connections: usize) -> Self {
        Self { max_connections: max_connections.max(1), connections: Vec::new(), purge_threshold: 0 }
    }

    /// Admits a new connection.
    ///
    /// At the limit, evicts the connection that has been idle longest, or the newest connection if all connections are
    /// busy.
    ///
    /// Runs in O(n) at the limit and in amortized O(1) otherwise, so bursts of thousands of connections are cheap.
    pub fn admit(&mut self) -> ConnectionPermit {
        if self.connections.len() >= self.purge_threshold {
            self.connections.retain(|permit| permit.strong_count() > 0);
            self.purge_threshold = (self.connections.len() * 2).max(MIN_PURGE_THRESHOLD).min(self.max_connections);
        }
        if self.connections.len() >= self.max_connections {
            let idle = self.connections.iter().enumerate();
            let idle = idle.filter_map(|(index, permit)| Some((permit.upgrade()?.idle_since()?, index)));
            let victim = idle.min().map_or(self.connections.len() - 1, |(_, index)| index);
            if let Some(permit) = self.connections.remove(victim).upgrade() {
                permit.eviction.cancel();
            }
        }
        let permit = ConnectionPermit::new();
        self.connections.push(Arc::downgrade(&permit.0));
        permit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_evicted(permit: &ConnectionPermit) -> bool {
        permit.0.eviction.is_cancelled()
    }

    #[test]
    fn evicts_the_longest_idle_connection() {
        let mut limiter = ConnectionLimiter::new(3);
        let (first, second, third) = (limiter.admit(), limiter.admit(), limiter.admit());
        let busy = first.start_request();
        let fourth = limiter.admit();
        assert_eq!([&first, &second, &third, &fourth].map(is_evicted), [false, true, false, false]);
        drop(busy);
        let _fifth = limiter.admit();
        assert_eq!([&first, &third, &fourth].map(is_evicted), [false, true, false]);
    }

    #[test]
    fn evicts_the_newest_if_all_are_busy_and_reuses_closed_slots() {
        let mut limiter = ConnectionLimiter::new(2);
        let (first, second) = (limiter.admit(), limiter.admit());
        let _busy = [first.start_request(), second.start_request()];
        let third = limiter.admit();
        assert_eq!([&first, &second].map(is_evicted), [false, true]);
        drop(third);
        let fourth = limiter.admit();
        assert_eq!([&first, &fourth].map(is_evicted), [false, false]);
    }
}
