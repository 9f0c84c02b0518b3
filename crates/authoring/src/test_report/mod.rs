//! Builds a rule test report from the cluster's response. Extrapolates the sampled results to a full hunt.

mod authors;
mod chosen;
mod context;
mod schema;

use std::{cmp::Reverse, collections::BTreeMap};

use client::text::{escape_bytes, wide_text};
use protocol::v1;
use rules::Units;
use types::{Exception, FileOrdinal};

pub use self::{
    chosen::{ChosenFile, ChosenResult},
    context::{ContextWindow, TestContextRequest},
    schema::{
        RuleTest, RuleTestEstimate, RuleTestMatch, RuleTestPattern, RuleTestRule, RuleTestSample, RuleTestUnscanned,
        RuleTestUnset,
    },
};
use crate::weak;

/// The fixed cost of each file in time estimates, expressed as an equivalent number of bytes to scan.
const FILE_WEIGHT: u64 = 16 << 10;
/// A rule is flagged as `defeats_index` if it would read more than this fraction of the indexed bytes.
const MAX_INDEX_READ_SHARE: f64 = 0.1;

impl RuleTest {
    /// Builds the report of a test of `units`.
    pub fn new(response: v1::TestRulesResponse, units: &Units) -> Self {
        let (estimate, rules) = (estimate(&response), rules(&response, units));
        let (known_good, hunted): (Vec<_>, Vec<_>) = response.samples.into_iter().partition(|sample| sample.known_good);
        let known_good = known_good.into_iter().next().map(sample);
        let mut matches: Vec<_> = response.matches.into_iter().map(found).collect();
        matches.sort_by(|a, b| (&a.rule, &a.corpus, &a.path, &a.member).cmp(&(&b.rule, &b.corpus, &b.path, &b.member)));
        let is_known_good = |found: &RuleTestMatch| known_good.as_ref().is_some_and(|it| it.corpus == found.corpus);
        let (false_positives, matches) = matches.into_iter().partition(is_known_good);
        let mut test = Self {
            corpora: hunted.into_iter().map(sample).collect(),
            known_good,
            matches,
            false_positives,
            unscanned: response.exceptions.into_iter().map(unscanned).collect(),
            gaps: response.gaps.unwrap_or_default().into(),
            rules,
            estimate,
            elapsed_seconds: response.elapsed_ms as f64 / 1e3,
            comparison: response.comparison.map(Into::into),
            chosen: response.chosen.into_iter().map(ChosenFile::from).collect(),
            unset_variables: response.unset_variables.into_iter().map(unset).collect(),
        };
        authors::add(&mut test, units);
        test
    }
}

fn unset(v1::UnsetInCorpus { corpus, variables }: v1::UnsetInCorpus) -> RuleTestUnset {
    RuleTestUnset { corpus, variables }
}

/// Returns `amount × whole ÷ part`, rounded to the nearest integer, or 0 if `part` is 0.
fn scale(amount: u64, whole: u64, part: u64) -> u64 {
    let scaled = (u128::from(amount) * u128::from(whole) + u128::from(part / 2)).checked_div(part.into());
    scaled.map_or(0, |scaled| scaled.try_into().unwrap_or(u64::MAX))
}

/// Extrapolates the samples to the full hunt. Findings scale with the number of files. Time scales with the number of
/// bytes, plus a fixed overhead per file.
fn estimate(response: &v1::TestRulesResponse) -> Option<RuleTestEstimate> {
    let hunted = || response.samples.iter().filter(|sample| !sample.known_good);
    if hunted().next().is_none() || hunted().any(|sample| sample.files > 0 && sample.sampled_files == 0) {
        return None;
    }
    let total = |of: fn(&v1::SampleResult) -> u64| hunted().map(of).fold(0, u64::saturating_add);
    let scanner_time_us = total(|sample| {
        let weight = |files: u64, bytes: u64| bytes.saturating_add(files.saturating_mul(FILE_WEIGHT));
        let sampled = weight(sample.sampled_files, sample.scanned_bytes);
        scale(sample.scanner_time_us, weight(files_to_read(sample), bytes_to_read(sample)), sampled)
    });
    let scanners = (f64::from(response.workers) * f64::from(response.scanners_per_worker)).max(1.0);
    Some(RuleTestEstimate {
        files: total(|sample| sample.files),
        bytes: total(bytes_to_read),
        index_excluded_bytes: hunted()
            .any(|sample| sample.index.is_some())
            .then(|| total(bytes_to_scan).saturating_sub(total(bytes_to_read))),
        findings: total(|sample| scale(findings(sample), sample.files, sample.sampled_files)),
        seconds: scanner_time_us as f64 / 1e6 / scanners,
        workers: response.workers,
    })
}

fn bytes_to_scan(sample: &v1::SampleResult) -> u64 {
    match sample.sampled_bytes {
        0 => sample.bytes,
        _ if sample.sampled_files == sample.files => sample.scanned_bytes,
        sampled_bytes => scale(sample.scanned_bytes, sample.bytes, sampled_bytes),
    }
}

/// Estimates how many files must still be read after filtering with the content index.
fn files_to_read(sample: &v1::SampleResult) -> u64 {
    sample.index.as_ref().map_or(sample.files, |index| scale(sample.files, index.candidate_files, index.files))
}

/// Estimates how much of [`bytes_to_scan`] must still be read after filtering with the content index.
fn bytes_to_read(sample: &v1::SampleResult) -> u64 {
    let bytes = bytes_to_scan(sample);
    sample.index.as_ref().map_or(bytes, |index| scale(bytes, index.candidate_bytes, index.bytes))
}

/// Sets each rule's `index_read_share`. This is the fraction of indexed bytes that a scan with the rule would have to
/// read. Corpora are weighted by size.
fn add_index_shares(response: &v1::TestRulesResponse, rules: &mut BTreeMap<(&str, &str), RuleTestRule>) {
    let (mut indexed_bytes, mut candidates) = (0.0, BTreeMap::<_, f64>::new());
    for (sample, index) in response.samples.iter().filter_map(|sample| Some((sample, sample.index.as_ref()?))) {
        let factor = bytes_to_scan(sample) as f64 / index.bytes.max(1) as f64;
        indexed_bytes += index.indexed_bytes as f64 * factor;
        for v1::RuleCandidates { namespace, rule, bytes } in &index.rules {
            *candidates.entry((namespace.as_str(), rule.as_str())).or_default() += *bytes as f64 * factor;
        }
    }
    if indexed_bytes > 0.0 {
        for (id, row) in rules {
            let share = (candidates.get(id).copied().unwrap_or_default() / indexed_bytes).min(1.0);
            (row.index_read_share, row.defeats_index) = (Some(share), share > MAX_INDEX_READ_SHARE);
        }
    }
}

fn findings(sample: &v1::SampleResult) -> u64 {
    sample.findings.iter().map(|rule| rule.findings).fold(0, u64::saturating_add)
}

fn rules(response: &v1::TestRulesResponse, units: &Units) -> Vec<RuleTestRule> {
    let mut rules = BTreeMap::new();
    for unit in units.iter().filter(|unit| !unit.is_private) {
        let (namespace, slow) = (units.namespace(unit), weak::runs_on(units, unit));
        for rule in &unit.rules {
            let (owned_namespace, slow) = (namespace.to_owned(), slow.map(str::to_owned));
            let row = RuleTestRule { namespace: owned_namespace, rule: rule.clone(), slow, ..RuleTestRule::default() };
            rules.insert((namespace, rule.as_str()), row);
        }
    }
    for sample in &response.samples {
        for v1::RuleFindings { namespace, rule, findings } in &sample.findings {
            let Some(row) = rules.get_mut(&(namespace.as_str(), rule.as_str())) else { continue };
            if sample.known_good {
                row.false_positives = *findings;
            } else {
                row.findings = row.findings.saturating_add(*findings);
                let estimated = scale(*findings, sample.files, sample.sampled_files);
                row.estimated_findings = row.estimated_findings.saturating_add(estimated);
            }
        }
    }
    for v1::RuleCost { namespace, rule, ran, time_ns } in &response.costs {
        if let Some(row) = rules.get_mut(&(namespace.as_str(), rule.as_str())) {
            (row.ran_on_files, row.seconds) = (*ran, *time_ns as f64 / 1e9);
        }
    }
    add_index_shares(response, &mut rules);
    let mut rules: Vec<_> = rules.into_values().collect();
    rules.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    rules.sort_by_key(|rule| Reverse((rule.false_positives, rule.findings)));
    rules
}

pub(crate) fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

fn sample(sample: v1::SampleResult) -> RuleTestSample {
    RuleTestSample {
        findings: findings(&sample),
        corpus: sample.corpus,
        files: sample.files,
        bytes: sample.bytes,
        sampled_files: sample.sampled_files,
        sampled_bytes: sample.sampled_bytes,
        bucket_requests: sample.bucket_requests,
        bucket_bytes: sample.bucket_bytes,
        matched_files: sample.matched_files,
        unscanned_files: sample.unscanned_files,
        error: non_empty(sample.error),
    }
}

pub(crate) fn found(found: v1::SampleMatch) -> RuleTestMatch {
    let v1::SampleMatch {
        corpus,
        host,
        path,
        member,
        sha256,
        bytes,
        namespace,
        rule,
        patterns,
        member_sha256,
        member_bytes,
        ..
    } = found;
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let pattern = |v1::SamplePattern { pattern, offset, length, data }| RuleTestPattern {
        pattern,
        offset,
        length,
        text: escape_bytes(&data, data.len()),
        wide_text: wide_text(&data),
    };
    RuleTestMatch {
        corpus,
        host: non_empty(host),
        path: corpus::display_key(&path),
        member: non_empty(member),
        sha256: hex(&sha256),
        bytes,
        member_sha256: non_empty(hex(&member_sha256)),
        member_bytes: (!member_sha256.is_empty()).then_some(member_bytes),
        namespace,
        rule,
        patterns: patterns.into_iter().map(pattern).collect(),
    }
}

pub(crate) fn unscanned(file: v1::SampleException) -> RuleTestUnscanned {
    let exception = <(FileOrdinal, Exception)>::try_from(&v1::ExceptedFile { file: 0, exception: file.exception });
    RuleTestUnscanned {
        corpus: file.corpus,
        path: corpus::display_key(&file.path),
        outcome: exception.map_or("partial", |(_, exception)| exception.as_str()).to_owned(),
        reason: non_empty(file.reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result of scanning 100 files of 1 MB in 1 s, with 3 findings.
    fn result(files: u64, known_good: bool) -> v1::SampleResult {
        v1::SampleResult {
            known_good,
            files,
            bytes: files * 1_000_000,
            sampled_files: 100,
            sampled_bytes: 100_000_000,
            scanned_bytes: 100_000_000,
            scanner_time_us: 1_000_000,
            findings: vec![v1::RuleFindings { findings: 3, ..Default::default() }],
            ..Default::default()
        }
    }

    fn estimate_of(samples: Vec<v1::SampleResult>) -> Option<RuleTestEstimate> {
        estimate(&v1::TestRulesResponse { samples, workers: 2, scanners_per_worker: 5, ..Default::default() })
    }

    #[test]
    fn each_corpus_is_scaled_by_its_own_sample_and_the_known_good_one_is_left_out() {
        let estimate = estimate_of(vec![result(100, false), result(9900, false), result(5000, true)]).unwrap();
        assert_eq!((estimate.files, estimate.bytes, estimate.findings), (10_000, 10_000_000_000, 300));
        assert_eq!(estimate.seconds, 10.0);
    }

    #[test]
    fn content_index_reduces_bytes_and_time() {
        let index =
            v1::IndexEstimate { files: 50, bytes: 500, candidate_files: 1, candidate_bytes: 10, ..Default::default() };
        let estimate = estimate_of(vec![v1::SampleResult { index: Some(index), ..result(10_000, false) }]).unwrap();
        assert_eq!((estimate.bytes, estimate.index_excluded_bytes), (200_000_000, Some(9_800_000_000)));
        assert_eq!((estimate.files, estimate.findings, estimate.seconds), (10_000, 300, 0.2));
    }

    #[test]
    fn bytes_exclude_files_that_are_too_large() {
        let estimate = estimate_of(vec![v1::SampleResult { scanned_bytes: 25_000_000, ..result(1000, false) }]);
        assert_eq!(estimate.unwrap().bytes, 250_000_000);
    }

    #[test]
    fn corpus_without_a_sample_prevents_an_estimate_unless_it_is_empty() {
        let unsampled = |files| v1::SampleResult { files, ..Default::default() };
        assert!(estimate_of(vec![result(100, false), unsampled(1)]).is_none());
        assert!(estimate_of(vec![result(100, false), unsampled(0)]).is_some());
    }
}
