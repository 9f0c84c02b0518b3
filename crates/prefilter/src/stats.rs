//! Measures how often literals occur in one class of files, so that the next search plan need not rely on the built-in
//! estimates. The statistics affect only speed.
//!
//! The unit of cost is the work of searching 1 byte of input for a single literal.

use crate::bit_set::BitSet;

/// Minimum number of files to observe before the search plan is rebuilt.
const MIN_FILES: u32 = 16;
/// Cost of evaluating a unit's precondition.
const UNIT_COST: u64 = 4 << 10;
/// Cost of starting a single-literal search.
const SEARCH_COST: u64 = 4 << 10;
/// Cost of verifying a filter hit.
const HIT_COST: u64 = 1 << 10;
/// Cost of building a plan, per literal.
const PLAN_COST: u64 = 8 << 10;
/// The assumed frequency of a literal that occurs in every file, in occurrences per byte position.
const UBIQUITOUS_FREQUENCY: f64 = 1e-4;
/// Sampling interval: filter hits are recorded for one in this many chunks.
pub(crate) const SAMPLE_INTERVAL: u32 = 8;

#[derive(Debug)]
pub(crate) struct AdaptiveStats {
    files: u32,
    bytes: u64,
    /// The search cost that a better plan could have avoided. It is reset when the plan is rebuilt.
    wasted: u64,
    /// Value of `wasted` above which replanning pays off.
    replan_threshold: u64,
    /// The statistics of each literal, indexed by literal number.
    counts: Vec<Counts>,
}

#[derive(Clone, Copy, Default, Debug)]
struct Counts {
    /// Number of files that contained the literal.
    found: u32,
    /// Number of sampled filter hits.
    hits: u32,
    /// Total cost of single-literal searches, divided by 1,024.
    single_searches: u32,
}

/// Statistics from prefiltering one file.
pub(crate) struct FileSample<'m> {
    pub(crate) bytes: usize,
    /// Number of units evaluated.
    pub(crate) units: usize,
    /// Literals found by the filter, and by single-literal searches.
    pub(crate) found: [&'m BitSet; 2],
    /// The searches for individual literals. Each entry holds the literal's ID and the number of bytes searched.
    pub(crate) single_searches: &'m [(u32, usize)],
    /// The literal of each sampled filter hit. See [`SAMPLE_INTERVAL`].
    pub(crate) hits: &'m [u32],
}

impl AdaptiveStats {
    pub(crate) fn new(literals: usize) -> Self {
        let counts = vec![Counts::default(); literals];
        Self { files: 0, bytes: 0, wasted: 0, replan_threshold: literals as u64 * PLAN_COST, counts }
    }

    /// Records the statistics of one file. Returns `true` if the search plan should now be rebuilt.
    pub(crate) fn record(&mut self, FileSample { bytes, units, found, single_searches, hits }: FileSample<'_>) -> bool {
        self.files = self.files.saturating_add(1);
        self.bytes = self.bytes.saturating_add(bytes as u64);
        let add = |count: &mut u32, more: u64| *count = count.saturating_add(more.try_into().unwrap_or(u32::MAX));
        for literal in found.into_iter().flat_map(BitSet::members) {
            add(&mut self.counts[*literal as usize].found, 1);
        }
        for literal in hits {
            add(&mut self.counts[*literal as usize].hits, 1);
        }
        let mut wasted = units as u64 * UNIT_COST + hits.len() as u64 * u64::from(SAMPLE_INTERVAL) * HIT_COST;
        for (literal, bytes) in single_searches {
            let cost = SEARCH_COST + *bytes as u64;
            add(&mut self.counts[*literal as usize].single_searches, cost >> 10);
            wasted += cost;
        }
        self.wasted = self.wasted.saturating_add(wasted);
        let should_replan = self.wasted > self.replan_threshold && self.files >= MIN_FILES;
        if should_replan {
            // Back off: if this plan does not reduce the cost, the next is unlikely to.
            (self.wasted, self.replan_threshold) = (0, self.replan_threshold.saturating_mul(4));
        }
        should_replan
    }

    /// Returns whether moving the literal into the multi-literal filter would cost less than searching for it
    /// separately has so far. `frequency` is the expected number of filter hits per input byte.
    pub(crate) fn is_cheaper_in_filter(&self, literal: u32, frequency: f64) -> bool {
        f64::from(self.counts[literal as usize].single_searches) * 1024.0
            > frequency * self.positions() * to_f64(HIT_COST)
    }

    /// Returns the cost of the literal's single-literal searches, as a share of one pass over all input.
    pub(crate) fn searched_share(&self, literal: u32) -> f64 {
        f64::from(self.counts[literal as usize].single_searches) * 1024.0 / self.positions()
    }

    /// Returns the literal's observed filter hits per position.
    pub(crate) fn hit_rate(&self, literal: u32) -> f64 {
        f64::from(self.counts[literal as usize].hits) * f64::from(SAMPLE_INTERVAL) / self.positions()
    }

    /// Estimates the literal's occurrences per input byte, from its filter hit rate and the share of files that contain
    /// it. A frequent literal is a poor trigger, because its units would be evaluated for many files.
    pub(crate) fn frequency(&self, literal: u32) -> f64 {
        let found = f64::from(self.counts[literal as usize].found) / f64::from(self.files.max(1));
        self.hit_rate(literal).max(found * UBIQUITOUS_FREQUENCY)
    }

    fn positions(&self) -> f64 {
        to_f64(self.bytes.max(1))
    }
}

fn to_f64(count: u64) -> f64 {
    count as f64
}
