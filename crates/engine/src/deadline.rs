//! The time limit for scanning one file.

#![expect(clippy::disallowed_types, reason = "libyara measures real time against the same timeout")]

use std::time::{Duration, Instant};

use crate::ScanError;

/// The deadline for all work on one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    started: Instant,
    timeout: Duration,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        Self { started: Instant::now(), timeout }
    }

    /// Returns an earlier deadline that allows half of the remaining time. The other half is left for later work on the
    /// file.
    pub(crate) fn half(self) -> Result<Self, ScanError> {
        Ok(Self::after(self.remaining()? / 2))
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn remaining(self) -> Result<Duration, ScanError> {
        self.timeout.checked_sub(self.started.elapsed()).ok_or(ScanError::TimedOut)
    }
}
