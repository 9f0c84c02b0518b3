//! Receipts: the coverage reports of hunts, which account for every file.

use std::time::Duration;

use protocol::{ConvertError, v1};
use serde::Serialize;
use types::{ArchiveTotals, Digest, OutcomeCounts, Skipped};
use utoipa::ToSchema;

use crate::{Result, RuleFailures, datasets::DatasetCheck};

/// A hunt's receipt. Its serialized form is a public format.
#[derive(Debug, Clone, Serialize)]
pub struct Receipt<'a> {
    pub tenant: &'a str,
    pub ruleset: &'a str,
    pub corpus: &'a str,
    pub version: u32,
    pub digest: Digest,
    pub state: &'static str,
    pub stored_files: u64,
    pub stored_bytes: u64,
    #[serde(flatten)]
    pub outcomes: OutcomeCounts,
    pub pending_files: u64,
    pub findings: u64,
    pub done_bytes: u64,
    pub scanned_bytes: u64,
    pub started_at_ms: u64,
    pub caught_up_at_ms: Option<u64>,
    /// Number of files that no longer existed when a scan tried to read them. They count as gone, although no listing
    /// has confirmed their deletion yet.
    pub missing_files: u64,
    /// Entries that the listing skipped. They are not counted in `stored_files`.
    pub not_listed: Skipped,
    pub listing_error: Option<&'a str>,
    /// The time since which the corpus's listing is due and has not advanced. New files may then be undiscovered, even if
    /// the hunt is caught up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listing_overdue_since_ms: Option<u64>,
    /// Number of files that are counted under the outcome of an earlier version, because their rescans are backed off.
    pub changing_files: u64,
    /// Number of matched files that were not fully scanned. They do not add to the receipt's total.
    pub partly_scanned: u64,
    /// Files for which only some rules have a result. These files are already counted under their outcomes, so they do
    /// not add to the receipt's total.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without_some_rules: Option<RuleFailures<'a>>,
    /// Statistics on the processed archives. These counts are not added to the receipt's total.
    pub archives: ArchiveTotals,
    /// Number of clean files that were not read because the content index excluded them.
    pub index_excluded: u64,
    /// Number of files that got the result of an identical file instead of a scan.
    pub reused_files: u64,
    /// Number of UPX-packed programs among the scanned files and their members. They change no outcome.
    pub packed_programs: u64,
    /// Number of object requests that scans sent to the corpus's bucket. 0 for a directory.
    pub bucket_requests: u64,
    /// Number of bytes that those requests returned.
    pub bucket_bytes: u64,
    /// The state of the rescan for newer archive formats, or `None` if no rescan is needed.
    pub formats_rescan: Option<FormatsRescan>,
    /// The results that may rest on earlier dataset values. They do not add to the receipt's total.
    #[serde(skip_serializing_if = "DatasetCheck::is_current")]
    pub dataset_check: DatasetCheck,
    /// Number of disabled rule names, which the hunt does not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disabled_rules: Option<u32>,
    /// Whether every rule is disabled or private. The count of clean files then says nothing about them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_rules: bool,
    /// The rules that exceed the read budget. Files count as pending until these rules have been approved and have run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_rules: Option<HeldRules<'a>>,
}

/// The rules of a hunt that wait for a curator's approval.
#[derive(Debug, Clone, Serialize)]
pub struct HeldRules<'a> {
    pub count: u32,
    /// The 20 most expensive rules.
    pub rules: Vec<&'a str>,
    /// Number of pending files that need no other rule.
    pub files: u64,
    /// The estimated cost of running the rules.
    pub bytes: u64,
    pub requests: u64,
}

/// The state of the rescan that follows an upgrade to a release that opens more file formats. It is `waiting` until all
/// orchestrators and workers are upgraded, the corpus can be listed, and the hunt is active. While it is `running`,
/// files with older results count as pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FormatsRescan {
    /// Some results may predate the newest formats, and the rescan cannot start yet.
    Waiting,
    /// Files whose results predated the newest formats are pending.
    Running,
}

impl<'a> Receipt<'a> {
    pub fn from_hunt(hunt: &'a v1::Hunt) -> Result<Self> {
        let missing = ConvertError::missing;
        let ruleset = hunt.ruleset.as_ref().ok_or_else(missing("ruleset"))?;
        let corpus = hunt.corpus.as_ref().ok_or_else(missing("corpus"))?;
        let version = hunt.version.as_ref().and_then(|it| it.version.as_ref()).ok_or_else(missing("version"))?;
        Ok(Self {
            tenant: &ruleset.tenant,
            ruleset: &ruleset.name,
            corpus: &corpus.name,
            version: version.number,
            digest: version.digest()?,
            state: state_name(hunt.state()),
            stored_files: hunt.stored_files,
            stored_bytes: hunt.stored_bytes,
            outcomes: hunt.outcomes.unwrap_or_default().into(),
            pending_files: hunt.pending_files,
            findings: hunt.findings,
            done_bytes: hunt.done_bytes,
            scanned_bytes: hunt.scanned_bytes,
            started_at_ms: hunt.started_at_ms,
            caught_up_at_ms: hunt.caught_up_at_ms,
            missing_files: hunt.missing_files,
            not_listed: hunt.skipped.unwrap_or_default().into(),
            listing_error: Some(hunt.listing_error.as_str()).filter(|error| !error.is_empty()),
            listing_overdue_since_ms: hunt.listing_overdue_since_ms,
            changing_files: hunt.changing_files,
            partly_scanned: hunt.partly_scanned,
            without_some_rules: RuleFailures::from_proto(hunt.gaps.as_ref()),
            archives: hunt.archives.clone().map(Into::into).unwrap_or_default(),
            index_excluded: hunt.index_excluded,
            reused_files: hunt.reused_files,
            packed_programs: hunt.packed_programs,
            disabled_rules: hunt.version.as_ref().map(|it| it.disabled_rules).filter(|rules| *rules > 0),
            no_rules: hunt.no_rules,
            dataset_check: DatasetCheck::from_hunt(hunt),
            held_rules: hunt.read_plan.as_ref().filter(|plan| plan.held_count > 0).map(|plan| {
                let v1::ReadEstimate { bytes, requests } = plan.held_estimate.unwrap_or_default();
                let rules = plan.held.iter().map(|it| it.rule.as_str()).collect();
                HeldRules { count: plan.held_count, rules, files: hunt.held_files, bytes, requests }
            }),
            bucket_requests: hunt.bucket_requests,
            bucket_bytes: hunt.bucket_bytes,
            formats_rescan: match hunt.formats_rescan() {
                v1::FormatsRescan::Unspecified => None,
                v1::FormatsRescan::Waiting => Some(FormatsRescan::Waiting),
                v1::FormatsRescan::Running => Some(FormatsRescan::Running),
            },
        })
    }

    /// Returns the file count and label of each outcome, in display order.
    pub fn terms(&self) -> [(u64, &'static str); 9] {
        let OutcomeCounts { matched, clean, timed_out, crashed, too_large, unreadable, gone, abandoned } =
            self.outcomes;
        [
            (matched, "matched"),
            (clean, if self.no_rules { "not scanned, because no rule ran (no_rules)" } else { "clean" }),
            (timed_out, "timed out"),
            (crashed, "crashed the scanner"),
            (too_large, "too large"),
            (unreadable, "unreadable"),
            (gone, "gone before the scan"),
            (abandoned, "abandoned after failed attempts"),
            (self.pending_files, "pending"),
        ]
    }

    /// Returns the sum of the file counts of all outcomes.
    pub fn sum(&self) -> u64 {
        self.terms().iter().map(|(files, _)| files).sum()
    }

    /// Returns whether the file counts of all outcomes add up to the number of stored files. A mismatch is a bug.
    pub fn adds_up(&self) -> bool {
        self.sum() == self.stored_files
    }

    /// Returns the number of files that have no result and will not be retried automatically.
    pub fn exceptions(&self) -> u64 {
        self.outcomes.excepted()
    }

    /// Returns the time from when the ruleset was pushed until the hunt last caught up. Includes any time spent waiting
    /// for new files.
    pub fn time(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.caught_up_at_ms?.saturating_sub(self.started_at_ms)))
    }
}

/// Returns whether the corpus has been listed completely, and every file has an outcome with the current datasets.
pub fn is_caught_up(hunt: &v1::Hunt) -> bool {
    hunt.state() == v1::HuntState::CaughtUp
        && hunt.pending_files == 0
        && DatasetCheck::from_hunt(hunt).unchecked_files == 0
}

/// Returns the name of a hunt's state, as it appears in JSON.
pub fn state_name(state: v1::HuntState) -> &'static str {
    match state {
        v1::HuntState::Unspecified => "unknown",
        v1::HuntState::Running => "running",
        v1::HuntState::CaughtUp => "caught_up",
        v1::HuntState::Paused => "paused",
        v1::HuntState::Superseded => "superseded",
        v1::HuntState::Retired => "retired",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hunt() -> v1::Hunt {
        let key = |name: &str| Some(v1::Key { tenant: "default".to_owned(), name: name.to_owned() });
        let version = v1::VersionRef { number: 2, digest: vec![0xab; 32] };
        v1::Hunt {
            ruleset: key("webshells"),
            corpus: key("programs"),
            version: Some(v1::RulesetVersion { version: Some(version), ..v1::RulesetVersion::default() }),
            state: v1::HuntState::CaughtUp.into(),
            stored_files: 12_345,
            stored_bytes: 1 << 30,
            outcomes: Some(v1::OutcomeCounts {
                matched: 23,
                clean: 12_300,
                too_large: 2,
                ..v1::OutcomeCounts::default()
            }),
            pending_files: 20,
            scanned_bytes: 1 << 30,
            findings: 24,
            started_at_ms: 1_795_355_063_000,
            caught_up_at_ms: Some(1_795_355_073_000),
            ..v1::Hunt::default()
        }
    }

    #[test]
    fn json_has_every_term() {
        let hunt = hunt();
        let object = serde_json::to_value(Receipt::from_hunt(&hunt).unwrap()).unwrap();
        let terms = [
            "matched",
            "clean",
            "timed_out",
            "crashed",
            "too_large",
            "unreadable",
            "gone",
            "abandoned",
            "pending_files",
        ];
        let sum: u64 = terms.iter().map(|term| object[term].as_u64().unwrap()).sum();
        assert_eq!(object["stored_files"], sum);
        assert_eq!(object["digest"], "ab".repeat(32));
        assert_eq!(object["archives"]["enabled"], false, "an older leader opens no archives");
    }
}
