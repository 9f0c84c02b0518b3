//! The hot loop of a [`Sampler`](super::sampler::Sampler), which finds the positions in a chunk where a key may start.
//!
//! The loop works on rows of [`BATCH`] vectors of keys. It hashes each row one step before it looks the hashes up, so
//! that the CPU need not wait for them.

use super::{keys::MAX_STRIDE, sampler::Layout};
use crate::{
    find::PREFETCH_BYTES,
    simd::{BATCH, CACHE_LINE_BYTES, Lanes, MAX_VECTOR_BYTES, Portable, SimdTask, TableView},
    window_bitmap::{CHUNK_BYTES, fold_words},
};

/// Number of extra bytes that the tests of a row may read after it.
const OVERREAD_BYTES: usize = 8;
/// Maximum size of the keys or hashes of a row.
const MAX_HASH_BYTES: usize = BATCH * MAX_VECTOR_BYTES;
const MAX_POSITIONS: usize = CHUNK_BYTES / 2;
const MAX_ROWS: usize = MAX_POSITIONS / (BATCH * Portable::BYTES / 4);

/// Buffers for the results of one chunk.
#[derive(Debug)]
#[repr(C, align(64))] // keeps each vector within one cache line
pub(crate) struct Marks {
    /// The hashes of two consecutive rows.
    hashes: [[u8; MAX_HASH_BYTES]; 2],
    rows: [Row; MAX_ROWS],
    positions: [u16; MAX_POSITIONS],
}

impl Marks {
    pub(crate) fn new() -> Self {
        Self { hashes: [[0; MAX_HASH_BYTES]; 2], rows: [Row::default(); MAX_ROWS], positions: [0; MAX_POSITIONS] }
    }
}

/// A row in which some position passed the test.
#[derive(Clone, Copy, Debug, Default)]
struct Row {
    /// Offset in the chunk.
    start: usize,
    /// One bit per key.
    marked: u64,
}

/// Returns the offsets in the first chunk of `rest` that pass the table's test. Some may lie past the end of `rest`.
pub(super) struct Mark<'m> {
    pub(super) layout: Layout,
    pub(super) multiplier: u32,
    pub(super) table: TableView<'m>,
    pub(super) rest: &'m [u8],
    pub(super) marks: &'m mut Marks,
}

impl<'m> SimdTask for Mark<'m> {
    type Output = &'m [u16];

    #[inline(always)]
    fn run<L: Lanes>(self, lanes: L) -> &'m [u16] {
        if self.layout.stride == MAX_STRIDE { self.mark::<MAX_STRIDE, L>(lanes) } else { self.mark::<4, L>(lanes) }
    }
}

impl<'m> Mark<'m> {
    /// `SPACING` is the distance between the keys of a row.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "a chunk is smaller than 64 KiB")]
    fn mark<const SPACING: usize, L: Lanes>(mut self, lanes: L) -> &'m [u16] {
        let row_bytes = row_bytes::<SPACING, L>();
        let length = self.rest.len().min(CHUNK_BYTES);
        let whole = length.min(self.rest.len().saturating_sub(OVERREAD_BYTES)) / row_bytes * row_bytes;
        let mut rows = 0;
        // The file's last bytes are copied, because no load may reach past its end.
        let mut padded;
        let mut bytes = self.rest;
        for part in [0..whole, whole..length] {
            if part.is_empty() {
                continue;
            }
            if part.start == whole {
                padded = [0; 4 * MAX_HASH_BYTES + OVERREAD_BYTES];
                padded[..self.rest.len() - whole].copy_from_slice(&self.rest[whole..]);
                bytes = &padded;
            }
            // A stride of 2 takes two sweeps.
            for shift in (0..SPACING).step_by(self.layout.stride) {
                let count = part.len().div_ceil(row_bytes);
                rows = self.sweep::<SPACING, L>(lanes, &bytes[shift..], part.start + shift, count, rows);
            }
            bytes = self.rest;
        }
        let mut count = 0;
        for &Row { start, mut marked } in &self.marks.rows[..rows] {
            while marked != 0 {
                self.marks.positions[count] =
                    (start + key_offset::<SPACING, L>(marked.trailing_zeros() as usize)) as u16;
                count += 1;
                marked &= marked - 1;
            }
        }
        &self.marks.positions[..count]
    }

    /// Tests `count` rows of `bytes`, which start at `offset` in the chunk. Appends the rows with a marked position to
    /// the first `rows` of the buffer, and returns their new number.
    #[inline(always)]
    fn sweep<const SPACING: usize, L: Lanes>(
        &mut self,
        lanes: L,
        bytes: &[u8],
        offset: usize,
        count: usize,
        mut rows: usize,
    ) -> usize {
        let row_bytes = row_bytes::<SPACING, L>();
        let multiplier = lanes.splat(self.multiplier);
        let mut keys = bytes[..count * row_bytes].chunks_exact(row_bytes);
        let contexts = bytes[self.layout.key_bytes..][..count * row_bytes].chunks_exact(row_bytes);
        let [current, next] = &mut self.marks.hashes;
        let mut buffers = [current, next];
        if let Some(first) = keys.next() {
            hash_row::<SPACING, L>(lanes, first, multiplier, buffers[0]);
        }
        let mut start = offset;
        for row in contexts {
            for line in 0..row_bytes / CACHE_LINE_BYTES {
                lanes.prefetch(row, PREFETCH_BYTES + line * CACHE_LINE_BYTES);
            }
            if let Some(ahead) = keys.next() {
                hash_row::<SPACING, L>(lanes, ahead, multiplier, buffers[1]);
            }
            let mut marked = 0;
            for vector in 0..BATCH {
                let words = lanes.look_up(self.table, &buffers[0][vector * L::BYTES..]);
                let bits = lanes.one_bit_per_byte(load_words::<SPACING, L>(lanes, row, vector));
                marked |= u64::from(lanes.contains_bits(words, bits)) << (vector * L::BYTES / 4);
            }
            // The next row overwrites an unmarked one. A branch would often be mispredicted.
            self.marks.rows[rows % MAX_ROWS] = Row { start, marked };
            rows = rows.wrapping_add(usize::from(marked != 0));
            start = start.wrapping_add(row_bytes);
            buffers.swap(0, 1);
        }
        rows
    }
}

const fn row_bytes<const SPACING: usize, L: Lanes>() -> usize {
    BATCH * L::BYTES / 4 * SPACING
}

#[inline(always)]
fn hash_row<const SPACING: usize, L: Lanes>(
    lanes: L,
    row: &[u8],
    multiplier: L::Words,
    hashes: &mut [u8; MAX_HASH_BYTES],
) {
    for vector in 0..BATCH {
        let keys = fold_words(lanes, load_words::<SPACING, L>(lanes, row, vector));
        lanes.store(lanes.multiply(keys, multiplier), &mut hashes[vector * L::BYTES..]);
    }
}

/// Loads the words at the positions of one of a row's vectors.
#[inline(always)]
fn load_words<const SPACING: usize, L: Lanes>(lanes: L, row: &[u8], vector: usize) -> L::Words {
    if SPACING == MAX_STRIDE {
        lanes.even_words(lanes.load(&row[2 * vector * L::BYTES..]), lanes.load(&row[(2 * vector + 1) * L::BYTES..]))
    } else {
        lanes.load(&row[vector * L::BYTES..])
    }
}

/// Returns the offset in a row from which [`load_words`] takes the key with the given index.
#[inline(always)]
fn key_offset<const SPACING: usize, L: Lanes>(key: usize) -> usize {
    if SPACING != MAX_STRIDE {
        return 4 * key;
    }
    let vector = key / (L::BYTES / 4);
    let word = key % (L::BYTES / 4);
    (2 * vector + word % 2) * L::BYTES + word / 2 * MAX_STRIDE
}
