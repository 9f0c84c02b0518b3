//! The times at which a corpus's files were found to be deleted or changed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::{FileOrdinal, SegmentOrdinal, Timestamp};

use crate::paged::PagedMap;

/// First log format with host patterns and the times of gone files.
pub const HOSTS_FORMAT: u32 = 13;

/// The files of one segment that were reported together, and the time of the report.
type Batch = (Timestamp, Vec<u16>);

/// The time at which each gone file was reported. Takes 2 bytes per file, and about 50 per report and segment.
///
/// Files that were reported before [`HOSTS_FORMAT`] have no time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct GoneTimes(PagedMap<SegmentOrdinal, Arc<Vec<Batch>>>);

impl GoneTimes {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, segment: SegmentOrdinal, file: FileOrdinal) -> Option<Timestamp> {
        let file = u16::try_from(file.0).ok()?;
        self.0.get(segment)?.iter().find(|(_, files)| files.contains(&file)).map(|(at, _)| *at)
    }

    /// Returns the files of a segment that have a time. Those of one report are adjacent.
    pub(crate) fn of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = (FileOrdinal, Timestamp)> {
        let batches = self.0.get(segment).into_iter().flat_map(|batches| batches.iter());
        batches.flat_map(|(at, files)| files.iter().map(move |file| (FileOrdinal((*file).into()), *at)))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SegmentOrdinal, FileOrdinal, Timestamp)> {
        self.0.iter().flat_map(move |(segment, _)| self.of(segment).map(move |(file, at)| (segment, file, at)))
    }

    /// Records the time of a file that has none.
    pub(crate) fn insert(&mut self, segment: SegmentOrdinal, file: FileOrdinal, at: Timestamp) {
        let Ok(file) = u16::try_from(file.0) else { return };
        let mut shared = self.0.remove(segment).unwrap_or_default();
        let batches = Arc::make_mut(&mut shared);
        match batches.last_mut() {
            Some((last, files)) if *last == at => files.push(file),
            Some(_) | None => batches.push((at, vec![file])),
        }
        self.0.insert(segment, shared);
    }

    /// Removes the times of a dropped segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        if self.0.get(segment).is_some() {
            self.0.remove(segment);
        }
    }

    pub(crate) fn visit_times(&mut self, visit: &impl Fn(&mut Timestamp)) {
        self.0.values_mut().flat_map(|batches| Arc::make_mut(batches).iter_mut()).for_each(|(at, _)| visit(at));
    }
}
