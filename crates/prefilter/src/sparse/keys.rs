//! Chooses the substrings (keys) by which a [`Sampler`](super::sampler::Sampler) recognises a literal.
//!
//! A sampler reads a key at every `stride`th position of a file. A literal may start anywhere, so it needs one key for
//! each remainder of its offsets modulo the stride. The keys need not be adjacent, which suits hex patterns with
//! wildcards.

use rules::Literal;

use super::sampler::TABLE_BITS;
use crate::byte_frequency::{fold_byte, frequency, unknown_bits};

/// Number of bytes after a key that the sampler also tests. They may be wildcards, or lie past the literal's end.
pub(super) const CONTEXT_BYTES: usize = 4;
/// The bits of each context byte that are tested. They do not depend on case.
pub(super) const CONTEXT_MASK: u8 = 7;
pub(super) const MAX_STRIDE: usize = 8;

/// Probability that a key of the file hashes to the same word of the table as a given key.
const COLLISION_RATE: f64 = 1.0 / (1 << TABLE_BITS) as f64;
/// Probability that a context byte passes its test after a collision, and after the key itself. Bytes whose tested bits
/// are all zero include zeros and spaces, so they pass more often.
const PASS_RATE_AFTER_COLLISION: f64 = 0.15;
const PASS_RATE: f64 = 0.35;
const PASS_RATE_OF_ZERO: f64 = 0.7;

/// The keys of one length in a literal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keys {
    /// The best key for each remainder modulo [`MAX_STRIDE`].
    best: [Option<Key>; MAX_STRIDE],
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Key {
    /// Offset in the literal.
    pub(super) offset: usize,
    /// Estimated share of the sampled positions that pass the key's test.
    hit_rate: f64,
}

impl Keys {
    /// Scores each run of `key_bytes` bytes without wildcards. `key_bytes` is 3 or 4.
    pub(super) fn new(literal: &Literal, key_bytes: usize) -> Self {
        let mut best = [None::<Key>; MAX_STRIDE];
        let mut known = 0;
        for (at, (byte, mask)) in literal.bytes.iter().zip(&literal.mask).enumerate() {
            known = if unknown_bits(*byte, *mask) == 0 { known + 1 } else { 0 };
            if known < key_bytes {
                continue;
            }
            let offset = at + 1 - key_bytes;
            let hit_rate = hit_rate(literal, offset, key_bytes);
            let slot = &mut best[offset % MAX_STRIDE];
            if slot.is_none_or(|key| hit_rate < key.hit_rate) {
                *slot = Some(Key { offset, hit_rate });
            }
        }
        Self { best }
    }

    /// Returns the best key for each remainder modulo `stride`, or `None` for a remainder that has no key.
    pub(super) fn for_stride(&self, stride: usize) -> impl Iterator<Item = Option<Key>> {
        (0..stride).map(move |remainder| {
            let keys = self.best[remainder..].iter().step_by(stride).flatten();
            keys.min_by(|one, other| one.hit_rate.total_cmp(&other.hit_rate)).copied()
        })
    }

    /// Estimates the hits per byte of a file. Returns `None` if the stride could skip an occurrence.
    pub(super) fn hits_per_byte(&self, stride: usize) -> Option<f64> {
        let sum: Option<f64> = self.for_stride(stride).map(|key| Some(key?.hit_rate)).sum();
        Some(sum? / stride as f64)
    }
}

/// Returns the tested bits of each context byte that starts at `offset`, or `None` where any of them is unknown.
pub(super) fn context(literal: &Literal, offset: usize) -> [Option<u8>; CONTEXT_BYTES] {
    std::array::from_fn(|index| {
        let is_known = literal.mask.get(offset + index)? & CONTEXT_MASK == CONTEXT_MASK;
        is_known.then(|| literal.bytes[offset + index] & CONTEXT_MASK)
    })
}

/// Returns the case-folded key at the start of `bytes`, padded with zeros.
#[inline]
pub(super) fn folded_key(bytes: &[u8], key_bytes: usize) -> [u8; 4] {
    std::array::from_fn(|at| if at < key_bytes { fold_byte(bytes[at]) } else { 0 })
}

fn hit_rate(literal: &Literal, offset: usize, key_bytes: usize) -> f64 {
    let mut matches = frequency(&folded_key(&literal.bytes[offset..], key_bytes)[..key_bytes]);
    let mut collisions = COLLISION_RATE;
    for bits in context(literal, offset + key_bytes).into_iter().flatten() {
        matches *= if bits == 0 { PASS_RATE_OF_ZERO } else { PASS_RATE };
        collisions *= PASS_RATE_AFTER_COLLISION;
    }
    matches + collisions
}
