//! A point in time at which work must stop.

#![expect(clippy::disallowed_types, reason = "libyara measures real time against the same timeout")]

use std::time::{Duration, Instant};

use crate::ScanError;

/// The deadline for some work on one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    started: Instant,
    timeout: Duration,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        Self { started: Instant::now(), timeout }
    }

    /// Returns this deadline as if the work had started `time` later.
    pub(crate) fn postponed(self, time: Duration) -> Self {
        Self { started: self.started + time, ..self }
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn remaining(self) -> Result<Duration, ScanError> {
        self.timeout.checked_sub(self.started.elapsed()).ok_or(ScanError::TimedOut)
    }
}
