//! Reads findings from the objects that the leader lists.

mod glob;
pub mod incomplete;
mod objects;
mod read;
mod skipped;

pub use glob::Glob;
pub use objects::ObjectReader;
pub use read::{Filter, ReadSummary, read};
pub use skipped::SkippedObjects;
