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

/// The changes to a ruleset's units over consecutive versions. An edited or moved unit is both removed and added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnitDelta {
    pub added: u32,
    pub has_removals: bool,
}

impl Ruleset {
    /// Returns the changes to the units since the earlier version `from`.
    ///
    /// Returns `None` if other rules are disabled now, or if a version in between was deleted.
    pub(crate) fn delta_since(&self, from: RulesetVersion) -> Option<UnitDelta> {
        let first = self.versions.binary_search_by_key(&from, |version| version.number).ok()?;
        let mut delta = UnitDelta::default();
        for (earlier, later) in self.versions[first..].iter().zip(&self.versions[first + 1..]) {
            if later.number.0 != earlier.number.0.saturating_add(1) {
                return None;
            }
            delta.added = delta.added.saturating_add(later.units_new);
            delta.has_removals |= later.units_carried != earlier.units_carried.saturating_add(earlier.units_new);
        }
        let current = self.current().number;
        (from < current && self.disabled_rules(from) == self.disabled_rules(current)).then_some(delta)
    }
}
