//! Estimates how often short byte sequences occur in files.
//!
//! The estimates decide which literals to search for, and which search method to use. They affect speed, never results.
//!
//! `examples/learn.rs` generated `byte_frequency.bin` from programs, libraries and text files. It is a sketch with 2
//! rows of slots, and a lookup returns the smaller of the 2 values.

use std::sync::LazyLock;

const SLOT_BITS: u32 = 17;
const SLOTS: usize = 1 << SLOT_BITS;
pub const SKETCH_BYTES: usize = 2 * SLOTS;
static SKETCH: &[u8; SKETCH_BYTES] = include_bytes!("byte_frequency.bin");

/// Steps of the logarithmic scale per factor of 2.
const STEPS: f64 = 8.0;
/// Base-2 logarithm of the lowest frequency that the sketch can represent.
const MIN_LOG_FREQUENCY: f64 = -26.0;

/// Returns the sketch key for 3 case-folded bytes. They are padded to 4 bytes with `A`, which cannot occur in folded
/// input.
pub fn three_byte_key([one, two, three]: [u8; 3]) -> u32 {
    u32::from_le_bytes([one, two, three, b'A'])
}

/// Returns the sketch slots for 4 folded bytes.
pub fn slots(four: u32) -> [usize; 2] {
    let slot = |multiplier: u32| (four.wrapping_mul(multiplier) >> (32 - SLOT_BITS)) as usize;
    [slot(0x9e37_79b1), SLOTS + slot(0x85eb_ca77)]
}

/// Converts a frequency per position to a sketch value.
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

/// Returns how many bits of a literal's byte are unknown after case folding.
///
/// The case bit is ignored only in bytes that are folded. It still matters in `( 00 | 20 )`, for example.
pub(crate) fn unknown_bits(byte: u8, mask: u8) -> u32 {
    (!mask & !((byte & 0x40) >> 1)).count_ones()
}

fn value_of(four: u32) -> u8 {
    let [one, other] = slots(four);
    SKETCH[one].min(SKETCH[other])
}

fn decode_frequency(value: u8) -> f64 {
    static SHARES: LazyLock<[f64; 256]> =
        LazyLock::new(|| std::array::from_fn(|value| (value as f64 / STEPS + MIN_LOG_FREQUENCY).exp2()));
    SHARES[usize::from(value)]
}

/// Estimates the frequency per position of 3 or more folded bytes.
pub(crate) fn frequency(bytes: &[u8]) -> f64 {
    match bytes.try_into() {
        Ok(bytes) => decode_frequency(value_of(three_byte_key(bytes))),
        Err(_) => combined_frequency(bytes.array_windows().map(|four| frequency_of_four(*four))),
    }
}

/// Estimates the frequency per position of 4 folded bytes.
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
    // Two rare halves are rarer together, but they are correlated, so the plain product would be too low.
    rarest.min((first * last).sqrt()).min(first * last * 1000.0)
}
