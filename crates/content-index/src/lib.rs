//! A per-segment index of 4-grams that excludes files from scans. Does no I/O.
//!
//! ```text
//! file ──Builder, in the sandbox──► Signature ──encode──► object: header and 1,024 rows
//! members ──MembersBuilder──────────────┘
//! object ──Index::open, Index::load──► Index ──select(Query)──► candidates, and the rows that could remove more
//! ```
//!
//! The index may report false positives but never false negatives. Missing information counts as "may match". This
//! applies when a row is not loaded, a file has no signature, or a precondition needs more than the stored facts.

mod bitmap;
mod bits;
mod conditions;
mod facts;
mod grams;
mod keys;
mod members;
mod object;
mod query;
mod select;
mod signature;

pub use members::{MAX_MEMBERS_BYTES, Members, MembersBuilder, Unpacking};
pub use object::{Error, Index, encode, encode_as};
pub use prefilter::TextVariables;
pub use query::Query;
pub use select::{Fetch, Selection};
pub use signature::{Builder, Signature};

/// The version of the encoding, which is stored in an index's header.
///
/// The version also covers the choice of grams, the hash function, and the code that computes a file's facts. Increase
/// the version if any of these changes.
const ENCODING_VERSION: u32 = 2;

/// The format number in the key of a stored index. Indexes with a lower number remain usable until they are upgraded.
///
/// It increases with the encoding and with the archive formats, because an index records which files are archives.
///
/// | format | release | difference |
/// |---|---|---|
/// | 1 | 0.3 | Encoding 1, and fewer archive formats |
/// | 2 | 0.4 | Encoding 1, which has no archive members |
pub const FORMAT: u32 = ENCODING_VERSION + types::ARCHIVE_FORMATS_VERSION - 1;

/// The first format that records correctly which files are archives. In earlier ones, any file may be an archive.
pub const CURRENT_ARCHIVES_FORMAT: u32 = 2;
const _: () = assert!(types::ARCHIVE_FORMATS_VERSION == 2, "set CURRENT_ARCHIVES_FORMAT to the new FORMAT");

/// Number of rows in an index. Every file's bitmap is split into this many equal slices, one per row.
pub const ROWS: usize = 1024;

#[cfg(test)]
mod tests;
