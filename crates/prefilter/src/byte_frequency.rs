//! Estimates how often short byte sequences occur in files.
//!
//! The estimates decide which literals to search for, and which search method to use. They affect speed, never results.
//!
//! The estimates are stored in `byte_frequency.bin`, which `examples/learn.rs` generated from programs, libraries and
//! text files. The table resembles a count-min sketch: a sequence maps to one slot in each of 2 rows, and the smaller
//! value is used.

use std::sync::LazyLock;

const SLOT_BITS: u32 = 17;
const SLOTS: usize = 1 << SLOT_BITS;
pub const SKETCH_BYTES: usize = 2 * SLOTS;
static SKETCH: &[u8; SKETCH_BYTES] = include_bytes!("byte_frequency.bin");

/// Resolution of the logarithmic frequency scale: doubling a frequency adds this much to its stored value.
const STEPS: f64 = 8.0;
/// Base-2 logarithm of the lowest frequency that the sketch can represent.
const MIN_LOG_FREQUENCY: f64 = -26.0;

/// Returns the frequency table's key for 3 case-folded bytes. The key is padded with `A`, which never occurs in folded
/// input, so it differs from the key of every 4-byte sequence.
pub fn three_byte_key([one, two, three]: [u8; 3]) -> u32 {
    u32::from_le_bytes([one, two, three, b'A'])
}

/// Returns the 2 slots of the frequency table for a sequence of 4 case-folded bytes.
pub fn slots(four: u32) -> [usize; 2] {
    let slot = |multiplier: u32| (four.wrapping_mul(multiplier) >> (32 - SLOT_BITS)) as usize;
    [slot(0x9e37_79b1), SLOTS + slot(0x85eb_ca77)]
}

/// Encodes a frequency, in occurrences per file position, as a byte of the frequency table.
pub fn encode_frequency(frequency: f64) -> u8 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the value is clamped to the range of u8"
    )]
    let value = ((frequency.log2() - MIN_LOG_FREQUENCY) * STEPS).clamp(0.0, 255.0) as u8;
    value
}

/// Folds letters to lower case. Some pairs of non-letter bytes are also folded to the same value.
pub fn fold(window: u64) -> u64 {
    window | (window & 0x4040_4040_4040_4040) >> 1
}

#[inline]
pub(crate) fn fold_byte(byte: u8) -> u8 {
    byte | (byte & 0x40) >> 1
}

/// Counts the wildcard bits that remain in one byte of a literal after case folding.
///
/// For example, a case-insensitive letter has none. The alternatives in `( 00 | 20 )` also differ only in the case bit
/// (0x20), but folding does not merge them, so that bit counts.
pub(crate) fn unknown_bits(byte: u8, mask: u8) -> u32 {
    (!mask & !((byte & 0x40) >> 1)).count_ones()
}

fn value_of(four: u32) -> u8 {
    let [one, other] = slots(four);
    SKETCH[one].min(SKETCH[other])
}

fn decode_frequency(value: u8) -> f64 {
    static FREQUENCIES: LazyLock<[f64; 256]> =
        LazyLock::new(|| std::array::from_fn(|value| (value as f64 / STEPS + MIN_LOG_FREQUENCY).exp2()));
    FREQUENCIES[usize::from(value)]
}

/// Estimates how often a sequence of 3 or more case-folded bytes occurs, per file position.
pub(crate) fn frequency(bytes: &[u8]) -> f64 {
    match bytes.try_into() {
        Ok(bytes) => decode_frequency(value_of(three_byte_key(bytes))),
        Err(_) => combined_frequency(bytes.array_windows().map(|four| frequency_of_four(*four))),
    }
}

/// Estimates how often a sequence of 4 case-folded bytes occurs, per file position.
pub(crate) fn frequency_of_four(four: [u8; 4]) -> f64 {
    decode_frequency(value_of(u32::from_le_bytes(four)))
}

/// Estimates the frequency of a longer sequence from the frequencies of its 4-byte windows.
pub(crate) fn combined_frequency(
    window_frequencies: impl DoubleEndedIterator<Item = f64> + ExactSizeIterator + Clone,
) -> f64 {
    let rarest = window_frequencies.clone().fold(1.0, f64::min);
    let (Some(first), Some(last), true) =
        (window_frequencies.clone().next(), window_frequencies.clone().next_back(), window_frequencies.len() > 4)
    else {
        return rarest;
    };
    // Requiring both the first and the last window makes the sequence rarer. The two are correlated, so the plain
    // product of their frequencies would be too low.
    rarest.min((first * last).sqrt()).min(first * last * 1000.0)
}
