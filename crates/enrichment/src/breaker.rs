//! A circuit breaker. After consecutive failures it blocks requests for a cool-down period, then allows one trial
//! request.
//!
//! ```text
//!            failures in a row                 cool-down over
//!  Closed ───────────────────────► Open ──────────────────────► HalfOpen
//!    ▲                              ▲                             │    │
//!    │                              └──────── the trial failed ───┘    │
//!    └──────────────────────────────────── the trial succeeded ────────┘
//! ```
//! The breaker reads no clock. Callers pass the time as a duration since any fixed instant.

use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Number of consecutive failures that open the breaker. At least 1.
    pub failures: u32,
    /// The time for which the breaker stays open.
    pub cool_down: Duration,
}

#[derive(Clone, Debug)]
pub struct Breaker {
    limits: Limits,
    state: State,
    /// Incremented on each state change, so that results of older requests are ignored.
    generation: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Closed {
        failures: u32,
    },
    Open {
        until: Duration,
    },
    /// The cool-down is over, and one trial request is allowed. `trial_in_flight` is set while that request runs.
    HalfOpen {
        trial_in_flight: bool,
    },
}

/// Permission to send one request. Return it through [`Breaker::record_success`], [`Breaker::record_failure`] or
/// [`Breaker::cancel`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub struct Permit {
    generation: u64,
}

impl Breaker {
    pub fn new(limits: Limits) -> Self {
        Self { limits, state: State::Closed { failures: 0 }, generation: 0 }
    }

    /// Returns a permit if a request may be sent now.
    pub fn try_acquire(&mut self, now: Duration) -> Option<Permit> {
        if let State::Open { until } = self.state
            && now >= until
        {
            self.enter(State::HalfOpen { trial_in_flight: false });
        }
        match &mut self.state {
            State::Closed { .. } => Some(Permit { generation: self.generation }),
            State::HalfOpen { trial_in_flight } if !*trial_in_flight => {
                *trial_in_flight = true;
                Some(Permit { generation: self.generation })
            }
            State::HalfOpen { .. } | State::Open { .. } => None,
        }
    }

    /// Records a success. Returns `true` if this closed the breaker.
    pub fn record_success(&mut self, permit: Permit) -> bool {
        if permit.generation != self.generation {
            return false;
        }
        match self.state {
            State::Closed { .. } => {
                self.state = State::Closed { failures: 0 };
                false
            }
            State::HalfOpen { .. } | State::Open { .. } => {
                self.enter(State::Closed { failures: 0 });
                true
            }
        }
    }

    /// Records a failure. Returns `true` if this opened the breaker.
    pub fn record_failure(&mut self, permit: Permit, now: Duration) -> bool {
        if permit.generation != self.generation {
            return false;
        }
        let open = State::Open { until: now + self.limits.cool_down };
        match self.state {
            State::Closed { failures } if failures + 1 < self.limits.failures => {
                self.state = State::Closed { failures: failures + 1 };
                false
            }
            State::Closed { .. } | State::HalfOpen { .. } => {
                self.enter(open);
                true
            }
            State::Open { .. } => false,
        }
    }

    /// Releases the permit of a cancelled request. The request counts as neither a success nor a failure.
    pub fn cancel(&mut self, permit: Permit) {
        if permit.generation == self.generation
            && let State::HalfOpen { trial_in_flight } = &mut self.state
        {
            *trial_in_flight = false;
        }
    }

    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed { .. })
    }

    fn enter(&mut self, state: State) {
        self.state = state;
        self.generation += 1;
    }
}
