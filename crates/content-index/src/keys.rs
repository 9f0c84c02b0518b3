//! Maps 4-grams to the bits of a file's bitmap.
//!
//! A text gram (4 printable characters) sets 2 bits in the same row. Any other gram is a binary gram and sets 1 bit.
//! Binary grams are divided by their hash into groups called tiers. Some files, such as compressed files, have too many
//! distinct grams for their bitmap. Their bitmaps include only the lower tiers.

use rules::Literal;

use crate::{
    ROWS,
    grams::{STRIDE, Window},
};

/// The tier of printable 4-grams. Every file's bitmap includes this tier, even if it omits higher tiers to save space.
pub(crate) const TEXT_TIER: u8 = 0;
pub(crate) const LAST_TIER: u8 = 7;
/// Maps 5 bits of a binary gram's hash to its tier.
///
/// Low tiers get a smaller share of the grams, so that they fit in the bitmap even for a packed file, which has very
/// many distinct grams.
const TIERS: [u8; 32] =
    [1, 1, 2, 2, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7];
/// A mask that extracts the column (the offset within a row) from a bitmap position. The remaining bits select the row.
const COLUMN_MASK: u32 = u32::MAX >> ROWS.ilog2();
/// Maximum number of 4-grams to look up per literal. Each lookup reads an index row, and further lookups rarely exclude
/// more files.
const MAX_KEYS: usize = 32;
/// Maximum number of bytes at the start of a literal that are used to choose its keys.
const MAX_LITERAL_BYTES: usize = 512;

/// The bits that one 4-gram sets in a file's bitmap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Key {
    pub(crate) tier: u8,
    /// Two bit positions in the same row of the bitmap. They are scaled so that 2^32 represents the bitmap's length.
    /// For a binary gram, both positions are the same.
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

/// Converts `position`, a fraction of 2^32, to a bit index in a bitmap of `bits` bits.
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

/// Returns the bitmap keys of the literal's 4-grams, lowest tier first.
///
/// If a file contains the literal, each key is set in the file's bitmap, unless the bitmap omits that key's tier.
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

/// Returns a literal's byte in lower case, or `None` if wildcard bits (zeros in `mask`) leave it undetermined. A letter
/// that matches either case still has a definite result.
fn fold(byte: u8, mask: u8) -> Option<u8> {
    let is_known = mask == 0xff || (mask == 0xdf && byte.is_ascii_alphabetic());
    is_known.then_some(byte.to_ascii_lowercase())
}
