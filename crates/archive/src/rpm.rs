//! Reads RPM packages: skips their two headers, and streams the cpio archive that follows.

use crate::{
    compression::Codec,
    cpio,
    error::{Fault, Result},
    source::{array, to_usize},
    walker::Walker,
};

const SIGNATURE: &[u8] = b"\xed\xab\xee\xdb";
const LEAD_BYTES: usize = 96;
const HEADER_SIGNATURE: [u8; 4] = *b"\x8e\xad\xe8\x01";

pub(crate) fn detect(head: &[u8]) -> bool {
    head.starts_with(SIGNATURE) && array(head, LEAD_BYTES) == Some(HEADER_SIGNATURE)
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let payload = payload(bytes).ok_or_else(|| Fault::damaged("invalid or truncated RPM header"))?;
    match Codec::detect(payload) {
        Some(codec) => {
            let mut decoder = codec.decoder(payload, walker.deadline());
            cpio::unpack_stream(&mut decoder, walker)?;
            // Reading to the end also verifies the checksum.
            let rest = walker.read(&mut decoder)?;
            walker.trailing(rest.bytes())?;
            walker.trailing(decoder.trailing())?;
            rest.fault.clone().map_or(Ok(()), |fault| Err(fault.into()))
        }
        None if payload.starts_with(b"07070") => cpio::unpack(payload, walker),
        None => Err(Fault::unsupported("RPM payload format").into()),
    }
}

fn payload(bytes: &[u8]) -> Option<&[u8]> {
    let signatures_end = header_end(bytes, LEAD_BYTES)?;
    let payload = &bytes[header_end(bytes, signatures_end.next_multiple_of(8))?..];
    (!payload.is_empty()).then_some(payload)
}

/// Returns the end offset of the header at `start`. A header consists of 16 fixed bytes, 16 bytes per tag, and the
/// tags' values.
fn header_end(bytes: &[u8], start: usize) -> Option<usize> {
    let field = |offset| array(bytes, start + offset).map(u32::from_be_bytes).map(u64::from);
    let end = to_usize(start as u64 + 16 + 16 * field(8)? + field(12)?);
    (array(bytes, start) == Some(HEADER_SIGNATURE) && end <= bytes.len()).then_some(end)
}
