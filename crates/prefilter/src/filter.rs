//! Searches a file for tens of thousands of literals at once, by looking for short substrings of them (see `window`).
//!
//! A Bloom filter rules out most positions. For each remaining position, a hash table lists the literals that may occur
//! there. Both steps ignore case, so those literals are then compared exactly.

use std::ops::Range;

use rules::Literal;

use crate::{
    bit_set::BitSet,
    byte_frequency::fold,
    simd::{CACHE_LINE_BYTES, InstructionSet, Lanes, SimdTask},
    sparse::Marks,
    stats::SAMPLE_INTERVAL,
    window::{self, Anchor, SHAPES},
    window_bitmap::{self, CHUNK_BYTES, Folded, HashedRow, LANE_BYTES, OVERREAD_BYTES, ROW_BYTES, WindowBitmap},
};

/// Scratch buffers, reused between files because zeroing them takes as long as searching a small file.
#[derive(Debug)]
#[repr(C, align(64))] // keeps each vector within one cache line
pub(crate) struct Scratch {
    folded: Folded,
    /// The hashes of two consecutive rows.
    hashed: [HashedRow; 2],
    /// Buffers for the positions at which the Bloom filter reports a possible match. Long and short windows have
    /// separate buffers.
    candidates: [Candidates; SHAPES.len()],
    /// Buffers of the sparse search.
    pub(crate) marks: Marks,
    /// Number of chunks searched, across all files.
    chunks: u32,
    /// Sampled filter hits in the last file. See [`FileSample::hits`](crate::stats::FileSample::hits).
    pub(crate) hits: Vec<u32>,
}

/// Maximum number of filter hits recorded per file.
pub(crate) const MAX_HITS: usize = 1 << 16;

/// A file position whose bytes passed the Bloom filter, so that a literal may occur there.
#[derive(Clone, Copy, Debug, Default)]
struct Candidate {
    /// Offset in the chunk.
    at: u32,
    /// Index into [`Table::heads`].
    head: u32,
}

type Candidates = [Candidate; CHUNK_BYTES / 2];

impl Scratch {
    pub(crate) fn new() -> Box<Self> {
        Box::new(Self {
            folded: [0; CHUNK_BYTES + OVERREAD_BYTES],
            hashed: [HashedRow::EMPTY; 2],
            candidates: [[Candidate::default(); CHUNK_BYTES / 2]; SHAPES.len()],
            marks: Marks::new(),
            chunks: 0,
            hits: Vec::new(),
        })
    }

    /// Counts a chunk, and returns whether its hits should be recorded.
    #[inline]
    pub(crate) fn start_chunk(&mut self) -> bool {
        self.chunks = self.chunks.wrapping_add(1);
        self.chunks.is_multiple_of(SAMPLE_INTERVAL)
    }
}

/// A chunk of a file.
struct Chunk<'p> {
    file: &'p [u8],
    /// Offset in the file.
    start: usize,
    length: usize,
    folded: &'p Folded,
}

/// Multiplier for hashing windows into the table.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    /// A case-folded copy of 8 bytes of the literal, including the window. Comparing these first rejects most false
    /// positives without the cache miss of loading the literal.
    bytes: u64,
    literal: u32,
    /// Offset of the window in the literal.
    offset: u16,
    /// One bit per byte of `bytes`, set if that byte is known.
    known: u8,
    /// Offset of the window in `bytes`. It is 0 unless the window is near the end of the literal.
    lead: u8,
}

/// Expands [`Entry::known`] to a mask that covers the known bytes.
static MASKS: [u64; 256] = {
    let mut masks = [0; 256];
    let mut known = 0;
    while known < 256 {
        let mut byte = 0;
        while byte < 8 {
            if known >> byte & 1 == 1 {
                masks[known] |= 0xff << (8 * byte);
            }
            byte += 1;
        }
        known += 1;
    }
    masks
};

impl Entry {
    fn new(literal: u32, offset: usize, source: &Literal) -> Self {
        const LOW_BITS: u64 = 0x7f7f_7f7f_7f7f_7f7f;
        let start = offset.min(source.len().saturating_sub(8));
        let lead = u8::try_from(offset - start).expect("the window starts within the last 8 bytes");
        let bytes = window::eight_at(&source.bytes, start);
        // Folding removes the case bit. Any other unknown bit excludes the whole byte.
        let unknown = !window::eight_at(&source.mask, start) & !((bytes & 0x4040_4040_4040_4040) >> 1);
        // Sets the high bit of each zero byte, and then collects those bits in the highest byte.
        let zero_bytes = !(((unknown & LOW_BITS) + LOW_BITS) | unknown | LOW_BITS);
        let known = (zero_bytes >> 7).wrapping_mul(0x0102_0408_1020_4080).to_le_bytes()[7];
        let offset = u16::try_from(offset).expect("literals are short");
        Self { bytes: fold(bytes) & MASKS[usize::from(known)], literal, offset, known, lead }
    }

    /// Returns the byte that follows the 3-byte window in the literal. Returns `WILDCARD` if that byte is unknown.
    fn fourth(&self) -> u8 {
        let is_known = self.known >> self.lead >> 3 & 1 == 1;
        if is_known { self.bytes.to_le_bytes()[usize::from(self.lead) + 3] } else { window_bitmap::WILDCARD }
    }

    /// Returns the bits that differ between `self.bytes` and the input chunk. `at` is the offset of the window in the
    /// chunk. Ignores bytes that would lie before the start of the chunk.
    #[inline(always)]
    fn differences(&self, folded: &Folded, at: usize) -> u64 {
        let (lead, known) = (usize::from(self.lead), MASKS[usize::from(self.known)]);
        match at.checked_sub(lead) {
            Some(start) => window_bitmap::load_u64(folded, start) & known ^ self.bytes,
            None => (window_bitmap::load_u64(folded, at) << (8 * lead) ^ self.bytes) & known & u64::MAX << (8 * lead),
        }
    }
}

/// The Bloom filter and hash table for windows of one length (8 bytes or 3 bytes).
#[derive(Debug)]
struct Table {
    bitmap: WindowBitmap,
    /// Index of the first entry for each window hash.
    heads: Vec<u32>,
    entries: Vec<Entry>,
}

impl Table {
    /// Builds a table from pairs of window and entry.
    fn new<const SHAPE: usize>(entries: &[(u64, Entry)]) -> Self {
        let marked = |(window, entry): &(u64, Entry)| {
            if SHAPE == window::LONG { *window } else { window | u64::from(entry.fourth()) << 24 }
        };
        let bitmap = WindowBitmap::new::<SHAPE>(entries.iter().map(marked));
        let heads = vec![0; entries.len().next_power_of_two().max(64) + 1];
        let mut table = Self { bitmap, heads, entries: Vec::new() };
        // Counting sort by bucket.
        for (window, _) in entries {
            let head = table.head(*window);
            table.heads[head] += 1;
        }
        for at in 1..table.heads.len() {
            table.heads[at] += table.heads[at - 1];
        }
        table.entries = vec![Entry::default(); entries.len()];
        for (window, entry) in entries {
            let head = table.head(*window);
            table.heads[head] -= 1;
            table.entries[table.heads[head] as usize] = *entry;
        }
        table
    }

    #[inline(always)]
    fn head(&self, window: u64) -> usize {
        let hash = window.wrapping_mul(HASH_MULTIPLIER) >> 32;
        usize::try_from(hash).unwrap_or_default() & (self.heads.len() - 2)
    }

    #[inline(always)]
    fn bucket(&self, candidate: Candidate) -> Range<usize> {
        self.heads[candidate.head as usize] as usize..self.heads[candidate.head as usize + 1] as usize
    }

    /// Returns the positions in the chunk at which the Bloom filter reports a possible match.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "chunks and tables are far smaller than 4 GiB")]
    fn mark<'p, const SHAPE: usize, L: Lanes>(
        &self,
        lanes: L,
        chunk: &Chunk<'_>,
        hashed: &mut [HashedRow; 2],
        candidates: &'p mut Candidates,
    ) -> &'p mut [Candidate] {
        if self.entries.is_empty() {
            return &mut [];
        }
        let (stride, mask) = (SHAPES[SHAPE].stride, SHAPES[SHAPE].mask());
        // First collect the rows in which any position passes the Bloom filter. Few rows have one.
        let (mut rows, mut marked_rows) = ([(0, 0); CHUNK_BYTES / ROW_BYTES * 2], 0);
        let shifts = LANE_BYTES / stride;
        let start_of = |step: usize| step / shifts * ROW_BYTES + step % shifts * stride;
        let steps = chunk.length.div_ceil(ROW_BYTES) * shifts;
        let [current, next] = hashed;
        let mut buffers = [current, next];
        self.bitmap.hash_row::<SHAPE, L>(lanes, chunk.folded, buffers[0]);
        for step in 0..steps {
            // Prefetch the next chunk during the lookups. Each of the two tables prefetches half of it.
            let share = ROW_BYTES / shifts / SHAPES.len();
            for line in 0..share / CACHE_LINE_BYTES {
                let ahead = CHUNK_BYTES + SHAPE * CHUNK_BYTES / SHAPES.len() + step * share;
                lanes.prefetch(chunk.file, chunk.start.wrapping_add(ahead + line * CACHE_LINE_BYTES));
            }
            if step + 1 < steps {
                self.bitmap.hash_row::<SHAPE, L>(lanes, &chunk.folded[start_of(step + 1)..], buffers[1]);
            }
            let marked = self.bitmap.test_hashed(lanes, buffers[0]);
            rows[marked_rows % rows.len()] = (start_of(step), marked);
            marked_rows += usize::from(marked != 0);
            buffers.swap(0, 1);
        }
        let mut count = 0;
        for &(start, mut left) in &rows[..marked_rows] {
            while left != 0 {
                let at = start + left.trailing_zeros() as usize * LANE_BYTES;
                left &= left - 1;
                let head = self.head(window_bitmap::load_u64(chunk.folded, at) & mask);
                lanes.prefetch(&self.heads, head);
                candidates[count % candidates.len()] = Candidate { at: at as u32, head: head as u32 };
                count += 1;
            }
        }
        &mut candidates[..count]
    }

    /// Returns the candidate positions that have entries in the hash table.
    ///
    /// Most lookups miss the CPU cache. The loop avoids branching on their results so that the CPU can overlap the
    /// misses.
    #[inline(always)]
    fn look_up<'p, L: Lanes>(&self, lanes: L, candidates: &'p mut [Candidate]) -> &'p [Candidate] {
        let mut count = 0;
        for index in 0..candidates.len() {
            let bucket = self.bucket(candidates[index]);
            lanes.prefetch(&self.entries, bucket.start);
            candidates[count] = candidates[index];
            count += usize::from(!bucket.is_empty());
        }
        &candidates[..count]
    }

    /// Compares up to 8 bytes at each candidate position, and passes the literals that remain to `report`.
    ///
    /// To collect statistics, pass a list and the window's byte mask in `hits`. A literal is appended whenever its
    /// window matches, even if the rest of it does not, up to `MAX_HITS` entries. A 3-byte window counts only if the
    /// next byte matches too.
    fn verify(
        &self,
        chunk: &Chunk<'_>,
        candidates: &[Candidate],
        report: &mut impl FnMut(u32, usize),
        mut hits: Option<(&mut Vec<u32>, u64)>,
    ) {
        for candidate in candidates {
            let at = candidate.at as usize;
            for entry in &self.entries[self.bucket(*candidate)] {
                let differs = entry.differences(chunk.folded, at);
                if let Some((hits, window)) = &mut hits
                    && differs >> (8 * entry.lead) & (*window | 0xff << 24) == 0
                    && hits.len() < MAX_HITS
                {
                    hits.push(entry.literal);
                }
                if differs == 0
                    && let Some(start) = (chunk.start + at).checked_sub(usize::from(entry.offset))
                {
                    report(entry.literal, start);
                }
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct Filter {
    /// One table for long windows and one for short windows, in the order of `SHAPES`.
    tables: [Table; SHAPES.len()],
}

impl Filter {
    /// Builds a filter from each literal's number, text and anchor.
    pub(crate) fn new<'l>(literals: impl Iterator<Item = (u32, &'l Literal, Anchor)>) -> Self {
        let mut entries = [const { Vec::new() }; SHAPES.len()];
        for (literal, source, anchor) in literals {
            for offset in anchor.start..anchor.start + SHAPES[anchor.shape].stride {
                let entry = Entry::new(literal, offset, source);
                entries[anchor.shape]
                    .extend(window::windows_at(source, anchor.shape, offset).map(|window| (window, entry)));
            }
        }
        let [long, short] = entries;
        Self { tables: [Table::new::<{ window::LONG }>(&long), Table::new::<{ window::SHORT }>(&short)] }
    }

    /// Adds the literals that occur in the file to `found`.
    pub(crate) fn mark_present(
        &self,
        file: &[u8],
        literals: &[Literal],
        simd: InstructionSet,
        scratch: &mut Scratch,
        found: &mut BitSet,
    ) {
        self.search(file, simd, scratch, |literal, start| {
            if !found.contains(literal) && literals[literal as usize].matches_at(file, start) {
                found.insert(literal);
            }
        });
    }

    /// Calls `report` with a literal's number and offset wherever that literal may occur. The caller must compare it.
    pub(crate) fn search(
        &self,
        file: &[u8],
        simd: InstructionSet,
        scratch: &mut Scratch,
        report: impl FnMut(u32, usize),
    ) {
        simd.run(Search { filter: self, file, scratch, report });
    }
}

struct Search<'s, F> {
    filter: &'s Filter,
    file: &'s [u8],
    scratch: &'s mut Scratch,
    report: F,
}

impl<F: FnMut(u32, usize)> SimdTask for Search<'_, F> {
    type Output = ();

    #[inline(always)]
    fn run<L: Lanes>(self, lanes: L) {
        let Self { filter, file, scratch: Scratch { folded, hashed, candidates, chunks, hits, .. }, mut report } = self;
        let [long, short] = &filter.tables;
        hits.clear();
        for start in (0..file.len()).step_by(CHUNK_BYTES) {
            let rest = &file[start..file.len().min(start + CHUNK_BYTES + OVERREAD_BYTES)];
            window_bitmap::fold_chunk(lanes, rest, folded);
            let chunk = Chunk { file, start, length: rest.len().min(CHUNK_BYTES), folded };
            *chunks = chunks.wrapping_add(1);
            let is_sampled = *chunks % SAMPLE_INTERVAL == 0;
            // Interleave the work on the two tables. Each step prefetches data for its table's next step, and
            // interleaving gives that data time to arrive.
            let [for_long, for_short] = candidates;
            let for_long = long.mark::<{ window::LONG }, L>(lanes, &chunk, hashed, for_long);
            let for_short = short.mark::<{ window::SHORT }, L>(lanes, &chunk, hashed, for_short);
            let (for_long, for_short) = (long.look_up(lanes, for_long), short.look_up(lanes, for_short));
            long.verify(&chunk, for_long, &mut report, is_sampled.then_some((hits, SHAPES[window::LONG].mask())));
            short.verify(&chunk, for_short, &mut report, is_sampled.then_some((hits, SHAPES[window::SHORT].mask())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_literals_at_every_offset_without_false_matches() {
        let known = |bytes: &[u8]| Literal { bytes: bytes.to_vec(), mask: vec![0xff; bytes.len()] };
        let any_case = Literal {
            bytes: b"ANY CASE".to_vec(),
            mask: b"ANY CASE".map(|byte| if byte == b' ' { 0xff } else { 0xdf }).to_vec(),
        };
        let mut half_known = known(b"half of this\x10is known");
        half_known.mask[12] = 0xf0;
        let texts: [&[u8]; 6] =
            [b"abc", b"four", b"seven b", b"ten bytes.", b"eleven here", b"rather long, as most of them are"];
        let literals: Vec<_> = texts.into_iter().map(known).chain([any_case, half_known]).collect();
        let anchors =
            literals.iter().zip(0..).map(|(literal, number)| (number, literal, window::cheapest(literal).unwrap()));
        let filter = Filter::new(anchors);
        let (mut scratch, mut found) = (Scratch::new(), BitSet::new(literals.len()));
        let mut find = |file: &[u8]| {
            let mut with = |simd| {
                found.clear();
                filter.mark_present(file, &literals, simd, &mut scratch, &mut found);
                found.members().to_vec()
            };
            let widest = with(InstructionSet::widest());
            InstructionSet::all().for_each(|simd| assert_eq!(with(simd), widest, "{simd:?}"));
            widest
        };
        for (literal, number) in literals.iter().zip(0..) {
            let mut text = literal.bytes.clone();
            let actual =
                |text: &[u8], start: usize, behind: usize| [&vec![b'-'; start][..], text, &vec![b'-'; behind]].concat();
            for start in (0..20).chain(CHUNK_BYTES - 40..CHUNK_BYTES + 10).chain([2 * CHUNK_BYTES - 1]) {
                for behind in [0, 1, 9, CHUNK_BYTES] {
                    assert_eq!(
                        find(&actual(&text, start, behind)),
                        [number],
                        "{text:?} at {start}, {behind} bytes after it"
                    );
                }
            }
            *text.last_mut().unwrap() ^= 0x81;
            assert!(find(&actual(&text, 5, 5)).is_empty());
        }
    }
}
