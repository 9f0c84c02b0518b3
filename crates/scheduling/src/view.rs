//! Derived, user-facing views of the state: hunts with their receipts, and the backlog.

use std::{collections::BTreeMap, sync::Arc};

use types::{
    ArchiveTotals, CorpusId, CorpusKey, OutcomeCounts, RuleFailures, RulesetId, RulesetKey, RulesetVersion,
    SegmentOrdinal, Skipped, Tenant, Timestamp,
};

use crate::{
    BucketReads, Corpus, Coverage, Hunt, ReadPlan, Ruleset, RulesetState, Share, State, Version, planner::CorpusBacklog,
};

/// The status of a hunt. A hunt never ends by itself: once caught up, it scans new files as they arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HuntState {
    /// Files are pending, missing or unchecked, the first listing has not completed, or the latest listing failed.
    Running,
    /// Every stored file has an outcome.
    CaughtUp,
    Paused,
    /// Replaced by the hunt of a newer version.
    Superseded,
    Retired,
}

/// The status and receipt of a hunt. A hunt scans one corpus with one ruleset version.
#[derive(Clone, Debug, PartialEq)]
pub struct HuntView {
    pub ruleset: RulesetKey,
    pub version: Version,
    pub corpus: CorpusKey,
    pub corpus_id: CorpusId,
    pub ruleset_id: RulesetId,
    pub state: HuntState,
    pub stored_files: u64,
    pub stored_bytes: u64,
    /// File counts by outcome. Invariant: `stored_files == outcomes.total() + pending_files`.
    pub outcomes: OutcomeCounts,
    /// Number of files in `outcomes.matched` that were not fully scanned.
    pub partly_scanned: u64,
    /// Number of files that were not read because the content index ruled out a match. They are included in
    /// `outcomes.clean`.
    pub index_excluded: u64,
    pub pending_files: u64,
    /// Number of pending files that were scanned without the rules that `read_plan` withholds.
    pub held_files: u64,
    pub read_plan: Option<Arc<ReadPlan>>,
    /// Number of files that a scan could not find, but whose removal no listing has confirmed yet. Included in
    /// `outcomes.gone`. Always 0 for a superseded ruleset version.
    pub missing_files: u64,
    /// Number of [unchecked](Coverage::unchecked) segments. Always 0 for a superseded version or a retired hunt.
    pub unchecked_segments: u64,
    /// See [`Coverage::has_assumed_values`]. Always `false` for a superseded ruleset version.
    pub has_assumed_values: bool,
    pub done_bytes: u64,
    pub scanned_bytes: u64,
    pub bucket_reads: BucketReads,
    pub reused_files: u64,
    pub packed_programs: u64,
    pub findings: u64,
    pub rule_failures: RuleFailures,
    pub archives: ArchiveTotals,
    /// The value of [`Corpus::archive_formats`] under which the ruleset's current results were produced.
    pub archive_formats: u32,
    /// Whether any files are pending only because their results predated newer archive formats.
    pub rescans_formats: bool,
    pub listed_once: bool,
    /// Entries skipped by the corpus's last complete listing.
    pub skipped: Skipped,
    /// The error of the last listing, if it failed. There may then be undiscovered files.
    pub listing_error: Option<String>,
    pub started_at: Timestamp,
    pub caught_up_at: Option<Timestamp>,
    /// All of the ruleset's current results in this corpus were produced at or after this time.
    pub results_since: Timestamp,
}

/// Counts of pending segments and running jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Backlog {
    pub pending_segments: u64,
    pub leased_segments: u64,
    pub listings: u64,
}

/// The priority class of a pending segment, from highest to lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkClass {
    /// The ruleset has urgent priority.
    Urgent,
    /// The segment arrived after the hunt started, and the ruleset has never scanned it.
    Fresh,
    /// The segment already existed when the ruleset was created or last got a new version.
    Sweep,
    /// The ruleset has background priority, or the segment is rescanned for new archive formats, or checked for the
    /// first time after an upgrade.
    Background,
}

impl WorkClass {
    /// All classes, from highest to lowest priority.
    pub const ALL: [Self; 4] = [Self::Urgent, Self::Fresh, Self::Sweep, Self::Background];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Urgent => "urgent",
            Self::Fresh => "fresh",
            Self::Sweep => "sweep",
            Self::Background => "background",
        }
    }
}

/// A summary of one hunt's segments that failed and still need a retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retries {
    pub segments: u64,
    /// The most recent error of the segment with the latest retry time.
    pub last_error: String,
}

/// One tenant's current share of the workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerShare {
    /// Share of the cluster's current work in thousandths, from 1 to 1000.
    pub permille: u32,
    /// The tenant's job quota. Set only if segments are waiting because of that quota.
    pub limited_to_jobs: Option<u32>,
    /// Whether the tenant's segments are waiting for a worker while other tenants also have work.
    pub contended: bool,
}

/// One tenant's leased and grantable segments.
#[derive(Clone, Copy, Debug)]
struct Demand {
    share: Share,
    leased: u64,
    grantable: u64,
}

impl Demand {
    /// Returns the number of jobs that the tenant would run with unlimited workers.
    fn jobs(&self) -> u64 {
        (self.leased + self.grantable).min(self.share.max_jobs.map_or(u64::MAX, u64::from))
    }
}

impl State {
    /// Estimates the share of worker capacity due to each tenant that has work.
    ///
    /// Uses weighted max-min fairness, which the planner's deficit round robin approximates: the number of running jobs
    /// is split by weight, and what one tenant cannot use goes to the others. Takes O(corpora × rulesets) bitmap
    /// operations.
    pub fn worker_shares(&self, now: Timestamp) -> BTreeMap<Tenant, WorkerShare> {
        let mut demands = self.demands(now);
        // Start with the lowest demand per weight, so that unused shares pass to the remaining tenants.
        demands
            .sort_by_key(|(_, demand)| demand.jobs() * u64::from(Share::MAX_WEIGHT) / u64::from(demand.share.weight));
        let all_jobs = demands.iter().map(|(_, demand)| demand.leased).sum::<u64>().max(1);
        let mut weights: u64 = demands.iter().map(|(_, demand)| u64::from(demand.share.weight)).sum();
        // `remaining`, `offered` and `taken` are thousandths of a job.
        let mut remaining = all_jobs * 1_000;
        let mut shares = BTreeMap::new();
        for &(tenant, demand) in &demands {
            let weight = u64::from(demand.share.weight);
            let offered = remaining * weight / weights;
            let taken = offered.min(demand.jobs() * 1_000);
            remaining -= taken;
            weights -= weight;
            let waits = demand.grantable > 0;
            let is_reached = |max: &u32| demand.leased.max(offered / 1_000) >= u64::from(*max);
            let limited_to_jobs = demand.share.max_jobs.filter(|max| waits && is_reached(max));
            let share = WorkerShare {
                permille: u32::try_from(taken / all_jobs).unwrap_or(1_000).max(1),
                limited_to_jobs,
                contended: waits && limited_to_jobs.is_none() && demands.len() > 1,
            };
            shares.insert(tenant.clone(), share);
        }
        shares
    }

    /// Returns the demand of each tenant that has work at `now`.
    fn demands(&self, now: Timestamp) -> Vec<(&Tenant, Demand)> {
        let mut demands: BTreeMap<&Tenant, Demand> = BTreeMap::new();
        for (id, corpus) in self.corpora() {
            let tenant = &corpus.key.tenant;
            let demand =
                demands.entry(tenant).or_insert_with(|| Demand { share: self.share(tenant), leased: 0, grantable: 0 });
            demand.leased += corpus.scan_jobs();
            demand.grantable +=
                CorpusBacklog::new(self, now, id, corpus).classes.iter().map(roaring::RoaringBitmap::len).sum::<u64>();
        }
        demands.into_iter().filter(|(_, demand)| demand.jobs() > 0).collect()
    }

    /// Returns the number of the hunt's segments that are being retried, with one of their errors. Returns `None` if
    /// there are none. A segment counts even while its retry is running, because the retry may fail too.
    ///
    /// Runs in O(segments with a failed or repeated attempt).
    pub fn retries(&self, corpus: CorpusId, ruleset: RulesetId) -> Option<Retries> {
        let (coverage, version) = (self.coverage(corpus, ruleset)?, self.ruleset(ruleset)?.current().number);
        // Every backoff ends after time 0, so this also returns segments whose backoff has already ended.
        let failed = || coverage.attempts.backing_off(Timestamp(0)).filter(|(it, _)| coverage.is_pending(*it, version));
        let (longest, _) = failed().max_by_key(|(_, end)| *end)?;
        Some(Retries { segments: failed().count() as u64, last_error: coverage.attempts_of(longest).last_error? })
    }

    /// Counts the listings that are due at `now` and not running.
    pub fn listings_due(&self, now: Timestamp) -> u64 {
        let due = |corpus: &Corpus| {
            let is_running = corpus.listing.lease.is_some() || !corpus.discovery.jobs.is_empty();
            !is_running && (corpus.is_listing() || corpus.listing.due_at <= now)
        };
        self.corpora().filter(|(id, corpus)| due(corpus) && self.is_schedulable(*id)).count() as u64
    }

    /// Returns all current and past hunts, sorted by corpus, ruleset and version.
    pub fn hunts(&self) -> impl Iterator<Item = HuntView> {
        self.hunts_where(|_| true)
    }

    /// Like [`Self::hunts_where`], but as users see them: without silent rulesets, and with unstarted hunts.
    pub fn listed_hunts(&self, is_wanted: impl Fn(&Tenant) -> bool) -> impl Iterator<Item = HuntView> {
        let mut hunts: Vec<_> = self.hunts_where(&is_wanted).collect();
        for (id, ruleset) in
            self.rulesets().filter(|(_, it)| it.state == RulesetState::Paused && is_wanted(&it.key.tenant))
        {
            hunts.extend(self.corpora().filter_map(|corpus| self.unstarted_hunt(corpus, id, ruleset)));
        }
        hunts.sort_by_key(|it| (it.corpus_id, it.ruleset_id));
        hunts.into_iter().filter(|it| !self.ruleset(it.ruleset_id).is_some_and(Ruleset::is_silent))
    }

    /// Returns the hunt that a paused ruleset will start in a corpus when it is resumed.
    fn unstarted_hunt(
        &self,
        (id, corpus): (CorpusId, &Corpus),
        ruleset_id: RulesetId,
        ruleset: &Ruleset,
    ) -> Option<HuntView> {
        let current = ruleset.current();
        let is_selected = ruleset.key.tenant == corpus.key.tenant && ruleset.corpora.contains(&corpus.key.name);
        if !is_selected || self.coverage(id, ruleset_id).is_some_and(|it| it.hunt(current.number).is_some()) {
            return None;
        }
        let archives = ArchiveTotals::new(corpus.spec.archives.is_some());
        let hunt = Hunt { started_at: current.put_at, archives, ..Hunt::default() };
        let view = self.hunt_view((id, corpus), ruleset_id, &Coverage::default(), (current.number, &hunt))?;
        Some(HuntView {
            results_since: self.coverage(id, ruleset_id).map_or(self.now(), Coverage::results_since),
            ..view
        })
    }

    /// Like [`Self::hunts`], but includes a tenant's hunts only if `is_wanted` returns `true` for the tenant.
    pub fn hunts_where(&self, is_wanted: impl Fn(&Tenant) -> bool) -> impl Iterator<Item = HuntView> {
        self.corpora().filter(move |(_, corpus)| is_wanted(&corpus.key.tenant)).flat_map(move |corpus| {
            self.coverage_of(corpus.0).flat_map(move |(ruleset, coverage)| {
                coverage.hunts().filter_map(move |hunt| self.hunt_view(corpus, ruleset, coverage, hunt))
            })
        })
    }

    fn hunt_view(
        &self,
        (corpus_id, corpus): (CorpusId, &Corpus),
        ruleset_id: RulesetId,
        coverage: &Coverage,
        (version, hunt): (RulesetVersion, &Hunt),
    ) -> Option<HuntView> {
        let ruleset = self.ruleset(ruleset_id)?;
        let version = ruleset.version(version)?.clone();
        let is_current = version.number == ruleset.current().number;
        let missing = coverage.missing_at(version.number).map(|(_, files)| files);
        let missing_files = if is_current { missing.sum::<u64>() } else { 0 };
        // An ended hunt keeps its receipt. Its marks count again if it is resumed.
        let follows_datasets = is_current && !self.has_ended((corpus_id, ruleset_id));
        let unchecked_segments = if follows_datasets { coverage.unchecked().len() } else { 0 };
        let is_settled = missing_files == 0 && hunt.held_files == 0 && unchecked_segments == 0;
        let caught_up_at = if is_settled { hunt.caught_up_at } else { None };
        let state = self.hunt_state(corpus, ruleset, version.number, caught_up_at);
        Some(HuntView {
            ruleset: ruleset.key.clone(),
            version,
            corpus: corpus.key.clone(),
            corpus_id,
            ruleset_id,
            state,
            stored_files: hunt.stored_files(corpus),
            stored_bytes: hunt.stored_bytes(corpus),
            outcomes: hunt.outcomes,
            partly_scanned: hunt.partly_scanned,
            index_excluded: hunt.index_excluded,
            pending_files: hunt.stored_files(corpus) - hunt.outcomes.total(),
            missing_files,
            unchecked_segments,
            has_assumed_values: is_current && coverage.has_assumed_values(),
            held_files: hunt.held_files,
            read_plan: hunt.read_plan.clone(),
            done_bytes: hunt.bytes,
            scanned_bytes: hunt.scanned_bytes,
            bucket_reads: hunt.bucket_reads,
            reused_files: hunt.reused_files,
            packed_programs: hunt.packed_programs,
            findings: hunt.findings,
            rule_failures: hunt.rule_failures.clone(),
            archives: hunt.archives.clone(),
            archive_formats: coverage.archive_formats(),
            rescans_formats: is_current && !coverage.outdated().is_empty(),
            listed_once: corpus.listing.last_done_at.is_some(),
            skipped: corpus.listing.skipped,
            listing_error: corpus.listing.last_error.clone(),
            started_at: hunt.started_at,
            caught_up_at,
            results_since: coverage.results_since(),
        })
    }

    /// Sums the rule failures of all hunts that use the current version of their ruleset. If `tenant` is given, counts
    /// only that tenant's hunts.
    pub fn rule_failures(&self, tenant: Option<&Tenant>) -> RuleFailures {
        let mut rule_failures = RuleFailures::default();
        for (corpus, _) in self.corpora().filter(|(_, corpus)| tenant.is_none_or(|own| corpus.key.tenant == *own)) {
            for (ruleset, coverage) in self.coverage_of(corpus) {
                let ruleset = self.ruleset(ruleset).filter(|ruleset| !ruleset.is_silent());
                if let Some(hunt) = ruleset.and_then(|ruleset| coverage.hunt(ruleset.current().number)) {
                    rule_failures.add(&hunt.rule_failures);
                }
            }
        }
        rule_failures
    }

    fn hunt_state(
        &self,
        corpus: &Corpus,
        ruleset: &Ruleset,
        version: RulesetVersion,
        caught_up_at: Option<Timestamp>,
    ) -> HuntState {
        if version != ruleset.current().number {
            return HuntState::Superseded;
        }
        match ruleset.state {
            RulesetState::Paused => HuntState::Paused,
            RulesetState::Retired => HuntState::Retired,
            RulesetState::Active if !ruleset.corpora.contains(&corpus.key.name) => HuntState::Retired,
            RulesetState::Active if caught_up_at.is_some() && corpus.listing.failed == 0 => HuntState::CaughtUp,
            RulesetState::Active => HuntState::Running,
        }
    }

    /// Returns whether the segment is pending for any active ruleset, even if it is leased. A hunt that waits for its
    /// read budget does not count.
    ///
    /// Runs in O(rulesets).
    pub(crate) fn is_pending(&self, corpus: CorpusId, segment: SegmentOrdinal) -> bool {
        let Some(stored) = self.corpus(corpus).filter(|it| it.segment(segment).is_some()) else { return false };
        self.coverage_of(corpus).any(|(id, coverage)| {
            self.ruleset(id).is_some_and(|ruleset| {
                coverage.is_runnable(segment, ruleset.current().number) && self.hunts_in(ruleset, stored)
            })
        })
    }

    /// Counts a tenant's running scans.
    pub fn jobs_of(&self, tenant: &Tenant) -> u64 {
        let corpora = self.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        corpora.map(|(_, corpus)| corpus.scan_jobs()).sum()
    }

    /// Returns the numbers of running jobs and pending segments. Omits a pending segment if its tenant may not start
    /// jobs.
    pub fn backlog(&self) -> Backlog {
        let mut backlog = Backlog::default();
        for (id, corpus) in self.corpora() {
            backlog.leased_segments += corpus.scan_jobs();
            backlog.listings += u64::from(corpus.listing.lease.is_some()) + corpus.discovery.jobs.len() as u64;
            if !self.is_corpus_active(id) {
                continue;
            }
            let mut pending = roaring::RoaringBitmap::new();
            for (ruleset, coverage) in self.coverage_of(id) {
                if let Some(ruleset) = self.ruleset(ruleset)
                    && self.hunts_in(ruleset, corpus)
                {
                    pending |= coverage.runnable(ruleset.current().number, corpus);
                }
            }
            pending -= &corpus.leased;
            backlog.pending_segments += pending.len();
        }
        backlog
    }
}
