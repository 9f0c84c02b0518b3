//! The stored form of [`Identities::opaque`](super::Identities::opaque).
//!
//! The list is a [`trailer`] between the content encodings and the predecessors. Its body is:
//!
//! ```text
//! (file, u32 | searched bytes, u64 | skipped bytes, u64) per file
//! ```

use std::collections::BTreeMap;

use types::{Digest, EvidenceBytes, FileOrdinal};

use super::{encoding::read_u64, trailer};
use crate::frame::FieldReader;

const SKIPPABLE_MAGIC: u32 = 0x184d_2a56;

/// Returns the bytes to append to the rows, whose digest is `rows`. There are none if `files` is empty.
pub(super) fn encode(rows: &Digest, files: &BTreeMap<FileOrdinal, EvidenceBytes>) -> Vec<u8> {
    let mut body = Vec::new();
    for (file, bytes) in files {
        body.extend(file.0.to_le_bytes());
        body.extend(bytes.searched.to_le_bytes());
        body.extend(bytes.skipped.to_le_bytes());
    }
    let digest = trailer::with_magic(SKIPPABLE_MAGIC, rows);
    if body.is_empty() { body } else { trailer::encode(SKIPPABLE_MAGIC, &digest, &body) }
}

/// Removes the frame at the end of `bytes`, and returns its files. Returns `None` if there is no intact one.
pub(super) fn take(rows: &Digest, bytes: &mut &[u8]) -> Option<BTreeMap<FileOrdinal, EvidenceBytes>> {
    let digest = trailer::with_magic(SKIPPABLE_MAGIC, rows);
    let mut fields = FieldReader(trailer::take(SKIPPABLE_MAGIC, &digest, bytes)?);
    let mut files = BTreeMap::new();
    while !fields.is_empty() {
        let file = FileOrdinal(u32::from_le_bytes(fields.array()?));
        files.insert(file, EvidenceBytes { searched: read_u64(&mut fields)?, skipped: read_u64(&mut fields)? });
    }
    Some(files)
}
