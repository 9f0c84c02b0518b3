//! Decompresses VBA streams, as specified in section 2.4.1 of MS-OVBA.
//!
//! A stream is a sequence of independent chunks, each of which expands to at most 4 KiB. A compressed chunk consists of
//! groups of 8 tokens. A flag byte before each group says which tokens are literal bytes and which copy earlier output.
//!
//! The fuzz target includes this file, so it uses only the standard library.

const SIGNATURE: u8 = 1;
pub(super) const CHUNK_BYTES: usize = 4096;
const CHUNK_SIZE_MASK: u16 = 0x0fff;
const CHUNK_IS_STORED: u16 = 0x3000;
const CHUNK_IS_COMPRESSED: u16 = 0xb000;
const MIN_COPY_BYTES: usize = 3;
const MIN_DISTANCE_BITS: u32 = 4;

/// The reason why the rest of a stream cannot be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    Invalid,
    Truncated,
}

/// Calls `emit` with the content of each chunk. Of a chunk with a defect, it gets the part before the defect.
pub(super) fn decompress<E: From<Defect>>(
    stream: &[u8],
    mut emit: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut rest = stream.strip_prefix(&[SIGNATURE]).ok_or(Defect::Invalid)?;
    let mut output = Vec::with_capacity(CHUNK_BYTES);
    while let Some((header, body)) = rest.split_first_chunk() {
        let header = u16::from_le_bytes(*header);
        let size = usize::from(header & CHUNK_SIZE_MASK) + 1;
        // The specification ends a chunk at the end of the stream, so an overstated size must not hide its content.
        let chunk;
        (chunk, rest) = body.split_at(size.min(body.len()));
        let (is_valid, content) = match header & !CHUNK_SIZE_MASK {
            CHUNK_IS_STORED => (true, chunk),
            CHUNK_IS_COMPRESSED => (expand(chunk, &mut output).is_some(), output.as_slice()),
            _ => return Err(Defect::Invalid.into()),
        };
        emit(content)?;
        if chunk.len() < size {
            return Err(Defect::Truncated.into());
        }
        if !is_valid {
            return Err(Defect::Invalid.into());
        }
    }
    Ok(())
}

/// Replaces `output` with the content of a compressed chunk. Returns `None` at the first invalid token.
fn expand(mut chunk: &[u8], output: &mut Vec<u8>) -> Option<()> {
    output.clear();
    while let Some(&flags) = chunk.split_off_first() {
        for bit in 0..8 {
            let Some(&first) = chunk.split_off_first() else { break };
            if flags >> bit & 1 == 0 {
                output.push(first);
            } else {
                let token = usize::from(u16::from_le_bytes([first, *chunk.split_off_first()?]));
                // The distance has as many of the high bits as it needs to reach the start of the chunk.
                let length_bits = 16 - output.len().next_power_of_two().ilog2().max(MIN_DISTANCE_BITS);
                let start = output.len().checked_sub((token >> length_bits) + 1)?;
                let length = (token & ((1 << length_bits) - 1)) + MIN_COPY_BYTES;
                // The copy may overlap its own output.
                for from in start..start + length {
                    output.push(output[from]);
                }
            }
            if output.len() > CHUNK_BYTES {
                output.truncate(CHUNK_BYTES);
                return None;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(chunk: &[u8]) -> (Vec<u8>, bool) {
        let mut output = Vec::new();
        let is_valid = expand(chunk, &mut output).is_some();
        (output, is_valid)
    }

    fn decompressed(stream: &[u8]) -> (Vec<u8>, Result<(), Defect>) {
        let mut output = Vec::new();
        let result = decompress(stream, |chunk| {
            output.extend_from_slice(chunk);
            Ok(())
        });
        (output, result)
    }

    #[test]
    fn overstated_size_does_not_hide_the_last_chunk() {
        assert_eq!(decompressed(b"\x01\x03\xb0\x00Sub"), (b"Sub".to_vec(), Ok(())));
        assert_eq!(decompressed(b"\x01\xff\xbf\x00Sub"), (b"Sub".to_vec(), Err(Defect::Truncated)));
        assert_eq!(decompressed(b"\x01\xff\x3fSub"), (b"Sub".to_vec(), Err(Defect::Truncated)));
    }

    #[test]
    fn copy_can_overlap_its_output() {
        assert_eq!(expanded(b"\x04ab\x02\x10"), (b"abababa".to_vec(), true));
    }

    #[test]
    fn distance_gains_a_bit_after_16_bytes() {
        let after_16 = expanded(b"\x00abcdefgh\x00ijklmnop\x01\x00\xf0");
        assert_eq!(after_16, (b"abcdefghijklmnopabc".to_vec(), true));
        let after_17 = expanded(b"\x00abcdefgh\x00ijklmnop\x02q\x00\x80");
        assert_eq!(after_17, (b"abcdefghijklmnopqabc".to_vec(), true));
    }

    #[test]
    fn output_before_an_invalid_token_is_kept() {
        assert_eq!(expanded(b"\x04ab\x00\x20"), (b"ab".to_vec(), false), "the copy starts before the chunk");
        assert_eq!(expanded(b"\x04ab\x00"), (b"ab".to_vec(), false), "the token is cut off");
    }

    #[test]
    fn chunk_expands_to_at_most_4_kib() {
        assert_eq!(expanded(b"\x02a\xfc\x0f"), (vec![b'a'; CHUNK_BYTES], true));
        assert_eq!(expanded(b"\x02a\xfd\x0f"), (vec![b'a'; CHUNK_BYTES], false));
    }
}
