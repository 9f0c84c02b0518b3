//! The stored form of [`Identities::versions`](super::Identities::versions).
//!
//! The IDs follow the rows as a zstd skippable frame (RFC 8878), which release 0.4 ignores:
//!
//! ```text
//! magic, 4 bytes | length, u32 | (file, u32 | length, u16 | ID) per file | checksum, 32 bytes | bytes of the IDs, u32
//! ```
//!
//! The checksum also covers the digest of the rows. If the frame is missing or fails it, the IDs are unknown.

use std::collections::BTreeMap;

use types::{Digest, FileOrdinal};

use super::encoding::push_len;
use crate::{frame::FieldReader, manifest::push_string};

const SKIPPABLE_MAGIC: u32 = 0x184d_2a52;
const CHECKSUM_BYTES: usize = 32;
/// S3's limit on the length of a version ID. Longer ones are not stored.
const MAX_ID_BYTES: usize = 1024;

/// Returns the bytes to append to the rows, whose digest is `rows`. There are none if there is no ID.
pub(super) fn encode(rows: &Digest, versions: &BTreeMap<FileOrdinal, String>) -> Vec<u8> {
    let mut ids = Vec::new();
    for (file, id) in versions.iter().filter(|(_, id)| id.len() <= MAX_ID_BYTES) {
        ids.extend(file.0.to_le_bytes());
        push_string(&mut ids, id.as_bytes(), MAX_ID_BYTES);
    }
    if ids.is_empty() { ids } else { frame(rows, &ids) }
}

/// Returns the IDs in the frame at the end of `bytes`, or `None` if there is no intact one.
pub(super) fn decode(rows: &Digest, bytes: &[u8]) -> Option<BTreeMap<FileOrdinal, String>> {
    let (rest, length) = bytes.split_last_chunk()?;
    let (rest, _) = rest.split_last_chunk::<CHECKSUM_BYTES>()?;
    let ids = &rest[rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?..];
    if !bytes.ends_with(&frame(rows, ids)) {
        return None;
    }
    let (mut fields, mut versions) = (FieldReader(ids), BTreeMap::new());
    while !fields.is_empty() {
        let file = FileOrdinal(u32::from_le_bytes(fields.array()?));
        versions.insert(file, str::from_utf8(fields.string(MAX_ID_BYTES)?).ok()?.to_owned());
    }
    Some(versions)
}

fn frame(rows: &Digest, ids: &[u8]) -> Vec<u8> {
    let mut frame = SKIPPABLE_MAGIC.to_le_bytes().to_vec();
    push_len(&mut frame, ids.len() + CHECKSUM_BYTES + size_of::<u32>());
    frame.extend_from_slice(ids);
    frame.extend_from_slice(Digest::of_parts([&rows.as_bytes()[..], ids]).as_bytes());
    push_len(&mut frame, ids.len());
    frame
}
