//! What files of one kind turned out to hold. It makes the next plan better than what is known of files in general, and only decides
//! speed. Costs are counted in bytes that a search for one literal gets through in the same time.

use crate::bits::Bits;

/// A plan says little that is new before so many files.
const MIN_FILES: u32 = 16;
/// What it costs to look at a unit, ...
const UNIT_BYTES: u64 = 4 << 10;
/// ... to begin a search for one literal, ...
const SEARCH_BYTES: u64 = 4 << 10;
/// ... to look up a place that the filter has marked, ...
const STOP_BYTES: u64 = 1 << 10;
/// ... and to make a plan, for each literal that there is.
const PLAN_BYTES: u64 = 24 << 10;
/// What it says of a literal, per place, that each file holds it.
const IN_EACH: f64 = 1e-4;
/// Of so many pieces of files, it is noted for one at which literals the filter stops.
pub(crate) const SAMPLE: u32 = 8;

#[derive(Debug)]
pub(crate) struct Learned {
    files: u32,
    bytes: u64,
    /// What a better plan could have saved since the last one, ...
    wasted: u64,
    /// ... and from when on it would have been worth to make one.
    worth_it: u64,
    /// By literal.
    counts: Vec<Counts>,
}

#[derive(Clone, Copy, Default, Debug)]
struct Counts {
    /// Files in which it was found.
    found: u32,
    /// Places at which the filter stopped for it, as far as they were noted.
    stops: u32,
    /// What searches for it alone cost, in KiB.
    alone: u32,
}

/// What the look at one file met and cost.
pub(crate) struct Met<'m> {
    pub(crate) bytes: usize,
    /// That were looked at.
    pub(crate) units: usize,
    /// By the filter, and by searches for one literal.
    pub(crate) found: [&'m Bits; 2],
    /// Literals that were searched for alone, each with the bytes that the search got through.
    pub(crate) alone: &'m [(u32, usize)],
    /// A literal for each place at which the filter stopped for it; see [`SAMPLE`].
    pub(crate) stops: &'m [u32],
}

impl Learned {
    pub(crate) fn new(literals: usize) -> Self {
        let counts = vec![Counts::default(); literals];
        Self { files: 0, bytes: 0, wasted: 0, worth_it: literals as u64 * PLAN_BYTES, counts }
    }

    /// One more file. True: another plan is worth it.
    pub(crate) fn note(&mut self, Met { bytes, units, found, alone, stops }: Met<'_>) -> bool {
        self.files = self.files.saturating_add(1);
        self.bytes = self.bytes.saturating_add(bytes as u64);
        let add = |count: &mut u32, more: u64| *count = count.saturating_add(more.try_into().unwrap_or(u32::MAX));
        for literal in found.into_iter().flat_map(Bits::list) {
            add(&mut self.counts[*literal as usize].found, 1);
        }
        for literal in stops {
            add(&mut self.counts[*literal as usize].stops, 1);
        }
        let mut wasted = units as u64 * UNIT_BYTES + stops.len() as u64 * u64::from(SAMPLE) * STOP_BYTES;
        for (literal, bytes) in alone {
            let cost = SEARCH_BYTES + *bytes as u64;
            add(&mut self.counts[*literal as usize].alone, cost >> 10);
            wasted += cost;
        }
        self.wasted = self.wasted.saturating_add(wasted);
        let is_worth_it = self.wasted > self.worth_it && self.files >= MIN_FILES;
        if is_worth_it {
            // What it does not save, the next one will hardly save either.
            (self.wasted, self.worth_it) = (0, self.worth_it.saturating_mul(4));
        }
        is_worth_it
    }

    /// Whether searches for the literal alone have cost more than the filter would, which stops for it at this share of the places.
    pub(crate) fn is_dear_alone(&self, literal: u32, share: f64) -> bool {
        f64::from(self.counts[literal as usize].alone) * 1024.0 > share * self.places() * rough(STOP_BYTES)
    }

    /// The share of places at which the filter has stopped for the literal.
    pub(crate) fn stops(&self, literal: u32) -> f64 {
        f64::from(self.counts[literal as usize].stops) * f64::from(SAMPLE) / self.places()
    }

    /// What it costs, per place, that the literal announces a unit.
    pub(crate) fn chance(&self, literal: u32) -> f64 {
        let found = f64::from(self.counts[literal as usize].found) / f64::from(self.files.max(1));
        self.stops(literal).max(found * IN_EACH)
    }

    fn places(&self) -> f64 {
        rough(self.bytes.max(1))
    }
}

fn rough(count: u64) -> f64 {
    count as f64
}
