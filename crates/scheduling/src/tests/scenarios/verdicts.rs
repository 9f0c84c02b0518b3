//! Tests the rules for verdicts, and their queues. A segment's verdicts are written as their first letters.

use types::{ArchiveLimits, CorpusId, CorpusSpec, DestinationSpec, Exception, FileOrdinal, SegmentOrdinal, Timestamp};

use crate::{
    AlertCommand, CATCH_UP_FORMAT, Capabilities, Command, Evidence, HandledVerdicts, RescanScope, RulesetState,
    SegmentVerdicts, State, TokenCommand, VERDICTS_FORMAT, VerdictCommand,
    tests::harness::{
        Scenario, clean, create_token, destination_key, destination_spec, found, partly_scanned, put_destination,
    },
};

pub(super) const CORPUS: CorpusId = CorpusId(1);

impl Scenario {
    /// Sets up segments of 10 files that the ruleset `rules` gates, and the destination `hook` for their verdicts.
    pub(super) fn gated(segments: usize) -> Self {
        let (mut scenario, ..) = Self::with_segments(segments);
        scenario.gate_by(&["rules"]);
        for worker in ["scanner", "finisher"] {
            let session = scenario.session(worker);
            scenario.planner.set_capabilities(session, Capabilities { object_versions: true, ..Default::default() });
        }
        scenario.accept(put_destination("hook", DestinationSpec { verdicts: true, ..destination_spec() }, true));
        scenario
    }

    /// Sets up a state in which every field for verdicts depends on `number`, which is 1 or 2.
    pub(in crate::tests) fn with_queued_verdicts(number: u32) -> Self {
        let (mut scenario, mut token) = (Self::gated(1), create_token(false));
        let files = |first: u32| (first..first + number).collect();
        scenario.wait_ms(number.into());
        scenario.gate_by(&["rules", "later"][..number as usize]);
        let (pending, matched, incomplete) = (files(0), files(2), files(4));
        scenario.record(0, SegmentVerdicts { pending, matched, incomplete, ..SegmentVerdicts::default() });
        let (segment, sequence) = (SegmentOrdinal(0), scenario.sequence());
        scenario.handle(HandledVerdicts {
            segment,
            sequence,
            delivered: files(2),
            held_back: files(4),
            failed: files(6),
        });
        if let (2, Command::Tokens(TokenCommand::Create { verdict_only, .. })) = (number, &mut token) {
            *verdict_only = true;
            scenario.accept(Command::Alerts(AlertCommand::Replay { key: destination_key("hook") }));
        }
        scenario.accept(token);
        scenario
    }

    /// Sets up 3 segments whose verdicts were recorded at the time `since`, or before it, or both. Returns that time.
    pub(in crate::tests) fn with_timed_verdicts() -> (Self, Timestamp) {
        let mut scenario = Self::gated(3);
        scenario.accept(Command::EnableFormat(CATCH_UP_FORMAT));
        scenario.record(0, matched(1));
        scenario.record(1, SegmentVerdicts { pending: (0..10).collect(), ..SegmentVerdicts::default() });
        scenario.wait_ms(1);
        let since = scenario.now();
        scenario.record(1, SegmentVerdicts { pending: (2..10).collect(), ..SegmentVerdicts::default() });
        scenario.record(2, matched(3));
        (scenario, since)
    }

    /// Replaces the destination with one that starts at `since`.
    fn restart_destination(&mut self, since: Timestamp) {
        let key = destination_key("hook");
        self.accept(Command::Alerts(AlertCommand::Delete { key: key.clone() }));
        let spec = Box::new(DestinationSpec { verdicts: true, ..destination_spec() });
        let by = "ada".to_owned();
        self.accept(Command::Alerts(AlertCommand::Put { key, spec, by, approve: true, since: Some(since) }));
    }

    pub(super) fn gate_by(&mut self, rulesets: &[&str]) {
        let stored = self.state.corpus(CORPUS).unwrap().clone();
        let gating_rulesets = rulesets.iter().map(|name| name.parse().unwrap()).collect();
        self.accept(Command::PutCorpus { key: stored.key, spec: CorpusSpec { gating_rulesets, ..stored.spec } });
    }

    pub(super) fn sequence(&self) -> u64 {
        self.state.corpus(CORPUS).unwrap().verdicts.sequence()
    }

    pub(super) fn record(&mut self, segment: u32, verdicts: SegmentVerdicts) {
        let command =
            VerdictCommand::Decide { after: self.sequence(), segments: vec![(SegmentOrdinal(segment), verdicts)] };
        self.accept(Command::Verdicts { corpus: CORPUS, command });
    }

    fn handle(&mut self, handled: HandledVerdicts) {
        let command = VerdictCommand::Delivered { destination: "hook".parse().unwrap(), handled: vec![handled] };
        self.accept(Command::Verdicts { corpus: CORPUS, command });
    }

    fn deliver(&mut self, segment: u32, sequence: u64) {
        let (segment, delivered) = (SegmentOrdinal(segment), (0..30).collect());
        self.handle(HandledVerdicts { segment, sequence, delivered, ..HandledVerdicts::default() });
    }

    /// Records and returns a segment's verdicts, as the leader would if the `blocking` files had such findings.
    pub(super) fn judge(&mut self, segment: u32, blocking: &[u32]) -> String {
        let evidence = Evidence { blocking: blocking.iter().collect(), ..Evidence::default() };
        self.record(segment, self.state.gate(CORPUS).unwrap().verdicts(SegmentOrdinal(segment), &evidence));
        self.recorded(segment)
    }

    pub(super) fn recorded(&self, segment: u32) -> String {
        let (corpus, segment) = (self.state.corpus(CORPUS).unwrap(), SegmentOrdinal(segment));
        let files = (0..corpus.segment(segment).unwrap().files).map(FileOrdinal);
        files.map(|file| &corpus.verdicts_of(segment).of(file).as_str()[..1]).collect()
    }

    /// Returns the segments and files in the queue, in the order of delivery.
    fn queued_verdicts(&self) -> Vec<(u32, Vec<u32>)> {
        let key = destination_key("hook");
        let entries = self.state.verdict_queues(&key).flat_map(|(_, queue)| queue.iter());
        entries.map(|(segment, queued)| (segment.0, queued.files.iter().collect())).collect()
    }
}

#[test]
fn worker_that_would_lose_version_ids_gets_no_job() {
    let mut scenario = Scenario::gated(1);
    assert_eq!(["old", "scanner"].map(|worker| scenario.plan(worker, 1).len()), [0, 1]);
}

#[test]
fn only_a_full_scan_is_clean() {
    let mut scenario = Scenario::gated(1);
    assert_eq!((scenario.judge(0, &[]).as_str(), scenario.state.format()), ("pppppppppp", VERDICTS_FORMAT));
    scenario.scan_next(&found(1, 2, &Vec::from_iter((1..).zip(Exception::ALL))));
    // File 5 is gone, so its finding came from the content that replaced it.
    assert_eq!(scenario.judge(0, &[0, 5]), "miiiipiccc");

    let mut scenario = Scenario::gated(1);
    scenario.scan_next(&partly_scanned(&[(3, Exception::TimedOut)]));
    assert_eq!([scenario.judge(0, &[3]), scenario.judge(0, &[])], ["cccmcccccc", "cccicccccc"]);
}

#[test]
fn new_file_is_not_clean_while_a_ruleset_is_missing_or_paused() {
    let mut scenario = Scenario::gated(1);
    scenario.gate_by(&["later", "rules"]);
    scenario.scan_next(&found(1, 1, &[]));
    assert_eq!([scenario.judge(0, &[0]), scenario.judge(0, &[])], ["mppppppppp", "pppppppppp"]);
    scenario.push("later", &["b"]);
    scenario.scan_next(&clean());
    for (state, expected) in [(RulesetState::Paused, "p"), (RulesetState::Active, "c"), (RulesetState::Paused, "c")] {
        scenario.set_state("later", state);
        assert_eq!(scenario.judge(0, &[]), expected.repeat(10));
    }
}

#[test]
fn result_from_before_the_gating_version_makes_no_file_clean() {
    let mut scenario = Scenario::gated(1);
    scenario.gate_by(&[]);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.push("rules", &["a", "b"]);
    scenario.gate_by(&["rules"]);
    assert_eq!([scenario.judge(0, &[0]), scenario.judge(0, &[])], ["mppppppppp", "pppppppppp"]);

    // A push between a scan and its verdict must not make an upload wait for the retrohunt.
    scenario.scan_next(&clean());
    scenario.push("rules", &["a", "b", "c"]);
    scenario.gate_by(&["rules"]);
    assert_eq!(scenario.judge(0, &[]), "cccccccccc");
}

#[test]
fn paused_result_without_archive_members_makes_no_file_clean() {
    let mut scenario = Scenario::gated(1);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.set_state("rules", RulesetState::Paused);
    let stored = scenario.state.corpus(CORPUS).unwrap().clone();
    let spec = CorpusSpec { archives: Some(ArchiveLimits::DEFAULT), ..stored.spec };
    scenario.accept(Command::PutCorpus { key: stored.key, spec });
    assert_eq!([scenario.judge(0, &[0]), scenario.judge(0, &[])], ["mppppppppp", "pppppppppp"]);
}

#[test]
fn cleared_match_is_not_clean_if_a_ruleset_ran_no_rule() {
    let mut scenario = Scenario::gated(1);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.judge(0, &[0]);
    let gate = scenario.state.gate(CORPUS).unwrap();
    let evidence = Evidence { without_rules: vec![gate.hunts[0].ruleset.clone()], ..Evidence::default() };
    scenario.record(0, gate.verdicts(SegmentOrdinal(0), &evidence));
    assert_eq!(scenario.recorded(0), "pccccccccc");
}

#[test]
fn held_rules_keep_a_file_from_its_first_clean_verdict() {
    let (mut scenario, ..) = Scenario::with_held_rules();
    scenario.gate_by(&["rules"]);
    let segment = scenario.state.coverage_of(CORPUS).next().unwrap().1.segments_lacking_rules().min().unwrap();
    assert!(!scenario.judge(segment, &[]).contains('c'));
}

#[test]
fn verdicts_stay_during_a_retrohunt_and_only_changes_are_queued() {
    let mut scenario = Scenario::gated(1);
    scenario.scan_next(&found(1, 1, &[(1, Exception::TimedOut)]));
    assert_eq!(scenario.judge(0, &[0]), "micccccccc");
    scenario.deliver(0, scenario.sequence());

    let hunts = vec![(CORPUS, scenario.push("rules", &["a", "b"]))];
    assert_eq!(scenario.judge(0, &[0]), "micccccccc");
    scenario.accept(Command::Rescan { hunts, scope: RescanScope::Everything { before: Timestamp(u64::MAX) } });
    assert_eq!((scenario.judge(0, &[0]).as_str(), scenario.queued_verdicts()), ("micccccccc", Vec::new()));

    scenario.remove_files(CORPUS, 0, [9]);
    scenario.scan_next(&found(2, 2, &[(9, Exception::Gone)]));
    assert_eq!(
        (scenario.judge(0, &[0, 2]).as_str(), scenario.queued_verdicts()),
        ("mcmccccccc", vec![(0, vec![1, 2])])
    );
}

#[test]
fn segments_wait_while_a_present_upload_is_pending() {
    let mut scenario = Scenario::new();
    scenario.accept(Command::EnableFormat13);
    scenario.put_corpus("files");
    scenario.gate_by(&["rules"]);
    scenario.push("rules", &["a"]);
    scenario.list(CORPUS, &[2]);
    scenario.list(CORPUS, &[2; 5]);
    let one_pending = SegmentVerdicts { pending: (0..1).collect(), ..SegmentVerdicts::default() };
    scenario.record(2, SegmentVerdicts { matched: (0..1).collect(), ..SegmentVerdicts::default() });
    (3..5).for_each(|segment| scenario.record(segment, one_pending.clone()));
    for (segment, gone) in [(3, 1..2), (4, 0..1), (5, 0..2)] {
        scenario.remove_files(CORPUS, segment, gone);
    }
    assert_eq!(Vec::from_iter(scenario.state.gate(CORPUS).unwrap().waiting_segments()), [1, 3]);
}

#[test]
fn files_from_before_the_ruleset_do_not_count_as_waiting() {
    let mut scenario = Scenario::new();
    scenario.put_corpus("files");
    scenario.list(CORPUS, &[2]);
    scenario.gate_by(&["rules"]);
    scenario.push("rules", &["a"]);
    scenario.list(CORPUS, &[3]);
    assert_eq!(Vec::from_iter(scenario.state.gate(CORPUS).unwrap().waiting_segments()), [1]);
}

#[test]
fn late_commands_undo_no_change() {
    let mut scenario = Scenario::gated(1);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.judge(0, &[]);
    let first = scenario.sequence();
    scenario.judge(0, &[4]);
    (0..2).for_each(|_| scenario.deliver(0, first));
    let command =
        VerdictCommand::Decide { after: first, segments: vec![(SegmentOrdinal(0), SegmentVerdicts::default())] };
    scenario.accept(Command::Verdicts { corpus: CORPUS, command });
    assert_eq!((scenario.recorded(0).as_str(), scenario.queued_verdicts()), ("ccccmccccc", vec![(0, vec![4])]));
    let key = destination_key("hook");
    assert_eq!(scenario.state.alerts(&key.tenant).unwrap().verdict_counts(&key.name).delivered, 9);
}

#[test]
fn merge_renumbers_verdicts_and_queues() {
    let mut scenario = Scenario::gated(3);
    (0..3).for_each(|_| scenario.scan_next(&found(1, 1, &[])));
    for segment in [0, 2] {
        scenario.judge(segment, &[1]);
        scenario.deliver(segment, scenario.sequence());
    }
    scenario.judge(2, &[1, 2]);
    scenario.merge(CORPUS, &[0, 1, 2]);
    assert_eq!(scenario.recorded(3), ["cmcccccccc", "pppppppppp", "cmmccccccc"].concat());
    assert_eq!(scenario.queued_verdicts(), [(3, vec![22])]);
}

#[test]
fn replay_follows_new_verdicts_and_ends_with_its_destination() {
    let mut scenario = Scenario::gated(2);
    scenario.finish_all();
    scenario.judge(1, &[]);
    scenario.deliver(1, scenario.sequence());
    scenario.remove_files(CORPUS, 1, 2..10);
    (0..2).for_each(|_| _ = scenario.commit(Command::Alerts(AlertCommand::Replay { key: destination_key("hook") })));
    scenario.judge(0, &[]);
    assert_eq!(scenario.queued_verdicts(), [(0, Vec::from_iter(0..10)), (1, vec![0, 1])]);

    let bytes = rmp_serde::to_vec_named(&scenario.state).unwrap();
    assert!(rmp_serde::to_vec_named(&rmp_serde::from_slice::<State>(&bytes).unwrap()).unwrap() == bytes);
    scenario.accept(Command::Alerts(AlertCommand::Delete { key: destination_key("hook") }));
    assert_eq!(scenario.queued_verdicts(), []);
}

#[test]
fn destination_of_another_tenant_or_corpus_gets_nothing() {
    let mut scenario = Scenario::gated(1);
    let mut spec = DestinationSpec { verdicts: true, ..destination_spec() };
    scenario.accept(put_destination("red/hook", spec.clone(), true));
    spec.filter.corpora.push("other".parse().unwrap());
    scenario.accept(put_destination("hook", spec, true));
    scenario.finish_all();
    scenario.judge(0, &[]);
    scenario.accept(Command::Alerts(AlertCommand::Replay { key: destination_key("red/hook") }));
    assert!(scenario.state.corpus(CORPUS).unwrap().verdicts.queues.is_empty());
}

#[test]
fn advanced_segment_is_evaluated_again_only_if_it_had_no_rule() {
    let mut scenario = Scenario::gated(3);
    (0..3).for_each(|_| scenario.scan_next(&found(1, 1, &[])));
    let before = scenario.state.gate(CORPUS).unwrap();
    scenario.push_edited(&["a", "b"]);
    scenario.scan_next(&found(2, 2, &[]));
    assert!(scenario.advance_from(1).is_empty());
    let changed = scenario.state.gate(CORPUS).unwrap().changes_since(&before, &(2..3).collect());
    assert_eq!(Vec::from_iter(changed), [0, 2]);
}

fn matched(file: u32) -> SegmentVerdicts {
    SegmentVerdicts { matched: [file].into(), ..SegmentVerdicts::default() }
}

#[test]
fn late_destination_gets_the_verdicts_that_changed_since_its_start() {
    let (mut scenario, since) = Scenario::with_timed_verdicts();
    scenario.restart_destination(since);
    assert_eq!(scenario.queued_verdicts(), [(2, Vec::from_iter(0..10)), (1, vec![0, 1])]);
}

#[test]
fn late_destination_gets_the_verdicts_of_a_corpus_that_returns() {
    let (mut scenario, since) = Scenario::with_timed_verdicts();
    let stored = scenario.state.corpus(CORPUS).unwrap().clone();
    scenario.delete_and_keep();
    scenario.restart_destination(since);
    scenario.accept(Command::PutCorpus { key: stored.key, spec: stored.spec });
    assert_eq!(scenario.queued_verdicts(), [(2, Vec::from_iter(0..10)), (1, vec![0, 1])]);
}

#[test]
fn late_destination_gets_the_blocked_files_if_verdicts_have_no_times() {
    let mut scenario = Scenario::gated(1);
    scenario.wait_ms(1);
    let since = scenario.now();
    scenario.record(0, matched(3));
    assert!(!scenario.state.corpus(CORPUS).unwrap().verdicts.has_change_times());
    scenario.restart_destination(since);
    assert_eq!(scenario.queued_verdicts(), [(0, vec![3])]);
}
