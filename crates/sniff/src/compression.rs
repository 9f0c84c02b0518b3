//! Recognizes the codecs of large containers. Codecs with weak signatures need a decoder, and are left to `archive`.

/// The signature of a compressed stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signature {
    Gzip,
    Bzip2,
    Xz,
    Zstd,
}

impl Signature {
    /// Returns the signature that `bytes` starts with.
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0x1f, 0x8b, 8, 0..0x20, ..] => Some(Self::Gzip),
            // In bzip2, the file signature is followed by a block signature or an end-of-stream signature.
            [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..] => {
                (rest.starts_with(b"1AY&SY") || rest.starts_with(b"\x17\x72\x45\x38\x50\x90")).then_some(Self::Bzip2)
            }
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some(Self::Xz),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Self::Zstd),
            _ => None,
        }
    }
}

/// Returns the length of the skippable zstd or LZ4 frame at the start of `bytes`, if there is one.
pub fn skippable_frame_bytes(bytes: &[u8]) -> Option<u64> {
    let (magic, rest) = bytes.split_first_chunk()?;
    if u32::from_le_bytes(*magic) & !0xf != 0x184d_2a50 {
        return None;
    }
    Some(8 + u64::from(u32::from_le_bytes(*rest.first_chunk()?)))
}

/// Returns whether `head` starts like a gzip, bzip2, xz or zstd file.
pub(crate) fn has_signature(head: &[u8]) -> bool {
    Signature::detect(head).is_some() || skippable_frame_bytes(head).is_some()
}
