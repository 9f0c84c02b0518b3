//! Reports what a draft loses, as the CLI's JSON and the HTTP API return it. The leader decides all results.

use client::{
    Cluster,
    coverage::{Coverage, Gap},
};
use protocol::{
    ConvertError,
    comparison::Verdict,
    v1::{self, DraftChange, DraftResult, DraftSkip},
};
use serde::Serialize;
use types::Name;
use utoipa::ToSchema;

use crate::test_report::non_empty;

/// The result of running a draft's changed rules on their current findings, and on the samples that they name.
#[derive(Debug, Serialize, ToSchema)]
pub struct Comparison {
    pub verdict: ComparisonVerdict,
    /// The result in one line.
    pub headline: String,
    /// The deployed ruleset. Null if only the named samples were checked.
    #[schema(required)]
    pub ruleset: Option<String>,
    /// Its current version. Null without a ruleset, and if the cluster is too old to compare rules.
    #[schema(required)]
    pub version: Option<u32>,
    pub added_rules: u32,
    /// The number of rules whose text, dependencies, source file or engine changed.
    pub changed_rules: u32,
    pub removed_rules: u32,
    /// The sum over all rules, including those that are not listed.
    pub counts: ComparisonCounts,
    /// Up to 1,000 rules, worst first. An added rule is listed only if it names a sample or is left out.
    pub rules: Vec<ComparedRule>,
    /// Up to 10,000 findings and stored samples that do not simply match, worst first.
    pub files: Vec<ComparedFile>,
    /// The reasons why further findings may be lost. Any of them makes the verdict `unknown`, unless it is `loses`.
    pub gaps: Vec<String>,
    /// The reasons why named samples may be stored although they were not found.
    #[schema(value_type = Vec<Gap>)]
    pub sample_gaps: Coverage,
    /// Facts that do not affect the verdict.
    pub notes: Vec<String>,
    /// The number of reads of stored files. A lost file is read again to find its matching strings.
    pub read_files: u64,
    pub read_bytes: u64,
}

/// `loses` means that a finding is lost or a stored sample is missed. `unknown` means that no loss was found, but not
/// everything was checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ComparisonVerdict {
    Safe,
    Unknown,
    Loses,
}

/// Counts of findings and named samples by result.
#[derive(Debug, Serialize, ToSchema)]
pub struct ComparisonCounts {
    /// Findings that still match.
    pub kept: u64,
    /// False positives and suppressed findings that no longer match.
    pub fixed: u64,
    /// Findings that a new rule of at least the same severity takes over.
    pub moved: u64,
    /// Other findings that no longer match.
    pub lost: u64,
    /// The lost findings that are new or in progress. The others are resolved.
    pub lost_open: u64,
    /// Findings whose file was deleted or changed.
    pub gone: u64,
    /// Findings that were not checked.
    pub unknown: u64,
    pub samples_matched: u64,
    pub samples_missed: u64,
    pub samples_not_stored: u64,
    /// Samples that may be stored, or that were not checked.
    pub samples_unknown: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ComparedRule {
    /// The rule's source file in the draft or, if it was removed, in the deployed version.
    pub namespace: String,
    pub rule: String,
    pub change: ComparedChange,
    /// The reason why findings of the rule are left out, if they are.
    #[schema(required)]
    pub left_out: Option<ComparedSkip>,
    pub counts: ComparisonCounts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ComparedChange {
    Added,
    Changed,
    Removed,
}

/// An override disables the rule, or a read budget holds it. Its findings are then from an earlier version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ComparedSkip {
    Disabled,
    Held,
}

/// A finding, or a stored sample that a rule names.
#[derive(Debug, Serialize, ToSchema)]
pub struct ComparedFile {
    pub result: ComparedResult,
    pub namespace: String,
    pub rule: String,
    pub corpus: String,
    pub path: String,
    /// The path within the archive, for a member.
    #[schema(required)]
    pub member: Option<String>,
    /// SHA-256 of the stored file.
    pub sha256: String,
    #[schema(required)]
    pub member_sha256: Option<String>,
    /// Null for a sample.
    #[schema(required)]
    pub finding_id: Option<String>,
    /// One of `open`, `resolved`, `false_positive` and `suppressed`. Null for a sample.
    #[schema(required)]
    pub status: Option<String>,
    /// The new rule that matches a moved finding.
    #[schema(required)]
    pub moved_to: Option<String>,
    /// The reason why the result is unknown.
    #[schema(required)]
    pub reason: Option<String>,
    /// The strings of the draft's rule, for the first 1,000 lost findings and missed samples. Null if the rule was
    /// removed, has no strings or more than 500, or if they could not be checked.
    #[schema(required)]
    pub strings: Option<ComparedStrings>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ComparedResult {
    Lost,
    SampleMissed,
    Unknown,
    Fixed,
    Moved,
    Gone,
}

/// The identifiers of a rule's strings, in source order. An anonymous string has its position, as in `$#2`.
#[derive(Debug, Serialize, ToSchema)]
pub struct ComparedStrings {
    /// The strings that occur anywhere in the file.
    pub matching: Vec<String>,
    pub missing: Vec<String>,
}

/// Compares an [encoded](crate::push::encode) artifact with the current version of `ruleset`. Scans no random sample.
pub async fn compare(cluster: &Cluster, ruleset: &Name, artifact: Vec<u8>) -> client::Result<Comparison> {
    let (tenant, against) = (cluster.tenant().to_string(), ruleset.to_string());
    let request = v1::TestRulesRequest { tenant, artifact, against, skips_sample: true, ..Default::default() };
    let response = cluster.test_rules(request).await?;
    Ok(response.comparison.ok_or_else(ConvertError::missing("comparison"))?.into())
}

impl From<v1::DraftComparison> for Comparison {
    fn from(comparison: v1::DraftComparison) -> Self {
        Self {
            verdict: match comparison.verdict() {
                Verdict::Safe => ComparisonVerdict::Safe,
                Verdict::Unknown => ComparisonVerdict::Unknown,
                Verdict::Loses => ComparisonVerdict::Loses,
            },
            headline: comparison.headline(),
            ruleset: non_empty(comparison.ruleset),
            version: (comparison.version > 0).then_some(comparison.version),
            added_rules: comparison.added_rules,
            changed_rules: comparison.changed_rules,
            removed_rules: comparison.removed_rules,
            counts: comparison.counts.unwrap_or_default().into(),
            rules: comparison.rules.into_iter().map(ComparedRule::from).collect(),
            files: comparison.files.into_iter().map(ComparedFile::from).collect(),
            gaps: comparison.gaps,
            sample_gaps: comparison.sample_gaps.unwrap_or_default().into(),
            notes: comparison.notes,
            read_files: comparison.read_files,
            read_bytes: comparison.read_bytes,
        }
    }
}

impl From<v1::DraftCounts> for ComparisonCounts {
    fn from(counts: v1::DraftCounts) -> Self {
        Self {
            kept: counts.kept,
            fixed: counts.fixed,
            moved: counts.moved,
            lost: counts.lost,
            lost_open: counts.lost_open,
            gone: counts.gone,
            unknown: counts.unknown,
            samples_matched: counts.samples_matched,
            samples_missed: counts.samples_missed,
            samples_not_stored: counts.samples_not_stored,
            samples_unknown: counts.samples_unknown,
        }
    }
}

impl From<v1::DraftRule> for ComparedRule {
    fn from(rule: v1::DraftRule) -> Self {
        Self {
            change: match rule.change() {
                DraftChange::Added => ComparedChange::Added,
                DraftChange::Changed | DraftChange::Unspecified => ComparedChange::Changed,
                DraftChange::Removed => ComparedChange::Removed,
            },
            left_out: match rule.skipped() {
                DraftSkip::Unspecified => None,
                DraftSkip::Disabled => Some(ComparedSkip::Disabled),
                DraftSkip::Held => Some(ComparedSkip::Held),
            },
            counts: rule.counts.unwrap_or_default().into(),
            namespace: rule.namespace,
            rule: rule.rule,
        }
    }
}

impl From<v1::DraftFile> for ComparedFile {
    fn from(file: v1::DraftFile) -> Self {
        Self {
            result: match file.result() {
                DraftResult::Lost => ComparedResult::Lost,
                DraftResult::SampleMissed => ComparedResult::SampleMissed,
                DraftResult::Unknown | DraftResult::Unspecified => ComparedResult::Unknown,
                DraftResult::Fixed => ComparedResult::Fixed,
                DraftResult::Moved => ComparedResult::Moved,
                DraftResult::Gone => ComparedResult::Gone,
            },
            namespace: file.namespace,
            rule: file.rule,
            corpus: file.corpus,
            path: corpus::display_key(&file.path),
            member: non_empty(file.member),
            sha256: hex::encode(file.sha256),
            member_sha256: non_empty(hex::encode(file.member_sha256)),
            finding_id: non_empty(hex::encode(file.finding_id)),
            status: non_empty(file.status),
            moved_to: non_empty(file.moved_to),
            reason: non_empty(file.reason),
            strings: file.strings.map(|v1::DraftStrings { matching, missing }| ComparedStrings { matching, missing }),
        }
    }
}
