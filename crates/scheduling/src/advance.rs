//! Advances segments: makes their results count for a ruleset's current version without a job.
//!
//! The leader names the segments in which the added units, if any, match no file. The state checks everything else, and
//! leaves a segment pending if a job could give it another result.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{CorpusId, RulesetId, RulesetVersion};

use crate::Ruleset;

/// The log format that introduced [`Command::AdvanceSegments`](crate::Command::AdvanceSegments).
pub const ADVANCE_FORMAT: u32 = 14;

/// Segments whose results of version `from` are to count for version `to`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Advance {
    pub corpus: CorpusId,
    pub ruleset: RulesetId,
    pub from: RulesetVersion,
    pub to: RulesetVersion,
    pub segments: RoaringBitmap,
}

impl Ruleset {
    /// Returns the number of units that were added since the earlier version `from`, if nothing else has changed.
    ///
    /// Returns `None` if a unit was edited, moved or removed, if other rules are disabled now, or if a version in
    /// between was deleted.
    pub(crate) fn units_added_since(&self, from: RulesetVersion) -> Option<u32> {
        let first = self.versions.binary_search_by_key(&from, |version| version.number).ok()?;
        let mut added = 0_u32;
        for (earlier, later) in self.versions[first..].iter().zip(&self.versions[first + 1..]) {
            let keeps_units = later.units_carried == earlier.units_carried.saturating_add(earlier.units_new);
            if !keeps_units || later.number.0 != earlier.number.0.saturating_add(1) {
                return None;
            }
            added = added.saturating_add(later.units_new);
        }
        let current = self.current().number;
        (from < current && self.disabled_rules(from) == self.disabled_rules(current)).then_some(added)
    }
}
