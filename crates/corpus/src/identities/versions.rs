//! The stored form of [`Identities::versions`](super::Identities::versions).
//!
//! The IDs follow the rows as a [`trailer`], which release 0.4 ignores. Its body is:
//!
//! ```text
//! (file, u32 | length, u16 | ID) per file
//! ```
//!
//! If the frame is missing or damaged, the IDs are unknown.

use std::collections::BTreeMap;

use types::{Digest, FileOrdinal};

use super::trailer;
use crate::{frame::FieldReader, manifest::push_string};

const SKIPPABLE_MAGIC: u32 = 0x184d_2a52;
/// S3's limit on the length of a version ID. Longer ones are not stored.
const MAX_ID_BYTES: usize = 1024;

/// Returns the bytes to append to the rows, whose digest is `rows`. There are none if there is no ID.
pub(super) fn encode(rows: &Digest, versions: &BTreeMap<FileOrdinal, String>) -> Vec<u8> {
    let mut ids = Vec::new();
    for (file, id) in versions.iter().filter(|(_, id)| id.len() <= MAX_ID_BYTES) {
        ids.extend(file.0.to_le_bytes());
        push_string(&mut ids, id.as_bytes(), MAX_ID_BYTES);
    }
    if ids.is_empty() { ids } else { trailer::encode(SKIPPABLE_MAGIC, rows, &ids) }
}

/// Removes the frame at the end of `bytes`, and returns its IDs. Returns `None` if there is no intact one.
pub(super) fn take(rows: &Digest, bytes: &mut &[u8]) -> Option<BTreeMap<FileOrdinal, String>> {
    let ids = trailer::take(SKIPPABLE_MAGIC, rows, bytes)?;
    let (mut fields, mut versions) = (FieldReader(ids), BTreeMap::new());
    while !fields.is_empty() {
        let file = FileOrdinal(u32::from_le_bytes(fields.array()?));
        versions.insert(file, str::from_utf8(fields.string(MAX_ID_BYTES)?).ok()?.to_owned());
    }
    Some(versions)
}
