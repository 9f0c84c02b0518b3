//! Hosts as `dragnet host --json` and the HTTP API return them.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use protocol::v1;
use serde::Serialize;
use types::{Cause, Decision, FileVerdict, ScanFacts, Severity, Timestamp, report::Grade};
use utoipa::ToSchema;

use super::{HostReport, Survey};
use crate::{
    coverage::{Coverage, Gap, GapKind, SkippedEvidence},
    text::{plural, serialize_time},
};

const RULE_FAILED: &str = "a rule failed on a file that may belong to this host (see `dragnet receipt --exceptions`)";
const NO_FILES: &str = "no existing file has this host";

/// The summary of a host, from the most urgent to the least.
///
/// `incomplete` means that there is no open finding, but that some files may lack a result. `unknown` means that no
/// existing file has the host. A host with `no_open_findings` is fully scanned, and has closed or suppressed findings,
/// a strong hit of a report, or `reports_incomplete`. It may also have files in unsupported formats, if `skipped` is
/// not `decisive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HostStatus {
    OpenFindings,
    Incomplete,
    Unknown,
    NoOpenFindings,
    Clean,
}

/// The existing files of a host, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct HostFiles {
    /// The sum of the other fields.
    pub total: u64,
    /// Files that every ruleset has fully scanned with its current version.
    pub scanned: u64,
    /// Files that wait for some ruleset.
    pub pending: u64,
    /// Files that some ruleset could not scan or scanned only partly, such as unreadable files and damaged archives.
    pub unscanned: u64,
}

/// The findings of a host, including those in deleted files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct HostFindings {
    pub total: u64,
    /// Findings that are new or in progress, and not suppressed.
    pub open: u64,
    /// The highest severity level among the open findings.
    #[schema(value_type = Option<String>, required)]
    pub severity_level: Option<Severity>,
    /// The time of the first match. The files may be much older.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_matched: Option<Timestamp>,
}

/// The findings in the corpora that have a host pattern.
#[derive(Debug, Default)]
pub struct FindingsByHost {
    /// The name is empty for the findings without a host.
    pub hosts: BTreeMap<String, HostFindings>,
    /// The reasons why some findings were not counted.
    pub missing: Vec<String>,
}

/// A host with its findings and its coverage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Host {
    /// The name, escaped like a path.
    pub name: String,
    pub status: HostStatus,
    /// The corpora that have existing files of the host.
    pub corpora: Vec<String>,
    pub files: HostFiles,
    pub findings: HostFindings,
    /// The reasons why the host may have further findings. Empty if its coverage is complete.
    pub reasons: Vec<String>,
    /// The codes of the reasons why a match may have been missed, such as `encrypted`, `timed_out` or `no_rules`.
    pub causes: Vec<String>,
    /// The contents that were not searched, weighed as for a report. `largest` is empty in a list of hosts.
    pub skipped: SkippedEvidence,
    /// The threat reports that have hits on the host, best first. A `strong` one means that the host is affected.
    pub reports: Vec<HostReport>,
    /// Whether `reports` may lack hits, for a reason in `report_notes`. Such a host is never `clean`.
    pub reports_incomplete: bool,
}

/// The hosts that have existing files, findings or strong hits of reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HostList {
    /// Affected hosts come first. Then ordered by status, by descending severity and number of open findings, and by
    /// name.
    pub items: Vec<Host>,
    /// Number of matching hosts, including those that are not listed.
    pub total: u64,
    /// Number of existing files that their corpus's host pattern does not match.
    pub files_without_host: u64,
    /// Number of findings in files that their corpus's host pattern does not match.
    pub findings_without_host: u64,
    /// The corpora that have no host pattern. Their files and findings are not counted.
    pub corpora_without_pattern: Vec<String>,
    /// Whether any corpus has a host pattern.
    pub has_patterns: bool,
    /// The files that are not counted, and that may belong to any host.
    #[schema(value_type = Vec<Gap>)]
    pub gaps: Coverage,
    /// The reasons why hits of reports may be missing.
    pub report_notes: Vec<String>,
}

/// One host, with some of its unscanned files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HostDetail {
    #[serde(flatten)]
    pub host: Host,
    /// Up to 100 of the files that `files.unscanned` counts. `list_host_unscanned_files` has all of them.
    pub unscanned_files: Vec<HostUnscannedFile>,
    /// The corpora that have no host pattern. Their files and findings are not counted.
    pub corpora_without_pattern: Vec<String>,
    /// Whether any corpus has a host pattern.
    pub has_patterns: bool,
    /// The files that are not counted, and that may belong to any host.
    #[schema(value_type = Vec<Gap>)]
    pub gaps: Coverage,
    /// The reasons why hits of reports may be missing.
    pub report_notes: Vec<String>,
}

/// A file that some ruleset could not scan, or scanned only partly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HostUnscannedFile {
    pub corpus: String,
    pub path: String,
    /// `timed_out`, `crashed`, `too_large`, `unreadable`, `gone` or `abandoned`.
    pub reason: String,
    /// The cause codes, which are more precise, such as `encrypted`.
    pub causes: Vec<String>,
}

impl HostStatus {
    pub const fn text(self) -> &'static str {
        match self {
            Self::OpenFindings => "open findings",
            Self::Incomplete => "incomplete",
            Self::Unknown => "unknown",
            Self::NoOpenFindings => "no open findings",
            Self::Clean => "clean",
        }
    }
}

impl Host {
    /// Returns whether a report has a strong hit on the host.
    pub fn is_affected(&self) -> bool {
        has_strong_hit(&self.reports)
    }
}

fn has_strong_hit(reports: &[HostReport]) -> bool {
    reports.iter().any(|report| report.grade == Grade::Strong)
}

/// Returns whether a host lacks only contents in unsupported formats, which the leader found to be the lesser part.
///
/// Ordinary machines have such files. Every other cause has a remedy in Dragnet, and keeps the host incomplete.
fn is_partly_searched(files: HostFiles, causes: &BTreeSet<Cause>, skipped: &SkippedEvidence) -> bool {
    let is_weighed = skipped.files >= files.unscanned;
    is_weighed && !skipped.decisive && causes.iter().eq([&Cause::Unsupported])
}

impl HostFiles {
    pub(super) fn add(&mut self, scanned: u64, pending: u64, unscanned: u64) {
        self.total += scanned + pending + unscanned;
        self.scanned += scanned;
        self.pending += pending;
        self.unscanned += unscanned;
    }
}

impl HostFindings {
    /// Counts one finding.
    #[inline]
    pub fn add(&mut self, is_open: bool, level: Option<Severity>, first_found: Option<Timestamp>) {
        self.total += 1;
        self.open += u64::from(is_open);
        self.severity_level = self.severity_level.max(level.filter(|_| is_open));
        self.first_matched = self.first_matched.into_iter().chain(first_found).min();
    }
}

impl From<v1::HostUnscannedFile> for HostUnscannedFile {
    fn from(file: v1::HostUnscannedFile) -> Self {
        let reason = file.exception().as_str_name().trim_start_matches("FILE_EXCEPTION_").to_ascii_lowercase();
        Self { corpus: file.corpus, path: corpus::display_key(&file.path), reason, causes: file.causes }
    }
}

impl Survey {
    /// Lists up to `limit` of the hosts whose name contains `text`, ignoring case.
    pub fn list(&self, findings: &FindingsByHost, text: &str, limit: usize) -> HostList {
        let (gaps, text) = (Coverage::from(self.gaps.clone()), text.to_lowercase());
        let affected = self.reports.iter().filter(|(_, reports)| has_strong_hit(reports)).map(|(name, _)| name);
        let names: BTreeSet<_> = self.hosts.keys().chain(findings.hosts.keys()).chain(affected).collect();
        let names = names.into_iter().filter(|name| !name.is_empty() && name.to_lowercase().contains(&text));
        let mut items: Vec<_> = names.map(|name| self.describe(name, findings, &gaps)).collect();
        items.sort_by_key(|host| {
            (!host.is_affected(), host.status, Reverse((host.findings.severity_level, host.findings.open)))
        });
        let total = items.len() as u64;
        items.truncate(limit);
        HostList {
            items,
            total,
            files_without_host: self.hosts.get("").map_or(0, |(files, _)| files.total),
            findings_without_host: findings.hosts.get("").map_or(0, |findings| findings.total),
            corpora_without_pattern: self.corpora_without_pattern(),
            has_patterns: self.has_patterns(),
            gaps,
            report_notes: self.report_notes.clone(),
        }
    }

    /// Describes the host of a survey of one host.
    pub fn detail(self, findings: &FindingsByHost) -> HostDetail {
        let gaps = Coverage::from(self.gaps.clone());
        HostDetail {
            host: self.describe(self.host.as_deref().unwrap_or_default(), findings, &gaps),
            corpora_without_pattern: self.corpora_without_pattern(),
            has_patterns: self.has_patterns(),
            unscanned_files: self.unscanned.into_iter().map(HostUnscannedFile::from).collect(),
            gaps,
            report_notes: self.report_notes,
        }
    }

    /// Says in one phrase why a host may have further findings, unless its coverage is complete.
    pub(super) fn warning(&self, name: &str) -> Option<String> {
        let reasons = self.describe(name, &FindingsByHost::default(), &self.gaps.clone().into()).reasons;
        let is_unknown = reasons.iter().any(|reason| reason == NO_FILES);
        let advice = if is_unknown { " (`dragnet host list` shows the exact names)" } else { "" };
        (!reasons.is_empty()).then(|| format!("host {name}: {}{advice}", reasons.join(", ")))
    }

    fn describe(&self, name: &str, all: &FindingsByHost, gaps: &Coverage) -> Host {
        let (files, last_segments) = self.hosts.get(name).cloned().unwrap_or_default();
        let reports_incomplete = self.unrecorded.affects(&last_segments) || self.awaiting_reports.contains(name);
        let corpora: BTreeSet<String> = last_segments.into_keys().collect();
        let findings = all.hosts.get(name).copied().unwrap_or_default();
        let mut problems = self.causes.get(name).cloned().unwrap_or_default();
        let has_rules = !problems.remove(&Cause::NoRules);
        let is_hunted = self.corpora.iter().any(|corpus| corpus.is_hunted && corpora.contains(&corpus.name));
        let skipped = self.skipped.get(name).and_then(|total| total.skipped.clone());
        let skipped = SkippedEvidence::from(skipped.unwrap_or_default());
        let is_partly_searched = is_partly_searched(files, &problems, &skipped);
        let unscanned = if is_partly_searched { 0 } else { files.unscanned };
        let mut reasons = self.reasons(HostFiles { unscanned, ..files }, &corpora, gaps);
        if skipped.decisive && files.unscanned == 0 {
            reasons.push("most of its contents were skipped".to_owned());
        }
        reasons.extend((!has_rules && is_hunted).then(|| Cause::NO_RULES_TEXT.to_owned()));
        reasons.extend(self.rule_failures.contains(name).then(|| RULE_FAILED.to_owned()));
        reasons.extend(all.missing.iter().cloned());
        let facts = ScanFacts { has_rules, is_matched: findings.open > 0, is_pending: !reasons.is_empty(), problems };
        let Decision { verdict, causes } = facts.decide();
        let reports = self.reports.get(name).cloned().unwrap_or_default();
        let status = match verdict {
            FileVerdict::Matched => HostStatus::OpenFindings,
            _ if files.total == 0 => HostStatus::Unknown,
            FileVerdict::Incomplete if is_partly_searched && has_rules && reasons.is_empty() => {
                HostStatus::NoOpenFindings
            }
            FileVerdict::Pending | FileVerdict::Incomplete => HostStatus::Incomplete,
            FileVerdict::Clean if findings.total > 0 || reports_incomplete || has_strong_hit(&reports) => {
                HostStatus::NoOpenFindings
            }
            FileVerdict::Clean if skipped.files > 0 => HostStatus::NoOpenFindings,
            FileVerdict::Clean => HostStatus::Clean,
        };
        let (corpora, causes) = (corpora.into_iter().collect(), Cause::codes(&causes));
        Host {
            name: name.to_owned(),
            status,
            corpora,
            files,
            findings,
            reasons,
            causes,
            skipped,
            reports,
            reports_incomplete,
        }
    }

    /// Returns the reasons why a host that has these files in these corpora may have further findings.
    fn reasons(&self, files: HostFiles, corpora: &BTreeSet<String>, gaps: &Coverage) -> Vec<String> {
        let mut reasons = Vec::new();
        if !self.has_patterns() {
            reasons.push("no corpus has a host pattern".to_owned());
        } else if files.total == 0 {
            reasons.push(NO_FILES.to_owned());
        }
        reasons.extend((files.pending > 0).then(|| format!("{} pending", plural(files.pending, "file"))));
        reasons.extend((files.unscanned > 0).then(|| format!("{} not fully scanned", plural(files.unscanned, "file"))));
        let unhunted = self.corpora.iter().filter(|corpus| !corpus.is_hunted && corpora.contains(&corpus.name));
        reasons.extend(unhunted.map(|corpus| format!("no ruleset scans corpus {}", corpus.name)));
        // A collection is often a single archive, so a corpus that opens none has seen little of a host.
        let is_unopened =
            |gap: &Gap| gap.kind == GapKind::ArchivesOff && gap.corpus.as_ref().is_some_and(|it| corpora.contains(it));
        reasons.extend(gaps.iter().filter(|gap| !gap.permanent || is_unopened(gap)).map(|gap| gap.message.clone()));
        reasons
    }

    fn has_patterns(&self) -> bool {
        self.corpora.iter().any(|corpus| corpus.has_pattern)
    }

    fn corpora_without_pattern(&self) -> Vec<String> {
        self.corpora.iter().filter(|corpus| !corpus.has_pattern).map(|corpus| corpus.name.clone()).collect()
    }
}
