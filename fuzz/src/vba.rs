//! Fuzzes the decompression of VBA streams. No chunk may exceed its size limit, and the first half of a stream must
//! decompress to a prefix of the whole content.

// Include this one file, because the `unpack` target is unlikely to build an OLE file around a stream.
#[path = "../../crates/archive/src/ole/vba_compression.rs"]
mod vba_compression;

use vba_compression::{CHUNK_BYTES, Defect, decompress};

pub(crate) fn check(stream: &[u8]) {
    assert!(content(stream).starts_with(&content(&stream[..stream.len() / 2])));
}

/// Returns the content up to the first defect.
fn content(stream: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    let _: Result<(), Defect> = decompress(stream, |chunk| {
        assert!(chunk.len() <= CHUNK_BYTES);
        content.extend_from_slice(chunk);
        Ok(())
    });
    content
}
