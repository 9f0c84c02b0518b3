//! The harness for scenario tests: a state, a planner and a manual clock. It wraps the core's API, so that the API can
//! change without rewriting the tests.

use std::collections::BTreeMap;

use types::{
    AlertFormat, ArchiveLimits, ArchiveProblem, CorpusId, CorpusKey, CorpusSelection, CorpusSpec, DestinationKey,
    DestinationSpec, Digest, Engine, Exception, FileOrdinal, LeaseId, ListedArchive, Name, OutcomeCounts, OverrideSpec,
    RuleRef, RulesetId, RulesetKey, RulesetVersion, Sealed, SegmentArchives, SegmentDescriptor, SegmentOrdinal,
    SessionId, Skipped, Tenant, Timestamp, UnpackSettings, Unpacker,
};

use crate::{
    AlertCommand, AttemptResult, Command, Coverage, Destination, Event, FreeSlots, Grant, HuntView, ListingResult,
    OutboxEntry, Planner, PolicyChange, PolicyCommand, Priority, Rejection, Reservations, RulesetResult, RulesetState,
    ScanDone, Stamp, State, Target, TokenCommand, Work,
};

/// Listing interval of test corpora. It is long, so that listings do not interfere.
pub(super) const INTERVAL_MS: u64 = 3_600_000;

/// A job granted to a worker.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Job {
    pub(super) lease: LeaseId,
    pub(super) session: SessionId,
    pub(super) attempt: u32,
    pub(super) work: Work,
}

impl Job {
    pub(super) fn segment(&self) -> SegmentOrdinal {
        let Work::Scan { segment, .. } = self.work else { panic!("{self:?} is not a scan") };
        segment
    }

    pub(super) fn corpus(&self) -> CorpusId {
        self.work.corpus()
    }

    pub(super) fn targets(&self) -> &[Target] {
        let Work::Scan { targets, .. } = &self.work else { panic!("{self:?} is not a scan") };
        targets
    }

    /// Returns the same outcome for every target.
    pub(super) fn results(&self, outcome: &AttemptResult) -> Vec<RulesetResult> {
        let result =
            |target: &Target| RulesetResult { ruleset: target.ruleset, to: target.to, outcome: outcome.clone() };
        self.targets().iter().map(result).collect()
    }
}

pub(super) struct Scenario {
    pub(super) state: State,
    pub(super) planner: Planner,
    pub(super) rechecks: crate::Rechecks,
    pub(super) archive_rescans: crate::ArchiveRescans,
    pub(super) stalls: crate::StallDetector,
    /// The committed commands.
    pub(super) log: Vec<(Stamp, Command)>,
    index: u64,
    now: Timestamp,
    sessions: BTreeMap<String, SessionId>,
    segments_created: u64,
    events: Vec<Event>,
}

impl Scenario {
    pub(super) fn new() -> Self {
        Self {
            state: State::default(),
            planner: Planner::default(),
            rechecks: crate::Rechecks::default(),
            archive_rescans: crate::ArchiveRescans::default(),
            stalls: crate::StallDetector::default(),
            log: Vec::new(),
            index: 0,
            now: Timestamp(1_000_000),
            sessions: BTreeMap::new(),
            segments_created: 0,
            events: Vec::new(),
        }
    }

    /// Sets up a listed corpus of `count` segments with 10 files each, and one ruleset that hunts in it.
    pub(super) fn with_segments(count: usize) -> (Self, CorpusId, RulesetId) {
        let mut scenario = Self::new();
        let corpus = scenario.put_corpus("files");
        scenario.list(corpus, &vec![10; count]);
        let ruleset = scenario.push("rules", &["a"]);
        (scenario, corpus, ruleset)
    }

    /// Like [`Self::with_segments`], but the corpus opens archives, and every segment has a result without findings.
    pub(super) fn with_scanned_archives(count: usize) -> (Self, CorpusId, RulesetId) {
        let (mut scenario, corpus, ruleset) = Self::with_segments(count);
        scenario.open_archives(corpus);
        (0..count).for_each(|_| scenario.scan_next(&opened(0)));
        ["lister", "scanner"].into_iter().for_each(|worker| scenario.lose(worker));
        (scenario, corpus, ruleset)
    }

    pub(super) fn open_archives(&mut self, corpus: CorpusId) {
        let stored = self.state.corpus(corpus).expect("the corpus exists").clone();
        let spec = CorpusSpec { archives: Some(ArchiveLimits::DEFAULT), ..stored.spec };
        self.commit(Command::PutCorpus { key: stored.key, spec });
    }

    pub(super) fn now(&self) -> Timestamp {
        self.now
    }

    pub(super) fn wait_ms(&mut self, ms: u64) {
        self.now = self.now.plus_ms(ms);
    }

    /// Commits a command and queues its events for [`Scenario::expect`].
    pub(super) fn submit(&mut self, command: Command) {
        let events = self.commit(command);
        self.events.extend(events);
    }

    /// Commits a command and returns its events.
    pub(super) fn commit(&mut self, command: Command) -> Vec<Event> {
        self.index += 1;
        let stamp = Stamp { index: self.index, at: self.now, first_slot: 0 };
        self.log.push((stamp, command.clone()));
        let events = self.state.apply(stamp, command);
        for event in &events {
            self.planner.on_event(&self.state, event);
            self.rechecks.on_event(&self.state, event);
            self.stalls.on_event(&self.state, event, self.now);
            self.archive_rescans.on_event(&self.state, event);
        }
        events
    }

    /// Commits a command and returns why it was rejected.
    pub(super) fn rejection(&mut self, command: Command) -> Rejection {
        self.commit(Command::EndSessions { sessions: Vec::new() }); // advance the state's clock first
        let before = self.state.clone();
        match self.commit(command).as_slice() {
            [Event::Rejected { rejection }] => {
                assert_eq!(self.state, before, "a rejected command must not change the state");
                rejection.clone()
            }
            events => panic!("not rejected: {events:?}"),
        }
    }

    /// Asserts that exactly these events were queued since the last call, in this order.
    #[track_caller]
    pub(super) fn expect<const N: usize>(&mut self, events: [Event; N]) {
        assert_eq!(std::mem::take(&mut self.events), events);
    }

    #[track_caller]
    pub(super) fn expect_no_events(&mut self) {
        self.expect([]);
    }

    pub(super) fn put_corpus(&mut self, key: &str) -> CorpusId {
        self.put_corpus_listed_every(key, INTERVAL_MS)
    }

    pub(super) fn put_corpus_listed_every(&mut self, key: &str, listing_interval_ms: u64) -> CorpusId {
        let url = format!("file:///{key}");
        let spec = CorpusSpec { url, max_file_bytes: 1 << 30, listing_interval_ms, ..CorpusSpec::default() };
        match self.commit(Command::PutCorpus { key: corpus_key(key), spec }).as_slice() {
            [Event::CorpusPut { corpus, .. }] => *corpus,
            events => panic!("corpus not put: {events:?}"),
        }
    }

    /// Pushes sources of these units for all corpora of the tenant.
    pub(super) fn push(&mut self, key: &str, units: &[&str]) -> RulesetId {
        self.push_for(key, units, CorpusSelection::All)
    }

    pub(super) fn push_for(&mut self, key: &str, units: &[&str], corpora: CorpusSelection) -> RulesetId {
        match self.commit(push(key, units, corpora)).as_slice() {
            [Event::RulesetPut { ruleset, .. }] => *ruleset,
            events => panic!("ruleset not put: {events:?}"),
        }
    }

    pub(super) fn set_state(&mut self, key: &str, state: RulesetState) {
        let events = self.commit(Command::SetRulesetState { key: ruleset_key(key), state });
        assert!(matches!(events.as_slice(), [Event::RulesetStateSet { .. }, ..]), "{events:?}");
    }

    /// Returns a worker's session, opening it on first use.
    pub(super) fn session(&mut self, worker: &str) -> SessionId {
        if let Some(session) = self.sessions.get(worker) {
            return *session;
        }
        match self.commit(Command::OpenSession { worker: worker.to_owned() }).as_slice() {
            [Event::SessionOpened { session }] => {
                self.sessions.insert(worker.to_owned(), *session);
                *session
            }
            events => panic!("session not opened: {events:?}"),
        }
    }

    /// Ends the worker's session and queues the events. The next use opens a new session.
    pub(super) fn lose(&mut self, worker: &str) {
        let session = self.sessions.remove(worker).expect("the worker has a session");
        self.submit(Command::EndSessions { sessions: vec![session] });
    }

    /// Returns the grants that the planner chooses for one worker.
    pub(super) fn plan(&mut self, worker: &str, slots: u32) -> Vec<Grant> {
        let session = self.session(worker);
        self.planner.plan(&self.state, &Reservations::default(), self.now, &[FreeSlots { session, slots }])
    }

    /// Plans and grants one job.
    pub(super) fn grant_to(&mut self, worker: &str) -> Option<Job> {
        self.grant_many(worker, 1).pop()
    }

    /// Plans and grants up to `slots` jobs in one command.
    pub(super) fn grant_many(&mut self, worker: &str, slots: u32) -> Vec<Job> {
        let grants = self.plan(worker, slots);
        self.commit_grants(grants)
    }

    /// Plans and grants jobs for up to `slots` live slots.
    pub(super) fn grant_live(&mut self, worker: &str, slots: u32) -> Vec<Job> {
        let free = [FreeSlots { session: self.session(worker), slots }];
        let grants = self.planner.plan_live(&self.state, &Reservations::default(), self.now, &free);
        self.commit_grants(grants)
    }

    fn commit_grants(&mut self, grants: Vec<Grant>) -> Vec<Job> {
        let jobs: Vec<_> =
            self.commit(Command::GrantLeases { grants }).iter().map(|event| self.granted(event)).collect();
        for job in &jobs {
            self.planner.on_granted(&self.state, job.lease);
        }
        jobs
    }

    /// Grants the given work, bypassing the planner.
    pub(super) fn grant(&mut self, worker: &str, work: Work) -> Job {
        let session = self.session(worker);
        let events = self.commit(Command::GrantLeases { grants: vec![Grant { session, work }] });
        self.granted(&events[0])
    }

    fn granted(&self, event: &Event) -> Job {
        let Event::LeaseGranted { lease, session } = event else { panic!("not granted: {event:?}") };
        let live = self.state.lease(*lease).expect("a granted lease is in the state");
        assert_eq!(live.session, *session);
        Job { lease: *lease, session: *session, attempt: live.attempt, work: live.work.clone() }
    }

    /// Commits the same outcome for every target of the job, and queues the events.
    pub(super) fn settle(&mut self, job: &Job, outcome: &AttemptResult) {
        let results = job.results(outcome);
        self.submit(Command::SettleAttempt { lease: job.lease, results });
    }

    /// Commits every target as clean and asserts that this succeeds.
    #[track_caller]
    pub(super) fn finish(&mut self, job: &Job) {
        let events = self.commit(Command::SettleAttempt { lease: job.lease, results: job.results(&clean()) });
        let done = events.iter().filter(|event| matches!(event, Event::SegmentDone { .. })).count();
        assert_eq!((done, events.len()), (job.targets().len(), job.targets().len() + 1), "{events:?}");
    }

    /// Grants the next job and commits the same outcome for every target.
    pub(super) fn scan_next(&mut self, outcome: &AttemptResult) {
        let job = self.grant_to("scanner").expect("a segment is pending");
        self.commit(Command::SettleAttempt { lease: job.lease, results: job.results(outcome) });
    }

    pub(super) fn destination(&self, key: &str) -> &Destination {
        self.state.destination(&destination_key(key)).expect("the destination exists")
    }

    /// Returns a command that reports the receiver of a destination's current revision as gone.
    pub(super) fn report_gone(&self, key: &str) -> Command {
        let Destination { generation, revision, .. } = *self.destination(key);
        Command::Alerts(AlertCommand::Gone { key: destination_key(key), generation, revision })
    }

    /// Returns the entries in the default tenant's outbox.
    pub(super) fn entries(&self) -> Vec<OutboxEntry> {
        self.state.alerts(&Tenant::default()).expect("the tenant has a destination").entries().cloned().collect()
    }

    /// Reports the job's cost, as its worker would.
    pub(super) fn cost(&mut self, job: &Job, cost_ms: u64) {
        self.planner.record_cost(job.lease, cost_ms);
    }

    /// Grants and finishes jobs until there are none left. Returns their number.
    pub(super) fn finish_all(&mut self) -> usize {
        let mut jobs = 0;
        while let Some(job) = self.grant_to("finisher") {
            self.finish(&job);
            jobs += 1;
        }
        jobs
    }

    /// Runs a complete listing that finds one segment per entry of `files`, with that many files.
    pub(super) fn list(&mut self, corpus: CorpusId, files: &[u32]) {
        let listing = self.start_listing(corpus);
        self.append_segments(&listing, files);
        self.finish_listing(&listing);
    }

    pub(super) fn start_listing(&mut self, corpus: CorpusId) -> Job {
        self.grant("lister", Work::List { corpus })
    }

    pub(super) fn append_segments(&mut self, listing: &Job, files: &[u32]) {
        let segments = files.iter().map(|files| self.segment(*files)).collect();
        let events = self.commit(Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() });
        assert!(matches!(events.as_slice(), [Event::SegmentsAppended { .. }]), "{events:?}");
    }

    pub(super) fn finish_listing(&mut self, listing: &Job) {
        let result = ListingResult::Done { skipped: Skipped::default() };
        let events = self.commit(Command::SettleListing { lease: listing.lease, result });
        assert!(matches!(events.as_slice(), [Event::LeaseEnded { .. }, Event::ListingSettled { .. }]), "{events:?}");
    }

    /// Creates a segment with a unique manifest.
    pub(super) fn segment(&mut self, files: u32) -> SegmentDescriptor {
        self.segments_created += 1;
        SegmentDescriptor {
            manifest: Digest::of(&self.segments_created.to_le_bytes()),
            files,
            bytes: u64::from(files) * 100,
        }
    }

    pub(super) fn coverage(&self, corpus: CorpusId, ruleset: RulesetId) -> &Coverage {
        self.state.coverage(corpus, ruleset).expect("the ruleset hunts in the corpus")
    }

    #[track_caller]
    pub(super) fn hunt(&self, corpus: CorpusId, ruleset: RulesetId, version: u32) -> HuntView {
        let mut hunts = self.state.hunts();
        let hunt = hunts
            .find(|hunt| (hunt.corpus_id, hunt.ruleset_id, hunt.version.number.0) == (corpus, ruleset, version))
            .expect("the hunt exists");
        assert_eq!(hunt.stored_files, hunt.outcomes.total() + hunt.pending_files, "the receipt adds up");
        hunt
    }

    pub(super) fn receipt(&self, corpus: CorpusId, ruleset: RulesetId, version: u32) -> OutcomeCounts {
        self.hunt(corpus, ruleset, version).outcomes
    }
}

pub(super) fn corpus_key(key: &str) -> CorpusKey {
    let (tenant, name) = split(key);
    CorpusKey { tenant, name }
}

pub(super) fn ruleset_key(key: &str) -> RulesetKey {
    let (tenant, name) = split(key);
    RulesetKey { tenant, name }
}

pub(super) fn destination_key(key: &str) -> DestinationKey {
    let (tenant, name) = split(key);
    DestinationKey { tenant, name }
}

pub(super) fn destination_spec() -> DestinationSpec {
    DestinationSpec::new(AlertFormat::Json, "https://a.test".to_owned(), Sealed::new([1]))
}

pub(super) fn spec_with_header() -> DestinationSpec {
    DestinationSpec { header_names: vec!["x-api-key".to_owned()], ..destination_spec() }
}

pub(super) fn put_destination(key: &str, spec: DestinationSpec, approve: bool) -> Command {
    let (key, spec) = (destination_key(key), Box::new(spec));
    Command::Alerts(AlertCommand::Put { key, spec, by: "ada".to_owned(), approve, since: None })
}

/// Returns a command that adds an approved destination, which starts at `since`.
pub(super) fn put_destination_since(name: &str, since: Timestamp) -> Command {
    let key = destination_key(name);
    let spec = Box::new(destination_spec());
    Command::Alerts(AlertCommand::Put { key, spec, by: "ada".to_owned(), approve: true, since: Some(since) })
}

pub(super) fn create_token(ingest_only: bool) -> Command {
    let (tenant, digest, role) = (Tenant::default(), Digest::of(b"token"), "analyst".parse().unwrap());
    let (name, owner) = ("events".to_owned(), "ada".to_owned());
    Command::Tokens(TokenCommand::Create {
        tenant,
        digest,
        name,
        owner,
        role,
        lifetime_ms: 60_000,
        ingest_only,
        verdict_only: false,
    })
}

/// Parses `tenant/name`, or `name` in the default tenant.
fn split(key: &str) -> (Tenant, Name) {
    match key.split_once('/') {
        None => (Tenant::default(), Name::new(key).unwrap()),
        Some((tenant, name)) => (tenant.parse().unwrap(), Name::new(name).unwrap()),
    }
}

pub(super) fn push(key: &str, units: &[&str], corpora: CorpusSelection) -> Command {
    let mut digests: Vec<_> = units.iter().map(|unit| Digest::of(unit.as_bytes())).collect();
    digests.sort();
    let digest = Digest::of_parts(digests.iter().map(|digest| &digest.as_bytes()[..]));
    Command::PutRuleset {
        key: ruleset_key(key),
        digest,
        units: digests,
        corpora,
        source_bytes: 100,
        priority: Priority::default(),
        engine: Engine::Libyara,
        conventions: types::Conventions::Dragnet,
        uses_known_bad: false,
        by: None,
    }
}

pub(super) fn push_yara_x(key: &str) -> Command {
    let mut command = push(key, &["for YARA-X"], CorpusSelection::All);
    if let Command::PutRuleset { engine, .. } = &mut command {
        *engine = Engine::YaraX;
    }
    command
}

pub(super) fn scan(corpus: CorpusId, segment: u32, targets: &[Target]) -> Work {
    Work::Scan { corpus, segment: SegmentOrdinal(segment), targets: targets.to_vec() }
}

pub(super) fn target(ruleset: RulesetId, from: Option<u32>, to: u32) -> Target {
    Target { ruleset, from: from.map(RulesetVersion), to: RulesetVersion(to) }
}

pub(super) fn clean() -> AttemptResult {
    AttemptResult::Done(ScanDone::default())
}

/// Returns a result for a corpus that opens archives, in which `matched` files have one finding each.
pub(super) fn opened(matched: u32) -> AttemptResult {
    let archives = Some(SegmentArchives::default());
    AttemptResult::Done(ScanDone { matched, findings: matched, archives, ..ScanDone::default() })
}

pub(super) fn failed() -> AttemptResult {
    AttemptResult::Failed { reason: "rules do not compile".to_owned() }
}

pub(super) fn transient_failure() -> AttemptResult {
    AttemptResult::TransientFailure { reason: "storage unavailable".to_owned() }
}

/// Returns an archive with 3 scanned members in a test corpus.
pub(super) fn listed_archive(problems: &[ArchiveProblem], limits: ArchiveLimits, unpacker: Unpacker) -> ListedArchive {
    let settings = UnpackSettings { limits, max_member_bytes: 1 << 30, unpacker };
    let problems = problems.iter().copied().collect();
    ListedArchive { members: 3, expanded_bytes: 300, problems, detail: String::new(), settings, evidence: None }
}

pub(super) fn found(matched: u32, findings: u32, excepted: &[(u32, Exception)]) -> AttemptResult {
    let excepted = excepted.iter().map(|(file, exception)| (FileOrdinal(*file), *exception)).collect();
    AttemptResult::Done(ScanDone { matched, findings, excepted, scanned_bytes: 1_000, ..ScanDone::default() })
}

/// Returns the command that makes `rules` the disabled rules of the ruleset `rules`.
pub(super) fn disable_only(rules: &[&str]) -> Command {
    let spec = OverrideSpec { disabled: true, severity: None, reason: "noisy".to_owned() };
    let set = rules.iter().map(|rule| (RuleRef { rule: (*rule).to_owned(), namespace: None }, spec.clone())).collect();
    let change =
        PolicyChange::SetOverrides { ruleset: "rules".parse().unwrap(), set, clear: Vec::new(), managed: true };
    Command::Policy(PolicyCommand { tenant: Tenant::default(), user: "ada".to_owned(), change })
}

/// Returns a result in which each of `files` matched, but was not fully scanned.
pub(super) fn partly_scanned(files: &[(u32, Exception)]) -> AttemptResult {
    let partly_scanned: Vec<_> = files.iter().map(|(file, exception)| (FileOrdinal(*file), *exception)).collect();
    let matched = u32::try_from(files.len()).unwrap();
    AttemptResult::Done(ScanDone { matched, findings: matched, partly_scanned, ..ScanDone::default() })
}

/// Returns a result that keeps the segment's findings object.
pub(super) fn unchanged(matched: u32, findings: u32, excepted: &[(u32, Exception)]) -> AttemptResult {
    let AttemptResult::Done(done) = found(matched, findings, excepted) else { unreachable!() };
    AttemptResult::Done(ScanDone { unchanged: true, ..done })
}
