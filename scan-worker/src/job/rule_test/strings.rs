//! Counts the sampled contents that have each candidate string of a search for similar files.

use std::collections::{BTreeSet, HashSet};

use findings::Finding;
use types::Digest;

/// The counts for one corpus.
pub(super) struct StringCounts {
    /// The number of contents for each candidate.
    counts: Vec<u32>,
    is_known_good: bool,
    /// The contents that were counted. The sample's limits on files and bytes bound it.
    seen: HashSet<Digest>,
}

impl StringCounts {
    pub(super) fn new(candidates: usize, is_known_good: bool) -> Self {
        Self { counts: vec![0; candidates], is_known_good, seen: HashSet::new() }
    }

    /// Adds a finding of [`protocol::similar::counting_rule`].
    ///
    /// Outside a known-good corpus, a content with at least half of the candidates is taken for a variant, and is left
    /// out. Otherwise a large family would make its own strings look common.
    pub(super) fn add(&mut self, finding: &Finding) {
        let positions = string_positions(finding);
        let is_unrelated = has_all_patterns(finding) && 2 * positions.len() < self.counts.len();
        let content = finding.member.as_ref().map_or(finding.sha256, |member| member.sha256);
        if !(self.is_known_good || is_unrelated) || !self.seen.insert(content) {
            return;
        }
        for position in positions {
            if let Some(count) = self.counts.get_mut(position as usize) {
                *count += 1;
            }
        }
    }

    pub(super) fn into_counts(self) -> Vec<u32> {
        self.counts
    }
}

/// Returns the ascending positions of the strings that a finding of [`protocol::similar::rule`] has. Empty if the finding
/// does not tell.
pub(in crate::job) fn shared_strings(finding: &Finding) -> Vec<u32> {
    if has_all_patterns(finding) { string_positions(finding).into_iter().collect() } else { Vec::new() }
}

fn string_positions(finding: &Finding) -> BTreeSet<u32> {
    finding.matches.iter().filter_map(|found| protocol::similar::position_of(&found.pattern)).collect()
}

/// Returns whether a finding has a match of every pattern that matched. The engine divides its limit among the patterns,
/// but a finding that exceeds the memory budget of its archive or its batch keeps only one match.
pub(super) fn has_all_patterns(finding: &Finding) -> bool {
    !finding.matches_truncated || finding.matches.len() > 1
}

#[cfg(test)]
mod tests {
    use findings::Match;

    use super::*;

    fn finding(content: &str, numbers: &[u32], matches_truncated: bool) -> Finding {
        let fixture = testkit::package_path("../crates/findings/testdata/findings-67ba489.parquet");
        let template = findings::decode(std::fs::read(fixture).unwrap().into()).unwrap().remove(0);
        let found =
            |number| Match { pattern: format!("$s{number}"), offset: 0, length: 10, data: Vec::new(), xor_key: None };
        let matches = numbers.iter().map(found).collect();
        Finding { sha256: Digest::of(content.as_bytes()), member: None, matches, matches_truncated, ..template }
    }

    #[test]
    fn each_content_counts_once_and_variants_count_only_if_they_are_known_good() {
        let findings = [
            finding("library", &[1, 1, 2], false),
            finding("library", &[1, 1, 2], false),
            finding("other", &[2], false),
            finding("variant", &[3, 4, 5], false),
            finding("cut short", &[6], true),
        ];
        let count = |is_known_good| {
            let mut counts = StringCounts::new(6, is_known_good);
            for finding in &findings {
                counts.add(finding);
            }
            counts.into_counts()
        };
        assert_eq!(count(false), [1, 2, 0, 0, 0, 0]);
        assert_eq!(count(true), [1, 2, 1, 1, 1, 1]);
    }

    #[test]
    fn shared_strings_are_unknown_if_only_one_match_was_kept() {
        assert_eq!(shared_strings(&finding("a", &[10, 2, 2, 1], true)), [0, 1, 9]);
        assert!(shared_strings(&finding("a", &[1], true)).is_empty());
    }
}
