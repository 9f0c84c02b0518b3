//! Tests for corpora with archives on: receipts, rescans and workers of older releases.

use types::{
    ArchiveLimits, ArchiveProblem, CorpusId, CorpusSpec, Exception, FileOrdinal, RulesetId, SegmentArchives, Tenant,
    Unpacker,
};

use crate::{
    ARCHIVES_FORMAT, ArchiveRescans, AttemptResult, CONTAINERS_FORMAT, Capabilities, Command, Event,
    FAILED_ATTEMPTS_LIMIT, HuntState, HuntView, RescanScope, RetryTimers, RulesetState, ScanDone,
    tests::harness::{Job, Scenario, clean, failed, listed_archive, target},
};

const OLD: Unpacker = Unpacker { formats_version: 1, passwords_id: 1 };
const NEW_PASSWORDS: Unpacker = Unpacker { passwords_id: 2, ..OLD };
const NEW_FORMATS: Unpacker = Unpacker { formats_version: 2, ..OLD };
const DEEPER: ArchiveLimits = ArchiveLimits { max_depth: 9, ..ArchiveLimits::DEFAULT };
const CONTAINERS: ArchiveLimits = ArchiveLimits { max_container_bytes: 32 << 30, ..ArchiveLimits::DEFAULT };

/// The problems of files 0 to 5. File 0 has a finding, and file 6 is a plain file that timed out.
const PROBLEMS: [ArchiveProblem; 6] = [
    ArchiveProblem::Encrypted,
    ArchiveProblem::Encrypted,
    ArchiveProblem::Unsupported,
    ArchiveProblem::Damaged,
    ArchiveProblem::DepthLimit,
    ArchiveProblem::MemberSizeLimit,
];

/// One hunt over one segment of 10 files.
struct Fixture {
    scenario: Scenario,
    corpus: CorpusId,
    rules: RulesetId,
    /// The exception of file 6.
    plain: Exception,
}

impl Fixture {
    /// Starts with archives on, one worker named `a`, and nothing scanned.
    fn new() -> Self {
        let (mut scenario, corpus, rules) = Scenario::with_segments(1);
        scenario.lose("lister");
        let mut fixture = Self { scenario, corpus, rules, plain: Exception::TimedOut };
        fixture.set_archives(Some(ArchiveLimits::DEFAULT));
        fixture.attach("a", OLD);
        fixture
    }

    fn scanned() -> Self {
        let mut fixture = Self::new();
        assert_eq!(fixture.run("a", OLD), Some(vec![]));
        fixture
    }

    fn spec(&self) -> CorpusSpec {
        self.scenario.state.corpus(self.corpus).unwrap().spec.clone()
    }

    fn put(&mut self, spec: CorpusSpec) -> Vec<Event> {
        let key = self.scenario.state.corpus(self.corpus).unwrap().key.clone();
        self.scenario.commit(Command::PutCorpus { key, spec })
    }

    fn set_archives(&mut self, archives: Option<ArchiveLimits>) -> Vec<Event> {
        self.put(CorpusSpec { archives, ..self.spec() })
    }

    fn attach(&mut self, worker: &str, unpacker: Unpacker) {
        let session = self.scenario.session(worker);
        self.scenario.archive_rescans.attach(session, None, Some(unpacker));
    }

    fn upgrade(&mut self, worker: &str) {
        let session = self.scenario.session(worker);
        self.scenario.planner.set_capabilities(session, Capabilities { containers: true, ..Capabilities::default() });
    }

    fn hunt(&self) -> HuntView {
        self.scenario.hunt(self.corpus, self.rules, 1)
    }

    /// Commits the rescans that are due, and grants a job if there is one.
    fn start(&mut self, worker: &str) -> Option<Job> {
        for command in self.scenario.archive_rescans.take_due(&self.scenario.state) {
            self.scenario.commit(command);
        }
        self.scenario.grant_to(worker)
    }

    fn repeated(&self, job: &Job) -> Vec<u32> {
        let (coverage, corpus) =
            (self.scenario.coverage(self.corpus, self.rules), self.scenario.state.corpus(self.corpus));
        coverage.files_to_repeat(job.segment(), &job.targets()[0], corpus.unwrap()).iter().map(|file| file.0).collect()
    }

    /// Returns the result of a worker that solves none of the problems.
    fn result(&self, job: &Job, unpacker: Unpacker) -> ScanDone {
        let prior = self.scenario.coverage(self.corpus, self.rules).archives_of(job.segment()).cloned();
        let mut archives = prior.unwrap_or(SegmentArchives { files: 1, members: 100, ..SegmentArchives::default() });
        let (spec, repeated) = (self.spec(), self.repeated(job));
        for (file, problem) in (0..).zip(PROBLEMS) {
            if job.targets()[0].from.is_none() || repeated.contains(&file) {
                let mut archive = listed_archive(&[problem], spec.archives.unwrap(), unpacker);
                archive.settings.max_member_bytes = spec.max_file_bytes;
                archives.listed.insert(FileOrdinal(file), archive);
            }
        }
        let exceptions = PROBLEMS.map(ArchiveProblem::exception).into_iter().chain([self.plain]);
        let excepted = (0..).map(FileOrdinal).zip(exceptions).skip(1).collect();
        ScanDone { matched: 1, findings: 1, excepted, archives: Some(archives), ..ScanDone::default() }
    }

    /// Runs the next job, and returns the files that it repeats.
    fn run(&mut self, worker: &str, unpacker: Unpacker) -> Option<Vec<u32>> {
        let job = self.start(worker)?;
        let (repeated, done) = (self.repeated(&job), self.result(&job, unpacker));
        self.scenario.settle(&job, &AttemptResult::Done(done));
        assert_eq!(self.scenario.coverage(self.corpus, self.rules).attempts().count(), 0, "the result is accepted");
        Some(repeated)
    }

    /// Asserts that exactly these files are rescanned, once, and that the receipt then counts each file once.
    #[track_caller]
    fn expect_rescan(&mut self, worker: &str, unpacker: Unpacker, files: &[u32]) {
        assert_eq!(self.run(worker, unpacker).as_deref(), Some(files));
        assert_eq!(self.run(worker, unpacker), None);
        let HuntView { state, archives, .. } = self.hunt();
        assert_eq!((state, archives.files, archives.members, archives.incomplete), (HuntState::CaughtUp, 7, 118, 6));
    }
}

#[test]
fn receipt_counts_matched_and_excepted_archives() {
    let HuntView { outcomes, archives, .. } = Fixture::scanned().hunt();
    assert_eq!((outcomes.matched, outcomes.clean, outcomes.unreadable, outcomes.too_large), (1, 3, 3, 2));
    assert_eq!((archives.enabled, archives.files, archives.incomplete), (true, 7, 6));
    assert_eq!(archives.problems[&ArchiveProblem::Encrypted], 2);
}

#[test]
fn higher_limit_rescans_the_archives_that_reached_it() {
    let mut fixture = Fixture::scanned();
    fixture.set_archives(Some(ArchiveLimits { max_depth: 7, max_members: 200_000, ..ArchiveLimits::DEFAULT }));
    assert_eq!(fixture.run("a", OLD), None);
    fixture.set_archives(Some(ArchiveLimits::DEFAULT));
    assert_eq!(fixture.run("a", OLD), None, "the archive has already been scanned with this depth");
    fixture.set_archives(Some(DEEPER));
    assert_eq!(ArchiveRescans::due_by_limits(&fixture.scenario.state, fixture.corpus).len(), 1);
    fixture.expect_rescan("a", OLD, &[4]);
    fixture.put(CorpusSpec { max_file_bytes: 1 << 31, ..fixture.spec() });
    fixture.expect_rescan("a", OLD, &[5]);
}

#[test]
fn higher_container_limit_rescans_once_and_only_on_a_new_worker() {
    let mut fixture = Fixture::scanned();
    fixture.set_archives(Some(CONTAINERS));
    assert_eq!((fixture.scenario.state.format(), fixture.run("a", OLD)), (CONTAINERS_FORMAT, None));
    fixture.upgrade("a");
    fixture.expect_rescan("a", OLD, &[5]);
    fixture.set_archives(Some(ArchiveLimits::DEFAULT));
    assert_eq!(fixture.run("a", OLD), None);
    assert_eq!(fixture.scenario.state.export(&Tenant::default()).0.format, CONTAINERS_FORMAT, "a result has the limit");
}

#[test]
fn container_with_all_members_is_read_again_only_for_a_higher_file_limit() {
    let mut fixture = Fixture::new();
    let job = fixture.start("a").unwrap();
    fixture.put(CorpusSpec { max_file_bytes: 1 << 30, archives: Some(CONTAINERS), ..fixture.spec() });
    assert!(fixture.scenario.planner.lacks_formats_for(&fixture.scenario.state, job.lease));
    let listed = [(FileOrdinal(0), listed_archive(&[ArchiveProblem::ContainerBytes], CONTAINERS, OLD))].into();
    let archives = Some(SegmentArchives { listed, ..SegmentArchives::default() });
    let excepted = vec![(FileOrdinal(0), Exception::TooLarge)];
    let done = AttemptResult::Done(ScanDone { excepted, archives, ..ScanDone::default() });
    fixture.scenario.settle(&job, &done);

    fixture.upgrade("a");
    let hunts = vec![(fixture.corpus, fixture.rules)];
    fixture.scenario.commit(Command::Rescan { hunts, scope: RescanScope::Incomplete });
    let job = fixture.start("a").unwrap();
    assert!(fixture.repeated(&job).is_empty());
    fixture.scenario.settle(&job, &done);

    let (state, corpus) = (&fixture.scenario.state, fixture.corpus);
    assert_eq!(state.search_gaps(corpus, fixture.rules), crate::SearchGaps::default());
    assert!(state.too_large_files(corpus, |_, _| true).is_empty());
    assert!(ArchiveRescans::due_by_limits(state, corpus).is_empty());
    fixture.put(CorpusSpec { max_file_bytes: 1 << 31, ..fixture.spec() });
    assert_eq!(ArchiveRescans::due_by_limits(&fixture.scenario.state, corpus).len(), 1);
}

#[test]
fn new_passwords_rescan_encrypted_archives_even_if_they_matched() {
    let mut fixture = Fixture::scanned();
    let session = fixture.scenario.session("a");
    fixture.scenario.archive_rescans.announce(session, NEW_PASSWORDS);
    fixture.expect_rescan("a", NEW_PASSWORDS, &[0, 1]);
}

#[test]
fn rollout_rescans_once_when_the_last_old_worker_leaves() {
    for (unpacker, files) in [(NEW_PASSWORDS, &[0, 1][..]), (NEW_FORMATS, &[2])] {
        let mut fixture = Fixture::scanned();
        fixture.attach("b", unpacker);
        assert_eq!(fixture.run("b", unpacker), None);
        fixture.scenario.lose("a");
        fixture.expect_rescan("b", unpacker, files);
        fixture.attach("a", OLD);
        assert_eq!(fixture.run("a", OLD), None, "workers that disagree cause no loop");
    }
}

#[test]
fn workers_of_other_tenants_do_not_count() {
    let mut fixture = Fixture::scanned();
    let other = fixture.scenario.session("other");
    fixture.scenario.archive_rescans.attach(other, Some("red".parse().unwrap()), Some(OLD));
    fixture.attach("a", NEW_PASSWORDS);
    fixture.expect_rescan("a", NEW_PASSWORDS, &[0, 1]);
}

#[test]
fn result_that_was_in_flight_under_old_settings_is_rescanned() {
    let mut fixture = Fixture::new();
    let job = fixture.start("a").unwrap();
    let done = fixture.result(&job, OLD);
    fixture.set_archives(Some(DEEPER));
    fixture.attach("a", NEW_PASSWORDS);
    assert_eq!(fixture.start("a"), None);
    fixture.scenario.settle(&job, &AttemptResult::Done(done));
    fixture.expect_rescan("a", NEW_PASSWORDS, &[0, 1, 4]);
}

#[test]
fn new_leader_waits_for_every_worker_and_then_continues() {
    let mut fixture = Fixture::scanned();
    fixture.attach("b", NEW_PASSWORDS);
    fixture.set_archives(Some(DEEPER));
    fixture.scenario.archive_rescans = ArchiveRescans::default();
    fixture.attach("b", NEW_PASSWORDS);
    assert_eq!(fixture.run("b", NEW_PASSWORDS), None, "the passwords of the other worker are unknown");
    fixture.attach("a", OLD);
    fixture.expect_rescan("b", NEW_PASSWORDS, &[4]);
}

#[test]
fn paused_hunt_is_rescanned_when_it_resumes() {
    let mut fixture = Fixture::scanned();
    fixture.scenario.set_state("rules", RulesetState::Paused);
    fixture.set_archives(Some(DEEPER));
    assert_eq!((fixture.run("a", OLD), fixture.hunt().pending_files), (None, 0));
    fixture.scenario.set_state("rules", RulesetState::Active);
    fixture.expect_rescan("a", OLD, &[4]);
}

#[test]
fn failing_rescan_ends_and_keeps_the_result() {
    let mut fixture = Fixture::scanned();
    let before = fixture.hunt();
    fixture.set_archives(Some(DEEPER));
    for _ in 0..2 * FAILED_ATTEMPTS_LIMIT {
        let job = fixture.start("a").unwrap();
        fixture.scenario.settle(&job, &failed());
        fixture.scenario.wait_ms(60_000);
    }
    assert_eq!(fixture.start("a"), None);
    assert_eq!((fixture.hunt().outcomes, fixture.hunt().archives), (before.outcomes, before.archives));
}

#[test]
fn periodic_retry_skips_archives() {
    let due = |fixture: &Fixture| fixture.scenario.state.due_retries(fixture.scenario.now().plus_ms(1), 1);
    assert_eq!(due(&Fixture::scanned()).0, []);

    let mut fixture = Fixture { plain: Exception::Unreadable, ..Fixture::new() };
    fixture.run("a", OLD);
    let (hunts, scope) = due(&fixture);
    fixture.scenario.commit(Command::Rescan { hunts, scope });
    fixture.expect_rescan("a", OLD, &[6]);
}

#[test]
fn container_without_temporary_space_is_retried_with_backoff() {
    const WAIT_MS: u64 = 100;
    let mut fixture = Fixture::new();
    fixture.upgrade("a");
    fixture.set_archives(Some(CONTAINERS));
    let mut timers = RetryTimers::default();
    let mut job = fixture.start("a").unwrap();
    let mut due = |scenario: &Scenario| timers.due(&scenario.state, scenario.now(), WAIT_MS);
    assert_eq!(due(&fixture.scenario).0, []);
    for delay_ms in [WAIT_MS, 2 * WAIT_MS] {
        let mut done = fixture.result(&job, OLD);
        // File 0 has a finding, and file 3 has none.
        for file in [0, 3].map(FileOrdinal) {
            let archive = listed_archive(&[ArchiveProblem::TemporarySpace], CONTAINERS, OLD);
            done.archives.as_mut().unwrap().listed.get_mut(&file).unwrap().problems = archive.problems;
        }
        fixture.scenario.settle(&job, &AttemptResult::Done(done));
        assert_eq!(due(&fixture.scenario).0, []);
        fixture.scenario.wait_ms(delay_ms - 10);
        assert_eq!(due(&fixture.scenario).0, []);
        fixture.scenario.wait_ms(10);
        let (hunts, scope) = due(&fixture.scenario);
        for command in fixture.scenario.state.container_retries(&hunts) {
            fixture.scenario.commit(command);
        }
        fixture.scenario.commit(Command::Rescan { hunts, scope });
        job = fixture.start("a").unwrap();
        assert_eq!(fixture.repeated(&job), [0, 3]);
    }
    fixture.scenario.settle(&job, &AttemptResult::Done(fixture.result(&job, OLD)));
    fixture.scenario.wait_ms(100 * WAIT_MS);
    assert_eq!(due(&fixture.scenario).0, []);
}

#[test]
fn requested_rescan_and_new_version_repeat_every_incomplete_archive() {
    let mut fixture = Fixture::scanned();
    let hunts = vec![(fixture.corpus, fixture.rules)];
    fixture.scenario.commit(Command::Rescan { hunts, scope: RescanScope::Incomplete });
    fixture.expect_rescan("a", OLD, &[0, 1, 2, 3, 4, 5, 6]);
    fixture.scenario.push("rules", &["a", "b"]);
    assert_eq!(fixture.run("a", OLD), Some(vec![0, 1, 2, 3, 4, 5, 6]));
}

#[test]
fn widening_a_running_rescan_restarts_it() {
    let too_large = RescanScope::Exceptions { kinds: vec![Exception::TooLarge], automatic: false };
    for (scope, files) in [(too_large, &[5, 6][..]), (RescanScope::Incomplete, &[0, 1, 2, 3, 4, 5, 6])] {
        let mut fixture = Fixture { plain: Exception::TooLarge, ..Fixture::new() };
        fixture.run("a", OLD);
        fixture.put(CorpusSpec { max_file_bytes: 1 << 31, ..fixture.spec() });
        let job = fixture.start("a").unwrap();
        assert_eq!(fixture.repeated(&job), [5]);

        let rescan = Command::Rescan { hunts: vec![(fixture.corpus, fixture.rules)], scope };
        fixture.scenario.commit(rescan.clone());
        assert_eq!(fixture.scenario.state.lease(job.lease), None);
        let job = fixture.start("a").unwrap();
        assert_eq!(fixture.repeated(&job), files);

        fixture.scenario.commit(rescan);
        assert!(fixture.scenario.state.lease(job.lease).is_some(), "the same request does not widen it again");
    }
}

#[test]
fn turning_archives_on_restarts_active_hunts_and_later_the_others() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let paused = scenario.push("paused", &["a"]);
    scenario.finish_all();
    scenario.set_state("paused", RulesetState::Paused);
    let mut fixture = Fixture { scenario, corpus, rules, plain: Exception::TimedOut };
    let receipt = |fixture: &Fixture, ruleset| {
        let hunt = fixture.scenario.hunt(corpus, ruleset, 1);
        (hunt.archives.enabled, hunt.outcomes.clean)
    };
    assert!(fixture.scenario.state.format() < ARCHIVES_FORMAT);

    fixture.set_archives(Some(ArchiveLimits::DEFAULT));
    assert_eq!(fixture.scenario.state.format(), ARCHIVES_FORMAT);
    assert_eq!([rules, paused].map(|ruleset| receipt(&fixture, ruleset)), [(true, 0), (false, 10)]);
    fixture.scenario.set_state("paused", RulesetState::Active);
    assert_eq!(receipt(&fixture, paused), (true, 0));
}

#[test]
fn turning_archives_off_ends_running_scans() {
    let mut fixture = Fixture::scanned();
    fixture.set_archives(Some(DEEPER));
    let job = fixture.start("a").unwrap();
    assert!(fixture.set_archives(None).contains(&Event::LeaseEnded { lease: job.lease, session: job.session }));
    assert_eq!(fixture.hunt().archives, types::ArchiveTotals::default());
    assert_eq!(fixture.start("a").unwrap().targets(), [target(fixture.rules, None, 1)]);
}

#[test]
fn older_worker_gets_no_job_and_its_result_is_never_clean() {
    let mut fixture = Fixture::new();
    let older = fixture.scenario.session("older");
    fixture.scenario.planner.set_archive_formats(older, 0);
    assert_eq!(fixture.scenario.grant_to("older"), None);
    for _ in 0..=FAILED_ATTEMPTS_LIMIT {
        let job = fixture.scenario.grant_to("a").unwrap();
        fixture.scenario.settle(&job, &clean());
        fixture.scenario.wait_ms(60_000);
    }
    assert_eq!(fixture.hunt().pending_files, 10);
}

#[test]
fn result_with_a_clean_incomplete_archive_is_rejected() {
    let mut fixture = Fixture::new();
    let job = fixture.start("a").unwrap();
    let done = ScanDone { matched: 0, findings: 0, ..fixture.result(&job, OLD) };
    fixture.scenario.settle(&job, &AttemptResult::Done(done));
    let error = fixture.scenario.state.retries(fixture.corpus, fixture.rules).unwrap().last_error;
    assert!(error.ends_with("an incomplete archive counts as clean"), "{error}");
}
