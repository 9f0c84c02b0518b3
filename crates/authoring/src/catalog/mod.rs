//! The catalogue of a tenant's rules: searches and sorts them, describes one, and acts on a selection.
//!
//! ```text
//!  current version ───► RuleIndex ─┐
//!  earlier versions ──► History ───┼──► IndexedRuleset ──► Listing (with findings and overrides) ──► ListedRule
//!  costs of units ────► Costs ─────┘
//! ```
//!
//! The caller reads these inputs from the cluster, and may cache them. Only the lexer reads the sources, so servers may
//! call these functions. They take time in proportion to the size of the ruleset, so call them on a blocking thread.

mod copy;
mod costs;
mod counts;
mod details;
mod history;
mod index;
mod listing;
mod row;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use types::{Digest, RulesetArtifact};

pub use self::{
    copy::{CopiedFile, UnknownRule, copy_rules},
    costs::{Costs, RuleCost},
    counts::{FindingCounts, RuleFindings, Tally},
    details::{RuleDefinition, RuleDetails},
    history::{History, LastChange},
    index::{IndexedRuleset, RuleIndex},
    listing::{Listing, RuleId, RuleQuery, RuleSort, SortOrder},
    row::{ListedRule, MatchedField, RuleMatch, RulesetActivity, SeverityOrigin},
};

/// Returns, for each source, the unit of each of its rules. The inactive copies of an included rule have none.
pub(crate) fn units_by_source(artifact: &RulesetArtifact) -> Vec<HashMap<&str, Digest>> {
    let mut by_source = vec![HashMap::new(); artifact.sources.len()];
    for unit in &artifact.units {
        if let Some(units) = by_source.get_mut(unit.source as usize) {
            units.extend(unit.rules.iter().map(|rule| (rule.as_str(), unit.digest)));
        }
    }
    by_source
}
