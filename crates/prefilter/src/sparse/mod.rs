//! Searches a file for the literals of a few rules, at close to the speed of memory.
//!
//! The general filter tests up to 3 positions in every 4 bytes, however few literals it has. Here, the literals that
//! are long enough share a [`Sampler`], which tests as few as 1 in 8. Each of the others gets its own SIMD pass over a
//! block that is already in the CPU cache, so that a few short literals do not force a small stride on all.

mod choose;
mod keys;
mod mark;
mod sampler;
#[cfg(test)]
pub(crate) mod tests;

use std::borrow::Cow;

use rules::Literal;

pub(crate) use choose::{Need, Wanted, cheapest};
pub(crate) use mark::Marks;
use sampler::Sampler;

use crate::{
    bit_set::BitSet,
    filter::Scratch,
    find::{Finder, Probes},
    rarity::{MIN_SAMPLED_BYTES, Rarity},
    window_bitmap::CHUNK_BYTES,
};

/// Distance between the starts of consecutive blocks. A block stays in the L2 cache.
const BLOCK_BYTES: usize = 8 * CHUNK_BYTES;

#[derive(Debug, Default)]
pub(crate) struct SparseSearch {
    sampler: Option<Sampler>,
    /// The literals in the sampler.
    sampled: Vec<u32>,
    separate: Vec<Separate>,
    /// Whether the search is likely to be faster than one for its triggers with Teddy.
    pub(crate) beats_teddy: bool,
}

/// A literal that gets its own pass.
#[derive(Clone, Copy, Debug)]
struct Separate {
    literal: u32,
    probes: Probes,
}

impl Separate {
    /// Chooses the probes for a file with typical byte frequencies.
    fn new(literal: u32, literals: &[Literal]) -> Self {
        Self::with_rarity(literal, literals, &Rarity::TYPICAL)
    }

    fn with_rarity(literal: u32, literals: &[Literal], rarity: &Rarity) -> Self {
        Self { literal, probes: Probes::new(&literals[literal as usize], rarity) }
    }
}

impl SparseSearch {
    /// Returns the literals that the search covers.
    pub(crate) fn literals(&self) -> impl Iterator<Item = u32> {
        self.sampled.iter().copied().chain(self.separate.iter().map(|separate| separate.literal))
    }

    /// Adds the covered literals that occur in the file to `found`. If `finder` runs out of budget, it may add others.
    pub(crate) fn mark_present(
        &self,
        file: &[u8],
        literals: &[Literal],
        finder: &mut Finder,
        scratch: &mut Scratch,
        found: &mut BitSet,
    ) {
        scratch.hits.clear();
        let separate = self.separate_for(file, literals, finder);
        // A single pass gains nothing from blocks.
        let is_single = self.sampler.is_none() && self.separate.len() <= 1;
        let block_bytes = if is_single { file.len().max(1) } else { BLOCK_BYTES };
        for start in (0..file.len()).step_by(block_bytes) {
            let end = file.len().min(start + block_bytes);
            if let Some(sampler) = &self.sampler {
                sampler.search(file, start..end, finder.simd(), scratch, |literal, at| {
                    if !found.contains(literal) && literals[literal as usize].matches_at(file, at) {
                        found.insert(literal);
                    }
                });
            }
            for &Separate { literal: number, probes } in separate.iter() {
                let literal = &literals[number as usize];
                // An occurrence that starts in this block may end in the next.
                let block = &file[start..file.len().min(end + literal.len())];
                if !found.contains(number) && finder.contains_probed(literal, probes, block) {
                    found.insert(number);
                }
            }
        }
    }

    /// Returns the separate literals with the best probes for `file`.
    fn separate_for(&self, file: &[u8], literals: &[Literal], finder: &mut Finder) -> Cow<'_, [Separate]> {
        if file.len() < MIN_SAMPLED_BYTES {
            return Cow::Borrowed(&self.separate);
        }
        self.separate
            .iter()
            .map(|typical| Separate::with_rarity(typical.literal, literals, finder.rarity(file)))
            .collect()
    }
}
