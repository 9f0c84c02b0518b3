//! The stored content hashes of a segment's files.

use bytes::Bytes;
use types::{Digest, FileOrdinal, MAX_SEGMENT_FILES};

use crate::{
    Error,
    frame::{self, Kind},
    non_archives::NonArchives,
};

const KIND: Kind = Kind { name: "a hashes object", tag: b'H', format: 1 };
const HASH_BYTES: usize = 32;
/// Encoded size per file: a presence byte and the hash.
const ROW_BYTES: usize = 1 + HASH_BYTES;

/// The SHA-256 of each file of a segment, by ordinal. The first scan computes the hashes, because listings do not read
/// file contents. Unreadable files have no hash.
///
/// The same object records which files are [known not to be archives](Self::is_non_archive).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hashes(pub Vec<Option<Digest>>, NonArchives);

impl Hashes {
    /// Creates a list of hashes. Any of the files may be an archive.
    pub fn new(hashes: Vec<Option<Digest>>) -> Self {
        Self(hashes, NonArchives::default())
    }

    /// Creates the list of hashes for a segment with `files` files. Every hash is initially unknown.
    pub fn unknown(files: usize) -> Self {
        Self::new(vec![None; files])
    }

    pub fn get(&self, file: FileOrdinal) -> Option<Digest> {
        *self.0.get(file.0 as usize)?
    }

    /// Sets a file's hash. Panics if the segment has no such file.
    pub fn set(&mut self, file: FileOrdinal, hash: Digest) {
        self.0[file.0 as usize] = Some(hash);
    }

    /// Returns whether a scan found that the file is in none of the archive formats that this release supports.
    pub fn is_non_archive(&self, file: FileOrdinal) -> bool {
        self.1.0.contains(&file)
    }

    /// Records that a file is not an archive.
    pub fn set_non_archive(&mut self, file: FileOrdinal) {
        self.1.0.insert(file);
    }

    /// Forgets that a file is not an archive, because a newer release has found members in it.
    pub fn clear_non_archive(&mut self, file: FileOrdinal) {
        self.1.0.remove(&file);
    }

    /// Encodes the hashes for storage. Panics if there are more hashes than the maximum number of files in a segment.
    pub fn encode(&self) -> Bytes {
        assert!(self.0.len() <= MAX_SEGMENT_FILES, "too many hashes for one segment: {}", self.0.len());
        let mut payload = Vec::with_capacity(self.0.len() * ROW_BYTES);
        for hash in &self.0 {
            payload.push(u8::from(hash.is_some()));
            payload.extend_from_slice(hash.unwrap_or(Digest::from_bytes([0; HASH_BYTES])).as_bytes());
        }
        let (digest, object) = frame::pack(KIND, &payload);
        [&object[..], &self.1.encode(&digest, self.0.len())[..]].concat().into()
    }

    /// Decodes a stored object. Fails with [`Error::Format`] for another kind of object or a newer format, and with
    /// [`Error::Corrupt`] if the object is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (digest, payload) = frame::unpack(KIND, MAX_SEGMENT_FILES * ROW_BYTES, bytes)?;
        let (rows, []) = payload.as_chunks::<ROW_BYTES>() else {
            return Err(Error::Corrupt { reason: "the list of hashes has an invalid length" });
        };
        let parse = |&[present, ref hash @ ..]: &[u8; ROW_BYTES]| match present {
            0 => Ok(None),
            1 => Ok(Some(Digest::from_bytes(*hash))),
            _ => Err(Error::Corrupt { reason: "invalid presence flag for a hash" }),
        };
        let hashes = rows.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self(hashes, NonArchives::decode(&digest, rows.len(), bytes)))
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
    fn non_archives_round_trip_and_do_not_change_what_older_releases_read() {
        let plain = Hashes::new(vec![Some(Digest::of(b"a")); MAX_SEGMENT_FILES]);
        let mut marked = plain.clone();
        marked.set_non_archive(FileOrdinal(9));
        let decoded = Hashes::decode(&marked.encode()).unwrap();
        assert_eq!([8, 9].map(|file| decoded.is_non_archive(FileOrdinal(file))), [false, true]);
        assert_eq!(decoded, marked);
        let unpack = |hashes: &Hashes| frame::unpack(KIND, MAX_SEGMENT_FILES * ROW_BYTES, &hashes.encode()).unwrap();
        assert!(unpack(&marked) == unpack(&plain));
    }

    #[test]
    fn rejects_corrupt_object() {
        let bytes = Hashes::new(vec![Some(Digest::of(b"a")); 20]).encode();
        for len in 0..bytes.len() {
            assert!(Hashes::decode(&bytes[..len]).is_err(), "cut to {len} bytes");
        }
        for payload in [&[1; ROW_BYTES - 1][..], &[2; ROW_BYTES], &vec![0; (MAX_SEGMENT_FILES + 1) * ROW_BYTES]] {
            assert!(matches!(Hashes::decode(&frame::pack(KIND, payload).1), Err(Error::Corrupt { .. })));
        }
    }
}
