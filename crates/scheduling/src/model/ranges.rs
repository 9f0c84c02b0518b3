//! The reference model's rules for the key ranges of a corpus.

use std::collections::{BTreeMap, BTreeSet};

use types::{Mount, SegmentOrdinal};

use super::{CorpusRow, LeaseRow};
use crate::{KeyRange, ListedRange, NewRange};

/// The keys from `start` up to but excluding `end`.
#[derive(Clone, Copy)]
pub(super) struct Keys<'a> {
    pub(super) start: &'a [u8],
    pub(super) end: Option<&'a [u8]>,
}

impl Keys<'_> {
    pub(super) fn contains(self, key: &[u8]) -> bool {
        key >= self.start && self.end.is_none_or(|end| key < end)
    }

    /// Checks that `starts`, the start keys of consecutive ranges, partition this key range.
    fn check_division(self, starts: &[&[u8]]) -> Result<(), &'static str> {
        let ascending = starts.windows(2).all(|pair| pair[0] < pair[1]);
        if starts.len() > 4096 || starts.iter().any(|start| start.len() > 4096) {
            Err("a result has at most 4096 ranges, and a key at most 4096 bytes")
        } else if !ascending || starts.first() != Some(&self.start) || !starts.iter().all(|it| self.contains(it)) {
            Err("the ranges do not cover the job's keys in order")
        } else {
            Ok(())
        }
    }
}

impl CorpusRow {
    pub(super) fn has_pending_ranges(&self) -> bool {
        self.discovery.ranges.values().any(|range| range.pending)
    }

    /// Returns the highest number of consecutive failures of any range.
    pub(super) fn range_failures(&self) -> u32 {
        self.discovery.ranges.values().map(|range| range.backoff.failures).max().unwrap_or(0)
    }

    /// Returns the first segment that is not covered by the catalogs of all key ranges.
    pub(super) fn first_uncovered(&self) -> SegmentOrdinal {
        self.discovery.ranges.values().map(|range| range.through).min().unwrap_or_default()
    }

    pub(super) fn split(&mut self, boundaries: &[Vec<u8>]) -> Result<(), &'static str> {
        let starts: Vec<&[u8]> = [&[][..]].into_iter().chain(boundaries.iter().map(Vec::as_slice)).collect();
        Keys { start: &[], end: None }.check_division(&starts)?;
        let pending = |start: &[u8]| (start.to_vec(), KeyRange { pending: true, ..KeyRange::default() });
        self.discovery.ranges = starts.into_iter().map(pending).collect();
        Ok(())
    }

    /// Applies the result of a range listing, or returns why it is invalid.
    pub(super) fn replace_ranges(
        &mut self,
        job: &LeaseRow,
        keys: Keys<'_>,
        result: &[NewRange],
        mounts: Vec<Mount>,
    ) -> Result<(), &'static str> {
        keys.check_division(&result.iter().map(|range| range.start.as_slice()).collect::<Vec<_>>())?;
        if result.iter().any(|range| matches!(range.listed, Some(ListedRange { catalog: None, files: 1.., .. }))) {
            return Err("a range has files but no catalog");
        }
        let old: Vec<_> = self.discovery.ranges.keys().filter(|start| keys.contains(start)).cloned().collect();
        let new = self.new_ranges(job.through, keys, &old, result);
        if new.keys().eq(&old) && result.iter().all(|range| range.listed.is_none()) {
            return Err("no range was listed or divided");
        }
        if self.discovery.ranges.len() + new.len() - old.len() > 131_072 {
            return Err("the corpus has too many ranges; raise the workers' --range-files");
        }
        let rows = &mut self.discovery;
        rows.largest_range = rows.largest_range.max(new.values().filter_map(|range| range.files).max().unwrap_or(0));
        rows.ranges.retain(|start, _| !keys.contains(start));
        rows.ranges.extend(new);
        rows.catalogued.extend(&job.appended);
        if !self.has_pending_ranges() {
            let first = self.first_uncovered();
            self.discovery.catalogued.retain(|segment| *segment >= first);
        }
        self.replace_mounts(keys, mounts);
        if self.failed > 0 {
            self.failed = self.range_failures();
            if self.failed == 0 {
                self.last_error = None;
            }
        }
        Ok(())
    }

    /// Builds the key ranges that replace those starting at the keys in `old`, from a listing job's result.
    ///
    /// Parts that the job did not list keep their old boundaries, because each old range has its own catalog.
    fn new_ranges(
        &self,
        through: SegmentOrdinal,
        keys: Keys<'_>,
        old: &[Vec<u8>],
        result: &[NewRange],
    ) -> BTreeMap<Vec<u8>, KeyRange> {
        let reported = |key: &[u8]| &result[result.partition_point(|range| range.start.as_slice() <= key) - 1];
        let kept = old.iter().filter(|start| reported(start).listed.is_none());
        let starts: BTreeSet<_> = result.iter().map(|range| &range.start).chain(kept).map(Vec::as_slice).collect();
        let ends = starts.iter().copied().skip(1).map(Some).chain([keys.end]);
        let range = |(start, end): (&[u8], Option<&[u8]>)| {
            let range = match reported(start).listed {
                Some(ListedRange { catalog, files, skipped }) => {
                    KeyRange { catalog, through, files: Some(files), skipped, ..KeyRange::default() }
                }
                None => self.pending_part(Keys { start, end }),
            };
            (start.to_vec(), range)
        };
        starts.iter().copied().zip(ends).map(range).collect()
    }

    /// Creates a key range for `keys` and marks it as pending. `keys` must lie within one existing range. If it covers
    /// that whole range, the file counts are carried over.
    fn pending_part(&self, keys: Keys<'_>) -> KeyRange {
        let ranges = &self.discovery.ranges;
        let (start, old) = ranges.range(..=keys.start.to_vec()).next_back().expect("the ranges cover all keys");
        let is_whole = start == keys.start && keys.end.is_none_or(|end| ranges.contains_key(end));
        let part = KeyRange { catalog: old.catalog, through: old.through, pending: true, ..KeyRange::default() };
        if is_whole { KeyRange { files: old.files, skipped: old.skipped, ..part } } else { part }
    }

    /// Updates the mount points of the key ranges that the job has just listed. A mount point belongs to the range that
    /// contains the key `<path>/`.
    fn replace_mounts(&mut self, keys: Keys<'_>, reported: Vec<Mount>) {
        let mut mounts = BTreeMap::new();
        for mount in std::mem::take(&mut self.mounts) {
            let first_key = [&mount.key[..], b"/"].concat();
            let is_in_job = !mount.key.is_empty() && keys.contains(&first_key);
            if !is_in_job || self.discovery.ranges.range(..=first_key).next_back().is_some_and(|(_, it)| it.pending) {
                mounts.insert(mount.key.clone(), mount);
            }
        }
        mounts.extend(reported.into_iter().map(|mount| (mount.key.clone(), mount)));
        self.mounts = mounts.into_values().take(Mount::MAX_PER_CORPUS).collect();
    }
}
