//! The reference model: a simple, slow reimplementation of the scheduling rules over tables of plain rows.
//!
//! It shares data types and some input checks with the core, but implements the rules independently. A bug in a rule
//! goes unnoticed only if both implementations have it. Tests compare the core with the model after every command, and
//! a member replays its log against the model on request.
//!
//! Each row of `results` is the result of one ruleset version for one segment. Everything that the core keeps as
//! bitmaps and running totals is recomputed from these rows on each query. Impossible states panic.

mod access;
mod advance;
mod alerts;
mod approvals;
mod archives;
mod budget;
mod catch_up;
mod cells;
mod commands;
mod compare;
mod datasets;
mod disabled;
mod discovery;
mod effects;
mod expiry;
mod feeds;
mod gaps;
mod hunts;
mod indexes;
mod init;
mod lifecycle;
mod listings;
mod merges;
mod moves;
mod outbox;
mod policy;
mod predecessors;
mod queries;
mod quiet;
mod ranges;
mod releases;
mod reports;
mod rewind;
mod slice;
mod triage;
mod unit_changes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use types::{
    ArchiveTotals, CorpusId, CorpusKey, CorpusSelection, CorpusSpec, Digest, DisabledRules, FileOrdinal, FindingPolicy,
    LeaseId, OutcomeCounts, RulesetId, RulesetKey, RulesetVersion, SegmentDescriptor, SegmentOrdinal, SessionId,
    Skipped, Tenant, Timestamp,
};

use crate::{
    Approval, ApprovalKey, Attempts, Backlog, BucketReads, ReadPlan, RulesetState, ScanDone, Share, Version, Work,
    coverage::ArchiveRescan,
};
pub use slice::{Slice, SliceCheck, SliceTotals};

pub(crate) struct CorpusRow {
    pub(crate) key: CorpusKey,
    spec: CorpusSpec,
    created_at: Timestamp,
    pub(crate) due_at: Timestamp,
    last_done_at: Option<Timestamp>,
    skipped: Skipped,
    failed: u32,
    last_error: Option<String>,
    mounts: Vec<types::Mount>,
    pub(crate) next_ordinal: SegmentOrdinal,
    merges: u64,
    merge_error: Option<String>,
    discovery: discovery::DiscoveryRow,
    index: indexes::IndexRows,
    archive_formats: u32,
    /// The level of each segment that may have an identities object.
    identities: BTreeMap<SegmentOrdinal, u32>,
    predecessors: predecessors::PredecessorRows,
    releases: BTreeSet<Digest>,
    datasets: datasets::DatasetRows,
    gaps: gaps::GapRows,
}

pub(crate) struct RulesetRow {
    key: RulesetKey,
    state: RulesetState,
    corpora: CorpusSelection,
    report: Option<crate::Report>,
    query: Option<crate::Query>,
    quiet_deployment: Option<crate::QuietDeployment>,
    quiet_versions: crate::QuietVersions,
}

#[derive(Clone)]
struct VersionRow {
    version: Version,
    units: Vec<Digest>,
    disabled: DisabledRules,
}

/// A current or past hunt of one ruleset version in one corpus.
struct HuntRow {
    started_at: Timestamp,
    caught_up_at: Option<Timestamp>,
    /// Whether the hunt was deleted and is hidden from views.
    is_deleted: bool,
    /// Totals of the results that have no row in the model. A result has no row if it was replaced before the model was
    /// initialized, or if its segment was dropped.
    before: Totals,
    /// Number of files that left the corpus after the hunt was superseded. The hunt's receipt still counts these files.
    expired_files: u64,
    expired_bytes: u64,
    /// The pending segment that the last search found. The next search starts here, because pending segments are
    /// usually close together.
    search_from: SegmentOrdinal,
    read_plan: Option<Arc<ReadPlan>>,
}

#[derive(Clone, Default)]
struct Totals {
    outcomes: OutcomeCounts,
    partly_scanned: u64,
    packed_programs: u64,
    held_files: u64,
    bytes: u64,
    scanned_bytes: u64,
    bucket_reads: BucketReads,
    reused_files: u64,
    findings: u64,
    rule_failures: u64,
    index_excluded: u64,
    archives: ArchiveTotals,
}

struct ResultRow {
    version: RulesetVersion,
    /// The version for which the findings are valid. Older than `version` if an abandoned segment kept its findings.
    findings_version: RulesetVersion,
    /// The version in the key of the findings object. Older than `findings_version` if the findings are unchanged.
    stored_version: RulesetVersion,
    lease: LeaseId,
    done: ScanDone,
    validity: Validity,
    archive_rescan: Option<ArchiveRescan>,
    is_abandoned: bool,
    /// Whether the scan skipped the rules that its version withholds.
    lacks_rules: bool,
    /// Whether this result is already counted in [`HuntRow::before`]. This can be true only for a superseded hunt.
    is_in_totals: bool,
    values: datasets::ValuesRow,
}

impl ResultRow {
    fn new(version: RulesetVersion, lease: LeaseId, done: ScanDone) -> Self {
        let validity = Validity::Valid;
        Self {
            version,
            findings_version: version,
            stored_version: version,
            lease,
            done,
            validity,
            archive_rescan: None,
            is_abandoned: false,
            lacks_rules: false,
            is_in_totals: false,
            values: datasets::ValuesRow::default(),
        }
    }
}

/// Indicates whether a rescan request has invalidated a result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Validity {
    Valid,
    /// The segment's unscanned files are waiting for a rescan. The segment does not count as done until a new result
    /// arrives.
    PendingRescan,
    /// The result was discarded by a full rescan. If it belongs to an earlier ruleset version, it still counts toward
    /// that version's hunt.
    Discarded {
        counts: bool,
    },
}

struct SessionRow {
    worker: String,
    opened_at: Timestamp,
}

#[derive(Clone)]
pub(crate) struct LeaseRow {
    session: SessionId,
    pub(crate) work: Work,
    attempt: u32,
    granted_at: Timestamp,
    /// For a range listing, the corpus's next segment ordinal when the job was granted. The catalogs that the job
    /// writes cover all earlier segments.
    through: SegmentOrdinal,
    /// The segments that this job has added to the corpus while listing a key range.
    appended: Vec<SegmentOrdinal>,
}

type HuntKey = (CorpusId, RulesetId, RulesetVersion);
/// Identifies one segment for one ruleset.
type SegmentKey = (CorpusId, RulesetId, SegmentOrdinal);

/// The reference implementation of the scheduling state machine.
#[derive(Default)]
pub struct Model {
    now: Timestamp,
    nodes: u64,
    pub(crate) corpora: BTreeMap<CorpusId, CorpusRow>,
    /// Number of corpora ever created.
    corpora_created: u32,
    pub(crate) segments: BTreeMap<(CorpusId, SegmentOrdinal), SegmentDescriptor>,
    manifests: BTreeSet<(CorpusId, Digest)>,
    gone: BTreeSet<(CorpusId, SegmentOrdinal, FileOrdinal)>,
    /// The time of each gone file that has one.
    gone_times: BTreeMap<(CorpusId, SegmentOrdinal, FileOrdinal), Timestamp>,
    arrivals: BTreeMap<(CorpusId, SegmentOrdinal), quiet::ArrivalRow>,
    expiry: BTreeMap<(CorpusId, SegmentOrdinal), expiry::ExpiryRow>,
    /// The failure count and backoff deadline of each segment that was part of a failed merge.
    merge_backoffs: BTreeMap<(CorpusId, SegmentOrdinal), (u32, Timestamp)>,
    pub(crate) rulesets: BTreeMap<RulesetId, RulesetRow>,
    /// Number of rulesets ever created.
    rulesets_created: u32,
    versions: BTreeMap<(RulesetId, RulesetVersion), VersionRow>,
    hunts: BTreeMap<HuntKey, HuntRow>,
    /// Results in commit order.
    results: BTreeMap<SegmentKey, Vec<ResultRow>>,
    /// Attempts for each segment since its last result.
    pub(crate) attempts: BTreeMap<SegmentKey, Attempts>,
    /// Time of each hunt's last full rescan.
    reset_at: BTreeMap<(CorpusId, RulesetId), Timestamp>,
    /// Whether the results were produced with archive scanning enabled. Each `(corpus, ruleset)` pair with a current or
    /// past hunt has an entry.
    opens_archives: BTreeMap<(CorpusId, RulesetId), bool>,
    /// The corpus's archive formats when the results were produced. It has the same keys as `opens_archives`.
    archive_formats: BTreeMap<(CorpusId, RulesetId), u32>,
    /// Segments that are pending only because their results predated newer archive formats.
    outdated: BTreeSet<SegmentKey>,
    /// The first segment that counts as newly arrived, by corpus and ruleset. Segments count as new if they arrive
    /// after the hunt starts. A full rescan resets this starting point.
    first_fresh: BTreeMap<(CorpusId, RulesetId), SegmentOrdinal>,
    /// Segments that were created by merging files older than the hunt, or lost their result to newer archive formats.
    /// They would otherwise count as newly arrived.
    backdated: BTreeSet<SegmentKey>,
    sessions: BTreeMap<SessionId, SessionRow>,
    pub(crate) leases: BTreeMap<LeaseId, LeaseRow>,
    pub(crate) shares: BTreeMap<Tenant, Share>,
    approvals: BTreeMap<ApprovalKey, Approval>,
    /// Whether each corpus's author has the curator role. Corpora without a recorded author have no entry.
    is_curated: BTreeMap<CorpusId, bool>,
    pub(crate) suspended: BTreeSet<CorpusId>,
    /// Recorded end times of hunts.
    ended: BTreeMap<(CorpusId, RulesetId), Timestamp>,
    /// The allowed prefixes of each restricted tenant.
    prefixes: BTreeMap<Tenant, Vec<String>>,
    /// Whether the model has applied any command that requires Raft log format 11.
    is_scale_enabled: bool,
    /// Whether the model has applied any command that requires Raft log format 12.
    is_recovery_enabled: bool,
    /// Whether the log has used [`crate::DISABLED_RULES_FORMAT`].
    skips_disabled_rules: bool,
    /// Whether the log has used [`crate::DATASETS_FORMAT`].
    tracks_datasets: bool,
    cell: cells::CellRows,
    triage: triage::TriageTables,
    alerts: alerts::AlertTables,
    policies: BTreeMap<Tenant, Arc<FindingPolicy>>,
    access: access::AccessTables,
    /// Hunts that may have caught up or fallen behind because of the current command.
    changed: BTreeSet<(CorpusId, RulesetId)>,
}

/// Queries, all computed from the rows.
impl Model {
    fn corpus_row(&mut self, corpus: CorpusId) -> &mut CorpusRow {
        self.corpora.get_mut(&corpus).expect("the corpus exists")
    }

    fn current(&self, ruleset: RulesetId) -> RulesetVersion {
        self.current_row(ruleset).version.number
    }

    fn current_row(&self, ruleset: RulesetId) -> &VersionRow {
        let mut versions = self.versions.range(all_versions(ruleset));
        versions.next_back().expect("a ruleset has a version").1
    }

    pub(crate) fn segments_of(
        &self,
        corpus: CorpusId,
    ) -> impl DoubleEndedIterator<Item = (SegmentOrdinal, &SegmentDescriptor)> {
        let all = (corpus, SegmentOrdinal(0))..=(corpus, SegmentOrdinal(u32::MAX));
        self.segments.range(all).map(|((_, ordinal), descriptor)| (*ordinal, descriptor))
    }

    fn next_ordinal(&self, corpus: CorpusId) -> SegmentOrdinal {
        self.corpora[&corpus].next_ordinal
    }

    /// Returns whether a segment is new and has no result yet. A segment is new if its files arrived after the hunt
    /// began.
    fn is_fresh(&self, key @ (corpus, ruleset, segment): SegmentKey) -> bool {
        segment >= self.first_fresh[&(corpus, ruleset)]
            && !self.backdated.contains(&key)
            && self.result_row(key).is_none()
    }

    fn files(&self, corpus: CorpusId) -> u64 {
        self.segments_of(corpus).map(|(_, segment)| u64::from(segment.files)).sum()
    }

    fn gone_files(&self, corpus: CorpusId) -> u64 {
        self.gone.iter().filter(|(owner, ..)| *owner == corpus).count() as u64
    }

    fn bytes(&self, corpus: CorpusId) -> u64 {
        self.segments_of(corpus).fold(0, |sum, (_, segment)| sum.saturating_add(segment.bytes))
    }

    /// Returns a segment's valid result: the most recently committed result of the highest version.
    fn result_row(&self, key: SegmentKey) -> Option<&ResultRow> {
        self.last_result(key).filter(|row| !matches!(row.validity, Validity::Discarded { .. }))
    }

    /// Returns a segment's latest result. Unlike `result_row`, returns it even if a full rescan has discarded it.
    fn last_result(&self, key: SegmentKey) -> Option<&ResultRow> {
        self.results.get(&key)?.iter().max_by_key(|row| row.version)
    }

    pub(crate) fn is_leased(&self, corpus: CorpusId, segment: SegmentOrdinal) -> bool {
        self.leased_segments().any(|leased| leased == (corpus, segment))
    }

    fn leased_segments(&self) -> impl Iterator<Item = (CorpusId, SegmentOrdinal)> {
        self.leases.values().flat_map(|row| {
            let segments = match &row.work {
                Work::Scan { segment, .. } => std::slice::from_ref(segment),
                Work::Compact { sources, .. } => sources.as_slice(),
                Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } | Work::Index { .. } => &[],
            };
            segments.iter().map(move |segment| (row.work.corpus(), *segment))
        })
    }

    pub(crate) fn leases_in(&self, corpus: CorpusId) -> impl Iterator<Item = (LeaseId, &Work)> {
        self.leases.iter().map(|(id, row)| (*id, &row.work)).filter(move |(_, work)| work.corpus() == corpus)
    }

    pub(crate) fn listing_lease(&self, corpus: CorpusId) -> Option<LeaseId> {
        self.leases.iter().find(|(_, row)| row.work == Work::List { corpus }).map(|(id, _)| *id)
    }

    fn selects(&self, ruleset: RulesetId, corpus: CorpusId) -> bool {
        let (ruleset, corpus) = (&self.rulesets[&ruleset], &self.corpora[&corpus]);
        let chosen = match &ruleset.corpora {
            CorpusSelection::All => true,
            CorpusSelection::Named(names) => names.contains(&corpus.key.name),
        };
        chosen && ruleset.key.tenant == corpus.key.tenant
    }

    fn hunts_in(&self, ruleset: RulesetId, corpus: CorpusId) -> bool {
        self.rulesets[&ruleset].state == RulesetState::Active && self.selects(ruleset, corpus)
    }

    /// Returns whether the segment still needs to be scanned with the current version of an active ruleset, or has a
    /// released check. A leased segment can still be pending.
    pub(crate) fn is_pending(&self, corpus: CorpusId, ruleset: RulesetId, segment: SegmentOrdinal) -> bool {
        let done_segments = self.result_row((corpus, ruleset, segment)).filter(|row| row.validity == Validity::Valid);
        self.hunts_in(ruleset, corpus)
            && done_segments.is_none_or(|row| row.version != self.current(ruleset) || row.values.is_released)
            && !self.awaits_plan((corpus, ruleset, segment))
    }

    fn backlog(&self) -> Backlog {
        let leased: BTreeSet<_> = self.leased_segments().collect();
        let scans = self.leases.values().filter(|row| matches!(row.work, Work::Scan { .. }));
        let mut backlog = Backlog { leased_segments: scans.count() as u64, ..Backlog::default() };
        for (corpus, segment) in self.segments.keys().filter(|segment| !leased.contains(segment)) {
            let is_pending = self.rulesets.keys().any(|ruleset| self.is_pending(*corpus, *ruleset, *segment));
            backlog.pending_segments += u64::from(is_pending && !self.is_halted(*corpus));
        }
        backlog.listings =
            self.leases.values().filter(|row| matches!(row.work, Work::List { .. } | Work::ListRange { .. })).count()
                as u64;
        backlog
    }

    /// Returns whether the ruleset's hunt in the corpus has ended. A hunt ends when the ruleset is retired or stops
    /// selecting the corpus.
    fn has_ended(&self, corpus: CorpusId, ruleset: RulesetId) -> bool {
        self.has_hunted(corpus, ruleset)
            && self.rulesets[&ruleset].state != RulesetState::Paused
            && !self.hunts_in(ruleset, corpus)
    }

    /// Returns the rulesets that have a current or past hunt in `corpus`.
    fn hunted_rulesets(&self, corpus: CorpusId) -> Vec<RulesetId> {
        self.rulesets.keys().copied().filter(|ruleset| self.has_hunted(corpus, *ruleset)).collect()
    }

    fn has_hunted(&self, corpus: CorpusId, ruleset: RulesetId) -> bool {
        self.hunts.range(all_hunts(corpus, ruleset)).next().is_some()
    }
}

fn all_versions(ruleset: RulesetId) -> std::ops::RangeInclusive<(RulesetId, RulesetVersion)> {
    (ruleset, RulesetVersion(0))..=(ruleset, RulesetVersion(u32::MAX))
}

fn all_hunts(corpus: CorpusId, ruleset: RulesetId) -> std::ops::RangeInclusive<HuntKey> {
    (corpus, ruleset, RulesetVersion(0))..=(corpus, ruleset, RulesetVersion(u32::MAX))
}

fn all_segments(corpus: CorpusId, ruleset: RulesetId) -> std::ops::RangeInclusive<SegmentKey> {
    (corpus, ruleset, SegmentOrdinal(0))..=(corpus, ruleset, SegmentOrdinal(u32::MAX))
}
