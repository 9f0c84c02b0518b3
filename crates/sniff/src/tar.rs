//! Recognizes tar files, and reads the numbers in their headers.

use memchr::memchr;

pub const BLOCK_BYTES: usize = 512;
pub type Block = [u8; BLOCK_BYTES];

/// Returns whether `head` starts like a tar file.
pub fn detect(head: &[u8]) -> bool {
    // The V7 format has no signature, only a checksum.
    head.first_chunk().is_some_and(|block| has_signature(block) || entry_size(block).is_some())
}

/// Returns the size of the entry that `block` describes, or `None` if it is not a header with a valid checksum.
pub fn entry_size(block: &Block) -> Option<u64> {
    let field = &block[148..156];
    let expected = number(field).filter(|sum| *sum > 0)?;
    let sum = |value: fn(u8) -> i32| {
        let total = |bytes: &[u8]| bytes.iter().map(|byte| value(*byte)).sum::<i32>();
        u64::try_from(total(block) - total(field) + 8 * i32::from(b' ')).ok()
    };
    // Some old programs add up signed bytes.
    if sum(i32::from) != Some(expected) && sum(|byte| i32::from(byte.cast_signed())) != Some(expected) {
        return None;
    }
    number(&block[124..136])
}

fn has_signature(block: &Block) -> bool {
    matches!(&block[257..265], b"ustar\x0000" | b"ustar  \0")
}

/// Parses a numeric field, which is octal, or big-endian binary if its first byte is 0x80.
pub fn number(field: &[u8]) -> Option<u64> {
    match field {
        [0x80, rest @ ..] => digits(rest.iter().copied(), 256),
        _ => digits(until_nul(field).trim_ascii().iter().map(|digit| digit.wrapping_sub(b'0')), 8),
    }
}

/// Parses a decimal number without a sign.
pub fn decimal(text: &[u8]) -> Option<u64> {
    digits(text.iter().map(|digit| digit.wrapping_sub(b'0')), 10)
}

fn digits(digits: impl Iterator<Item = u8>, base: u64) -> Option<u64> {
    digits.map(u64::from).try_fold(
        0_u64,
        |value, digit| {
            if digit < base { value.checked_mul(base)?.checked_add(digit) } else { None }
        },
    )
}

/// Returns the bytes before the first zero byte.
pub fn until_nul(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr(0, bytes).unwrap_or(bytes.len())]
}
