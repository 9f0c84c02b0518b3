//! The stored form of [`Identities::encodings`](super::Identities::encodings).
//!
//! The list is a [`trailer`]. It directly follows the rows, because release 0.6 looks for its own frames at the end of
//! the object. Its body is:
//!
//! ```text
//! (file, u32 | codings, 5 bytes) per file
//! ```
//!
//! If the frame is missing or damaged, the encodings are unknown.

use std::collections::BTreeMap;

use types::{ContentEncoding, Digest, FileOrdinal};

use super::trailer;
use crate::frame::FieldReader;

const SKIPPABLE_MAGIC: u32 = 0x184d_2a5b;

/// Returns the bytes to append to the rows, whose digest is `rows`. There are none if `encodings` is empty.
pub(super) fn encode(rows: &Digest, encodings: &BTreeMap<FileOrdinal, ContentEncoding>) -> Vec<u8> {
    let mut body = Vec::new();
    for (file, encoding) in encodings {
        body.extend(file.0.to_le_bytes());
        body.extend(encoding.to_bytes());
    }
    let digest = trailer::with_magic(SKIPPABLE_MAGIC, rows);
    if body.is_empty() { body } else { trailer::encode(SKIPPABLE_MAGIC, &digest, &body) }
}

/// Returns the encodings in the frame at the end of `bytes`, or `None` if there is no intact one.
pub(super) fn decode(rows: &Digest, mut bytes: &[u8]) -> Option<BTreeMap<FileOrdinal, ContentEncoding>> {
    let digest = trailer::with_magic(SKIPPABLE_MAGIC, rows);
    let mut fields = FieldReader(trailer::take(SKIPPABLE_MAGIC, &digest, &mut bytes)?);
    let mut encodings = BTreeMap::new();
    while !fields.is_empty() {
        let file = FileOrdinal(u32::from_le_bytes(fields.array()?));
        encodings.insert(file, ContentEncoding::from_bytes(fields.array()?));
    }
    Some(encodings)
}
