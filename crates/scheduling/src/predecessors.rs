//! Records the earlier manifests of a corpus's files, so that a repair keeps their first-seen times and repeats no
//! alerts.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{Digest, SegmentOrdinal};

use crate::Corpus;

/// The log format that introduced [`Predecessors`].
pub const PREDECESSORS_FORMAT: u32 = 13;

/// Maximum number of lost segments that one segment inherits from. Its first scan reads the objects of each.
const MAX_LOST_PER_SEGMENT: usize = 256;

/// The manifests of a corpus that were replaced or lost. A record is dropped with its segment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Predecessors {
    /// The earlier manifest of each segment that shared it with another corpus.
    pub(crate) shared: Arc<BTreeMap<SegmentOrdinal, Digest>>,
    /// The segments whose manifest was lost and could not be rebuilt.
    pub(crate) lost: Arc<BTreeMap<SegmentOrdinal, Successors>>,
}

/// The segments that may hold the files of a lost manifest: those that were added between the discovery of the loss
/// and the end of the next full listing. Without the manifest, nothing tells which of them do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Successors {
    pub(crate) first: SegmentOrdinal,
    /// The exclusive end. `None` until that listing is complete.
    pub(crate) end: Option<SegmentOrdinal>,
}

impl Predecessors {
    pub fn is_empty(&self) -> bool {
        self.shared.is_empty() && self.lost.is_empty()
    }

    /// Returns the manifest that a segment had while it shared its objects with another corpus.
    pub fn shared_manifest(&self, segment: SegmentOrdinal) -> Option<Digest> {
        self.shared.get(&segment).copied()
    }

    /// Returns the [shared manifests](Self::shared_manifest) of all segments.
    pub fn shared_manifests(&self) -> impl Iterator<Item = Digest> {
        self.shared.values().copied()
    }

    /// Returns the number of segments whose manifest is recorded as lost.
    pub fn lost_count(&self) -> usize {
        self.lost.len()
    }

    /// Returns the lost segments whose files `segment` may have taken over, most recently discovered first.
    pub fn lost_before(&self, segment: SegmentOrdinal) -> Vec<SegmentOrdinal> {
        let mut lost: Vec<_> =
            self.lost.iter().filter(|(_, it)| it.first <= segment && it.end.is_none_or(|end| segment < end)).collect();
        lost.sort_by_key(|(_, successors)| Reverse(successors.first));
        lost.into_iter().take(MAX_LOST_PER_SEGMENT).map(|(lost, _)| *lost).collect()
    }

    /// Records that the segments from `next` onward may hold the files of `lost`.
    pub(crate) fn record_lost(&mut self, lost: SegmentOrdinal, next: SegmentOrdinal) {
        Arc::make_mut(&mut self.lost).entry(lost).or_insert(Successors { first: next, end: None }).end = None;
    }

    /// Records the end of a full listing. `next` is the corpus's next ordinal.
    pub(crate) fn end_listing(&mut self, next: SegmentOrdinal) {
        if self.lost.values().any(|successors| successors.end.is_none()) {
            Arc::make_mut(&mut self.lost).values_mut().for_each(|it| it.end = it.end.or(Some(next)));
        }
    }

    /// Removes the records of a segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        if self.shared.contains_key(&segment) {
            Arc::make_mut(&mut self.shared).remove(&segment);
        }
        if self.lost.contains_key(&segment) {
            Arc::make_mut(&mut self.lost).remove(&segment);
        }
    }

    /// Returns whether every record belongs to a live segment of `corpus`.
    pub(crate) fn is_within(&self, corpus: &Corpus) -> bool {
        self.shared.keys().chain(self.lost.keys()).all(|segment| corpus.segment(*segment).is_some())
    }
}
