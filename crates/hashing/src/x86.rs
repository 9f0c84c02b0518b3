//! The compression functions of MD5 (RFC 1321), SHA-1 and SHA-256 (FIPS 180-4), stitched for x86-64.
//!
//! The SHA instructions have no AVX encoding. Among 256-bit instructions, they can be 100 times slower, so nothing here
//! enables AVX.
#![expect(unsafe_code, reason = "the SHA instructions are detected at run time")]

use std::{
    arch::{asm, x86_64::*},
    array,
};

use crate::{
    Block, State, Stitched,
    constants::{MD5_CONSTANTS, MD5_ROTATIONS, SHA256_CONSTANTS},
};

/// Returns whether the CPU has the features that this module's functions enable.
pub(crate) fn is_supported() -> bool {
    is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1")
}

pub(crate) fn detect() -> Option<Stitched> {
    // SAFETY: the closure is returned only if the CPU has the features that `compress` needs.
    is_supported().then_some(Stitched { compress: |state, md5, sha| unsafe { compress(state, md5, sha) } })
}

#[target_feature(enable = "sha,sse4.1")]
fn compress(state: &mut State, md5_blocks: &[Block], sha_blocks: &[Block]) {
    let mut md5_state = state.md5;
    let [a, b, c, d, e] = state.sha1;
    let mut sha1_state = [vector([d, c, b, a]), vector([0, 0, 0, e])];
    let mut sha256_state = Sha256::pack(state.sha256);
    for (md5_block, sha_block) in md5_blocks.iter().zip(sha_blocks) {
        let mut md5 = Md5 { state: md5_state, block: md5_block };
        let (mut sha1, mut sha256) = (Sha1::new(sha1_state, sha_block), Sha256::new(sha256_state, sha_block));
        // A group has 4 steps. SHA-1 has 20 groups, and the others have 16.
        macro_rules! stitch {
            ($($group:literal: $($sha1_group:literal)+),*) => {$(
                md5.group::<$group>();
                sha256.group::<$group>();
                $(sha1.group::<$sha1_group, { $sha1_group / 5 }>();)+
                barrier(&mut md5.state[1], &mut sha1.abcd, &mut sha256.abef);
            )*};
        }
        stitch!(0: 0, 1: 1, 2: 2, 3: 3 4, 4: 5, 5: 6, 6: 7, 7: 8 9);
        stitch!(8: 10, 9: 11, 10: 12, 11: 13 14, 12: 15, 13: 16, 14: 17, 15: 18 19);
        md5_state = array::from_fn(|at| md5_state[at].wrapping_add(md5.state[at]));
        sha1_state = [_mm_add_epi32(sha1.abcd, sha1_state[0]), _mm_sha1nexte_epu32(sha1.e, sha1_state[1])];
        sha256_state = sha256.added_to(sha256_state);
    }
    state.md5 = md5_state;
    let [[d, c, b, a], [.., e]] = sha1_state.map(lanes);
    state.sha1 = [a, b, c, d, e];
    state.sha256 = Sha256::unpack(sha256_state);
}

/// Adds the same number of blocks to the SHA-256 of each message, and leaves the other hashes unchanged.
///
/// Each round waits for the one before it, so two messages with alternating rounds take about as long as one.
#[target_feature(enable = "sha,sse4.1")]
pub(crate) fn compress_sha256_in_pairs(states: &mut [State], blocks: &[&[Block]]) {
    for (states, blocks) in states.chunks_mut(2).zip(blocks.chunks(2)) {
        // A message without a partner is paired with itself.
        let last = states.len() - 1;
        let mut first_state = Sha256::pack(states[0].sha256);
        let mut second_state = Sha256::pack(states[last].sha256);
        for (first_block, second_block) in blocks[0].iter().zip(blocks[last]) {
            let mut first = Sha256::new(first_state, first_block);
            let mut second = Sha256::new(second_state, second_block);
            macro_rules! alternate {
                ($($group:literal)*) => {$(
                    first.group::<$group>();
                    second.group::<$group>();
                    pair_barrier(&mut first.abef, &mut second.abef);
                )*};
            }
            alternate!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
            first_state = first.added_to(first_state);
            second_state = second.added_to(second_state);
        }
        states[0].sha256 = Sha256::unpack(first_state);
        states[last].sha256 = Sha256::unpack(second_state);
    }
}

struct Md5<'a> {
    state: [u32; 4],
    block: &'a Block,
}

impl Md5<'_> {
    #[inline(always)]
    fn group<const GROUP: usize>(&mut self) {
        for step in 4 * GROUP..4 * GROUP + 4 {
            let [a, b, c, d] = self.state;
            // Only `b` comes from the previous step, so the terms without it are added first.
            let (word, early, late) = match GROUP / 4 {
                0 => (step, 0, d ^ (b & opaque(c ^ d))),
                1 => (5 * step + 1, c & !d, b & d),
                2 => (3 * step + 5, 0, b ^ opaque(c ^ d)),
                _ => (7 * step, 0, c ^ (b | !d)),
            };
            let word = u32::from_le_bytes(self.block.as_chunks().0[word % 16]);
            let sum = opaque(a.wrapping_add(word).wrapping_add(MD5_CONSTANTS[step]).wrapping_add(early));
            let rotated = sum.wrapping_add(late).rotate_left(MD5_ROTATIONS[GROUP / 4][step % 4]);
            self.state = [d, b.wrapping_add(rotated), b, c];
        }
    }
}

struct Sha1 {
    abcd: __m128i,
    /// E before the first group. Later it is the previous `abcd`, from which E is derived.
    e: __m128i,
    /// The next 16 words of the message schedule.
    words: [__m128i; 4],
}

impl Sha1 {
    #[inline]
    #[target_feature(enable = "sha,sse4.1")]
    fn new([abcd, e]: [__m128i; 2], block: &Block) -> Self {
        Self { abcd, e, words: load(block, _mm_setr_epi8(15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0)) }
    }

    #[inline]
    #[target_feature(enable = "sha,sse4.1")]
    fn group<const GROUP: usize, const ROUND: i32>(&mut self) {
        let [w0, w1, w2, w3] = self.words;
        let input = if GROUP == 0 { _mm_add_epi32(self.e, w0) } else { _mm_sha1nexte_epu32(self.e, w0) };
        (self.e, self.abcd) = (self.abcd, _mm_sha1rnds4_epu32::<ROUND>(self.abcd, input));
        self.words = [w1, w2, w3, _mm_sha1msg2_epu32(_mm_xor_si128(_mm_sha1msg1_epu32(w0, w1), w2), w3)];
    }
}

struct Sha256 {
    abef: __m128i,
    cdgh: __m128i,
    /// The next 16 words of the message schedule.
    words: [__m128i; 4],
}

impl Sha256 {
    /// Arranges a chaining value as the instructions expect it.
    fn pack([a, b, c, d, e, f, g, h]: [u32; 8]) -> [__m128i; 2] {
        [vector([f, e, b, a]), vector([h, g, d, c])]
    }

    fn unpack(state: [__m128i; 2]) -> [u32; 8] {
        let [[f, e, b, a], [h, g, d, c]] = state.map(lanes);
        [a, b, c, d, e, f, g, h]
    }

    #[inline]
    #[target_feature(enable = "sha,sse4.1")]
    fn new([abef, cdgh]: [__m128i; 2], block: &Block) -> Self {
        Self { abef, cdgh, words: load(block, _mm_setr_epi8(3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12)) }
    }

    #[inline]
    #[target_feature(enable = "sha,sse4.1")]
    fn group<const GROUP: usize>(&mut self) {
        let [w0, w1, w2, w3] = self.words;
        let input = _mm_add_epi32(w0, vector(SHA256_CONSTANTS.as_chunks().0[GROUP]));
        self.cdgh = _mm_sha256rnds2_epu32(self.cdgh, self.abef, input);
        self.abef = _mm_sha256rnds2_epu32(self.abef, self.cdgh, _mm_unpackhi_epi64(input, input));
        let partial = _mm_add_epi32(_mm_sha256msg1_epu32(w0, w1), _mm_alignr_epi8::<4>(w3, w2));
        self.words = [w1, w2, w3, _mm_sha256msg2_epu32(partial, w3)];
    }

    /// Returns the chaining value after the block, given the one before it.
    #[inline]
    #[target_feature(enable = "sha,sse4.1")]
    fn added_to(self, [abef, cdgh]: [__m128i; 2]) -> [__m128i; 2] {
        [_mm_add_epi32(self.abef, abef), _mm_add_epi32(self.cdgh, cdgh)]
    }
}

/// Loads a block, and puts the bytes of each vector in the given `order`.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn load(block: &Block, order: __m128i) -> [__m128i; 4] {
    // SAFETY: both types are valid for any bits.
    let mut vectors = unsafe { std::mem::transmute::<Block, [__m128i; 4]>(*block) };
    for vector in &mut vectors {
        *vector = _mm_shuffle_epi8(*vector, order);
    }
    vectors
}

fn vector(lanes: [u32; 4]) -> __m128i {
    // SAFETY: both types are valid for any bits.
    unsafe { std::mem::transmute(lanes) }
}

fn lanes(vector: __m128i) -> [u32; 4] {
    // SAFETY: both types are valid for any bits.
    unsafe { std::mem::transmute(vector) }
}

/// Returns `value`, and keeps the compiler from regrouping the expression around it.
#[inline(always)]
fn opaque(mut value: u32) -> u32 {
    // SAFETY: the assembly is empty.
    unsafe { asm!("/* {0:e} */", inout(reg) value, options(pure, nomem, nostack, preserves_flags)) };
    value
}

/// Keeps the compiler from sorting the instructions by hash function.
#[inline(always)]
fn barrier(md5: &mut u32, sha1: &mut __m128i, sha256: &mut __m128i) {
    // SAFETY: the assembly is empty.
    unsafe {
        asm!(
            "/* {0:e} {1} {2} */",
            inout(reg) * md5,
            inout(xmm_reg) * sha1,
            inout(xmm_reg) * sha256,
            options(nostack, preserves_flags),
        );
    }
}

/// Keeps the compiler from sorting the instructions by message.
#[inline(always)]
fn pair_barrier(first: &mut __m128i, second: &mut __m128i) {
    // SAFETY: the assembly is empty.
    unsafe {
        asm!("/* {0} {1} */", inout(xmm_reg) * first, inout(xmm_reg) * second, options(nostack, preserves_flags))
    };
}
