//! Stores the change times (ctime) of a segment's files, to detect writes that leave the etag unchanged.
//!
//! Every write updates a file's ctime, and users cannot set it back. However, `chmod`, `chown`, `ln` and `mv` update it
//! too, without changing the content. A new ctime is therefore only a reason to compare contents, and is not part of
//! the manifest.

use bytes::Bytes;
use types::{Digest, FileOrdinal, MAX_SEGMENT_FILES};

use crate::{
    Error,
    frame::{self, Kind},
};

const KIND: Kind = Kind { name: "a ctimes object", tag: b'C', format: 1 };
const ROW_BYTES: usize = size_of::<i64>();
/// Sentinel for an unknown change time. It falls in the year 1677, so no file has it.
pub(crate) const UNKNOWN: i64 = i64::MIN;

/// The change time of a file as a listing saw it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ctime {
    /// Nanoseconds since 1970.
    pub ns: i64,
    /// Whether the change time equals the modification time. If so, nothing has touched the file since its last write,
    /// and the file's etag already reflects that write.
    pub is_mtime: bool,
}

/// The change times (ctime) of a segment's files, indexed by file ordinal.
///
/// Each value is the latest ctime at which the file was known to have the content that was scanned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ctimes(Vec<i64>);

impl Ctimes {
    /// Creates the list of change times for a segment with `files` files. All change times are initially unknown.
    pub fn unknown(files: usize) -> Self {
        Self(vec![UNKNOWN; files])
    }

    /// Returns the number of files.
    pub fn files(&self) -> usize {
        self.0.len()
    }

    pub fn get(&self, file: FileOrdinal) -> Option<i64> {
        self.0.get(file.0 as usize).copied().filter(|ns| *ns != UNKNOWN)
    }

    /// Sets a file's change time. Panics if the segment has no such file.
    pub fn set(&mut self, file: FileOrdinal, ns: i64) {
        self.0[file.0 as usize] = ns;
    }

    /// Returns a 32-bit hash of the change times, for [`crate::Manifest::discriminator`].
    pub fn fingerprint(&self) -> u32 {
        let [a, b, c, d, ..] = *Digest::of(&self.payload()).as_bytes();
        u32::from_le_bytes([a, b, c, d])
    }

    pub fn encode(&self) -> Bytes {
        frame::pack(KIND, &self.payload()).1
    }

    /// Decodes stored change times. Fails with [`Error::Format`] for another kind of object or a newer format, and with
    /// [`Error::Corrupt`] for corrupt data.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (_, payload) = frame::unpack(KIND, MAX_SEGMENT_FILES * ROW_BYTES, bytes)?;
        let (rows, []) = payload.as_chunks::<ROW_BYTES>() else {
            return Err(Error::Corrupt { reason: "the list of change times has an invalid length" });
        };
        Ok(rows.iter().copied().map(i64::from_le_bytes).collect())
    }

    fn payload(&self) -> Vec<u8> {
        self.0.iter().flat_map(|ns| ns.to_le_bytes()).collect()
    }
}

impl FromIterator<i64> for Ctimes {
    fn from_iter<I: IntoIterator<Item = i64>>(nanoseconds: I) -> Self {
        Self(nanoseconds.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_and_unknown_times_round_trip() {
        let mut ctimes = Ctimes::unknown(3);
        ctimes.set(FileOrdinal(0), -5);
        ctimes.set(FileOrdinal(2), 1_700_000_000_123_456_789);
        let decoded = Ctimes::decode(&ctimes.encode()).unwrap();
        let times = [0, 1, 2, 3].map(|file| decoded.get(FileOrdinal(file)));
        assert_eq!(times, [Some(-5), None, Some(1_700_000_000_123_456_789), None]);
    }

    #[test]
    fn rejects_corrupt_object() {
        let bytes = (0..20).collect::<Ctimes>().encode();
        for len in 0..bytes.len() {
            assert!(Ctimes::decode(&bytes[..len]).is_err(), "cut to {len} bytes");
        }
        for payload in [&[1; ROW_BYTES - 1][..], &vec![0; (MAX_SEGMENT_FILES + 1) * ROW_BYTES]] {
            assert!(matches!(Ctimes::decode(&frame::pack(KIND, payload).1), Err(Error::Corrupt { .. })));
        }
    }
}
