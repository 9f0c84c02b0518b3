//! Counts the findings of rules.

use std::collections::BTreeMap;

use client::triage::TriageState;
use serde::Serialize;
use utoipa::ToSchema;

use super::RuleIndex;

/// A rule's findings by triage state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct RuleFindings {
    pub total: u64,
    pub new: u64,
    pub in_progress: u64,
    pub resolved: u64,
    pub false_positive: u64,
    /// The findings in the inbox. Unlike the other counts, this excludes suppressed findings, and includes those that
    /// are kept or whose files are gone.
    pub open: u64,
    /// The share of false positives among the closed findings, from 0 to 1. Null if none is closed.
    #[schema(required)]
    pub false_positive_share: Option<f64>,
}

impl RuleFindings {
    /// Creates the counts. `count` returns the number of findings in a state. `open` is left at 0.
    pub fn new(count: impl Fn(TriageState) -> u64) -> Self {
        let [new, in_progress, resolved, false_positive] = TriageState::ALL.map(count);
        let closed = resolved + false_positive;
        let false_positive_share = (closed > 0).then(|| false_positive as f64 / closed as f64);
        let total = new + in_progress + closed;
        Self { total, new, in_progress, resolved, false_positive, open: 0, false_positive_share }
    }
}

/// Counts of findings that can be added up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The findings in existing files, in the order of [`TriageState::ALL`].
    pub states: [u64; TriageState::ALL.len()],
    /// See [`RuleFindings::open`].
    pub open: u64,
    /// The suppressed findings in existing files.
    pub suppressed: u64,
}

impl Tally {
    fn add(&mut self, other: &Self) {
        for (sum, count) in self.states.iter_mut().zip(other.states) {
            *sum += count;
        }
        self.open += other.open;
        self.suppressed += other.suppressed;
    }

    pub fn findings(&self) -> RuleFindings {
        RuleFindings { open: self.open, ..RuleFindings::new(|state| self.states[state as usize]) }
    }
}

/// The findings of all rules that have any, by ruleset, rule name and namespace.
#[derive(Debug, Default)]
pub struct FindingCounts(BTreeMap<String, BTreeMap<String, BTreeMap<String, Tally>>>);

impl FindingCounts {
    pub fn add(&mut self, ruleset: &str, namespace: &str, rule: &str, tally: &Tally) {
        let rules = self.0.entry(ruleset.to_owned()).or_default();
        rules.entry(rule.to_owned()).or_default().entry(namespace.to_owned()).or_default().add(tally);
    }

    /// Returns the sum for the rules of one name in all files.
    pub fn of_name(&self, ruleset: &str, rule: &str) -> Tally {
        let mut sum = Tally::default();
        self.namespaces(ruleset, rule).into_iter().flatten().for_each(|(_, tally)| sum.add(tally));
        sum
    }

    /// Returns the findings of one rule. If its name is unique, they include those from before it moved to its file.
    pub(super) fn of_rule(&self, index: &RuleIndex, position: usize) -> RuleFindings {
        let (ruleset, rule) = (index.ruleset().as_str(), index.text.name(position));
        if index.text.named(rule).len() == 1 {
            return self.of_name(ruleset, rule).findings();
        }
        let own = self.namespaces(ruleset, rule).and_then(|namespaces| namespaces.get(index.namespace(position)));
        own.map_or_else(RuleFindings::default, Tally::findings)
    }

    /// Returns the positions of the rules that may have findings.
    pub(super) fn positions<'a>(&'a self, index: &'a RuleIndex) -> impl Iterator<Item = usize> + 'a {
        let names = self.0.get(index.ruleset().as_str()).into_iter().flat_map(BTreeMap::keys);
        names.flat_map(|name| index.text.named(name))
    }

    fn namespaces(&self, ruleset: &str, rule: &str) -> Option<&BTreeMap<String, Tally>> {
        self.0.get(ruleset)?.get(rule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn false_positive_share_counts_only_closed_findings() {
        let findings = RuleFindings::new(|state| match state {
            TriageState::New => 90,
            TriageState::InProgress => 6,
            TriageState::Resolved => 1,
            TriageState::FalsePositive => 3,
        });
        assert_eq!((findings.total, findings.false_positive_share), (100, Some(0.75)));
        assert_eq!(RuleFindings::new(|_| 0), RuleFindings::default());
    }
}
