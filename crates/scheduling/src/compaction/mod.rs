//! Merges small segments, and removes files that have been gone for longer than the retention period.
//!
//! ```text
//! MergePlanner ─► Work::Compact ─► CompactionJob ─► the worker rewrites objects ─► CompactionCommand::Settle
//! ```
//!
//! A merge appends one segment that has the files and results of its sources, and drops the sources. It scans nothing.
//!
//! The planner's `large_merges` module schedules the merges that produce more than 256 MiB.

mod candidates;
mod command;
mod expiry;
mod job;
mod large;
mod layout;
mod planner;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{LeaseId, SegmentOrdinal, Timestamp};

use crate::Corpus;
pub use command::{CompactionCommand, CompactionResult, MergedResult};
pub(crate) use expiry::Expiry;
pub use job::{CompactionJob, MergeInput, MergeSource, MergeTarget};
pub(crate) use layout::{Layout, PlacedSource};
pub use planner::MergePlanner;

/// The log format from which a merge may produce a [large](types::SegmentDescriptor::is_large) segment.
pub const LARGE_MERGES_FORMAT: u32 = 13;
/// Maximum number of segments that one job merges.
pub const MAX_MERGE_SOURCES: usize = 512;

/// Backoff after a failed merge. It doubles with each failure, up to about 3 hours.
const BACKOFF_MS: u64 = 10_000;
const MAX_DOUBLINGS: u32 = 10;

/// The compaction status of a corpus.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Compaction {
    /// The running job. A corpus has at most one.
    pub lease: Option<LeaseId>,
    /// Number of segments that the running job has leased.
    pub sources: u32,
    /// Number of committed merges.
    pub merges: u64,
    /// The error of the last job, if it failed.
    pub last_error: Option<String>,
    /// The retry backoff of each segment that was a source of a failed merge.
    pub(crate) backoffs: Arc<BTreeMap<SegmentOrdinal, Backoff>>,
}

/// The failed merges of one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backoff {
    pub(crate) failures: u32,
    pub(crate) until: Timestamp,
}

impl Compaction {
    /// Returns the number of failed attempts to merge this segment.
    pub fn failures_of(&self, segment: SegmentOrdinal) -> u32 {
        self.backoffs.get(&segment).map_or(0, |backoff| backoff.failures)
    }

    pub(crate) fn record_failure(&mut self, sources: &[SegmentOrdinal], error: String, now: Timestamp) {
        self.last_error = Some(error);
        for source in sources {
            let backoff = Arc::make_mut(&mut self.backoffs).entry(*source).or_default();
            backoff.until = now.plus_ms(BACKOFF_MS << backoff.failures.min(MAX_DOUBLINGS));
            backoff.failures = backoff.failures.saturating_add(1);
        }
    }

    /// Removes the backoff of a dropped segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        if self.backoffs.contains_key(&segment) {
            Arc::make_mut(&mut self.backoffs).remove(&segment);
        }
    }
}

impl Corpus {
    /// Leases the sources of a merge.
    pub(crate) fn begin_compaction(&mut self, lease: LeaseId, sources: &[SegmentOrdinal]) {
        self.compaction.lease = Some(lease);
        self.compaction.sources = u32::try_from(sources.len()).unwrap_or(u32::MAX);
        self.leased.extend(sources.iter().map(|source| source.0));
    }

    /// Reverses [`Self::begin_compaction`].
    pub(crate) fn end_compaction(&mut self, sources: &[SegmentOrdinal]) {
        (self.compaction.lease, self.compaction.sources) = (None, 0);
        for source in sources {
            self.leased.remove(source.0);
        }
    }
}
