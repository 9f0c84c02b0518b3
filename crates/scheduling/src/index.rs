//! Tracks which segments of a corpus have a content index.
//!
//! An index is disposable. A wrong record costs only time, because a worker reads the files if an index is unusable.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{IdentityLevel, SegmentOrdinal};

use crate::Backoff;

/// A job's report about the content index of its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexReport {
    /// The job wrote an index in this format. Format 0 means no index, and is ignored.
    Written { format: u32 },
    /// The recorded index is missing or damaged.
    Lost,
}

/// The result of a [`crate::Work::Index`] job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexResult {
    Done {
        /// The format of the content index that the job wrote, or 0 for none.
        format: u32,
        /// The level of the segment's identities object, if the job updated it. Added in log format 12.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        identity_level: Option<IdentityLevel>,
    },
    Failed {
        reason: String,
    },
    /// The job wrote the content index for an upcoming merge, and left its own segment as it was. Added in log format
    /// 13.
    MergePrepared,
}

/// Tracks the content indexes of a corpus, and its index jobs. No indexes are recorded while indexing is disabled for
/// the corpus, but index jobs still run to backfill identities.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct IndexState {
    /// The indexed segments by format. The bitmaps are disjoint and non-empty.
    indexed: Arc<BTreeMap<u32, RoaringBitmap>>,
    /// The segments of running index jobs.
    pub(crate) running: RoaringBitmap,
    /// The segments whose last index job failed.
    pub(crate) backoffs: Arc<BTreeMap<SegmentOrdinal, Backoff>>,
    /// The error of the last failed index job. It is kept only while a segment is waiting for a retry.
    pub last_error: Option<String>,
}

impl IndexState {
    /// Returns the format of a segment's index, or `None` if it has none.
    pub fn format_of(&self, segment: SegmentOrdinal) -> Option<u32> {
        self.indexed.iter().find(|(_, segments)| segments.contains(segment.0)).map(|(format, _)| *format)
    }

    /// Returns the number of segments that have an index.
    pub fn count(&self) -> u32 {
        u32::try_from(self.indexed.values().map(RoaringBitmap::len).sum::<u64>()).unwrap_or(u32::MAX)
    }

    /// Returns the number of segments whose index has an older format than `format`.
    pub fn count_below(&self, format: u32) -> u32 {
        u32::try_from(self.indexed.range(..format).map(|(_, segments)| segments.len()).sum::<u64>()).unwrap_or(u32::MAX)
    }

    /// Returns the segments that have an index in `format` or a newer format.
    pub fn at_least(&self, format: u32) -> RoaringBitmap {
        self.indexed.range(format..).fold(RoaringBitmap::new(), |all, (_, segments)| all | segments)
    }

    pub fn backoff_of(&self, segment: SegmentOrdinal) -> Backoff {
        self.backoffs.get(&segment).copied().unwrap_or_default()
    }

    /// Records a job's report about a segment's content index. An older index format never replaces a newer format.
    /// Otherwise workers of different releases would keep rebuilding each other's indexes.
    pub(crate) fn record(&mut self, segment: SegmentOrdinal, report: IndexReport) {
        match report {
            IndexReport::Written { format } if format > self.format_of(segment).unwrap_or(0) => {
                self.forget(segment);
                Arc::make_mut(&mut self.indexed).entry(format).or_default().insert(segment.0);
            }
            IndexReport::Written { .. } => {}
            IndexReport::Lost => self.remove(segment),
        }
    }

    /// Removes the records of a segment's index and of its failed index jobs.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        self.remove(segment);
        self.forget_failures(segment);
    }

    /// Removes the record of a segment's failed index jobs.
    pub(crate) fn forget_failures(&mut self, segment: SegmentOrdinal) {
        if self.backoffs.contains_key(&segment) {
            Arc::make_mut(&mut self.backoffs).remove(&segment);
        }
        if self.backoffs.is_empty() {
            self.last_error = None;
        }
    }

    /// Removes the records of all indexes. Garbage collection later deletes the indexes from storage.
    pub(crate) fn clear(&mut self) {
        *self = Self { running: std::mem::take(&mut self.running), ..Self::default() };
    }

    /// Returns a copy without running jobs.
    pub(crate) fn exported(&self) -> Self {
        Self { running: RoaringBitmap::new(), ..self.clone() }
    }

    fn remove(&mut self, segment: SegmentOrdinal) {
        if self.format_of(segment).is_some() {
            Arc::make_mut(&mut self.indexed).retain(|_, segments| {
                segments.remove(segment.0);
                !segments.is_empty()
            });
        }
    }
}
