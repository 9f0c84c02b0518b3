//! Tests the rescan of all files after an upgrade to a release that opens more archive formats.

use types::{CorpusId, CorpusSelection, SegmentOrdinal};

use super::merges::settle;
use crate::{
    Command, CompactionResult, HuntState, ListingResult, Planner, Priority, RulesetState, Stamp, WorkClass,
    invariants::{Invariants, Step},
    tests::harness::{INTERVAL_MS, Scenario, opened, push, scan, target},
};

/// The archive formats version of the leader.
const NEWEST: u32 = 3;

fn attach(scenario: &mut Scenario, worker: &str, version: u32) {
    let session = scenario.session(worker);
    scenario.planner.set_archive_formats(session, version);
}

/// Commits the raises that are due, and returns their number.
fn raise_due(scenario: &mut Scenario) -> usize {
    let now = scenario.now();
    let commands = scenario.planner.take_formats_raises(&scenario.state, now, NEWEST);
    assert!(scenario.planner.take_formats_raises(&scenario.state, now, NEWEST).is_empty(), "a raise is repeated");
    for command in &commands {
        scenario.accept(command.clone());
    }
    commands.len()
}

fn raise(scenario: &mut Scenario, corpus: CorpusId, version: u32) {
    scenario.accept(Command::RaiseArchiveFormats { corpus, version });
}

/// Returns the number of pending segments in each class.
fn classes(scenario: &Scenario) -> Vec<(WorkClass, u64)> {
    scenario.state.pending_work().into_iter().map(|((_, class), work)| (class, work.segments)).collect()
}

#[test]
fn clean_files_are_rescanned_once_when_the_last_older_worker_leaves() {
    let (mut scenario, corpus, rules) = Scenario::with_scanned_archives(1);
    attach(&mut scenario, "older", 1);
    attach(&mut scenario, "scanner", 2);
    assert_eq!(raise_due(&mut scenario), 0);

    scenario.lose("older");
    assert_eq!(raise_due(&mut scenario), 1);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.pending_files, hunt.archive_formats, hunt.rescans_formats), (10, 2, true));
    assert_eq!(classes(&scenario), [(WorkClass::Background, 1)]);

    scenario.scan_next(&opened(1));
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.findings, hunt.rescans_formats), (HuntState::CaughtUp, 1, false));
    scenario.planner = Planner::from_state(&scenario.state);
    attach(&mut scenario, "scanner", 2);
    assert_eq!(raise_due(&mut scenario), 0, "a new leader does not repeat the rescan");

    attach(&mut scenario, "scanner", NEWEST + 1);
    assert_eq!(raise_due(&mut scenario), 1);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.pending_files, hunt.archive_formats), (10, NEWEST));
    assert_eq!(scenario.coverage(corpus, rules).findings().count(), 1, "findings stay visible");
}

#[test]
fn new_corpus_is_raised_before_its_first_scan() {
    let mut scenario = Scenario::new();
    let (corpus, rules) = (scenario.put_corpus("files"), scenario.push("rules", &["a"]));
    attach(&mut scenario, "scanner", 2);
    scenario.session("absent");
    assert_eq!(raise_due(&mut scenario), 0, "archives are off");

    scenario.open_archives(corpus);
    assert_eq!(raise_due(&mut scenario), 1);
    scenario.list(corpus, &[10]);
    let later = scenario.push("later", &["b"]);
    assert_eq!(classes(&scenario), [(WorkClass::Fresh, 1)]);
    for hunt in [rules, later].map(|ruleset| scenario.hunt(corpus, ruleset, 1)) {
        assert_eq!((hunt.archive_formats, hunt.rescans_formats), (2, false));
    }
}

#[test]
fn rescan_waits_for_absent_workers_but_not_for_those_of_other_tenants() {
    let (mut scenario, ..) = Scenario::with_scanned_archives(1);
    attach(&mut scenario, "scanner", 2);
    let other = scenario.session("other");
    assert_eq!(raise_due(&mut scenario), 0);

    scenario.planner.dedicate(other, Some("red".parse().unwrap()));
    attach(&mut scenario, "other", 1);
    assert_eq!(raise_due(&mut scenario), 1);
}

#[test]
fn unreachable_corpus_keeps_its_results() {
    let (mut scenario, corpus, _) = Scenario::with_scanned_archives(1);
    scenario.planner = Planner::from_state(&scenario.state);
    scenario.wait_ms(2 * INTERVAL_MS);
    attach(&mut scenario, "lister", 2);
    assert_eq!(raise_due(&mut scenario), 0, "the listing is overdue");

    let (lease, reason) = (scenario.start_listing(corpus).lease, "not mounted".to_owned());
    scenario.accept(Command::SettleListing { lease, result: ListingResult::Failed { reason } });
    assert_eq!(raise_due(&mut scenario), 0);

    scenario.wait_ms(INTERVAL_MS);
    let listing = scenario.start_listing(corpus);
    scenario.finish_listing(&listing);
    scenario.wait_ms(2 * INTERVAL_MS);
    assert_eq!(raise_due(&mut scenario), 1);
}

#[test]
fn older_worker_gets_no_scans_after_the_raise() {
    let (mut scenario, corpus, rules) = Scenario::with_scanned_archives(1);
    attach(&mut scenario, "older", 1);
    raise(&mut scenario, corpus, 2);
    assert_eq!(scenario.grant_to("older"), None);
    let late = scenario.grant("older", scan(corpus, 0, &[target(rules, None, 1)]));
    assert!(scenario.planner.lacks_formats_for(&scenario.state, late.lease));
}

#[test]
fn rescan_yields_to_new_files_and_new_rules() {
    let (mut scenario, corpus, rules) = Scenario::with_scanned_archives(2);
    scenario.list(corpus, &[10]);
    raise(&mut scenario, corpus, 2);
    scenario.list(corpus, &[10]);
    assert_eq!(classes(&scenario), [(WorkClass::Fresh, 2), (WorkClass::Background, 2)]);

    let mut urgent = push("rules", &["a"], CorpusSelection::All);
    if let Command::PutRuleset { priority, .. } = &mut urgent {
        *priority = Priority::Urgent;
    }
    scenario.accept(urgent);
    assert_eq!(classes(&scenario), [(WorkClass::Urgent, 2), (WorkClass::Background, 2)]);

    scenario.push("rules", &["a", "b"]);
    assert_eq!(classes(&scenario), [(WorkClass::Fresh, 2), (WorkClass::Sweep, 2)]);
    assert!(!scenario.hunt(corpus, rules, 2).rescans_formats);
}

#[test]
fn only_files_that_were_never_scanned_stay_fresh() {
    let (mut scenario, corpus, rules) = Scenario::with_scanned_archives(1);
    scenario.list(corpus, &[10]);
    scenario.scan_next(&opened(0));
    scenario.list(corpus, &[10]);
    for version in [2, 3] {
        raise(&mut scenario, corpus, version);
        let coverage = scenario.coverage(corpus, rules);
        assert_eq!([0, 1, 2].map(|segment| coverage.is_fresh(SegmentOrdinal(segment))), [false, false, true]);
    }
}

#[test]
fn paused_hunt_of_an_unreachable_corpus_keeps_its_results() {
    let (mut scenario, corpus, rules) = Scenario::with_scanned_archives(1);
    scenario.set_state("rules", RulesetState::Paused);
    scenario.planner = Planner::from_state(&scenario.state);
    scenario.wait_ms(2 * INTERVAL_MS);
    attach(&mut scenario, "lister", 2);
    assert_eq!(raise_due(&mut scenario), 0, "the listing is overdue");
    scenario.set_state("rules", RulesetState::Active);
    assert_eq!(scenario.hunt(corpus, rules, 1).outcomes.clean, 10);
}

#[test]
fn paused_hunt_is_rescanned_when_it_resumes() {
    let (mut scenario, corpus, rules) = Scenario::with_scanned_archives(1);
    scenario.set_state("rules", RulesetState::Paused);
    raise(&mut scenario, corpus, 2);
    assert_eq!(scenario.hunt(corpus, rules, 1).outcomes.clean, 10);
    scenario.set_state("rules", RulesetState::Active);
    assert_eq!(classes(&scenario), [(WorkClass::Background, 1)]);
}

#[test]
fn merged_segment_stays_in_the_background() {
    let (mut scenario, corpus, _) = Scenario::with_scanned_archives(2);
    raise(&mut scenario, corpus, 2);
    scenario.merge(corpus, &[0, 1]);
    assert_eq!(classes(&scenario), [(WorkClass::Background, 1)]);
}

#[test]
fn merge_does_not_move_a_sweep_to_the_background() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.open_archives(corpus);
    scenario.scan_next(&opened(0));
    raise(&mut scenario, corpus, 2);
    assert_eq!(classes(&scenario), [(WorkClass::Sweep, 1), (WorkClass::Background, 1)]);
    scenario.merge(corpus, &[0, 1]);
    assert_eq!(classes(&scenario), [(WorkClass::Sweep, 1)]);
}

#[test]
fn merge_with_an_unscanned_segment_keeps_outdated_files_pending() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    scenario.open_archives(corpus);
    scenario.scan_next(&opened(0));
    raise(&mut scenario, corpus, 2);
    let progress = |scenario: &Scenario| {
        let hunt = scenario.hunt(corpus, rules, 1);
        (hunt.state, hunt.pending_files, hunt.archive_formats, hunt.rescans_formats)
    };
    assert_eq!(progress(&scenario), (HuntState::Running, 20, 2, true));

    let lease = scenario.start_merge(corpus, &[0, 1]).lease;
    let (segment, results) = scenario.merge_report(lease);
    let command = &settle(lease, CompactionResult::Done { segment, index_format: 0, results, identity_level: None });
    let (before, now) = (&scenario.state.clone(), scenario.now());
    let events = &scenario.accept(command.clone());
    let stamp = Stamp { index: lease.index + 1, at: now, first_slot: 0 };
    Invariants::default().check(&Step { before, stamp, command, events, after: &scenario.state, grantable: None, now });
    assert_eq!(progress(&scenario), (HuntState::Running, 20, 2, false));

    attach(&mut scenario, "older", 1);
    assert_eq!(scenario.grant_to("older"), None, "the files still need the newer formats");
    attach(&mut scenario, "scanner", 2);
    scenario.scan_next(&opened(1));
    assert_eq!(progress(&scenario), (HuntState::CaughtUp, 0, 2, false));
    assert_eq!(scenario.receipt(corpus, rules, 1).total(), 20);
}
