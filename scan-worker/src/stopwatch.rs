//! Logs the duration of a job's steps at the `debug` level.

use tokio::time::Instant;
use tracing::debug;

/// Times consecutive steps.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    step_started: Instant,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self { step_started: Instant::now() }
    }

    /// Logs the time since the previous step ended, and starts timing the next one.
    pub(crate) fn finish(&mut self, step: &'static str) {
        let now = Instant::now();
        debug!(step, elapsed = ?(now - self.step_started), "step finished");
        self.step_started = now;
    }
}
