//! A blocked Bloom filter of windows, which are short substrings of literals. It finds the positions in a file where a
//! window may start. This is the prefilter's hot loop.
//!
//! Each window hashes to one word of the bitmap, and sets one bit per byte of that word. Lookups are branchless,
//! because a misprediction would cost more than the lookup itself.

use crate::{
    byte_frequency::fold_byte,
    simd::{Lanes, Portable, Table},
    window::LONG,
};

/// Number of bytes folded and searched at a time. Small enough to stay in the L1 cache.
pub(crate) const CHUNK_BYTES: usize = 8192;
/// Number of extra bytes after a chunk. Windows that start near the end of the chunk extend into these bytes.
pub(crate) const OVERREAD_BYTES: usize = 8;
pub(crate) type Folded = [u8; CHUNK_BYTES + OVERREAD_BYTES];

/// Distance in bytes between positions that are tested together.
pub(crate) const LANE_BYTES: usize = 4;
/// Size in bytes of a row of 64 positions.
pub(crate) const ROW_BYTES: usize = 64 * LANE_BYTES;

/// Bloom filter bits to allocate per window, as `[long, short]`. A larger filter has fewer false positives but more
/// cache misses. The total is rounded up to a power of 2.
const BITS_PER_WINDOW: [usize; 2] = [16, 32];
/// Minimum bitmap size in words. The size is a power of 2.
const MIN_WORDS: usize = 1 << 10;
const MAX_WORDS: usize = 1 << 20;
/// Multipliers that mix a window's bytes into the high bits of its hashes.
const HASH_MULTIPLIER: [u32; 2] = [0x9e37_79b1, 0x85eb_ca77];
/// Multiplier for each 16-bit half of a hash. It makes both bytes of the result depend on the high byte of the input.
const HALF_MULTIPLIER: u16 = 0x9e37;
/// The bits of a bitmap word that encode the byte after a 3-byte window. Setting all of them accepts any byte there.
const FOURTH_BYTE_BITS: u32 = 0xffff_0000;
/// A placeholder for the byte that follows a 3-byte window, used when that byte is unknown. It is an upper-case letter,
/// because those never occur in case-folded input.
pub(crate) const WILDCARD: u8 = b'A';

/// Common padding bytes, which the bitmap should reject. A false positive on such a byte would make the search stop at
/// every position in a run of padding.
const PADDING_BYTES: [u8; 3] = [0, 0xff, b' '];
/// Maximum number of hash seeds to try in search of a bitmap that rejects runs of padding bytes. The limit is needed
/// because no seed works if a stored window itself consists of padding.
const SEEDS: u32 = 3;

/// The results of [`WindowBitmap::hash`] for a row.
#[derive(Debug)]
#[repr(C, align(64))] // keeps each vector within one cache line
pub(crate) struct HashedRow {
    hashes: [u8; ROW_BYTES],
    bits: [u8; ROW_BYTES],
}

impl HashedRow {
    pub(crate) const EMPTY: Self = Self { hashes: [0; ROW_BYTES], bits: [0; ROW_BYTES] };
}

#[derive(Debug)]
pub(crate) struct WindowBitmap {
    table: Table,
    seed: u32,
}

impl WindowBitmap {
    /// Builds the bitmap from `windows`. Each 3-byte window must come with the literal's next byte, which helps to
    /// reject false positives, or with [`WILDCARD`] if that byte is unknown.
    pub(crate) fn new<const SHAPE: usize>(windows: impl ExactSizeIterator<Item = u64> + Clone) -> Self {
        let with = |seed: u32| Self::with_seed::<SHAPE>(windows.clone(), seed.wrapping_mul(HASH_MULTIPLIER[1]));
        let rejects_padding = |bitmap: &Self| {
            PADDING_BYTES
                .iter()
                .all(|padding| bitmap.test_row::<SHAPE, _>(Portable, &[*padding; ROW_BYTES + LANE_BYTES]) == 0)
        };
        (1..SEEDS).map(with).find(rejects_padding).unwrap_or_else(|| with(SEEDS))
    }

    fn with_seed<const SHAPE: usize>(windows: impl ExactSizeIterator<Item = u64>, seed: u32) -> Self {
        let words = (windows.len() * BITS_PER_WINDOW[SHAPE] / 32).next_power_of_two().clamp(MIN_WORDS, MAX_WORDS);
        let mut bitmap = Self { table: Table::new(words.trailing_zeros()), seed };
        for window in windows {
            let [low, high] = halves(window).map(|half| Portable.splat(half));
            let (hash, bits) = bitmap.hash::<SHAPE, _>(Portable, low, high);
            let has_wildcard = SHAPE != LONG && window.to_le_bytes()[3] == WILDCARD;
            *bitmap.table.word(hash[0]) |= bits[0] | if has_wildcard { FOURTH_BYTE_BITS } else { 0 };
        }
        bitmap
    }

    /// Tests a row of 64 positions at the start of `folded`. Returns one bit per position, set if a literal's window
    /// may start there.
    #[inline(always)]
    fn test_row<const SHAPE: usize, L: Lanes>(&self, lanes: L, folded: &[u8]) -> u64 {
        let mut hashed = HashedRow::EMPTY;
        self.hash_row::<SHAPE, L>(lanes, folded, &mut hashed);
        self.test_hashed(lanes, &hashed)
    }

    /// Performs the first half of [`Self::test_row`]. A loop is faster if it hashes each row before it tests the
    /// previous one, because the lookups then need not wait for their hashes.
    #[inline(always)]
    pub(crate) fn hash_row<const SHAPE: usize, L: Lanes>(&self, lanes: L, folded: &[u8], hashed: &mut HashedRow) {
        let row = &folded[..ROW_BYTES + LANE_BYTES];
        for vector in 0..ROW_BYTES / L::BYTES {
            let at = vector * L::BYTES;
            let (hashes, bits) =
                self.hash::<SHAPE, L>(lanes, lanes.load(&row[at..]), lanes.load(&row[at + LANE_BYTES..]));
            lanes.store(hashes, &mut hashed.hashes[at..]);
            lanes.store(bits, &mut hashed.bits[at..]);
        }
    }

    /// Performs the second half of [`Self::test_row`].
    #[inline(always)]
    pub(crate) fn test_hashed<L: Lanes>(&self, lanes: L, hashed: &HashedRow) -> u64 {
        let table = self.table.view();
        let mut marked = 0;
        for vector in 0..ROW_BYTES / L::BYTES {
            let at = vector * L::BYTES;
            let words = lanes.look_up(table, &hashed.hashes[at..]);
            marked |= u64::from(lanes.contains_bits(words, lanes.load(&hashed.bits[at..]))) << (at / LANE_BYTES);
        }
        marked
    }

    /// Hashes a vector of windows. `low` and `high` hold the two 32-bit halves of each window.
    ///
    /// Returns two values per window: a hash that selects a word of the bitmap, and a mask of the bits to test in that
    /// word.
    ///
    /// For 3-byte windows, `high` is ignored, and the fourth byte of `low` affects only the [`FOURTH_BYTE_BITS`].
    #[inline(always)]
    fn hash<const SHAPE: usize, L: Lanes>(&self, lanes: L, low: L::Words, high: L::Words) -> (L::Words, L::Words) {
        let low = lanes.xor(low, lanes.splat(self.seed));
        let mixed = lanes.multiply(low, lanes.splat(HASH_MULTIPLIER[0]));
        let (hashes, mixed) = if SHAPE == LONG {
            let hashes = lanes.xor(mixed, lanes.multiply(high, lanes.splat(HASH_MULTIPLIER[1])));
            (hashes, lanes.multiply(hashes, lanes.splat(HASH_MULTIPLIER[1])))
        } else {
            // The multiplier's 8 trailing zeros shift the fourth byte out.
            (lanes.multiply(low, lanes.splat(HASH_MULTIPLIER[1] << 8)), mixed)
        };
        (hashes, lanes.one_bit_per_byte(lanes.multiply_halves(mixed, HALF_MULTIPLIER)))
    }
}

/// Applies [`fold_byte`] to each byte of a vector.
#[inline(always)]
pub(crate) fn fold_words<L: Lanes>(lanes: L, words: L::Words) -> L::Words {
    lanes.or(words, lanes.halve(lanes.and(words, lanes.splat(0x4040_4040))))
}

/// Writes a case-folded copy of `bytes` to the start of `folded`, and pads the last row with zeros. False matches in
/// the padding are rejected later, when the whole literal is verified.
#[inline(always)]
pub(crate) fn fold_chunk<L: Lanes>(lanes: L, bytes: &[u8], folded: &mut Folded) {
    for (from, to) in bytes.chunks_exact(L::BYTES).zip(folded.chunks_exact_mut(L::BYTES)) {
        lanes.store(fold_words(lanes, lanes.load(from)), to);
    }
    let whole = bytes.len() / L::BYTES * L::BYTES;
    for (from, to) in bytes[whole..].iter().zip(&mut folded[whole..]) {
        *to = fold_byte(*from);
    }
    folded[bytes.len()..bytes.len().next_multiple_of(ROW_BYTES).min(CHUNK_BYTES) + OVERREAD_BYTES].fill(0);
}

/// Returns the 8 bytes at offset `at` of a chunk.
#[inline(always)]
pub(crate) fn load_u64(folded: &Folded, at: usize) -> u64 {
    folded[at..].first_chunk().map_or(0, |eight| u64::from_le_bytes(*eight))
}

#[expect(clippy::cast_possible_truncation, reason = "truncation selects the low half")]
const fn halves(window: u64) -> [u32; 2] {
    [window as u32, (window >> 32) as u32]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        simd::{InstructionSet, SimdTask},
        window::SHORT,
    };

    struct Rows<'r, const SHAPE: usize>(&'r WindowBitmap, &'r Folded);

    impl<const SHAPE: usize> SimdTask for Rows<'_, SHAPE> {
        type Output = Vec<u64>;

        #[inline(always)]
        fn run<L: Lanes>(self, lanes: L) -> Vec<u64> {
            (0..CHUNK_BYTES)
                .step_by(ROW_BYTES)
                .map(|start| self.0.test_row::<SHAPE, L>(lanes, &self.1[start..]))
                .collect()
        }
    }

    #[test]
    fn marks_every_window_with_few_false_positives() {
        fn check<const SHAPE: usize>(folded: &Folded, window: impl Fn(u64) -> u64) {
            let places = (0..CHUNK_BYTES / LANE_BYTES).step_by(7);
            let bitmap =
                WindowBitmap::new::<SHAPE>(places.clone().map(|place| window(load_u64(folded, place * LANE_BYTES))));
            let plain = InstructionSet::Portable.run(Rows::<SHAPE>(&bitmap, folded));
            assert!(places.clone().all(|place| plain[place / 64] >> (place % 64) & 1 == 1));
            assert!(plain.iter().map(|row| row.count_ones() as usize).sum::<usize>() < places.len() + 20);
            for simd in InstructionSet::all() {
                assert_eq!(simd.run(Rows::<SHAPE>(&bitmap, folded)), plain, "{simd:?}");
            }
        }
        let mut random = 1_u64;
        let folded = std::array::from_fn(|_| {
            random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            fold_byte(random.to_le_bytes()[7])
        });
        check::<LONG>(&folded, |eight| eight);
        check::<SHORT>(&folded, |eight| eight & 0xffff_ffff);
        check::<SHORT>(&folded, |eight| eight & 0xff_ffff | u64::from(WILDCARD) << 24);
    }
}
