//! Maps grams to the bits of a file's bitmap.
//!
//! A text gram sets two bits in one row, and a binary gram sets one. Binary grams are divided into tiers by their hash.
//! A file with more distinct grams than its bitmap can hold, such as a compressed one, keeps only the lower tiers.

use rules::Literal;

use crate::{
    ROWS,
    grams::{STRIDE, Window},
};

/// The tier of text grams, which every file keeps.
pub(crate) const TEXT_TIER: u8 = 0;
pub(crate) const LAST_TIER: u8 = 7;
/// Maps 5 bits of a binary gram's hash to its tier. The low tiers get few grams, because packed files keep only those
/// tiers.
const TIERS: [u8; 32] =
    [1, 1, 2, 2, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7];
/// The bits of a position that do not select its row.
const COLUMN_MASK: u32 = u32::MAX >> ROWS.ilog2();
/// Maximum number of keys per literal. Each key needs an index row to be read, and more keys rarely exclude more files.
const MAX_KEYS: usize = 32;
/// Number of bytes of a literal from which keys are chosen.
const MAX_LITERAL_BYTES: usize = 512;

/// The bits that a gram sets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Key {
    pub(crate) tier: u8,
    /// Two bit positions in the same row, scaled so that 2^32 is the length of the bitmap. They are equal for a binary
    /// gram.
    pub(crate) positions: [u32; 2],
}

impl Key {
    #[inline(always)]
    pub(crate) fn binary(gram: u32) -> Self {
        let (position, rest) = hash(gram);
        Self { tier: TIERS[(rest >> 27) as usize], positions: [position; 2] }
    }

    #[inline(always)]
    pub(crate) fn text(gram: u32) -> Self {
        let (position, rest) = hash(gram);
        Self { tier: TEXT_TIER, positions: [position, position & !COLUMN_MASK | rest >> ROWS.ilog2()] }
    }

    pub(crate) fn row(self) -> usize {
        scale(self.positions[0], ROWS)
    }
}

/// Returns the bit at `position` in a bitmap with `bits` bits.
#[inline(always)]
pub(crate) fn scale(position: u32, bits: usize) -> usize {
    (u64::from(position).wrapping_mul(bits as u64) >> 32) as usize
}

/// Returns the high and the low half of a gram's Fibonacci hash.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "the cast selects the low half")]
fn hash(gram: u32) -> (u32, u32) {
    let hash = u64::from(gram).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((hash >> 32) as u32, hash as u32)
}

/// Returns keys for the literal's grams, lowest tier first. A file that contains the literal has all of these keys,
/// except for those in tiers that its bitmap omits.
pub(crate) fn of_literal(literal: &Literal) -> Vec<Key> {
    let folded = literal.bytes.iter().zip(&literal.mask).map(|(byte, mask)| fold(*byte, *mask));
    let folded: Vec<_> = folded.take(MAX_LITERAL_BYTES).collect();
    let mut keys = Vec::new();
    for run in folded.split(Option::is_none) {
        let run: Vec<u8> = run.iter().flatten().copied().collect();
        for start in (0..run.len().saturating_sub(3)).step_by(STRIDE) {
            let window = Window::new(&run[start..]);
            window.for_each_text_gram(|gram| keys.push(Key::text(gram)));
            window.for_each_binary_gram(|gram| keys.push(Key::binary(gram)));
        }
    }
    keys.sort_unstable();
    keys.dedup();
    keys.truncate(MAX_KEYS);
    keys
}

/// Returns the lower-case form of a masked byte, or `None` if the mask leaves more than the letter case unknown.
fn fold(byte: u8, mask: u8) -> Option<u8> {
    let is_known = mask == 0xff || (mask == 0xdf && byte.is_ascii_alphabetic());
    is_known.then_some(byte.to_ascii_lowercase())
}
