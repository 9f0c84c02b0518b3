//! Limits the rate and the concurrency of each user's requests, and the rate of failed logins from each address.

use std::{
    collections::HashMap,
    hash::Hash,
    net::{IpAddr, Ipv6Addr},
    num::NonZeroU32,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use types::{Lock as _, Name};

use super::Peer;
use crate::{ApiError, ErrorCode, login::Authenticated};

/// Burst size of the request rate limit. A user may send this many seconds' worth of requests at once.
const BURST: Duration = Duration::from_secs(10);
/// Maximum number of requests in progress for one API token, or for a user's sessions. Includes event streams.
const MAX_CONCURRENT_REQUESTS: usize = 128;
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);
const FAILURE_BURST: Duration = Duration::from_secs(60);
/// A rate limiter evicts its idle entries once it tracks this many users or addresses.
const MAX_KEYS: usize = 10_000;

/// A user, and the ID of the API token that the user sent.
type Client = (Name, Option<String>);

pub(crate) struct RateLimits {
    /// The request rate limiter. Each API token has its own limit, so that a script cannot lock the token's owner out
    /// of the UI.
    requests: Mutex<Limiter<Client>>,
    /// Counts each client's requests in progress by reference count: every request holds a clone of its client's `Arc`.
    in_progress: Mutex<HashMap<Client, Arc<()>>>,
    failures: Mutex<Limiter<IpAddr>>,
}

impl RateLimits {
    pub(crate) fn new(requests_per_second: NonZeroU32) -> Self {
        Self {
            requests: Mutex::new(Limiter::new(Duration::from_secs(1) / requests_per_second.get(), BURST)),
            in_progress: Mutex::default(),
            failures: Mutex::new(Limiter::new(FAILURE_INTERVAL, FAILURE_BURST)),
        }
    }

    /// Admits a request, which counts as in progress until the returned value is dropped.
    pub(super) fn start_request(&self, user: &Authenticated) -> Result<Arc<()>, ApiError> {
        let client = (user.name.clone(), user.token_id().map(str::to_owned));
        if !self.requests.locked().admit(client.clone(), Instant::now()) {
            return Err(ApiError::new(ErrorCode::RateLimited, "too many requests; slow down and try again"));
        }
        let mut in_progress = self.in_progress.locked();
        in_progress.retain(|_, requests| Arc::strong_count(requests) > 1);
        let requests = in_progress.entry(client).or_default();
        if Arc::strong_count(requests) > MAX_CONCURRENT_REQUESTS {
            let message = format!("you have {MAX_CONCURRENT_REQUESTS} requests in progress; wait for one to end");
            return Err(ApiError::new(ErrorCode::RateLimited, message));
        }
        Ok(Arc::clone(requests))
    }

    /// Counts a failed login attempt against the client address's rate limit.
    pub(crate) fn count_attempt(&self, peer: Peer) -> Result<(), ApiError> {
        if self.failures.locked().admit(host_of(peer), Instant::now()) {
            return Ok(());
        }
        Err(ApiError::new(ErrorCode::RateLimited, "too many login attempts from this address; try again later"))
    }

    /// Returns whether the client address is within its limit on failed attempts. Counts nothing.
    pub(crate) fn has_failures_left(&self, peer: Peer) -> bool {
        self.failures.locked().would_admit(&host_of(peer), Instant::now())
    }
}

fn host_of(Peer(address): Peer) -> IpAddr {
    match address.to_canonical() {
        // One host usually has a whole /64.
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// A rate limiter that uses the generic cell rate algorithm (GCRA).
struct Limiter<K> {
    interval: Duration,
    burst: Duration,
    /// For each rate-limited client, the time at which its burst allowance is fully restored.
    idle_at: HashMap<K, Instant>,
}

impl<K: Eq + Hash> Limiter<K> {
    fn new(interval: Duration, burst: Duration) -> Self {
        Self { interval, burst, idle_at: HashMap::new() }
    }

    fn would_admit(&self, key: &K, now: Instant) -> bool {
        self.idle_at.get(key).is_none_or(|idle_at| *idle_at + self.interval <= now + self.burst)
    }

    fn admit(&mut self, key: K, now: Instant) -> bool {
        if self.idle_at.len() >= MAX_KEYS {
            self.idle_at.retain(|_, idle_at| *idle_at > now);
            // If most keys are still active, reset all of them. That is better than rejecting new clients, or than
            // scanning the whole map again on the next request.
            if self.idle_at.len() > MAX_KEYS / 2 {
                self.idle_at.clear();
            }
        }
        let idle_at = self.idle_at.entry(key).or_insert(now);
        let next = (*idle_at).max(now) + self.interval;
        let is_admitted = next <= now + self.burst;
        if is_admitted {
            *idle_at = next;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn admits_a_burst_and_then_the_rate_for_each_key() {
        let (mut limiter, start) = (Limiter::new(SECOND, 3 * SECOND), Instant::now());
        let mut admitted = |key, seconds| (0..10).filter(|_| limiter.admit(key, start + SECOND * seconds)).count();
        assert_eq!([admitted("a", 0), admitted("a", 0), admitted("b", 0)], [3, 0, 3]);
        assert_eq!([admitted("a", 1), admitted("a", 100)], [1, 3]);
    }

    #[test]
    fn asking_counts_nothing() {
        let (mut limiter, now) = (Limiter::new(SECOND, 2 * SECOND), Instant::now());
        for expected in [true, true, false] {
            assert_eq!([limiter.would_admit(&"a", now), limiter.admit("a", now)], [expected; 2]);
        }
    }

    #[test]
    fn number_of_keys_is_bounded() {
        let (mut limiter, now) = (Limiter::new(SECOND, SECOND), Instant::now());
        assert!((0..3 * MAX_KEYS).all(|key| limiter.admit(key, now) && limiter.idle_at.len() <= MAX_KEYS));
    }
}
