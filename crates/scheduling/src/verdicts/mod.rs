//! The verdicts of a corpus's files, and the changes that destinations have yet to receive.
//!
//! ```text
//! Gate ─► the leader reads the findings ─► Decide ─► Verdicts ─► VerdictQueue ─► the leader sends ─► Delivered
//! ```
//!
//! A segment whose files are all clean costs one bit and one time. `docs/design/verdicts.md` describes the guarantees.

mod command;
mod datasets;
mod gate;
mod queue;
mod releases;
mod segment;

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Digest, FileOrdinal, Name, RulesetVersion, SegmentOrdinal, Timestamp};

use crate::{
    Corpus,
    compaction::{Layout, PlacedSource},
    paged::PagedMap,
};
pub use command::{HandledVerdicts, VerdictCommand, VerdictCounts};
use datasets::DatasetRecord;
pub use gate::{Evidence, Gate, GatingHunt};
pub use queue::{QueuedVerdicts, VerdictCause, VerdictQueue};
pub use releases::{FileRelease, MAX_RELEASES};
pub use segment::SegmentVerdicts;

/// The log format that introduced gating rulesets, verdict destinations and verdict-only tokens.
pub const VERDICTS_FORMAT: u32 = 13;
/// The log format that introduced releases, dataset versions, the record of replays and the roles of taggers.
pub const GATES_FORMAT: u32 = 14;

/// The recorded verdicts of a corpus. It is empty unless the corpus has gating rulesets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Verdicts {
    sequence: u64,
    /// The segments that have verdicts. All files of the others are pending.
    decided: Arc<RoaringBitmap>,
    /// The decided segments in which some file is not clean, or is released.
    blocked: PagedMap<SegmentOrdinal, SegmentVerdicts>,
    /// The version that each ruleset had when it began to gate the corpus, or 0 if it did not exist.
    #[serde(default)]
    pub(crate) first_versions: BTreeMap<Name, RulesetVersion>,
    /// The undelivered verdicts, by destination.
    pub(crate) queues: BTreeMap<Name, VerdictQueue>,
    /// The released contents, by SHA-256. Added in log format 14.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    releases: Arc<BTreeMap<Digest, FileRelease>>,
    /// The last change of each of the corpus's datasets. Added in log format 14.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) datasets: BTreeMap<Name, DatasetRecord>,
    /// The time at which a verdict last changed in each decided segment. Added in log format 16.
    #[serde(default, skip_serializing_if = "PagedMap::is_empty")]
    changed_at: PagedMap<SegmentOrdinal, Timestamp>,
}

impl Verdicts {
    /// Returns the sequence number of the last [`VerdictCommand::Decide`], or 0.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    pub fn queue(&self, destination: &Name) -> Option<&VerdictQueue> {
        self.queues.get(destination)
    }

    /// Returns whether storing the verdicts requires [`GATES_FORMAT`].
    pub(crate) fn needs_gates_format(&self) -> bool {
        !self.releases.is_empty()
            || self.blocked.iter().any(|(_, it)| !it.released.is_empty())
            || !self.datasets.is_empty()
            || self.queues.values().any(VerdictQueue::is_replayed)
    }

    /// Returns whether storing the verdicts requires [`CATCH_UP_FORMAT`](crate::CATCH_UP_FORMAT).
    pub(crate) fn has_change_times(&self) -> bool {
        !self.changed_at.is_empty()
    }

    /// Returns every stored time.
    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        let releases = Arc::make_mut(&mut self.releases).values_mut().map(|release| &mut release.at);
        let datasets = self.datasets.values_mut().map(|record| &mut record.changed_at);
        let queued = self.queues.values_mut().flat_map(VerdictQueue::times);
        queued.chain(releases).chain(datasets).chain(self.changed_at.values_mut())
    }

    fn set(&mut self, segment: SegmentOrdinal, verdicts: SegmentVerdicts) {
        Arc::make_mut(&mut self.decided).insert(segment.0);
        match verdicts.listed().is_empty() {
            true => self.blocked.remove(segment),
            false => self.blocked.insert(segment, verdicts),
        };
    }

    /// Removes the records of a dropped segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        self.datasets.values_mut().for_each(|record| record.forget(segment));
        if self.decided.contains(segment.0) {
            Arc::make_mut(&mut self.decided).remove(segment.0);
            self.blocked.remove(segment);
            self.changed_at.remove(segment);
            self.queues.values_mut().for_each(|queue| queue.forget(segment));
        }
    }
}

impl Corpus {
    /// Returns the recorded verdicts of a segment's files.
    pub fn verdicts_of(&self, segment: SegmentOrdinal) -> SegmentVerdicts {
        match self.verdicts.decided.contains(segment.0) {
            true => self.verdicts.blocked.get(segment).cloned().unwrap_or_default(),
            false => SegmentVerdicts { pending: self.files_of(segment), ..SegmentVerdicts::default() },
        }
    }

    /// Returns the ordinals of a segment's files. There are none if the segment is not live.
    fn files_of(&self, segment: SegmentOrdinal) -> RoaringBitmap {
        let mut files = RoaringBitmap::new();
        files.insert_range(0..self.segment(segment).map_or(0, |it| it.files));
        files
    }

    /// Records new verdicts, and queues the changed ones for `receivers`. Skips segments that are not live.
    /// `is_timed` is whether the log format can store the time of a change.
    pub(crate) fn decide(
        &mut self,
        segments: Vec<(SegmentOrdinal, SegmentVerdicts)>,
        receivers: &[Name],
        sequence: u64,
        at: Timestamp,
        is_timed: bool,
    ) {
        self.verdicts.sequence = sequence;
        for (segment, verdicts) in segments {
            let recorded = self.verdicts_of(segment);
            let files = verdicts.changes_from(&recorded);
            if !verdicts.differs_from(&recorded) || !(&files | &verdicts.released).is_subset(&self.files_of(segment)) {
                continue;
            }
            let is_first = !self.verdicts.decided.contains(segment.0);
            let cause = if is_first { VerdictCause::First } else { VerdictCause::Change };
            let is_bulk = is_first && self.discovery.is_first_listed(segment);
            for name in receivers {
                let queued = QueuedVerdicts { sequence, at, cause, files: files.clone() };
                self.verdicts.queues.entry(name.clone()).or_default().push(segment, queued, is_bulk);
            }
            self.verdicts.set(segment, verdicts);
            if is_timed && !files.is_empty() {
                self.verdicts.changed_at.insert(segment, at);
            }
        }
    }

    /// Returns the files that are neither pending nor gone, by segment.
    pub fn files_with_verdicts(&self) -> impl Iterator<Item = (SegmentOrdinal, RoaringBitmap)> {
        self.verdicts.decided.iter().map(SegmentOrdinal).map(|segment| (segment, self.decided_files(segment)))
    }

    fn decided_files(&self, segment: SegmentOrdinal) -> RoaringBitmap {
        let gone = self.gone_bitmap(segment).cloned().unwrap_or_default();
        let mut files = self.files_of(segment) - self.verdicts_of(segment).pending - gone;
        files.optimize();
        files
    }

    /// Queues the verdicts of the segments in which one has changed at or after `since`.
    pub(crate) fn replay_verdicts_since(&mut self, destination: &Name, since: Timestamp, sequence: u64, at: Timestamp) {
        let changed = self.verdicts.changed_at.iter().filter(|(_, changed_at)| **changed_at >= since);
        for segment in Vec::from_iter(changed.map(|(segment, _)| segment)) {
            let files = self.decided_files(segment);
            let queued = QueuedVerdicts { sequence, at, cause: VerdictCause::Replay, files };
            self.verdicts.queues.entry(destination.clone()).or_default().push(segment, queued, true);
        }
    }

    /// Queues [all verdicts](Self::files_with_verdicts) for a destination.
    pub(crate) fn replay_verdicts(&mut self, destination: &Name, sequence: u64, at: Timestamp) {
        for (segment, files) in Vec::from_iter(self.files_with_verdicts()) {
            let queued = QueuedVerdicts { sequence, at, cause: VerdictCause::Replay, files };
            self.verdicts.queues.entry(destination.clone()).or_default().push(segment, queued, true);
        }
    }

    /// Queues the verdicts `matched` and `incomplete` for a destination.
    pub(crate) fn queue_blocked(&mut self, destination: &Name, sequence: u64, at: Timestamp) {
        let present = |(segment, verdicts): (SegmentOrdinal, &SegmentVerdicts)| {
            let gone = self.gone_bitmap(segment).cloned().unwrap_or_default();
            (segment, (&verdicts.matched | &verdicts.incomplete) - gone)
        };
        for (segment, files) in Vec::from_iter(self.verdicts.blocked.iter().map(present)) {
            let queued = QueuedVerdicts { sequence, at, cause: VerdictCause::Replay, files };
            self.verdicts.queues.entry(destination.clone()).or_default().push(segment, queued, false);
        }
    }

    /// Copies the verdicts of a merge's sources, and their places in the queues, to the `merged` segment.
    pub(crate) fn copy_verdicts(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        self.verdicts.datasets.values_mut().for_each(|record| record.copy(layout, merged));
        if !layout.parts().any(|part| self.verdicts.decided.contains(part.ordinal().0)) {
            return;
        }
        let mut all = SegmentVerdicts::default();
        for part in layout.parts() {
            let SegmentVerdicts { pending, matched, incomplete, released } = self.verdicts_of(part.ordinal());
            all.pending |= renumber(part, &pending);
            all.matched |= renumber(part, &matched);
            all.incomplete |= renumber(part, &incomplete);
            all.released |= renumber(part, &released);
        }
        self.verdicts.set(merged, all);
        let changed_at = layout.parts().filter_map(|part| self.verdicts.changed_at.get(part.ordinal()).copied()).max();
        if let Some(at) = changed_at {
            self.verdicts.changed_at.insert(merged, at);
        }
        self.verdicts.queues.values_mut().for_each(|queue| queue.copy(layout, merged));
    }

    /// Returns whether the verdicts from another cell refer only to the corpus's files, and are within the limits.
    pub(crate) fn are_verdicts_valid(&self) -> bool {
        let Verdicts { sequence: _, first_versions: _, decided, blocked, queues, releases, datasets, changed_at } =
            &self.verdicts;
        let live = self.live();
        let exist = |segment: SegmentOrdinal, files: &_| {
            decided.contains(segment.0) && self.files_of(segment).is_superset(files)
        };
        decided.is_subset(&live)
            && changed_at.keys().all(|segment| decided.contains(segment.0))
            && releases.len() <= MAX_RELEASES
            && releases.values().all(|it| FileRelease::check(&it.by, &it.reason).is_ok())
            && datasets.iter().all(|(name, it)| self.spec.datasets.contains(name) && it.earlier.is_subset(&live))
            && blocked.iter().all(|(segment, verdicts)| exist(segment, &verdicts.listed()))
            && queues.values().flat_map(VerdictQueue::iter).all(|(segment, queued)| exist(segment, &queued.files))
    }
}

/// Converts the ordinals of a source's files to those in the merged segment.
fn renumber(part: &PlacedSource, files: &RoaringBitmap) -> RoaringBitmap {
    files.iter().filter_map(|file| part.renumber(FileOrdinal(file))).map(|file| file.0).collect()
}
