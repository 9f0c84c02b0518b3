//! Builds bitmaps of 4-grams, and shrinks them.

use crate::{
    ROWS, bits,
    grams::{STRIDE, Window},
    keys::{Key, LAST_TIER, TEXT_TIER, scale},
};

/// Maximum size of a file's bitmap, as a percentage of the file's size.
pub(crate) const MAX_PERCENT: u8 = 8;
/// Maximum number of bits per row. It limits a bitmap to 4 MiB, and the builder's scratch space to 32 MiB.
pub(crate) const MAX_WIDTH: usize = 32 << 10;
/// Maximum percentage of set bits in a file's bitmap. A fuller bitmap would rule out too few literals, so groups of
/// 4-grams (tiers) are omitted to stay within this limit.
const MAX_FILL_PERCENT: usize = 60;
/// Number of bytes between two checks of the deadline, which is about 1 MB.
const CHECK_BYTES: usize = STRIDE << 14;
/// Scratch space beyond this size is released after each file.
const MAX_RETAINED_BYTES: usize = 2 << 20;

/// The set of 4-grams in some content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Bitmap {
    /// The highest tier whose grams are in the bitmap.
    pub(crate) last_tier: u8,
    /// The bits, made up of [`ROWS`] slices of equal width.
    pub(crate) bytes: Vec<u8>,
}

impl Bitmap {
    /// Returns the number of bits per row.
    pub(crate) fn width(&self) -> usize {
        self.bytes.len() * 8 / ROWS
    }

    /// Returns the number of set bits per 1,000 bits.
    pub(crate) fn fill_permille(&self) -> usize {
        self.bytes.iter().map(|byte| byte.count_ones() as usize).sum::<usize>() * 1000 / (self.bytes.len() * 8)
    }

    /// Halves the width, rounding up. The bitmap keeps all its grams, and reports more false positives.
    pub(crate) fn halve(&mut self) {
        let (old, new) = (self.width(), self.width().div_ceil(2));
        let mut bytes = vec![0; byte_len(new)];
        for bit in (0..old * ROWS).filter(|bit| bits::get(&self.bytes, *bit)) {
            // A bit stands for a range of positions. With an odd width, that range may overlap two of the new bits.
            for target in [bit * new / old, ((bit + 1) * new - 1) / old] {
                bytes[target / 8] |= 1 << (target % 8);
            }
        }
        self.bytes = bytes;
    }
}

/// Returns the number of bits per row for `size` bytes of content.
pub(crate) fn width(size: u64, percent: u8) -> usize {
    const DIVISOR: u64 = 100 * ROWS as u64;
    let rounded = size.saturating_mul(8 * u64::from(percent.min(MAX_PERCENT))).saturating_add(DIVISOR / 2) / DIVISOR;
    usize::try_from(rounded).unwrap_or(MAX_WIDTH).clamp(1, MAX_WIDTH)
}

/// Returns the size in bytes of a bitmap with `width` bits per row.
pub(crate) const fn byte_len(width: usize) -> usize {
    width * ROWS / 8
}

/// Builds bitmaps, and reuses its scratch space between them.
#[derive(Debug, Default)]
pub(crate) struct BitmapBuilder {
    /// An expanded bitmap, in which each bit is a byte with one flag per tier (group of 4-grams). Keeping the tiers
    /// apart lets the builder decide afterwards which ones to include, without reading the file again.
    tiers: Vec<u8>,
}

impl BitmapBuilder {
    /// Returns the bitmap of `content` with `width` bits per row, or `None` if the deadline has passed.
    pub(crate) fn build(&mut self, content: &[u8], width: usize, is_expired: &dyn Fn() -> bool) -> Option<Bitmap> {
        self.tiers.clear();
        self.tiers.resize(width * ROWS, 0);
        let bitmap = mark(content, &mut self.tiers, is_expired).then(|| {
            let last_tier = last_tier_that_fits(&self.tiers);
            Bitmap { last_tier, bytes: pack(&self.tiers, last_tier) }
        });
        if self.tiers.capacity() > MAX_RETAINED_BYTES {
            self.tiers = Vec::new();
        }
        bitmap
    }
}

/// Hashes every 4-gram of `content` into `tiers`, which has one byte for each bit of the final bitmap. Bit N of a byte
/// records that a gram of tier N hashed to that position.
///
/// Returns `false` if the deadline expires.
fn mark(content: &[u8], tiers: &mut [u8], is_expired: &dyn Fn() -> bool) -> bool {
    let bits = tiers.len();
    for start in (0..content.len()).step_by(STRIDE) {
        if start.is_multiple_of(CHECK_BYTES) && is_expired() {
            return false;
        }
        if Window::repeats(&content[start..]) {
            continue;
        }
        let window = Window::new(&content[start..]);
        if !window.is_text() {
            // Marking text grams here too is faster than skipping them, and sets no additional bit.
            window.for_each_gram(|gram| {
                let Key { tier, positions: [position, _] } = Key::binary(gram);
                tiers[scale(position, bits)] |= 1_u8.wrapping_shl(tier.into());
            });
        }
        window.for_each_text_gram(|gram| {
            let [first, second] = Key::text(gram).positions;
            tiers[scale(first, bits)] |= 1 << TEXT_TIER;
            tiers[scale(second, bits)] |= 1 << TEXT_TIER;
        });
    }
    true
}

/// Returns the last tier (group of 4-grams) to include in the bitmap. Tiers are included in order, as long as the share
/// of set bits stays within `MAX_FILL_PERCENT`. The text tier is always included.
fn last_tier_that_fits(tiers: &[u8]) -> u8 {
    let set_bits = |last_tier: u8| -> usize {
        let kept = flags_up_to(last_tier);
        let count = |chunk: &[u8; 128]| chunk.iter().fold(0_u8, |sum, it| sum.wrapping_add(u8::from(it & kept != 0)));
        tiers.as_chunks().0.iter().map(|chunk| usize::from(count(chunk))).sum()
    };
    let fits = |last_tier: &u8| set_bits(*last_tier) * 100 <= tiers.len() * MAX_FILL_PERCENT;
    (TEXT_TIER + 1..=LAST_TIER).rev().find(fits).unwrap_or(TEXT_TIER)
}

fn pack(tiers: &[u8], last_tier: u8) -> Vec<u8> {
    let kept = flags_up_to(last_tier);
    let (groups, _) = tiers.as_chunks::<8>();
    groups.iter().map(|group| bits::pack(group.map(|flags| u8::from(flags & kept != 0)))).collect()
}

fn flags_up_to(last_tier: u8) -> u8 {
    u8::MAX >> (LAST_TIER - last_tier)
}
