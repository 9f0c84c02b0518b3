//! The compression functions of MD5 (RFC 1321), SHA-1 and SHA-256 (FIPS 180-4), stitched for x86-64.
#![expect(unsafe_code, reason = "the SHA instructions are detected at run time")]

use std::{
    arch::{asm, x86_64::*},
    array,
};

use crate::{Block, State, Stitched};

const MD5_CONSTANTS: [u32; 64] = [
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501, 0x698098d8,
    0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821, 0xf61e2562, 0xc040b340,
    0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8, 0x21e1cde6, 0xc33707d6, 0xf4d50d87,
    0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a, 0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c,
    0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70, 0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039,
    0xe6db99e5, 0x1fa27cf8, 0xc4ac5665, 0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92,
    0xffeff47d, 0x85845dd1, 0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb,
    0xeb86d391,
];
const MD5_ROTATIONS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];
const SHA256_CONSTANTS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5, 0xd807aa98,
    0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786,
    0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8,
    0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13,
    0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819,
    0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a,
    0x5b9cca4f, 0x682e6ff3, 0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7,
    0xc67178f2,
];

pub(crate) fn detect() -> Option<Stitched> {
    let is_supported = is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1");
    // SAFETY: the closure is returned only if the CPU has the features that `compress` needs.
    is_supported.then_some(Stitched { compress: |state, md5, sha| unsafe { compress(state, md5, sha) } })
}

#[target_feature(enable = "sha,sse4.1")]
fn compress(state: &mut State, md5_blocks: &[Block], sha_blocks: &[Block]) {
    let mut md5_state = state.md5;
    let [a, b, c, d, e] = state.sha1;
    let mut sha1_state = [vector([d, c, b, a]), vector([0, 0, 0, e])];
    let [a, b, c, d, e, f, g, h] = state.sha256;
    let mut sha256_state = [vector([f, e, b, a]), vector([h, g, d, c])];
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
        sha256_state = [_mm_add_epi32(sha256.abef, sha256_state[0]), _mm_add_epi32(sha256.cdgh, sha256_state[1])];
    }
    state.md5 = md5_state;
    let [[d, c, b, a], [.., e]] = sha1_state.map(lanes);
    state.sha1 = [a, b, c, d, e];
    let [[f, e, b, a], [h, g, d, c]] = sha256_state.map(lanes);
    state.sha256 = [a, b, c, d, e, f, g, h];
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
