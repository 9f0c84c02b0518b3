//! Counts findings by each attribute in one scan.

use std::collections::BTreeSet;

use client::triage::TriageState;
use types::Severity;

use super::{
    Filter, Histogram,
    filter::{Conditions, RuleMatch},
    scan::Scan,
};
use crate::{HashMap, Result, Rule, Snapshot, Triage};

/// Values with their numbers of findings, most frequent first. Values without findings are omitted.
pub type Counts = Vec<(String, u64)>;

/// Counts of findings by attribute. Each facet ignores the filter on its own attribute. For example, when filtering by
/// one corpus, the corpus facet still has counts for the other corpora.
#[derive(Debug, Default)]
pub struct Facets {
    /// Number of findings that match the whole filter.
    pub total: u64,
    pub rules: Counts,
    pub severities: Counts,
    pub tags: Counts,
    pub rulesets: Counts,
    pub corpora: Counts,
    /// The name is empty for the findings without a host. There are no counts unless a corpus has a host pattern.
    pub hosts: Counts,
    pub states: StateCounts,
    /// The suppressed findings, by state. Ignores the filters on both suppression and state, so that a view that hides
    /// closed and suppressed findings can count those that are both.
    pub suppressed: StateCounts,
    /// A histogram of when findings were first seen. It counts only findings that match every part of the filter.
    pub times: Histogram,
}

/// The number of findings in each triage state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateCounts([u64; TriageState::ALL.len()]);

impl StateCounts {
    #[inline]
    pub(super) fn add(&mut self, state: TriageState) {
        self.0[state as usize] += 1;
    }

    pub fn get(&self, state: TriageState) -> u64 {
        self.0[state as usize]
    }

    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }
}

impl Snapshot {
    /// Counts findings by rule, severity, tag, ruleset, corpus, host, state, suppression and time. Uses
    /// O(rules + corpora + hosts) memory.
    pub fn facets(&self, filter: &Filter, triage: &Triage) -> Result<Facets> {
        let conditions = Conditions::new(self, filter, triage);
        let mut facets = Facets::default();
        let (mut by_rule, mut by_corpus) = (vec![0; self.rules.len()], vec![0; self.corpora.len()]);
        let mut scan = Scan::new(self, filter, triage)?.with_states().with_suppressions()?.with_hosts()?;
        let (hosts, allowed_hosts) = (scan.host_names(), scan.take_allowed_hosts());
        let mut by_host = vec![0; hosts.len()];
        scan.all(|hit| {
            let state = hit.state;
            let (rule_matches, corpus_matches, state_matches) =
                (conditions.rules[hit.rule].all(), conditions.corpora[hit.corpus], conditions.allows_state(state));
            let others_match = rule_matches && corpus_matches && state_matches;
            by_host[hit.host as usize] += u64::from(others_match && conditions.allows_suppressed(hit.is_suppressed));
            if allowed_hosts.get(hit.host as usize) == Some(&false) {
                return;
            }
            if hit.is_suppressed && rule_matches && corpus_matches {
                facets.suppressed.add(state);
            }
            if !conditions.allows_suppressed(hit.is_suppressed) {
                return;
            }
            by_rule[hit.rule] += u64::from(corpus_matches && state_matches);
            by_corpus[hit.corpus] += u64::from(rule_matches && state_matches);
            if rule_matches && corpus_matches {
                facets.states.add(state);
                if state_matches {
                    facets.total += 1;
                    facets.times.add(hit.cursor.time);
                }
            }
        })?;

        // Returns the matching rules with their finding counts. `relax` marks one condition as met, so that a facet can
        // ignore its own filter.
        let rules = |relax: fn(RuleMatch) -> RuleMatch| {
            let all = self.rules.iter().zip(&by_rule).zip(&conditions.rules);
            all.filter(move |(_, matches)| relax(**matches).all()).map(|((rule, count), _)| (&**rule, *count))
        };
        let names = rules(|it| RuleMatch { name: true, ..it }).map(|(rule, count)| (rule.name.as_str(), count));
        let label = |rule: &Rule| triage.severity_level(rule).map_or("none", Severity::as_str);
        let severities = rules(|it| RuleMatch { severity: true, ..it }).map(|(rule, n)| (label(rule), n));
        let rulesets = rules(|it| RuleMatch { ruleset: true, ..it }).map(|(rule, n)| (rule.ruleset.as_str(), n));
        Ok(Facets {
            rules: sum(names),
            severities: sum(severities),
            tags: sum(rules(|it| RuleMatch { tag: true, ..it }).flat_map(|(rule, count)| tags(rule, count))),
            rulesets: sum(rulesets),
            corpora: sum(self.corpora.iter().map(String::as_str).zip(by_corpus)),
            hosts: sum(hosts.iter().map(String::as_str).zip(by_host).filter(|_| !triage.host_patterns().is_empty())),
            ..facets
        })
    }
}

fn tags(rule: &Rule, count: u64) -> impl Iterator<Item = (&str, u64)> {
    rule.tags.iter().collect::<BTreeSet<_>>().into_iter().map(move |tag| (tag.as_str(), count))
}

fn sum<'a>(counts: impl Iterator<Item = (&'a str, u64)>) -> Counts {
    let mut sums = HashMap::default();
    for (value, count) in counts.filter(|(_, count)| *count > 0) {
        *sums.entry(value).or_default() += count;
    }
    let mut sums: Counts = sums.into_iter().map(|(value, count)| (value.to_owned(), count)).collect();
    sums.sort_unstable_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    sums
}
