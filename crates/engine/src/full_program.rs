//! Holds the full program, which contains all units, and decides when to compile it.
//!
//! Compilation is deferred because 10,000 rules take about 1 s, which is longer than many scans. With the prefilter, the
//! full program is used only for self-checks.

use std::{cell::OnceCell, time::Duration};

use crate::Compiled;

/// Typical time to compile 1 KiB of rule text.
const COMPILE_TIME_PER_KIB: Duration = Duration::from_micros(150);
/// Typical time to compile a program without rules.
const FIXED_COMPILE_TIME: Duration = Duration::from_millis(1);
/// Safety margin for slow or busy machines. The estimated compile time is multiplied by this factor before it is
/// compared with a timeout.
const SAFETY_FACTOR: u32 = 4;

/// Estimates the time to compile `bytes` of rule text.
pub(crate) fn compile_time(bytes: usize) -> Duration {
    FIXED_COMPILE_TIME + COMPILE_TIME_PER_KIB * u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

#[derive(Debug)]
pub(crate) struct FullProgram {
    /// The compiled program. The cell is empty until compilation is attempted, and contains `None` if compilation
    /// failed.
    compiled: OnceCell<Option<Compiled>>,
    estimated_compile_time: Duration,
}

impl FullProgram {
    /// Creates an uncompiled program for `source_bytes` of rule text.
    pub(crate) fn new(source_bytes: usize) -> Self {
        Self { compiled: OnceCell::new(), estimated_compile_time: compile_time(source_bytes) }
    }

    pub(crate) fn get(&self) -> Option<&Compiled> {
        self.compiled.get()?.as_ref()
    }

    /// Calls `compile` unless it has been tried before.
    pub(crate) fn compile_once(&self, compile: impl FnOnce() -> Option<Compiled>) {
        self.compiled.get_or_init(compile);
    }

    /// Returns an estimate of how long [`Self::compile_once`] would take now.
    pub(crate) fn remaining_cost(&self) -> Duration {
        if self.compiled.get().is_some() { Duration::ZERO } else { self.estimated_compile_time }
    }

    /// Returns whether compiling is expected to end well within `timeout`.
    pub(crate) fn compiles_within(&self, timeout: Duration) -> bool {
        self.remaining_cost() * SAFETY_FACTOR <= timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn does_not_compile_close_to_a_timeout() {
        let full = FullProgram::new(10 << 20);
        assert!(!full.compiles_within(2 * SECOND));
        assert!(full.compiles_within(10 * SECOND));
    }
}
