//! SIMD operations for the searches, dispatched to the widest instruction set that the CPU supports.
//!
//! Each search is written once against [`Lanes`] and compiled for every width. Optional CPU features, vector loads and
//! gathers require `unsafe`, which is confined to `neon` and `x86`. No load reads past its slice, so a file may end
//! next to an unreadable page.

#[cfg(target_arch = "aarch64")]
mod neon;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::array::from_fn;

/// Number of vectors that the searches process in one step.
pub(crate) const BATCH: usize = 4;
pub(crate) const CACHE_LINE_BYTES: usize = 64;
pub(crate) const MAX_VECTOR_BYTES: usize = 64;

/// SIMD operations on vectors of 32-bit words. A value of an implementing type exists only if the CPU supports the
/// required instructions.
pub(crate) trait Lanes: Copy {
    type Words: Copy;
    /// Vector size in bytes, at most [`MAX_VECTOR_BYTES`].
    const BYTES: usize;

    /// Loads a vector from the start of `bytes`. Panics if the slice is too short.
    fn load(self, bytes: &[u8]) -> Self::Words;
    /// Stores a vector at the start of `bytes`. Panics if the slice is too short.
    fn store(self, words: Self::Words, bytes: &mut [u8]);
    /// Shifts each word right by 1 bit.
    fn halve(self, words: Self::Words) -> Self::Words;
    fn splat(self, word: u32) -> Self::Words;
    fn and(self, one: Self::Words, other: Self::Words) -> Self::Words;
    fn or(self, one: Self::Words, other: Self::Words) -> Self::Words;
    fn xor(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// Interleaves the words with even indexes: `[one[0], other[0], one[2], other[2], ..]`.
    fn even_words(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// Multiplies with wrapping.
    fn multiply(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// Multiplies each 16-bit half with `by`, and keeps the high 16 bits of the product.
    fn multiply_halves(self, words: Self::Words, by: u16) -> Self::Words;
    /// Replaces each byte `b` with `1 << (b & 7)`.
    fn one_bit_per_byte(self, words: Self::Words) -> Self::Words;
    /// Returns the smaller byte at each position.
    fn min_bytes(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// Subtracts each byte with wrapping.
    fn subtract_bytes(self, one: Self::Words, other: Self::Words) -> Self::Words;
    /// Gathers the table word selected by the high bits of each hash in the vector at the start of `hashes`. Panics if
    /// the slice is too short.
    ///
    /// Most implementations load the hashes as scalars. Store them well before the call, so that it need not wait.
    fn look_up(self, table: TableView<'_>, hashes: &[u8]) -> Self::Words;
    /// Hints that `items[at]` will be read soon. `at` may be out of bounds.
    fn prefetch<T>(self, items: &[T], at: usize);
    /// Returns one bit per word, set if the word contains all of `bits`.
    fn contains_bits(self, words: Self::Words, bits: Self::Words) -> u32;
    /// Returns one bit per byte, set if the byte is zero.
    fn zero_bytes(self, words: Self::Words) -> u64;
}

/// A computation that is generic over the vector width.
///
/// Target features apply only to inlined code. Mark `run` as `#[inline(always)]`, along with every function that
/// receives vectors from `run`.
pub(crate) trait SimdTask {
    type Output;

    fn run<L: Lanes>(self, lanes: L) -> Self::Output;
}

/// A table of words, indexed by the high bits of a hash.
#[derive(Debug)]
pub(crate) struct Table {
    words: Box<[u32]>,
    /// Number of low hash bits to discard.
    shift: u32,
}

impl Table {
    /// Creates a zeroed table. Panics unless `bits` is in `1..=24`.
    pub(crate) fn new(bits: u32) -> Self {
        assert!((1..=24).contains(&bits));
        Self { words: vec![0; 1 << bits].into(), shift: 32 - bits }
    }

    #[inline(always)]
    pub(crate) fn view(&self) -> TableView<'_> {
        TableView { words: &self.words, shift: self.shift }
    }

    pub(crate) fn word(&mut self, hash: u32) -> &mut u32 {
        &mut self.words[(hash >> self.shift) as usize]
    }
}

/// A borrowed [`Table`], which a loop can keep in registers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableView<'t> {
    words: &'t [u32],
    shift: u32,
}

impl TableView<'_> {
    #[inline(always)]
    pub(crate) fn word(self, hash: u32) -> u32 {
        self.words[hash.wrapping_shr(self.shift) as usize]
    }
}

/// An instruction set that this CPU supports.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InstructionSet {
    Portable,
    #[cfg(target_arch = "aarch64")]
    Neon,
    #[cfg(target_arch = "x86_64")]
    Avx2(x86::Avx2),
    #[cfg(target_arch = "x86_64")]
    Avx512(x86::Avx512),
}

impl InstructionSet {
    /// Returns the supported instruction sets, from narrowest to widest.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let all = [
            Some(Self::Portable),
            #[cfg(target_arch = "aarch64")]
            Some(Self::Neon),
            #[cfg(target_arch = "x86_64")]
            x86::Avx2::detect().map(Self::Avx2),
            #[cfg(target_arch = "x86_64")]
            x86::Avx512::detect().map(Self::Avx512),
        ];
        all.into_iter().flatten()
    }

    pub(crate) fn widest() -> Self {
        Self::all().last().unwrap_or(Self::Portable)
    }

    pub(crate) fn run<W: SimdTask>(self, work: W) -> W::Output {
        match self {
            Self::Portable => work.run(Portable),
            #[cfg(target_arch = "aarch64")]
            Self::Neon => work.run(neon::Neon),
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(lanes) => lanes.run(work),
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(lanes) => lanes.run(work),
        }
    }
}

/// Portable implementation on arrays, which the compiler partly vectorises for the baseline target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Portable;

impl Lanes for Portable {
    type Words = [u32; 4];
    const BYTES: usize = 16;

    #[inline(always)]
    fn load(self, bytes: &[u8]) -> Self::Words {
        let (words, _) = bytes[..Self::BYTES].as_chunks();
        from_fn(|at| u32::from_le_bytes(words[at]))
    }

    #[inline(always)]
    fn store(self, words: Self::Words, bytes: &mut [u8]) {
        bytes[..Self::BYTES].copy_from_slice(words.map(u32::to_le_bytes).as_flattened());
    }

    #[inline(always)]
    fn halve(self, words: Self::Words) -> Self::Words {
        from_fn(|at| words[at] >> 1)
    }

    #[inline(always)]
    fn splat(self, word: u32) -> Self::Words {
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
    fn even_words(self, one: Self::Words, other: Self::Words) -> Self::Words {
        [one[0], other[0], one[2], other[2]]
    }

    #[inline(always)]
    fn multiply(self, one: Self::Words, other: Self::Words) -> Self::Words {
        from_fn(|at| one[at].wrapping_mul(other[at]))
    }

    #[inline(always)]
    fn multiply_halves(self, words: Self::Words, by: u16) -> Self::Words {
        from_fn(|at| ((words[at] & 0xffff) * u32::from(by)) >> 16 | ((words[at] >> 16) * u32::from(by)) & 0xffff_0000)
    }

    #[inline(always)]
    fn one_bit_per_byte(self, words: Self::Words) -> Self::Words {
        const LOW_BITS: u32 = 0x0101_0101;
        // Shifts each byte by 1, 2 and 4 where the corresponding bit is set, because shifts by a constant vectorise.
        let step = |bits: u32, word: u32, bit: u32| {
            let selected = (word >> bit & LOW_BITS).wrapping_mul(0xff);
            bits & !selected | bits << (1 << bit) & selected
        };
        from_fn(|at| step(step(step(LOW_BITS, words[at], 0), words[at], 1), words[at], 2))
    }

    #[inline(always)]
    fn min_bytes(self, one: Self::Words, other: Self::Words) -> Self::Words {
        let (one, other) = (one.map(u32::to_le_bytes), other.map(u32::to_le_bytes));
        let (one, other) = (one.as_flattened(), other.as_flattened());
        self.load(&from_fn::<_, { Self::BYTES }, _>(|at| one[at].min(other[at])))
    }

    #[inline(always)]
    fn subtract_bytes(self, one: Self::Words, other: Self::Words) -> Self::Words {
        let (one, other) = (one.map(u32::to_le_bytes), other.map(u32::to_le_bytes));
        let (one, other) = (one.as_flattened(), other.as_flattened());
        self.load(&from_fn::<_, { Self::BYTES }, _>(|at| one[at].wrapping_sub(other[at])))
    }

    #[inline(always)]
    fn look_up(self, table: TableView<'_>, hashes: &[u8]) -> Self::Words {
        let hashes = self.load(hashes);
        from_fn(|at| table.word(hashes[at]))
    }

    #[inline(always)]
    fn prefetch<T>(self, _items: &[T], _at: usize) {}

    #[inline(always)]
    fn contains_bits(self, words: Self::Words, bits: Self::Words) -> u32 {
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
