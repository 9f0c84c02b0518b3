//! Keeps the record of dataset versions that releases up to 0.7 wrote for gated corpora.
//!
//! Nothing reads it any more. It is maintained so that their logs replay to the same state, also on the members of a
//! mixed cluster. A corpus's first [revision](crate::DatasetVersions::revision) deletes it.

use std::sync::Arc;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Name, SegmentOrdinal, Timestamp};

use super::Gate;
use crate::compaction::Layout;

/// The last change of a dataset that a gated corpus uses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DatasetRecord {
    version: String,
    pub(super) changed_at: Timestamp,
    /// The segments whose scans may have started before the change.
    pub(crate) earlier: Arc<RoaringBitmap>,
}

impl DatasetRecord {
    /// Marks the `merged` segment if any of its sources is marked.
    pub(super) fn copy(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        if layout.parts().any(|part| self.earlier.contains(part.ordinal().0)) {
            Arc::make_mut(&mut self.earlier).insert(merged.0);
        }
    }

    pub(super) fn forget(&mut self, segment: SegmentOrdinal) {
        if self.earlier.contains(segment.0) {
            Arc::make_mut(&mut self.earlier).remove(segment.0);
        }
    }
}

impl Gate {
    /// Returns the record of a dataset's new `version`, or `None` if it is not new or the corpus lacks the dataset.
    pub(crate) fn dataset_change(&self, name: &Name, version: &str, now: Timestamp) -> Option<DatasetRecord> {
        let recorded = self.corpus.verdicts.datasets.get(name).map(|record| record.version.as_str());
        if recorded == Some(version) || !self.corpus.spec.datasets.contains(name) {
            return None;
        }
        // A change also affects running scans. A first record is no change, but the existing results may predate one.
        let has_result = |segment| self.hunts.iter().any(|hunt| hunt.version_of(SegmentOrdinal(segment)).is_some());
        let earlier = self.corpus.live().into_iter().filter(|segment| recorded.is_some() || has_result(*segment));
        // A caller with a fast clock can date a rescan in the future, but that rescan still preceded the change.
        let coverages = self.hunts.iter().flat_map(|hunt| &hunt.coverage);
        let changed_at = coverages.map(|it| it.results_since()).fold(now, Timestamp::max);
        Some(DatasetRecord { version: version.to_owned(), changed_at, earlier: Arc::new(earlier.collect()) })
    }
}
