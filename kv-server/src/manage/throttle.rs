//! Throttles the preparation of a new dataset version while another version is served. Uses a low-priority thread and a
//! rate limit.
//!
//! Verifying a version and loading it into memory both read every byte. At full speed, this work would take a core and
//! memory bandwidth away from request handling.

use std::{io, num::NonZeroU64, ops::ControlFlow, thread, time::Duration};

use dataset::{RateLimit, low_priority::BackgroundThread};

/// Maximum interval between checks for cancellation.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Default)]
pub(crate) struct Throttle {
    low_priority: bool,
    rate: RateLimit,
}

impl Throttle {
    /// Creates a low-priority, rate-limited throttle. It is used while the server is serving a dataset version.
    pub(crate) fn background(rate: RateLimit) -> Self {
        Self { low_priority: true, rate }
    }

    /// Creates a throttle without limits, for use while nothing is served.
    pub(crate) fn unlimited() -> Self {
        Self::default()
    }

    pub(crate) fn is_low_priority(&self) -> bool {
        self.low_priority
    }

    pub(crate) fn rate(&self) -> RateLimit {
        self.rate.clone()
    }

    /// Runs `work` on a new thread. Fails if the thread cannot start or `work` panics.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        BackgroundThread::start(name, self.low_priority)?.run(work).await
    }

    /// Sleeps for as long as the rate limit requires after a read of the given size. Returns `Break` as soon as
    /// `is_cancelled` returns true.
    pub(crate) fn wait_after(&self, bytes: u64, is_cancelled: impl Fn() -> bool) -> ControlFlow<()> {
        let mut pause = self.rate.pause_after(bytes);
        while !pause.is_zero() && !is_cancelled() {
            let step = pause.min(CANCEL_POLL_INTERVAL);
            thread::sleep(step);
            pause -= step;
        }
        if is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Creates a rate limit in bytes per second. 0 means no limit.
pub(crate) fn limit(bytes_per_second: u64) -> RateLimit {
    RateLimit::new(NonZeroU64::new(bytes_per_second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancellation_interrupts_the_wait() {
        let throttle = Throttle::background(limit(1));
        assert!(throttle.wait_after(1 << 40, || false).is_continue(), "the first read is not delayed");
        assert!(throttle.wait_after(1, || true).is_break(), "cancellation ends the wait");
        assert!(Throttle::unlimited().wait_after(u64::MAX, || false).is_continue());
    }

    #[test]
    fn zero_rate_means_unlimited() {
        let throttle = Throttle::background(limit(0));
        assert!((0..1000).all(|_| throttle.wait_after(1 << 40, || false).is_continue()), "no read is delayed");
    }
}
