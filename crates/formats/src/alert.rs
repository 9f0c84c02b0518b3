//! Alerts and their stable IDs.

use std::fmt;

use findings::{Finding, FindingId};
use types::{Digest, Exception, FileVerdict, Timestamp};

use crate::{RequestOptions, TriageChange, link};

/// One message for a destination.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Alert {
    /// The time of the event, such as the commit of a finding. It is not the time of the delivery attempt.
    pub at: Timestamp,
    pub subject: Subject,
}

/// The event that an alert reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Finding {
        finding: Box<Finding>,
        discovery: Discovery,
    },
    Unscanned {
        file: UnscannedFile,
        discovery: Discovery,
    },
    Triage(Box<TriageChange>),
    Verdict(Box<VerdictChange>),
    CapNotice(CapNotice),
    RetrohuntSummary(RetrohuntSummary),
    /// A test that a user requested.
    Test,
}

/// Distinguishes new files from files that were already stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Discovery {
    /// The file arrived after the hunt began, and this is its first scan.
    Live,
    /// The file is older than the rule, or the alert comes from a replay of existing findings.
    Retroactive,
}

/// A file that has no scan result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnscannedFile {
    pub ruleset: String,
    pub version: u32,
    pub corpus: String,
    /// As in [`Finding::host`].
    pub host: Option<String>,
    /// The ETag of this version of the file. The alert's ID uses it rather than the file's position in a segment, which
    /// compaction can change.
    pub etag: String,
    /// The file's location, as in [`Finding::path`].
    pub path: Vec<u8>,
    /// File size in bytes.
    pub size: u64,
    pub exception: Exception,
}

/// The first or a changed verdict of one version of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerdictChange {
    pub verdict: FileVerdict,
    /// The [codes](types::Cause) of the reasons why a match may have been missed.
    pub causes: Vec<String>,
    /// Whether the file is clean only because a curator released it.
    pub released: bool,
    /// Orders the verdicts of one version of a file.
    pub sequence: u64,
    pub corpus: String,
    /// The file's path relative to the corpus's URL.
    pub key: Vec<u8>,
    /// The file's location, as in [`Finding::path`].
    pub path: Vec<u8>,
    /// File size in bytes.
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
    pub version_id: Option<String>,
    /// `None` if the file was not read.
    pub sha256: Option<Digest>,
}

/// A notice that a rule exceeded the destination's hourly cap, with the number of findings that were held back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CapNotice {
    pub ruleset: String,
    pub rule: String,
    pub author: Option<String>,
    /// Maximum number of alerts per rule per hour.
    pub cap: u32,
    pub held_back: u64,
    /// The start of the hour that the cap applied to.
    pub since: Timestamp,
}

/// A summary of a hunt's retroactive findings. Chat destinations receive it instead of the individual findings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RetrohuntSummary {
    pub ruleset: String,
    pub version: u32,
    pub corpus: String,
    /// Number of findings since the previous summary.
    pub findings: u64,
    /// Rule names with their numbers of findings, in any order. The numbers may add up to less than `findings`.
    pub rules: Vec<(String, u64)>,
    /// The authors of those rules that state one, by rule name.
    pub authors: std::collections::BTreeMap<String, String>,
    /// Number of files that could not be scanned since the previous summary.
    pub unscanned: u64,
    /// The time of the first scan result that the summary covers.
    pub since: Timestamp,
    /// Whether the hunt has caught up.
    pub is_complete: bool,
}

/// Identifies an alert across retries, leader changes and tenant moves. Displayed as 32 hex digits.
///
/// Receivers deduplicate by this ID, so the computation of the ID must never change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AlertId(FindingId);

impl Alert {
    pub fn finding(at: Timestamp, finding: Finding, discovery: Discovery) -> Self {
        Self { at, subject: Subject::Finding { finding: Box::new(finding), discovery } }
    }

    /// Returns the alert's ID. For a finding, it is [`findings::Lifecycle::alert_id`].
    pub fn id(&self, tenant: &str) -> AlertId {
        let id = |names: &[&[u8]], numbers: &[u64]| {
            let numbers: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
            let kind = [self.subject.kind().as_bytes(), tenant.as_bytes()];
            AlertId::of_parts(kind.into_iter().chain(names.iter().copied()).chain([&numbers[..]]))
        };
        match &self.subject {
            Subject::Finding { finding, .. } => AlertId(finding.lifecycle_or_opened().alert_id),
            Subject::Unscanned { file, .. } => id(
                &[
                    file.ruleset.as_bytes(),
                    file.corpus.as_bytes(),
                    &file.path,
                    file.etag.as_bytes(),
                    file.exception.as_str().as_bytes(),
                ],
                &[file.size],
            ),
            // The time is part of the ID, because a restored cluster reuses the revisions since its backup.
            Subject::Triage(change) => {
                let names = [&change.finding_id.as_bytes()[..]].into_iter().chain(change.reason.map(str::as_bytes));
                id(&names.collect::<Vec<_>>(), &[change.revision, self.at.0])
            }
            Subject::Verdict(file) => {
                let version = file.version_id.as_deref().unwrap_or_default().as_bytes();
                let verdict = file.verdict.as_str().as_bytes();
                id(&[file.corpus.as_bytes(), &file.key, file.etag.as_bytes(), version, verdict], &[file.sequence])
            }
            // The counts are part of the ID. If a count grows before a retry, the updated notice gets a new ID, so the
            // receiver does not drop it as a duplicate.
            Subject::CapNotice(notice) => {
                id(&[notice.ruleset.as_bytes(), notice.rule.as_bytes()], &[notice.since.0, notice.held_back])
            }
            Subject::RetrohuntSummary(summary) => id(
                &[summary.ruleset.as_bytes(), summary.corpus.as_bytes()],
                &[summary.since.0, summary.findings, summary.unscanned, summary.is_complete.into()],
            ),
            Subject::Test => id(&[], &[self.at.0]),
        }
    }

    /// Returns the URL of the alert's page in the web UI, or `None` if the UI's URL is unknown.
    pub fn link(&self, options: &RequestOptions<'_>) -> Option<String> {
        options.web_url.map(|web_url| link::to(&self.subject, web_url, options.tenant, options.destination))
    }
}

impl Subject {
    /// Returns the name of this kind of alert, as shown in the output formats.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Finding { .. } => "finding",
            Self::Unscanned { .. } => "unscanned_file",
            Self::Triage(_) => "triage",
            Self::Verdict(_) => "file_verdict",
            Self::CapNotice(_) => "cap_notice",
            Self::RetrohuntSummary(_) => "retrohunt_summary",
            Self::Test => "test",
        }
    }
}

impl Discovery {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Retroactive => "retroactive",
        }
    }
}

impl AlertId {
    pub(crate) fn of_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let digest = Digest::of_parts(parts);
        Self(FindingId::from_bytes(*digest.as_bytes().first_chunk().expect("a digest has 32 bytes")))
    }

    pub const fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }
}

impl From<FindingId> for AlertId {
    fn from(id: FindingId) -> Self {
        Self(id)
    }
}

impl fmt::Display for AlertId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
