//! Encodes and decodes one block of a catalog.

use bytes::Bytes;
use types::{Digest, FileOrdinal, SegmentOrdinal};

use super::CatalogEntry;
use crate::{
    Error, FileEntry, ctimes,
    frame::{self, FieldReader, Kind},
    manifest::push_string,
};

const KIND: Kind = Kind { name: "a catalog block", tag: b'B', format: 1 };
/// Target uncompressed size of a block, about 700 typical entries. A block grows beyond this size to keep entries with
/// the same key together.
const TARGET_BYTES: usize = 64 << 10;
const MAX_BYTES: usize = 16 << 20;

/// Encodes a prefix of `entries` as one block. Returns the number of entries encoded, and the block's digest and bytes.
pub(super) fn encode(entries: &[CatalogEntry]) -> (usize, Digest, Bytes) {
    let (mut payload, mut count) = (Vec::with_capacity(TARGET_BYTES + 256), 0);
    for same_key in entries.chunk_by(|a, b| a.key == b.key) {
        for CatalogEntry { key, segment, file, size, etag, ctime_ns } in same_key {
            push_string(&mut payload, key, FileEntry::MAX_KEY_BYTES);
            payload.extend_from_slice(&segment.0.to_le_bytes());
            payload.extend_from_slice(&file.0.to_le_bytes());
            payload.extend_from_slice(&size.to_le_bytes());
            push_string(&mut payload, etag.as_bytes(), FileEntry::MAX_ETAG_BYTES);
            payload.extend_from_slice(&ctime_ns.unwrap_or(ctimes::UNKNOWN).to_le_bytes());
        }
        count += same_key.len();
        if payload.len() >= TARGET_BYTES {
            break;
        }
    }
    let (digest, bytes) = frame::pack(KIND, &payload);
    (count, digest, bytes)
}

pub(super) fn decode(expected: &Digest, bytes: &[u8]) -> Result<Vec<CatalogEntry>, Error> {
    let (found, payload) = frame::unpack(KIND, MAX_BYTES, bytes)?;
    if found != *expected {
        return Err(Error::Corrupt { reason: "the block belongs to another catalog" });
    }
    parse(&payload).ok_or(Error::Corrupt { reason: "invalid file list" })
}

fn parse(payload: &[u8]) -> Option<Vec<CatalogEntry>> {
    let (mut fields, mut entries) = (FieldReader(payload), Vec::new());
    while !fields.is_empty() {
        entries.push(CatalogEntry {
            key: fields.string(FileEntry::MAX_KEY_BYTES)?.to_vec(),
            segment: SegmentOrdinal(u32::from_le_bytes(fields.array()?)),
            file: FileOrdinal(u32::from_le_bytes(fields.array()?)),
            size: u64::from_le_bytes(fields.array()?),
            etag: str::from_utf8(fields.string(FileEntry::MAX_ETAG_BYTES)?).ok()?.to_owned(),
            ctime_ns: Some(i64::from_le_bytes(fields.array()?)).filter(|ns| *ns != ctimes::UNKNOWN),
        });
    }
    entries.is_sorted_by(|a, b| a.key <= b.key).then_some(entries)
}
