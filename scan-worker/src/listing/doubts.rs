//! Selects the stored files that a job checks even if their etag and change time are unchanged.

use std::collections::{BTreeMap, BTreeSet};

use corpus::CatalogEntry;
use types::{FileOrdinal, SegmentOrdinal};

use super::{Job, changes::Position};
use crate::origin::Origin;

/// The reason to check a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Doubt {
    /// An event named the file.
    Event,
    /// The leader has the file looked up for a verdict, or to repeat an earlier look-up.
    LookUp,
    /// A scan did not find the listed content.
    Missing,
}

/// The files to check.
#[derive(Debug, Default)]
pub(super) struct Doubts(BTreeMap<Position, Doubt>);

impl Doubts {
    /// Selects the files that a scan did not find. A gated bucket has none, because its listings compare versions.
    pub(super) fn of_listing(job: &Job<'_>, origin: &Origin) -> Self {
        if job.corpus.is_gated && matches!(origin, Origin::Bucket(_)) {
            return Self::default();
        }
        Self(job.changes.missing().map(|position| (position, Doubt::Missing)).collect())
    }

    /// Selects all the `known` files of a look-up. `event_keys` are the keys that events named.
    pub(super) fn of_look_up(known: &[CatalogEntry], event_keys: &BTreeSet<Vec<u8>>) -> Self {
        let doubt = |entry: &CatalogEntry| if event_keys.contains(&entry.key) { Doubt::Event } else { Doubt::LookUp };
        Self(known.iter().map(|entry| ((entry.segment, entry.file), doubt(entry))).collect())
    }

    /// Makes [`corpus::reconcile`] report the selected files as touched.
    pub(super) fn forget_ctimes(&self, known: &mut [CatalogEntry]) {
        for entry in known.iter_mut().filter(|entry| self.0.contains_key(&(entry.segment, entry.file))) {
            entry.ctime_ns = None;
        }
    }

    pub(super) fn get(&self, segment: SegmentOrdinal, file: FileOrdinal) -> Option<Doubt> {
        self.0.get(&(segment, file)).copied()
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        self.0.keys().copied()
    }

    pub(super) fn of_segment(&self, segment: SegmentOrdinal) -> Vec<(FileOrdinal, Doubt)> {
        let files = self.0.range((segment, FileOrdinal(0))..=(segment, FileOrdinal(u32::MAX)));
        files.map(|((_, file), doubt)| (*file, *doubt)).collect()
    }

    /// Returns the files of a segment that events named, ascending.
    pub(super) fn named_in(&self, segment: SegmentOrdinal) -> Vec<FileOrdinal> {
        let named = self.of_segment(segment).into_iter().filter(|(_, doubt)| *doubt == Doubt::Event);
        named.map(|(file, _)| file).collect()
    }

    /// Keeps only the files that the job found with their stored etag.
    pub(super) fn retain_kept(&mut self, kept: &[CatalogEntry]) {
        let positions = kept.iter().map(|entry| (entry.segment, entry.file));
        self.0 = positions.filter_map(|position| Some((position, *self.0.get(&position)?))).collect();
    }

    pub(super) fn remove(&mut self, segment: SegmentOrdinal, file: FileOrdinal) {
        self.0.remove(&(segment, file));
    }
}
