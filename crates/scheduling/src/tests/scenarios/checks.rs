//! Tests dataset revisions, the segments that they make unchecked, and the checks of those segments.

use types::{
    CorpusId, CorpusSpec, DatasetDeclaration, Exception, FileOrdinal, RulesetId, RulesetVersion, SegmentOrdinal, Tenant,
};

use super::merges::settle;
use crate::{
    Advance, AttemptResult, Capabilities, Command, CompactionResult, DATASETS_FORMAT, DatasetChange, DatasetCommand,
    DatasetVersions, Event, HuntState, Lane, PriorValues, ReplacementCause, RescanScope, RulesetState, ScanDone, Stall,
    StalledWork, State, TenantObject, ValuesObject, ValuesRef, ValuesResult, VersionChange, Work, WorkClass,
    invariants::{Invariants, Step},
    model::Model,
    tests::harness::{Job, Scenario, clean, destination_spec, failed, found, push, put_destination, scan, target},
};

const CORPUS: CorpusId = CorpusId(1);
const RULES: RulesetId = RulesetId(1);
const V1: RulesetVersion = RulesetVersion(1);

impl Scenario {
    /// Sets up `count` scanned segments in a corpus whose dataset `known` has the recorded version 1.
    fn with_recorded_values(count: usize) -> Self {
        let (mut scenario, ..) = Self::with_segments(count);
        scenario.accept(Command::EnableFormat(DATASETS_FORMAT));
        scenario.declare(&["known"]);
        scenario.publish("1");
        for _ in 0..count {
            let job = scenario.next_job().unwrap();
            scenario.report(&job, &clean(), scenario.current_values(ValuesObject::Written));
        }
        scenario
    }

    /// Sets up `count` segments that release 0.7 has scanned with the dataset `known`.
    fn with_unrecorded_values(count: usize) -> Self {
        let (mut scenario, ..) = Self::with_segments(count);
        scenario.declare(&["known"]);
        scenario.finish_all();
        scenario
    }

    /// Sets up a hunt with every kind of record. Its fields depend on `number`, which is from 1 to 3.
    pub(in crate::tests) fn with_dataset_checks(number: u32) -> Self {
        let (mut scenario, ..) = Self::with_segments(3);
        let name = format!("set{number}");
        scenario.wait_ms(number.into());
        scenario.push("plain", &["b"]);
        scenario.declare(&[&name]);
        scenario.finish_all();
        scenario.update(DatasetCommand::Exempt { rulesets: vec![(RulesetId(2), V1)] });
        scenario.record_version(&name, &format!("old{number}"), &[]);
        scenario.record_version(&name, &format!("new{number}"), &[2]);
        scenario.release_round();
        let job =
            scenario.grant("checker", scan(CORPUS, if number == 2 { 2 } else { 0 }, &[target(RULES, Some(1), 1)]));
        let values = ValuesResult {
            changed_files: number,
            started_findings: number,
            ended_findings: number,
            ..scenario.current_values(ValuesObject::Written)
        };
        scenario.report(&job, &found(1, 1, &[]), values);
        scenario.push("rules", &["a", "b"]);
        let job = scenario.grant("checker", scan(CORPUS, 1, &[target(RULES, Some(1), 2)]));
        scenario.report(&job, &clean(), scenario.current_values(ValuesObject::Written));
        if number == 3 {
            scenario.declare(&["set3:bad"]);
            let mut listed = push("known-bad", &["listed"], types::CorpusSelection::All);
            if let Command::PutRuleset { uses_known_bad, .. } = &mut listed {
                *uses_known_bad = true;
            }
            scenario.accept(listed);
        }
        scenario
    }

    fn declare(&mut self, datasets: &[&str]) {
        let stored = self.state.corpus(CORPUS).unwrap().clone();
        let declared: Vec<_> = datasets.iter().map(|text| text.parse().unwrap()).collect();
        let (datasets, dataset_roles) = DatasetDeclaration::split(&declared);
        self.accept(Command::PutCorpus {
            key: stored.key,
            spec: CorpusSpec { datasets, dataset_roles, ..stored.spec },
        });
    }

    fn update(&mut self, command: DatasetCommand) -> Vec<Event> {
        self.accept(Command::Datasets { corpus: CORPUS, command })
    }

    fn publish(&mut self, version: &str) {
        self.record_version("known", version, &[]);
    }

    fn record_version(&mut self, dataset: &str, version: &str, unaffected: &[u32]) {
        self.update(DatasetCommand::Record {
            after: self.datasets().revision(),
            versions: [(dataset.parse().unwrap(), version.to_owned())].into(),
            exempt: Vec::new(),
            unaffected: unaffected.iter().collect(),
        });
    }

    fn release_round(&mut self) -> Vec<Event> {
        self.update(DatasetCommand::Release { revision: self.datasets().revision(), rulesets: vec![RULES] })
    }

    /// Grants the next job to a worker that records values.
    fn next_job(&mut self) -> Option<Job> {
        let session = self.session("checker");
        self.planner.set_capabilities(session, Capabilities { dataset_values: true, ..Capabilities::default() });
        self.grant_to("checker")
    }

    /// Returns the report of a job whose lookups were all answered by the recorded versions.
    fn current_values(&self, object: ValuesObject) -> ValuesResult {
        ValuesResult { object, revision: Some(self.datasets().revision()), is_checked: true, ..ValuesResult::default() }
    }

    fn report(&mut self, job: &Job, outcome: &AttemptResult, values: ValuesResult) -> Vec<Event> {
        let AttemptResult::Done(done) = outcome.clone() else { panic!("only a result has values") };
        let results = job.results(&AttemptResult::Done(ScanDone { values: Some(values), ..done }));
        self.accept(Command::SettleAttempt { lease: job.lease, results })
    }

    /// Runs all jobs without a change, and returns their segments.
    fn check_all(&mut self) -> Vec<u32> {
        let mut segments = Vec::new();
        while let Some(job) = self.next_job() {
            self.report(&job, &clean(), self.current_values(ValuesObject::Empty));
            segments.push(job.segment().0);
        }
        segments
    }

    fn datasets(&self) -> &DatasetVersions {
        &self.state.corpus(CORPUS).unwrap().datasets
    }

    fn unchecked(&self) -> Vec<u32> {
        self.coverage(CORPUS, RULES).unchecked().iter().collect()
    }

    fn prior(&self, segment: u32) -> PriorValues {
        self.coverage(CORPUS, RULES).prior_values(SegmentOrdinal(segment))
    }

    /// Replays the log against the reference model and the invariants.
    #[track_caller]
    fn assert_consistent(&self) {
        let mut state = State::default();
        let mut model = Model::default();
        let mut invariants = Invariants::default();
        for (stamp, command) in &self.log {
            let before = state.clone();
            let events = state.apply(*stamp, command.clone());
            assert_eq!(events, model.apply(*stamp, command.clone()));
            assert_eq!(model.differences(&state), [""; 0], "{command:?}");
            let step = Step {
                before: &before,
                stamp: *stamp,
                command,
                events: &events,
                after: &state,
                grantable: None,
                now: stamp.at,
            };
            invariants.check(&step);
        }
    }
}

#[test]
fn new_version_keeps_the_receipt_and_waits_for_a_round() {
    let mut scenario = Scenario::with_recorded_values(3);
    let before = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((before.state, scenario.datasets().revision()), (HuntState::CaughtUp, 2));
    scenario.publish("1");
    assert_eq!((scenario.datasets().revision(), scenario.unchecked()), (2, vec![]));

    scenario.publish("2");
    let hunt = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((hunt.state, hunt.caught_up_at, hunt.unchecked_segments), (HuntState::Running, None, 3));
    assert_eq!(scenario.coverage(CORPUS, RULES).unchecked_files(scenario.state.corpus(CORPUS).unwrap()), 30);
    assert_eq!(scenario.next_job(), None);

    assert_eq!(scenario.release_round(), [Event::RescanScheduled { corpus: CORPUS, ruleset: RULES, segments: 3 }]);
    let hunt = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((hunt.outcomes.clean, hunt.pending_files, scenario.state.backlog().pending_segments), (30, 0, 3));
    assert_eq!(scenario.check_all(), [0, 1, 2]);
    assert_eq!(scenario.hunt(CORPUS, RULES, 1), before);
    scenario.assert_consistent();
}

#[test]
fn only_a_complete_check_at_the_current_revision_clears_the_mark() {
    let mut scenario = Scenario::with_recorded_values(4);
    scenario.publish("2");
    scenario.release_round();
    let complete = scenario.current_values(ValuesObject::Kept);
    let object = scenario.prior(0);
    for values in [
        complete,
        ValuesResult { revision: None, ..complete },
        ValuesResult { revision: Some(2), ..complete },
        ValuesResult { is_checked: false, ..complete },
    ] {
        let job = scenario.next_job().unwrap();
        scenario.report(&job, &clean(), values);
    }
    assert_eq!((scenario.unchecked(), scenario.prior(0)), (vec![1, 2, 3], object));
    assert_eq!(scenario.next_job(), None, "the round has ended");
    assert!(!scenario.coverage(CORPUS, RULES).is_checking(V1) && scenario.coverage(CORPUS, RULES).can_release(V1));

    scenario.push("rules", &["a", "b"]);
    assert_eq!((scenario.check_all(), scenario.unchecked()), (vec![0, 1, 2, 3], vec![1, 2, 3]));
    scenario.assert_consistent();
}

#[test]
fn scan_that_a_new_version_overtakes_is_unchecked() {
    let mut scenario = Scenario::with_recorded_values(0);
    scenario.list(CORPUS, &[10]);
    let job = scenario.next_job().unwrap();
    let values = scenario.current_values(ValuesObject::Written);
    scenario.publish("2");
    scenario.report(&job, &clean(), values);
    let object = ValuesRef { version: V1, lease: job.lease };
    assert_eq!((scenario.unchecked(), scenario.prior(0)), (vec![0], PriorValues::Recorded(Some(object))));
}

#[test]
fn outdated_commands_do_nothing() {
    let mut scenario = Scenario::with_recorded_values(1);
    scenario.publish("2");
    let before = scenario.state.clone();
    let versions = [("known".parse().unwrap(), "3".to_owned())].into();
    scenario.update(DatasetCommand::Record { after: 2, versions, exempt: vec![(RULES, V1)], unaffected: [0].into() });
    scenario.update(DatasetCommand::Release { revision: 2, rulesets: vec![RULES] });
    scenario.update(DatasetCommand::Exempt { rulesets: vec![(RULES, RulesetVersion(2))] });
    scenario.record_version("other", "1", &[]);
    assert_eq!(scenario.state, before);
}

#[test]
fn unaffected_segments_get_no_new_mark_and_keep_an_old_one() {
    let mut scenario = Scenario::with_recorded_values(4);
    scenario.record_version("known", "2", &[0, 1, 3]);
    assert_eq!(scenario.unchecked(), [2]);
    scenario.record_version("known", "3", &[0, 2, 3]);
    assert_eq!(scenario.unchecked(), [1, 2]);
    assert_eq!(scenario.coverage(CORPUS, RULES).unchecked_files(scenario.state.corpus(CORPUS).unwrap()), 20);
    scenario.assert_consistent();
}

#[test]
fn unchecked_files_are_counted_across_blocks_of_segments() {
    let mut scenario = Scenario::with_recorded_values(0);
    for _ in 0..2 {
        scenario.list(CORPUS, &[2; 2_100]);
    }
    scenario.check_all();
    scenario.record_version("known", "2", &[0, 4_100]);
    assert_eq!(scenario.coverage(CORPUS, RULES).unchecked_files(scenario.state.corpus(CORPUS).unwrap()), 2 * 4_198);
}

#[test]
fn paused_hunt_and_earlier_ruleset_version_are_marked_too() {
    let mut scenario = Scenario::with_recorded_values(2);
    scenario.push("rules", &["a", "b"]);
    scenario.set_state("rules", RulesetState::Paused);
    scenario.publish("2");
    assert_eq!((scenario.unchecked(), scenario.release_round()), (vec![0, 1], vec![]));

    scenario.set_state("rules", RulesetState::Active);
    scenario.accept(Command::AdvanceSegments(Advance {
        corpus: CORPUS,
        ruleset: RULES,
        from: V1,
        to: RulesetVersion(2),
        segments: [0].into(),
    }));
    assert_eq!(scenario.release_round(), [Event::RescanScheduled { corpus: CORPUS, ruleset: RULES, segments: 1 }]);
    assert_eq!((scenario.check_all(), scenario.unchecked()), (vec![0, 1], vec![1]));
    scenario.assert_consistent();
}

#[test]
fn retired_hunt_keeps_its_receipt_and_is_checked_when_it_returns() {
    let mut scenario = Scenario::with_recorded_values(2);
    scenario.set_state("rules", RulesetState::Retired);
    let before = scenario.hunt(CORPUS, RULES, 1);
    scenario.publish("2");
    assert!(before.caught_up_at.is_some());
    assert_eq!(scenario.hunt(CORPUS, RULES, 1), before);

    scenario.set_state("rules", RulesetState::Active);
    let hunt = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((hunt.state, hunt.unchecked_segments), (HuntState::Running, 2));
    scenario.assert_consistent();
}

#[test]
fn ruleset_version_without_variables_is_never_marked() {
    let mut scenario = Scenario::with_recorded_values(1);
    scenario.publish("2");
    scenario.release_round();
    scenario.update(DatasetCommand::Exempt { rulesets: vec![(RULES, V1)] });
    scenario.publish("3");
    scenario.declare(&["known", "other"]);
    scenario.list(CORPUS, &[10]);
    assert_eq!(scenario.finish_all(), 1, "a worker of release 0.7 scans the new segment");
    assert_eq!((scenario.unchecked(), scenario.prior(1)), (vec![], PriorValues::Recorded(None)));

    scenario.push("rules", &["a", "b"]);
    scenario.check_all();
    scenario.publish("4");
    assert_eq!(scenario.unchecked(), [0, 1]);
    scenario.assert_consistent();
}

#[test]
fn other_datasets_or_roles_start_a_revision() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.finish_all();
    let changes: [(&[&str], u64, &[u32]); 5] = [
        (&["known:good"], 1, &[0]),
        (&["known:good"], 1, &[]),
        (&["known:bad"], 2, &[0]),
        (&["other", "known:bad"], 3, &[0]),
        (&[], 4, &[0]),
    ];
    for (datasets, revision, unchecked) in changes {
        scenario.declare(datasets);
        assert_eq!((scenario.datasets().revision(), &scenario.unchecked()[..]), (revision, unchecked), "{datasets:?}");
        assert_eq!(scenario.prior(0), PriorValues::Recorded(None), "without datasets, the rules saw the defaults");
        scenario.release_round();
        assert_eq!(scenario.check_all(), unchecked);
    }
    scenario.assert_consistent();
}

#[test]
fn requested_check_marks_only_its_hunt() {
    let mut scenario = Scenario::with_recorded_values(2);
    let other = scenario.push("other", &["b"]);
    scenario.check_all();
    let events = scenario.accept(Command::Rescan { hunts: vec![(CORPUS, other)], scope: RescanScope::Datasets });
    assert_eq!(events, [Event::RescanScheduled { corpus: CORPUS, ruleset: other, segments: 2 }]);
    assert_eq!((scenario.datasets().revision(), scenario.unchecked()), (3, vec![]));
    scenario.assert_consistent();

    let (mut plain, ..) = Scenario::with_segments(1);
    plain.finish_all();
    let events = plain.accept(Command::Rescan { hunts: vec![(CORPUS, RULES)], scope: RescanScope::Datasets });
    assert_eq!(events, [Event::RescanScheduled { corpus: CORPUS, ruleset: RULES, segments: 0 }]);
    assert!(!plain.datasets().is_tracked());
}

#[test]
fn check_alerts_retroactively_and_counts_only_for_the_dataset() {
    let mut scenario = Scenario::with_recorded_values(2);
    scenario.accept(put_destination("hook", destination_spec(), true));
    for (version, findings, started_findings, ended_findings) in [("2", 3, 3, 0), ("3", 1, 0, 2)] {
        scenario.publish(version);
        scenario.release_round();
        while let Some(job) = scenario.next_job() {
            let values = scenario.current_values(ValuesObject::Written);
            let values = ValuesResult { changed_files: 1, started_findings, ended_findings, ..values };
            scenario.report(&job, &found(1, findings, &[]), values);
        }
    }
    let versions = vec![VersionChange { dataset: "known".parse().unwrap(), from: "2".to_owned(), to: "3".to_owned() }];
    let change = DatasetChange { changed_files: 2, ended_findings: 4, ..DatasetChange::new(scenario.now(), versions) };
    assert_eq!(scenario.datasets().last_change(), Some(&change));
    let hunt = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((hunt.outcomes.matched, hunt.outcomes.clean, hunt.findings), (2, 18, 2));

    let tenant = Tenant::default();
    let outbox = scenario.state.outbox(&tenant, Lane::Retroactive).unwrap();
    let entries: Vec<_> = outbox.entries().map(|entry| (entry.segment.0, entry.live, entry.previous.len())).collect();
    assert_eq!(entries, [(0, false, 0), (1, false, 0), (0, false, 1), (1, false, 1)]);
    let effects = scenario.state.effects(&tenant).unwrap();
    assert_eq!(effects.record(&"rules".parse().unwrap(), V1).unwrap().gained, 0);
    let queued: Vec<_> = effects.replacements().map(|(_, queued)| (queued.cause.clone(), queued.version())).collect();
    assert_eq!(queued, [(ReplacementCause::Check, None), (ReplacementCause::Check, None)]);
    scenario.assert_consistent();
}

#[test]
fn check_retries_no_exception_and_yields_to_a_rescan_that_does() {
    let mut scenario = Scenario::with_recorded_values(0);
    scenario.list(CORPUS, &[10]);
    let job = scenario.next_job().unwrap();
    scenario.report(&job, &found(0, 0, &[(4, Exception::TimedOut)]), scenario.current_values(ValuesObject::Empty));
    scenario.publish("2");
    scenario.release_round();
    let describe = |scenario: &Scenario, job: &Job| {
        let coverage = scenario.coverage(CORPUS, RULES);
        let files = coverage.files_to_repeat(job.segment(), &job.targets()[0], scenario.state.corpus(CORPUS).unwrap());
        (coverage.is_check(job.segment(), &job.targets()[0]), Vec::from_iter(files))
    };
    let check = scenario.next_job().unwrap();
    assert_eq!(describe(&scenario, &check), (true, vec![]));

    scenario.accept(Command::Rescan { hunts: vec![(CORPUS, RULES)], scope: RescanScope::Incomplete });
    assert!(scenario.state.lease(check.lease).is_none());
    let retry = scenario.next_job().unwrap();
    assert_eq!(describe(&scenario, &retry), (false, vec![FileOrdinal(4)]));
    scenario.report(&retry, &clean(), scenario.current_values(ValuesObject::Kept));
    assert_eq!((scenario.unchecked(), scenario.check_all(), scenario.unchecked()), (vec![0], vec![0], vec![]));
    scenario.assert_consistent();
}

#[test]
fn check_of_a_superseded_version_is_dropped_and_repeated() {
    let mut scenario = Scenario::with_recorded_values(1);
    scenario.publish("2");
    scenario.release_round();
    let job = scenario.next_job().unwrap();
    scenario.push("rules", &["a", "b"]);
    let events = scenario.report(&job, &found(1, 1, &[]), scenario.current_values(ValuesObject::Written));
    assert_eq!(events, [Event::LeaseEnded { lease: job.lease, session: job.session }]);
    assert_eq!((scenario.check_all(), scenario.unchecked()), (vec![0, 0], vec![]));
    scenario.assert_consistent();
}

#[test]
fn failing_or_withdrawn_checks_keep_results_and_marks() {
    let mut scenario = Scenario::with_recorded_values(1);
    scenario.publish("2");
    scenario.release_round();
    scenario.update(DatasetCommand::Withdraw { rulesets: vec![RULES] });
    assert_eq!(scenario.next_job(), None);

    scenario.release_round();
    let mut attempts = 0;
    while let Some(job) = scenario.next_job() {
        scenario.settle(&job, &failed());
        scenario.wait_ms(60_000);
        attempts += 1;
    }
    assert_eq!((attempts, scenario.unchecked(), scenario.receipt(CORPUS, RULES, 1).clean), (3, vec![0], 10));
    scenario.assert_consistent();
}

#[test]
fn checks_that_are_held_back_become_a_stall() {
    let mut scenario = Scenario::with_recorded_values(1);
    scenario.publish("2");
    let mut stalls = Vec::new();
    for _ in 0..4 {
        let now = scenario.now();
        stalls = scenario.stalls.update(&scenario.state, &[].into(), now);
        scenario.wait_ms(25_000);
    }
    assert!(matches!(stalls[..], [Stall { corpus: CORPUS, work: StalledWork::Scan, .. }]), "{stalls:?}");
}

#[test]
fn upgrade_assumes_the_first_version_until_a_full_rescan() {
    let mut scenario = Scenario::with_unrecorded_values(2);
    assert_eq!((scenario.datasets(), scenario.unchecked()), (&DatasetVersions::default(), vec![]));
    scenario.publish("1");
    assert_eq!((scenario.prior(1), scenario.datasets().last_change()), (PriorValues::Assumed, None));
    scenario.release_round();
    let classes: Vec<_> = scenario.state.pending_work().into_keys().map(|(_, class)| class).collect();
    assert_eq!(classes, [WorkClass::Background]);
    assert_eq!((scenario.check_all(), scenario.prior(1)), (vec![0, 1], PriorValues::Recorded(None)));
    let hunt = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((hunt.state, hunt.has_assumed_values), (HuntState::CaughtUp, true));

    scenario.publish("2");
    let scope = RescanScope::Everything { before: types::Timestamp(u64::MAX) };
    scenario.accept(Command::Rescan { hunts: vec![(CORPUS, RULES)], scope });
    scenario.check_all();
    let hunt = scenario.hunt(CORPUS, RULES, 1);
    assert_eq!((hunt.state, hunt.has_assumed_values), (HuntState::CaughtUp, false));
    scenario.assert_consistent();
}

#[test]
fn change_before_the_first_check_makes_values_unknown() {
    let mut scenario = Scenario::with_unrecorded_values(1);
    scenario.publish("1");
    scenario.list(CORPUS, &[10]);
    scenario.finish_all();
    assert_eq!([scenario.prior(0), scenario.prior(1)], [PriorValues::Assumed; 2]);

    scenario.publish("2");
    scenario.list(CORPUS, &[10]);
    scenario.finish_all();
    assert_eq!([0, 1, 2].map(|segment| scenario.prior(segment)), [PriorValues::Unknown; 3]);
    assert_eq!((scenario.unchecked(), scenario.hunt(CORPUS, RULES, 1).has_assumed_values), (vec![0, 1, 2], false));
    scenario.assert_consistent();
}

#[test]
fn merge_keeps_marks_and_records() {
    let mut scenario = Scenario::with_recorded_values(5);
    scenario.record_version("known", "2", &[0, 2, 3, 4]);
    scenario.release_round();
    let objects: Vec<_> = scenario.coverage(CORPUS, RULES).values_objects().take(2).collect();
    let job = scenario.start_merge(CORPUS, &[0, 1]);
    let targets = scenario.state.compaction_job(job.lease).unwrap().targets;
    assert_eq!((&targets[0].values, targets[0].inputs.len()), (&objects, 0));
    scenario.finish_merge(&job);
    let merged = PriorValues::Recorded(Some(ValuesRef { version: V1, lease: job.lease }));
    assert_eq!((scenario.unchecked(), scenario.prior(5), scenario.check_all()), (vec![5], merged, vec![5]));

    // The worker finds the object of a source lost.
    let job = scenario.start_merge(CORPUS, &[2, 3]);
    let (segment, _) = scenario.merge_report(job.lease);
    scenario.accept(settle(
        job.lease,
        CompactionResult::Done { segment, results: vec![], index_format: 0, identity_level: None },
    ));
    assert_eq!((scenario.unchecked(), scenario.prior(6)), (vec![6], PriorValues::Unknown));
    assert_eq!(Vec::from_iter(scenario.coverage(CORPUS, RULES).values_objects().map(|(segment, _)| segment.0)), [4]);
    assert!(scenario.state.merge_layout(CORPUS, &[SegmentOrdinal(4), SegmentOrdinal(6)]).is_none());
    scenario.assert_consistent();
}

#[test]
fn older_workers_get_no_checks_no_roles_and_no_merges_of_records() {
    let mut scenario = Scenario::with_recorded_values(2);
    let merge = scenario.start_merge(CORPUS, &[0, 1]);
    assert!(scenario.planner.lacks_values_for(&scenario.state, merge.lease));
    scenario.finish_merge(&merge);

    scenario.publish("2");
    scenario.release_round();
    assert_eq!(scenario.plan("older", 1), []);
    assert_eq!(scenario.check_all(), [2]);
    scenario.list(CORPUS, &[10]);
    let job = scenario.grant_to("older").unwrap();
    assert!(matches!(job.work, Work::Scan { .. }) && !scenario.planner.lacks_values_for(&scenario.state, job.lease));

    scenario.declare(&["known:good"]);
    assert!(scenario.planner.lacks_values_for(&scenario.state, job.lease));
    scenario.list(CORPUS, &[10]);
    assert_eq!(scenario.plan("older", 1), []);
}

#[test]
fn move_copies_new_records_and_needs_format_16() {
    let tenant = Tenant::default();
    let mut scenario = Scenario::with_recorded_values(2);
    let earlier = scenario.state.export(&tenant);
    scenario.publish("2");
    scenario.release_round();
    let jobs = [ValuesObject::Kept, ValuesObject::Written].map(|object| {
        let job = scenario.next_job().unwrap();
        scenario.report(&job, &clean(), scenario.current_values(object));
        job
    });
    let later = scenario.state.export(&tenant);
    let records = |objects: Vec<TenantObject>| -> Vec<_> {
        let lease = |object| if let TenantObject::DatasetValues(attempt) = object { Some(attempt.lease) } else { None };
        objects.into_iter().filter_map(lease).collect()
    };
    assert_eq!((records(later.objects()).len(), records(later.objects_since(&earlier))), (2, vec![jobs[1].lease]));
    assert_eq!(later.0.format, 16);

    let mut unrecorded = Scenario::with_unrecorded_values(1);
    unrecorded.accept(Command::EnableFormat(DATASETS_FORMAT));
    assert!(unrecorded.state.export(&tenant).0.format < DATASETS_FORMAT, "nothing is recorded yet");
}

#[test]
fn marked_files_keep_their_verdicts() {
    let mut scenario = Scenario::gated(1);
    scenario.finish_all();
    assert_eq!(scenario.judge(0, &[]), "cccccccccc");
    scenario.declare(&["known:bad"]);
    scenario.release_round();
    assert_eq!(scenario.judge(0, &[]), "cccccccccc");
    assert!(scenario.state.gate(CORPUS).unwrap().hunts[0].awaits_check(SegmentOrdinal(0)));
}
