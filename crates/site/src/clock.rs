//! A replaceable clock, and helpers for timeouts.

use std::{pin::pin, time::Duration};

use futures::future::{BoxFuture, Either, select};
use tokio::time::Instant;
use tonic::Status;

/// A wall clock, a monotonic clock and a timer.
pub trait Clock: Send + Sync {
    /// Returns the time in milliseconds since the Unix epoch. It may jump.
    fn now_ms(&self) -> u64;
    /// Returns the time since an arbitrary start. It never decreases.
    fn elapsed(&self) -> Duration;
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;
}

/// The operating system's clocks and tokio's timer.
pub(crate) struct SystemClock(Instant);

impl SystemClock {
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        service::clock::unix_millis()
    }

    fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}

/// Runs two futures until one completes, and drops the other. If both are ready, `first` wins.
pub(crate) async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    match select(pin!(first), pin!(second)).await {
        Either::Left((value, _)) | Either::Right((value, _)) => value,
    }
}

/// Fails a call that takes longer than `limit`.
pub(crate) async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let expiry = async {
        clock.sleep(limit).await;
        Err(Status::unavailable(format!("no response within {} s", limit.as_secs())))
    };
    race(call, expiry).await
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
