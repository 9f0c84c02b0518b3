//! Reads the hashes that rules name in their metadata, and selects the stored files that have them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use rules::RuleHeader;
use types::{Digest, FileHash};

use super::{
    cases::Case,
    decide::{self, SampleOutcome},
    plan::Plan,
    report::Report,
};
use crate::rule_test::files::{FileId, Place, Scans};

/// The metadata keys that name samples. Each can have a numeric suffix, as in `hash2` or `md5_1`.
const KEYS: [&str; 6] = ["hash", "sample", "reference_sample", "md5", "sha1", "sha256"];
/// Maximum number of copies of one sample that are kept.
pub(crate) const MAX_PLACES: usize = 20;

/// The result of looking up some hashes.
#[derive(Default)]
pub(crate) struct Located {
    /// Up to [`MAX_PLACES`] existing places of each hash that was found.
    pub(crate) places: BTreeMap<FileHash, Vec<Place>>,
    /// The hashes whose look-up finished.
    pub(crate) searched: BTreeSet<FileHash>,
    pub(crate) gaps: v1::AnswerCoverage,
    /// The reason why some look-up did not finish.
    pub(crate) error: Option<String>,
}

impl Located {
    /// Returns the gaps that may hide a file with this hash.
    pub(crate) fn open_gaps(&self, hash: &FileHash) -> impl Iterator<Item = &v1::CoverageGap> {
        let kind = hash.kind();
        self.gaps.gaps.iter().filter(move |gap| !gap.permanent && gap.hash().is_none_or(|affected| affected == kind))
    }

    /// Returns whether `hash` would have been found if a corpus had it.
    pub(crate) fn is_conclusive(&self, hash: &FileHash) -> bool {
        self.searched.contains(hash) && self.open_gaps(hash).next().is_none()
    }
}

/// A stored content that a rule names.
pub(super) struct Sample {
    pub(super) rule: usize,
    /// The copies. Never empty.
    places: Vec<Place>,
}

/// Returns the distinct hashes in a rule's metadata, sorted. A value may have several, or be a link that has one.
pub(super) fn named_in(header: &RuleHeader) -> Vec<FileHash> {
    let values = header.metadata.iter().filter(|(key, _)| names_samples(key)).map(|(_, value)| value);
    let words = values.flat_map(|value| value.split(|character: char| !character.is_ascii_alphanumeric()));
    Vec::from_iter(words.filter_map(|word| word.parse::<FileHash>().ok()).collect::<BTreeSet<_>>())
}

fn names_samples(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let mut suffixes = KEYS.iter().filter_map(|known| key.strip_prefix(known));
    suffixes.any(|suffix| suffix.trim_start_matches('_').bytes().all(|byte| byte.is_ascii_digit()))
}

pub(super) fn hashes(plan: &Plan) -> Vec<FileHash> {
    let enabled = plan.rules.iter().filter(|rule| !rule.is_disabled);
    Vec::from_iter(enabled.flat_map(|rule| rule.samples.iter().copied()).collect::<BTreeSet<_>>())
}

/// Returns the stored samples of all enabled rules, and counts the others in `report`.
pub(super) fn among_located(plan: &Plan, located: &Located, report: &mut Report<'_>) -> Vec<Sample> {
    let mut samples = Vec::new();
    for (position, rule) in plan.rules.iter().enumerate().filter(|(_, rule)| !rule.is_disabled) {
        // A rule often names the same file by several kinds of hash.
        let mut contents = BTreeSet::new();
        for hash in &rule.samples {
            match located.places.get(hash).and_then(|places| Some((places.first()?, places))) {
                Some((first, places)) => {
                    if contents.insert(content_hash(first)) {
                        samples.push(Sample { rule: position, places: places.clone() });
                    }
                }
                None if located.is_conclusive(hash) => report.add_unstored_sample(position),
                None => report.add_unlocated_sample(position, hash, located),
            }
        }
    }
    samples
}

/// Returns the samples that have a finding of the rule that names them by SHA-256. Findings have no other hashes, but
/// a sample that is not recognized is still checked as a finding.
pub(super) fn among_findings(plan: &Plan, cases: &[Case]) -> Vec<Sample> {
    let mut found = BTreeMap::<(usize, Digest), Vec<Place>>::new();
    for Case { rule, place, .. } in cases.iter().filter(|case| !plan.rules[case.rule].samples.is_empty()) {
        let archive = place.member.as_ref().map(|_| Place { member: None, ..place.clone() });
        for place in archive.into_iter().chain([place.clone()]) {
            let Some(sha256) = content_hash(&place) else { continue };
            if plan.rules[*rule].samples.contains(&FileHash::Sha256(sha256)) {
                let places = found.entry((*rule, sha256)).or_default();
                if places.len() < MAX_PLACES && places.iter().all(|known| known.id != place.id) {
                    places.push(place);
                }
            }
        }
    }
    found.into_iter().map(|((rule, _), places)| Sample { rule, places }).collect()
}

fn content_hash(place: &Place) -> Option<Digest> {
    place.member.as_ref().map_or(place.sha256, |member| member.sha256)
}

impl Sample {
    pub(super) fn first_file(&self) -> FileId {
        self.places[0].id
    }

    /// Returns the copies whose result may be better than that of the first.
    pub(super) fn further_files(&self, plan: &Plan, scans: &Scans) -> Vec<FileId> {
        let (first, rule) = (&self.places[0], &plan.rules[self.rule]);
        let files = self.places.iter().map(|place| place.id);
        match decide::sample(rule, first, scans.reading(first.id, first)) {
            SampleOutcome::Matched => Vec::new(),
            // Another corpus may open archives, or have datasets.
            SampleOutcome::Missed if !rule.uses_place => files.filter(|id| id.corpus != first.id.corpus).collect(),
            SampleOutcome::Missed | SampleOutcome::Unknown(_) | SampleOutcome::Gone => files.collect(),
        }
    }

    /// Returns the sample's result, and the copy that has it.
    pub(super) fn decide(&self, plan: &Plan, scans: &Scans) -> (&Place, SampleOutcome) {
        let rule = &plan.rules[self.rule];
        let scanned = self.places.iter().filter(|place| scans.contains(place.id));
        let outcomes = scanned.map(|place| (place, decide::sample(rule, place, scans.reading(place.id, place))));
        decide::sample_of_copies(rule, outcomes, self.places.len() >= MAX_PLACES)
            .unwrap_or((&self.places[0], SampleOutcome::Gone))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_come_from_known_keys_with_any_numeric_suffix() {
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|digit| digit.repeat(32));
        let text = format!(
            r#"rule r {{ meta: Hash12 = "{a}, {b}" md5_2 = "{a}" reference_sample = "https://example.com/file/{c}{c}"
                imphash = "{d}" hash_of_rule = "{d}" sample = "dropper.exe" condition: true }}"#
        );
        let named = named_in(&rules::headers(&text).next().unwrap());
        assert_eq!(Vec::from_iter(named.iter().map(ToString::to_string)), [a, b, c.repeat(2)]);
    }
}
