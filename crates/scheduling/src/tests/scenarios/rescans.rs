//! Tests for rescans.

use types::{CorpusId, Exception, RuleFailures, RulesetId, SegmentOrdinal, Timestamp};

use crate::{
    AttemptResult, Command, Event, FAILED_ATTEMPTS_LIMIT, HuntState, Rejection, RescanScope, RetryTimers, ScanDone,
    tests::harness::{INTERVAL_MS, Scenario, failed, found, scan, target, transient_failure},
};

const HOUR_MS: u64 = 3_600_000;

fn everything() -> RescanScope {
    RescanScope::Everything { before: Timestamp(u64::MAX) }
}

fn exceptions(kinds: &[Exception]) -> RescanScope {
    RescanScope::Exceptions { kinds: kinds.to_vec(), automatic: false }
}

fn rescan(scenario: &mut Scenario, corpus: CorpusId, ruleset: RulesetId, scope: RescanScope) -> u32 {
    let events = scenario.commit(Command::Rescan { hunts: vec![(corpus, ruleset)], scope });
    match events.last() {
        Some(Event::RescanScheduled { segments, .. }) => *segments,
        _ => panic!("{events:?}"),
    }
}

/// Sets up 2 scanned segments of 10 files. The first has 2 matches and 1 exception, and the second is clean.
fn scanned() -> (Scenario, CorpusId, RulesetId) {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let first = scenario.grant_to("a").unwrap();
    scenario.settle(&first, &found(2, 3, &[(4, Exception::Unreadable)]));
    scenario.finish_all();
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::CaughtUp);
    (scenario, corpus, rules)
}

#[test]
fn full_rescan_reuses_no_results() {
    let (mut scenario, corpus, rules) = scanned();
    assert_eq!(rescan(&mut scenario, corpus, rules, everything()), 2);

    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.pending_files, hunt.findings), (HuntState::Running, 20, 0));
    assert_eq!(scenario.coverage(corpus, rules).findings().count(), 1, "findings stay visible until they are replaced");
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.targets(), [target(rules, None, 1)]);
    scenario.finish(&job);
    assert_eq!(scenario.finish_all(), 1);

    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.outcomes.clean), (HuntState::CaughtUp, 20));
    assert_eq!(scenario.coverage(corpus, rules).findings().count(), 0);
}

#[test]
fn full_rescan_ends_running_scans() {
    let (mut scenario, corpus, rules) = scanned();
    scenario.push("rules", &["a", "b"]);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.targets(), [target(rules, Some(1), 2)]);

    rescan(&mut scenario, corpus, rules, everything());

    let results = job.results(&found(2, 3, &[]));
    assert_eq!(scenario.rejection(Command::SettleAttempt { lease: job.lease, results }), Rejection::LeaseNotLive);
    assert_eq!(scenario.grant_to("a").unwrap().targets(), [target(rules, None, 2)]);
}

#[test]
fn duplicate_rescan_requests_are_ignored() {
    let (mut scenario, corpus, rules) = scanned();
    scenario.wait_ms(1);
    let found_at = scenario.now();
    let asked = |scenario: &mut Scenario| {
        let scope = RescanScope::Everything { before: found_at };
        scenario.commit(Command::Rescan { hunts: vec![(corpus, rules)], scope }).len()
    };
    assert_eq!(asked(&mut scenario), 1);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(asked(&mut scenario), 0);
    scenario.finish(&job);
    assert_eq!(scenario.receipt(corpus, rules, 1).clean, 10);
}

#[test]
fn exception_rescan_covers_only_matching_segments_and_reuses_results() {
    let (mut scenario, corpus, rules) = scanned();
    assert_eq!(rescan(&mut scenario, corpus, rules, exceptions(&[Exception::TooLarge])), 0);
    assert_eq!(scenario.grant_to("a"), None);

    assert_eq!(rescan(&mut scenario, corpus, rules, exceptions(&Exception::ALL)), 1);
    assert_eq!(rescan(&mut scenario, corpus, rules, exceptions(&Exception::ALL)), 0, "the segment is already pending");

    assert_eq!((scenario.hunt(corpus, rules, 1).pending_files, scenario.receipt(corpus, rules, 1).clean), (10, 10));
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.targets(), [target(rules, Some(1), 1)], "existing results are reused");
    scenario.settle(&job, &found(3, 4, &[]));
    let receipt = scenario.receipt(corpus, rules, 1);
    assert_eq!((receipt.matched, receipt.clean, receipt.unreadable), (3, 17, 0));
    assert_eq!(scenario.grant_to("a"), None);
}

#[test]
fn incomplete_rescan_includes_segments_with_rule_failures() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(3);
    let rule_failures = RuleFailures { files: 1, rules: [("slow".to_owned(), "it took too long".to_owned())].into() };
    let partial = AttemptResult::Done(ScanDone { matched: 1, findings: 1, rule_failures, ..ScanDone::default() });
    for outcome in [&partial, &found(0, 0, &[(4, Exception::Unreadable)]), &found(1, 1, &[])] {
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, outcome);
    }
    assert_eq!(rescan(&mut scenario, corpus, rules, exceptions(&Exception::ALL)), 1);
    assert_eq!(
        rescan(&mut scenario, corpus, rules, RescanScope::Incomplete),
        1,
        "the other segment is already pending"
    );
    assert_eq!(Command::Rescan { hunts: vec![], scope: RescanScope::Incomplete }.format(), 5);
    assert_eq!(scenario.hunt(corpus, rules, 1).rule_failures, RuleFailures::default());
    for _ in 0..2 {
        let job = scenario.grant_to("a").unwrap();
        assert_eq!(job.targets(), [target(rules, Some(1), 1)], "existing results are reused");
        scenario.settle(&job, &found(1, 1, &[]));
    }
    assert_eq!((scenario.grant_to("a"), scenario.receipt(corpus, rules, 1).matched), (None, 3));
}

#[test]
fn failed_rescan_keeps_previous_results() {
    let (mut scenario, corpus, rules) = scanned();
    let before = scenario.hunt(corpus, rules, 1);
    rescan(&mut scenario, corpus, rules, exceptions(&Exception::ALL));
    for _ in 0..FAILED_ATTEMPTS_LIMIT {
        scenario.wait_ms(60_000);
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &failed());
    }
    assert_eq!(scenario.receipt(corpus, rules, 1), before.outcomes);
    assert_eq!(scenario.hunt(corpus, rules, 1).findings, before.findings);
    assert_eq!(scenario.coverage(corpus, rules).abandon_reason(SegmentOrdinal(0)), None);
    assert_eq!(scenario.grant_to("a"), None);
}

#[test]
fn unreadable_files_are_retried_with_backoff() {
    let (mut scenario, corpus, rules) = scanned();
    for wait_ms in [HOUR_MS, 2 * HOUR_MS, 4 * HOUR_MS] {
        scenario.wait_ms(wait_ms - 1);
        assert_eq!(scenario.state.due_retries(scenario.now(), HOUR_MS).0, []);
        scenario.wait_ms(1);
        let (hunts, scope) = scenario.state.due_retries(scenario.now(), HOUR_MS);
        assert_eq!(hunts, [(corpus, rules)]);
        scenario.commit(Command::Rescan { hunts, scope });
        assert_eq!(scenario.state.due_retries(scenario.now(), HOUR_MS).0, [], "the retry is already pending");
        scenario.list(corpus, &[]);
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &found(2, 3, &[(4, Exception::Unreadable)]));
    }
    rescan(&mut scenario, corpus, rules, exceptions(&[Exception::Unreadable]));
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &transient_failure());
    scenario.wait_ms(INTERVAL_MS / 2);
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &found(2, 3, &[(4, Exception::Crashed)]));
    scenario.wait_ms(100 * HOUR_MS);
    assert_eq!(scenario.state.due_retries(scenario.now(), HOUR_MS).0, [], "crashes are not retried");
}

#[test]
fn neither_new_files_nor_a_new_leader_postpone_a_retry() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let mut timers = RetryTimers::default();
    let due = |timers: &mut RetryTimers, scenario: &Scenario| timers.due(&scenario.state, scenario.now(), HOUR_MS);
    assert_eq!(due(&mut timers, &scenario).0, []);
    for wait_ms in [HOUR_MS, 2 * HOUR_MS] {
        let job = scenario.grant("a", scan(corpus, 0, &[target(rules, (wait_ms > HOUR_MS).then_some(1), 1)]));
        scenario.settle(&job, &found(0, 0, &[(4, Exception::Unreadable)]));
        assert_eq!(due(&mut timers, &scenario).0, []);
        scenario.wait_ms(wait_ms - 1);
        scenario.list(corpus, &[1]);
        assert_eq!(due(&mut timers, &scenario).0, []);
        scenario.wait_ms(1);
        assert_eq!(due(&mut RetryTimers::default(), &scenario).0, [(corpus, rules)], "a new leader");
        assert_eq!(due(&mut timers, &scenario).0, [(corpus, rules)]);
        let (hunts, scope) = due(&mut timers, &scenario);
        assert_eq!(hunts, [(corpus, rules)], "the retry was not committed");
        scenario.commit(Command::Rescan { hunts, scope });
        assert_eq!(due(&mut timers, &scenario).0, []);
    }

    // A new failure does not inherit the backoff.
    let job = scenario.grant("a", scan(corpus, 1, &[target(rules, None, 1)]));
    scenario.settle(&job, &found(0, 0, &[(0, Exception::Unreadable)]));
    assert_eq!(due(&mut timers, &scenario).0, []);
    scenario.wait_ms(HOUR_MS);
    assert_eq!(due(&mut timers, &scenario).0, [(corpus, rules)]);
}
