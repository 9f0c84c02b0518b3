//! Chooses the job assignments (grants) for the next Raft log entry. Each planned job stays reserved until its grant is
//! applied.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use protocol::v1;
use scheduling::{
    ADVANCE_FORMAT, Advance, ArchiveRescans, Capabilities, Command, DISABLED_RULES_FORMAT, DueRechecks, Event,
    FORMATS_RESCAN_FORMAT, Grant, IndexResult, ListingResult, Planner, Rechecks, RescanScope, Reservations,
    SCALE_FORMAT, State, Work, WorkerDatasets,
};
use types::{
    ARCHIVE_FORMATS_VERSION, CorpusId, Exception, LeaseId, RulesetId, SessionId, Tenant, Timestamp, Unpacker,
    lifecycle::{EndReason, Ended},
};

use super::{LookUps, archives, identities::IdentityWriters, job, listing, sessions::Sessions};
use crate::cluster::log_version::NegotiatedVersion;

/// First log format with the compact encoding of grants and results.
const COMPACT_FORMAT: u32 = 4;

pub(super) struct Planning {
    planner: Planner,
    reservations: Reservations,
    rechecks: Rechecks,
    archive_rescans: ArchiveRescans,
    identities: IdentityWriters,
    format: Arc<NegotiatedVersion>,
    /// Whether the planner should run again, because it may now be able to assign more jobs.
    replan: bool,
    is_lifecycle_proposed: bool,
    are_effects_proposed: bool,
    /// Whether [`Self::enable_verdict_times`] has returned its command.
    are_verdict_times_proposed: bool,
    /// Whether all rulesets are known to skip their disabled rules. Only an imported or resumed tenant can change that.
    skips_disabled_rules: bool,
    /// The rulesets whose scans have started since the last check for disabled rules.
    scanned: BTreeSet<RulesetId>,
    /// See [`Config::advance_look_ups`](super::Config::advance_look_ups).
    pub(super) advance_look_ups: Option<Arc<LookUps>>,
}

impl Planning {
    pub(super) fn new(state: &State, format: Arc<NegotiatedVersion>) -> Self {
        let (reservations, rechecks, archive_rescans, identities) = Default::default();
        let planner = Planner::from_state(state);
        Self {
            planner,
            reservations,
            rechecks,
            archive_rescans,
            identities,
            format,
            replan: true,
            is_lifecycle_proposed: false,
            are_effects_proposed: false,
            are_verdict_times_proposed: false,
            skips_disabled_rules: false,
            scanned: BTreeSet::new(),
            advance_look_ups: None,
        }
    }

    /// See [`Planner::set_ruleset_wait`].
    pub(super) fn set_ruleset_wait(&mut self, wait_ms: u64) {
        self.planner.set_ruleset_wait(wait_ms);
    }

    /// Makes the next call to `plan` run the planner.
    pub(super) fn wake(&mut self) {
        self.replan = true;
    }

    /// Records which tenants a session's worker serves, and which kinds of job it can run.
    pub(super) fn attach(
        &mut self,
        session: SessionId,
        tenant: Option<Tenant>,
        unpacker: Option<Unpacker>,
        capabilities: v1::Capabilities,
    ) {
        let v1::Capabilities {
            incremental,
            index_format,
            yara_x,
            identities,
            backfills,
            large_segments,
            object_versions,
            compares,
            containers,
            large_files,
            conventions,
            watches: _,
            scoped_manifests: _,
            dataset_values,
        } = capabilities;
        self.planner.set_capabilities(
            session,
            Capabilities {
                incremental,
                index_format,
                yara_x,
                identities,
                backfills,
                large_segments,
                object_versions,
                compares,
                containers,
                large_files,
                conventions,
                dataset_values,
            },
        );
        self.identities.attach(session, capabilities);
        self.planner.dedicate(session, tenant.clone());
        self.planner.set_archive_formats(session, unpacker.map_or(0, |it| it.formats_version));
        self.archive_rescans.attach(session, tenant, unpacker);
    }

    /// Records which archive formats and passwords a session's worker supports.
    pub(super) fn announce(&mut self, session: SessionId, unpacker: Unpacker) {
        self.planner.set_archive_formats(session, unpacker.formats_version);
        self.archive_rescans.announce(session, unpacker);
        self.replan = true;
    }

    /// Records the datasets of a session's worker. `None` stands for an older release, which never waits for one.
    pub(super) fn set_datasets(&mut self, session: SessionId, datasets: Option<WorkerDatasets>) {
        self.planner.set_datasets(session, datasets);
        self.replan = true;
    }

    /// Returns commands to start the archive rescans that are due.
    ///
    /// No log format check is needed, because enabling archive scanning already required all members to support the
    /// same format.
    pub(super) fn archive_rescans(&mut self, state: &State) -> Vec<Command> {
        self.archive_rescans.take_due(state)
    }

    /// Records the rulesets of the scan under `lease` for [`Self::skip_disabled_rules`].
    pub(super) fn start_scan(&mut self, state: &State, lease: LeaseId) {
        if !self.skips_disabled_rules
            && let Some(Work::Scan { targets, .. }) = state.lease(lease).map(|lease| &lease.work)
        {
            self.scanned.extend(targets.iter().map(|target| target.ruleset));
        }
    }

    /// Returns the commands for rules that were disabled before every member could skip them.
    ///
    /// Each adds a version, so it waits for the ruleset's next scan. An upgrade alone then changes no receipt.
    pub(super) fn skip_disabled_rules(&mut self, state: &State) -> Vec<Command> {
        if self.scanned.is_empty() || !self.format.supports(state, DISABLED_RULES_FORMAT) {
            return Vec::new();
        }
        let mut commands = state.skips_due();
        self.skips_disabled_rules = commands.is_empty() && state.format() >= DISABLED_RULES_FORMAT;
        commands.retain(|command| {
            let Command::SkipDisabledRules { key } = command else { return true };
            state.ruleset_id(key).is_some_and(|id| self.scanned.contains(&id))
        });
        self.scanned.clear();
        commands
    }

    /// Returns the command that lets jobs write identities, if it is due. Put it before the grants of [`Self::plan`].
    pub(super) fn enable_identities(&mut self, state: &State) -> Option<Command> {
        self.identities.enable_format(state, &self.format)
    }

    /// Returns the command that makes jobs compare the versions of files, once every member can read it and a worker
    /// that writes identities is connected. Returns it at most once. Put it before the grants of [`Self::plan`].
    pub(super) fn enable_lifecycle(&mut self, state: &State) -> Option<Command> {
        let command = Command::EnableLifecycle;
        let is_due = !state.has_lifecycle()
            && !self.is_lifecycle_proposed
            && !self.identities.is_empty()
            && self.is_readable(state, &command);
        self.is_lifecycle_proposed |= is_due;
        is_due.then_some(command)
    }

    /// Like [`Self::enable_lifecycle`], for the command that starts to record the effects of versions.
    pub(super) fn enable_effects(&mut self, state: &State) -> Option<Command> {
        let command = Command::EnableFormat15;
        let is_due = state.format() < scheduling::EFFECTS_FORMAT
            && !self.are_effects_proposed
            && !self.identities.is_empty()
            && self.is_readable(state, &command);
        self.are_effects_proposed |= is_due;
        is_due.then_some(command)
    }

    /// Like [`Self::enable_effects`], for the command that starts to record when verdicts change. It is due once a
    /// corpus is gated, because a destination may later ask for the verdicts since any time.
    pub(super) fn enable_verdict_times(&mut self, state: &State) -> Option<Command> {
        let command = Command::EnableFormat(scheduling::CATCH_UP_FORMAT);
        // The formats up to that of effects wait for a worker that supports them, so this must not skip them.
        let is_due = (scheduling::EFFECTS_FORMAT..scheduling::CATCH_UP_FORMAT).contains(&state.format())
            && !self.are_verdict_times_proposed
            && self.is_readable(state, &command)
            && state.corpora().any(|(_, corpus)| corpus.spec.is_gated());
        self.are_verdict_times_proposed |= is_due;
        is_due.then_some(command)
    }

    /// Removes the parts of the index `job` under `lease` that its worker cannot add, or names the merge that the job
    /// prepares instead.
    pub(super) fn restrict_index_job(&self, state: &State, lease: LeaseId, job: &mut v1::IndexJob) {
        self.identities.restrict(state, lease, job);
        if let Some(sources) = self.planner.merge_to_prepare(state, lease) {
            (job.merge, job.findings_keys) = (sources.iter().map(super::compaction::source).collect(), Vec::new());
        }
    }

    /// Returns the command that allows large merges, once the planner has found one. It is not proposed earlier,
    /// because it rules out a rollback.
    pub(super) fn enable_large_merges(&self, state: &State) -> Option<Command> {
        let command = Command::EnableFormat13;
        (self.planner.awaits_large_merges_format(state) && self.is_readable(state, &command)).then_some(command)
    }

    /// Returns the command that makes the state record when files are gone, if `command` reports some and every member
    /// can read it. It is not proposed earlier, because it rules out a rollback.
    pub(super) fn enable_gone_times(&self, state: &State, command: &Command) -> Option<Command> {
        let has_gone = matches!(command, Command::AppendSegments { gone, .. } if !gone.is_empty());
        let is_due = has_gone && state.format() < scheduling::HOSTS_FORMAT;
        (is_due && self.format.supports(state, scheduling::HOSTS_FORMAT)).then_some(Command::EnableFormat13)
    }

    /// Returns commands that move corpora to newer archive formats. Call this before [`Self::plan`], and put the
    /// commands before its grants, so that a new corpus needs no rescan.
    pub(super) fn raise_formats(&mut self, state: &State, at: Timestamp) -> Vec<Command> {
        if !self.replan || !self.format.supports(state, FORMATS_RESCAN_FORMAT) {
            return Vec::new();
        }
        self.planner.take_formats_raises(state, at, ARCHIVE_FORMATS_VERSION)
    }

    /// Returns the command that makes abandoned segments keep their findings, if it is needed and every member can read
    /// it. It is not proposed earlier, because it rules out a rollback.
    pub(super) fn protect_findings(&self, state: &State) -> Option<Command> {
        let command = Command::EnableRecovery;
        (self.format.supports(state, command.format()) && state.may_abandon_findings()).then_some(command)
    }

    /// Returns the commands that advance segments without jobs, and requests a look-up for each advance that adds
    /// only listed hashes. Call this before [`Self::plan`].
    pub(super) fn start_advances(&mut self, state: &State, at: Timestamp) -> Vec<Command> {
        self.planner.set_format(self.format.newest(state));
        let mut commands = Vec::new();
        for advance in self.planner.take_advances(state, at) {
            if state.unit_delta(&advance).is_some_and(|delta| delta.added == 0) {
                commands.push(Command::AdvanceSegments(advance));
            } else if !self.advance_look_ups.as_ref().is_some_and(|it| it.request(state, &advance)) {
                self.planner.cancel_advance(&advance);
            }
        }
        commands
    }

    /// Returns the command for the segments that a look-up has excluded, or else lets all segments have jobs.
    pub(super) fn finish_advance(&mut self, state: &State, advance: Advance) -> Option<Command> {
        if !advance.segments.is_empty() && self.format.supports(state, ADVANCE_FORMAT) {
            return Some(Command::AdvanceSegments(advance));
        }
        self.planner.cancel_advance(&advance);
        self.replan = true;
        None
    }

    /// Tells the planner which corpora have changed files waiting for a look-up job.
    pub(super) fn want_look_ups(&mut self, corpora: &BTreeSet<CorpusId>) {
        self.planner.want_look_ups(corpora.clone());
    }

    /// Returns commands that assign jobs to free workers. Each command is paired with the assignments that it contains.
    /// The list is empty if nothing has changed since the last call.
    pub(super) fn plan(&mut self, state: &State, at: Timestamp, sessions: &mut Sessions) -> Vec<(Command, Vec<Grant>)> {
        if !std::mem::take(&mut self.replan) {
            return Vec::new();
        }
        self.planner.set_format(self.format.newest(state));
        let grants = self.planner.plan(state, &self.reservations, at, &sessions.free());
        for grant in &grants {
            self.reservations.reserve(&grant.work);
            sessions.take_credit(grant.session);
        }
        let mut commands = self.encode(state, grants);
        if self.planner.may_have_live_work(state, at) {
            let grants = self.planner.plan_live(state, &self.reservations, at, &sessions.free_live_slots());
            for grant in &grants {
                self.reservations.reserve(&grant.work);
                sessions.add_live_credits(grant.session, -1);
            }
            commands.extend(self.encode(state, grants));
        }
        commands
    }

    fn encode(&self, state: &State, grants: Vec<Grant>) -> Vec<(Command, Vec<Grant>)> {
        if grants.is_empty() {
            Vec::new()
        } else if self.supports_compact(state) {
            Command::compact_grants(grants)
        } else {
            vec![(Command::GrantLeases { grants: grants.clone() }, grants)]
        }
    }

    /// Returns whether `grant` was planned for a live slot. Call this before [`Self::on_grant_applied`].
    pub(super) fn is_for_live_slot(&self, grant: &Grant) -> bool {
        self.planner.is_for_live_slot(grant)
    }

    /// See [`Planner::record_activity`].
    pub(super) fn record_activity(&mut self, state: &State, session: SessionId, activity: &v1::Activity) {
        let report = |job: &v1::JobActivity| {
            Some(scheduling::JobReport { lease: job.lease?.into(), steps: job.steps, in_live_slot: job.in_live_slot })
        };
        let jobs: Vec<_> = activity.jobs.iter().filter_map(report).collect();
        self.planner.record_activity(state, session, &jobs, activity.max_quiet_ms);
    }

    /// See [`Planner::record_progress`].
    pub(super) fn record_progress(&mut self, state: &State, session: SessionId, progress: &v1::Progress) {
        for job in &progress.jobs {
            let Some(lease) = job.lease else { continue };
            self.planner.record_progress(state, session, lease.into(), job.bytes.wrapping_add(job.files.into()));
        }
    }

    /// Starts the backoff for a job that its worker gives up. Ignores another session's lease.
    pub(super) fn record_stall(&mut self, state: &State, session: SessionId, stall: v1::JobStalled, now: Timestamp) {
        let Some(lease) = stall.lease.map(LeaseId::from) else { return };
        let Some(job) = state.lease(lease).filter(|job| job.session == session) else { return };
        let corpus = job.work.corpus();
        let reason = super::wire::truncate(stall.reason);
        let worker = state.session(session).map(|session| session.worker.as_str());
        tracing::warn!(%lease, %corpus, worker, reason, "job stalled; the corpus backs off on its worker");
        self.planner.record_stall(state, lease, now);
    }

    /// See [`Planner::jobs_to_take_back`].
    pub(super) fn jobs_to_take_back(&mut self, state: &State, now: Timestamp) -> Vec<(LeaseId, &'static str)> {
        self.planner.jobs_to_take_back(state, now)
    }

    /// Returns the command that keeps new files apart from backlogs, if every member can read it and one of `grants` may
    /// cause an alert or belongs to a first listing. It is not proposed earlier, because it rules out a rollback.
    pub(super) fn enable_live_lane(&self, state: &State, grants: &[Grant]) -> Option<Command> {
        let has_alerts = |grant: &Grant| {
            matches!(grant.work, Work::Scan { .. })
                && state.corpus(grant.work.corpus()).is_some_and(|corpus| state.alerts(&corpus.key.tenant).is_some())
        };
        let needs_format = |grant: &Grant| has_alerts(grant) || state.is_listing_backlog(grant.work.corpus());
        let is_due = state.format() < scheduling::LIVE_LANE_FORMAT && grants.iter().any(needs_format);
        (is_due && self.format.supports(state, scheduling::LIVE_LANE_FORMAT)).then_some(Command::EnableFormat13)
    }

    /// Rechecks files that a scan could not find. Schedules early listings of their corpora, and returns a rescan
    /// command if a rescan is due.
    pub(super) fn recheck(&mut self, state: &State, now: Timestamp) -> Option<Command> {
        let DueRechecks { list, retry: hunts } = self.rechecks.take_due(state, now);
        self.planner.list_early(list);
        if hunts.is_empty() {
            return None;
        }
        let precise = Command::Rescan { hunts: hunts.clone(), scope: RescanScope::Missing };
        if self.format.supports(state, precise.format()) {
            return Some(precise);
        }
        // Fall back to a scope that older members can read. It also rescans segments whose files are confirmed gone.
        let scope = RescanScope::Exceptions { kinds: vec![Exception::Gone], automatic: true };
        Some(Command::Rescan { hunts, scope }).filter(|command| self.format.supports(state, command.format()))
    }

    /// Returns whether the current listing of `corpus` is limited to confirming that files were deleted or changed.
    /// Such a listing leaves new content to the next one, so that a constantly changing file cannot keep a hunt from
    /// catching up.
    pub(super) fn is_confirm_only(&self, corpus: CorpusId) -> bool {
        self.rechecks.is_confirm_only(corpus)
    }

    /// Returns the command that records the paths that a listing could not read, if they changed and every member can
    /// read it.
    pub(super) fn record_paths(
        &self,
        state: &State,
        session: SessionId,
        settle: &v1::SettleListing,
    ) -> Option<Command> {
        let (corpus, command) = listing::changed_paths(state, session, settle)?;
        let command = Command::Gaps { corpus, command };
        // A listing that only confirms changes reads few files, so it would forget the others' errors.
        if self.is_confirm_only(corpus) || !self.is_readable(state, &command) {
            return None;
        }
        Some(command)
    }

    /// Returns whether a lease's worker lacks the engine, the archive formats or a dataset that its job needs.
    pub(super) fn is_unfit_for(&self, state: &State, lease: LeaseId) -> bool {
        let awaits_datasets = state.lease(lease).is_some_and(|it| {
            matches!(it.work, Work::Scan { .. }) && self.planner.awaits_datasets(state, it.session, it.work.corpus())
        });
        awaits_datasets
            || self.planner.lacks_engine_for(state, lease)
            || self.planner.lacks_formats_for(state, lease)
            || self.planner.lacks_values_for(state, lease)
    }

    /// Returns whether every member can read `command`.
    pub(super) fn is_readable(&self, state: &State, command: &Command) -> bool {
        self.format.supports(state, command.format())
    }

    /// Returns whether every member can read the log commands for key ranges, look-ups, compaction and content indexes.
    pub(super) fn supports_scale(&self, state: &State) -> bool {
        self.format.supports(state, SCALE_FORMAT)
    }

    /// Makes a scan write its findings even if they are unchanged, while some member cannot read such a result.
    pub(super) fn restrict_scan_job(&self, state: &State, job: &mut v1::ScanJob) {
        if !self.format.supports(state, scheduling::UNCHANGED_FORMAT) {
            job.targets.iter_mut().for_each(|target| target.prior_findings = 0);
        }
    }

    /// Returns whether a job result is invalid because some member cannot read its log format yet. The leader assigns
    /// no jobs that need such a format.
    ///
    /// Results that split a corpus into key ranges are exempt, because an ordinary listing job can produce them.
    pub(super) fn is_premature(&self, state: &State, command: &Command) -> bool {
        match command {
            Command::SettleListing { result: ListingResult::Split { .. }, .. } => false,
            Command::SettleIndex { .. } | Command::Compaction(_) => {
                let mut logged = command.clone();
                archives::downgrade(state, &mut logged);
                !self.format.supports(state, logged.format())
            }
            _ => !self.supports_scale(state) && command.format() >= SCALE_FORMAT,
        }
    }

    /// Records a worker's request, and returns the command to write to the Raft log.
    pub(super) fn accept(&mut self, state: &State, lease: LeaseId, mut command: Command) -> Command {
        // Workers report failed compactions and failed index jobs with the same message, so use the lease to choose the
        // command.
        if let Command::SettleIndex { result: IndexResult::Failed { reason }, .. } = command {
            command = job::release(state, lease, reason);
        }
        self.identities.discard_outdated_level(state, &mut command);
        self.planner.observe(state, lease, &command);
        if let Command::AppendSegments { gone, .. } | Command::AppendTracked { gone, .. } = &mut command {
            self.rechecks.defer_recent(state, lease, gone);
        }
        if let Command::AppendTracked { ended, .. } = &mut command {
            self.defer_endings(state, lease, ended);
        }
        archives::keep_reasons(state, &mut command);
        archives::limit_texts(state, &mut command);
        archives::downgrade(state, &mut command);
        self.compact(state, lease, listing::downgrade(state, &self.format, command))
    }

    /// Removes the endings of the files that [`Rechecks::defer_recent`] leaves to the next listing, because they may
    /// only have been unreachable. A replaced file was reached, and its successor needs the ending.
    fn defer_endings(&self, state: &State, lease: LeaseId, ended: &mut Vec<Ended>) {
        let mut by_segment = BTreeMap::<_, Vec<_>>::new();
        for it in ended.iter() {
            by_segment.entry(it.segment).or_default().push(it.file);
        }
        let mut gone = Vec::from_iter(by_segment);
        self.rechecks.defer_recent(state, lease, &mut gone);
        let gone: BTreeSet<_> =
            gone.into_iter().flat_map(|(segment, files)| files.into_iter().map(move |file| (segment, file))).collect();
        ended.retain(|it| it.reason == EndReason::Replaced || gone.contains(&(it.segment, it.file)));
    }

    /// Converts a job result to the most compact form that every member can read.
    fn compact(&self, state: &State, lease: LeaseId, command: Command) -> Command {
        if self.supports_compact(state) { command.compact(state.lease(lease)) } else { command }
    }

    /// Records the job cost that a worker reported. Must be called before the job's result is applied.
    pub(super) fn record_cost(&mut self, lease: LeaseId, cost_ms: Option<u64>) {
        if let Some(cost_ms) = cost_ms {
            self.planner.record_cost(lease, cost_ms);
        }
    }

    fn supports_compact(&self, state: &State) -> bool {
        self.format.supports(state, COMPACT_FORMAT)
    }

    /// Updates the planner after the state machine has processed a job assignment. `lease` is `None` if the assignment
    /// was rejected.
    pub(super) fn on_grant_applied(&mut self, state: &State, grant: &Grant, lease: Option<LeaseId>) {
        self.reservations.release(&grant.work);
        match lease {
            Some(lease) if state.lease(lease).is_some() => self.planner.on_granted(state, lease),
            _ => self.planner.on_rejected(state, grant), // rejected, or its session has since ended
        }
        self.replan = true;
    }

    /// Updates the planner with an event. Must be called for every event, in log order.
    pub(super) fn on_event(&mut self, state: &State, event: &Event) {
        self.planner.on_event(state, event);
        self.rechecks.on_event(state, event);
        self.archive_rescans.on_event(state, event);
        self.identities.on_event(state, event);
        self.skips_disabled_rules &= !matches!(event, Event::TenancyChanged { .. });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::Instant as _;
    use scheduling::{FreeSlots, Stamp};
    use tokio::sync::mpsc;

    use super::*;
    use crate::{
        leader::Attached,
        raft::Instant,
        testing::fixtures::{SESSION, set_datasets, state_with, worker_datasets},
    };

    /// Returns a state with one corpus of 2 segments, one ruleset, and one session that requested `jobs`. Dropping the
    /// receiver closes the session's stream.
    fn fixture(jobs: u32) -> (State, Sessions, mpsc::Receiver<Box<v1::LeaderMessage>>) {
        let state = state_with(&[("default", 2)]);
        let mut sessions = Sessions::new(&state, Instant::now());
        let (to_worker, stream) = mpsc::channel(1);
        sessions.attach(Attached { session: SESSION, stream: 1 }, to_worker, Instant::now());
        sessions.add_credits(SESSION, jobs);
        assert_eq!(sessions.expired(Instant::now(), Duration::from_secs(1)), []);
        (state, sessions, stream)
    }

    #[test]
    fn rule_disabled_before_the_upgrade_is_skipped_and_older_workers_rescan_when_it_is_enabled() {
        use scheduling::{PolicyChange, PolicyCommand, SegmentGrant};
        use types::{OverrideSpec, RuleRef, SegmentOrdinal};

        use crate::testing::fixtures;

        let rule = RuleRef { rule: "slow".to_owned(), namespace: None };
        let set_overrides = |set| {
            let ruleset = "things".parse().unwrap();
            let change = PolicyChange::SetOverrides { ruleset, set, clear: Vec::new(), managed: true };
            Command::Policy(PolicyCommand { tenant: Tenant::default(), user: "ada".to_owned(), change })
        };
        let (mut state, format) = (state_with(&[("default", 1)]), Arc::<NegotiatedVersion>::default());
        let spec = OverrideSpec { disabled: true, severity: None, reason: "slow".to_owned() };
        fixtures::commit(&mut state, 100, set_overrides(vec![(rule.clone(), spec)]));
        let mut planning = Planning::new(&state, Arc::clone(&format));
        let segment = SegmentOrdinal(0);
        let start_scan = |state: &mut State, index| {
            let grant = SegmentGrant { session: SESSION, corpus: CorpusId(1), segment, rulesets: vec![RulesetId(1)] };
            fixtures::commit(state, index, Command::GrantSegments { grants: vec![grant] });
            LeaseId { index, slot: 0 }
        };
        let lease = start_scan(&mut state, 101);
        planning.start_scan(&state, lease);
        assert_eq!(planning.skip_disabled_rules(&state), []);
        format.set(DISABLED_RULES_FORMAT);
        let mut idle = Planning { scanned: [RulesetId(2)].into(), ..Planning::new(&state, Arc::clone(&format)) };
        assert_eq!(idle.skip_disabled_rules(&state), [], "a ruleset without a scan keeps its version");
        let [skip] = planning.skip_disabled_rules(&state).try_into().unwrap();
        fixtures::commit(&mut state, 102, skip);
        assert_eq!(planning.skip_disabled_rules(&state), []);

        fixtures::scan_segment(&mut state, 103, segment, None);
        fixtures::commit(&mut state, 105, set_overrides(Vec::new()));
        let lease = start_scan(&mut state, 106);
        let job = job::grant(&state, lease).unwrap().job;
        let Some(v1::grant::Job::Scan(mut job)) = job else { panic!("expected a scan") };
        let v1::ScanTarget { from, from_before_enabling, disabled, disabled_before, .. } = job.targets.remove(0);
        assert_eq!((from, from_before_enabling.map(|version| version.number)), (None, Some(2)));
        assert_eq!((disabled, disabled_before), (Vec::new(), vec![v1::RuleRef::from(&rule)]));
    }

    #[test]
    fn first_listing_of_a_hunted_corpus_enables_the_live_lane() {
        let (mut state, format) = (state_with(&[("default", 1)]), Arc::<NegotiatedVersion>::default());
        let listed = state.corpus(CorpusId(1)).unwrap().clone();
        let key = types::CorpusKey { name: "added".parse().unwrap(), ..listed.key };
        let spec = types::CorpusSpec { url: "file:///added".to_owned(), ..listed.spec };
        crate::testing::fixtures::commit(&mut state, 100, Command::PutCorpus { key, spec });
        let planning = Planning::new(&state, Arc::clone(&format));
        let enables = |id| {
            let grant = Grant { session: SESSION, work: Work::List { corpus: CorpusId(id) } };
            planning.enable_live_lane(&state, &[grant]).is_some()
        };
        assert_eq!([1, 2].map(enables), [false, false]);
        format.set(scheduling::LIVE_LANE_FORMAT);
        assert_eq!([1, 2].map(enables), [false, true]);
    }

    #[test]
    fn lifecycle_is_enabled_once_when_every_member_reads_it() {
        let (state, format) = (state_with(&[]), Arc::<NegotiatedVersion>::default());
        let mut planning = Planning::new(&state, Arc::clone(&format));
        planning.attach(SESSION, None, None, v1::Capabilities { identities: true, ..Default::default() });
        for (supported, expected) in [(13, None), (14, Some(Command::EnableLifecycle)), (14, None)] {
            format.set(supported);
            assert_eq!(planning.enable_lifecycle(&state), expected);
        }
    }

    #[test]
    fn gated_corpus_enables_the_times_of_verdicts_once_when_every_member_reads_them() {
        let mut state = state_with(&[("default", 1)]);
        crate::testing::fixtures::commit(&mut state, 100, Command::EnableFormat15);
        let format = Arc::<NegotiatedVersion>::default();
        let mut planning = Planning::new(&state, Arc::clone(&format));
        format.set(16);
        assert_eq!(planning.enable_verdict_times(&state), None, "no corpus is gated");

        let mut corpus = state.corpus(CorpusId(1)).unwrap().clone();
        corpus.spec.gating_rulesets.extend([corpus.key.name.clone()]);
        crate::testing::fixtures::commit(&mut state, 101, Command::PutCorpus { key: corpus.key, spec: corpus.spec });
        for (supported, expected) in [(15, None), (16, Some(Command::EnableFormat(16))), (16, None)] {
            format.set(supported);
            assert_eq!(planning.enable_verdict_times(&state), expected);
        }
    }

    #[test]
    fn first_gone_file_enables_the_times_of_deletions() {
        let (state, format) = (state_with(&[("default", 1)]), Arc::<NegotiatedVersion>::default());
        let planning = Planning::new(&state, Arc::clone(&format));
        let enables = |has_gone: bool| {
            let gone = Vec::from_iter(has_gone.then(|| (types::SegmentOrdinal(0), vec![types::FileOrdinal(0)])));
            let append = Command::AppendSegments { lease: LeaseId { index: 1, slot: 0 }, segments: Vec::new(), gone };
            planning.enable_gone_times(&state, &append).is_some()
        };
        assert_eq!([false, true].map(enables), [false, false]);
        format.set(scheduling::HOSTS_FORMAT);
        assert_eq!([false, true].map(enables), [false, true]);
    }

    #[test]
    fn result_of_a_look_up_is_proposed_only_if_every_member_reads_it() {
        let (state, format) = (State::default(), Arc::<NegotiatedVersion>::default());
        let mut planning = Planning::new(&state, Arc::clone(&format));
        let [from, to] = [1, 2].map(types::RulesetVersion);
        for (supported, count, expected) in [(13, 1_u32, false), (14, 0, false), (14, 1, true)] {
            format.set(supported);
            let advance =
                Advance { corpus: CorpusId(1), ruleset: RulesetId(1), from, to, segments: (0..count).collect() };
            assert_eq!(planning.finish_advance(&state, advance).is_some(), expected);
        }
    }

    #[test]
    fn in_flight_work_is_reserved_and_rejected_work_is_replanned() {
        let (state, mut sessions, _stream) = fixture(3);
        let mut planning = Planning::new(&state, Arc::default());
        let planned = planning.plan(&state, Timestamp(2), &mut sessions);
        let [(Command::GrantLeases { .. }, grants)] = planned.as_slice() else { panic!("{planned:?}") };
        assert_eq!(grants.len(), 2);
        assert_eq!(sessions.free(), [FreeSlots { session: SESSION, slots: 1 }]);
        assert_eq!(planning.plan(&state, Timestamp(2), &mut sessions), [], "nothing has changed");
        planning.wake();
        assert_eq!(planning.plan(&state, Timestamp(2), &mut sessions), [], "both grants are in flight");
        planning.on_grant_applied(&state, &grants[1], None);
        let replanned = planning.plan(&state, Timestamp(2), &mut sessions);
        assert_eq!(replanned[0].1, [grants[1].clone()]);
    }

    #[test]
    fn backfill_result_is_refused_while_a_member_cannot_read_it() {
        let (state, format) = (State::default(), Arc::<NegotiatedVersion>::default());
        let planning = Planning::new(&state, Arc::clone(&format));
        let is_premature = |identity_level| {
            let (lease, result) = (LeaseId { index: 1, slot: 0 }, IndexResult::Done { format: 1, identity_level });
            planning.is_premature(&state, &Command::SettleIndex { lease, result })
        };
        let levels = [None, Some(types::IdentityLevel::WRITTEN)];
        for (supported, expected) in [(10, [true, true]), (11, [false, true]), (12, [false, false])] {
            format.set(supported);
            assert_eq!(levels.map(is_premature), expected);
        }
    }

    #[test]
    fn uses_compact_grants_once_all_members_support_them() {
        let (state, mut sessions, _stream) = fixture(1);
        let format = Arc::<NegotiatedVersion>::default();
        let mut planning = Planning::new(&state, Arc::clone(&format));
        format.set(COMPACT_FORMAT);
        let planned = planning.plan(&state, Timestamp(2), &mut sessions);
        let [(command, _)] = planned.as_slice() else { panic!("{planned:?}") };
        assert_eq!(command.format(), COMPACT_FORMAT);
        let mut after = state.clone();
        let events = after.apply(Stamp { index: 9, at: Timestamp(2), first_slot: 0 }, command.clone());
        assert!(matches!(events.as_slice(), [Event::LeaseGranted { .. }]), "{events:?}");
        format.set(0);
        let planning = Planning::new(&after, format);
        assert!(planning.supports_compact(&after), "the log already has this format");
    }

    #[test]
    fn scan_is_withheld_if_its_corpus_gains_a_starting_dataset_after_planning() {
        let (mut state, mut sessions, _stream) = fixture(1);
        let mut planning = Planning::new(&state, Arc::default());
        planning.set_datasets(SESSION, Some(worker_datasets(&[], &["known"])));
        let (command, _) = planning.plan(&state, Timestamp(2), &mut sessions).remove(0);
        state.apply(Stamp { index: 9, at: Timestamp(2), first_slot: 0 }, command);
        let (lease, _) = state.leases().next().unwrap();
        assert!(!planning.is_unfit_for(&state, lease));
        set_datasets(&mut state, 10, &["known"]);
        assert!(planning.is_unfit_for(&state, lease));
    }
}
