//! Decides which files are also scanned with all units, to detect prefilter false negatives.

use std::{cell::Cell, time::Duration};

use crate::PrefilterMode;

/// Minimum ratio of the total scan time to the total time spent on prefilter self-checks.
const TIME_RATIO: u32 = 100;
/// A self-check may take at most 1/20 of the total scan time so far, going by its estimated duration. Large files are
/// therefore checked only in long runs.
const SINGLE_CHECK_RATIO: u32 = 20;
/// Scan time that must accumulate before regular self-checks start.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
/// One early self-check runs after this many files, even if `INITIAL_DELAY` has not passed yet. It is skipped if it
/// would take longer than [`EARLY_CHECK_TIME`].
const EARLY_CHECK_FILE: u32 = 2048;
const EARLY_CHECK_TIME: Duration = Duration::from_millis(10);
/// Typical time to scan 1 KiB with thousands of rules and no prefilter.
const SCAN_TIME_PER_KIB: Duration = Duration::from_micros(30);

/// The self-check schedule, shared by all scanners of a program.
#[derive(Debug)]
pub(crate) struct SelfCheck {
    mode: PrefilterMode,
    /// Whether the setup is limited like a single check. Otherwise it comes out of the share of all checks.
    pub(crate) is_setup_required: bool,
    files: Cell<u32>,
    /// Time spent on files, excluding self-checks.
    scanning: Cell<Duration>,
    checking: Cell<Duration>,
}

impl SelfCheck {
    pub(crate) fn new(mode: PrefilterMode) -> Self {
        Self {
            mode,
            is_setup_required: false,
            files: Cell::new(0),
            scanning: Cell::default(),
            checking: Cell::default(),
        }
    }

    /// Returns whether this file should get a self-check, which is a second scan without the prefilter. Also increments
    /// the file count.
    ///
    /// `setup` is the one-time cost of preparing for the first self-check.
    pub(crate) fn is_due(&self, setup: Duration, file_size: impl FnOnce() -> u64) -> bool {
        let files = self.files.replace(self.files.get().wrapping_add(1));
        match self.mode {
            PrefilterMode::Paced => {
                let scanning = self.scanning.get();
                let scan_time = || SCAN_TIME_PER_KIB * u32::try_from(file_size() >> 10).unwrap_or(u32::MAX);
                if scanning < INITIAL_DELAY {
                    return files == EARLY_CHECK_FILE && setup + scan_time() <= EARLY_CHECK_TIME;
                }
                let charged = if self.is_setup_required { Duration::ZERO } else { setup };
                (self.checking.get() + charged) * TIME_RATIO <= scanning
                    && setup * SINGLE_CHECK_RATIO <= scanning
                    && scan_time() * SINGLE_CHECK_RATIO <= scanning
            }
            PrefilterMode::On { check_every } => files.checked_rem(check_every) == Some(check_every / 2),
            PrefilterMode::Off | PrefilterMode::Strict => false,
        }
    }

    pub(crate) fn record_scan(&self, time: Duration) {
        self.scanning.set(self.scanning.get() + time);
    }

    pub(crate) fn record_setup(&self, time: Duration) {
        if !self.is_setup_required {
            self.record_check(time);
        }
    }

    pub(crate) fn record_check(&self, time: Duration) {
        self.checking.set(self.checking.get() + time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn checks_take_one_percent_of_the_time() {
        let schedule = SelfCheck::new(PrefilterMode::Paced);
        let mut checks = 0;
        for _ in 0..100_000 {
            if schedule.is_due(Duration::ZERO, || 1 << 20) {
                schedule.record_check(20 * MILLISECOND);
                checks += 1;
            }
            schedule.record_scan(MILLISECOND);
        }
        assert_eq!(checks, 50);
    }

    #[test]
    fn required_setup_waits_like_a_single_check_and_delays_no_later_one() {
        for is_setup_required in [true, false] {
            let schedule = SelfCheck { is_setup_required, ..SelfCheck::new(PrefilterMode::Paced) };
            let setup = 700 * MILLISECOND;
            schedule.record_scan(19 * setup);
            assert!(!schedule.is_due(setup, || 4096));
            schedule.record_scan(setup);
            assert_eq!(schedule.is_due(setup, || 4096), is_setup_required);
            schedule.record_setup(setup);
            assert_eq!(schedule.is_due(Duration::ZERO, || 4096), is_setup_required);
        }
    }

    #[test]
    fn fast_run_gets_one_check_if_it_is_cheap() {
        for (setup, checks) in [(MILLISECOND, 1), (1000 * MILLISECOND, 0)] {
            let schedule = SelfCheck::new(PrefilterMode::Paced);
            assert_eq!((0..10_000).filter(|_| schedule.is_due(setup, || 4096)).count(), checks);
        }
    }

    #[test]
    fn short_run_neither_compiles_nor_checks_a_large_file() {
        let schedule = SelfCheck::new(PrefilterMode::Paced);
        let (compile_time, large) = (1000 * MILLISECOND, 100 << 20);
        schedule.record_scan(1000 * MILLISECOND);
        assert!(schedule.is_due(Duration::ZERO, || 4096));
        assert!(!schedule.is_due(compile_time, || 4096));
        assert!(!schedule.is_due(Duration::ZERO, || large));
        schedule.record_scan(100_000 * MILLISECOND);
        assert!(schedule.is_due(compile_time, || large));
    }
}
