//! AVX2 and AVX-512 implementations.
//!
//! The unsafe blocks rely on 3 invariants:
//!
//! - An `Avx2` or `Avx512` value is created only if the CPU supports those instructions.
//! - Every load and store first slices its bytes to the vector length.
//! - Any hash, shifted right by a table's `shift` field, is a valid index into that table.
#![expect(unsafe_code, reason = "the module comment explains why it is sound")]

use std::arch::{asm, x86_64::*};

use super::{Lanes, SimdTask, TableView};

/// Defines [`Lanes`] methods that consist of one intrinsic expression.
macro_rules! instructions {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty = $body:expr;)*) => {$(
        #[inline(always)]
        fn $name(self, $($argument: $kind),*) -> $result {
            // SAFETY: the invariants in the module comment hold.
            unsafe { $body }
        }
    )*

        #[inline(always)]
        fn prefetch<T>(self, items: &[T], at: usize) {
            // SAFETY: prefetching never faults, whatever the address.
            unsafe { _mm_prefetch::<_MM_HINT_T1>(items.as_ptr().wrapping_add(at).cast()) }
        }
    };
}

/// A shuffle table in which byte `n` has bit `n` set.
const SINGLE_BITS: i64 = 0x8040_2010_0804_0201_u64.cast_signed();

/// Loads 2 words from `table` and repeats them across a vector. Each half of `hashes` selects one word.
#[inline]
#[target_feature(enable = "avx2")]
fn load_pair(table: TableView<'_>, hashes: [u8; 8]) -> __m256i {
    let both = u64::from_le_bytes(hashes);
    #[expect(clippy::cast_possible_truncation, reason = "truncation selects the low half")]
    let low = u64::from((both as u32).wrapping_shr(table.shift));
    let high = both.wrapping_shr(table.shift | 32);
    let (even, odd);
    // SAFETY: both indexes are shifted hashes. The compiler would turn the equivalent intrinsics into slower inserts.
    unsafe {
        asm!(
            "vpbroadcastd {even}, dword ptr [{words} + 4 * {low}]",
            "vpbroadcastd {odd}, dword ptr [{words} + 4 * {high}]",
            words = in(reg) table.words.as_ptr(),
            low = in(reg) low,
            high = in(reg) high,
            even = lateout(ymm_reg) even,
            odd = lateout(ymm_reg) odd,
            options(pure, readonly, nostack, preserves_flags),
        );
    }
    _mm256_blend_epi32::<0b1010_1010>(even, odd)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Avx2(());

impl Avx2 {
    pub(super) fn detect() -> Option<Self> {
        let has_bmi = is_x86_feature_detected!("bmi1") && is_x86_feature_detected!("bmi2");
        (is_x86_feature_detected!("avx2") && has_bmi).then_some(Self(()))
    }

    pub(super) fn run<W: SimdTask>(self, work: W) -> W::Output {
        #[target_feature(enable = "avx2,bmi1,bmi2")]
        fn run<W: SimdTask>(lanes: Avx2, work: W) -> W::Output {
            work.run(lanes)
        }
        // SAFETY: `self` exists only if the CPU supports these features.
        unsafe { run(self, work) }
    }
}

impl Lanes for Avx2 {
    type Words = __m256i;
    const BYTES: usize = 32;

    instructions! {
        load(bytes: &[u8]) -> __m256i = _mm256_loadu_si256(bytes[..Self::BYTES].as_ptr().cast());
        store(words: __m256i, bytes: &mut [u8]) -> () = _mm256_storeu_si256(bytes[..Self::BYTES].as_mut_ptr().cast(), words);
        halve(words: __m256i) -> __m256i = _mm256_srli_epi32::<1>(words);
        splat(word: u32) -> __m256i = _mm256_set1_epi32(word.cast_signed());
        and(one: __m256i, other: __m256i) -> __m256i = _mm256_and_si256(one, other);
        or(one: __m256i, other: __m256i) -> __m256i = _mm256_or_si256(one, other);
        xor(one: __m256i, other: __m256i) -> __m256i = _mm256_xor_si256(one, other);
        even_words(one: __m256i, other: __m256i) -> __m256i =
            _mm256_blend_epi32::<0b1010_1010>(one, _mm256_slli_epi64::<32>(other));
        multiply(one: __m256i, other: __m256i) -> __m256i = _mm256_mullo_epi32(one, other);
        multiply_halves(words: __m256i, by: u16) -> __m256i = _mm256_mulhi_epu16(words, _mm256_set1_epi16(by.cast_signed()));
        one_bit_per_byte(words: __m256i) -> __m256i =
            _mm256_shuffle_epi8(_mm256_set1_epi64x(SINGLE_BITS), _mm256_and_si256(words, _mm256_set1_epi8(7)));
        min_bytes(one: __m256i, other: __m256i) -> __m256i = _mm256_min_epu8(one, other);
        subtract_bytes(one: __m256i, other: __m256i) -> __m256i = _mm256_sub_epi8(one, other);
        // Separate loads are faster than the gather instruction, which is microcoded on AMD CPUs.
        look_up(table: TableView<'_>, hashes: &[u8]) -> __m256i = {
            let (pairs, _) = hashes[..Self::BYTES].as_chunks();
            let low = _mm256_blend_epi32::<0b1100>(load_pair(table, pairs[0]), load_pair(table, pairs[1]));
            let high = _mm256_blend_epi32::<0b1100_0000>(load_pair(table, pairs[2]), load_pair(table, pairs[3]));
            _mm256_blend_epi32::<0b1111_0000>(low, high)
        };
        contains_bits(words: __m256i, bits: __m256i) -> u32 = {
            let matched = _mm256_cmpeq_epi32(_mm256_and_si256(words, bits), bits);
            _mm256_movemask_ps(_mm256_castsi256_ps(matched)).cast_unsigned()
        };
        zero_bytes(words: __m256i) -> u64 =
            _mm256_movemask_epi8(_mm256_cmpeq_epi8(words, _mm256_setzero_si256())).cast_unsigned().into();
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Avx512(());

impl Avx512 {
    pub(super) fn detect() -> Option<Self> {
        let is_supported = is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw");
        // Early AVX-512 CPUs throttle when they use it. They can be recognised by their lack of VBMI2.
        let is_fast = is_x86_feature_detected!("avx512vbmi2");
        (is_supported && is_fast && Avx2::detect().is_some()).then_some(Self(()))
    }

    pub(super) fn run<W: SimdTask>(self, work: W) -> W::Output {
        #[target_feature(enable = "avx512f,avx512bw,bmi1")]
        fn run<W: SimdTask>(lanes: Avx512, work: W) -> W::Output {
            work.run(lanes)
        }
        // SAFETY: `self` exists only if the CPU supports these features.
        unsafe { run(self, work) }
    }
}

impl Lanes for Avx512 {
    type Words = __m512i;
    const BYTES: usize = 64;

    instructions! {
        load(bytes: &[u8]) -> __m512i = _mm512_loadu_si512(bytes[..Self::BYTES].as_ptr().cast());
        store(words: __m512i, bytes: &mut [u8]) -> () = _mm512_storeu_si512(bytes[..Self::BYTES].as_mut_ptr().cast(), words);
        halve(words: __m512i) -> __m512i = _mm512_srli_epi32::<1>(words);
        splat(word: u32) -> __m512i = _mm512_set1_epi32(word.cast_signed());
        and(one: __m512i, other: __m512i) -> __m512i = _mm512_and_si512(one, other);
        or(one: __m512i, other: __m512i) -> __m512i = _mm512_or_si512(one, other);
        xor(one: __m512i, other: __m512i) -> __m512i = _mm512_xor_si512(one, other);
        even_words(one: __m512i, other: __m512i) -> __m512i =
            _mm512_mask_blend_epi32(0xaaaa, one, _mm512_slli_epi64::<32>(other));
        multiply(one: __m512i, other: __m512i) -> __m512i = _mm512_mullo_epi32(one, other);
        multiply_halves(words: __m512i, by: u16) -> __m512i = _mm512_mulhi_epu16(words, _mm512_set1_epi16(by.cast_signed()));
        one_bit_per_byte(words: __m512i) -> __m512i =
            _mm512_shuffle_epi8(_mm512_set1_epi64(SINGLE_BITS), _mm512_and_si512(words, _mm512_set1_epi8(7)));
        min_bytes(one: __m512i, other: __m512i) -> __m512i = _mm512_min_epu8(one, other);
        subtract_bytes(one: __m512i, other: __m512i) -> __m512i = _mm512_sub_epi8(one, other);
        look_up(table: TableView<'_>, hashes: &[u8]) -> __m512i = {
            let hashes = _mm512_loadu_si512(hashes[..Self::BYTES].as_ptr().cast());
            let indexes = _mm512_srl_epi32(hashes, _mm_cvtsi32_si128(table.shift.cast_signed()));
            _mm512_i32gather_epi32::<4>(indexes, table.words.as_ptr().cast())
        };
        contains_bits(words: __m512i, bits: __m512i) -> u32 = _mm512_cmpeq_epi32_mask(_mm512_and_si512(words, bits), bits).into();
        zero_bytes(words: __m512i) -> u64 = _mm512_testn_epi8_mask(words, words);
    }
}

#[cfg(test)]
mod tests {
    use rules::Literal;
    use rustix::mm::{MapFlags, MprotectFlags, ProtFlags, mmap_anonymous, mprotect};

    use crate::{
        bit_set::BitSet,
        filter::{Filter, Scratch},
        find::Finder,
        simd::InstructionSet,
        sparse, window,
    };

    /// Maps whole pages between 2 unreadable guard pages.
    fn guarded_pages(bytes: usize) -> &'static mut [u8] {
        const PAGE: usize = 4096;
        // SAFETY: the kernel chooses an unused address range, and it is never unmapped.
        unsafe {
            let all = mmap_anonymous(std::ptr::null_mut(), bytes + 2 * PAGE, ProtFlags::empty(), MapFlags::PRIVATE);
            let inner = all.unwrap().byte_add(PAGE);
            mprotect(inner, bytes, MprotectFlags::READ | MprotectFlags::WRITE).unwrap();
            std::slice::from_raw_parts_mut(inner.cast(), bytes)
        }
    }

    #[test]
    fn never_reads_past_the_end_of_a_file() {
        const TEXT: &[u8] = b"the very last bytes";
        let pages = guarded_pages(8192);
        pages[8192 - TEXT.len()..].copy_from_slice(TEXT);
        let texts: [&[u8]; 4] = [TEXT, b"ytes", b"tes", b"last bytes and more"];
        let literals = texts.map(|text| Literal { bytes: text.to_vec(), mask: vec![0xff; text.len()] });
        let anchors =
            literals.iter().zip(0..).map(|(literal, number)| (number, literal, window::cheapest(literal).unwrap()));
        let filter = Filter::new(anchors);
        for simd in InstructionSet::all() {
            for length in (0..200).chain(4000..4200).chain([8192]) {
                let file = &pages[8192 - length..];
                let mut found = BitSet::new(literals.len());
                filter.mark_present(file, &literals, simd, &mut Scratch::new(), &mut found);
                for ((literal, text), number) in literals.iter().zip(texts).zip(0..) {
                    let is_present = file.ends_with(text);
                    assert_eq!(found.contains(number), is_present, "{simd:?}, {length} bytes");
                    assert_eq!(Finder::for_file(length, simd).contains(literal, file), is_present);
                }
            }
        }
    }

    #[test]
    fn sparse_search_never_reads_past_the_end_of_a_file() {
        const TEXT: &[u8] = b"the very last bytes";
        let pages = guarded_pages(8192);
        pages[8192 - TEXT.len()..].copy_from_slice(TEXT);
        let literals = [Literal { bytes: TEXT.to_vec(), mask: vec![0xff; TEXT.len()] }];
        let mut scratch = Scratch::new();
        for search in sparse::tests::with_every_layout(&literals) {
            for simd in InstructionSet::all() {
                for length in (0..1100).chain([8192]) {
                    let mut found = BitSet::new(1);
                    let mut finder = Finder::for_file(length, simd);
                    search.mark_present(&pages[8192 - length..], &literals, &mut finder, &mut scratch, &mut found);
                    assert_eq!(found.contains(0), length >= TEXT.len(), "{simd:?}, {length} bytes");
                }
            }
        }
    }
}
