//! The commands that record dataset versions, and that start and end rounds of checks.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Name, RulesetId, RulesetVersion};

/// A change to a corpus's [`DatasetVersions`](super::DatasetVersions), or to the checks of its hunts. An outdated
/// command has no effect, and is not rejected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum DatasetCommand {
    /// Records the versions of some datasets, if the revision is still `after`. If any version is new, so is the
    /// revision, and the results of all hunts become unchecked.
    Record {
        after: u64,
        /// Names that are not among the corpus's datasets are ignored.
        versions: BTreeMap<Name, String>,
        /// Applied first, like [`Self::Exempt`].
        exempt: Vec<(RulesetId, RulesetVersion)>,
        /// The segments in which no file's values differ between the old and the new versions. Those that are already
        /// unchecked stay so.
        unaffected: RoaringBitmap,
    },
    /// Records that ruleset versions use no dataset variable, so that their results never need a check. Ignores
    /// versions that are not current.
    Exempt { rulesets: Vec<(RulesetId, RulesetVersion)> },
    /// Starts a round of checks in active hunts, if the revision is still `revision`. The round has the unchecked
    /// segments that are done at the ruleset's current version.
    Release { revision: u64, rulesets: Vec<RulesetId> },
    /// Ends rounds early. Their segments stay unchecked, and running checks finish.
    Withdraw { rulesets: Vec<RulesetId> },
}
