//! Tests files that matched, but were not fully scanned.

use types::{
    DestinationSpec,
    Exception::{TimedOut, Unreadable},
    FileOrdinal, SegmentOrdinal, Tenant, Timestamp,
};

use crate::{
    Command, PARTLY_SCANNED_FORMAT, RescanScope, RetryTimers,
    tests::harness::{Scenario, destination_spec, found, partly_scanned, put_destination, target},
};

#[test]
fn file_is_alerted_once_whether_or_not_it_matches() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.accept(put_destination("hook", DestinationSpec { unscanned: true, ..destination_spec() }, true));
    let matched = partly_scanned(&[(3, TimedOut)]);
    scenario.scan_next(&matched);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.outcomes.matched, hunt.partly_scanned, hunt.outcomes.excepted()), (1, 1, 0));

    for outcome in [&matched, &found(0, 0, &[(3, TimedOut)]), &matched] {
        let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
        scenario.accept(Command::Rescan { hunts: vec![(corpus, rules)], scope });
        scenario.scan_next(outcome);
    }
    scenario.push("rules", &["a", "b"]);
    scenario.scan_next(&matched);
    let unscanned: Vec<_> = scenario.entries().into_iter().flat_map(|entry| entry.unscanned).collect();
    assert_eq!(unscanned, [(FileOrdinal(3), TimedOut)]);
}

#[test]
fn only_a_transient_failure_is_retried_automatically() {
    for (exception, is_retried) in [(Unreadable, true), (TimedOut, false)] {
        let (mut scenario, corpus, rules) = Scenario::with_segments(1);
        scenario.scan_next(&partly_scanned(&[(3, exception)]));
        let (hunts, scope) = RetryTimers::default().due(&scenario.state, scenario.now().plus_ms(10), 10);
        assert_eq!(hunts == [(corpus, rules)], is_retried);
        if is_retried {
            scenario.accept(Command::Rescan { hunts, scope });
            scenario.scan_next(&found(1, 1, &[]));
        }
        assert_eq!(scenario.hunt(corpus, rules, 1).partly_scanned, u64::from(!is_retried));
    }
}

#[test]
fn file_is_scanned_with_all_rules_also_after_a_merge() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    scenario.scan_first((corpus, rules), 0, &found(1, 1, &[]));
    scenario.scan_first((corpus, rules), 1, &partly_scanned(&[(3, Unreadable), (4, TimedOut), (5, TimedOut)]));
    scenario.remove_files(corpus, 1, [5]);
    scenario.merge(corpus, &[0, 1]);
    assert_eq!(scenario.hunt(corpus, rules, 1).partly_scanned, 3);
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, PARTLY_SCANNED_FORMAT);

    let (coverage, stored) = (scenario.coverage(corpus, rules), scenario.state.corpus(corpus).unwrap());
    for version in [1, 2] {
        let repeated = coverage.files_to_repeat(SegmentOrdinal(2), &target(rules, Some(1), version), stored);
        assert_eq!(repeated, [13, 14].map(FileOrdinal).into());
    }
}

#[test]
fn result_with_invalid_files_is_a_failed_attempt() {
    for files in [&[(10, TimedOut)][..], &[(3, TimedOut), (3, Unreadable)], &[(4, TimedOut), (3, TimedOut)]] {
        let (mut scenario, corpus, rules) = Scenario::with_segments(1);
        scenario.scan_next(&partly_scanned(files));
        assert_eq!(scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0)).failed, 1);
    }
}
