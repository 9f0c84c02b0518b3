//! The descriptions of reports, as `dragnet report --json` and the HTTP API return them.

use client::{
    coverage::{Gap, Verdict},
    reads::CorpusReads,
    text::serialize_time,
};
use corpus::display_key;
use indicators::IndicatorKind;
use protocol::{ConvertError, v1};
use serde::{Serialize, Serializer};
use types::{Digest, Name, RulesetKey, Timestamp, lifecycle::EndReason};
use utoipa::ToSchema;

use crate::{Grade, HitKind, ReportIndicator, indicator::display_name};

/// A stored report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReportSummary {
    /// The name of the report, and of its ruleset.
    #[schema(value_type = String)]
    pub name: Name,
    pub title: String,
    #[serde(serialize_with = "serialize_known_time")]
    #[schema(value_type = String, format = DateTime)]
    pub created_at: Timestamp,
    pub created_by: String,
    /// Number of indicators that are hunted.
    pub indicators: u32,
    /// The corpora to search. Empty means all.
    pub corpora: Vec<String>,
    /// Whether the report checks new files and sends alerts.
    pub active: bool,
    /// Whether the report has ever been active, so that its findings are listed with all others.
    pub in_inbox: bool,
    /// The verdict of the stored answer. Null outside the list of reports, and if only opening the report can tell.
    #[schema(required)]
    pub verdict: Option<Verdict>,
    /// The grade of the best hit. Null unless `verdict` is `seen`.
    #[schema(required)]
    pub grade: Option<Grade>,
    /// Number of hosts with a strong hit. Null if `verdict` is.
    #[schema(required)]
    pub affected_hosts: Option<u64>,
}

/// The progress of a report's pass over the files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReportProgress {
    /// Whether files are being searched, or are about to be.
    pub searching: bool,
    /// Number of stored files. 0 if look-ups answer every indicator.
    pub total_files: u64,
    /// Number of those files that have not been searched.
    pub pending_files: u64,
    /// Bytes that the running jobs have read. This advances within a large collection.
    pub scanning_bytes: u64,
    /// Number of findings. The answer may have changed if this has.
    pub findings: u64,
    /// The estimate, the budget and the held rules for each corpus.
    pub reads: Vec<CorpusReads>,
}

/// The verdict for each indicator of a report, and the affected hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReportAnswer {
    pub report: ReportSummary,
    pub progress: ReportProgress,
    /// `seen` if any indicator is, and `not_seen` only if all are.
    pub verdict: Verdict,
    /// The grade of the best hit. Null unless the verdict is `seen`.
    #[schema(required)]
    pub grade: Option<Grade>,
    pub counts: ReportCounts,
    /// The earliest time at which a file with a hit of that grade was first seen.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_seen: Option<Timestamp>,
    /// The hosts with hits, best grade first, and then earliest first.
    pub hosts: Vec<ReportHost>,
    /// Number of places whose path names no host.
    pub places_without_host: u64,
    /// The files of up to 1,000 hosts that were not searched, or only in part.
    pub unsearched_hosts: Vec<UnsearchedHost>,
    /// Number of such files that `unsearched_hosts` omits.
    pub unnamed_files: u64,
    /// All contents that were skipped, with the largest items and their remedies.
    pub skipped: client::coverage::SkippedEvidence,
    /// The indicators that are seen, by grade, then those that are unknown, then the others.
    pub indicators: Vec<IndicatorResult>,
    /// The indicators that are left out.
    pub excluded: Vec<ReportIndicator>,
    /// The files that the look-ups or the pass do not account for. Permanent gaps come last.
    pub gaps: Vec<Gap>,
    /// Sentences about the limits of the answer.
    pub notes: Vec<String>,
    /// Whether a refresh would search files that lack a result.
    pub can_refresh: bool,
    /// Whether the report is active, and possible hits cause alerts too.
    pub alerts_on_possible: bool,
}

/// The number of indicators with each verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReportCounts {
    pub seen: u64,
    /// The part of `seen` with the grade `possible`.
    pub possible: u64,
    /// The part of `seen` with the grade `dismissed`.
    pub dismissed: u64,
    pub not_seen: u64,
    pub unknown: u64,
    pub excluded: u64,
}

/// A host that has or had a file with an indicator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReportHost {
    pub name: String,
    /// The grade of the host's best hit.
    pub grade: Grade,
    /// Up to 4 indicators with a hit of that grade: their values, or the names of YARA rules.
    pub values: Vec<String>,
    /// Number of indicators that were seen on the host.
    pub indicators: u64,
    /// Number of files and archive members with any of them.
    pub places: u64,
    /// The earliest time at which a file with a hit of the host's grade was first seen.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_seen: Option<Timestamp>,
    /// The earliest modification time of those files.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_modified: Option<Timestamp>,
}

/// A host's stored file, such as its collection, that was not searched completely. Names are escaped for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct UnsearchedHost {
    pub corpus: String,
    pub host: String,
    pub path: String,
    /// The reasons, such as `too_large`.
    pub causes: Vec<String>,
    /// Whether most of the host was searched, so that it does not make the answer unknown.
    pub partly: bool,
}

/// The answer for one indicator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct IndicatorResult {
    /// The position among all of the report's indicators. It never changes.
    pub id: usize,
    pub kind: IndicatorKind,
    pub value: String,
    pub label: String,
    /// The ends of the directories in which a file name is strong evidence. Absent if its grade is the same in all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<String>,
    pub verdict: Verdict,
    /// The grade of the best hit. Null unless the verdict is `seen`.
    #[schema(required)]
    pub grade: Option<Grade>,
    /// Whether the whole indicator is dismissed.
    pub dismissed: bool,
    /// The reason why the verdict is `unknown`. Null for other verdicts.
    #[schema(required)]
    pub reason: Option<String>,
    /// The earliest time at which a file with a hit of the best grade was first seen.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_seen: Option<Timestamp>,
    /// The earliest modification time of those files.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_modified: Option<Timestamp>,
    /// Number of places, including those that are not listed.
    pub place_count: u64,
    /// Whether there are so many places that the counts and times cover only some of them.
    pub place_count_capped: bool,
    /// Sorted by grade. Within a grade, existing files come before gone ones. `list_indicator_places` has all of them.
    pub places: Vec<ReportPlace>,
    /// Number of hosts, including those that are not listed.
    pub host_count: u64,
    /// The names of the hosts, sorted.
    pub hosts: Vec<String>,
}

/// A stored file or an archive member that has an indicator. Paths and member names are escaped for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct ReportPlace {
    pub corpus: String,
    /// Path of the stored file.
    pub path: String,
    /// The member's name in each nested archive, outermost first. Empty for the stored file itself.
    pub member: Vec<String>,
    #[schema(required)]
    pub host: Option<String>,
    /// SHA-256 of the file or member. Null if the file has not been hashed.
    #[schema(value_type = Option<String>, required)]
    pub sha256: Option<Digest>,
    /// Size of the file or member in bytes.
    pub size: u64,
    pub matched: ReportMatch,
    pub evidence: HitKind,
    pub grade: Grade,
    /// Whether this hit or its stored archive is dismissed. A dismissal of the whole indicator changes only `grade`.
    pub dismissed: bool,
    /// The first of the best matches in the contents. Null if there is none, or if the file is gone.
    #[schema(required)]
    pub context: Option<HitLocation>,
    /// Whether the stored file has since been excluded, deleted or changed.
    pub gone: bool,
    /// Why the stored file is gone: `touched`, `replaced`, `deleted` or `excluded`. Null if no reason is recorded.
    #[schema(value_type = Option<String>, required)]
    pub gone_reason: Option<EndReason>,
    /// The time of the scan that first hashed the stored file.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_seen: Option<Timestamp>,
    /// The modification time of the file or member. Null if unknown, and for an archive whose member has the same text.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub modified_at: Option<Timestamp>,
    /// The time at which the stored file was found to be deleted or changed.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub deleted_at: Option<Timestamp>,
    /// SHA-256 of the stored file.
    #[serde(skip)]
    pub(crate) file_sha256: Option<Digest>,
    /// Whether the times have yet to be looked up.
    #[serde(skip)]
    pub(crate) needs_times: bool,
    /// Whether `gone` is from the leader's record, which may lag.
    #[serde(skip)]
    pub(crate) is_only_recorded: bool,
}

/// The position of a match, for reading the text around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct HitLocation {
    /// SHA-256 of the stored file.
    #[schema(value_type = String)]
    pub file_sha256: Digest,
    pub segment: u32,
    /// Offset in the file or member, in bytes.
    pub offset: u64,
    pub length: u64,
}

/// The part of a file that has an indicator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReportMatch {
    Hash,
    Name,
    Content,
}

fn serialize_known_time<S: Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serialize_time(&Some(*time), serializer)
}

impl ReportSummary {
    pub(crate) fn from_wire(report: Option<v1::Report>) -> Result<Self, ConvertError> {
        let report = report.ok_or_else(ConvertError::missing("report"))?;
        let v1::Report { key, title, indicators, corpora, created_at_ms, created_by, active, published, .. } = report;
        let name = RulesetKey::try_from(key.ok_or_else(ConvertError::missing("key"))?)?.name;
        let created_at = Timestamp(created_at_ms);
        Ok(Self {
            name,
            title,
            created_at,
            created_by,
            indicators,
            corpora,
            active,
            in_inbox: published,
            verdict: None,
            grade: None,
            affected_hosts: None,
        })
    }

    pub(crate) fn set_verdict(&mut self, record: &v1::ReportHits) {
        // The answer also reads what a stale record lacks, which can change anything but a strong hit.
        if record.verdict.is_empty() || (!record.is_current && record.grade != Grade::Strong.name()) {
            return;
        }
        self.verdict = Some(match record.verdict.as_str() {
            "seen" => Verdict::Seen,
            "not_seen" => Verdict::NotSeen,
            _ => Verdict::Unknown,
        });
        (self.grade, self.affected_hosts) = (Grade::from_name(&record.grade), Some(record.affected_hosts));
    }
}

impl From<v1::UnsearchedHost> for UnsearchedHost {
    fn from(v1::UnsearchedHost { corpus, host, path, causes, partly }: v1::UnsearchedHost) -> Self {
        Self { corpus, host: display_key(&host), path: display_key(&path), causes, partly }
    }
}

impl UnsearchedHost {
    pub const fn status(&self) -> &'static str {
        if self.partly { "partly searched" } else { "not searched" }
    }
}

impl IndicatorResult {
    /// Returns the text that identifies the indicator to a user: its value, or the name of a YARA rule.
    pub fn name(&self) -> &str {
        display_name(self.kind, &self.value, &self.label)
    }
}

impl ReportMatch {
    pub(crate) const fn of(kind: HitKind) -> Self {
        match kind {
            HitKind::FileHash => Self::Hash,
            HitKind::FileName => Self::Name,
            HitKind::Rule | HitKind::RecordedHash | HitKind::Token | HitKind::Fragment => Self::Content,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::Name => "name",
            Self::Content => "content",
        }
    }
}
