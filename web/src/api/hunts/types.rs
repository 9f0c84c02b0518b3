//! Requests and responses for hunts.

use client::{RescanScope, datasets::DatasetCheck, receipt::FormatsRescan};
use serde::{Deserialize, Serialize};
use types::Name;
use utoipa::{IntoParams, ToSchema};

use crate::{Time, api::corpora::SkippedEntries};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct HuntPath {
    /// The name of the ruleset.
    #[param(value_type = String, example = "webshells")]
    pub(crate) ruleset: Name,
    /// The name of the corpus.
    #[param(value_type = String, example = "samples")]
    pub(crate) corpus: Name,
}

/// The current version of a ruleset running over one corpus, with its receipt.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Hunt {
    pub(crate) ruleset: String,
    pub(crate) corpus: String,
    /// The version of the ruleset.
    pub(crate) version: u32,
    /// The SHA-256 of the ruleset version's sources.
    pub(crate) digest: String,
    pub(crate) state: HuntState,
    /// The number of files that were ever listed in the corpus. It equals the sum of `outcomes`.
    pub(crate) files: u64,
    pub(crate) outcomes: HuntOutcomes,
    /// The number of clean files that were not read, because the content index excluded them.
    pub(crate) index_excluded: u64,
    /// The number of files that got the result of an identical file instead of a scan.
    pub(crate) reused_files: u64,
    /// The number of UPX-packed programs among the scanned files and their members. They change no outcome.
    pub(crate) packed_programs: u64,
    /// The total size of `files`.
    pub(crate) bytes: u64,
    /// The total size of the files that have an outcome.
    pub(crate) done_bytes: u64,
    /// The number of pending files that running jobs have scanned. It decreases when a job is committed or lost.
    pub(crate) uncommitted_files: u64,
    /// The total size of `uncommitted_files`. It is not included in `done_bytes`.
    pub(crate) uncommitted_bytes: u64,
    /// The number of object requests that scans sent to the corpus's bucket. Rulesets that were scanned together share
    /// the requests equally. 0 for a directory.
    pub(crate) bucket_requests: u64,
    /// The number of bytes that those requests returned.
    pub(crate) bucket_bytes: u64,
    /// The number of findings. A finding is one rule that matched one file.
    pub(crate) findings: u64,
    /// The number of partly scanned files: files on which some rules failed, plus archives that were not fully scanned.
    /// These files are also counted in `outcomes`.
    pub(crate) partial_files: u64,
    /// The number of files in `outcomes.matched` that were not fully scanned. They are also counted in `partial_files`.
    pub(crate) partly_scanned: u64,
    pub(crate) skipped: SkippedEntries,
    /// Counts of the archives that the hunt scanned. Null if the corpus does not open archives.
    #[schema(required)]
    pub(crate) archives: Option<HuntArchives>,
    /// The rescan that follows an upgrade to a release that opens more file formats. Null if none is needed.
    #[schema(required)]
    pub(crate) formats_rescan: Option<FormatsRescan>,
    pub(crate) dataset_check: DatasetCheck,
    pub(crate) started_at: Time,
    /// The time at which the last pending file got its outcome. Null while files are pending.
    #[schema(required)]
    pub(crate) caught_up_at: Option<Time>,
    /// The time since which the corpus's listing is due and has not advanced. New files may then be missing, even if the
    /// hunt is caught up. Null if the listing is not overdue.
    #[schema(required)]
    pub(crate) listing_overdue_since: Option<Time>,
    /// Recent throughput, measured between two API requests for this hunt. The requests must be 1 s to 5 minutes apart.
    /// Null if there is no such measurement or the hunt is not running.
    #[schema(required)]
    pub(crate) bytes_per_second: Option<f64>,
    /// Recent throughput in files, measured in the same way as `bytes_per_second`.
    #[schema(required)]
    pub(crate) files_per_second: Option<f64>,
    /// The time until the hunt catches up at its recent throughput in files and bytes. It is at least 1. Null until
    /// requests for this hunt have seen it advance 3 times over at least 5 s, and after 60 s without progress.
    #[schema(required)]
    pub(crate) seconds_left: Option<u64>,
    /// A rough alternative to `seconds_left` that needs no earlier request. It includes the work that goes first, but
    /// ignores file sizes. Null if there is no estimate.
    #[schema(required)]
    pub(crate) eta_seconds: Option<u64>,
    /// The reason why a running hunt is delayed, such as `no worker is connected`.
    #[schema(required)]
    pub(crate) waiting_reason: Option<String>,
    /// The number of rules that exceed the read budget. Existing files stay pending until a curator approves them.
    pub(crate) held_rules: u32,
    /// Whether only the held rules remain to be run.
    pub(crate) awaits_approval: bool,
    /// Problems that need attention, such as a failed listing.
    pub(crate) warnings: Vec<String>,
}

/// The state of a hunt. A hunt that has caught up keeps scanning new files as they arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HuntState {
    Running,
    CaughtUp,
    Paused,
    Retired,
}

/// The number of files with each outcome. A file that could not be scanned is never counted as clean.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HuntOutcomes {
    pub(crate) matched: u64,
    pub(crate) clean: u64,
    pub(crate) timed_out: u64,
    /// Files that crashed the scanner.
    pub(crate) crashed: u64,
    pub(crate) too_large: u64,
    pub(crate) unreadable: u64,
    /// Files that were deleted or changed before they were scanned.
    pub(crate) gone: u64,
    /// Files whose segment failed on every attempt.
    pub(crate) abandoned: u64,
    pub(crate) pending: u64,
}

/// Counts of the archives that a hunt has processed so far.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HuntArchives {
    pub(crate) files: u64,
    /// The number of archive members that were scanned, at all nesting depths.
    pub(crate) members: u64,
    /// The number of archives that were not fully scanned.
    pub(crate) incomplete: u64,
}

/// A server-sent event of `watch_hunts`.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the events in the OpenAPI document")]
pub(crate) struct HuntEvent {
    /// The event's name, which is `failure` if `data` is an error response. Other events have no name.
    event: Option<String>,
    /// The response of `list_hunts`, or an error response, as JSON.
    data: String,
}

/// A category of files that can be listed for a hunt. `partial` means partly scanned files, as counted in
/// `partial_files`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(try_from = "String", rename_all = "snake_case")]
pub(crate) enum ReceiptPart {
    TimedOut,
    Crashed,
    TooLarge,
    Unreadable,
    Gone,
    Abandoned,
    Partial,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct HuntFilesQuery {
    /// The category of files to list. Default: all files that lack a complete result.
    #[param(inline)]
    pub(crate) outcome: Option<ReceiptPart>,
    /// The `next_cursor` of the previous page.
    pub(crate) cursor: Option<String>,
    /// The maximum number of items. Default: 100.
    #[param(minimum = 1, maximum = 1000)]
    pub(crate) limit: Option<u32>,
}

/// One page of the files that lack a complete result.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HuntFilePage {
    pub(crate) items: Vec<HuntFile>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    pub(crate) next_cursor: Option<String>,
    /// The receipt's count for the requested outcome. Null if no outcome was requested.
    #[schema(required)]
    pub(crate) total: Option<u64>,
    /// The reasons why files or their details are missing from this page.
    pub(crate) warnings: Vec<String>,
}

/// A file that lacks a complete result.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HuntFile {
    /// The path in the corpus. Backslashes, control characters and invalid UTF-8 are escaped. Null if the cluster cannot
    /// read the segment's manifest.
    #[schema(required)]
    pub(crate) path: Option<String>,
    /// The file's outcome, as the name of a field of the hunt's `outcomes`.
    #[schema(example = "unreadable")]
    pub(crate) outcome: &'static str,
    pub(crate) reason: String,
    /// The action that makes an unreadable file readable. Absent for other files.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) remedy: Option<&'static str>,
}

/// A request to scan files again. Existing findings remain visible until the rescan replaces them.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RescanRequest {
    pub(crate) scope: RescanScope,
}

/// The effect of a request to rescan.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RescanResponse {
    /// The number of segments that are pending again, or that will be checked against the datasets. It is 0
    /// if there was nothing to rescan.
    pub(crate) segments: u64,
}
