//! Tracks hot units: those that are candidates for many files, such as rules that check little more than the file kind.
//!
//! Hot units share one program, so each file is scanned once for all of them.

use std::{cell::RefCell, rc::Rc};

/// Number of files after which the hot set is first computed. The set is recomputed whenever the file count has grown
/// by a factor of 8.
const FIRST_UPDATE_FILES: u32 = 32;
/// A unit is hot if it is a candidate for more than 1 in N files, where N is this value.
const HOT_RATIO: u32 = 16;

/// Candidate statistics for one file kind.
#[derive(Debug, Default)]
pub(crate) struct HotUnits(RefCell<CandidateStats>);

#[derive(Debug, Default)]
struct CandidateStats {
    files: u32,
    next_update: u32,
    /// Number of files for which each unit was a candidate.
    counts: Vec<u32>,
    hot: Rc<[usize]>,
}

impl HotUnits {
    /// Records one file's candidates and returns the hot units in ascending order. `units` is the total number of
    /// units.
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
