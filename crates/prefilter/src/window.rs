//! Chooses windows that allow a literal to be found by sampling only some positions of a file.
//!
//! If a literal has `n >= w + s - 1` known bytes, each occurrence contains a window of `w` bytes at a multiple of the
//! stride `s`. The table therefore stores `s` windows per literal, one per alignment, and the search tests one window
//! every `s` bytes. Most literals are long enough for a stride of 4.

use rules::Literal;

use crate::byte_frequency::{combined_frequency, fold, fold_byte, frequency, frequency_of_four, unknown_bits};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shape {
    pub(crate) window: usize,
    pub(crate) stride: usize,
}

impl Shape {
    /// Returns the number of consecutive known bytes that this shape requires.
    const fn required_bytes(self) -> usize {
        self.window + self.stride - 1
    }

    pub(crate) const fn mask(self) -> u64 {
        u64::MAX >> (64 - 8 * self.window)
    }
}

pub(crate) const LONG: usize = 0;
pub(crate) const SHORT: usize = 1;
pub(crate) const SHAPES: [Shape; 2] = [Shape { window: 8, stride: 4 }, Shape { window: 3, stride: 2 }];

/// For each window shape, the cost of searching for a literal that never occurs. The cost comes from false positives,
/// so it is higher for short windows.
const BASE_COST: [f64; SHAPES.len()] = [1e-9, 1e-6];
/// Minimum literal length. If a literal is shorter than its window shape requires, its last window extends past the end
/// of the literal.
const MIN_LITERAL_BYTES: usize = 3;
/// Maximum number of unknown bits in a window. Every combination gets a table entry.
const MAX_UNKNOWN_BITS: u32 = 8;

/// The position of a literal's windows, and the cost of searching for them.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Anchor {
    pub(crate) shape: usize,
    pub(crate) start: usize,
    /// Expected frequency per position of any of the windows.
    pub(crate) frequency: f64,
    /// `frequency` plus the shape's base cost. The anchor with the lowest cost is chosen.
    pub(crate) cost: f64,
    /// Number of table entries required.
    pub(crate) entries: usize,
}

/// Returns the anchor with the rarest windows, or `None` if the filter cannot search for the literal.
pub(crate) fn cheapest(literal: &Literal) -> Option<Anchor> {
    let long = cheapest_long(literal);
    // No shorter window can be cheaper.
    if long.is_some_and(|anchor| anchor.cost <= BASE_COST[SHORT]) {
        return long;
    }
    let required = SHAPES[SHORT].required_bytes();
    let required = if literal.len() < required { MIN_LITERAL_BYTES } else { required };
    let starts = 0..(literal.len() + 1).saturating_sub(required);
    let best = |unknown| {
        let anchors = starts.clone().filter_map(|start| short(literal, start, required, unknown));
        anchors.min_by(|one, other| one.cost.total_cmp(&other.cost))
    };
    // Try unknown bits last: they expand to hundreds of windows, each of which must be scored.
    let short = best(0).or_else(|| best(MAX_UNKNOWN_BITS));
    long.into_iter().chain(short).min_by(|one, other| one.cost.total_cmp(&other.cost))
}

/// Returns an upper bound on a literal's frequency per position.
///
/// The bound is the frequency of the literal's rarest 4 consecutive known bytes. If the literal has no such run, 3
/// bytes are used. Returns `None` if it has no run of 3 known bytes either.
pub(crate) fn max_frequency(literal: &Literal) -> Option<f64> {
    let unknown = |at: usize| unknown_bits(literal.bytes[at], literal.mask[at]);
    let starts = |length: usize| 0..(literal.len() + 1).saturating_sub(length);
    let fours = starts(4).filter(|start| (*start..start + 4).all(|at| unknown(at) == 0));
    let fours = fours.map(|start| frequency_of_four(std::array::from_fn(|at| fold_byte(literal.bytes[start + at]))));
    let threes = starts(3).filter(|start| (*start..start + 3).map(unknown).sum::<u32>() <= MAX_UNKNOWN_BITS);
    let threes = threes.map(|start| {
        let actual = windows(literal, SHORT, start).into_iter().filter(|(_, offset)| *offset as usize == start);
        actual.map(|(window, _)| frequency(&window.to_le_bytes()[..3])).sum::<f64>()
    });
    fours.min_by(f64::total_cmp).or_else(|| threes.min_by(f64::total_cmp))
}

/// Returns the cheapest anchor that uses long windows. Scores each window only once, because most literals have dozens
/// of possible anchors.
fn cheapest_long(literal: &Literal) -> Option<Anchor> {
    let Shape { window, stride } = SHAPES[LONG];
    let is_known = literal.bytes.iter().zip(&literal.mask).map(|(byte, mask)| unknown_bits(*byte, *mask) == 0);
    let is_known: Vec<_> = is_known.collect();
    let folded: Vec<_> = literal.bytes.iter().map(|byte| fold_byte(*byte)).collect();
    let window_frequencies: Vec<_> = folded.array_windows().map(|four| frequency_of_four(*four)).collect();
    let frequencies = window_frequencies.windows(window - 3).zip(is_known.windows(window));
    let frequencies = frequencies.map(|(window_frequencies, known)| {
        known.iter().all(|known| *known).then(|| combined_frequency(window_frequencies.iter().copied()))
    });
    let frequencies: Vec<_> = frequencies.collect();
    let sums = frequencies.windows(stride).enumerate().filter_map(|(start, frequencies)| {
        let frequency = frequencies.iter().copied().sum::<Option<f64>>()?;
        Some(Anchor { shape: LONG, start, frequency, cost: BASE_COST[LONG] + frequency, entries: stride })
    });
    sums.min_by(|one, other| one.cost.total_cmp(&other.cost))
}

fn short(literal: &Literal, start: usize, required: usize, max_unknown: u32) -> Option<Anchor> {
    let bytes = literal.bytes.iter().zip(&literal.mask).skip(start).take(required);
    let unknown: u32 = bytes.map(|(byte, mask)| unknown_bits(*byte, *mask)).sum();
    if unknown > max_unknown {
        return None;
    }
    let windows = windows(literal, SHORT, start);
    let frequencies = windows.iter().map(|(window, _)| frequency(&window.to_le_bytes()[..SHAPES[SHORT].window]));
    let frequency = frequencies.sum::<f64>();
    Some(Anchor { shape: SHORT, start, frequency, cost: BASE_COST[SHORT] + frequency, entries: windows.len() })
}

/// Returns a literal's folded windows, each with its offset in the literal.
pub(crate) fn windows(literal: &Literal, shape: usize, start: usize) -> Vec<(u64, u32)> {
    let Shape { window, stride } = SHAPES[shape];
    let at = |bytes: &[u8], at: usize| {
        let mut eight = [0; 8];
        let actual = &bytes[at..bytes.len().min(at + window)];
        eight[..actual.len()].copy_from_slice(actual);
        u64::from_le_bytes(eight)
    };
    let mut all = Vec::with_capacity(stride);
    for offset in start..start + stride {
        let (bytes, mask) = (at(&literal.bytes, offset), at(&literal.mask, offset));
        // Folding makes the case bit of letters irrelevant.
        let case = (bytes & 0x4040_4040_4040_4040) >> 1 & !mask;
        let offset = u32::try_from(offset).expect("literals are short");
        all.extend(
            expand_unknown_bits(bytes, !mask & !case & SHAPES[shape].mask()).into_iter().map(|window| (window, offset)),
        );
    }
    all
}

/// Returns every folded value that a window with a few unknown bits can take.
fn expand_unknown_bits(bytes: u64, unknown: u64) -> Vec<u64> {
    if unknown == 0 {
        return vec![fold(bytes)];
    }
    let mut all = Vec::new();
    // Every subset of the unknown bits.
    let mut subset = 0_u64;
    loop {
        all.push(fold(bytes | subset));
        subset = subset.wrapping_sub(unknown) & unknown;
        if subset == 0 {
            break;
        }
    }
    all.sort_unstable();
    all.dedup();
    all
}
