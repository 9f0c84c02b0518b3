//! Generates random command histories.
//!
//! A step is a kind and a seed, interpreted against the current state so that most commands are valid. The concrete
//! commands are recorded, so that a failure can be turned into a unit test.

use std::collections::VecDeque;

use testkit::Rng;
use types::{
    ArchiveLimits, ArchiveProblem, CorpusId, CorpusSelection, CorpusSpec, Digest, Exception, FileOrdinal, LeaseId,
    MAX_SEGMENT_FILES, Name, RuleFailures, RulesetId, RulesetVersion, SegmentArchives, SegmentDescriptor,
    SegmentOrdinal, SessionId, Skipped, Timestamp, Unpacker,
};

use super::{
    advance_history::advance_command,
    alert_history::{alert_command, feed_command, gone_command},
    dataset_history::{dataset_command, random_values},
    effects_history::effects_command,
    harness::{corpus_key, listed_archive, ruleset_key},
    policy_history::{add_optional_fields, analyst_command},
    query_history::{expire_query, query_command},
    quiet_history::with_options,
    scale_history::{discovery_result, expire, grant_job, report_index, settle_job, with_scale_settings},
};
use crate::{
    ApprovalCommand, AttemptResult, Author, Capabilities, Command, DeletedCorpus, DeletionCommand, Event, FreeSlots,
    Grant, ListingResult, NEWEST_FORMAT, Planner, Priority, QUERY_LIFETIME_MS, RescanScope, Reservations,
    RulesetResult, RulesetState, ScanDone, SetTriage, Share, Stamp, State, Target, TokenCommand, TriageState, Work,
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    PutCorpus,
    DeleteCorpus,
    Approvals,
    Push,
    SetState,
    Open,
    End,
    Plan,
    Commit,
    InvalidGrant,
    SettleScan,
    SettleListing,
    SettleEndedLease,
    AllocateNode,
    Rescan,
    SetShare,
    Retention,
    Triage,
    Tokens,
    Alerts,
    Feeds,
    GrantJob,
    SettleJob,
    Expire,
    RaiseFormats,
    /// Replaces a shared manifest, or records a lost one.
    RepairManifest,
    /// Advances segments, or pushes a version that allows it.
    Advance,
    /// A command of log format 12. From the first one on, other commands and workers use that format too.
    Format12,
    /// Gives a corpus a container size limit. Its results then have the problems of containers.
    Containers,
    /// Compares replaced findings, or prepares for that.
    Effects,
    Query,
    /// Waits for the lifetime of a query, and deletes one that has expired.
    ExpireQuery,
    /// Changes a corpus's datasets, their versions or its checks.
    Datasets,
    /// Pushes a version that is quiet or accepts losses.
    Quiet,
    /// Deletes a corpus but keeps its results, brings one back, or discards one.
    Deletion,
}

/// The simulated leader's state between steps: its planner, grants in flight and clock.
pub(super) struct Leader {
    planner: Planner,
    reservations: Reservations,
    in_flight: VecDeque<Vec<Grant>>,
    ended: Vec<LeaseId>,
    index: u64,
    at: Timestamp,
    uses_format_12: bool,
}

impl Leader {
    pub(super) fn new() -> Self {
        Self {
            planner: Planner::default(),
            reservations: Reservations::default(),
            in_flight: VecDeque::new(),
            ended: Vec::new(),
            index: 0,
            at: Timestamp(10_000),
            uses_format_12: false,
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.at
    }

    /// Generates the next command. Ended leases are remembered, in order to generate late results for them.
    pub(super) fn step(&mut self, state: &State, kind: Kind, seed: u64) -> (Stamp, Command) {
        let rng = &mut Rng::new(seed);
        self.ended.extend(state.leases().map(|(id, _)| id));
        if matches!(kind, Kind::ExpireQuery) {
            self.at = self.at.plus_ms(QUERY_LIFETIME_MS);
        }
        let stamp = self.stamp(rng);
        let mut command = self.command(state, kind, rng);
        if self.uses_format_12 {
            add_optional_fields(&mut command, rng);
        }
        (stamp, command)
    }

    /// Advances the log and the clock.
    pub(super) fn stamp(&mut self, rng: &mut Rng) -> Stamp {
        self.index += 1 + u64::from(rng.below_u32(2));
        self.at = match rng.below_u32(60) {
            0 => Timestamp(self.at.0.saturating_sub(5_000)), // another leader, with a slow clock
            1 => self.at.plus_ms(100_000),
            n => self.at.plus_ms(u64::from(n) * 30),
        };
        Stamp { index: self.index, at: self.at, first_slot: rng.below_u32(3) }
    }

    fn command(&mut self, state: &State, kind: Kind, rng: &mut Rng) -> Command {
        match kind {
            Kind::Containers => set_containers(state, rng),
            Kind::Datasets if rng.one_in(4) => gap_command(state, rng),
            Kind::Datasets => dataset_command(state, rng),
            Kind::Effects => effects_command(state, rng),
            Kind::Query => query_command(state, rng),
            Kind::ExpireQuery => expire_query(state, self.at, rng).unwrap_or_else(|| query_command(state, rng)),
            Kind::PutCorpus => put_corpus(rng),
            Kind::DeleteCorpus => Command::DeleteCorpus { key: corpus_key(rng.pick(&["a/x", "a/y", "b/x", "b/y"])) },
            Kind::Deletion => deletion(state, rng),
            Kind::Approvals => Command::Approvals(approvals(state, rng)),
            Kind::Push => push(rng),
            Kind::Quiet => with_options(state, push(rng), rng),
            Kind::SetState => set_state(rng),
            Kind::Open => open(rng),
            Kind::End => end(state, rng),
            Kind::Plan if state.sessions().next().is_none() => open(rng),
            Kind::Plan => self.plan(state, rng),
            Kind::Commit => self.commit_next(rng),
            Kind::InvalidGrant => self.invalid_grants(state, rng),
            Kind::SettleScan => settle_scan(state, rng).unwrap_or_else(|| self.plan(state, rng)),
            Kind::SettleListing => settle_listing(state, rng).unwrap_or_else(|| self.plan(state, rng)),
            Kind::SettleEndedLease => self.settle_ended_lease(rng),
            Kind::AllocateNode => Command::AllocateNode,
            Kind::Rescan => rescan(state, rng),
            Kind::RaiseFormats => raise_formats(state, rng),
            Kind::RepairManifest => repair_manifest(state, rng),
            Kind::Advance => advance_command(state, rng).unwrap_or_else(|| push(rng)),
            Kind::Format12 => {
                self.uses_format_12 = true;
                state.sessions().for_each(|(session, _)| self.set_capabilities(session));
                analyst_command(state, rng)
            }
            Kind::SetShare => set_share(rng),
            Kind::Triage => set_triage(rng),
            Kind::Tokens => token_command(rng),
            Kind::Alerts if self.uses_format_12 && rng.one_in(6) => {
                Command::Alerts(gone_command(state, rng).unwrap_or_else(|| alert_command(state, rng)))
            }
            Kind::Alerts => Command::Alerts(alert_command(state, rng)),
            Kind::Feeds => Command::Feeds(feed_command(state, rng)),
            Kind::GrantJob => grant_job(state, rng).unwrap_or_else(|| open(rng)),
            Kind::SettleJob => settle_job(state, rng).unwrap_or_else(|| self.command(state, Kind::SettleListing, rng)),
            Kind::Expire => {
                expire(state, self.at, rng).unwrap_or_else(|| self.command(state, Kind::SettleListing, rng))
            }
            Kind::Retention => retention_command(state, self.at, rng),
        }
    }

    /// Passes the last command's events to the planner.
    pub(super) fn on_event(&mut self, state: &State, events: &[Event]) {
        for event in events {
            self.planner.on_event(state, event);
            if let Event::SessionOpened { session } = event {
                self.set_capabilities(*session);
            }
        }
    }

    /// Gives most workers every capability.
    fn set_capabilities(&mut self, session: SessionId) {
        if !session.index.is_multiple_of(5) {
            let identities = self.uses_format_12;
            self.planner.set_capabilities(
                session,
                Capabilities {
                    incremental: true,
                    index_format: 1,
                    yara_x: true,
                    backfills: identities,
                    identities,
                    large_segments: identities,
                    object_versions: identities,
                    compares: false,
                    containers: true,
                    large_files: true,
                    conventions: true,
                    dataset_values: true,
                },
            );
        }
    }

    /// Plans ahead of commit. Most plans commit immediately, and some are overtaken by other entries.
    fn plan(&mut self, state: &State, rng: &mut Rng) -> Command {
        let free: Vec<_> =
            state.sessions().map(|(session, _)| FreeSlots { session, slots: rng.below_u32(4) }).collect();
        self.planner.set_format(NEWEST_FORMAT);
        self.planner.want_look_ups(state.corpora().map(|(id, _)| id).filter(|_| rng.one_in(12)).collect());
        let mut uncached = self.planner.without_cache();
        let grants = self.planner.plan(state, &self.reservations, self.at, &free);
        assert_eq!(uncached.plan(state, &self.reservations, self.at, &free), grants, "the cached backlog is stale");
        if grants.is_empty() && self.in_flight.is_empty() {
            return settle_listing(state, rng).unwrap_or_else(|| push(rng)); // nothing pending: create work
        }
        for grant in &grants {
            self.reservations.reserve(&grant.work);
        }
        self.in_flight.push_back(grants);
        if rng.one_in(5) { Command::EndSessions { sessions: Vec::new() } } else { self.commit_next(rng) }
    }

    fn commit_next(&mut self, rng: &mut Rng) -> Command {
        let Some(grants) = self.in_flight.pop_front() else {
            return open(rng);
        };
        for grant in &grants {
            self.reservations.release(&grant.work);
        }
        match rng.one_in(2).then(|| Command::compact_grants(grants.clone()).pop()).flatten() {
            Some((compact, _)) => compact, // any other command is never proposed
            None => Command::GrantLeases { grants },
        }
    }

    fn invalid_grants(&mut self, state: &State, rng: &mut Rng) -> Command {
        let sessions: Vec<_> = state.sessions().map(|(session, _)| session).collect();
        let Some(session) = rng.try_pick(&sessions) else {
            return open(rng);
        };
        let free = [FreeSlots { session, slots: 3 }];
        let mut grants = self.planner.clone().plan(state, &Reservations::default(), self.at, &free);
        if let Some(first) = grants.first().cloned() {
            grants.push(first); // a duplicate
        }
        for grant in &mut grants {
            corrupt(grant, state, rng);
        }
        Command::GrantLeases { grants }
    }

    fn settle_ended_lease(&mut self, rng: &mut Rng) -> Command {
        let unknown = LeaseId { index: u64::MAX, slot: u32::MAX };
        let lease = rng.try_pick(&self.ended).unwrap_or(unknown);
        let result = |to| RulesetResult {
            ruleset: RulesetId(1),
            to: RulesetVersion(to),
            outcome: done_result(matching_files(1), 0, 0),
        };
        match rng.below_u32(3) {
            0 => Command::SettleAttempt { lease, results: vec![result(1), result(2)] },
            1 => Command::AppendSegments { lease, segments: vec![segment(rng)], gone: Vec::new() },
            _ => Command::SettleListing { lease, result: ListingResult::Done { skipped: Skipped::default() } },
        }
    }
}

fn corrupt(grant: &mut Grant, state: &State, rng: &mut Rng) {
    if rng.one_in(16) {
        grant.session = SessionId { index: rng.next_u64(), slot: 0 };
    }
    let Work::Scan { corpus, segment, targets } = &mut grant.work else {
        return;
    };
    match rng.below_u32(9) {
        0 => *corpus = CorpusId(rng.pick(&[0, 1, 2, 3, u32::MAX])),
        1 => *segment = SegmentOrdinal(rng.pick(&[0, 1, 2, u32::MAX])),
        2 => targets.clear(),
        3 => targets.extend(targets.clone()),
        4 => targets.reverse(),
        5 => {
            targets.pop();
        }
        6 => targets.iter_mut().for_each(|target| target.to = RulesetVersion(rng.pick(&[0, 1, 2, u32::MAX]))),
        7 => targets.iter_mut().for_each(|target| target.from = Some(target.to)),
        _ => {
            let ids: Vec<_> = state.rulesets().map(|(id, _)| id).chain([RulesetId(u32::MAX)]).collect();
            let ruleset = rng.pick(&ids);
            targets.push(Target { ruleset, from: None, to: RulesetVersion(1) });
        }
    }
}

fn put_corpus(rng: &mut Rng) -> Command {
    let key = rng.pick(&["a/x", "a/y", "b/x"]);
    let url = if rng.one_in(12) { String::new() } else { format!("file:///{}", rng.below_u32(12) / 11) };
    let listing_interval_ms = rng.pick(&[0, 3_000, 20_000, 60_000, 60_000, u64::MAX]);
    let spec = CorpusSpec {
        url,
        max_file_bytes: rng.next_u64(),
        listing_interval_ms,
        datasets: vec![Name::new("known").unwrap(); if rng.one_in(12) { 2 } else { 0 }],
        archives: rng.one_in(2).then_some(ArchiveLimits::DEFAULT),
        ..CorpusSpec::default()
    };
    Command::PutCorpus { key: corpus_key(key), spec: with_scale_settings(spec, rng) }
}

fn deletion(state: &State, rng: &mut Rng) -> Command {
    let deleted: Vec<_> = state.deleted_corpora().map(DeletedCorpus::corpus).collect();
    let Some(corpus) = rng.try_pick(&deleted) else {
        let key = corpus_key(rng.pick(&["a/x", "a/y", "b/x"]));
        return Command::Deletion { key, command: DeletionCommand::Keep { keep_ms: rng.pick(&[5_000, 1 << 40]) } };
    };
    let key = corpus.key.clone();
    let spec = corpus.spec.clone();
    match rng.below_u32(8) {
        0 => Command::Deletion { key, command: DeletionCommand::Discard },
        1 | 2 => Command::Deletion { key, command: DeletionCommand::Expire },
        3 => Command::Approvals(ApprovalCommand::PutCorpus { key, spec, by: Author::Analyst }),
        _ => Command::PutCorpus { key, spec },
    }
}

fn set_containers(state: &State, rng: &mut Rng) -> Command {
    let corpora: Vec<_> = state.corpora().map(|(_, corpus)| corpus).collect();
    let Some(corpus) = rng.try_pick(&corpora) else { return put_corpus(rng) };
    let limits = ArchiveLimits { max_container_bytes: rng.pick(&[1, 1 << 30, 1 << 40]), ..ArchiveLimits::DEFAULT };
    let spec = CorpusSpec { max_file_bytes: 100, archives: Some(limits), ..corpus.spec.clone() };
    Command::PutCorpus { key: corpus.key.clone(), spec }
}

fn approvals(state: &State, rng: &mut Rng) -> ApprovalCommand {
    let author = |rng: &mut Rng| match rng.one_in(3) {
        true => Author::Curator { name: "cora".to_owned() },
        false => Author::Analyst,
    };
    if let Some((_, corpus)) = state.corpora().find(|(id, _)| state.is_suspended(*id)).filter(|_| !rng.one_in(3)) {
        let (tenant, url) = (corpus.key.tenant.clone(), corpus.spec.url.clone());
        return ApprovalCommand::Approve { tenant, url, by: "cora".to_owned() };
    }
    let Command::PutCorpus { key, spec } = put_corpus(rng) else { unreachable!() };
    let url = rng.pick(&["file:///", "file:///0/", "file:///0", "file:///0/.."]).to_owned();
    match rng.below_u32(10) {
        0..2 => ApprovalCommand::PutCorpus { key, spec, by: author(rng) },
        2 => ApprovalCommand::DeleteAnalystCorpus { key },
        3..6 => ApprovalCommand::Approve { tenant: key.tenant, url, by: "cora".to_owned() },
        6..9 => ApprovalCommand::Revoke { tenant: key.tenant, url },
        _ => ApprovalCommand::Adopt { corpora: state.corpora().map(|(id, _)| (id, author(rng))).collect() },
    }
}

pub(super) fn push(rng: &mut Rng) -> Command {
    let key = rng.pick(&["a/r", "a/s", "a/t", "b/r"]);
    let mask = rng.below_u32(32);
    let mut units: Vec<_> = (0..5_u8).filter(|bit| mask & (1 << bit) != 0).map(|bit| Digest::of(&[bit])).collect();
    units.sort();
    if rng.one_in(15) {
        units.reverse();
    }
    let corpora = match rng.below_u32(6) {
        0 => CorpusSelection::Named([Name::new("x").unwrap()].into()),
        1 => CorpusSelection::Named([Name::new("y").unwrap(), Name::new("nowhere").unwrap()].into()),
        _ => CorpusSelection::All,
    };
    let digest = Digest::of(&mask.to_le_bytes());
    let priority = rng.pick(&[Priority::Sweep, Priority::Sweep, Priority::Urgent, Priority::Background]);
    Command::PutRuleset {
        key: ruleset_key(key),
        digest,
        units,
        corpora,
        source_bytes: u64::from(mask),
        priority,
        engine: types::Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        uses_known_bad: false,
        by: None,
    }
}

fn rescan(state: &State, rng: &mut Rng) -> Command {
    let known =
        state.corpora().flat_map(|(corpus, _)| state.coverage_of(corpus).map(move |(ruleset, _)| (corpus, ruleset)));
    let known: Vec<_> = known.chain([(CorpusId(u32::MAX), RulesetId(1))]).collect();
    if rng.one_in(4) {
        let (corpus, ruleset) = rng.pick(&known);
        let files = |rng: &mut Rng| (0..12).filter(|_| rng.one_in(2)).map(FileOrdinal).collect();
        let segments = (0..8).map(|_| (SegmentOrdinal(rng.below_u32(6)), files(rng))).collect();
        return Command::RescanArchives { corpus, ruleset, segments };
    }
    if rng.one_in(4) {
        let (corpus, ruleset) = rng.pick(&known);
        let segments = (0..rng.below_u32(4)).map(|_| SegmentOrdinal(rng.below_u32(6))).collect();
        return Command::Repair {
            corpus,
            rescan: vec![(ruleset, segments)],
            list_now: rng.one_in(2),
            lost_identities: Vec::new(),
        };
    }
    let scope = match rng.below_u32(5) {
        4 => RescanScope::Missing,
        0 => RescanScope::Everything { before: Timestamp(rng.pick(&[u64::MAX, u64::MAX, 20_000])) },
        1 => RescanScope::Exceptions { kinds: Exception::ALL.to_vec(), automatic: false },
        2 => RescanScope::Incomplete,
        _ => RescanScope::Exceptions { kinds: vec![rng.pick(&Exception::ALL)], automatic: true },
    };
    Command::Rescan { hunts: (0..=rng.below_u32(2)).filter_map(|_| rng.try_pick(&known)).collect(), scope }
}

fn raise_formats(state: &State, rng: &mut Rng) -> Command {
    let known = state.corpora().map(|(id, corpus)| (id, corpus.archive_formats));
    let known: Vec<_> = known.chain([(CorpusId(u32::MAX), 0)]).collect();
    let (corpus, current) = rng.pick(&known);
    Command::RaiseArchiveFormats { corpus, version: rng.pick(&[0, current + 1, current + 1, current + 2]) }
}

fn repair_manifest(state: &State, rng: &mut Rng) -> Command {
    let known = state.corpora().map(|(id, corpus)| (id, corpus.next_ordinal().0));
    let known: Vec<_> = known.chain([(CorpusId(u32::MAX), 0)]).collect();
    let (corpus, next) = rng.pick(&known);
    let segment = SegmentOrdinal(rng.below_u32(next + 1));
    if rng.one_in(3) {
        return Command::RecordLostManifests { corpus, segments: vec![segment] };
    }
    let manifest = Digest::of(format!("{corpus} {segment} {}", rng.below_u32(3)).as_bytes());
    Command::ReplaceManifests { corpus, manifests: vec![(segment, manifest)] }
}

fn set_share(rng: &mut Rng) -> Command {
    let tenant = rng.pick(&["a", "b"]).parse().unwrap();
    let weight = rng.pick(&[0, 1, 100, 100, 250, 10_000, 10_001]);
    let max_jobs = rng.pick(&[None, None, Some(0), Some(1), Some(3)]);
    Command::SetShare { tenant, share: Share { weight, max_jobs } }
}

fn set_triage(rng: &mut Rng) -> Command {
    let findings = (0..rng.below_u32(10)).map(|_| u128::from(rng.below_u32(14)) << 118).collect();
    let state = rng.pick(&[TriageState::New, TriageState::New, TriageState::InProgress, TriageState::FalsePositive]);
    let note = rng.pick(&[None, None, Some(0), Some(1), Some(45)]).map(|length| "n".repeat(length));
    let (tenant, user) = (rng.pick(&["a", "a", "a", "b"]).parse().unwrap(), rng.pick(&["analyst", "admin"]).to_owned());
    Command::SetTriage(SetTriage { tenant, findings, state, note, user })
}

fn token_command(rng: &mut Rng) -> Command {
    let (tenant, digest) = (rng.pick(&["a", "a", "a", "b"]).parse().unwrap(), Digest::of(&[rng.byte() % 5]));
    if rng.one_in(4) {
        return Command::Tokens(TokenCommand::Revoke { tenant, digest });
    }
    let (name, owner) = (rng.pick(&["export", "dashboard"]).to_owned(), rng.pick(&["analyst", "admin"]).to_owned());
    let role = rng.pick(&["viewer", "analyst"]).parse().unwrap();
    let lifetime_ms = rng.pick(&[5_000, 1 << 30, 1 << 30, 1 << 30, u64::MAX]);
    Command::Tokens(TokenCommand::Create {
        tenant,
        digest,
        name,
        owner,
        role,
        lifetime_ms,
        ingest_only: false,
        verdict_only: false,
    })
}

/// Returns the next retention command, or occasionally an invalid one.
fn retention_command(state: &State, now: Timestamp, rng: &mut Rng) -> Command {
    if !rng.one_in(3) {
        let after_ms = rng.pick(&[0, 0, 1_000]);
        return state.next_retention_command(now, after_ms).unwrap_or_else(|| push(rng));
    }
    let hunts = (0..3).map(|_| (CorpusId(1 + rng.below_u32(3)), RulesetId(1 + rng.below_u32(5)))).collect();
    if rng.one_in(3) {
        return Command::RecordEnded { hunts };
    }
    let versions = (0..4).map(|_| (RulesetId(1 + rng.below_u32(5)), RulesetVersion(rng.below_u32(5)))).collect();
    Command::DeleteExpired { hunts, versions }
}

fn set_state(rng: &mut Rng) -> Command {
    let key = rng.pick(&["a/r", "a/s", "a/t", "b/r", "b/s"]);
    let active = RulesetState::Active;
    let state = rng.pick(&[active, active, active, RulesetState::Paused, RulesetState::Retired]);
    Command::SetRulesetState { key: ruleset_key(key), state }
}

fn open(rng: &mut Rng) -> Command {
    let length = rng.pick(&[1, 2, 3, 4, 5, 6, 7, 8, 253, 254, 0]);
    Command::OpenSession { worker: "w".repeat(length) }
}

fn end(state: &State, rng: &mut Rng) -> Command {
    let live: Vec<_> = state.sessions().map(|(session, _)| session).collect();
    let mut sessions: Vec<_> = (0..=rng.below_u32(2)).filter_map(|_| rng.try_pick(&live)).collect();
    if rng.one_in(6) {
        sessions.push(SessionId { index: 0, slot: u32::MAX });
    }
    if state.format() >= crate::RETURNS_FORMAT && rng.one_in(2) {
        let mut jobs: Vec<_> = sessions.iter().copied().map(crate::ReturnedJobs::Session).collect();
        let leases: Vec<_> = state.leases().map(|(lease, _)| lease).collect();
        jobs.extend(rng.try_pick(&leases).map(crate::ReturnedJobs::Lease));
        if let Some(jobs) = rng.try_pick(&jobs) {
            return Command::ReturnJobs(jobs);
        }
    }
    Command::EndSessions { sessions }
}

fn settle_scan(state: &State, rng: &mut Rng) -> Option<Command> {
    let live: Vec<_> = state.leases().filter(|(_, lease)| matches!(lease.work, Work::Scan { .. })).collect();
    let (id, lease) = rng.try_pick(&live)?;
    let Work::Scan { corpus, segment, targets } = &lease.work else {
        return None;
    };
    let files = state.corpus(*corpus)?.segment(*segment)?.files;
    let max_container_bytes = state.corpus(*corpus)?.spec.max_container_bytes();
    let limits = ArchiveLimits { max_container_bytes, ..ArchiveLimits::DEFAULT };
    let mut results = Vec::new();
    for Target { ruleset, to, .. } in targets {
        let mut outcome = random_result(files, rng);
        if let AttemptResult::Done(done) = &mut outcome {
            let is_opened = state.coverage(*corpus, *ruleset)?.opens_archives() != rng.one_in(20);
            done.archives = is_opened.then(|| random_archives(files, done, limits, rng));
            report_index(done, files, rng);
            if state.corpus(*corpus)?.datasets.is_tracked() {
                done.values = random_values(state.corpus(*corpus)?, rng);
            }
            if state.format() >= crate::PACKED_FORMAT && done.matched > 0 {
                done.packed.insert(FileOrdinal(files / 2), done.matched);
            }
            if state.format() >= crate::PARTLY_SCANNED_FORMAT && done.matched > 0 && rng.one_in(2) {
                done.partly_scanned = vec![(FileOrdinal(rng.below_u32(files + 1)), rng.pick(&Exception::ALL))];
            }
            if let Some(previous) = state.coverage(*corpus, *ruleset)?.findings_of(*segment)
                && state.format() >= crate::UNCHANGED_FORMAT
                && !rng.one_in(3)
            {
                (done.unchanged, done.findings) = (true, previous.findings + u32::from(rng.one_in(10)));
            }
        }
        let result = RulesetResult { ruleset: *ruleset, to: *to, outcome };
        match rng.below_u32(24) {
            0 => {} // given back
            1 => results.extend([result.clone(), result]),
            2 => results.push(RulesetResult { ruleset: RulesetId(rng.below_u32(6)), ..result }),
            3 => results.push(RulesetResult { to: RulesetVersion(rng.below_u32(4)), ..result }),
            _ => results.push(result),
        }
    }
    let long = Command::SettleAttempt { lease: id, results };
    Some(if rng.one_in(2) { long.compact(Some(lease)) } else { long })
}

fn random_result(files: u32, rng: &mut Rng) -> AttemptResult {
    match rng.below_u32(16) {
        0..3 => AttemptResult::Failed { reason: "x".repeat(rng.below_u32(2) as usize * 600) },
        3 => AttemptResult::TransientFailure { reason: "storage unavailable".to_owned() },
        4 => done_result(malformed(files, rng), rng.next_u64(), 0),
        5 => done_result(consistent_files(files, rng), 0, u64::from(files) + 1),
        _ => {
            let rule_failures = if rng.one_in(3) { u64::from(rng.below_u32(files + 1)) } else { 0 };
            done_result(consistent_files(files, rng), u64::from(rng.below_u32(1_000)), rule_failures)
        }
    }
}

/// Returns archives for a result. They are occasionally inconsistent with it.
fn random_archives(files: u32, done: &ScanDone, limits: ArchiveLimits, rng: &mut Rng) -> SegmentArchives {
    let mut listed: Vec<_> = done.excepted.iter().map(|(file, _)| *file).filter(|_| rng.one_in(2)).collect();
    if done.matched > 0 || rng.one_in(20) {
        listed.push(FileOrdinal(if rng.one_in(20) { files } else { rng.below_u32(files) }));
    }
    let mut archives = SegmentArchives::default();
    // The last 3 problems need log format 14.
    let possible = if limits.max_container_bytes > 0 { &ArchiveProblem::ALL[8..] } else { &ArchiveProblem::ALL[..11] };
    for file in listed {
        let problems: Vec<_> = (0..rng.below_u32(3)).map(|_| rng.pick(possible)).collect();
        let unpacker = Unpacker { formats_version: 1, passwords_id: rng.below_u32(2) };
        archives.listed.insert(file, listed_archive(&problems, limits, unpacker));
    }
    if rng.one_in(2) {
        (archives.files, archives.members, archives.expanded_bytes) = (1, 7, rng.next_u64());
    }
    archives
}

type Files = (u32, u32, Vec<(u32, Exception)>);

fn done_result((matched, findings, excepted): Files, scanned_bytes: u64, rule_failures: u64) -> AttemptResult {
    let excepted: Vec<_> = excepted.into_iter().map(|(file, exception)| (FileOrdinal(file), exception)).collect();
    // Deliberately name a failed rule when no file has a failure. The state must ignore such names, because they are
    // not serialized in log entries.
    let rules =
        if rule_failures == 0 { [("slow".to_owned(), "too slow".to_owned())].into() } else { Default::default() };
    let rule_failures = RuleFailures { files: rule_failures, rules };
    let mut reasons = crate::Reasons::default();
    reasons.add("archived", excepted.iter().filter(|(_, it)| *it == Exception::Unreadable).map(|(file, _)| *file));
    AttemptResult::Done(ScanDone {
        matched,
        findings,
        excepted,
        scanned_bytes,
        reasons,
        rule_failures,
        ..ScanDone::default()
    })
}

fn matching_files(matched: u32) -> Files {
    (matched, matched, Vec::new())
}

fn consistent_files(files: u32, rng: &mut Rng) -> Files {
    let mut excepted = Vec::new();
    for file in 0..files.min(20) {
        if rng.one_in(10) {
            excepted.push((file, rng.pick(&Exception::ALL)));
        }
    }
    let matched = if rng.one_in(2) { 0 } else { rng.below_u32(files + 1 - u32::try_from(excepted.len()).unwrap()) };
    (matched, matched + rng.below_u32(2) * matched, excepted)
}

fn malformed(files: u32, rng: &mut Rng) -> Files {
    let gone = |file| (file, Exception::Gone);
    match rng.below_u32(6) {
        0 => (files + 1, files + 1, vec![]),
        1 => (u32::MAX, u32::MAX, vec![gone(0)]),
        2 => (0, 0, vec![gone(files)]),
        3 => (0, 0, vec![gone(0), gone(0)]),
        4 => (0, 0, vec![gone(u32::MAX), gone(0)]),
        _ => (1, 0, vec![]),
    }
}

fn gap_command(state: &State, rng: &mut Rng) -> Command {
    let key = |rng: &mut Rng| vec![rng.pick(b"abc")];
    let command = match rng.below_u32(4) {
        0 => {
            let paths = vec![types::UnreadablePath::directory(&key(rng), rng.pick(&["denied", "stale"]))];
            crate::GapCommand::RecordPaths { start: key(rng), end: Some(key(rng)), paths }
        }
        1 => crate::GapCommand::AcknowledgePaths,
        _ => crate::GapCommand::AcknowledgeFiles { rulesets: state.rulesets().map(|(id, _)| id).collect() },
    };
    Command::Gaps { corpus: types::CorpusId(1 + rng.below_u32(3)), command }
}

fn settle_listing(state: &State, rng: &mut Rng) -> Option<Command> {
    let adds_files = |work: &Work| matches!(work, Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. });
    let live: Vec<_> = state.leases().filter(|(_, lease)| adds_files(&lease.work)).collect();
    let (lease, job) = rng.try_pick(&live)?;
    let is_incremental = if matches!(job.work, Work::List { .. }) { rng.one_in(5) } else { !rng.one_in(30) };
    Some(match rng.below_u32(7) {
        0 => Command::SettleListing { lease, result: ListingResult::Failed { reason: "no bucket".to_owned() } },
        1..4 if is_incremental => Command::SettleListing { lease, result: discovery_result(&job.work, rng) },
        1 => {
            let skipped = Skipped { filtered: rng.next_u64(), ..Skipped::default() };
            let mounts = vec![types::Mount { key: Vec::new(), inode: rng.next_u64(), created_ns: None }];
            Command::SettleListing { lease, result: ListingResult::DoneWithMounts { skipped, mounts } }
        }
        2..4 => {
            let skipped = Skipped { special: rng.next_u64(), vanished: rng.next_u64(), ..Skipped::default() };
            Command::SettleListing { lease, result: ListingResult::Done { skipped } }
        }
        _ => Command::AppendSegments {
            lease,
            segments: (0..=rng.below_u32(5)).map(|_| segment(rng)).collect(),
            gone: (0..rng.below_u32(3)).map(|_| gone(rng)).collect(),
        },
    })
}

/// Picks a segment from a small set, so that duplicates occur.
fn segment(rng: &mut Rng) -> SegmentDescriptor {
    let manifest = Digest::of(&rng.below_u32(30).to_le_bytes());
    let files = match rng.below_u32(40) {
        0 => rng.pick(&[0, 4097, u32::MAX]),
        1 => u32::try_from(MAX_SEGMENT_FILES).unwrap(),
        _ => 1 + rng.below_u32(12),
    };
    let bytes = if rng.one_in(30) { u64::MAX } else { rng.next_u64() >> rng.pick(&[36, 40, 40, 40]) };
    SegmentDescriptor { manifest, files, bytes }
}

fn gone(rng: &mut Rng) -> (SegmentOrdinal, Vec<FileOrdinal>) {
    let segment = if rng.one_in(10) { u32::MAX } else { rng.below_u32(8) };
    if rng.one_in(3) {
        return (SegmentOrdinal(segment), (rng.below_u32(2)..12).map(FileOrdinal).collect());
    }
    let files = (0..rng.below_u32(4)).map(|_| if rng.one_in(10) { u32::MAX } else { rng.below_u32(12) });
    (SegmentOrdinal(segment), files.map(FileOrdinal).collect())
}
