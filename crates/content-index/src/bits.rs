//! Bit strings stored in bytes, least significant bit first.

/// Number of bits copied per step. 56 bits fit in a `u64` even if they start in the middle of a byte.
const STEP_BITS: usize = 56;

pub(crate) fn get(bytes: &[u8], bit: usize) -> bool {
    bytes[bit / 8] >> (bit % 8) & 1 == 1
}

/// Packs 8 bytes that are each 0 or 1 into the bits of one byte.
#[inline]
pub(crate) fn pack(flags: [u8; 8]) -> u8 {
    u64::from_le_bytes(flags).wrapping_mul(0x0102_0408_1020_4080).to_be_bytes()[0]
}

/// Copies `count` bits from `source` to `target`. `from` and `to` are the respective bit offsets. The target bits must
/// be 0 beforehand.
pub(crate) fn copy(source: &[u8], from: usize, target: &mut [u8], to: usize, count: usize) {
    for done in (0..count).step_by(STEP_BITS) {
        let (from, to) = (from + done, to + done);
        let value = load(&source[from / 8..]) >> (from % 8) & ((1 << STEP_BITS.min(count - done)) - 1);
        let bytes = (value << (to % 8)).to_le_bytes();
        target[to / 8..].iter_mut().zip(bytes).for_each(|(target, byte)| *target |= byte);
    }
}

/// Reads the first 8 bytes, padded with zeros.
fn load(bytes: &[u8]) -> u64 {
    match bytes.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}
