//! Repeats the slowest requests, and uses whichever copy finishes first (Dean and Barroso, "The Tail at Scale", 2013).
//!
//! Scanners do not wait for any particular object, but a job ends only with its last one.

use std::{pin::pin, sync::Mutex, time::Duration};

use tokio::time::{Instant, timeout};
use types::Lock as _;

use crate::RANGE_BYTES;

/// A request is repeated once it has taken this many times the expected time.
const SLOW_FACTOR: u32 = 3;
/// Minimum time before a request is repeated. Shorter delays are usually caused by our own load.
const MIN_DELAY: Duration = Duration::from_millis(50);
/// The number of bytes whose transfer takes about as long as the wait for the first byte.
const BYTES_PER_ROUND_TRIP: u64 = 2 << 20;
/// One request may be repeated for every `REQUESTS_PER_HEDGE` that have succeeded, which is 2%. The same holds for
/// bytes.
const REQUESTS_PER_HEDGE: u32 = 50;
/// Maximum number of repetitions that can be saved up.
const MAX_BURST: u32 = 20;
/// The moving average of the request time covers about this many requests.
const AVERAGE_OVER: u32 = 32;

/// The expected request time of one bucket, and its budget for repetitions.
#[derive(Debug, Default)]
pub(crate) struct Hedger(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The moving average of the time for a small object.
    round_trip: Option<Duration>,
    /// The number of successful requests that have not yet paid for a repetition.
    credit: u32,
    /// The same in bytes, because the largest requests are the most likely to look slow on a busy machine.
    byte_credit: u64,
}

impl Hedger {
    /// Runs `request`, which transfers `bytes` bytes. Runs it a second time if it is slow and `may_repeat` agrees.
    pub(crate) async fn run<E, F: Future<Output = Result<(), E>>>(
        &self,
        bytes: u64,
        may_repeat: impl FnOnce() -> bool,
        request: impl Fn() -> F,
    ) -> Result<(), E> {
        let round_trips = u32::try_from(1 + bytes / BYTES_PER_ROUND_TRIP).unwrap_or(u32::MAX);
        let expected = self.0.locked().round_trip.unwrap_or(Duration::from_secs(1)).saturating_mul(round_trips);
        let (started, mut first) = (Instant::now(), pin!(request()));
        match timeout(expected.saturating_mul(SLOW_FACTOR).max(MIN_DELAY), &mut first).await {
            Ok(result) => result?,
            Err(_) if may_repeat() && self.spend(bytes) => tokio::select! {
                result = first => result?,
                result = Box::pin(request()) => result?,
            },
            Err(_) => first.await?,
        }
        self.record(bytes, started.elapsed() / round_trips);
        Ok(())
    }

    fn spend(&self, bytes: u64) -> bool {
        let mut state = self.0.locked();
        let byte_cost = bytes.saturating_mul(REQUESTS_PER_HEDGE.into());
        let left = state.credit.checked_sub(REQUESTS_PER_HEDGE).zip(state.byte_credit.checked_sub(byte_cost));
        left.map(|left| (state.credit, state.byte_credit) = left).is_some()
    }

    fn record(&self, bytes: u64, sample: Duration) {
        let mut state = self.0.locked();
        let average = state.round_trip.unwrap_or(sample);
        // One stalled request must not hide the next.
        let sample = sample.min(MIN_DELAY.max(average * SLOW_FACTOR));
        state.round_trip = Some((average * (AVERAGE_OVER - 1) + sample) / AVERAGE_OVER);
        state.credit = (state.credit + 1).min(MAX_BURST * REQUESTS_PER_HEDGE);
        let max_bytes = RANGE_BYTES * u64::from(MAX_BURST * REQUESTS_PER_HEDGE);
        state.byte_credit = state.byte_credit.saturating_add(bytes).min(max_bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::Notify;

    use super::*;

    /// Runs a request whose first copy stalls until it is found to be slow. Returns the number of copies sent.
    async fn stalled(hedger: &Hedger, may_repeat: bool) -> u32 {
        let (sent, is_slow) = (Cell::new(0), Notify::new());
        let request = || {
            let (is_first, is_slow) = (sent.replace(sent.get() + 1) == 0, &is_slow);
            async move {
                if is_first {
                    is_slow.notified().await;
                    tokio::task::yield_now().await;
                }
                Ok::<_, ()>(())
            }
        };
        let may_repeat = || {
            is_slow.notify_one();
            may_repeat
        };
        hedger.run(1, may_repeat, request).await.unwrap();
        sent.get()
    }

    #[tokio::test]
    async fn only_slow_requests_are_repeated_and_only_within_the_budget() {
        let hedger = Hedger::default();
        for _ in 0..2 * REQUESTS_PER_HEDGE {
            hedger.run(1, || panic!("the request is not slow"), || async { Ok::<_, ()>(()) }).await.unwrap();
        }
        assert!(!hedger.spend(3), "100 bytes pay for 2");
        assert_eq!(stalled(&hedger, false).await, 1);
        for expected in [2, 2, 1] {
            assert_eq!(stalled(&hedger, true).await, expected);
        }
    }
}
