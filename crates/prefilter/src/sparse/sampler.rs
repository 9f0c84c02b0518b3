//! Searches for up to a few hundred literals by testing every 2nd, 4th or 8th position of a file.
//!
//! The key at a position hashes to one word of a table that stays in the L1 cache. Each of the 4 bytes after the key
//! selects one bit of that word. If all 4 bits are set, the literals with that key are compared.

use std::ops::Range;

use rules::Literal;

use super::{
    keys::{self, CONTEXT_BYTES},
    mark::Mark,
};
use crate::{
    byte_frequency::fold,
    filter::{MAX_HITS, Scratch},
    simd::{InstructionSet, Table},
    window::eight_at,
    window_bitmap::CHUNK_BYTES,
};

/// Base-2 logarithm of the number of words in the table, which takes 16 KiB.
pub(super) const TABLE_BITS: u32 = 12;
/// Base-2 logarithm of the number of buckets of entries.
const BUCKET_BITS: u32 = 10;

/// Hash multipliers. A table uses the first with which it rejects runs of [`PADDING_BYTES`].
const MULTIPLIERS: [u32; 4] = [0x9e37_79b1, 0x85eb_ca77, 0xc2b2_ae3d, 0x27d4_eb2f];
const PADDING_BYTES: [u8; 5] = [0, 0xff, b' ', 0x90, 0xcc];

/// The positions that a sampler tests, and the length of its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Layout {
    /// 2, 4 or 8.
    pub(super) stride: usize,
    /// 3 or 4.
    pub(super) key_bytes: usize,
}

/// One key of a literal.
#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: u32,
    literal: u32,
    /// Offset of the key in the literal.
    offset: usize,
}

#[derive(Debug)]
pub(super) struct Sampler {
    pub(super) layout: Layout,
    /// For 3-byte keys, its 8 trailing zeros shift the fourth byte out. Different keys have different hashes.
    multiplier: u32,
    table: Table,
    /// Index of the first entry of each bucket.
    heads: Vec<u32>,
    /// Sorted by hash.
    entries: Vec<Entry>,
}

impl Sampler {
    /// Builds a sampler from pairs of a literal's number and the offset of one of its keys.
    pub(super) fn new(layout: Layout, keys: &[(u32, usize)], literals: &[Literal]) -> Self {
        let with = |multiplier| Self::with_multiplier(layout, keys, literals, multiplier);
        let rejects_padding = |sampler: &Self| !PADDING_BYTES.iter().any(|byte| sampler.accepts_run_of(*byte));
        MULTIPLIERS.into_iter().map(with).find(rejects_padding).unwrap_or_else(|| with(MULTIPLIERS[0]))
    }

    fn with_multiplier(layout: Layout, keys: &[(u32, usize)], literals: &[Literal], multiplier: u32) -> Self {
        let multiplier = multiplier << (8 * (4 - layout.key_bytes));
        let mut table = Table::new(TABLE_BITS);
        let mut heads = vec![0; (1 << BUCKET_BITS) + 1];
        let mut entries = Vec::with_capacity(keys.len());
        for &(literal, offset) in keys {
            let source = &literals[literal as usize];
            let hash = hash_at(&source.bytes, offset, multiplier);
            let context = keys::context(source, offset + layout.key_bytes);
            *table.word(hash) |= u32::from_le_bytes(context.map(|bits| bits.map_or(0xff, |bits| 1 << bits)));
            heads[bucket(hash) + 1] += 1;
            entries.push(Entry { hash, literal, offset });
        }
        entries.sort_unstable_by_key(|entry| entry.hash);
        for at in 1..heads.len() {
            heads[at] += heads[at - 1];
        }
        Self { layout, multiplier, table, heads, entries }
    }

    fn accepts_run_of(&self, byte: u8) -> bool {
        let bits = u32::from_le_bytes([1 << (byte & keys::CONTEXT_MASK); CONTEXT_BYTES]);
        self.table.view().word(hash_at(&[byte; 4], 0, self.multiplier)) & bits == bits
    }

    /// Calls `report` with a literal's number and offset wherever one of its keys starts in `range` of the file. The
    /// caller must compare the literal. `range` must start at a multiple of [`CHUNK_BYTES`].
    pub(super) fn search(
        &self,
        file: &[u8],
        range: Range<usize>,
        simd: InstructionSet,
        scratch: &mut Scratch,
        mut report: impl FnMut(u32, usize),
    ) {
        let Self { layout, multiplier, .. } = *self;
        let table = self.table.view();
        for start in range.step_by(CHUNK_BYTES) {
            let is_sampled = scratch.start_chunk();
            let Scratch { marks, hits, .. } = scratch;
            let positions = simd.run(Mark { layout, multiplier, table, rest: &file[start..], marks });
            for at in positions.iter().map(|at| start + usize::from(*at)) {
                for entry in self.entries_at(file, at) {
                    if is_sampled && hits.len() < MAX_HITS {
                        hits.push(entry.literal);
                    }
                    if let Some(literal_start) = at.checked_sub(entry.offset) {
                        report(entry.literal, literal_start);
                    }
                }
            }
        }
    }

    /// Returns the entries whose key is at offset `at`, which may lie in the padding after the file.
    #[inline(always)]
    fn entries_at(&self, file: &[u8], at: usize) -> impl Iterator<Item = &Entry> {
        let hash = hash_at(file, at.min(file.len()), self.multiplier);
        let range = self.heads[bucket(hash)] as usize..self.heads[bucket(hash) + 1] as usize;
        self.entries[range].iter().filter(move |entry| entry.hash == hash)
    }
}

#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "truncation selects the first 4 bytes")]
fn hash_at(bytes: &[u8], at: usize, multiplier: u32) -> u32 {
    (fold(eight_at(bytes, at)) as u32).wrapping_mul(multiplier)
}

#[inline(always)]
fn bucket(hash: u32) -> usize {
    (hash >> (32 - BUCKET_BITS)) as usize
}
