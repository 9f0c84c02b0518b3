//! The lifecycle state machine of a scanner.

use std::time::Duration;

use crate::{ExitCause, Limits};

/// An event or request that the worker reports for a scanner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// There is work for the scanner.
    WorkAvailable,
    Started,
    /// The process could not be spawned.
    StartFailed,
    /// Rules were sent for compiling.
    SentRules,
    /// Files were sent for scanning.
    SentFiles,
    /// The scanner finished compiling, started another file, or returned results.
    Progressed,
    /// No work is in flight.
    Drained,
    Exited,
    /// The worker is shutting down.
    StopRequested,
}

/// An action for the worker to carry out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Start,
    /// Close the scanner's input so that it exits.
    CloseInput,
    Kill,
    /// The scanner exited unexpectedly. Decide how to handle the files in flight.
    Died(ExitCause),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Down { not_before: Duration },
    Starting,
    Idle { since: Duration },
    Loading { since: Duration },
    Scanning { since: Duration },
    Killed,
    Stopping { since: Duration },
    Stopped,
}

/// The state machine of one scanner, which persists across restarts of the scanner process. See the crate
/// documentation.
#[derive(Debug)]
pub struct Lifecycle {
    limits: Limits,
    state: State,
    started_at: Duration,
    /// Number of consecutive failures. Reset once a scanner has stayed up for `Limits::stable_after`.
    consecutive_failures: u32,
    failures: u64,
}

impl Lifecycle {
    pub fn new(limits: Limits) -> Self {
        let state = State::Down { not_before: Duration::ZERO };
        Self { limits, state, started_at: Duration::ZERO, consecutive_failures: 0, failures: 0 }
    }

    /// Handles an event at time `now` and returns the actions to carry out, in order.
    pub fn on_event(&mut self, now: Duration, event: Event) -> Vec<Action> {
        match event {
            Event::WorkAvailable => self.start_if_due(now),
            Event::Started => self.on_started(now),
            Event::StartFailed => self.on_failure(now, ExitCause::Crashed, false),
            Event::SentRules => self.transition_if_running(State::Loading { since: now }),
            Event::SentFiles => self.on_files_sent(now),
            Event::Progressed => self.on_progress(now),
            Event::Drained => self.transition_if_running(State::Idle { since: now }),
            Event::Exited => self.on_exit(now),
            Event::StopRequested => self.stop(now),
        }
    }

    /// Handles timeouts: kills a scanner that has hung or is too slow to stop.
    pub fn tick(&mut self, now: Duration) -> Vec<Action> {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return Vec::new();
        }
        match self.state {
            State::Loading { .. } | State::Scanning { .. } => self.state = State::Killed,
            State::Stopping { .. } => {}
            State::Down { .. } | State::Starting | State::Idle { .. } | State::Killed | State::Stopped => {
                return Vec::new();
            }
        }
        vec![Action::Kill]
    }

    /// Returns when to call [`Lifecycle::tick`] next. While the scanner is down, returns the end of its restart
    /// backoff, after which [`Event::WorkAvailable`] restarts it.
    pub fn deadline(&self) -> Option<Duration> {
        let Limits { progress_timeout, load_timeout, stop_timeout, .. } = self.limits;
        match self.state {
            State::Down { not_before } => Some(not_before),
            State::Loading { since } => Some(since + load_timeout),
            State::Scanning { since } => Some(since + progress_timeout),
            State::Stopping { since } => Some(since + stop_timeout),
            State::Starting | State::Idle { .. } | State::Killed | State::Stopped => None,
        }
    }

    /// Returns the number of consecutive failures, so that the worker can give up on a crash loop.
    pub fn consecutive_failures(&self) -> u32 {
        self.consecutive_failures
    }

    /// Returns the total number of failures, for logging.
    pub fn failures(&self) -> u64 {
        self.failures
    }

    fn start_if_due(&mut self, now: Duration) -> Vec<Action> {
        match self.state {
            State::Down { not_before } if not_before <= now => {
                self.state = State::Starting;
                vec![Action::Start]
            }
            _ => Vec::new(),
        }
    }

    fn on_started(&mut self, now: Duration) -> Vec<Action> {
        assert_eq!(self.state, State::Starting, "Started must follow Action::Start");
        self.started_at = now;
        self.state = State::Idle { since: now };
        Vec::new()
    }

    fn transition_if_running(&mut self, next: State) -> Vec<Action> {
        if let State::Idle { .. } | State::Loading { .. } | State::Scanning { .. } = self.state {
            self.state = next;
        }
        Vec::new()
    }

    /// Starts the progress timeout if the scanner was idle. A busy scanner keeps its current deadline, because
    /// otherwise sending more files would hide a hang.
    fn on_files_sent(&mut self, now: Duration) -> Vec<Action> {
        if let State::Idle { .. } = self.state {
            self.state = State::Scanning { since: now };
        }
        Vec::new()
    }

    fn on_progress(&mut self, now: Duration) -> Vec<Action> {
        if now.saturating_sub(self.started_at) >= self.limits.stable_after {
            self.consecutive_failures = 0;
        }
        self.transition_if_running(State::Scanning { since: now })
    }

    fn on_exit(&mut self, now: Duration) -> Vec<Action> {
        match self.state {
            State::Stopping { .. } | State::Stopped => {
                self.state = State::Stopped;
                Vec::new()
            }
            State::Killed => self.on_failure(now, ExitCause::Hung, true),
            State::Starting | State::Idle { .. } | State::Loading { .. } | State::Scanning { .. } => {
                self.on_failure(now, ExitCause::Crashed, true)
            }
            State::Down { .. } => Vec::new(),
        }
    }

    fn on_failure(&mut self, now: Duration, cause: ExitCause, was_running: bool) -> Vec<Action> {
        if was_running && now.saturating_sub(self.started_at) >= self.limits.stable_after {
            self.consecutive_failures = 0;
        }
        self.consecutive_failures += 1;
        self.failures += 1;
        self.state = State::Down { not_before: now + self.limits.backoff_after(self.consecutive_failures) };
        vec![Action::Died(cause)]
    }

    fn stop(&mut self, now: Duration) -> Vec<Action> {
        match self.state {
            State::Down { .. } => {
                self.state = State::Stopped;
                Vec::new()
            }
            State::Starting | State::Idle { .. } | State::Loading { .. } | State::Scanning { .. } | State::Killed => {
                self.state = State::Stopping { since: now };
                vec![Action::CloseInput]
            }
            State::Stopping { .. } | State::Stopped => Vec::new(),
        }
    }
}
