//! The replicated state of incremental discovery: key ranges, look-ups and the interval between listings.
//!
//! One job lists all of a small corpus. A large corpus is divided into key ranges that are listed separately.
//!
//! A range's known files are recorded in two places. Its *catalog* lists those in the segments before the range's
//! `through` ordinal, and in later segments that are marked as catalogued. The rest are in the remaining live segments,
//! called the range's *tail*.

mod interval;
mod ranges;
mod relists;

use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Included, Unbounded},
    sync::Arc,
};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Digest, LeaseId, SegmentOrdinal, Skipped};

use crate::Backoff;
pub use ranges::{ListedRange, MAX_RANGE_KEY_BYTES, MAX_RANGES, MAX_RANGES_PER_JOB, NewRange};
pub use relists::Relists;

/// The discovery status of a corpus.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Discovery {
    /// The key ranges, indexed by start key. The first range, if any, starts at the empty key.
    pub(crate) ranges: Arc<BTreeMap<Vec<u8>, KeyRange>>,
    /// Number of pending ranges. A nonzero value means that a full listing is in progress.
    pub(crate) pending: u32,
    /// Segments that the catalogs cover in addition to those before each range's `through` ordinal.
    pub(crate) catalogued: Arc<RoaringBitmap>,
    /// The running range listings.
    pub(crate) jobs: BTreeMap<LeaseId, RangeJob>,
    /// The largest file count seen in any key range. The planner takes it as the workers' limit on files per range when
    /// it combines small ranges into one job.
    pub(crate) largest_range: u64,
    /// Number of files added without a catalog entry since the last full listing began. Too many of them trigger
    /// another listing.
    pub(crate) tail_files: u64,
    /// Whether another listing is due as soon as the current one completes.
    pub(crate) relist: bool,
    /// Total run time of the jobs in the current full listing.
    pub(crate) running_cost_ms: u64,
    /// Total run time of the jobs in the last full listing. Recorded only if the corpus uses key ranges or an adaptive
    /// listing interval.
    pub cost_ms: u64,
    /// The running look-up.
    pub look_up: Option<LeaseId>,
    pub look_up_backoff: Backoff,
    /// The error of the last look-up, if it failed.
    pub look_up_error: Option<String>,
    /// Number of files that look-ups have stored.
    pub files_from_events: u64,
    /// Number of files missed by change notifications. A file counts as missed if a listing adds it while notifications
    /// are enabled. The corpus's first listing does not count.
    pub files_missed_by_events: u64,
    /// The segments that the corpus's first listing added after a hunt had started. They are
    /// [fresh](crate::Coverage::is_fresh), but their scans and alerts queue like those of a retrohunt. Added in log
    /// format 13.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub(crate) first_listed: Arc<RoaringBitmap>,
    /// Whether a restore has cleared the time of the last listing, so that the next one is not the first. Added in log
    /// format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_listed: bool,
}

fn is_empty(segments: &RoaringBitmap) -> bool {
    segments.is_empty()
}

/// A contiguous range of a corpus's file keys. It ends where the next range starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// Digest of the catalog that lists this range's files. The catalog may also hold keys outside the range. `None` is
    /// equivalent to an empty catalog.
    pub catalog: Option<Digest>,
    /// The first segment that this range's catalog does not cover. All earlier segments are covered.
    pub through: SegmentOrdinal,
    /// Number of files that the last listing found. `None` if the range has not been listed since its bounds were set.
    pub files: Option<u64>,
    pub skipped: Skipped,
    /// Whether the full listing in progress still needs to list this range.
    pub pending: bool,
    pub backoff: Backoff,
}

/// A range with its bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeView<'a> {
    pub start: &'a [u8],
    /// The first key after the range, or `None` for the last range.
    pub end: Option<&'a [u8]>,
    pub range: &'a KeyRange,
}

/// A running range listing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RangeJob {
    pub(crate) start: Vec<u8>,
    pub(crate) end: Option<Vec<u8>>,
    /// The corpus's next segment ordinal when the job was granted. The job's catalogs cover all earlier segments, and
    /// no other job can add files to its key ranges while it runs.
    pub(crate) through: SegmentOrdinal,
    /// The segments that the job has appended.
    pub(crate) appended: RoaringBitmap,
}

/// Returns whether `key` is in the range from `start` up to but excluding `end`.
pub(crate) fn contains(start: &[u8], end: Option<&[u8]>, key: &[u8]) -> bool {
    start <= key && end.is_none_or(|end| key < end)
}

impl Discovery {
    /// Returns whether the corpus has been split into key ranges for listing.
    pub fn has_ranges(&self) -> bool {
        !self.ranges.is_empty()
    }

    pub fn range_count(&self) -> u32 {
        u32::try_from(self.ranges.len()).unwrap_or(u32::MAX)
    }

    /// Returns the number of ranges that the current full listing has yet to finish.
    pub fn pending_ranges(&self) -> u32 {
        self.pending
    }

    /// Returns all ranges in key order.
    pub fn ranges(&self) -> impl Iterator<Item = RangeView<'_>> {
        self.ranges_in(&[], None)
    }

    /// Returns the ranges that start at or after `start` and before `end`, in key order.
    pub fn ranges_in<'a>(
        &'a self,
        start: &[u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = RangeView<'a>> + use<'a> {
        let mut rest = self.ranges.range::<[u8], _>((Included(start), Unbounded)).peekable();
        std::iter::from_fn(move || {
            let (start, range) = rest.next().filter(|(start, _)| end.is_none_or(|end| start.as_slice() < end))?;
            Some(RangeView { start, end: rest.peek().map(|&(next, _)| next.as_slice()), range })
        })
    }

    /// Returns the range that contains a key, or `None` if the corpus has no ranges.
    pub fn range_of(&self, key: &[u8]) -> Option<RangeView<'_>> {
        let (start, range) = self.ranges.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        let end = self.ranges.range::<[u8], _>((Excluded(key), Unbounded)).next().map(|(next, _)| next.as_slice());
        Some(RangeView { start, end, range })
    }

    /// Returns whether `key` is in a range that is being listed. Such a key must not be assigned to a look-up job, or
    /// both jobs could add the same file.
    pub fn is_being_listed(&self, key: &[u8]) -> bool {
        self.jobs.values().any(|job| contains(&job.start, job.end.as_deref(), key))
    }

    /// Returns the leases of the running range listings.
    pub fn range_leases(&self) -> impl ExactSizeIterator<Item = LeaseId> {
        self.jobs.keys().copied()
    }

    /// Returns the segments that are marked as covered by catalogs. Segments before every range's `through` ordinal are
    /// covered implicitly, and may be left out.
    pub fn catalogued(&self) -> &RoaringBitmap {
        &self.catalogued
    }

    /// Returns the catalogs that the ranges refer to. The result may contain duplicates.
    pub fn catalogs(&self) -> impl Iterator<Item = Digest> {
        self.ranges.values().filter_map(|range| range.catalog)
    }

    /// Returns whether a segment holds files that already existed when the corpus was added to a running hunt.
    pub(crate) fn is_first_listed(&self, segment: SegmentOrdinal) -> bool {
        self.first_listed.contains(segment.0)
    }

    /// Returns whether any state requires [`LIVE_LANE_FORMAT`](crate::LIVE_LANE_FORMAT).
    pub(crate) fn tracks_first_listing(&self) -> bool {
        self.was_listed || !self.first_listed.is_empty()
    }

    /// Removes the records of a dropped segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        for segments in [&mut self.catalogued, &mut self.first_listed] {
            if segments.contains(segment.0) {
                Arc::make_mut(segments).remove(segment.0);
            }
        }
    }

    /// Returns a copy without running jobs.
    pub(crate) fn exported(&self) -> Self {
        Self { jobs: BTreeMap::new(), look_up: None, ..self.clone() }
    }

    /// Checks that the ranges of an exported corpus are consistent.
    pub(crate) fn check_exported(&self, next: SegmentOrdinal) -> Result<(), &'static str> {
        let is_valid = self.ranges.len() <= MAX_RANGES
            && self.ranges.keys().next().is_none_or(Vec::is_empty)
            && self.ranges.iter().all(|(start, range)| start.len() <= MAX_RANGE_KEY_BYTES && range.through <= next)
            && self.pending == self.count_pending()
            && self.catalogued.max().max(self.first_listed.max()).is_none_or(|last| last < next.0);
        if is_valid { Ok(()) } else { Err("its key ranges do not add up") }
    }

    fn count_pending(&self) -> u32 {
        u32::try_from(self.ranges.values().filter(|range| range.pending).count()).unwrap_or(u32::MAX)
    }
}
