//! The few vector instructions that searches are made of, in the widest form that this processor has.
//!
//! A search is written once, over [`Lanes`], and compiled for each width. Rust has no safe way to call instructions that not every processor has,
//! to load a vector, or to read words from many places of a table at once; all of that is in `x86`. No load reaches beyond the slice that it is
//! given, so a file may end at a page that cannot be read.

#[cfg(target_arch = "x86_64")]
mod x86;

use std::array::from_fn;

/// Instructions for many words of 32 bits at once. Who has a value of such a type may use them.
pub(crate) trait Lanes: Copy {
    type Words: Copy;
    /// In a vector; no more than 64.
    const BYTES: usize;

    /// The first bytes. Panics: there are too few.
    fn load(self, bytes: &[u8]) -> Self::Words;
    fn all(self, word: u32) -> Self::Words;
    fn and(self, one: Self::Words, other: Self::Words) -> Self::Words;
    fn or(self, one: Self::Words, other: Self::Words) -> Self::Words;
    fn xor(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// Wraps.
    fn multiply(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// `by` is below 32.
    fn shift_right(self, words: Self::Words, by: u32) -> Self::Words;
    /// The bits, turned to the left by what the last five bits of each word say.
    fn turned(self, bits: u32, by: Self::Words) -> Self::Words;
    /// Of each hash the word that its first bits say.
    fn look_up(self, table: &Table, hashes: Self::Words) -> Self::Words;
    /// A bit for each word: whether it has all of these bits.
    fn have(self, words: Self::Words, bits: Self::Words) -> u32;
    /// A bit for each byte: whether it is zero.
    fn zero_bytes(self, words: Self::Words) -> u64;
}

/// What can be done with vectors of any width. They are used only by what is compiled into `run`, so it is to be `#[inline(always)]`, and so is what it
/// calls with them.
pub(crate) trait Work {
    type Output;

    fn run<L: Lanes>(self, lanes: L) -> Self::Output;
}

/// A word for each value that the first bits of a hash can have.
#[derive(Debug)]
pub(crate) struct Table {
    words: Box<[u32]>,
    /// The other bits of a hash.
    shift: u32,
}

impl Table {
    /// Of zeros. Panics: `bits` is not from 1 to 24.
    pub(crate) fn new(bits: u32) -> Self {
        assert!((1..=24).contains(&bits));
        Self { words: vec![0; 1 << bits].into(), shift: 32 - bits }
    }

    pub(crate) fn word(&mut self, hash: u32) -> &mut u32 {
        &mut self.words[(hash >> self.shift) as usize]
    }
}

/// A width that this processor has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Vectors {
    Plain,
    #[cfg(target_arch = "x86_64")]
    Avx2(x86::Avx2),
    #[cfg(target_arch = "x86_64")]
    Avx512(x86::Avx512),
}

impl Vectors {
    /// From the narrowest to the widest.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let all = [
            Some(Self::Plain),
            #[cfg(target_arch = "x86_64")]
            x86::Avx2::here().map(Self::Avx2),
            #[cfg(target_arch = "x86_64")]
            x86::Avx512::here().map(Self::Avx512),
        ];
        all.into_iter().flatten()
    }

    pub(crate) fn widest() -> Self {
        Self::all().last().unwrap_or(Self::Plain)
    }

    pub(crate) fn run<W: Work>(self, work: W) -> W::Output {
        match self {
            Self::Plain => work.run(Plain),
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(lanes) => lanes.run(work),
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(lanes) => lanes.run(work),
        }
    }
}

/// Arrays, of which the compiler makes what every processor of its target has: NEON on ARM.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plain;

impl Lanes for Plain {
    type Words = [u32; 4];
    const BYTES: usize = 16;

    #[inline(always)]
    fn load(self, bytes: &[u8]) -> Self::Words {
        let (words, _) = bytes[..Self::BYTES].as_chunks();
        from_fn(|at| u32::from_le_bytes(words[at]))
    }

    #[inline(always)]
    fn all(self, word: u32) -> Self::Words {
        [word; 4]
    }

    #[inline(always)]
    fn and(self, one: Self::Words, other: Self::Words) -> Self::Words {
        from_fn(|at| one[at] & other[at])
    }

    #[inline(always)]
    fn or(self, one: Self::Words, other: Self::Words) -> Self::Words {
        from_fn(|at| one[at] | other[at])
    }

    #[inline(always)]
    fn xor(self, one: Self::Words, other: Self::Words) -> Self::Words {
        from_fn(|at| one[at] ^ other[at])
    }

    #[inline(always)]
    fn multiply(self, one: Self::Words, other: Self::Words) -> Self::Words {
        from_fn(|at| one[at].wrapping_mul(other[at]))
    }

    #[inline(always)]
    fn shift_right(self, words: Self::Words, by: u32) -> Self::Words {
        from_fn(|at| words[at].wrapping_shr(by))
    }

    #[inline(always)]
    fn turned(self, bits: u32, by: Self::Words) -> Self::Words {
        from_fn(|at| bits.rotate_left(by[at]))
    }

    #[inline(always)]
    fn look_up(self, table: &Table, hashes: Self::Words) -> Self::Words {
        from_fn(|at| table.words[hashes[at].wrapping_shr(table.shift) as usize])
    }

    #[inline(always)]
    fn have(self, words: Self::Words, bits: Self::Words) -> u32 {
        let has = |at: usize| u32::from(words[at] & bits[at] == bits[at]) << at;
        has(0) | has(1) | has(2) | has(3)
    }

    #[inline(always)]
    fn zero_bytes(self, words: Self::Words) -> u64 {
        let some: [u32; 4] = from_fn(|at| words[at].wrapping_sub(0x0101_0101) & !words[at] & 0x8080_8080);
        if some == [0; 4] {
            return 0;
        }
        let bytes = words.into_iter().flat_map(u32::to_le_bytes);
        bytes.zip(0..).fold(0, |zeros, (byte, at)| zeros | u64::from(byte == 0) << at)
    }
}
