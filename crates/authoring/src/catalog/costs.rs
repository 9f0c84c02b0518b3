//! Attributes the measured costs of units to their rules.

use std::collections::HashMap;

use protocol::v1;
use serde::Serialize;
use utoipa::ToSchema;

use super::RuleIndex;

/// The scan cost of a rule, including the rules that it depends on.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, ToSchema)]
pub struct RuleCost {
    /// Files that were scanned for the rule.
    pub files: u64,
    /// Number of those files on which the engine ran the rule. The prefilter skipped the rest.
    pub ran: u64,
    /// Engine time in nanoseconds.
    pub time_ns: u64,
    /// The rule's share of the ruleset's engine time, from 0 to 1.
    pub share: f64,
}

/// The costs of the rules of one [`RuleIndex`] that have run, sorted by position.
#[derive(Debug)]
pub struct Costs(pub(super) Vec<(usize, RuleCost)>);

impl Costs {
    pub fn new(index: &RuleIndex, costs: &[v1::UnitCost]) -> Self {
        let costs = by_unit(costs);
        let mut by_position = Vec::new();
        for (position, rule) in index.text.rules().iter().enumerate() {
            if let Some(cost) = costs.get(rule.unit.as_bytes().as_slice()) {
                by_position.push((position, *cost));
            }
        }
        Self(by_position)
    }

    pub(super) fn get(&self, position: usize) -> Option<RuleCost> {
        let found = self.0.binary_search_by_key(&position, |(position, _)| *position).ok()?;
        Some(self.0[found].1)
    }
}

/// Returns the costs of one ruleset's units by digest.
pub(super) fn by_unit(costs: &[v1::UnitCost]) -> HashMap<&[u8], RuleCost> {
    let total_ns: f64 = costs.iter().map(|cost| cost.time_ns as f64).sum();
    let mut by_unit = HashMap::new();
    for &v1::UnitCost { ref unit, files, ran, time_ns } in costs {
        by_unit.insert(unit.as_slice(), RuleCost { files, ran, time_ns, share: time_ns as f64 / total_ns.max(1.0) });
    }
    by_unit
}
