//! The format of a run, which is an immutable file that indexes one or more findings objects.
//!
//! ```text
//! 64 × (keys | file hashes | member hashes | inner hashes | paths | file keys) | records | record table | footer | trailer
//! ```
//! The layout makes it cheap to group findings by scanned file. Rows are partitioned by that file's hash, and a query
//! finishes one partition across all runs before the next, so only 1/64 of the groups are in memory at a time. A file's
//! rows are adjacent, newest first, and share one copy of the hash, so their group is looked up once per run.
//!
//! The footer, each column of a partition and each record has a checksum that is verified on every read. Runs are
//! therefore not synced to disk: if a crash damages a run, the checksum fails and the run is discarded.

mod read;
mod write;

use std::{iter, ops::Range, sync::Arc};

use findings::FindingId;
use serde::{Deserialize, Serialize};
use types::{Digest, Member};

pub(crate) use self::{read::Run, write::write};
use crate::{Rule, object::ObjectKey};

/// The magic number at the end of a run (index file). Change the digits whenever the file format or the meaning of a
/// field changes.
const MAGIC: &[u8; 8] = b"DGFIDX08";
/// Size of the trailer: the footer's [`Section`] and [`MAGIC`].
const TRAILER_BYTES: usize = Section::BYTES + MAGIC.len();
pub(crate) const PARTITIONS: usize = 64;
/// Size of an entry in the column of file hashes. An entry holds a hash and the number of rows with that hash.
const FILE_BYTES: usize = 32 + 4;

/// Returns the index partition for the findings of a stored file. Uses only the first byte of the file's `hash`.
pub(crate) fn partition_of(hash: &[u8; 32]) -> usize {
    usize::from(hash[0]) % PARTITIONS
}

/// Expands a run-length encoded column of file hashes into one hash per row.
#[inline]
pub(crate) fn decode_file_hashes(column: &[u8]) -> impl Iterator<Item = &[u8; 32]> {
    column.as_chunks::<FILE_BYTES>().0.iter().flat_map(|entry| {
        let hash = entry.first_chunk::<32>().expect("an entry starts with a hash");
        iter::repeat_n(hash, u32::from_le_bytes(field(entry, 32)) as usize)
    })
}

/// Decodes a column of inner archives' hashes into pairs of hash and row.
pub(crate) fn decode_inner_hashes(column: &[u8]) -> impl Iterator<Item = ([u8; 32], usize)> {
    let entries = column.as_chunks::<{ 32 + 4 }>().0.iter();
    entries.map(|entry| (field(entry, 0), u32::from_le_bytes(field(entry, 32)) as usize))
}

/// Removes the first entry from a column of paths. Returns the full path, and the position of the file's key in it.
#[inline]
pub(crate) fn next_path<'a>(paths: &mut &'a [u8]) -> Option<(&'a [u8], Range<usize>)> {
    let (header, rest) = paths.split_first_chunk::<12>()?;
    let number = |offset| u32::from_le_bytes(field(header, offset)) as usize;
    let (path, rest) = rest.split_at_checked(number(0))?;
    *paths = rest;
    Some((path, number(4)..number(8)))
}

/// Removes the first entry from a column of file keys. Returns the name of the corpus, and the key.
pub(crate) fn next_file_key<'a>(keys: &mut &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    let (header, rest) = keys.split_first_chunk::<8>()?;
    let length = |offset| u32::from_le_bytes(field(header, offset)) as usize;
    let (corpus, rest) = rest.split_at_checked(length(0))?;
    let (key, rest) = rest.split_at_checked(length(4))?;
    *keys = rest;
    Some((str::from_utf8(corpus).ok()?, key))
}

/// The fields of a row that every query reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    pub(crate) id: FindingId,
    /// Milliseconds since the Unix epoch, or 0 if the finding has no time.
    pub(crate) time: u64,
    /// Index into the run's objects.
    pub(crate) object: usize,
    /// Index into the run's rules.
    pub(crate) rule: usize,
    pub(crate) file: u32,
    /// Number of earlier findings with the same ID in the same findings object.
    pub(crate) occurrence: u32,
}

impl Key {
    pub(crate) const BYTES: usize = 40;

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.id.as_bytes());
        out.extend(self.time.to_le_bytes());
        let [object, rule] = [self.object, self.rule].map(|index| u32::try_from(index).unwrap_or(u32::MAX));
        out.extend([object, rule, self.file, self.occurrence].map(u32::to_le_bytes).as_flattened());
    }

    #[inline]
    pub(crate) fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let number = |offset| u32::from_le_bytes(field(bytes, offset));
        Self {
            id: FindingId::from_bytes(field(bytes, 0)),
            time: u64::from_le_bytes(field(bytes, 16)),
            object: number(24) as usize,
            rule: number(28) as usize,
            file: number(32),
            occurrence: number(36),
        }
    }
}

/// The fields of a row that are read only if the row is part of a query's result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) corpus: String,
    pub(crate) path: Vec<u8>,
    /// Position of the file's key in `path`.
    pub(crate) key_start: usize,
    pub(crate) size: u64,
    pub(crate) sha256: Digest,
    pub(crate) member: Option<Member>,
    pub(crate) match_positions: String,
}

/// A byte range in an index file, with the checksum of those bytes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Section {
    offset: u64,
    len: u64,
    checksum: u64,
}

impl Section {
    const BYTES: usize = 24;

    fn encode(self, out: &mut Vec<u8>) {
        out.extend([self.offset, self.len, self.checksum].map(u64::to_le_bytes).as_flattened());
    }

    fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let [offset, len, checksum] = [0, 8, 16].map(|offset| u64::from_le_bytes(field(bytes, offset)));
        Self { offset, len, checksum }
    }
}

/// The columns of one partition. Rows are assigned to partitions by 6 bits of their file hash.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) first_row: usize,
    pub(crate) keys: Section,
    /// The hashes of the stored files, run-length encoded. Each hash is followed by a 4-byte row count.
    pub(crate) file_hashes: Section,
    /// One hash per row: the archive member's hash if the finding is in a member, and otherwise the stored file's hash.
    /// The column is empty if no row has a member.
    pub(crate) member_hashes: Section,
    /// The hashes of the archives between stored files and members, each followed by its row in the partition.
    pub(crate) inner_hashes: Section,
    /// Full paths in ASCII lowercase, each preceded by its length and by the start and end of the file's key, in 4
    /// bytes each.
    pub(crate) paths: Section,
    /// The corpus and the key of each stored file, preceded by their lengths in 4 bytes each. Hosts derive from them.
    pub(crate) file_keys: Section,
}

#[derive(Debug, Serialize, Deserialize)]
struct Footer {
    /// The findings objects that this index file covers, each with its number of rows.
    objects: Vec<(ObjectKey, u64)>,
    rules: Vec<Arc<Rule>>,
    partitions: Vec<Partition>,
    /// The ID and the shared ID of each row in which they differ.
    shared_ids: Vec<(FindingId, FindingId)>,
    /// File offset of the record table. For each row, the table holds the [`Section`] that locates the row's `Record`.
    record_table: u64,
}

#[inline]
fn field<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    *bytes[offset..].first_chunk().expect("fields are within their fixed-size structure")
}
