//! The NEON implementation. The compiler leaves the byte operations of the portable one scalar.
//!
//! Every arm64 target has NEON, and every load and store first slices its bytes to the vector length.
#![expect(unsafe_code, reason = "the module comment explains why it is sound")]

use std::arch::aarch64::*;

use super::{Lanes, Portable, TableView};

/// Defines [`Lanes`] methods that consist of one intrinsic expression.
macro_rules! instructions {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty = $body:expr;)*) => {$(
        #[inline(always)]
        fn $name(self, $($argument: $kind),*) -> $result {
            // SAFETY: the invariants in the module comment hold.
            unsafe { $body }
        }
    )*};
}

/// Applies an intrinsic for bytes to vectors of words.
macro_rules! per_byte {
    ($intrinsic:ident($($words:expr),*)) => {
        vreinterpretq_u32_u8($intrinsic($(vreinterpretq_u8_u32($words)),*))
    };
}

/// Byte `n` has bit `n` set.
const SINGLE_BITS: u64 = 0x8040_2010_0804_0201;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Neon;

impl Lanes for Neon {
    type Words = uint32x4_t;
    const BYTES: usize = 16;

    instructions! {
        load(bytes: &[u8]) -> uint32x4_t = vreinterpretq_u32_u8(vld1q_u8(bytes[..Self::BYTES].as_ptr()));
        store(words: uint32x4_t, bytes: &mut [u8]) -> () =
            vst1q_u8(bytes[..Self::BYTES].as_mut_ptr(), vreinterpretq_u8_u32(words));
        halve(words: uint32x4_t) -> uint32x4_t = vshrq_n_u32::<1>(words);
        splat(word: u32) -> uint32x4_t = vdupq_n_u32(word);
        and(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = vandq_u32(one, other);
        or(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = vorrq_u32(one, other);
        xor(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = veorq_u32(one, other);
        even_words(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = vtrn1q_u32(one, other);
        multiply(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = vmulq_u32(one, other);
        multiply_halves(words: uint32x4_t, by: u16) -> uint32x4_t = {
            let halves = vreinterpretq_u16_u32(words);
            let (low, high) = (vmull_n_u16(vget_low_u16(halves), by), vmull_high_n_u16(halves, by));
            vreinterpretq_u32_u16(vuzp2q_u16(vreinterpretq_u16_u32(low), vreinterpretq_u16_u32(high)))
        };
        one_bit_per_byte(words: uint32x4_t) -> uint32x4_t =
            vreinterpretq_u32_u8(vshlq_u8(vdupq_n_u8(1), vandq_s8(vreinterpretq_s8_u32(words), vdupq_n_s8(7))));
        min_bytes(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = per_byte!(vminq_u8(one, other));
        subtract_bytes(one: uint32x4_t, other: uint32x4_t) -> uint32x4_t = per_byte!(vsubq_u8(one, other));
        look_up(table: TableView<'_>, hashes: &[u8]) -> uint32x4_t = vld1q_u32(Portable.look_up(table, hashes).as_ptr());
        contains_bits(words: uint32x4_t, bits: uint32x4_t) -> u32 =
            vaddvq_u32(vandq_u32(vceqzq_u32(vbicq_u32(bits, words)), vld1q_u32([1, 2, 4, 8].as_ptr())));
        zero_bytes(words: uint32x4_t) -> u64 = {
            let bits = vandq_u8(vceqzq_u8(vreinterpretq_u8_u32(words)), vreinterpretq_u8_u64(vdupq_n_u64(SINGLE_BITS)));
            u64::from(vaddv_u8(vget_low_u8(bits))) | u64::from(vaddv_u8(vget_high_u8(bits))) << 8
        };
    }

    #[inline(always)]
    fn prefetch<T>(self, _items: &[T], _at: usize) {}
}
