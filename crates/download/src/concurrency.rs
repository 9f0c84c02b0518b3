//! Adapts the number of concurrent requests to what a bucket accepts.
//!
//! The limit doubles with each round trip until the bucket throttles a request. Each throttled request then lowers it
//! by 1, and each round trip raises it by 2. As in DCTCP, the decrease is proportional to the share of throttled
//! requests, so an occasional 503 costs little throughput.

use std::{sync::Mutex, time::Duration};

use tokio::{sync::Semaphore, time::Instant};
use types::Lock as _;

const INITIAL_LIMIT: u32 = 64;
/// Maximum limit per core. At 30 ms per request, it delivers about twice as many small files as a core can process.
const MAX_PER_CORE: u32 = 128;
/// Bounds of the maximum limit. The upper one exceeds the request rate that clouds allow for one key prefix.
const MAX_BOUNDS: (u32, u32) = (256, 1024);
/// Time after a throttled request during which the limit grows slowly and no request is hedged.
const THROTTLED_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Concurrency {
    permits: Semaphore,
    max: u32,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    limit: f64,
    /// The number of permits, in use or free. It exceeds the limit until enough requests have ended.
    issued: u32,
    throttled_at: Option<Instant>,
}

/// The permission to send one request at a time.
pub(crate) struct Permit<'c>(&'c Concurrency);

impl Concurrency {
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, |it| u32::try_from(it.get()).unwrap_or(u32::MAX));
        Self {
            permits: Semaphore::new(INITIAL_LIMIT as usize),
            max: cores.saturating_mul(MAX_PER_CORE).clamp(MAX_BOUNDS.0, MAX_BOUNDS.1),
            state: Mutex::new(State { limit: INITIAL_LIMIT.into(), issued: INITIAL_LIMIT, throttled_at: None }),
        }
    }

    /// Waits for a permit. Callers are served in order.
    pub(crate) async fn acquire(&self) -> Permit<'_> {
        self.permits.acquire().await.expect("the semaphore is never closed").forget();
        Permit(self)
    }

    pub(crate) fn on_success(&self) {
        let mut state = self.state.locked();
        if self.permits.available_permits() > 0 {
            return; // the limit was not reached, so the request says nothing about it
        }
        let increase = if state.is_throttled() { (2.0 / state.limit).min(1.0) } else { 1.0 };
        state.limit = (state.limit + increase).min(self.max.into());
        if f64::from(state.issued + 1) <= state.limit {
            state.issued += 1;
            self.permits.add_permits(1);
        }
    }

    pub(crate) fn on_throttled(&self) {
        let mut state = self.state.locked();
        state.limit = (state.limit - 1.0).max(1.0);
        state.throttled_at = Some(Instant::now());
        if f64::from(state.issued) > state.limit && self.permits.forget_permits(1) == 1 {
            state.issued -= 1;
        }
    }

    /// Returns whether the bucket has recently throttled a request.
    pub(crate) fn is_throttled(&self) -> bool {
        self.state.locked().is_throttled()
    }
}

impl State {
    fn is_throttled(&self) -> bool {
        self.throttled_at.is_some_and(|at| at.elapsed() < THROTTLED_FOR)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.locked();
        if f64::from(state.issued) > state.limit {
            state.issued -= 1;
        } else {
            self.0.permits.add_permits(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use futures::FutureExt as _;

    use super::*;

    /// Simulates a busy client of a bucket that throttles requests beyond `accepted` concurrent ones. Returns the final
    /// concurrency and the number of throttled requests.
    fn run(concurrency: &Concurrency, accepted: usize, requests: usize) -> (usize, usize) {
        let acquire = || concurrency.acquire().now_or_never();
        let (mut in_flight, mut throttled) = (VecDeque::new(), 0);
        for number in 0..requests {
            in_flight.extend(std::iter::from_fn(acquire));
            if number % in_flight.len() < accepted {
                concurrency.on_success();
            } else {
                concurrency.on_throttled();
                throttled += 1;
            }
            in_flight.pop_front();
        }
        (in_flight.len() + 1, throttled)
    }

    #[test]
    fn limit_follows_the_bucket_down_and_up() {
        let concurrency = Concurrency::new();
        let max = concurrency.max as usize;
        assert_eq!(run(&concurrency, usize::MAX, 2_000), (max, 0));
        run(&concurrency, 100, 5_000);
        let (limit, throttled) = run(&concurrency, 100, 10_000);
        assert!((90..120).contains(&limit) && throttled < 300, "{limit} at once, {throttled} throttled");
        assert_eq!(run(&concurrency, 0, 1_000).0, 1, "one request is always allowed");
        concurrency.state.locked().throttled_at = None;
        assert_eq!(run(&concurrency, usize::MAX, 2_000), (max, 0));
    }
}
