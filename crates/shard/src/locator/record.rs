//! Parses records in RocksDB data blocks as [`crate::Writer`] writes them, without key prefix compression.
//!
//! In RocksDB's format, a record is 3 varints (shared key length, unshared key length and value length), the key and
//! the value. The key ends with 8 bytes that hold the sequence number and type.

use std::ops::Range;

/// Maximum size of a record header: 3 varints of up to 5 bytes.
pub(super) const MAX_HEADER_BYTES: usize = 15;
/// The 8 bytes that RocksDB appends to each key in an SST file written for ingestion: sequence number 0 and type 1
/// (value).
pub(super) const KEY_SUFFIX: [u8; 8] = [1, 0, 0, 0, 0, 0, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordHeader {
    /// Size of the header itself (3 varints), in bytes.
    pub(super) bytes: usize,
    /// Size of the key in bytes, including `KEY_SUFFIX`.
    pub(super) key: usize,
    pub(super) value: usize,
}

impl RecordHeader {
    pub(super) fn record_bytes(self) -> usize {
        self.bytes + self.key + self.value
    }
}

pub(super) struct Parts {
    pub(super) key: Range<usize>,
    pub(super) value: Range<usize>,
}

/// Parses the record header at the start of `bytes`. Returns `None` if the header is invalid or the record uses key
/// prefix compression.
pub(super) fn parse_header(bytes: &[u8]) -> Option<RecordHeader> {
    if bytes.first() != Some(&0) {
        return None;
    }
    let (key, after_key) = varint(bytes, 1)?;
    let (value, end) = varint(bytes, after_key)?;
    (key >= KEY_SUFFIX.len()).then_some(RecordHeader { bytes: end, key, value })
}

/// Returns the key and value ranges of a complete record.
pub(super) fn parse(record: &[u8]) -> Option<Parts> {
    let header = parse_header(record)?;
    let key_end = header.bytes + header.key;
    (header.record_bytes() == record.len() && record[key_end - KEY_SUFFIX.len()..key_end] == KEY_SUFFIX)
        .then(|| Parts { key: header.bytes..key_end - KEY_SUFFIX.len(), value: key_end..record.len() })
}

/// Decodes the varint at `at` and returns its value and end offset.
fn varint(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let mut number = 0_u64;
    for (range, &byte) in bytes.get(at..)?.iter().take(5).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * range);
        if byte < 0x80 {
            return Some((usize::try_from(number).ok()?, at + range + 1));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_key_and_value_of_a_record() {
        let record = [&[0, 8 + 3, 2][..], b"key", &KEY_SUFFIX, b"vv"].concat();
        let parts = parse(&record).unwrap();
        assert_eq!((&record[parts.key], &record[parts.value]), (&b"key"[..], &b"vv"[..]));
        assert_eq!(varint(&[0xac, 0x02], 0), Some((300, 2)));
    }

    #[test]
    fn rejects_incomplete_or_unsupported_records() {
        let record = [&[0, 8 + 3, 2][..], b"key", &KEY_SUFFIX, b"vv"].concat();
        assert!(parse(&record[..record.len() - 1]).is_none(), "truncated");
        assert!(parse(&[&[1, 8 + 3, 2][..], &record[3..]].concat()).is_none(), "prefix-compressed key");
        assert!(parse(&[&[0, 7, 6][..], &record[3..]].concat()).is_none(), "key without its suffix");
        let mut deleted = record.clone();
        deleted[6] = 0;
        assert!(parse(&deleted).is_none(), "deletion marker");
        assert!(parse_header(&[0, 0x80, 0x80, 0x80, 0x80, 0x80, 1]).is_none() && parse_header(&[]).is_none());
    }
}
