//! The commands that record and acknowledge effects.

use serde::{Deserialize, Serialize};
use types::{Name, RulesetVersion, Tenant};

use super::{EventReason, FindingSummary, MAX_SEQUENCE, RuleChanges};
use crate::{Cursor, Pin, cell::MAX_LEASE_FLOOR, triage::check_user};

/// Maximum number of ended and returned findings in one command. They take about 500 kB without their summaries.
pub const MAX_COMPARED_FINDINGS: usize = 5_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EffectsCommand {
    pub tenant: Tenant,
    pub change: EffectsChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EffectsChange {
    /// Records the comparison of the replacements between two positions. An offset counts a replacement's ended
    /// findings and then its new ones.
    ///
    /// Rejected as stale unless `from` is the current position, so each finding is counted once.
    Compared { from: Cursor, to: Cursor, differences: Vec<Difference> },
    /// Records how a version's rules differ from its predecessor's. `None` means that the sources are lost.
    Rules { ruleset: Name, version: RulesetVersion, changes: Option<RuleChanges> },
    /// Acknowledges a version's first `seen` losses. Does nothing if they are already acknowledged.
    Acknowledge { ruleset: Name, version: RulesetVersion, seen: u32, by: String },
}

/// The result of comparing one [`Replacement`](super::Replacement), or a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub ruleset: Name,
    /// The version whose scan caused the replacement, if one did.
    pub version: Option<RulesetVersion>,
    pub before: Option<Pin>,
    pub after: Option<Pin>,
    pub gained: u64,
    /// The findings that only `before` has.
    pub ended: Vec<EndedFinding>,
    /// The files and IDs of the findings that only `after` has, and that may have ended earlier.
    pub returned: Vec<(u32, u128)>,
    /// Whether a lost object makes the version's counts too low.
    pub is_incomplete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedFinding {
    pub id: u128,
    pub file: u32,
    pub reason: EventReason,
    /// Whether the file was deleted or changed.
    pub is_gone: bool,
    /// Whether a suppression covers the finding, or its rule is disabled.
    pub is_suppressed: bool,
    /// Set if the version's list may have room for the finding.
    pub summary: Option<Box<FindingSummary>>,
}

impl EffectsCommand {
    /// Checks the form and size of the command's fields.
    pub(crate) fn check(&self) -> Result<(), String> {
        match &self.change {
            EffectsChange::Compared { from, to, .. } if to < from || to.sequence > MAX_SEQUENCE => {
                Err("the position of a comparison is out of range".to_owned())
            }
            EffectsChange::Compared { differences, .. } => {
                let findings: usize = differences.iter().map(Difference::findings).sum();
                let is_valid = findings <= MAX_COMPARED_FINDINGS && differences.iter().all(Difference::is_valid);
                if is_valid { Ok(()) } else { Err("a comparison exceeds its limits".to_owned()) }
            }
            EffectsChange::Rules { changes: Some(changes), .. } if !changes.is_valid() => {
                Err("the names of changed rules exceed their limits".to_owned())
            }
            EffectsChange::Rules { .. } => Ok(()),
            EffectsChange::Acknowledge { by, .. } => check_user(by),
        }
    }
}

impl Difference {
    fn findings(&self) -> usize {
        self.ended.len() + self.returned.len()
    }

    fn summaries(&self) -> impl Iterator<Item = &FindingSummary> {
        self.ended.iter().filter_map(|ended| ended.summary.as_deref())
    }

    fn is_valid(&self) -> bool {
        self.before.iter().chain(&self.after).all(|object| object.lease.index < MAX_LEASE_FLOOR)
            && self.summaries().all(FindingSummary::is_valid)
    }
}
