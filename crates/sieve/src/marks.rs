//! Which places of a piece of a file may be windows of literals. Nearly all that the sieve does with most files is done here.
//!
//! A window is known by a few bits of one word of a bitmap. Whatever is found at a place, the same is done: a wrong guess of the processor
//! would cost more than all the rest.

use crate::{
    vector::{Lanes, Plain, Table},
    window::LONG,
};

/// So much of a file at a time, folded: it stays in the nearest cache, whatever is asked of it.
pub(crate) const PIECE: usize = 4096;
/// What is read behind a piece of windows that begin in it.
pub(crate) const BEYOND: usize = 8;
pub(crate) type Folded = [u8; PIECE + BEYOND];

/// Places that are looked at together are so many bytes apart, ...
pub(crate) const APART: usize = 4;
/// ... and a row has 64 of them.
pub(crate) const ROW: usize = 64 * APART;

/// By shape: of the bitmap for each window, and up to twice as many. More would push the bitmap out of the caches, fewer let more places pass.
const BITS_PER_WINDOW: [usize; 2] = [16, 24];
/// Of a bitmap, which has a power of two of them.
const MIN_WORDS: usize = 1 << 10;
const MAX_WORDS: usize = 1 << 20;
/// Spread the bytes of a window over the first bits of its hashes.
const SPREAD: [u32; 2] = [0x9e37_79b1, 0x85eb_ca77];
/// A window has two of these pairs of bits, each turned as a hash says: half the work of four single bits, and nearly as rare.
const PAIRS: [u32; 3] = [1 | 1 << 5, 1 | 1 << 11, 1 | 1 << 14];
const THREE_BYTES: u32 = 0x00ff_ffff;
/// In place of a byte behind a short window that may be anything: no folded byte is like it.
pub(crate) const ANY: u8 = b'A';

/// Files are filled with these, so that a run of one which is marked by chance would stop the search at place after place.
const FILLERS: [u8; 3] = [0, 0xff, b' '];
/// So many seeds are tried for one with which no run is marked. A literal may really have such a window.
const SEEDS: u32 = 3;

#[derive(Debug)]
pub(crate) struct Marks {
    table: Table,
    seed: u32,
}

impl Marks {
    /// Of a short window the byte behind it counts too, unless that is [`ANY`].
    pub(crate) fn new<const SHAPE: usize>(windows: impl ExactSizeIterator<Item = u64> + Clone) -> Self {
        let with = |seed: u32| Self::with_seed::<SHAPE>(windows.clone(), seed.wrapping_mul(SPREAD[1]));
        let passes_fillers =
            |marks: &Self| FILLERS.iter().all(|filler| marks.of_row::<SHAPE, _>(Plain, &[*filler; ROW + APART]) == 0);
        (1..SEEDS).map(with).find(passes_fillers).unwrap_or_else(|| with(SEEDS))
    }

    fn with_seed<const SHAPE: usize>(windows: impl ExactSizeIterator<Item = u64>, seed: u32) -> Self {
        let words = (windows.len() * BITS_PER_WINDOW[SHAPE] / 32).next_power_of_two().clamp(MIN_WORDS, MAX_WORDS);
        let mut marks = Self { table: Table::new(words.trailing_zeros()), seed };
        for window in windows {
            let [low, high] = halves(window).map(|half| Plain.all(half));
            let (hash, bits) = if SHAPE == LONG {
                marks.long(Plain, low, high)
            } else {
                let (hash, of_three, of_four) = marks.short(Plain, low);
                (hash, if window.to_le_bytes()[3] == ANY { of_three } else { of_four })
            };
            *marks.table.word(hash[0]) |= bits[0];
        }
        marks
    }

    /// A bit for each place of the row that these bytes begin with: whether a window may stand in it.
    #[inline(always)]
    pub(crate) fn of_row<const SHAPE: usize, L: Lanes>(&self, lanes: L, folded: &[u8]) -> u64 {
        let row = &folded[..ROW + APART];
        let mut marked = 0;
        for vector in 0..ROW / L::BYTES {
            let at = vector * L::BYTES;
            let low = lanes.load(&row[at..]);
            let have = if SHAPE == LONG {
                let (hashes, bits) = self.long(lanes, low, lanes.load(&row[at + APART..]));
                lanes.have(lanes.look_up(&self.table, hashes), bits)
            } else {
                let (hashes, of_three, of_four) = self.short(lanes, low);
                let words = lanes.look_up(&self.table, hashes);
                lanes.have(words, of_three) | lanes.have(words, of_four)
            };
            marked |= u64::from(have) << (at / APART);
        }
        marked
    }

    /// Of long windows by their halves: hashes that say their words, and their bits.
    #[inline(always)]
    fn long<L: Lanes>(&self, lanes: L, low: L::Words, high: L::Words) -> (L::Words, L::Words) {
        let low = lanes.multiply(lanes.xor(low, lanes.all(self.seed)), lanes.all(SPREAD[0]));
        let high = lanes.multiply(high, lanes.all(SPREAD[1]));
        let hashes = lanes.xor(low, high);
        (
            hashes,
            lanes.or(
                lanes.turned(PAIRS[0], lanes.shift_right(low, 27)),
                lanes.turned(PAIRS[1], lanes.shift_right(hashes, 7)),
            ),
        )
    }

    /// The same of short ones. Their words go by three bytes; their bits by the same, and by all four.
    #[inline(always)]
    fn short<L: Lanes>(&self, lanes: L, fours: L::Words) -> (L::Words, L::Words, L::Words) {
        let fours = lanes.xor(fours, lanes.all(self.seed));
        let hashes = lanes.multiply(lanes.and(fours, lanes.all(THREE_BYTES)), lanes.all(SPREAD[0]));
        let of_four = lanes.shift_right(lanes.multiply(fours, lanes.all(SPREAD[1])), 27);
        let shared = lanes.turned(PAIRS[0], lanes.shift_right(hashes, 12));
        let of_three = lanes.turned(PAIRS[1], lanes.shift_right(hashes, 7));
        (hashes, lanes.or(shared, of_three), lanes.or(shared, lanes.turned(PAIRS[2], of_four)))
    }
}

/// The bytes at a place of a piece.
#[inline(always)]
pub(crate) fn eight(folded: &Folded, at: usize) -> u64 {
    folded[at..].first_chunk().map_or(0, |eight| u64::from_le_bytes(*eight))
}

#[expect(clippy::cast_possible_truncation, reason = "half of it")]
const fn halves(window: u64) -> [u32; 2] {
    [window as u32, (window >> 32) as u32]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        common::fold_byte,
        vector::{Vectors, Work},
        window::SHORT,
    };

    struct Rows<'r, const SHAPE: usize>(&'r Marks, &'r Folded);

    impl<const SHAPE: usize> Work for Rows<'_, SHAPE> {
        type Output = Vec<u64>;

        #[inline(always)]
        fn run<L: Lanes>(self, lanes: L) -> Vec<u64> {
            (0..PIECE).step_by(ROW).map(|start| self.0.of_row::<SHAPE, L>(lanes, &self.1[start..])).collect()
        }
    }

    #[test]
    fn vectors_of_any_width_mark_each_window_and_hardly_any_other_place() {
        fn check<const SHAPE: usize>(folded: &Folded, window: impl Fn(u64) -> u64) {
            let places = (0..PIECE / APART).step_by(7);
            let marks = Marks::new::<SHAPE>(places.clone().map(|place| window(eight(folded, place * APART))));
            let plain = Vectors::Plain.run(Rows::<SHAPE>(&marks, folded));
            assert!(places.clone().all(|place| plain[place / 64] >> (place % 64) & 1 == 1));
            assert!(plain.iter().map(|row| row.count_ones() as usize).sum::<usize>() < places.len() + 10);
            for vectors in Vectors::all() {
                assert_eq!(vectors.run(Rows::<SHAPE>(&marks, folded)), plain, "{vectors:?}");
            }
        }
        let mut random = 1_u64;
        let folded = std::array::from_fn(|_| {
            random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            fold_byte(random.to_le_bytes()[7])
        });
        check::<LONG>(&folded, |eight| eight);
        check::<SHORT>(&folded, |eight| eight & 0xffff_ffff);
        check::<SHORT>(&folded, |eight| eight & 0xff_ffff | u64::from(ANY) << 24);
    }
}
