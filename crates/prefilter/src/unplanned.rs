//! Rules out literals in a small file without a search plan.
//!
//! A plan for thousands of rules takes 20 ms to build, which is most of the time to scan one small file. Indexing the
//! file instead, and looking up each literal, takes a tenth of that.

use rules::Literal;

use crate::byte_frequency::fold;

/// With fewer literals, a plan is cheap.
pub(crate) const MIN_LITERALS: usize = 2048;
/// In a larger file, too many literals remain to be searched for.
pub(crate) const MAX_FILE_BYTES: usize = 256 << 10;
/// Number of files after which plans are built. These files together cost less than one plan.
pub(crate) const MAX_FILES: u32 = 3;

const GRAM_BYTES: usize = 4;
const BITS_PER_GRAM: usize = 16;

/// Returns for each literal whether `file` certainly lacks it.
pub(crate) fn absent_literals(literals: &[Literal], file: &[u8]) -> Vec<bool> {
    let bits = (file.len() * BITS_PER_GRAM).next_power_of_two().max(64);
    let slot = |gram: &[u8; GRAM_BYTES]| {
        let hash = fold(u32::from_le_bytes(*gram).into()).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let bit = usize::try_from(hash).unwrap_or_default() & (bits - 1);
        (bit / 64, 1_u64 << (bit % 64))
    };
    let mut present = vec![0; bits / 64];
    file.array_windows().map(slot).for_each(|(word, bit)| present[word] |= bit);
    let is_absent = |literal: &Literal| {
        let grams = literal.bytes.array_windows().zip(literal.mask.array_windows());
        let known = grams.filter(|(bytes, mask)| is_known(bytes, mask));
        known.map(|(bytes, _)| slot(bytes)).any(|(word, bit)| present[word] & bit == 0)
    };
    literals.iter().map(is_absent).collect()
}

/// Returns whether `mask` leaves no bit of `bytes` open, except those that case folding sets.
fn is_known(bytes: &[u8; GRAM_BYTES], mask: &[u8; GRAM_BYTES]) -> bool {
    u32::from_le_bytes(*mask) | (u32::from_le_bytes(*bytes) & 0x4040_4040) >> 1 == u32::MAX
}

#[cfg(test)]
mod tests {
    use testkit::Rng;

    use super::*;

    #[test]
    fn rules_out_most_absent_literals_and_no_present_one() {
        let (mut rng, mut ruled_out) = (Rng::new(1), 0);
        for _ in 0..2000 {
            let file: Vec<u8> = (0..12 + rng.index(200)).map(|_| rng.byte()).collect();
            let mask: Vec<u8> =
                (0..rng.index(12)).map(|_| rng.pick(&[0xff, 0xff, 0xff, 0xdf, 0xdf, 0xf0, 0])).collect();
            let start = rng.index(file.len() - mask.len() + 1);
            let present = Literal { bytes: file[start..].iter().zip(&mask).map(|(a, b)| a & b).collect(), mask };
            let other = Literal { bytes: rng.next_u64().to_le_bytes().into(), mask: vec![0xff; 8] };
            let absent = absent_literals(&[present.clone(), other], &file);
            assert!(!absent[0], "{present:?} is in {file:?}");
            ruled_out += usize::from(absent[1]);
        }
        assert!(ruled_out > 1990, "{ruled_out}");
    }
}
