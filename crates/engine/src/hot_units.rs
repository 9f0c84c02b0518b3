//! Tracks hot units, which are the units that pass the prefilter for many files. An example is a rule that checks
//! little more than the file type.
//!
//! Hot units share one program, so a single scan of a file covers all hot units.

use std::{cell::RefCell, rc::Rc};

/// Number of files to observe before first deciding which units are hot. The decision is repeated whenever the file
/// count has grown by a factor of 8.
const FIRST_UPDATE_FILES: u32 = 32;
/// A unit counts as hot if it passes the prefilter for more than 1 in `HOT_RATIO` files.
const HOT_RATIO: u32 = 16;

/// Tracks how often each unit passes the prefilter for one kind of file.
#[derive(Debug, Default)]
pub(crate) struct HotUnits(RefCell<CandidateStats>);

#[derive(Debug, Default)]
struct CandidateStats {
    files: u32,
    next_update: u32,
    /// For each unit, the number of files for which the unit passed the prefilter.
    counts: Vec<u32>,
    hot: Rc<[usize]>,
}

impl HotUnits {
    /// Records the units that passed the prefilter for one file (`candidates`). Returns the units that pass frequently,
    /// in ascending order. `units` is the total number of units.
    pub(crate) fn record(&self, candidates: &[usize], units: usize) -> Rc<[usize]> {
        let mut stats = self.0.borrow_mut();
        stats.counts.resize(units, 0);
        stats.files = stats.files.saturating_add(1);
        candidates.iter().for_each(|unit| stats.counts[*unit] = stats.counts[*unit].saturating_add(1));
        if stats.files >= stats.next_update.max(FIRST_UPDATE_FILES) {
            stats.next_update = stats.files.saturating_mul(8);
            let threshold = stats.files / HOT_RATIO;
            stats.hot = (0..units).filter(|unit| stats.counts[*unit] > threshold).collect();
        }
        Rc::clone(&stats.hot)
    }
}
