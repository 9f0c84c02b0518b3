//! The replicated state of the life cycle of findings.
//!
//! A listing records an *ending* for a file's old entry. The next scan of that key compares the old findings with the
//! new ones, and its result extends their *chains*. A finding that no comparison mentions costs no state.

mod arrivals;
mod chains;
mod endings;
mod entries;
mod namespaces;
mod steps;
mod targets;

pub(crate) use chains::Chains;
pub(crate) use endings::Endings;
pub(crate) use entries::EntryRecords;
pub(crate) use namespaces::IdNamespaces;
pub(crate) use steps::steps_of;

/// The log format that introduced endings, comparisons and chains.
pub const LIFECYCLE_FORMAT: u32 = 14;

/// Maximum value of an imported counter. It leaves room to increment the counter without overflow.
const MAX_IMPORTED_COUNTER: u64 = 1 << 62;

/// The facts that decide which earlier findings the scan of a segment looks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LifecycleFlags {
    /// Whether the cluster accepts comparisons.
    pub compares: bool,
    /// Whether the hunt has an ending for any key.
    pub has_endings: bool,
    /// Whether the listing that found the segment's files also reported the entries that they replace.
    pub is_tracked: bool,
    /// Whether the segment is [fresh](crate::Coverage::is_fresh).
    pub is_fresh: bool,
}
