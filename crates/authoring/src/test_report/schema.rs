//! The report of a rule test, as `dragnet rules test --json` and the HTTP API return it.

use client::coverage::{Coverage, Gap};
use serde::Serialize;
use utoipa::ToSchema;

use super::ChosenFile;
use crate::comparison::Comparison;

/// The result of running draft rules on a sample of the corpora.
#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTest {
    /// The sample of each corpus that the hunt would cover, sorted by name.
    pub corpora: Vec<RuleTestSample>,
    /// The sample of the known-good corpus. Null if the request did not name one.
    #[schema(required)]
    pub known_good: Option<RuleTestSample>,
    /// Up to 200 findings in `corpora`, divided evenly among the rules. The counts in `corpora` and `rules` are not
    /// limited.
    pub matches: Vec<RuleTestMatch>,
    /// Up to 200 findings in the known-good corpus.
    pub false_positives: Vec<RuleTestMatch>,
    /// Up to 200 sampled files that have no result, or only a partial one.
    pub unscanned: Vec<RuleTestUnscanned>,
    /// The files that could not be sampled, and the sampled files that were not fully scanned.
    #[schema(value_type = Vec<Gap>)]
    pub gaps: Coverage,
    /// All rules except private ones, sorted in descending order by false positives, then findings, then scan time.
    pub rules: Vec<RuleTestRule>,
    /// An estimate for the full hunt over `corpora`. Null if a corpus has files but none of them was sampled.
    #[schema(required)]
    pub estimate: Option<RuleTestEstimate>,
    /// The time that the worker spent on the random sample.
    pub elapsed_seconds: f64,
    /// The results for the samples that the rules name and, if the request named a ruleset, for its findings. Without a
    /// ruleset, it is null if the cluster runs an older release.
    #[schema(required)]
    pub comparison: Option<Comparison>,
    /// The result for each file that the request named, in order.
    pub chosen: Vec<ChosenFile>,
    /// The tested corpora in which a variable of the rules had its default value, sorted by name.
    pub unset_variables: Vec<RuleTestUnset>,
}

/// The variables that the rules use and that no dataset of a corpus sets.
#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTestUnset {
    pub corpus: String,
    /// Names such as `known_good`.
    pub variables: Vec<String>,
}

/// The part of a corpus that a test scanned.
#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTestSample {
    pub corpus: String,
    pub files: u64,
    pub bytes: u64,
    /// The number of files in the sample. Equals `files` if the test covered the whole corpus.
    pub sampled_files: u64,
    pub sampled_bytes: u64,
    /// The number of object requests that the test sent to the corpus's bucket. 0 for a directory.
    pub bucket_requests: u64,
    /// The number of bytes that those requests returned.
    pub bucket_bytes: u64,
    /// The number of sampled files with at least one finding.
    pub matched_files: u64,
    /// The number of sampled files that have no result, or only a partial one.
    pub unscanned_files: u64,
    pub findings: u64,
    /// The reason why sampling failed or ended early. Reaching the test's limits is not an error.
    #[schema(required)]
    pub error: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTestMatch {
    pub corpus: String,
    /// The host that the stored file's path names. Null if there is none.
    #[schema(required)]
    pub host: Option<String>,
    pub path: String,
    /// The path within the archive, if a member matched.
    #[schema(required)]
    pub member: Option<String>,
    /// SHA-256 of the stored file.
    pub sha256: String,
    /// Size of the stored file.
    pub bytes: u64,
    /// SHA-256 of the member. Null for the stored file itself, and if the worker runs an earlier release.
    #[schema(required)]
    pub member_sha256: Option<String>,
    /// Unpacked size of the member. Null if `member_sha256` is.
    #[schema(required)]
    pub member_bytes: Option<u64>,
    pub namespace: String,
    pub rule: String,
    /// The first 5 pattern matches.
    pub patterns: Vec<RuleTestPattern>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTestPattern {
    /// The pattern's identifier, including the leading `$`.
    pub pattern: String,
    pub offset: u64,
    pub length: u64,
    /// The first matched bytes, with `\xNN` escapes for those that are not printable ASCII.
    pub text: String,
    /// The same bytes decoded as UTF-16LE, without escapes. Absent unless they are text in that encoding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wide_text: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTestUnscanned {
    pub corpus: String,
    pub path: String,
    /// One of `timed_out`, `crashed`, `too_large`, `unreadable`, `gone` and `partial`. A `partial` file matched, but
    /// either a rule failed on it or it is an archive that was not fully scanned.
    pub outcome: String,
    #[schema(required)]
    pub reason: Option<String>,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub struct RuleTestRule {
    pub namespace: String,
    pub rule: String,
    /// Findings in the samples of `corpora`.
    pub findings: u64,
    /// Findings in the sample of the known-good corpus.
    pub false_positives: u64,
    /// The estimated number of findings in the full hunt.
    pub estimated_findings: u64,
    /// The number of files and archive members on which the rule ran. The prefilter skipped the others.
    pub ran_on_files: u64,
    /// The time that the engine spent on the rule.
    pub seconds: f64,
    /// The files that the prefilter cannot exclude for this rule, such as "nearly every ELF file". Null for a selective
    /// rule.
    #[schema(required)]
    pub slow: Option<String>,
    /// The share of the indexed bytes that a hunt with only this rule would read, from 0 to 1. Null if no sampled corpus
    /// has a content index.
    #[schema(required)]
    pub index_read_share: Option<f64>,
    /// Whether `index_read_share` exceeds 10%.
    pub defeats_index: bool,
    /// The author that the rule's metadata states. Absent unless the rule matched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RuleTestEstimate {
    pub files: u64,
    /// The number of bytes to scan. It does not include `index_excluded_bytes`, or files above a corpus's size limit.
    pub bytes: u64,
    /// The number of bytes that content indexes or stored hashes exclude from the scan. Null if neither applies to a
    /// sampled corpus.
    #[schema(required)]
    pub index_excluded_bytes: Option<u64>,
    pub findings: u64,
    /// The estimated duration of the hunt, assuming that the workers have no other work.
    pub seconds: f64,
    /// The number of connected workers that serve the tenant.
    pub workers: u32,
}
