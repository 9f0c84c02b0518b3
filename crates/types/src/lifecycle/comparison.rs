//! A worker's comparison of a scan's findings with those of earlier versions of the same files.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The difference between a finding and its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    SameContent,
    /// The stored file differs, but the matches are known to be equal.
    SameMatches,
    /// The matches differ, or cannot be compared.
    Other,
}

/// The result of comparing an [`Ending`](super::Ending) with a later version of its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// The entry has no findings.
    Empty,
    /// The content is equal, so the later scan supersedes the entry's findings.
    Touched,
    /// Each of the entry's findings has a successor.
    Carried,
    /// The content differs, and a finding has no successor.
    Interrupted,
}

/// A new finding and its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub id: u128,
    pub earlier: u128,
    /// The ID that the predecessor shared with same-name archive members, if it differs from `earlier`.
    #[serde(default)]
    pub earlier_shared: Option<u128>,
    /// The predecessor's first-found time.
    pub earlier_found: Option<Timestamp>,
    pub change: Change,
    /// Whether the file was deleted or stopped matching in between.
    pub has_returned: bool,
}

/// The comparison for one ruleset and segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub steps: Vec<Step>,
    /// Known findings that are back without a predecessor. Each counts as a return of the same content.
    pub returned: Vec<u128>,
    /// A bitmap of the findings of touched files. Bit `n`, least significant first, stands for the findings object's
    /// `n`th distinct ID in ascending order.
    pub unchanged: Vec<u8>,
    /// The fates of endings, by [`Ending::sequence`](super::Ending::sequence).
    pub fates: Vec<(u64, Fate)>,
    /// The pairs of rule name and ID namespace that the state has not recorded yet.
    pub rules: Vec<(String, String)>,
    /// The files that were only listed again, each with the sequence of its earlier entry's ending, or 0 if it has none.
    #[serde(default)]
    pub relisted: Vec<(u32, u64)>,
}
