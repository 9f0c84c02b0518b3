//! Queries over a [`Snapshot`](crate::Snapshot). Each query makes one pass over the index, in O(findings) time.

mod by_host;
mod by_rule;
mod cursor;
mod duplicates;
mod facets;
mod filter;
mod fingerprint;
mod groups;
mod histogram;
mod indicators;
mod page;
mod scan;
mod select;
mod summary;
mod suppressions;

pub use cursor::{Cursor, InvalidCursor, SortBy};
pub use facets::{Counts, Facets, StateCounts};
pub use filter::{Filter, HashPrefix, InvalidHashPrefix};
pub use groups::{Group, GroupBy};
pub use histogram::Histogram;
pub use page::Page;
pub use scan::Hit;
pub use summary::{DayCounts, Summary};
