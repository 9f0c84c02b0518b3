//! The compression functions of MD5 (RFC 1321), SHA-1 and SHA-256 (FIPS 180-4), for any number of lanes.
//!
//! Everything here is inlined into a function that enables the CPU features, so that it is compiled for them.
#![expect(clippy::inline_always, reason = "a function that is not inlined lacks the vector instructions")]

use std::ops::{BitAnd, BitOr, BitXor, Not};

use crate::{
    Block, State,
    constants::{MD5_CONSTANTS, MD5_ROTATIONS, MD5_WORDS, SHA1_CONSTANTS, SHA256_CONSTANTS},
};

const SHA1_START: usize = 16;
const SHA256_START: usize = SHA1_START + 80;
pub(super) const SCHEDULE_WORDS: usize = SHA256_START + 64;

/// One 32-bit word of each lane.
pub(super) trait Word:
    Copy + BitAnd<Output = Self> + BitOr<Output = Self> + BitXor<Output = Self> + Not<Output = Self>
{
    fn splat(word: u32) -> Self;
    /// Returns the sum modulo 2^32.
    fn plus(self, other: Self) -> Self;
    fn shift_right(self, bits: u32) -> Self;
    fn rotate_left(self, bits: u32) -> Self;

    #[inline(always)]
    fn rotate_right(self, bits: u32) -> Self {
        self.rotate_left(32 - bits)
    }

    /// Takes each bit from `ones` where it is set in `self`, and from `zeros` elsewhere.
    #[inline(always)]
    fn select(self, ones: Self, zeros: Self) -> Self {
        zeros ^ (self & (ones ^ zeros))
    }

    #[inline(always)]
    fn majority(self, second: Self, third: Self) -> Self {
        (self ^ second).select(third, second)
    }
}

impl Word for u32 {
    #[inline(always)]
    fn splat(word: u32) -> Self {
        word
    }

    #[inline(always)]
    fn plus(self, other: Self) -> Self {
        self.wrapping_add(other)
    }

    #[inline(always)]
    fn shift_right(self, bits: u32) -> Self {
        self >> bits
    }

    #[inline(always)]
    fn rotate_left(self, bits: u32) -> Self {
        Self::rotate_left(self, bits)
    }
}

/// The words that the steps add for one block: the 16 of MD5, then the message schedules of SHA-1 and SHA-256.
pub(super) type Schedule<W> = [W; SCHEDULE_WORDS];

/// Adds the first slice to MD5, and the second, which has the same length, to the others.
pub(super) fn compress_one(state: &mut State, md5_blocks: &[Block], sha_blocks: &[Block]) {
    let mut schedule = [0; SCHEDULE_WORDS];
    for (md5_block, sha_block) in md5_blocks.iter().zip(sha_blocks) {
        for at in 0..16 {
            let little = u32::from_le_bytes(md5_block.as_chunks().0[at]);
            let big = u32::from_be_bytes(sha_block.as_chunks().0[at]);
            set_word(&mut schedule, at, little, big);
        }
        expand(&mut schedule);
        compress(state, &|at| schedule[at]);
    }
}

/// Stores one of a block's 16 words, given in both byte orders.
#[inline(always)]
pub(super) fn set_word<W: Word>(schedule: &mut Schedule<W>, at: usize, little: W, big: W) {
    schedule[at] = little;
    schedule[SHA1_START + at] = big;
    schedule[SHA256_START + at] = big;
}

/// Computes the rest of a schedule from its block's words.
#[inline(always)]
pub(super) fn expand<W: Word>(schedule: &mut Schedule<W>) {
    let (sha1, sha256) = schedule[SHA1_START..].split_at_mut(SHA256_START - SHA1_START);
    for at in 16..64 {
        expand_sha1(sha1, at);
        let early = sha256[at - 15];
        let late = sha256[at - 2];
        let early = early.rotate_right(7) ^ early.rotate_right(18) ^ early.shift_right(3);
        let late = late.rotate_right(17) ^ late.rotate_right(19) ^ late.shift_right(10);
        sha256[at] = sha256[at - 16].plus(early).plus(sha256[at - 7]).plus(late);
    }
    for at in 64..80 {
        expand_sha1(sha1, at);
    }
}

#[inline(always)]
fn expand_sha1<W: Word>(words: &mut [W], at: usize) {
    words[at] = (words[at - 16] ^ words[at - 14] ^ words[at - 8] ^ words[at - 3]).rotate_left(1);
}

/// Adds one block. `schedule` returns the word at a position of its [`Schedule`].
#[inline(always)]
pub(super) fn compress<W: Word>(state: &mut State<W>, schedule: &impl Fn(usize) -> W) {
    let mut next = *state;
    round::<W, 0>(&mut next, schedule);
    round::<W, 1>(&mut next, schedule);
    round::<W, 2>(&mut next, schedule);
    round::<W, 3>(&mut next, schedule);
    add_to(&mut state.md5, &next.md5);
    add_to(&mut state.sha1, &next.sha1);
    add_to(&mut state.sha256, &next.sha256);
}

#[inline(always)]
fn add_to<W: Word, const COUNT: usize>(words: &mut [W; COUNT], others: &[W; COUNT]) {
    for at in 0..COUNT {
        words[at] = words[at].plus(others[at]);
    }
}

/// Runs a quarter of each function's steps. They alternate, because each step of MD5 waits for the one before it.
#[inline(always)]
fn round<W: Word, const ROUND: usize>(state: &mut State<W>, schedule: &impl Fn(usize) -> W) {
    for group in 4 * ROUND..4 * ROUND + 4 {
        for offset in 0..4 {
            let step = 4 * group + offset;
            md5_step::<W, ROUND>(&mut state.md5, schedule, step);
            sha256_step(&mut state.sha256, schedule(SHA256_START + step).plus(W::splat(SHA256_CONSTANTS[step])));
        }
        for offset in 0..5 {
            sha1_step::<W, ROUND>(&mut state.sha1, schedule(SHA1_START + 5 * group + offset));
        }
    }
}

/// Adds one block to MD5 and SHA-1 only. `schedule` needs only the block's words.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
pub(super) fn compress_md5_and_sha1<W: Word>(state: &mut State<W>, schedule: &mut Schedule<W>) {
    let mut next = *state;
    // The compiler does not unroll a loop of this size, and the steps need constant positions.
    macro_rules! groups {
        ($($group:literal)*) => {$(
            md5_and_sha1_group::<W, { $group / 4 }>(&mut next, schedule, $group);
        )*};
    }
    groups!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    add_to(&mut state.md5, &next.md5);
    add_to(&mut state.sha1, &next.sha1);
}

/// Runs 4 steps of MD5 and 5 of SHA-1. SHA-1's schedule is expanded here, to fill the time in which MD5's steps wait.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn md5_and_sha1_group<W: Word, const ROUND: usize>(state: &mut State<W>, schedule: &mut Schedule<W>, group: usize) {
    for offset in 0..5 {
        if offset < 4 {
            md5_step::<W, ROUND>(&mut state.md5, &|at| schedule[at], 4 * group + offset);
        }
        let step = 5 * group + offset;
        if step >= 16 {
            expand_sha1(&mut schedule[SHA1_START..], step);
        }
        sha1_step::<W, ROUND>(&mut state.sha1, schedule[SHA1_START + step]);
    }
}

#[inline(always)]
fn md5_step<W: Word, const ROUND: usize>(state: &mut [W; 4], schedule: &impl Fn(usize) -> W, step: usize) {
    let [a, b, c, d] = *state;
    let mixed = match ROUND {
        0 => b.select(c, d),
        1 => d.select(b, c),
        2 => b ^ c ^ d,
        _ => c ^ (b | !d),
    };
    let word = schedule(usize::from(MD5_WORDS[ROUND][step % 16] % 16));
    let sum = a.plus(word).plus(W::splat(MD5_CONSTANTS[step])).plus(mixed);
    *state = [d, b.plus(sum.rotate_left(MD5_ROTATIONS[ROUND][step % 4])), b, c];
}

#[inline(always)]
fn sha1_step<W: Word, const ROUND: usize>(state: &mut [W; 5], word: W) {
    let [a, b, c, d, e] = *state;
    let mixed = match ROUND {
        0 => b.select(c, d),
        2 => b.majority(c, d),
        _ => b ^ c ^ d,
    };
    let sum = e.plus(word).plus(W::splat(SHA1_CONSTANTS[ROUND])).plus(mixed).plus(a.rotate_left(5));
    *state = [sum, a, b.rotate_left(30), c, d];
}

#[inline(always)]
fn sha256_step<W: Word>(state: &mut [W; 8], input: W) {
    let [a, b, c, d, e, f, g, h] = *state;
    let first = h.plus(input).plus(e.select(f, g)).plus(e.rotate_right(6) ^ e.rotate_right(11) ^ e.rotate_right(25));
    let second = a.majority(b, c).plus(a.rotate_right(2) ^ a.rotate_right(13) ^ a.rotate_right(22));
    *state = [first.plus(second), a, b, c, d.plus(first), e, f, g];
}
