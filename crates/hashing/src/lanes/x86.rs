//! Eight lanes for x86-64.
//!
//! The code is written for AVX2. Compiled for AVX-512VL, it gets rotations, three-input logic and twice as many
//! registers. Vectors of 512 bits would be at most 1/3 faster, need twice as many files, and lower some CPUs' clocks.
#![expect(unsafe_code, reason = "the vector instructions are detected at run time")]
#![expect(clippy::inline_always, reason = "a function that is not inlined lacks the vector instructions")]

use std::{
    arch::x86_64::*,
    array,
    mem::transmute,
    ops::{BitAnd, BitOr, BitXor, Not},
};

use super::{
    CompressAll, LANES,
    rounds::{self, SCHEDULE_WORDS, Schedule, Word},
};
use crate::{BLOCK_BYTES, Block, State};

pub(super) fn avx512() -> Option<CompressAll> {
    #[target_feature(enable = "avx512f,avx512vl")]
    fn enabled(states: &mut [State], blocks: &[&[Block]]) {
        compress(states, blocks);
    }
    if !is_x86_feature_detected!("avx512f") || !is_x86_feature_detected!("avx512vl") {
        return None;
    }
    // SAFETY: the CPU has the features that the function needs.
    Some(|states, blocks| unsafe { enabled(states, blocks) })
}

pub(super) fn avx2() -> Option<CompressAll> {
    #[target_feature(enable = "avx2")]
    fn enabled(states: &mut [State], blocks: &[&[Block]]) {
        compress(states, blocks);
    }
    if !is_x86_feature_detected!("avx2") {
        return None;
    }
    // SAFETY: the CPU has the feature that the function needs.
    Some(|states, blocks| unsafe { enabled(states, blocks) })
}

/// Returns code that computes MD5 and SHA-1 in lanes, and then SHA-256 with the SHA instructions.
///
/// SHA-256 would be most of the lanes' work. The two passes cannot be stitched; see [`crate::x86`].
pub(super) fn avx2_with_sha() -> Option<CompressAll> {
    if !is_x86_feature_detected!("avx2") || !crate::x86::is_supported() {
        return None;
    }
    // SAFETY: the CPU has the features that both functions need.
    Some(|states, blocks| unsafe {
        compress_md5_and_sha1(states, blocks);
        crate::x86::compress_sha256_in_pairs(states, blocks);
    })
}

#[target_feature(enable = "avx2")]
fn compress_md5_and_sha1(states: &mut [State], blocks: &[&[Block]]) {
    let mut vectors = gather(states);
    let lanes: [&[Block]; LANES] = array::from_fn(|lane| blocks[lane % blocks.len()]);
    let mut schedule = [Vector::splat(0); SCHEDULE_WORDS];
    for number in 0..blocks[0].len() {
        load(&mut schedule, &lanes, number);
        rounds::compress_md5_and_sha1(&mut vectors, &mut schedule);
    }
    scatter(vectors, states);
    // The SHA instructions are slow while the upper half of any vector register is in use.
    _mm256_zeroupper();
}

/// Must be inlined into a function that enables AVX2.
///
/// A third of the work is the message schedules, which do not depend on earlier blocks. With 4 messages or fewer, the
/// idle lanes therefore compute those of the following blocks.
#[inline(always)]
fn compress(states: &mut [State], blocks: &[&[Block]]) {
    let mut vectors = gather(states);
    let count = blocks[0].len();
    let blocks_at_once = LANES / blocks.len();
    let lanes: [&[Block]; LANES] =
        array::from_fn(|lane| blocks[lane % blocks.len()].get(lane / blocks.len()..).unwrap_or(&[]));
    // The last vector lets a read start in any lane of the one before it.
    let mut padded = [Vector::splat(0); SCHEDULE_WORDS + 1];
    for first in (0..count).step_by(blocks_at_once) {
        let schedule = padded.first_chunk_mut().expect("it has a spare word");
        load(schedule, &lanes, first);
        rounds::expand(schedule);
        // SAFETY: both types are valid for any bits, and have the same size. A vector has the stricter alignment.
        let words = unsafe { &*(&raw const padded).cast::<[u32; LANES * (SCHEDULE_WORDS + 1)]>() };
        for position in 0..blocks_at_once.min(count - first) {
            let shifted = words[position * blocks.len()..][..LANES * SCHEDULE_WORDS].as_chunks().0;
            rounds::compress(&mut vectors, &|at| Vector::new(shifted[at]));
        }
    }
    scatter(vectors, states);
}

/// Puts each state into a lane.
#[inline(always)]
fn gather(states: &mut [State]) -> State<Vector> {
    let mut columns = State { md5: [[0; LANES]; 4], sha1: [[0; LANES]; 5], sha256: [[0; LANES]; 8] };
    for (lane, state) in states.iter_mut().enumerate() {
        columns.words().zip(state.words()).for_each(|(column, word)| column[lane] = *word);
    }
    columns.map(Vector::new)
}

/// Replaces each state with that of its lane.
#[inline(always)]
fn scatter(vectors: State<Vector>, states: &mut [State]) {
    let mut columns = vectors.map(Vector::lanes);
    for (lane, state) in states.iter_mut().enumerate() {
        columns.words().zip(state.words()).for_each(|(column, word)| *word = column[lane]);
    }
}

/// Stores the words of each lane's block with this `number`, by transposing 8 by 8 words twice.
#[inline(always)]
fn load(schedule: &mut Schedule<Vector>, lanes: &[&[Block]; LANES], number: usize) {
    for half in 0..2 {
        let mut rows = [Vector::splat(0).0; LANES];
        for (row, blocks) in rows.iter_mut().zip(lanes) {
            // The words of a lane without a block are not used.
            let block = blocks.get(number).unwrap_or(&[0; BLOCK_BYTES]);
            // SAFETY: both types are valid for any bits.
            *row = unsafe { transmute::<[u8; 32], __m256i>(block.as_chunks().0[half]) };
        }
        // SAFETY: see `Vector`.
        unsafe {
            let mut quads = rows;
            for at in [0, 4] {
                let [a, b, c, d] = [rows[at], rows[at + 1], rows[at + 2], rows[at + 3]];
                let low = [_mm256_unpacklo_epi32(a, b), _mm256_unpacklo_epi32(c, d)];
                let high = [_mm256_unpackhi_epi32(a, b), _mm256_unpackhi_epi32(c, d)];
                quads[at] = _mm256_unpacklo_epi64(low[0], low[1]);
                quads[at + 1] = _mm256_unpackhi_epi64(low[0], low[1]);
                quads[at + 2] = _mm256_unpacklo_epi64(high[0], high[1]);
                quads[at + 3] = _mm256_unpackhi_epi64(high[0], high[1]);
            }
            for at in 0..4 {
                let low = Vector(_mm256_permute2x128_si256::<0x20>(quads[at], quads[at + 4]));
                let high = Vector(_mm256_permute2x128_si256::<0x31>(quads[at], quads[at + 4]));
                rounds::set_word(schedule, 8 * half + at, low, low.swap_bytes());
                rounds::set_word(schedule, 8 * half + at + 4, high, high.swap_bytes());
            }
        }
    }
}

/// One word of each lane. Its methods are called only from functions that enable AVX2.
#[derive(Clone, Copy)]
struct Vector(__m256i);

impl Vector {
    #[inline(always)]
    fn new(lanes: [u32; LANES]) -> Self {
        // SAFETY: both types are valid for any bits.
        Self(unsafe { transmute::<[u32; LANES], __m256i>(lanes) })
    }

    #[inline(always)]
    fn lanes(self) -> [u32; LANES] {
        // SAFETY: both types are valid for any bits.
        unsafe { transmute(self.0) }
    }

    #[inline(always)]
    fn swap_bytes(self) -> Self {
        let order = [0x00010203, 0x04050607, 0x08090a0b, 0x0c0d0e0f, 0x00010203, 0x04050607, 0x08090a0b, 0x0c0d0e0f];
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_shuffle_epi8(self.0, Self::new(order).0) })
    }
}

impl Word for Vector {
    #[inline(always)]
    fn splat(word: u32) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_set1_epi32(word.cast_signed()) })
    }

    #[inline(always)]
    fn plus(self, other: Self) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_add_epi32(self.0, other.0) })
    }

    #[inline(always)]
    fn shift_right(self, bits: u32) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_srlv_epi32(self.0, Self::splat(bits).0) })
    }

    #[inline(always)]
    fn rotate_left(self, bits: u32) -> Self {
        // SAFETY: see `Vector`.
        Self(unsafe { _mm256_sllv_epi32(self.0, Self::splat(bits).0) }) | self.shift_right(32 - bits)
    }
}

impl Not for Vector {
    type Output = Self;

    #[inline(always)]
    fn not(self) -> Self {
        self ^ Self::splat(u32::MAX)
    }
}

macro_rules! operators {
    ($($name:ident $method:ident $intrinsic:ident),*) => {$(
        impl $name for Vector {
            type Output = Self;

            #[inline(always)]
            fn $method(self, other: Self) -> Self {
                // SAFETY: see `Vector`.
                Self(unsafe { $intrinsic(self.0, other.0) })
            }
        }
    )*};
}
operators!(BitAnd bitand _mm256_and_si256, BitOr bitor _mm256_or_si256, BitXor bitxor _mm256_xor_si256);
