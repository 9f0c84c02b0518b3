use std::time::Duration;

use crate::{Action, Event, Lifecycle, Limits};

/// A test harness with one scanner and a simulated clock.
pub(super) struct Harness {
    lifecycle: Lifecycle,
    now: Duration,
}

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(super) const LIMITS: Limits = Limits {
    progress_timeout: Duration::from_secs(10),
    load_timeout: Duration::from_secs(60),
    stop_timeout: Duration::from_secs(1),
    initial_backoff: Duration::from_secs(1),
    max_backoff: Duration::from_secs(8),
    stable_after: Duration::from_secs(30),
};

impl Harness {
    pub(super) fn new() -> Self {
        Self { lifecycle: Lifecycle::new(LIMITS), now: secs(1000) }
    }

    pub(super) fn running() -> Self {
        let mut harness = Self::new();
        harness.on_event(Event::WorkAvailable, [Action::Start]);
        harness.on_event(Event::Started, []);
        harness
    }

    pub(super) fn on_event<const N: usize>(&mut self, event: Event, expected: [Action; N]) {
        assert_eq!(self.lifecycle.on_event(self.now, event), expected, "after {event:?}");
    }

    pub(super) fn wait<const N: usize>(&mut self, time: Duration, expected: [Action; N]) {
        self.now += time;
        assert_eq!(self.lifecycle.tick(self.now), expected, "after waiting {time:?}");
    }

    /// Returns the time until the scanner may be restarted.
    pub(super) fn backoff(&self) -> Duration {
        self.lifecycle.deadline().unwrap().saturating_sub(self.now)
    }

    pub(super) fn restart(&mut self) {
        self.now += self.backoff();
        self.on_event(Event::WorkAvailable, [Action::Start]);
        self.on_event(Event::Started, []);
    }
}
