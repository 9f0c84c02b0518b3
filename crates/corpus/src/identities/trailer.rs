//! A zstd skippable frame (RFC 8878) that follows the rows, and is found from its end.
//!
//! ```text
//! magic, 4 bytes | length, u32 | body | checksum, 32 bytes | bytes of the body, u32
//! ```
//!
//! The checksum also covers the digest of the rows.

use types::Digest;

use super::encoding::push_len;

const CHECKSUM_BYTES: usize = 32;

/// Returns a digest to use in place of `rows`, so that a frame's checksum also covers its `magic`.
///
/// Otherwise, a damaged magic could make the frame pass as one of another kind. The frames of release 0.6 use `rows`.
pub(super) fn with_magic(magic: u32, rows: &Digest) -> Digest {
    Digest::of_parts([&rows.as_bytes()[..], &magic.to_le_bytes()[..]])
}

pub(crate) fn encode(magic: u32, rows: &Digest, body: &[u8]) -> Vec<u8> {
    let mut frame = magic.to_le_bytes().to_vec();
    push_len(&mut frame, body.len() + CHECKSUM_BYTES + size_of::<u32>());
    frame.extend_from_slice(body);
    frame.extend_from_slice(Digest::of_parts([&rows.as_bytes()[..], body]).as_bytes());
    push_len(&mut frame, body.len());
    frame
}

/// Removes the frame at the end of `bytes`, and returns its body. Does nothing if there is no intact one.
pub(crate) fn take<'b>(magic: u32, rows: &Digest, bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let whole = *bytes;
    let (rest, length) = whole.split_last_chunk()?;
    let (rest, _) = rest.split_last_chunk::<CHECKSUM_BYTES>()?;
    let body = &rest[rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?..];
    *bytes = whole.strip_suffix(encode(magic, rows, body).as_slice())?;
    Some(body)
}
