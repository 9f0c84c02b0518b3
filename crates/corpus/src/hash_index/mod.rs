//! The stored objects of a hash index, which maps hashes to files and archive members.
//!
//! ```text
//! hash ──► key ──► bucket of a run ──► Row (segment, block) ──► block in a pack ──► Place
//! ```
//!
//! A run holds only prefixes of hashes, so that it is cheap to merge and to read. A pack holds everything that a
//! look-up reports, so that confirming a row takes one small read. This module does no I/O.

mod places;
mod run;
#[cfg(test)]
mod tests;

pub use places::{BLOCK_READ_BYTES, Block, Place, SegmentPlaces};
pub use run::{MAX_ROWS_PER_KEY, Row, Run, key_of};
