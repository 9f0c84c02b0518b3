//! Chooses which jobs to grant to which workers. Runs on the leader, ahead of commit.
//!
//! ```text
//! tenant, by fair share ─► work class, with minimum shares ─► corpus, round robin ─► oldest segment
//! ```

mod advances;
mod archive_formats;
mod backfill;
mod backlog;
mod capabilities;
mod dataset_values;
mod datasets;
mod dedicated;
mod due;
mod early_retries;
mod fair_share;
mod hangs;
mod large_merges;
mod listings;
mod live;
mod live_slots;
mod reachability;
mod reservations;
mod rule_support;
mod selectivity;
mod watchdog;

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, LeaseId, SegmentOrdinal, SessionId, Tenant, Timestamp};

pub use advances::ADVANCE_TIMEOUT_MS;
use advances::Advances;
use archive_formats::ArchiveFormats;
use backfill::Backfill;
pub(crate) use backlog::CorpusBacklog;
use backlog::{BacklogCache, Candidates};
pub use capabilities::Capabilities;
use capabilities::Fleet;
use datasets::DatasetWaits;
pub use datasets::{WorkerDatasets, awaited_datasets};
use due::{DueJobs, Round};
use fair_share::DeficitRoundRobin;
use hangs::Hangs;
use listings::Listings;
use live::SlotKind;
use live_slots::LiveSlots;
use reachability::Reachability;
pub use reservations::Reservations;
use rule_support::NewerScans;
use selectivity::Selectivity;
pub use watchdog::JobReport;
use watchdog::Watchdog;

use crate::{Command, Corpus, Event, Grant, Share, State, Work, WorkClass};

/// Minimum share of each work class, to prevent starvation. An entry of N guarantees the class 1 in every N of a
/// tenant's scan jobs, as long as the class has pending work.
const MIN_SHARE_PERIODS: [u32; WorkClass::ALL.len()] = [8, 8, 8, 32];
const MAX_SHARE_PERIOD: u32 = 32;
/// Guarantees that at least 1 of every `SCAN_SHARE_PERIOD` grants is a scan, as long as scans are pending. Otherwise a
/// corpus that is listed continuously could starve the scans.
const SCAN_SHARE_PERIOD: u32 = 8;

/// A session and the number of additional jobs that it requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSlots {
    pub session: SessionId,
    pub slots: u32,
}

/// Chooses which worker gets which job next.
///
/// All scheduling policy is here, outside the replicated state, so it can change in a rolling upgrade without replicas
/// diverging.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// Number of listing jobs granted since the last scan job. Capped at [`SCAN_SHARE_PERIOD`].
    since_scan: u32,
    fair_share: DeficitRoundRobin,
    round_robin: BTreeMap<Tenant, RoundRobin>,
    /// The corpus whose scan last took a live slot.
    last_live: Option<CorpusId>,
    /// Whether the last job that took a live slot was a listing.
    was_live_listing: bool,
    live_slots: LiveSlots,
    running: BTreeMap<LeaseId, Running>,
    /// Sessions that serve only one tenant.
    dedicated: BTreeMap<SessionId, Tenant>,
    archive_formats: ArchiveFormats,
    /// The datasets of each session whose worker reports them.
    datasets: BTreeMap<SessionId, WorkerDatasets>,
    /// Cached pending work, or `None` after an event invalidated it.
    backlog: Option<BacklogCache>,
    reachability: Reachability,
    hangs: Hangs,
    watchdog: Watchdog,
    fleet: Fleet,
    due: DueJobs,
    backfill: Backfill,
    selectivity: Selectivity,
    advances: Advances,
}

/// Round-robin state for one tenant's work. It outlives a planning pass, because most passes fill a single slot and
/// would otherwise always make the same choice.
#[derive(Clone, Debug, Default)]
struct RoundRobin {
    /// How long each work class has waited, measured in scan jobs granted to other classes. Capped at
    /// [`MAX_SHARE_PERIOD`].
    since: [u32; WorkClass::ALL.len()],
    /// The corpus last served in each class.
    last: [Option<CorpusId>; WorkClass::ALL.len()],
    /// Number of consecutive listings granted to the tenant's dedicated workers, capped at [`SCAN_SHARE_PERIOD`]. Used
    /// to keep listings from starving scans.
    dedicated_listings: u32,
}

/// A running job whose time is being measured.
#[derive(Clone, Debug)]
struct Running {
    tenant: Tenant,
    prepaid_ms: i64,
    since: Timestamp,
    /// The cost reported by the worker, in milliseconds.
    cost_ms: Option<u64>,
    /// The segment of a scan.
    segment: Option<(CorpusId, SegmentOrdinal)>,
    /// Whether the job is a compaction. The segments being merged may become due for a scan during the job, so the
    /// backlog is recomputed when it ends.
    is_merge: bool,
    /// Whether the job runs on a worker that all tenants share. Other jobs are not charged to the tenant.
    is_shared: bool,
    session: SessionId,
    /// Whether it is a bulk job, which live slots overtake.
    is_bulk: bool,
    /// Whether the leader has decided to take the job back.
    is_taken_back: bool,
}

/// One tenant's pending work.
struct TenantWork<'a> {
    tenant: &'a Tenant,
    share: Share,
    /// Number of additional jobs that the tenant's quota allows.
    remaining_quota: u64,
    corpora: Vec<Candidates<'a>>,
}

impl Planner {
    /// Creates the planner for a new leader. Running jobs are charged from the time of their grant.
    pub fn from_state(state: &State) -> Self {
        let mut planner = Self { archive_formats: ArchiveFormats::new(state.now()), ..Self::default() };
        for (lease, _) in state.leases() {
            planner.track_job(state, lease, 0);
        }
        planner
    }

    /// Fills the free slots with the most urgent jobs that are neither leased nor reserved.
    ///
    /// Look-ups, due listings and compactions come first, because they are short and other work depends on them. A
    /// tenant's listings exceed its share of the workers only if there is no other work. Index jobs come last.
    ///
    /// For scans, tenants share the slots by weight and job cost. Within a tenant, segments are ordered by class and
    /// then by arrival, with corpora served round robin. Fresh segments go first in every class, and a sweep ends with
    /// its smallest segments. Scans and lower classes have a minimum share, so that they do not starve.
    ///
    /// A scan normally includes every ruleset that is pending for its segment. Rulesets for which the content index
    /// excludes few files are deferred, so that they do not slow down the others. A new query is scanned by itself,
    /// after fresh segments and before sweeps.
    ///
    /// Sessions are filled round robin, one job at a time, and ended ones are skipped. The result depends only on the
    /// arguments and on earlier calls to the planner.
    ///
    /// Runs in O(corpora + grants × (corpora + rulesets)), plus O(corpora × rulesets) bitmap operations if the cached
    /// pending work was invalidated, or if YARA-X is in use and a free worker lacks it.
    pub fn plan(
        &mut self,
        state: &State,
        reservations: &Reservations,
        now: Timestamp,
        free: &[FreeSlots],
    ) -> Vec<Grant> {
        self.fill(state, reservations, now, free, SlotKind::Ordinary)
    }

    fn fill(
        &mut self,
        state: &State,
        reservations: &Reservations,
        now: Timestamp,
        free: &[FreeSlots],
        kind: SlotKind,
    ) -> Vec<Grant> {
        let limited = self.hangs.limit_slots(free, now);
        let free = limited.as_slice();
        let (shared, by_owner) = self.partition(free);
        let sessions = interleave_sessions(state, &shared);
        if sessions.is_empty() && by_owner.is_empty() {
            return Vec::new();
        }
        let (mut pending, restricted) = self.take_backlog(state, now, free);
        let mut tenant_work = by_tenant(state, reservations, now, &mut pending);
        for candidates in tenant_work.iter_mut().flat_map(|work| &mut work.corpora) {
            let deferred = self.hangs.deferred(candidates.corpus().0, now);
            candidates.defer(deferred);
        }
        let waiting = tenant_work.iter().filter(|work| work.is_waiting()).map(|work| work.tenant);
        let jobs = state.jobs() + reservations.len() + sessions.len() as u64;
        let fleet = std::mem::take(&mut self.fleet);
        let is_capable =
            |free: &&FreeSlots| fleet.supports_scale() && free.slots > 0 && fleet.of(free.session).incremental;
        let round = Round { state, reservations, now, capable: free.iter().filter(is_capable).count() };
        self.due.large.index_format = fleet.large_merge_index_format();
        let mut listings = Listings::new(round, &mut self.due, waiting, jobs);
        let (reachability, dedicated) = (std::mem::take(&mut self.reachability), std::mem::take(&mut self.dedicated));
        let archive_formats = std::mem::take(&mut self.archive_formats);
        let datasets = std::mem::take(&mut self.datasets);
        let hangs = std::mem::take(&mut self.hangs);
        let dataset_waits = DatasetWaits::new(state, &datasets, &dedicated, &fleet, &archive_formats);
        let avoids = |session, id, work: Option<&Work>| {
            let Some(corpus) = state.corpus(id) else { return false };
            let can_run = |session| {
                dedicated.get(&session).is_none_or(|tenant| *tenant == corpus.key.tenant)
                    && (!corpus.spec.is_gated() || fleet.of(session).object_versions)
                    && !fleet.misses_containers(session, corpus, work)
                    && archive_formats.can_run(session, corpus, work)
                    && !dataset_waits.holds(session, id, work)
                    && (fleet.of(session).dataset_values || !dataset_values::is_needed(state, id, work))
                    && !hangs.blocks(now, session, id, work)
                    && match work {
                        Some(work) => fleet.can_run(session, corpus, work),
                        None => restricted.get(&id).is_none_or(|needed| fleet.of(session).rule_support() >= *needed),
                    }
            };
            let can_serve =
                |session| can_run(session) && (work.is_some() || !fleet.leaves_scans(session, corpus, can_run));
            let is_alternative = |other| !hangs.is_hung(other) && can_serve(other);
            !can_serve(session)
                || (hangs.prefers_others(now, session, work) && state.sessions().any(|(it, _)| is_alternative(it)))
                || reachability.avoids(state, now, free, is_alternative, session, id)
        };
        let (mut grants, sessions) = match kind {
            // Fill dedicated sessions first. This leaves the shared sessions to tenants that have no dedicated workers.
            SlotKind::Ordinary => {
                (self.plan_dedicated(state, &by_owner, &mut tenant_work, &mut listings, avoids), sessions)
            }
            SlotKind::Live => (self.fill_live(round, free, &mut tenant_work, &mut listings, &avoids), Vec::new()),
        };
        let mut without_work = BTreeSet::new();
        for session in sessions.into_iter().take(crate::MAX_GRANTS_PER_COMMAND - grants.len()) {
            if without_work.contains(&session) {
                continue;
            }
            let is_eligible = |work: &Work| !avoids(session, work.corpus(), Some(work));
            for candidates in tenant_work.iter_mut().flat_map(|work| &mut work.corpora) {
                candidates.is_hidden = avoids(session, candidates.corpus().0, None);
            }
            let work = if self.since_scan + 1 < SCAN_SHARE_PERIOD {
                listings.next(session, is_eligible).or_else(|| self.next_scan(&mut tenant_work))
            } else {
                self.next_scan(&mut tenant_work).or_else(|| listings.next(session, is_eligible))
            };
            let Some(work) = work.or_else(|| listings.next_over_share(session, is_eligible)) else {
                without_work.insert(session);
                continue;
            };
            self.since_scan = count_since_scan(self.since_scan, &work);
            grants.push(Grant { session, work });
        }
        if kind == SlotKind::Ordinary {
            let is_eligible = |session, work: &Work| !avoids(session, work.corpus(), Some(work));
            self.backfill.plan(round, &fleet, free, is_eligible, &mut self.due.large, &mut grants);
        }
        self.hangs = hangs;
        for grant in &grants {
            self.due.on_planned(grant);
            self.hangs.on_planned(grant);
        }
        self.backlog = Some(pending);
        drop(dataset_waits);
        self.datasets = datasets;
        (self.reachability, self.dedicated, self.archive_formats, self.fleet) =
            (reachability, dedicated, archive_formats, fleet);
        grants
    }

    /// Returns the pending work, from the cache if possible, and the corpora that only workers with YARA-X may scan.
    fn take_backlog(
        &mut self,
        state: &State,
        now: Timestamp,
        free: &[FreeSlots],
    ) -> (BacklogCache, BTreeMap<CorpusId, types::RuleSupport>) {
        let cached = self.backlog.take().filter(|pending| pending.is_valid_at(now));
        let pending =
            cached.unwrap_or_else(|| BacklogCache::new(state, now, &self.selectivity, &self.advances, BTreeSet::new()));
        let is_affected = free.iter().any(|free| self.fleet.of(free.session).rule_support() < pending.needed_support);
        let NewerScans { restricted, blocked } =
            if is_affected { self.newer_scans(state) } else { NewerScans::default() };
        if blocked == pending.blocked {
            return (pending, restricted);
        }
        (BacklogCache::new(state, now, &self.selectivity, &self.advances, blocked), restricted)
    }

    /// Sets the newest log format that every member supports.
    ///
    /// Until the format reaches [`crate::SCALE_FORMAT`], only two kinds of job are planned: whole-corpus listings and
    /// scans.
    pub fn set_format(&mut self, format: u32) {
        self.fleet.format = format;
    }

    /// Sets the time for which a new corpus waits for a ruleset before its files are hashed without one. A scan would read
    /// them again. Default: 0.
    pub fn set_ruleset_wait(&mut self, wait_ms: u64) {
        self.backfill.ruleset_wait_ms = wait_ms;
    }

    /// Records the optional features of a session's worker. By default it has none.
    pub fn set_capabilities(&mut self, session: SessionId, capabilities: Capabilities) {
        self.fleet.sessions.insert(session, capabilities);
    }

    /// Sets the corpora that need a look-up job to check files from change notifications. Files in a key range that is
    /// being listed do not count.
    pub fn want_look_ups(&mut self, corpora: BTreeSet<CorpusId>) {
        self.due.look_ups = corpora;
    }

    /// Sets the corpora that should be listed without waiting for their next scheduled listing. Each gets one early
    /// listing.
    pub fn list_early(&mut self, corpora: BTreeSet<CorpusId>) {
        self.due.early = corpora;
    }

    /// Records a worker's result before it is applied. If the worker could not reach the corpus's files, later plans
    /// prefer other workers.
    pub fn observe(&mut self, state: &State, lease: LeaseId, settlement: &Command) {
        if let Some(job) = state.lease(lease) {
            self.watchdog.on_request(lease, job);
            if let Command::SettleListing { result, .. } = settlement
                && matches!(result, crate::ListingResult::Done { .. } | crate::ListingResult::DoneWithMounts { .. })
            {
                self.watchdog.on_listed(job);
            }
            if !matches!(settlement, Command::AppendSegments { .. } | Command::AppendTracked { .. }) {
                self.hangs.on_result(lease, job);
            }
        }
        self.reachability.observe(state, lease, settlement);
        self.due.large.observe(state, lease, settlement);
        if self.selectivity.observe(state, lease, settlement) {
            self.backlog = None;
        }
    }

    /// Handles an event. Call it for every event, in log order, after the state has applied it.
    pub fn on_event(&mut self, state: &State, event: &Event) {
        if matches!(event, Event::SessionEnded { .. } | Event::CorpusDeleted { .. }) {
            self.reachability.prune(state);
        }
        if matches!(event, Event::CorpusDeleted { .. } | Event::HuntDeleted { .. } | Event::TenancyChanged { .. }) {
            self.due.prune(state);
            self.selectivity.prune(state);
            self.archive_formats.requested.clear(); // a request may have been rejected while its tenant was fenced
        }
        self.backfill.early_retries.on_event(state, event);
        self.advances.on_event(event);
        match event {
            Event::LeaseEnded { lease, session } => {
                self.hangs.on_lease_ended(*session, *lease);
                self.live_slots.on_lease_ended(*session, *lease);
                self.watchdog.on_lease_ended(*lease);
                self.on_lease_ended(state, *lease);
            }
            Event::ListingSettled { corpus } => {
                self.due.early.remove(corpus);
            }
            Event::SessionEnded { session } => {
                self.dedicate(*session, None);
                self.archive_formats.sessions.remove(session);
                self.fleet.sessions.remove(session);
                self.datasets.remove(session);
            }
            Event::CorpusPut { .. }
            | Event::CorpusDeleted { .. }
            | Event::CorpusSuspended { .. }
            | Event::CorpusResumed { .. }
            | Event::RulesetPut { .. }
            | Event::RulesetStateSet { .. }
            | Event::SegmentsAppended { .. }
            | Event::SegmentsAdvanced { .. }
            | Event::SegmentsMerged { .. }
            | Event::SegmentsDropped { .. }
            | Event::CompactionFailed { .. }
            | Event::AttemptFailed { .. }
            | Event::RescanScheduled { .. }
            | Event::DatasetsUpdated { .. }
            | Event::TenancyChanged { .. }
            | Event::HuntDeleted { .. } => self.backlog = None,
            Event::SessionOpened { .. }
            | Event::LeaseGranted { .. }
            | Event::SegmentDone { .. }
            | Event::SegmentAbandoned { .. }
            | Event::NodeAllocated { .. }
            | Event::ShareSet { .. }
            | Event::VersionDeleted { .. }
            | Event::ReplayQueued { .. }
            | Event::Rejected { .. } => {}
        }
    }

    /// Returns a copy without the cached pending work.
    #[cfg(test)]
    pub(crate) fn without_cache(&self) -> Self {
        Self { backlog: None, ..self.clone() }
    }

    /// Starts measuring a job's run time. Call this when a planned grant has been committed.
    pub fn on_granted(&mut self, state: &State, lease: LeaseId) {
        let Some(job) = state.lease(lease) else { return };
        self.hangs.on_applied(job.session, &job.work, Some(lease));
        self.live_slots.on_applied(job.session, &job.work, Some(lease));
        let Some(tenant) = tenant_of(state, &job.work) else { return };
        let is_scan = matches!(job.work, Work::Scan { .. });
        let prepaid_ms = if is_scan { self.fair_share.estimate_ms(tenant) } else { 0 }; // listings are not prepaid
        self.track_job(state, lease, prepaid_ms);
    }

    /// Records the cost that a worker reported for a job.
    ///
    /// The tenant is charged this cost instead of the job's wall-clock time. Wall-clock time includes queueing behind
    /// other jobs, and ignores how many scanners were used.
    pub fn record_cost(&mut self, lease: LeaseId, cost_ms: u64) {
        if let Some(running) = self.running.get_mut(&lease) {
            running.cost_ms = Some(cost_ms);
        }
    }

    /// Handles a planned grant that was rejected, and refunds its estimated cost.
    pub fn on_rejected(&mut self, state: &State, Grant { session, work }: &Grant) {
        self.backlog = None; // the segment may have been leased briefly
        self.hangs.on_applied(*session, work, None);
        self.live_slots.on_applied(*session, work, None);
        if let (Work::Scan { .. }, Some(tenant)) = (work, tenant_of(state, work))
            && !self.dedicated.contains_key(session)
        {
            self.fair_share.refund(tenant);
        }
    }

    /// Charges the tenant for a lease that ended for any reason.
    fn on_lease_ended(&mut self, state: &State, lease: LeaseId) {
        let Some(Running { tenant, prepaid_ms, since, cost_ms, segment, is_merge, is_shared, .. }) =
            self.running.remove(&lease)
        else {
            self.backlog = None;
            return;
        };
        if is_shared {
            self.fair_share.settle(&tenant, prepaid_ms, cost_ms.unwrap_or(state.now().0.saturating_sub(since.0)));
        }
        if is_merge || segment.is_some_and(|(corpus, segment)| state.is_pending(corpus, segment)) {
            self.backlog = None;
        }
    }

    fn track_job(&mut self, state: &State, id: LeaseId, prepaid_ms: i64) {
        if let Some(lease) = state.lease(id)
            && let Some(tenant) = tenant_of(state, &lease.work)
        {
            let segment = match &lease.work {
                Work::Scan { corpus, segment, .. } => Some((*corpus, *segment)),
                Work::Compact { .. }
                | Work::List { .. }
                | Work::ListRange { .. }
                | Work::LookUp { .. }
                | Work::Index { .. } => None,
            };
            let is_merge = matches!(lease.work, Work::Compact { .. });
            let (since, is_shared) = (lease.granted_at, !self.dedicated.contains_key(&lease.session));
            self.running.insert(
                id,
                Running {
                    tenant: tenant.clone(),
                    prepaid_ms,
                    since,
                    cost_ms: None,
                    segment,
                    is_merge,
                    is_shared,
                    session: lease.session,
                    is_bulk: live::is_bulk(state, &lease.work),
                    is_taken_back: false,
                },
            );
        }
    }

    fn next_scan(&mut self, tenant_work: &mut [TenantWork<'_>]) -> Option<Work> {
        let indexes: Vec<_> = (0..tenant_work.len()).filter(|index| tenant_work[*index].is_waiting()).collect();
        let waiting: Vec<_> =
            indexes.iter().map(|index| (tenant_work[*index].tenant, tenant_work[*index].share)).collect();
        if waiting.is_empty() {
            return None;
        }
        let chosen = &mut tenant_work[indexes[self.fair_share.choose(&waiting)]];
        if !self.round_robin.contains_key(chosen.tenant) {
            self.round_robin.insert(chosen.tenant.clone(), RoundRobin::default());
        }
        chosen.remaining_quota -= 1;
        self.round_robin.get_mut(chosen.tenant)?.next(&mut chosen.corpora)
    }
}

impl TenantWork<'_> {
    fn is_waiting(&self) -> bool {
        self.remaining_quota > 0 && self.corpora.iter().any(|candidates| !candidates.is_empty())
    }
}

impl RoundRobin {
    fn next(&mut self, corpora: &mut [Candidates<'_>]) -> Option<Work> {
        let waits = |class: &usize| corpora.iter().any(|candidates| candidates.has(*class));
        let is_starving = |class: &usize| self.since[*class] + 1 >= MIN_SHARE_PERIODS[*class];
        let classes = || (0..MIN_SHARE_PERIODS.len()).filter(waits);
        let first = classes().next()?;
        let class = classes().rev().find(|class| *class != first && is_starving(class)).unwrap_or(first);
        let after = corpora
            .iter()
            .position(|candidates| Some(candidates.corpus().0) > self.last[class] && candidates.has(class));
        let next = after.or_else(|| corpora.iter().position(|candidates| candidates.has(class)))?;
        self.last[class] = Some(corpora[next].corpus().0);
        for since in &mut self.since {
            *since = MAX_SHARE_PERIOD.min(*since + 1);
        }
        self.since[class] = 0;
        corpora[next].take(class)
    }
}

/// Updates `count`, the number of grants since the last scan. Returns 0 if `work` is a scan. Otherwise returns
/// `count + 1`, capped at [`SCAN_SHARE_PERIOD`].
fn count_since_scan(count: u32, work: &Work) -> u32 {
    if matches!(work, Work::Scan { .. }) { 0 } else { SCAN_SHARE_PERIOD.min(count + 1) }
}

/// Returns whether `granted` is the job that was `planned`. A scan's versions may change before its grant is applied.
fn is_same_job(planned: &Work, granted: &Work) -> bool {
    match (planned, granted) {
        (Work::Scan { segment, .. }, Work::Scan { segment: other, .. }) => {
            planned.corpus() == granted.corpus() && segment == other
        }
        _ => planned == granted,
    }
}

fn tenant_of<'a>(state: &'a State, work: &Work) -> Option<&'a Tenant> {
    state.corpus(work.corpus()).map(|corpus| &corpus.key.tenant)
}

/// Groups the pending work by tenant, sorted by tenant and then by corpus.
fn by_tenant<'a>(
    state: &'a State,
    reservations: &'a Reservations,
    now: Timestamp,
    pending: &'a mut BacklogCache,
) -> Vec<TenantWork<'a>> {
    let mut tenants: BTreeMap<&Tenant, TenantWork<'a>> = BTreeMap::new();
    for candidates in
        pending.corpora.iter_mut().filter_map(|pending| Candidates::new(state, reservations, now, pending))
    {
        let tenant = &candidates.corpus().1.key.tenant;
        let work = tenants.entry(tenant).or_insert_with(|| {
            let share = state.share(tenant);
            let remaining_quota = share
                .max_jobs
                .map_or(u64::MAX, |max| u64::from(max).saturating_sub(jobs_of(state, reservations, tenant)));
            TenantWork { tenant, share, remaining_quota, corpora: Vec::new() }
        });
        work.corpora.push(candidates);
    }
    tenants.into_values().collect()
}

/// Counts a tenant's leased or reserved scans.
fn jobs_of(state: &State, reservations: &Reservations, tenant: &Tenant) -> u64 {
    let jobs = |(id, corpus): (CorpusId, &Corpus)| match reservations.segments(id) {
        Some(reserved) => corpus.scan_jobs() + reserved.difference_len(&corpus.leased), // the sets briefly overlap
        None => corpus.scan_jobs(),
    };
    state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant).map(jobs).sum()
}

/// Returns one session ID for each free slot of a live session. The sessions are interleaved, so that even a small
/// batch of jobs is spread across workers.
fn interleave_sessions(state: &State, free: &[FreeSlots]) -> Vec<SessionId> {
    let live: Vec<_> = free.iter().filter(|free| state.session(free.session).is_some()).collect();
    let max = live.iter().map(|free| free.slots).max().unwrap_or(0);
    (0..max)
        .flat_map(|round| live.iter().filter(move |free| free.slots > round))
        .map(|free| free.session)
        .take(crate::MAX_GRANTS_PER_COMMAND)
        .collect()
}
