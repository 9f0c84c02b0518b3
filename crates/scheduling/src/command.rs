//! The commands stored in the replicated log. They record decisions and results, not requests.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use types::{
    CorpusId, CorpusKey, CorpusSelection, CorpusSpec, Digest, Engine, Exception, FileOrdinal, IdentityLevel, LeaseId,
    RuleFailures, RulesetId, RulesetKey, RulesetVersion, SegmentArchives, SegmentDescriptor, SegmentOrdinal, SessionId,
    Skipped, Tenant, Timestamp,
    lifecycle::{Comparison, Ended},
};

use crate::{
    AccessCommand, Advance, AlertCommand, ApprovalCommand, BucketReads, BudgetCommand, CellCommand, CompactionCommand,
    DatasetCommand, FeedCommand, HashIndexCommand, IndexReport, IndexResult, NewRange, PinFindings, PolicyCommand,
    Priority, Reasons, RulesetState, SetTriage, Share, TokenCommand, UnitChanges, UpdateTriage, ValuesResult,
    VerdictCommand, VersionPush,
};

/// Maximum number of grants per command. The limit ensures that lease IDs are unique within a log entry.
pub const MAX_GRANTS_PER_COMMAND: usize = 4096;

/// The newest command format that this release can read. See [`Command::format`].
pub const NEWEST_FORMAT: u32 = 16;

/// The log format that introduced [`ScanDone::partly_scanned`].
pub const PARTLY_SCANNED_FORMAT: u32 = 13;

/// The log format that introduced [`ScanDone::unchanged`].
pub const UNCHANGED_FORMAT: u32 = 13;

/// The log format that introduced recovery from wrong clocks, lost events and changing files.
pub const RECOVERY_FORMAT: u32 = 12;

/// The log format that introduced [`ScanDone::reused_files`].
pub const REUSED_FILES_FORMAT: u32 = 14;

/// The log format that introduced the container size limit, its problems, and several host patterns for one corpus.
pub const CONTAINERS_FORMAT: u32 = 14;

/// The log format that introduced the counts of [`BucketReads`].
pub const BUCKET_READS_FORMAT: u32 = 12;

/// The log format that introduced rescans for new archive formats.
pub const FORMATS_RESCAN_FORMAT: u32 = 12;

/// The log format that introduced ruleset versions and feeds whose engine is YARA-X.
pub const YARA_X_FORMAT: u32 = 12;

/// The log format that introduced ruleset versions with THOR's conventions.
pub const CONVENTIONS_FORMAT: u32 = 15;

/// The log format that introduced ruleset versions that use the variable `known_bad`.
pub const KNOWN_BAD_FORMAT: u32 = 16;

/// The log format that introduced corpora that scan large files.
pub const LARGE_FILES_FORMAT: u32 = 15;

/// The log format that introduced [`ScanDone::packed`].
pub const PACKED_FORMAT: u32 = 15;

/// The log format that introduced key ranges, look-ups, compaction and content indexes.
pub const SCALE_FORMAT: u32 = 11;

/// The log format that introduced archive scanning, including its results and rescans.
pub const ARCHIVES_FORMAT: u32 = 7;

/// The log position and time of a committed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Index of the log entry.
    pub index: u64,
    /// The leader's clock when it proposed the entry.
    pub at: Timestamp,
    /// The first slot for the lease and session IDs that this command creates. Commands in one log entry share an
    /// index, so slots keep their IDs unique. Equals the sum of [`Command::slots`] over the entry's earlier commands.
    pub first_slot: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Adds a corpus or changes its settings. A [deleted corpus](crate::DeletedCorpus) with this key and URL returns.
    PutCorpus {
        key: CorpusKey,
        spec: CorpusSpec,
    },
    /// Removes a corpus and its hunts. Its files are not touched.
    DeleteCorpus {
        key: CorpusKey,
    },
    /// Approves or revokes a corpus location, or changes a corpus whose location needs approval. Added in log format 6.
    Approvals(ApprovalCommand),
    /// Pushes a ruleset. If the sources equal the current version's, no version is created and only the settings
    /// change.
    PutRuleset {
        key: RulesetKey,
        digest: Digest,
        /// The digests of the ruleset's units, sorted and without duplicates.
        units: Vec<Digest>,
        corpora: CorpusSelection,
        source_bytes: u64,
        #[serde(default, skip_serializing_if = "Priority::is_default")]
        priority: Priority,
        /// The engine that runs the rules, which `digest` covers. Added in log format 12.
        #[serde(default, skip_serializing_if = "Engine::is_default")]
        engine: Engine,
        /// The meaning of the built-in variables, which `digest` covers. Added in log format 15.
        #[serde(default, skip_serializing_if = "types::Conventions::is_default")]
        conventions: types::Conventions,
        /// See [`crate::Version::uses_known_bad`].
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        uses_known_bad: bool,
        /// The user who pushes. A new version records the name. Added in log format 12.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by: Option<String>,
    },
    SetRulesetState {
        key: RulesetKey,
        state: RulesetState,
    },
    OpenSession {
        /// The worker's display name.
        worker: String,
    },
    EndSessions {
        sessions: Vec<SessionId>,
    },
    GrantLeases {
        grants: Vec<Grant>,
    },
    SettleAttempt {
        lease: LeaseId,
        /// The job's results, at most one per ruleset. If a ruleset has no result, the segment becomes pending again
        /// for that ruleset, and no failure is counted.
        results: Vec<RulesetResult>,
    },
    /// Adds segments found by a running listing or look-up. They can be scanned immediately.
    AppendSegments {
        lease: LeaseId,
        segments: Vec<SegmentDescriptor>,
        /// Files that the listing found to be deleted or changed.
        gone: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
    },
    /// Ends a listing, a range listing or a look-up.
    SettleListing {
        lease: LeaseId,
        result: ListingResult,
    },
    /// Reserves an ID for a new Raft member.
    AllocateNode,
    /// Requests a rescan. Segments that were already scanned with the current ruleset version become pending again.
    /// Added in log format 1.
    #[serde(rename = "AskAgain")]
    Rescan {
        /// The hunts to rescan. Hunts that no longer exist are ignored.
        hunts: Vec<(CorpusId, RulesetId)>,
        #[serde(rename = "what")]
        scope: RescanScope,
    },
    /// Compact form of [`Command::GrantLeases`] for scans. Each ruleset's `from` and `to` versions are taken from the
    /// state when the command is applied. Added in log format 4.
    GrantSegments {
        grants: Vec<SegmentGrant>,
    },
    /// Compact form of [`Command::SettleAttempt`]. Added in log format 4.
    #[serde(rename = "SettleAlike")]
    SettleCompact {
        lease: LeaseId,
        /// The outcome for all of the job's rulesets, except those in `others`.
        #[serde(rename = "verdict")]
        outcome: AttemptResult,
        others: Vec<RulesetResult>,
    },
    /// Sets a tenant's fair-share weight and quota. Added in log format 4.
    SetShare {
        tenant: Tenant,
        share: Share,
    },
    /// Records the end time of hunts. Hunts that have not ended are ignored. Added in log format 3.
    #[serde(rename = "NoteEnded")]
    RecordEnded {
        hunts: Vec<(CorpusId, RulesetId)>,
    },
    /// Deletes superseded ruleset versions and ended hunts. A hunt is deleted only if its end time was recorded.
    /// Anything still referenced is kept. Added in log format 3.
    #[serde(rename = "Forget")]
    DeleteExpired {
        hunts: Vec<(CorpusId, RulesetId)>,
        versions: Vec<(RulesetId, RulesetVersion)>,
    },
    /// Schedules rescans, backfills or a listing to recreate a corpus's lost storage objects. Added in log format 6.
    Repair {
        corpus: CorpusId,
        /// Segments to rescan, by ruleset. Those that are already pending are ignored.
        rescan: Vec<(RulesetId, Vec<SegmentOrdinal>)>,
        /// Makes the next listing due now.
        list_now: bool,
        /// Segments whose identities object is lost. A backfill writes it again. Added in log format 12.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        lost_identities: Vec<SegmentOrdinal>,
    },
    /// Rescans some archives that were not fully scanned. Other results are kept. Added in log format 7.
    RescanArchives {
        corpus: CorpusId,
        ruleset: RulesetId,
        /// The archives to rescan, by segment. Segments that are already pending are ignored. A file is ignored unless
        /// it is an incompletely scanned archive.
        segments: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
    },
    /// Changes the tenants that the cluster serves, or the allowed locations of their corpora. Added in log format 8.
    Cell(CellCommand),
    /// Sets the triage state and note on findings. Added in log format 9.
    SetTriage(SetTriage),
    /// Creates or revokes an API token. Added in log format 9.
    Tokens(TokenCommand),
    /// Records that every member supports log format 9, and changes nothing else. Required before importing a tenant
    /// that has triage decisions or API tokens.
    EnableTriage,
    /// Changes an alert destination or records deliveries. Added in log format 10.
    Alerts(AlertCommand),
    /// Changes a feed or records the result of a poll. Added in log format 10.
    Feeds(FeedCommand),
    /// Records that every member supports log format 10, and changes nothing else. Required before importing a tenant
    /// that has destinations or feeds.
    EnableAlerts,
    /// Makes a full listing due. If one is in progress, another follows it. Added in log format 11.
    Relist {
        corpus: CorpusId,
    },
    /// Ends an index job. Added in log format 11.
    SettleIndex {
        lease: LeaseId,
        result: IndexResult,
    },
    /// Ends a compaction, or expires the records of files that were deleted or changed long ago. Added in log format
    /// 11.
    Compaction(CompactionCommand),
    /// Records that every member supports log format 11, and changes nothing else. Required before importing a tenant
    /// that uses features of that format.
    EnableScale,
    /// Records that every member supports log format 12. From then on, abandoned segments keep their findings.
    /// Required before importing a tenant that uses features of that format.
    EnableRecovery,
    /// Sets the log's time back after a wrong clock has advanced it. Stored times after `to` become `to`, except in the
    /// audit log. Access facts may end up slightly later, to keep their order. Added in log format 12.
    Rewind {
        /// The log's time when the true time was `to`.
        from: Timestamp,
        to: Timestamp,
    },
    /// Raises [`Corpus::archive_formats`](crate::Corpus::archive_formats) to `version`, unless it is higher. If the
    /// corpus opens archives, its hunts then rescan all files. Added in log format 12.
    RaiseArchiveFormats {
        corpus: CorpusId,
        version: u32,
    },
    /// Changes a tenant's suppressions or rule overrides. Added in log format 12.
    Policy(PolicyCommand),
    /// Changes the triage state, note or assignee of findings. Added in log format 12.
    UpdateTriage(UpdateTriage),
    /// Changes the access ledger. Added in log format 12.
    Access(AccessCommand),
    /// Records that every member supports log format 13, and changes nothing else. Required before importing a tenant
    /// that uses features of that format.
    EnableFormat13,
    /// Gives segments copies of their manifests under new digests, because another corpus shared the objects of the old
    /// ones. Their results, content indexes and identities are discarded. Their findings stay visible until a scan
    /// replaces them. Added in log format 13.
    ReplaceManifests {
        corpus: CorpusId,
        /// The new digest of each segment. Dropped segments, and digests that the corpus already has, are ignored.
        manifests: Vec<(SegmentOrdinal, Digest)>,
    },
    /// Records that the manifests of `segments` are lost, and that their files are about to be stored again. Added in
    /// log format 13.
    RecordLostManifests {
        corpus: CorpusId,
        segments: Vec<SegmentOrdinal>,
    },
    /// Pins the objects that hold started findings. Added in log format 13.
    PinFindings(PinFindings),
    /// Compact form of [`Command::PutRuleset`] or of a feed update. Added in log format 13.
    PushChanges(Box<UnitChanges>),
    /// A push that is quiet, accepts losses, or changes the rules of a quiet version. Added in log format 16.
    PushVersion(Box<VersionPush>),
    /// Adds a version to an active ruleset if its current one does not skip exactly the disabled rules. Added in log
    /// format 13, from which the commands that change a policy or a ruleset do this themselves.
    SkipDisabledRules {
        key: RulesetKey,
    },
    /// Changes a corpus's hash index. Added in log format 13.
    HashIndex {
        corpus: CorpusId,
        command: HashIndexCommand,
    },
    /// Records a corpus's verdicts, or their delivery. Added in log format 13.
    Verdicts {
        corpus: CorpusId,
        command: VerdictCommand,
    },
    /// Decides or releases the rules that a read budget holds. Added in log format 13.
    Budget(BudgetCommand),
    /// Creates, changes or deletes a report. Added in log format 13.
    Report(Box<crate::ReportCommand>),
    /// Starts, changes, deploys or deletes a query. Added in log format 15.
    Query(Box<crate::QueryCommand>),
    /// Records that every member supports log format 14, and changes nothing else.
    EnableFormat14,
    /// Records that every member supports log format 15, and changes nothing else.
    EnableFormat15,
    /// Makes results count for a ruleset's current version without jobs. Segments that need a job are ignored. Added in
    /// log format 14.
    AdvanceSegments(Advance),
    /// Records or acknowledges the effects of results and versions. Added in log format 15.
    Effects(Box<crate::EffectsCommand>),
    /// Starts to track findings across the versions of their files. Added in log format 14.
    EnableLifecycle,
    /// Like [`Self::AppendSegments`], for a listing that reports why entries ended. Added in log format 14.
    AppendTracked {
        lease: LeaseId,
        segments: Vec<SegmentDescriptor>,
        gone: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
        /// Includes the entries that the files in `segments` replace.
        ended: Vec<Ended>,
    },
    /// Makes jobs pending again without counting a failure or a lost worker. Added in log format 15.
    ReturnJobs(crate::ReturnedJobs),
    /// Records that every member supports a log format, and changes nothing else. Added in log format 16, and used for
    /// all later ones.
    EnableFormat(#[serde(deserialize_with = "known_format")] u32),
    /// Records the versions of a corpus's datasets, or changes the checks of its hunts. Added in log format 16.
    Datasets {
        corpus: CorpusId,
        command: DatasetCommand,
    },
    /// Records the paths that a listing could not read, or acknowledges a corpus's gaps. Added in log format 16.
    Gaps {
        corpus: CorpusId,
        command: crate::GapCommand,
    },
    /// Deletes a corpus but keeps its results, or discards such results. Added in log format 16.
    Deletion {
        key: CorpusKey,
        command: crate::DeletionCommand,
    },
}

/// Decodes the number of a log format. Fails for a newer one, so that a member stops there as at any unknown command.
fn known_format<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    let format = u32::deserialize(deserializer)?;
    if format > NEWEST_FORMAT {
        return Err(D::Error::custom(format_args!("log format {format} is newer than {NEWEST_FORMAT}")));
    }
    Ok(format)
}

/// The scope of a rescan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RescanScope {
    /// Discards all results, and rescans every file with the full ruleset.
    Everything {
        /// A hunt is rescanned only if it has results older than this time. This avoids repeated rescans when several
        /// workers report the same problem.
        before: Timestamp,
    },
    /// Retries the segments that have an exception of one of these `kinds`. Every file with an exception in such a
    /// segment is rescanned, even if its own kind is not listed.
    ///
    /// All other files keep their results, including incompletely scanned archives.
    Exceptions {
        kinds: Vec<Exception>,
        /// Whether this is an automatic retry rather than a user's request.
        #[serde(rename = "by_itself")]
        automatic: bool,
    },
    /// Rescans files with an exception, files on which some rules failed, and incompletely scanned archives. Other
    /// results are kept. Added in log format 5.
    #[serde(rename = "Unanswered")]
    Incomplete,
    /// Retries the segments that have a missing file: one that a scan could not find, but that no listing has confirmed
    /// as gone. Other files with exceptions in those segments are rescanned too. Added in log format 6.
    Missing,
    /// Makes the results unchecked, so that the files whose dataset values have changed are rescanned. Does nothing in a
    /// corpus without datasets. Added in log format 16.
    Datasets,
}

impl Command {
    /// Returns the maximum number of lease and session IDs that the command creates. Each ID takes one slot number
    /// within the log entry.
    pub fn slots(&self) -> u32 {
        match self {
            Self::GrantLeases { grants } => u32::try_from(grants.len()).unwrap_or(u32::MAX),
            Self::GrantSegments { grants } => u32::try_from(grants.len()).unwrap_or(u32::MAX),
            Self::OpenSession { .. } => 1,
            Self::PutCorpus { .. }
            | Self::DeleteCorpus { .. }
            | Self::PutRuleset { .. }
            | Self::SetRulesetState { .. }
            | Self::EndSessions { .. }
            | Self::SettleAttempt { .. }
            | Self::AppendSegments { .. }
            | Self::SettleListing { .. }
            | Self::ReturnJobs(_)
            | Self::AllocateNode
            | Self::Approvals(_)
            | Self::Cell(_)
            | Self::SetTriage(_)
            | Self::UpdateTriage(_)
            | Self::PinFindings(_)
            | Self::Effects(_)
            | Self::PushChanges(_)
            | Self::PushVersion(_)
            | Self::Policy(_)
            | Self::Budget(_)
            | Self::Report(_)
            | Self::Query(_)
            | Self::AdvanceSegments(_)
            | Self::AppendTracked { .. }
            | Self::Tokens(_)
            | Self::Access(_)
            | Self::EnableTriage
            | Self::Alerts(_)
            | Self::Feeds(_)
            | Self::EnableAlerts
            | Self::Relist { .. }
            | Self::SettleIndex { .. }
            | Self::Compaction(_)
            | Self::EnableScale
            | Self::EnableRecovery
            | Self::EnableFormat13
            | Self::EnableFormat14
            | Self::EnableFormat15
            | Self::EnableFormat(_)
            | Self::Datasets { .. }
            | Self::Gaps { .. }
            | Self::Deletion { .. }
            | Self::EnableLifecycle
            | Self::SkipDisabledRules { .. }
            | Self::Rewind { .. }
            | Self::RaiseArchiveFormats { .. }
            | Self::Rescan { .. }
            | Self::Repair { .. }
            | Self::ReplaceManifests { .. }
            | Self::RecordLostManifests { .. }
            | Self::HashIndex { .. }
            | Self::Verdicts { .. }
            | Self::RescanArchives { .. }
            | Self::SettleCompact { .. }
            | Self::SetShare { .. }
            | Self::RecordEnded { .. }
            | Self::DeleteExpired { .. } => 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub session: SessionId,
    pub work: Work,
}

/// A compact grant: one segment and its pending rulesets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentGrant {
    pub session: SessionId,
    pub corpus: CorpusId,
    pub segment: SegmentOrdinal,
    /// The rulesets to run, sorted and non-empty.
    pub rulesets: Vec<RulesetId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Scans one segment with the ruleset versions in `targets`.
    Scan {
        corpus: CorpusId,
        segment: SegmentOrdinal,
        /// The ruleset versions to run, sorted by ruleset and non-empty.
        targets: Vec<Target>,
    },
    /// Lists a corpus to find new, changed and deleted files.
    List { corpus: CorpusId },
    /// Lists adjacent key ranges of a corpus. Added in log format 11.
    ListRange {
        corpus: CorpusId,
        start: Vec<u8>,
        /// The exclusive end of the key range, or `None` to list to the end of the corpus.
        end: Option<Vec<u8>>,
    },
    /// Checks the files reported by change notifications. Their keys are not stored in the Raft log. Added in log
    /// format 11.
    LookUp { corpus: CorpusId },
    /// Merges the segments in `sources`, which must be in ascending order. Added in log format 11.
    Compact { corpus: CorpusId, sources: Vec<SegmentOrdinal> },
    /// Builds the content index of a segment. Added in log format 11.
    ///
    /// From log format 12, it also backfills the segment's identities, and the corpus need not have a content index.
    Index { corpus: CorpusId, segment: SegmentOrdinal },
}

impl Work {
    pub fn corpus(&self) -> CorpusId {
        let (Self::Scan { corpus, .. }
        | Self::List { corpus }
        | Self::ListRange { corpus, .. }
        | Self::LookUp { corpus }
        | Self::Compact { corpus, .. }
        | Self::Index { corpus, .. }) = self;
        *corpus
    }
}

/// One ruleset of a job. The worker runs the units that are in version `to` but not in version `from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    pub ruleset: RulesetId,
    pub from: Option<RulesetVersion>,
    pub to: RulesetVersion,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulesetResult {
    pub ruleset: RulesetId,
    pub to: RulesetVersion,
    #[serde(rename = "verdict")]
    pub outcome: AttemptResult,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "nearly every result is `Done`")]
pub enum AttemptResult {
    Done(ScanDone),
    /// A failure caused by the segment or the rules. It counts toward the attempt limit.
    Failed {
        reason: String,
    },
    /// A transient failure, such as a storage outage or a full disk. It is retried and never counts toward the attempt
    /// limit.
    #[serde(rename = "Hindered")]
    TransientFailure {
        reason: String,
    },
}

/// The complete result of one ruleset version for one segment, including results reused from an earlier version.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ScanDone {
    /// Number of files with at least one finding. Excludes exceptions.
    pub matched: u32,
    /// Number of findings. If it is 0, the result has no findings object.
    pub findings: u32,
    /// Whether the findings and rule failures equal the segment's previous ones, whose objects stay in use. Added in
    /// log format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchanged: bool,
    /// Files without a result, sorted and without duplicates.
    pub excepted: Vec<(FileOrdinal, Exception)>,
    /// The files that count as matched but were not fully scanned, sorted and without duplicates. Each has the outcome
    /// that it would have without its findings. Added in log format 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly_scanned: Vec<(FileOrdinal, Exception)>,
    /// Bytes scanned by the engine for this target.
    pub scanned_bytes: u64,
    /// Files on which some rules failed. Added in log format 2.
    #[serde(rename = "gaps", default, skip_serializing_if = "RuleFailures::is_empty")]
    pub rule_failures: RuleFailures,
    /// The error messages for the unreadable files in `excepted`. Added in log format 6.
    #[serde(default, skip_serializing_if = "Reasons::is_empty")]
    pub reasons: Reasons,
    /// The segment's archives, or `None` if archives were not opened. Added in log format 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archives: Option<SegmentArchives>,
    /// Number of clean files that were not read because the content index excluded them. Added in log format 11.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub index_excluded: u32,
    /// Set if the job wrote the segment's content index or found it unusable. Added in log format 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<IndexReport>,
    /// This target's share of what the job read from the corpus's bucket. Added in log format 12.
    #[serde(default, skip_serializing_if = "BucketReads::is_empty")]
    pub bucket_reads: BucketReads,
    /// Number of files that got the result of an identical file instead of a scan. Added in log format 14.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub reused_files: u32,
    /// The level at which the job recorded the identities of the files that it read. It is the same for every target,
    /// and counts only in the segment's first scan.
    ///
    /// `None` means that the job recorded none or found the object lost, so that the segment needs a backfill. Added in
    /// log format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity_level: Option<IdentityLevel>,
    /// The relation of the findings to those of the files' earlier entries. Added in log format 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Box<Comparison>>,
    /// The number of UPX-packed programs in each file that is or contains one. Added in log format 15.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub packed: BTreeMap<FileOrdinal, u32>,
    /// The dataset values that the rules saw. `None` in a corpus that is not tracked, and from workers of earlier
    /// releases. Added in log format 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<ValuesResult>,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListingResult {
    /// The listing completed. The corpus's recorded mount points stay unchanged. `skipped.filtered` is 0.
    Done { skipped: Skipped },
    /// The listing completed. `mounts` replaces the corpus's recorded mount points. Added in log format 6.
    DoneWithMounts { skipped: Skipped, mounts: Vec<types::Mount> },
    /// The failure of a listing, a range listing or a look-up.
    Failed { reason: String },
    /// The corpus is too large for one job. It is divided into key ranges, which later jobs list. Added in log format
    /// 11.
    Split {
        /// The keys at which the corpus is split, in ascending order. Each key starts a new range.
        boundaries: Vec<Vec<u8>>,
    },
    /// A range listing succeeded. Added in log format 11.
    Ranges {
        /// The key ranges that replace the ranges assigned to the job, in ascending order.
        ranges: Vec<NewRange>,
        /// The mount points found in the listed key ranges, plus the corpus's root directory.
        mounts: Vec<types::Mount>,
    },
    /// A look-up succeeded. Added in log format 11.
    LookedUp,
}
