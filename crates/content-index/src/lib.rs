//! A per-segment index of 4-grams that excludes files from scans. Does no I/O.
//!
//! ```text
//! file ──Builder, in the sandbox──► Signature ──encode──► object: header and 1,024 rows
//! object ──Index::open, Index::load──► Index ──select(Query)──► candidates, and the rows that could remove more
//! ```
//!
//! The index may report false positives but never false negatives. Missing information counts as "may match". This
//! applies when a row is not loaded, a file has no signature, or a precondition needs more than the stored facts.

mod bits;
mod conditions;
mod facts;
mod grams;
mod keys;
mod object;
mod query;
mod select;
mod signature;

pub use object::{Error, Index, encode};
pub use prefilter::TextVariables;
pub use query::Query;
pub use select::{Fetch, Selection};
pub use signature::{Builder, Signature};

/// The format version of stored indexes.
///
/// The version also covers the choice of grams, the hash function, and the code that computes a file's facts. Increase
/// the version if any of these changes, so that indexes are rebuilt.
pub const FORMAT: u32 = 1;

const _: () = assert!(
    types::ARCHIVE_FORMATS_VERSION == 1,
    "an index records which files are archives; increase FORMAT together with ARCHIVE_FORMATS_VERSION"
);

/// Number of rows in an index. Every file's bitmap is split into this many equal slices, one per row.
pub const ROWS: usize = 1024;

#[cfg(test)]
mod tests;
