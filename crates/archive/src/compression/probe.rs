//! Recognizes LZMA, zlib and Brotli streams, which have weak signatures or none, by decoding their start.

use types::ArchiveProblem;

use super::Codec;
use crate::source::{le32, le64};

pub(super) const LZMA_HEADER_BYTES: usize = 13;
/// The properties that LZMA encoders use by default: `lc=3`, `lp=0` and `pb=2`.
const LZMA_DEFAULT_PROPERTIES: u8 = 0x5d;
const LZMA_MAX_PROPERTIES: u8 = 224;
const LZMA_MAX_SIZE: u64 = 1 << 40;
/// Data of another kind practically always causes an error within this many bytes.
const CONVINCING_INPUT_BYTES: usize = 64;
/// Decoding stops after this much input, so that a short stream can prove itself by reaching its end.
const INPUT_BYTES: usize = 256;
const OUTPUT_BYTES: usize = 1 << 20;
/// The test for text runs for each concatenated stream, so it must not read the rest of the file.
const TEXT_BYTES: usize = 4 << 10;

pub(super) fn is_zlib(bytes: &[u8]) -> bool {
    has_zlib_header(bytes) && decodes(Codec::Zlib, bytes)
}

pub(super) fn has_zlib_header(bytes: &[u8]) -> bool {
    const HAS_DICTIONARY: u8 = 1 << 5;
    let [method, flags, ..] = *bytes else { return false };
    // The method is Deflate with a window of at most 32 KiB.
    method & 0x8f == 8 && flags & HAS_DICTIONARY == 0 && u16::from_be_bytes([method, flags]).is_multiple_of(31)
}

pub(super) fn is_lzma(bytes: &[u8]) -> bool {
    let (Some(code), Some(dictionary), Some(size)) = (le64(bytes, LZMA_HEADER_BYTES), le32(bytes, 1), le64(bytes, 5))
    else {
        return false;
    };
    // The range coder's first byte is always 0.
    if code & 0xff != 0 || bytes[0] > LZMA_MAX_PROPERTIES {
        return false;
    }
    let is_default = bytes[0] == LZMA_DEFAULT_PROPERTIES;
    // Encoders round the dictionary up to 2^n or 3 × 2^n bytes, or to whole MiB.
    let is_round =
        dictionary >= 4096 && (dictionary >> dictionary.trailing_zeros() <= 3 || dictionary.is_multiple_of(1 << 20));
    match size {
        // These 14 bytes are as reliable as a signature.
        u64::MAX if is_default && is_round => true,
        // Zeros decode without an error, so they prove nothing.
        _ if code == 0 => false,
        u64::MAX => decodes(Codec::Lzma, bytes),
        1..LZMA_MAX_SIZE => (is_default || is_round || dictionary == u32::MAX) && decodes(Codec::Lzma, bytes),
        _ => false,
    }
}

/// Returns whether `bytes` is a complete stream of `codec`, or has a convincing start.
pub(super) fn decodes(codec: Codec, bytes: &[u8]) -> bool {
    let (mut engine, input) = match codec.start(bytes) {
        (Ok(engine), input) => (engine, input),
        (Err(fault), _) => return fault.problem == ArchiveProblem::MemoryLimit,
    };
    let (mut consumed, mut produced, mut output) = (0, 0, [0; 4096]);
    loop {
        let rest = &input[consumed..];
        let step = engine.step(&rest[..rest.len().min(CONVINCING_INPUT_BYTES)], &mut output);
        consumed += step.consumed;
        produced += step.produced;
        // Arbitrary bytes often look like an uncompressed Brotli block, so such blocks prove nothing.
        let is_evidence = codec != Codec::Brotli || produced > consumed;
        let is_convincing = is_evidence && (consumed >= CONVINCING_INPUT_BYTES || produced >= OUTPUT_BYTES);
        let is_enough = is_evidence && (consumed >= INPUT_BYTES || produced >= OUTPUT_BYTES);
        match step.has_ended {
            Ok(true) => return consumed == input.len() || (produced > 0 && !is_text(bytes)),
            Ok(false) if !is_enough && step.consumed + step.produced > 0 => {}
            _ => return is_convincing && !is_text(bytes),
        }
    }
}

/// Returns whether `bytes` starts without control characters. Repetitive text can decode without an error for a long
/// time.
fn is_text(bytes: &[u8]) -> bool {
    bytes.iter().take(TEXT_BYTES).all(|byte| *byte >= b' ' || byte.is_ascii_whitespace())
}
