//! Creates, leases and replaces key ranges.
//!
//! The errors here become replicated state. Changing their text makes members on different releases diverge.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Digest, LeaseId, SegmentOrdinal, Skipped, Timestamp};

use super::{Discovery, KeyRange, RangeJob, contains};

/// Maximum number of ranges per corpus. With 100,000 files in each, that is 13 billion files and about 25 MB of state.
pub const MAX_RANGES: usize = 1 << 17;
/// Maximum number of ranges in a job's result.
pub const MAX_RANGES_PER_JOB: usize = 4096;
/// Maximum length of a range's first key.
pub const MAX_RANGE_KEY_BYTES: usize = 4096;

/// Maximum number of times that the retry delay doubles when listing a range fails. This caps the delay at 32 s.
const MAX_DOUBLINGS: u32 = 5;

/// A key range in a listing job's result. Each range ends where the next starts. The last range ends at the job's end
/// key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRange {
    pub start: Vec<u8>,
    /// The outcome of listing the range, or `None` if the range is still pending. A job may leave a range pending only
    /// if it added none of the range's files to the corpus.
    pub listed: Option<ListedRange>,
}

/// The outcome of listing one range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedRange {
    /// The digest of the range's catalog. May be `None` if the range has no files.
    pub catalog: Option<Digest>,
    pub files: u64,
    pub skipped: Skipped,
}

impl Discovery {
    /// Splits a corpus into key ranges at the keys in `boundaries`. The first range starts at the empty key. All ranges
    /// are marked as pending.
    pub(crate) fn split(&mut self, boundaries: Vec<Vec<u8>>) -> Result<(), &'static str> {
        let starts: Vec<_> = std::iter::once(Vec::new()).chain(boundaries).collect();
        check_starts(starts.iter(), &[], None)?;
        let pending = KeyRange { pending: true, ..KeyRange::default() };
        self.ranges = Arc::new(starts.into_iter().map(|start| (start, pending.clone())).collect());
        self.pending = self.range_count();
        Ok(())
    }

    /// Leases the key ranges from `start` to `end`, and returns the attempt number. Begins a full listing if none is in
    /// progress.
    ///
    /// Returns `None` unless both keys are range boundaries, and each range is pending and not already leased.
    pub(crate) fn begin_job(
        &mut self,
        lease: LeaseId,
        (start, end): (&[u8], Option<&[u8]>),
        through: SegmentOrdinal,
    ) -> Option<u32> {
        let is_aligned =
            self.ranges.contains_key(start) && end.is_none_or(|end| start < end && self.ranges.contains_key(end));
        let is_free = |start, range: &KeyRange| (range.pending || self.pending == 0) && !self.is_being_listed(start);
        if !is_aligned || !self.ranges_in(start, end).all(|it| is_free(it.start, it.range)) {
            return None;
        }
        if self.pending == 0 {
            Arc::make_mut(&mut self.ranges).values_mut().for_each(|range| range.pending = true);
            (self.pending, self.tail_files) = (self.range_count(), 0);
        }
        let job =
            RangeJob { start: start.to_vec(), end: end.map(<[u8]>::to_vec), through, appended: RoaringBitmap::new() };
        self.jobs.insert(lease, job);
        self.ranges_in(start, end).map(|it| it.range.backoff.attempt()).max()
    }

    /// Replaces a successful job's key ranges with those in `result`. If `result` is invalid, returns the reason and
    /// changes nothing.
    pub(crate) fn replace(&mut self, job: &RangeJob, result: &[NewRange]) -> Result<(), &'static str> {
        let (start, end) = (job.start.as_slice(), job.end.as_deref());
        check_starts(result.iter().map(|range| &range.start), start, end)?;
        if result.iter().filter_map(|range| range.listed).any(|listed| listed.files > 0 && listed.catalog.is_none()) {
            return Err("a range has files but no catalog");
        }
        let old: Vec<_> = self.ranges_in(start, end).map(|it| it.start.to_vec()).collect();
        let new = self.replacements(job, result);
        if new.len() == old.len() && new.values().all(|range| range.pending) {
            return Err("no range was listed or divided");
        }
        if self.ranges.len() - old.len() + new.len() > MAX_RANGES {
            return Err("the corpus has too many ranges; raise the workers' --range-files");
        }
        self.largest_range = new.values().filter_map(|range| range.files).fold(self.largest_range, u64::max);
        let ranges = Arc::make_mut(&mut self.ranges);
        for start in &old {
            ranges.remove(start);
        }
        ranges.extend(new);
        self.pending = self.count_pending();
        *Arc::make_mut(&mut self.catalogued) |= &job.appended;
        if self.pending == 0 {
            let covered = self.ranges.values().map(|range| range.through.0).min().unwrap_or(0);
            Arc::make_mut(&mut self.catalogued).remove_range(..covered);
        }
        Ok(())
    }

    /// Records a failure for each of the job's ranges, which starts their retry backoff.
    pub(crate) fn fail_job(&mut self, job: &RangeJob, now: Timestamp) {
        let own = Arc::make_mut(&mut self.ranges).range_mut(job.start.clone()..);
        for (_, range) in own.take_while(|(start, _)| contains(&job.start, job.end.as_deref(), start)) {
            range.backoff.fail(now, MAX_DOUBLINGS);
        }
    }

    /// Returns the highest failure count among the ranges. Each range counts only its consecutive failures.
    pub(crate) fn failures(&self) -> u32 {
        self.ranges.values().map(|range| range.backoff.failures).max().unwrap_or(0)
    }

    /// Sums the skipped entries of all ranges.
    pub(crate) fn skipped(&self) -> Skipped {
        self.ranges.values().fold(Skipped::default(), |sum, range| sum.plus(range.skipped))
    }

    fn replacements(&self, job: &RangeJob, result: &[NewRange]) -> BTreeMap<Vec<u8>, KeyRange> {
        let ends = result.iter().skip(1).map(|next| Some(next.start.as_slice())).chain([job.end.as_deref()]);
        let mut new = BTreeMap::new();
        for (NewRange { start, listed }, end) in result.iter().zip(ends) {
            if let Some(ListedRange { catalog, files, skipped }) = *listed {
                let (through, files) = (job.through, Some(files));
                new.insert(start.clone(), KeyRange { catalog, through, files, skipped, ..KeyRange::default() });
                continue;
            }
            // This range was not listed, and may span several old ranges. Keep their boundaries, because each of them
            // has its own catalog and a range can refer to only one.
            let starts = std::iter::once(start.as_slice()).chain(self.ranges_in(start, end).map(|it| it.start));
            new.extend(starts.filter_map(|start| Some((start.to_vec(), self.remainder(start, end)?))));
        }
        new
    }

    /// Returns a pending range for the part of an existing range that a job left unlisted.
    ///
    /// The part runs from `start` to `end`, clipped to the existing range, and inherits that range's catalog.
    fn remainder(&self, start: &[u8], end: Option<&[u8]>) -> Option<KeyRange> {
        let old = self.range_of(start)?;
        let is_whole = old.start == start && end.is_none_or(|end| !contains(old.start, old.end, end));
        let (files, skipped) = if is_whole { (old.range.files, old.range.skipped) } else { Default::default() };
        let KeyRange { catalog, through, .. } = *old.range;
        Some(KeyRange { catalog, through, files, skipped, pending: true, ..KeyRange::default() })
    }
}

/// Checks that a sequence of ranges covers exactly the keys from `start` to `end`. `starts` yields the first key of
/// each range.
fn check_starts<'a>(
    starts: impl Iterator<Item = &'a Vec<u8>>,
    start: &[u8],
    end: Option<&[u8]>,
) -> Result<(), &'static str> {
    let starts: Vec<_> = starts.map(Vec::as_slice).collect();
    if starts.len() > MAX_RANGES_PER_JOB || starts.iter().any(|key| key.len() > MAX_RANGE_KEY_BYTES) {
        return Err("a result has at most 4096 ranges, and a key at most 4096 bytes");
    }
    let is_inside = starts.first() == Some(&start) && starts.last().is_some_and(|last| contains(start, end, last));
    if is_inside && starts.is_sorted_by(|a, b| a < b) {
        Ok(())
    } else {
        Err("the ranges do not cover the job's keys in order")
    }
}
