//! Filters and sorts the rules of several rulesets.

use std::cmp::Ordering;

use findings::Matcher;
use rules::{SearchHit, SearchQuery};
use serde::Deserialize;
use types::Severity;
use utoipa::ToSchema;

use super::{FindingCounts, IndexedRuleset, RuleFindings, RuleIndex};

/// The column that rules are sorted by. Rules without a value come last, and ties are sorted by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RuleSort {
    /// Exact names, then names that start with the text, then matches in names, tags, metadata and strings.
    #[default]
    Relevance,
    Name,
    Severity,
    Findings,
    /// The share of false positives among the closed findings.
    FalsePositives,
    /// Engine time.
    Cost,
    /// The time of the rule's last change.
    Changed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = RuleSortOrder)]
pub enum SortOrder {
    Asc,
    Desc,
}

/// The rules to list, and their order. The default is all rules, by name.
#[derive(Clone, Debug, Default)]
pub struct RuleQuery {
    pub text: SearchQuery,
    /// The allowed effective levels, where `None` stands for no level. Empty allows all.
    pub severities: Vec<Option<Severity>>,
    pub min_severity: Option<Severity>,
    pub disabled: Option<bool>,
    pub sort: RuleSort,
    /// Default: ascending for names, and otherwise descending.
    pub order: Option<SortOrder>,
}

/// The inputs of one list of rules.
pub struct Listing<'a> {
    pub rulesets: &'a [IndexedRuleset],
    pub query: &'a RuleQuery,
    pub matcher: &'a Matcher,
    /// `None` if the findings are not available.
    pub findings: Option<&'a FindingCounts>,
}

/// Identifies a rule within one [`Listing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleId {
    pub(super) ruleset: usize,
    pub(super) position: usize,
}

/// A matching rule with its sort keys.
struct Candidate<'a> {
    /// The lowest is listed first.
    rank: u64,
    name: &'a [u8],
    id: RuleId,
}

impl Listing<'_> {
    /// Returns the first `limit` matching rules in order, and the number of all that match.
    ///
    /// Runs in O(text + rules + limit × log limit).
    pub fn select(&self, limit: usize) -> (Vec<RuleId>, usize) {
        let mut candidates = Vec::new();
        for number in 0..self.rulesets.len() {
            self.add_candidates(number, &mut candidates);
        }
        let total = candidates.len();
        let is_reversed = self.query.sort == RuleSort::Name && self.query.order == Some(SortOrder::Desc);
        let compare = |left: &Candidate<'_>, right: &Candidate<'_>| {
            if is_reversed { self.compare(right, left) } else { self.compare(left, right) }
        };
        if limit < total {
            candidates.select_nth_unstable_by(limit, compare);
            candidates.truncate(limit);
        }
        candidates.sort_by(compare);
        (candidates.iter().map(|candidate| candidate.id).collect(), total)
    }

    /// Returns a rule's ruleset, namespace and name, which identify it across listings.
    pub fn key(&self, id: RuleId) -> (&str, &str, &str) {
        let index = &self.rulesets[id.ruleset].index;
        (index.ruleset().as_str(), index.namespace(id.position), index.text.name(id.position))
    }

    pub(super) fn severity(&self, id: RuleId) -> Option<Severity> {
        let (ruleset, namespace, rule) = self.key(id);
        self.matcher.severity(ruleset, namespace, rule, self.rulesets[id.ruleset].index.severities[id.position])
    }

    pub(super) fn is_disabled(&self, id: RuleId) -> bool {
        let (ruleset, namespace, rule) = self.key(id);
        self.matcher.is_disabled(ruleset, namespace, rule)
    }

    fn add_candidates<'a>(&'a self, number: usize, candidates: &mut Vec<Candidate<'a>>) {
        let ruleset = &self.rulesets[number];
        let hits = ruleset.index.text.search(&self.query.text);
        if hits.is_empty() {
            return;
        }
        let measured = self.measured_values(ruleset);
        let is_ascending = matches!(self.query.order, Some(SortOrder::Asc));
        for SearchHit { position, relevance, sort_name } in hits {
            let id = RuleId { ruleset: number, position };
            if !self.passes_filters(id) {
                continue;
            }
            let value = match self.query.sort {
                RuleSort::Relevance => Some(u64::from(u8::MAX) - relevance as u64),
                RuleSort::Name => None,
                RuleSort::Severity => self.severity(id).map(|level| level as u64),
                RuleSort::Findings | RuleSort::FalsePositives | RuleSort::Cost => measured[position],
                RuleSort::Changed => Some(ruleset.history.last_change(position).at_ms),
            };
            let rank = match value {
                None => u64::MAX,
                Some(value) if is_ascending => value,
                Some(value) => (u64::MAX - 1).saturating_sub(value),
            };
            candidates.push(Candidate { rank, name: sort_name, id });
        }
    }

    fn passes_filters(&self, id: RuleId) -> bool {
        let RuleQuery { severities, min_severity, disabled, .. } = self.query;
        if disabled.is_some_and(|wanted| wanted != self.is_disabled(id)) {
            return false;
        }
        if severities.is_empty() && min_severity.is_none() {
            return true;
        }
        let level = self.severity(id);
        level >= *min_severity && (severities.is_empty() || severities.contains(&level))
    }

    /// Returns each rule's value if the rules are sorted by findings or by cost. Few rules have either, so this is
    /// faster than a look-up for each rule.
    fn measured_values(&self, ruleset: &IndexedRuleset) -> Vec<Option<u64>> {
        match self.query.sort {
            RuleSort::Findings => self.finding_values(&ruleset.index, |findings| Some(findings.total)),
            RuleSort::FalsePositives => self.finding_values(&ruleset.index, false_positive_value),
            RuleSort::Cost => {
                let mut values = vec![None; ruleset.index.rule_count()];
                for (position, cost) in &ruleset.costs.0 {
                    values[*position] = Some(cost.time_ns);
                }
                values
            }
            RuleSort::Relevance | RuleSort::Name | RuleSort::Severity | RuleSort::Changed => Vec::new(),
        }
    }

    fn finding_values(&self, index: &RuleIndex, value: fn(&RuleFindings) -> Option<u64>) -> Vec<Option<u64>> {
        let mut values = vec![value(&RuleFindings::default()); index.rule_count()];
        if let Some(counts) = self.findings {
            for position in counts.positions(index) {
                values[position] = value(&counts.of_rule(index, position));
            }
        }
        values
    }

    fn compare(&self, left: &Candidate<'_>, right: &Candidate<'_>) -> Ordering {
        if left.rank != right.rank {
            return left.rank.cmp(&right.rank);
        }
        // An index is sorted by name.
        if left.id.ruleset == right.id.ruleset {
            return left.id.position.cmp(&right.id.position);
        }
        let ruleset = |candidate: &Candidate<'_>| self.rulesets[candidate.id.ruleset].index.ruleset();
        left.name.cmp(right.name).then_with(|| ruleset(left).cmp(ruleset(right)))
    }
}

/// Returns a number that grows with the share of false positives, and then with the number of closed findings.
fn false_positive_value(findings: &RuleFindings) -> Option<u64> {
    let closed = findings.resolved + findings.false_positive;
    let millionths = findings.false_positive.saturating_mul(1_000_000).checked_div(closed)?;
    Some((millionths << 32) + closed.min(u32::MAX.into()))
}
