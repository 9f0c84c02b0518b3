//! Chooses short substrings (windows) of a literal, so that the literal can be found without testing every position of
//! a file.
//!
//! For most literals, the search reads an 8-byte window at every 4th position (the stride). The table stores 4
//! overlapping windows of the literal, so one of them lines up wherever the literal starts. This takes
//! `window + stride - 1` consecutive non-wildcard bytes, here 11.

use rules::Literal;

use crate::byte_frequency::{combined_frequency, fold, fold_byte, frequency, frequency_of_four, unknown_bits};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shape {
    pub(crate) window: usize,
    pub(crate) stride: usize,
}

impl Shape {
    /// Returns how many consecutive non-wildcard bytes a literal needs to be found with this window length and stride.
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

/// The baseline search cost of each window shape. False positives cause this cost even if the literal never occurs.
/// Short windows have more false positives, so they cost more.
const BASE_COST: [f64; SHAPES.len()] = [1e-9, 1e-6];
/// The search for a literal's rarest substring stops below this frequency, in occurrences per file position. An even
/// rarer substring would not make scans faster.
const NEGLIGIBLE_FREQUENCY: f64 = 1e-10;
/// Probability that the Bloom filter accepts a position where a 3-byte window matches but the next byte does not.
const FOURTH_BYTE_PASS_RATE: f64 = 0.1;
/// Minimum length of a literal that the filter can search for. With a literal this short, the last search window
/// extends past the literal's end.
const MIN_LITERAL_BYTES: usize = 3;
/// Maximum number of wildcard bits in a search window. Every possible value of these bits needs its own hash table
/// entry.
const MAX_UNKNOWN_BITS: u32 = 8;

/// The part of a literal that the filter searches for, and the cost of that search. The part consists of a few
/// overlapping substrings, called windows.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Anchor {
    pub(crate) shape: usize,
    pub(crate) start: usize,
    /// Expected number of matches per file position, for all of the anchor's windows combined.
    pub(crate) frequency: f64,
    /// Estimated search cost, used to choose among a literal's possible anchors: `frequency` for the real matches, plus
    /// `BASE_COST` for false positives.
    pub(crate) cost: f64,
    /// Number of table entries required.
    pub(crate) entries: usize,
}

/// Returns the part of `literal` that is rarest and therefore cheapest to search for. Returns `None` if the filter
/// cannot search for the literal.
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

/// Returns whether a literal may occur `threshold` times per file position. Stops at the first substring that is rarer.
///
/// Considers 4-byte substrings without wildcards or, failing that, 3-byte ones with at most `MAX_UNKNOWN_BITS` wildcard
/// bits. Returns `None` if there are neither.
pub(crate) fn may_reach_frequency(literal: &Literal, threshold: f64) -> Option<bool> {
    fn all_reach(mut frequencies: impl Iterator<Item = f64>, threshold: f64) -> Option<bool> {
        Some(frequencies.next()? >= threshold && frequencies.all(|it| it >= threshold))
    }
    let unknown = |at: usize| unknown_bits(literal.bytes[at], literal.mask[at]);
    let starts = |length: usize| 0..(literal.len() + 1).saturating_sub(length);
    let fours = starts(4).filter(|start| (*start..start + 4).all(|at| unknown(at) == 0));
    let fours = fours.map(|start| frequency_of_four(std::array::from_fn(|at| fold_byte(literal.bytes[start + at]))));
    let threes = starts(3).filter(|start| (*start..start + 3).map(unknown).sum::<u32>() <= MAX_UNKNOWN_BITS);
    let threes = threes.map(|start| {
        windows_at(literal, SHORT, start).map(|window| frequency(&window.to_le_bytes()[..3])).sum::<f64>()
    });
    all_reach(fours, threshold).or_else(|| all_reach(threes, threshold))
}

/// Returns the part of `literal` that is cheapest to search for with 8-byte windows. Stops early at the first part that
/// is rare enough.
fn cheapest_long(literal: &Literal) -> Option<Anchor> {
    const SHAPE: Shape = SHAPES[LONG];
    // The frequencies of the latest 4-byte sequences and of the latest windows, newest last.
    let (mut fours, mut windows) = ([0.0; SHAPE.window - 3], [0.0; SHAPE.stride]);
    let (mut four, mut known, mut best) = (0_u32, 0, None::<Anchor>);
    for (at, (byte, mask)) in literal.bytes.iter().zip(&literal.mask).enumerate() {
        known = if unknown_bits(*byte, *mask) == 0 { known + 1 } else { 0 };
        four = four >> 8 | u32::from(fold_byte(*byte)) << 24;
        if known >= 4 {
            fours = shifted(fours, frequency_of_four(four.to_le_bytes()));
        }
        if known >= SHAPE.window {
            windows = shifted(windows, combined_frequency(fours.into_iter()));
        }
        let frequency = windows.iter().sum();
        if known >= SHAPE.required_bytes() && best.is_none_or(|best| frequency < best.frequency) {
            let (start, cost) = (at + 1 - SHAPE.required_bytes(), BASE_COST[LONG] + frequency);
            best = Some(Anchor { shape: LONG, start, frequency, cost, entries: SHAPE.stride });
            if frequency < NEGLIGIBLE_FREQUENCY {
                break;
            }
        }
    }
    best
}

/// Drops the first value and appends `last`.
fn shifted<const N: usize>(values: [f64; N], last: f64) -> [f64; N] {
    std::array::from_fn(|at| values.get(at + 1).copied().unwrap_or(last))
}

fn short(literal: &Literal, start: usize, required: usize, max_unknown: u32) -> Option<Anchor> {
    let bytes = literal.bytes.iter().zip(&literal.mask).skip(start).take(required);
    let unknown: u32 = bytes.map(|(byte, mask)| unknown_bits(*byte, *mask)).sum();
    if unknown > max_unknown {
        return None;
    }
    let (mut sum, mut entries) = (0.0, 0);
    for offset in start..start + SHAPES[SHORT].stride {
        let next = literal.bytes.get(offset + 3).zip(literal.mask.get(offset + 3));
        let next = next.filter(|(byte, mask)| unknown_bits(**byte, **mask) == 0).map(|(byte, _)| fold_byte(*byte));
        for window in windows_at(literal, SHORT, offset) {
            let [one, two, three, ..] = window.to_le_bytes();
            let of_three = frequency(&[one, two, three]);
            let of_four = |next| frequency_of_four([one, two, three, next]) + of_three * FOURTH_BYTE_PASS_RATE;
            sum += next.map_or(of_three, of_four).min(of_three);
            entries += 1;
        }
    }
    Some(Anchor { shape: SHORT, start, frequency: sum, cost: BASE_COST[SHORT] + sum, entries })
}

/// Returns the 8 bytes at `offset`, padded with zeros.
#[inline]
pub(crate) fn eight_at(bytes: &[u8], offset: usize) -> u64 {
    let rest = &bytes[offset..];
    match rest.first_chunk() {
        Some(eight) => u64::from_le_bytes(*eight),
        None => rest.iter().rev().fold(0, |eight, byte| eight << 8 | u64::from(*byte)),
    }
}

/// Expands the wildcard bits of the window at `offset` in `literal`. Returns each distinct value that the window can
/// have after case folding.
#[inline]
pub(crate) fn windows_at(literal: &Literal, shape: usize, offset: usize) -> impl Iterator<Item = u64> {
    const FOLDED: u64 = 0x4040_4040_4040_4040;
    let bytes = eight_at(&literal.bytes, offset) & SHAPES[shape].mask();
    // Folding makes the case bit of letters irrelevant.
    let unknown = !eight_at(&literal.mask, offset) & !((bytes & FOLDED) >> 1) & SHAPES[shape].mask();
    let next_subset = move |subset: &u64| Some(subset.wrapping_sub(unknown) & unknown).filter(|next| *next != 0);
    let values = std::iter::successors(Some(0), next_subset).map(move |subset| bytes | subset);
    // Of the values that differ only in case, keep the one that folding leaves unchanged.
    values.filter(move |value| (fold(*value) ^ value) & unknown == 0).map(fold)
}
