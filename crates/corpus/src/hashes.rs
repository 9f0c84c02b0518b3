//! The stored content hashes of a segment's files.

use bytes::Bytes;
use types::{Digest, FileOrdinal, MAX_SEGMENT_FILES};

use crate::{
    Error,
    frame::{self, Kind},
};

const KIND: Kind = Kind { name: "a hashes object", tag: b'H', format: 1 };
const HASH_BYTES: usize = 32;
/// Encoded size per file: a presence byte and the hash.
const ROW_BYTES: usize = 1 + HASH_BYTES;

/// The SHA-256 of each file of a segment, by ordinal. The first scan computes the hashes, because listings do not read
/// file contents. Unreadable files have no hash.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hashes(pub Vec<Option<Digest>>);

impl Hashes {
    /// Creates the list of hashes for a segment with `files` files. Every hash is initially unknown.
    pub fn unknown(files: usize) -> Self {
        Self(vec![None; files])
    }

    pub fn get(&self, file: FileOrdinal) -> Option<Digest> {
        *self.0.get(file.0 as usize)?
    }

    /// Sets a file's hash. Panics if the segment has no such file.
    pub fn set(&mut self, file: FileOrdinal, hash: Digest) {
        self.0[file.0 as usize] = Some(hash);
    }

    /// Encodes the hashes for storage. Panics if there are more hashes than the maximum number of files in a segment.
    pub fn encode(&self) -> Bytes {
        assert!(self.0.len() <= MAX_SEGMENT_FILES, "too many hashes for one segment: {}", self.0.len());
        let mut payload = Vec::with_capacity(self.0.len() * ROW_BYTES);
        for hash in &self.0 {
            payload.push(u8::from(hash.is_some()));
            payload.extend_from_slice(hash.unwrap_or(Digest::from_bytes([0; HASH_BYTES])).as_bytes());
        }
        frame::pack(KIND, &payload).1
    }

    /// Decodes a stored object. Fails with [`Error::Format`] for another kind of object or a newer format, and with
    /// [`Error::Corrupt`] if the object is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (_, payload) = frame::unpack(KIND, MAX_SEGMENT_FILES * ROW_BYTES, bytes)?;
        let (rows, []) = payload.as_chunks::<ROW_BYTES>() else {
            return Err(Error::Corrupt { reason: "the list of hashes has an invalid length" });
        };
        let parse = |&[present, ref hash @ ..]: &[u8; ROW_BYTES]| match present {
            0 => Ok(None),
            1 => Ok(Some(Digest::from_bytes(*hash))),
            _ => Err(Error::Corrupt { reason: "invalid presence flag for a hash" }),
        };
        rows.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn present_and_missing_hashes_round_trip() {
        let mut hashes = Hashes::unknown(3);
        hashes.set(FileOrdinal(1), Digest::of(b"one"));
        let decoded = Hashes::decode(&hashes.encode()).unwrap();
        assert_eq!(decoded, hashes);
        assert_eq!(decoded.get(FileOrdinal(1)), Some(Digest::of(b"one")));
        assert_eq!((decoded.get(FileOrdinal(0)), decoded.get(FileOrdinal(3))), (None, None));
    }

    #[test]
    fn rejects_corrupt_object() {
        let bytes = Hashes(vec![Some(Digest::of(b"a")); 20]).encode();
        for len in 0..bytes.len() {
            assert!(Hashes::decode(&bytes[..len]).is_err(), "cut to {len} bytes");
        }
        for payload in [&[1; ROW_BYTES - 1][..], &[2; ROW_BYTES], &vec![0; (MAX_SEGMENT_FILES + 1) * ROW_BYTES]] {
            assert!(matches!(Hashes::decode(&frame::pack(KIND, payload).1), Err(Error::Corrupt { .. })));
        }
    }
}
