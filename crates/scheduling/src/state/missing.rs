//! Queries about missing files: those that a scan did not find, but that no listing has confirmed as gone.
//!
//! The counts are derived from the scan results rather than stored, so they are also available for state written by
//! earlier releases.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use roaring::RoaringBitmap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::{CorpusId, FileOrdinal, RulesetId, RulesetVersion, SegmentOrdinal};

use super::State;
use crate::Coverage;

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer) // the derived inherent function
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut state = Self::deserialize(deserializer)?; // the derived inherent function
        for ((corpus, _), coverage) in &mut state.coverage {
            if let Some(corpus) = state.corpora.get(corpus) {
                Arc::make_mut(coverage).count_all_missing(corpus);
            }
        }
        for deleted in state.deleted.values_mut() {
            Arc::make_mut(deleted).stored.count_all_missing();
        }
        Ok(state)
    }
}

impl State {
    /// Returns the segment's files that have no result from any ruleset, or `None` if the segment was never scanned. An
    /// incomplete archive counts as having a result, because it was read.
    pub fn files_without_result(&self, corpus: CorpusId, segment: SegmentOrdinal) -> Option<Vec<FileOrdinal>> {
        let scanned = self.coverage_of(corpus).filter(|(_, coverage)| coverage.done_version(segment).is_some());
        let excepted =
            scanned.map(|(_, coverage)| coverage.plain_exceptions_of(segment).map(|(file, _)| file.0).collect());
        let common = excepted.reduce(|common: RoaringBitmap, files| common & files)?;
        Some(common.iter().map(FileOrdinal).collect())
    }

    /// Updates the counts of missing files after a listing reported some of a segment's files as gone.
    pub(super) fn confirm_gone(&mut self, id: CorpusId, segment: SegmentOrdinal) {
        let Some(corpus) = self.corpora.get(&id) else { return };
        for (_, coverage) in self.coverage.range_mut((id, RulesetId(0))..=(id, RulesetId(u32::MAX))) {
            if coverage.has_missing(segment) {
                Arc::make_mut(coverage).count_missing(segment, corpus);
            }
        }
    }

    /// Returns the active hunts in a corpus, each with the current version of its ruleset.
    pub fn active_hunts(&self, id: CorpusId) -> impl Iterator<Item = (RulesetId, RulesetVersion, &Coverage)> {
        self.coverage_of(id).filter_map(move |(ruleset_id, coverage)| {
            let (ruleset, corpus) = (self.ruleset(ruleset_id)?, self.corpus(id)?);
            self.hunts_in(ruleset, corpus).then(|| (ruleset_id, ruleset.current().number, coverage))
        })
    }

    /// Returns the files that are missing in any active hunt of a corpus, or `None` if there are more than `limit`.
    pub fn missing_files(&self, id: CorpusId, limit: usize) -> Option<BTreeMap<SegmentOrdinal, BTreeSet<FileOrdinal>>> {
        let (corpus, mut missing, mut count) = (self.corpus(id)?, BTreeMap::new(), 0);
        for segment in self.segments_with_missing(id).into_iter().map(SegmentOrdinal) {
            let files: BTreeSet<_> =
                self.active_hunts(id).flat_map(|(.., it)| it.missing_of(segment, corpus)).collect();
            count += files.len();
            if count > limit {
                return None;
            }
            missing.insert(segment, files);
        }
        Some(missing)
    }

    /// Returns the segments in which an active hunt has missing files.
    pub(crate) fn segments_with_missing(&self, corpus: CorpusId) -> RoaringBitmap {
        let missing = self.active_hunts(corpus).flat_map(|(_, version, coverage)| coverage.missing_at(version));
        missing.map(|(segment, _)| segment.0).collect()
    }

    /// Returns whether any hunt in the corpus is caught up except for missing files.
    pub(crate) fn awaits_confirmation(&self, corpus: CorpusId) -> bool {
        self.active_hunts(corpus).any(|(_, version, coverage)| {
            coverage.missing_at(version).next().is_some()
                && coverage.hunt(version).is_some_and(|hunt| hunt.caught_up_at.is_some())
        })
    }
}
