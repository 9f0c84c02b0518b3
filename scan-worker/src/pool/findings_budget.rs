//! Limits the memory used by one segment's findings.

use std::collections::BTreeMap;

use findings::Finding;

use scanner::wire::{Hit, MetadataValue};

/// Memory budget for a segment's matches: about 1 million short ones, or 100,000 long ones.
const MATCH_BYTES: usize = 64 << 20;
/// Memory budget for a segment's tags and metadata: about 24 rules per file, with full metadata.
const RULE_BYTES: usize = 128 << 20;
/// Fixed overhead of a match, tag or metadata entry.
const ENTRY_BYTES: usize = 64;
/// Maximum number of findings per segment and job, which allows 128 matching rules per file. That many findings take
/// about 400 MB, not counting their matches, tags and metadata.
const MAX_HITS: usize = 1 << 19;

/// The memory budget for one segment's findings.
///
/// File content determines the number of matches, and a worker that runs out of memory loses all its results. Once the
/// budget is spent, a finding keeps only its first match, and eventually only its rule name. Findings are never
/// silently dropped: if there are still too many findings, the ruleset with the most findings fails, and the other
/// rulesets keep their results.
#[derive(Debug)]
pub struct FindingsBudget {
    matches: usize,
    rules: usize,
    /// Number of hits per target.
    hits: BTreeMap<usize, usize>,
}

impl Default for FindingsBudget {
    fn default() -> Self {
        Self { matches: MATCH_BYTES, rules: RULE_BYTES, hits: BTreeMap::new() }
    }
}

impl FindingsBudget {
    /// Returns the budget that remains after deducting the reused `findings`. Reused findings count because they can
    /// accumulate with each version.
    pub fn after_reused<'f>(findings: impl Iterator<Item = &'f Finding>) -> Self {
        let matches = findings.flat_map(|finding| &finding.matches);
        let reused = matches.map(|found| ENTRY_BYTES + found.pattern.len() + found.data.len()).sum();
        Self { matches: MATCH_BYTES.saturating_sub(reused), ..Self::default() }
    }

    /// Counts a hit for `target`. If the total exceeds the limit, returns the target with the most hits, and whether
    /// that target has more than half of all hits.
    pub(super) fn count(&mut self, target: usize) -> Option<(usize, bool)> {
        *self.hits.entry(target).or_default() += 1;
        let total: usize = self.hits.values().sum();
        let largest =
            || self.hits.iter().max_by_key(|(_, hits)| **hits).map(|(target, hits)| (*target, *hits > total / 2));
        if total > MAX_HITS { largest() } else { None }
    }

    /// Resets the count of a target whose hits were dropped.
    pub(super) fn reset(&mut self, target: usize) {
        self.hits.remove(&target);
    }

    /// Charges `hit` to the budget, truncating it if it does not fit.
    pub(super) fn fit(&mut self, hit: &mut Hit) {
        let matches = hit.matches.iter().map(|found| found.pattern.len() + found.data.len());
        if !take(&mut self.matches, matches) && hit.matches.len() > 1 {
            hit.matches = hit.matches.drain(..1).collect();
            hit.truncated = true;
        }
        let tags = hit.tags.iter().map(String::len);
        let metadata = hit.metadata.iter().map(|(name, value)| match value {
            MetadataValue::Text(text) => name.len() + text.len(),
            MetadataValue::Integer(_) | MetadataValue::Boolean(_) => name.len(),
        });
        if !take(&mut self.rules, tags.chain(metadata)) {
            (hit.tags, hit.metadata) = (Vec::new(), Vec::new());
            hit.truncated = true;
        }
    }
}

/// Deducts the size of all `texts` from `budget`. Returns `false` and deducts nothing if they do not fit.
fn take(budget: &mut usize, texts: impl Iterator<Item = usize>) -> bool {
    let remaining = budget.checked_sub(texts.map(|text| ENTRY_BYTES + text).sum());
    *budget = remaining.unwrap_or(*budget);
    remaining.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use scanner::wire::PatternMatch;

    /// Returns a hit with `matches` matches of 1 MiB each, and 1 MiB of metadata.
    fn hit(matches: u64) -> Hit {
        let found = |offset| PatternMatch {
            pattern: "$a".to_owned(),
            offset,
            length: 1 << 20,
            data: vec![0; 1 << 20],
            xor_key: None,
        };
        Hit {
            part: 0,
            namespace: "n".to_owned(),
            rule: "r".to_owned(),
            tags: vec!["t".to_owned()],
            metadata: vec![("m".to_owned(), MetadataValue::Text("x".repeat(1 << 20)))],
            matches: (0..matches).map(found).collect(),
            truncated: false,
        }
    }

    #[test]
    fn target_with_most_hits_fails_first() {
        let mut budget = FindingsBudget::default();
        assert!((0..1000).all(|_| budget.count(7).is_none()));
        assert!((1000..MAX_HITS).all(|_| budget.count(3).is_none()));
        assert_eq!(budget.count(7), Some((3, true)));
        budget.reset(3);
        assert_eq!(budget.count(7), None);

        let mut budget = FindingsBudget::default();
        assert!((0..MAX_HITS).all(|hit| budget.count(hit % 4).is_none()));
        assert_eq!(budget.count(2), Some((2, false)), "no target has a majority of the hits");
    }

    #[test]
    fn hit_over_budget_loses_matches_and_then_metadata() {
        let mut budget = FindingsBudget::default();
        let mut fit = |matches| {
            let mut hit = hit(matches);
            budget.fit(&mut hit);
            (hit.matches.len(), hit.tags.len() + hit.metadata.len(), hit.truncated)
        };
        assert_eq!([fit(40), fit(40), fit(20)], [(40, 2, false), (1, 2, true), (20, 2, false)]);
        let later: Vec<_> = (0..300).map(|_| fit(0)).collect();
        assert_eq!((later[0], later[299]), ((0, 2, false), (0, 0, true)));
    }
}
