//! Holds the full program, which contains all units, and decides when to compile it.
//!
//! Compilation is deferred because 10,000 rules take about 1 s, which is longer than many scans. The full program is
//! used only for self-checks of the prefilter, and for files on which many units pass the prefilter.

use std::{
    cell::{Cell, OnceCell},
    time::Duration,
};

use crate::Compiled;

/// Typical time to compile 1 KiB of rule text.
const COMPILE_TIME_PER_KIB: Duration = Duration::from_micros(150);
/// Safety margin for slow or busy machines. The estimated compile time is multiplied by this factor before it is
/// compared with a timeout.
const SAFETY_FACTOR: u32 = 4;

#[derive(Debug)]
pub(crate) struct FullProgram {
    /// The compiled program. The cell is empty until compilation is attempted, and contains `None` if compilation
    /// failed.
    compiled: OnceCell<Option<Compiled>>,
    estimated_compile_time: Duration,
    /// Total time spent scanning with fallback programs because the full program was not compiled yet.
    missed: Cell<Duration>,
}

impl FullProgram {
    /// Creates an uncompiled program for `source_bytes` of rule text.
    pub(crate) fn new(source_bytes: usize) -> Self {
        let kib = u32::try_from(source_bytes.div_ceil(1024)).unwrap_or(u32::MAX);
        Self { compiled: OnceCell::new(), estimated_compile_time: COMPILE_TIME_PER_KIB * kib, missed: Cell::default() }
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

    /// Records the duration of a scan that had to use a fallback because the full program was not compiled yet. The
    /// total determines when compiling pays off.
    pub(crate) fn record_miss(&self, time: Duration) {
        self.missed.set(self.missed.get() + time);
    }

    /// Returns whether the full program should be compiled now. Compiling pays off once the fallback scans have taken
    /// longer than the estimated compile time.
    pub(crate) fn pays_off(&self) -> bool {
        self.compiled.get().is_none() && self.missed.get() > self.estimated_compile_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn pays_off_once_misses_cost_more_than_compiling() {
        let full = FullProgram::new(10 << 20);
        full.record_miss(SECOND);
        assert!(!full.pays_off());
        full.record_miss(SECOND);
        assert!(full.pays_off());
        full.compile_once(|| None);
        assert!(!full.pays_off(), "a failure is not retried");
    }

    #[test]
    fn does_not_compile_close_to_a_timeout() {
        let full = FullProgram::new(10 << 20);
        assert!(!full.compiles_within(2 * SECOND));
        assert!(full.compiles_within(10 * SECOND));
    }
}
