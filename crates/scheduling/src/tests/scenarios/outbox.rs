//! The entries that committed results add to the outbox.

use types::{AlertFilter, CorpusId, DestinationSpec, Exception, FileOrdinal, RulesetId, Tenant, Timestamp};

use crate::{
    Command, OutboxEntry, RescanScope, TenantObject,
    tests::harness::{Scenario, clean, corpus_key, destination_spec, failed, found, put_destination},
};

/// Returns a hunt over one segment, and a destination that also wants unscanned files.
fn alerted() -> (Scenario, (CorpusId, RulesetId)) {
    let (mut scenario, corpus, ruleset) = Scenario::with_segments(1);
    scenario.accept(put_destination("hook", DestinationSpec { unscanned: true, ..destination_spec() }, true));
    (scenario, (corpus, ruleset))
}

fn last(scenario: &Scenario) -> OutboxEntry {
    scenario.entries().pop().unwrap()
}

fn unscanned(scenario: &Scenario) -> Vec<Vec<u32>> {
    scenario.entries().iter().map(|entry| entry.unscanned.iter().map(|(file, _)| file.0).collect()).collect()
}

fn rescan_everything(scenario: &mut Scenario, hunt: (CorpusId, RulesetId)) {
    let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
    scenario.accept(Command::Rescan { hunts: vec![hunt], scope });
}

#[test]
fn only_the_first_result_of_a_new_segment_is_live() {
    let (mut scenario, (corpus, _)) = alerted();
    scenario.scan_next(&found(1, 1, &[]));
    scenario.list(corpus, &[10]);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.push("rules", &["a", "b"]);
    (0..2).for_each(|_| scenario.scan_next(&found(1, 2, &[])));
    let mut kinds: Vec<_> = scenario.entries().iter().map(|it| (it.version.0, it.segment.0, it.live)).collect();
    kinds.sort_unstable();
    assert_eq!(kinds, [(1, 0, false), (1, 1, true), (2, 0, false), (2, 1, false)]);
}

#[test]
fn results_that_no_destination_wants_are_not_queued() {
    let (mut scenario, ..) = Scenario::with_segments(4);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.accept(put_destination("hook", destination_spec(), true));
    scenario.scan_next(&clean());
    scenario.scan_next(&found(0, 0, &[(1, Exception::TimedOut)]));
    let filter = AlertFilter { corpora: vec!["other".parse().unwrap()], ..AlertFilter::default() };
    scenario.accept(put_destination("hook", DestinationSpec { filter, ..destination_spec() }, true));
    scenario.scan_next(&found(1, 1, &[]));
    assert_eq!(scenario.entries(), []);
}

#[test]
fn entry_names_the_findings_that_a_new_version_or_a_full_rescan_replaced() {
    let (mut scenario, hunt) = alerted();
    scenario.scan_next(&found(1, 1, &[]));
    scenario.push("rules", &["a", "b"]);
    scenario.scan_next(&found(1, 2, &[]));
    rescan_everything(&mut scenario, hunt);
    scenario.scan_next(&found(1, 2, &[]));
    let entries = scenario.entries();
    let previous: Vec<_> = entries.iter().map(|entry| entry.previous.clone()).collect();
    assert_eq!(previous, [vec![], vec![entries[0].findings.unwrap()], vec![entries[1].findings.unwrap()]]);
    assert_eq!(entries[2].findings.as_ref(), scenario.coverage(hunt.0, hunt.1).findings_of(entries[2].segment));
}

#[test]
fn findings_are_remembered_while_their_segment_is_abandoned() {
    let (mut scenario, hunt) = alerted();
    scenario.scan_next(&found(1, 1, &[]));
    let first = last(&scenario).findings.unwrap();
    scenario.push("rules", &["a", "b"]);
    for _ in 0..3 {
        scenario.wait_ms(10_000);
        scenario.scan_next(&failed());
    }
    let abandoned = last(&scenario);
    assert_eq!(abandoned.unscanned, Vec::from_iter((0..10).map(|file| (FileOrdinal(file), Exception::Abandoned))));
    assert_eq!((abandoned.findings, abandoned.corpus_url.as_str()), (None, "file:///files"));

    scenario.accept(Command::Rescan { hunts: vec![hunt], scope: RescanScope::Incomplete });
    scenario.scan_next(&found(1, 1, &[]));
    assert_eq!(last(&scenario).previous, [first]);
    assert_eq!(scenario.state.alerts(&Tenant::default()).unwrap().histories().count(), 0);
}

#[test]
fn abandoned_segment_keeps_its_findings_from_format_12() {
    let (mut scenario, hunt @ (corpus, rules)) = alerted();
    scenario.scan_next(&found(1, 1, &[]));
    let first = last(&scenario).findings.unwrap();
    scenario.push("rules", &["a", "b"]);
    assert!(!scenario.state.may_abandon_findings());
    for _ in 0..3 {
        scenario.wait_ms(10_000);
        scenario.scan_next(&failed());
        if scenario.state.may_abandon_findings() {
            scenario.accept(Command::EnableRecovery);
        }
    }
    let kept: Vec<_> = scenario.coverage(corpus, rules).findings().map(|(_, object)| *object).collect();
    assert_eq!(kept, [crate::FindingsObject { files: 0, ..first }]);
    let receipt = scenario.receipt(corpus, rules, 2);
    assert_eq!((receipt.matched, receipt.abandoned), (0, 10));

    scenario.accept(Command::Rescan { hunts: vec![hunt], scope: RescanScope::Incomplete });
    scenario.scan_next(&found(1, 1, &[]));
    assert!(last(&scenario).previous.contains(&first));
    assert_eq!(scenario.receipt(corpus, rules, 2).matched, 1);
}

#[test]
fn findings_are_remembered_until_a_timed_out_file_has_a_result() {
    let (mut scenario, _) = alerted();
    let timed_out = [(3, Exception::TimedOut)];
    for (unit, excepted) in [("b", &[][..]), ("c", &timed_out), ("d", &timed_out), ("e", &[]), ("f", &[])] {
        scenario.scan_next(&found(1, 1, excepted));
        scenario.push("rules", &[unit]);
    }
    let versions = |entry: &OutboxEntry| entry.previous.iter().map(|it| it.version.0).collect::<Vec<_>>();
    let previous: Vec<_> = scenario.entries().iter().map(versions).collect();
    assert_eq!(previous, [vec![], vec![1], vec![1, 2], vec![1, 3], vec![4]]);
}

#[test]
fn unscanned_file_is_reported_once() {
    let (mut scenario, hunt) = alerted();
    scenario.scan_next(&found(0, 0, &[(1, Exception::TooLarge)]));
    scenario.push("rules", &["a", "b"]);
    scenario.scan_next(&found(0, 0, &[(1, Exception::TooLarge), (2, Exception::TimedOut)]));
    rescan_everything(&mut scenario, hunt);
    scenario.scan_next(&found(0, 0, &[(1, Exception::TooLarge), (2, Exception::Crashed), (3, Exception::Crashed)]));
    assert_eq!(unscanned(&scenario), [[1], [2], [3]]);
}

#[test]
fn deleted_file_is_reported_only_if_it_was_new() {
    let (mut scenario, (corpus, _)) = alerted();
    scenario.scan_next(&found(0, 0, &[(1, Exception::Gone)]));
    scenario.list(corpus, &[10]);
    scenario.scan_next(&found(0, 0, &[(2, Exception::Gone)]));
    assert_eq!(unscanned(&scenario), [[2]]);
}

#[test]
fn queued_objects_move_with_the_tenant_after_their_corpus_is_deleted() {
    let (mut scenario, _) = alerted();
    scenario.scan_next(&found(1, 1, &[(1, Exception::TooLarge)]));
    scenario.accept(Command::DeleteCorpus { key: corpus_key("files") });
    let (entry, objects) = (last(&scenario), scenario.state.export(&Tenant::default()).objects());
    let [TenantObject::Ruleset(_), TenantObject::Manifest(manifest), TenantObject::Findings(attempt)] = &objects[..]
    else {
        panic!("{objects:?}");
    };
    assert_eq!((*manifest, attempt.lease), (entry.manifest, entry.findings.unwrap().lease));
}
