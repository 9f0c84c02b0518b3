//! Remembers the units that have timed out, so that later files do not pay to identify them again.

use std::{cell::RefCell, collections::BTreeMap};

/// Number of consecutive timeouts after which a unit is expected to time out again.
const REPEATED_TIMEOUTS: u32 = 3;

/// The units of a program that have timed out. Each runs by itself, after all other units.
#[derive(Debug, Default)]
pub(crate) struct SlowUnits(RefCell<BTreeMap<usize, Streak>>);

/// A unit's consecutive timeouts. Finishing a file that is smaller than all those does not end the streak.
#[derive(Clone, Copy, Debug, Default)]
struct Streak {
    timeouts: u32,
    min_file_size: usize,
}

impl SlowUnits {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    pub(crate) fn contains(&self, unit: usize) -> bool {
        self.0.borrow().contains_key(&unit)
    }

    pub(crate) fn add(&self, unit: usize) {
        self.0.borrow_mut().entry(unit).or_default();
    }

    pub(crate) fn record_timeout(&self, unit: usize, file_size: usize) {
        let mut units = self.0.borrow_mut();
        let Streak { timeouts, min_file_size } = units.entry(unit).or_default();
        *min_file_size = if *timeouts == 0 { file_size } else { file_size.min(*min_file_size) };
        *timeouts = timeouts.saturating_add(1);
    }

    pub(crate) fn record_success(&self, unit: usize, file_size: usize) {
        if let Some(streak) = self.0.borrow_mut().get_mut(&unit).filter(|streak| file_size >= streak.min_file_size) {
            *streak = Streak::default();
        }
    }

    /// Returns whether a unit keeps timing out on files of this size.
    pub(crate) fn is_likely_to_time_out(&self, unit: usize, file_size: usize) -> bool {
        let applies = |streak: &Streak| streak.timeouts >= REPEATED_TIMEOUTS && file_size >= streak.min_file_size;
        self.0.borrow().get(&unit).is_some_and(applies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streak_applies_to_large_files_until_one_of_them_is_finished() {
        let units = SlowUnits::default();
        for size in [300, 100, 200] {
            assert!(!units.is_likely_to_time_out(7, 1000));
            units.record_timeout(7, size);
            units.record_success(7, 99);
        }
        assert_eq!([99, 100].map(|size| units.is_likely_to_time_out(7, size)), [false, true]);
        assert!(!units.is_likely_to_time_out(8, 100));
        units.record_success(7, 100);
        assert!(units.contains(7) && !units.is_likely_to_time_out(7, 100));
    }
}
