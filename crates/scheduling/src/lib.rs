//! The scheduling core: tracks which segments need scanning with which ruleset versions, assigns them to workers and
//! records the results.
//!
//! ```text
//!   log entry ──► State::apply ──► events            on every replica
//!                    ▲    │
//!             commands    │ &State
//!                    │    ▼
//!                 Planner::plan ◄── free slots, now   on the leader only
//! ```
//!
//! The crate is pure and deterministic. It uses no clock, randomness, floats, hash ordering, I/O or async runtime.
//!
//! There is no stored job queue. Pending work is derived from coverage: a corpus's segments, minus those that are done
//! at a ruleset's current version, minus those that are leased.
//!
//! Storing findings, compiling rules, leader election and session timeouts are handled elsewhere. The leader proposes
//! the end of an expired session.

mod access;
mod advance;
mod alerts;
mod approval;
mod archive_rescans;
mod attempts;
mod audit;
mod backoff;
mod bucket_reads;
mod budget;
mod cell;
mod command;
mod compact;
mod compaction;
mod corpus;
mod coverage;
mod datasets;
mod deleted;
mod disabled;
mod discovery;
mod effects;
mod encoding;
mod event;
mod feed;
mod findings_journal;
mod findings_list;
mod format;
mod gaps;
mod gone_times;
mod hash_index;
mod identities;
mod index;
pub mod invariants;
mod lease;
mod lifecycle;
pub mod location;
mod manifest_set;
pub mod model;
mod paged;
mod pending_work;
mod planner;
mod policy;
mod predecessors;
mod query;
mod quiet;
mod quiet_forecast;
mod reasons;
mod recheck;
mod report;
mod report_answer;
mod report_search;
mod retries;
mod review;
mod ruleset;
mod segment_list;
mod share;
mod stalls;
mod state;
mod token;
mod transfer;
mod triage;
mod unit_changes;
mod unsearched;
mod verdicts;
mod version_push;
mod view;

#[cfg(test)]
mod tests;

pub use access::{
    ACCESS_FORMAT, AccessCommand, EXACT_SUBJECT_FORMAT, Fact, FactKind, Ledger, exact_name, exact_subject, user_key,
};
pub use advance::{ADVANCE_FORMAT, Advance, UnitDelta};
pub use alerts::{
    ALERTS_FORMAT, AlertCommand, Alerts, CATCH_UP_FORMAT, CapWindow, Cursor, DELIVERY_FORMAT, Destination, HuntKey,
    HuntTally, LIVE_LANE_FORMAT, Lane, MAX_DESTINATIONS, Outbox, OutboxEntry, Progress, Queued, RuleKey,
    TALLY_AUTHORS_FORMAT, TRIAGE_EVENTS_FORMAT, Tallies, TriageEntry,
};
pub use approval::{APPROVALS_FORMAT, Approval, ApprovalCommand, ApprovalKey, Author, Clearance};
pub use archive_rescans::ArchiveRescans;
pub use attempts::Attempts;
pub use audit::{
    AUDIT_ARCHIVE_FORMAT, AUDIT_FORMAT, AuditAction, AuditArchive, AuditEntry, AuditPosition, AuditRecord, redact,
};
pub use backoff::Backoff;
pub use bucket_reads::BucketReads;
pub use budget::{BudgetChange, BudgetCommand, READ_BUDGET_FORMAT, ReadPlan, ReadStage, WithheldRule};
pub use cell::{
    CELLS_FORMAT, CellCommand, DRAIN_TIMEOUT_MS, FREEZE_TIMEOUT_MS, MoveStep, Phase, Redirect, Site, Tenancy,
};
pub use command::{
    ARCHIVES_FORMAT, AttemptResult, BUCKET_READS_FORMAT, CONTAINERS_FORMAT, CONVENTIONS_FORMAT, Command,
    FORMATS_RESCAN_FORMAT, Grant, KNOWN_BAD_FORMAT, LARGE_FILES_FORMAT, ListingResult, MAX_GRANTS_PER_COMMAND,
    NEWEST_FORMAT, PACKED_FORMAT, PARTLY_SCANNED_FORMAT, RECOVERY_FORMAT, REUSED_FILES_FORMAT, RescanScope,
    RulesetResult, SCALE_FORMAT, ScanDone, SegmentGrant, Stamp, Target, UNCHANGED_FORMAT, Work, YARA_X_FORMAT,
};
pub use compaction::{
    Compaction, CompactionCommand, CompactionJob, CompactionResult, LARGE_MERGES_FORMAT, MAX_MERGE_SOURCES, MergeInput,
    MergePlanner, MergeSource, MergeTarget, MergedResult,
};
pub use corpus::Corpus;
pub use coverage::{
    Coverage, FindingsObject, Hunt,
    partly_scanned::{UnscannedExample, UnscannedReview},
};
pub use datasets::{
    DATASETS_FORMAT, DatasetChange, DatasetCommand, DatasetVersions, PriorValues, RecordedVersion, ValuesObject,
    ValuesRef, ValuesResult, VersionChange,
};
pub use deleted::{DELETION_FORMAT, DeletedCorpus, DeletionCommand};
pub use disabled::DISABLED_RULES_FORMAT;
pub use discovery::{
    Discovery, KeyRange, ListedRange, MAX_RANGE_KEY_BYTES, MAX_RANGES, MAX_RANGES_PER_JOB, NewRange, RangeView, Relists,
};
pub use effects::{
    Acknowledgement, ChangeDetails, Difference, EFFECTS_FORMAT, Effects, EffectsChange, EffectsCommand, EffectsGap,
    EffectsView, EndedFinding, EventOrigin, EventReason, FindingSummary, LOSSES_FORMAT, ListedFinding,
    MAX_COMPARED_FINDINGS, MAX_LISTED_FINDINGS, Replacement, ReplacementCause, RuleChanges, RuleNames, VersionRecord,
    is_lost,
};
pub use event::{Event, Rejection};
pub use feed::{
    AppliedRevision, BlockKind, BlockedRevision, FEED_DETAILS_FORMAT, FEED_OPTIONS_FORMAT, Feed, FeedCommand,
    FeedUpdate, MAX_FEED_REASON_CHARS, MAX_FEEDS,
};
pub use findings_journal::FindingsJournal;
pub use gaps::{GAPS_FORMAT, GapCommand, Gaps};
pub use gone_times::HOSTS_FORMAT;
pub use hash_index::{HASH_INDEX_FORMAT, HashIndex, HashIndexCommand, HashRun, IndexedSegment, Lacking, RunMerge};
pub use identities::{IDENTITIES_FORMAT, IdentityLevels};
pub use index::{IndexReport, IndexResult, IndexState};
pub use lease::{Lease, Session};
pub use lifecycle::{LIFECYCLE_FORMAT, LifecycleFlags};
pub use pending_work::{PendingWork, PendingWorkCache};
pub use planner::{
    ADVANCE_TIMEOUT_MS, Capabilities, FreeSlots, JobReport, Planner, Reservations, WorkerDatasets, awaited_datasets,
};
pub use policy::{
    CONTENT_TARGET_FORMAT, DEFAULT_SEVERITY_FORMAT, MAX_DEFAULT_SEVERITIES, MAX_OVERRIDES, MAX_SUPPRESSIONS,
    POLICY_FORMAT, PolicyChange, PolicyCommand,
};
pub use predecessors::{PREDECESSORS_FORMAT, Predecessors};
pub use query::{
    ExistingMatches, MAX_QUERIES, MAX_QUERY_RULES, NewQuery, QUERIES_FORMAT, QUERY_LIFETIME_MS, Query, QueryChange,
    QueryCommand, QuietDeployment,
};
pub use quiet::{Horizon, QUIET_FORMAT, QuietRuleEdits, QuietVersions, RuleHash};
pub use quiet_forecast::QuietForecast;
pub use reasons::Reasons;
pub use recheck::{DueRechecks, Rechecks};
pub use report::{
    MAX_REPORTS, RECORDS_FORMAT, REPORTS_FORMAT, Report, ReportChange, ReportCommand, ReportRecord, ReportRules,
};
pub use report_answer::ReportAnswer;
pub use report_search::{ReportSearches, SearchGaps};
pub use retries::RetryTimers;
pub use review::{HELD_REVIEW_FORMAT, HeldFile, HeldReview, HeldRule};
pub use ruleset::{AUTHORS_FORMAT, MAX_LINKING_VERSIONS, Priority, Ruleset, RulesetState, Version};
pub use share::Share;
pub use stalls::{PATIENT_STALL_AFTER_MS, STALL_AFTER_MS, Stall, StallDetector, StallPhase, StalledWork};
pub use state::{
    FAILED_ATTEMPTS_LIMIT, HOLD_FORMAT, LOST_ATTEMPTS_LIMIT, MissingHashCauses, OutlivedScan, RETURNS_FORMAT,
    ReturnedJobs, State,
};
pub use token::{INGEST_FORMAT, Token, TokenCommand};
pub use transfer::{
    Chunk, ImportError, LARGE_MOVES_FORMAT, MAX_CHUNK_BYTES, MAX_MANIFEST_CHUNKS, MAX_STAGE_COMMAND_BYTES,
    MAX_STAGED_BYTES, ScanAttempt, Staging, StateManifest, TenantObject, TenantState,
};
pub use triage::{
    ASSIGNEES_FORMAT, Decision, MAX_PINS_PER_COMMAND, PINS_FORMAT, Pin, PinFindings, SetTriage, TRIAGE_FORMAT, Triage,
    TriageChange, TriageState, UpdateTriage,
};
pub use unit_changes::{UNIT_CHANGES_FORMAT, UnitChanges};
pub use unsearched::{
    CorpusEvidence, EVIDENCE_FORMAT, EvidenceGroup, GroupEvidence, UnsearchedFile, UnsearchedFiles,
    unsearched_in_segment,
};
pub use verdicts::{
    Evidence, FileRelease, GATES_FORMAT, Gate, GatingHunt, HandledVerdicts, MAX_RELEASES, QueuedVerdicts,
    SegmentVerdicts, VERDICTS_FORMAT, VerdictCause, VerdictCommand, VerdictCounts, VerdictQueue, Verdicts,
};
pub use version_push::{AcceptedLosses, QuietPush, VersionPush};
pub use view::{Backlog, HuntState, HuntView, Retries, WorkClass, WorkerShare};
