//! Tests releases, dataset versions and the record of replays. Verdicts are written as their first letters.

use types::{
    AlertFormat, ArchiveLimits, ArchiveProblem, CorpusSpec, DestinationSpec, Digest, Exception, FileOrdinal, RulesetId,
    SegmentArchives, SegmentOrdinal, Tenant, Timestamp, Unpacker,
};

use super::verdicts::CORPUS;
use crate::{
    AlertCommand, AttemptResult, Command, Evidence, GATES_FORMAT, MAX_RELEASES, Rejection, RescanScope, ScanDone,
    SegmentVerdicts, State, VERDICTS_FORMAT, VerdictCommand,
    model::Model,
    tests::harness::{Scenario, clean, destination_key, destination_spec, found, listed_archive, put_destination},
};

const ROLE: &str = "arn:aws:iam::123456789012:role/tagger";

fn release(content: usize, by: &str, reason: &str) -> Command {
    let sha256 = Digest::of(&content.to_le_bytes());
    let command = VerdictCommand::Release { sha256, by: by.to_owned(), reason: reason.to_owned() };
    Command::Verdicts { corpus: CORPUS, command }
}

fn withdraw(content: usize) -> Command {
    let command = VerdictCommand::Withdraw { sha256: Digest::of(&content.to_le_bytes()) };
    Command::Verdicts { corpus: CORPUS, command }
}

fn serve(version: &str) -> Command {
    let command = VerdictCommand::Dataset { name: "known".parse().unwrap(), version: version.to_owned() };
    Command::Verdicts { corpus: CORPUS, command }
}

fn put_tagger(role: Option<&str>, approve: bool) -> Command {
    let role_arn = role.map(str::to_owned);
    let mut spec = DestinationSpec { format: AlertFormat::S3Tags, role_arn, ..destination_spec() };
    spec.filter.corpora.push("files".parse().unwrap());
    put_destination("tags", spec, approve)
}

fn replay(destination: &str) -> Command {
    Command::Alerts(AlertCommand::Replay { key: destination_key(destination) })
}

fn rescan(before: Timestamp) -> Command {
    Command::Rescan { hunts: vec![(CORPUS, RulesetId(1))], scope: RescanScope::Everything { before } }
}

fn use_datasets(scenario: &mut Scenario, names: &[&str]) {
    let stored = scenario.state.corpus(CORPUS).unwrap().clone();
    let datasets = names.iter().map(|name| name.parse().unwrap()).collect();
    scenario.accept(Command::PutCorpus { key: stored.key, spec: CorpusSpec { datasets, ..stored.spec } });
}

/// Records and returns the verdicts of a segment whose files all have a release.
fn judge_released(scenario: &mut Scenario, segment: u32, blocking: &[u32], doubtful: &[u32]) -> String {
    let (blocking, doubtful) = (blocking.iter().collect(), doubtful.iter().collect());
    let evidence = Evidence { blocking, doubtful, released: (0..20).collect(), ..Evidence::default() };
    let verdicts = scenario.state.gate(CORPUS).unwrap().verdicts(SegmentOrdinal(segment), &evidence);
    scenario.record(segment, verdicts);
    scenario.recorded(segment)
}

/// Returns the segments in the record that releases up to 0.7 keep of a dataset's last change.
fn outdated(scenario: &Scenario) -> Vec<u32> {
    let records = scenario.state.corpus(CORPUS).unwrap().verdicts.datasets.values();
    records.flat_map(|record| record.earlier.iter()).collect()
}

#[track_caller]
fn assert_model_agrees(scenario: &Scenario) {
    let (mut state, mut model) = (State::default(), Model::default());
    for (stamp, command) in &scenario.log {
        assert_eq!(model.apply(*stamp, command.clone()), state.apply(*stamp, command.clone()));
    }
    assert_eq!(model.differences(&state), [""; 0]);
}

impl Scenario {
    /// Sets up a replayed tagger with a role, and a release and a dataset version whose fields depend on `number`.
    pub(in crate::tests) fn with_gate_records(number: usize) -> Self {
        let (mut scenario, text) = (Self::gated(number), number.to_string());
        scenario.finish_all();
        scenario.wait_ms(number as u64);
        scenario.record(0, SegmentVerdicts { released: (0..2).take(number).collect(), ..SegmentVerdicts::default() });
        use_datasets(&mut scenario, &["known"]);
        for command in [release(number, &text, &text), serve(&text), put_tagger(Some(ROLE), true), replay("tags")] {
            scenario.accept(command);
        }
        scenario
    }
}

#[test]
fn release_covers_only_lasting_causes() {
    use ArchiveProblem::*;
    let mut scenario = Scenario::gated(1);
    scenario.scan_next(&found(0, 0, &Vec::from_iter((0..).zip(Exception::ALL))));
    assert_eq!(judge_released(&mut scenario, 0, &[], &[]), "iicipicccc");

    let mut scenario = Scenario::gated(1);
    scenario.open_archives(CORPUS);
    let problems: [&[ArchiveProblem]; 7] = [
        &[Encrypted],
        &[Unsupported],
        &[Damaged],
        &[DepthLimit],
        &[Encrypted, TimeLimit],
        &[FindingsLimit],
        &[ScanFailed],
    ];
    let (mut archives, mut excepted) = (SegmentArchives::default(), Vec::new());
    for (file, problems) in (0..).map(FileOrdinal).zip(problems) {
        let unpacker = Unpacker { formats_version: 1, passwords_id: 1 };
        archives.listed.insert(file, listed_archive(problems, ArchiveLimits::DEFAULT, unpacker));
        excepted.push((file, problems[0].exception()));
    }
    scenario.scan_next(&AttemptResult::Done(ScanDone { excepted, archives: Some(archives), ..ScanDone::default() }));
    assert_eq!(judge_released(&mut scenario, 0, &[], &[]), "cccciiiccc");
    assert_eq!(judge_released(&mut scenario, 0, &[0], &[1]), "micciiiccc", "matches and failed rules still block");
    assert_eq!(scenario.judge(0, &[]), "iiiiiiiccc");
}

#[test]
fn release_needs_the_result_of_every_ruleset() {
    let mut scenario = Scenario::gated(1);
    scenario.gate_by(&["later", "rules"]);
    scenario.scan_next(&found(0, 0, &[(0, Exception::TooLarge), (1, Exception::TooLarge)]));
    assert_eq!([scenario.judge(0, &[]), judge_released(&mut scenario, 0, &[], &[])], ["iipppppppp"; 2]);
    scenario.push("later", &["b"]);
    scenario.scan_next(&found(0, 0, &[(0, Exception::TooLarge), (1, Exception::TimedOut)]));
    assert_eq!(judge_released(&mut scenario, 0, &[], &[]), "cicccccccc");
}

#[test]
fn released_file_stays_clean_through_a_merge_and_a_rescan() {
    let mut scenario = Scenario::gated(2);
    (0..2).for_each(|_| scenario.scan_next(&found(0, 0, &[(1, Exception::TooLarge)])));
    scenario.merge(CORPUS, &[0, 1]);
    assert_eq!(scenario.judge(2, &[]), "cicccccccc".repeat(2));
    assert_eq!(judge_released(&mut scenario, 2, &[], &[]), "c".repeat(20));
    scenario.accept(rescan(Timestamp(u64::MAX)));
    assert_eq!(judge_released(&mut scenario, 2, &[], &[]), "c".repeat(20));
}

#[test]
fn withdrawal_during_a_rescan_blocks_the_file_at_once() {
    let mut scenario = Scenario::gated(2);
    (0..2).for_each(|_| scenario.scan_next(&found(0, 0, &[(1, Exception::TooLarge)])));
    (0..2).for_each(|segment| assert_eq!(judge_released(&mut scenario, segment, &[], &[]), "cccccccccc"));
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, GATES_FORMAT);
    scenario.merge(CORPUS, &[0, 1]);
    scenario.accept(rescan(Timestamp(u64::MAX)));
    assert_eq!(judge_released(&mut scenario, 2, &[], &[]), "c".repeat(20));
    assert_eq!(scenario.judge(2, &[]), "cicccccccc".repeat(2));
}

#[test]
fn releases_belong_to_one_gate() {
    let mut scenario = Scenario::gated(1);
    let other = scenario.put_corpus("other");
    for command in [release(1, "ada", "a"), release(1, "bob", "b"), release(2, "bob", "b"), withdraw(2), withdraw(3)] {
        scenario.accept(command);
    }
    for reason in [String::new(), "x".repeat(257)] {
        assert!(matches!(scenario.rejection(release(2, "ada", &reason)), Rejection::Malformed { .. }));
    }
    let users = |scenario: &Scenario, corpus| -> String {
        scenario.state.corpus(corpus).unwrap().verdicts.releases().values().map(|it| it.by.as_str()).collect()
    };
    assert_eq!([users(&scenario, CORPUS), users(&scenario, other)], ["ada", ""]);
    assert_eq!(scenario.sequence(), 0);
    assert_model_agrees(&scenario);

    scenario.gate_by(&[]);
    assert_eq!(scenario.rejection(release(1, "ada", "a")), Rejection::NotGated);
    scenario.gate_by(&["rules"]);
    assert_eq!(users(&scenario, CORPUS), "");
    assert_model_agrees(&scenario);
}

#[test]
fn releases_are_limited() {
    let mut scenario = Scenario::gated(1);
    for content in (0..MAX_RELEASES).chain([0]) {
        scenario.accept(release(content, "ada", "a"));
    }
    assert_eq!(scenario.rejection(release(MAX_RELEASES, "ada", "a")), Rejection::TooManyReleases);
    assert_model_agrees(&scenario);
}

#[test]
fn dataset_record_of_earlier_releases_is_maintained_until_the_first_revision() {
    let mut scenario = Scenario::gated(2);
    use_datasets(&mut scenario, &["known"]);
    scenario.accept(serve("1"));
    scenario.scan_next(&clean());
    scenario.accept(serve("1"));
    assert!(outdated(&scenario).is_empty());

    let running = scenario.grant_to("scanner").unwrap();
    scenario.accept(serve("2"));
    scenario.finish(&running);
    scenario.list(CORPUS, &[10, 10]);
    scenario.push("rules", &["a", "b"]);
    (0..4).for_each(|_| scenario.scan_next(&clean()));
    assert_eq!(outdated(&scenario), [0, 1]);
    scenario.merge(CORPUS, &[1, 2]);
    assert_eq!(outdated(&scenario), [0, 4]);
    scenario.accept(Command::EnableLifecycle);
    scenario.assert_portable();

    scenario.accept(Command::EnableFormat(crate::DATASETS_FORMAT));
    use_datasets(&mut scenario, &["known", "other"]);
    assert!(outdated(&scenario).is_empty());
}

#[test]
fn first_record_of_a_used_dataset_outdates_existing_results() {
    let mut scenario = Scenario::gated(1);
    scenario.finish_all();
    for (datasets, segments) in [(&[][..], 0), (&["known"][..], 1), (&[][..], 0)] {
        use_datasets(&mut scenario, datasets);
        scenario.accept(serve("1"));
        assert_eq!(outdated(&scenario).len(), segments);
    }
}

#[test]
fn only_the_new_records_need_format_14() {
    assert_eq!(
        [release(1, "ada", "a"), withdraw(1), serve("1"), put_tagger(Some(ROLE), true)].map(|it| it.format()),
        [GATES_FORMAT; 4]
    );
    for (commands, expected) in [
        (vec![replay("tags")], VERDICTS_FORMAT),
        (vec![Command::EnableFormat14, replay("hook")], VERDICTS_FORMAT),
        (vec![Command::EnableFormat14, replay("tags")], GATES_FORMAT),
        (vec![release(1, "ada", "a")], GATES_FORMAT),
        (vec![serve("1")], GATES_FORMAT),
        (vec![put_tagger(Some(ROLE), false)], GATES_FORMAT),
    ] {
        let mut scenario = Scenario::gated(1);
        use_datasets(&mut scenario, &["known"]);
        scenario.accept(put_tagger(None, true));
        commands.iter().for_each(|command| _ = scenario.accept(command.clone()));
        assert_eq!(scenario.state.export(&Tenant::default()).0.format, expected, "{commands:?}");
        assert_model_agrees(&scenario);
    }
}

#[test]
fn rewind_covers_releases_and_dataset_changes() {
    let (mut scenario, to) = (Scenario::with_gate_records(1), Timestamp(5));
    scenario.accept(Command::Rewind { from: scenario.now(), to });
    let mut verdicts = scenario.state.corpus(CORPUS).unwrap().verdicts.clone();
    assert_eq!(Vec::from_iter(verdicts.times().map(|at| *at)), [to; 4], "a release, a dataset and two queued verdicts");
}
