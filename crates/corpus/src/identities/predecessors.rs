//! Passes a file's first-seen time from the listing that replaces its entry to the job that hashes the new one.
//!
//! The predecessors are a [`trailer`] before the members' times, because release 0.6 looks for its own frames at the
//! end of the object. The body is:
//!
//! ```text
//! (file, u32 | SHA-256 | optional(first seen, u64)) per file
//! ```
//!
//! If the frame is missing or damaged, the files get new times.

use std::collections::BTreeMap;

use types::{Digest, FileOrdinal, Timestamp};

use super::{
    Identities,
    encoding::{push_optional, read_optional, read_u64},
    trailer,
};
use crate::frame::FieldReader;

const SKIPPABLE_MAGIC: u32 = 0x184d_2a55;

/// The content of the entry that a file replaced. A file with the same content inherits the time, even an unknown one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Predecessor {
    pub sha256: Digest,
    pub first_seen: Option<Timestamp>,
}

impl Identities {
    /// Returns the predecessor for the entry that replaces `file`. A file that was never hashed passes on its own.
    pub fn as_predecessor(&self, file: FileOrdinal) -> Option<Predecessor> {
        match self.get(file) {
            Some(row) => Some(Predecessor { sha256: row.hashes.sha256, first_seen: row.first_seen }),
            None => self.predecessors.get(&file).copied(),
        }
    }

    /// Removes the predecessors of the files that have an identity, and gives their times to those with equal content.
    pub(super) fn inherit_first_seen(&mut self) {
        let files = &mut self.files;
        self.predecessors.retain(|file, predecessor| {
            let Some(Some(row)) = files.get_mut(file.0 as usize) else { return true };
            if row.hashes.sha256 == predecessor.sha256 {
                row.first_seen = row.first_seen.min(predecessor.first_seen);
            }
            false
        });
    }
}

/// Returns the bytes to append to the rows, whose digest is `rows`. There are none if there is no predecessor.
pub(super) fn encode(rows: &Digest, predecessors: &BTreeMap<FileOrdinal, Predecessor>) -> Vec<u8> {
    let mut body = Vec::new();
    for (file, predecessor) in predecessors {
        body.extend(file.0.to_le_bytes());
        body.extend_from_slice(predecessor.sha256.as_bytes());
        push_optional(&mut body, predecessor.first_seen.map(|time| time.0.to_le_bytes()));
    }
    let digest = trailer::with_magic(SKIPPABLE_MAGIC, rows);
    if body.is_empty() { body } else { trailer::encode(SKIPPABLE_MAGIC, &digest, &body) }
}

/// Removes the frame at the end of `bytes`, and returns its predecessors. Returns `None` if there is no intact one.
pub(super) fn take(rows: &Digest, bytes: &mut &[u8]) -> Option<BTreeMap<FileOrdinal, Predecessor>> {
    let digest = trailer::with_magic(SKIPPABLE_MAGIC, rows);
    let mut fields = FieldReader(trailer::take(SKIPPABLE_MAGIC, &digest, bytes)?);
    let mut predecessors = BTreeMap::new();
    while !fields.is_empty() {
        let file = FileOrdinal(u32::from_le_bytes(fields.array()?));
        let sha256 = Digest::from_bytes(fields.array()?);
        let first_seen = read_optional(&mut fields, read_u64)?.map(Timestamp);
        predecessors.insert(file, Predecessor { sha256, first_seen });
    }
    Some(predecessors)
}
