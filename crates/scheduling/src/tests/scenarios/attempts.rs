//! Tests for failed attempts: counting, backoff and abandonment.

use types::{Exception, SegmentOrdinal};

use crate::{
    AttemptResult, Command, Event, FAILED_ATTEMPTS_LIMIT, LOST_ATTEMPTS_LIMIT, RulesetResult,
    tests::harness::{INTERVAL_MS, Scenario, clean, failed, target, transient_failure},
};

#[test]
fn three_failures_abandon_the_segment() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    for attempt in 1..=FAILED_ATTEMPTS_LIMIT {
        scenario.wait_ms(60_000);
        let job = scenario.grant_to("a").unwrap();
        assert_eq!(job.attempt, attempt);
        scenario.settle(&job, &failed());
        let (segment, ruleset, version) = (job.segment(), rules, job.targets()[0].to);
        let ended = Event::LeaseEnded { lease: job.lease, session: job.session };
        let failed = Event::AttemptFailed { corpus, segment, ruleset, version };
        if attempt < FAILED_ATTEMPTS_LIMIT {
            assert_eq!(scenario.receipt(corpus, rules, 1).total(), 0);
            scenario.expect([ended, failed]);
        } else {
            scenario.expect([
                ended,
                failed,
                Event::SegmentDone { corpus, segment, ruleset, version },
                Event::SegmentAbandoned { corpus, segment, ruleset, version },
            ]);
        }
    }
    let receipt = scenario.receipt(corpus, rules, 1);
    assert_eq!((receipt.abandoned, receipt.clean, receipt.total()), (10, 0, 10));
    let excepted: Vec<_> = scenario.coverage(corpus, rules).excepted_of(SegmentOrdinal(0)).collect();
    assert_eq!(excepted.len(), 10);
    assert!(excepted.iter().all(|(_, exception)| *exception == Exception::Abandoned));
    scenario.wait_ms(INTERVAL_MS / 2);
    assert_eq!(scenario.grant_to("a"), None, "an abandoned segment is not granted again");
}

#[test]
fn new_version_retries_an_abandoned_segment() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    for _ in 0..FAILED_ATTEMPTS_LIMIT {
        scenario.wait_ms(60_000);
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &failed());
    }
    let reason = scenario.coverage(corpus, rules).abandon_reason(SegmentOrdinal(0)).unwrap().to_owned();
    assert!(reason.starts_with("gave up after 3 failed attempts, 0 lost: "), "{reason}");
    scenario.push("rules", &["b"]);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!((job.attempt, job.targets()), (1, &[target(rules, Some(1), 2)][..]));
    scenario.finish(&job);
    assert_eq!(scenario.coverage(corpus, rules).abandon_reason(SegmentOrdinal(0)), None);
    assert_eq!(scenario.coverage(corpus, rules).excepted().count(), 0, "the new version has results");
    assert_eq!(scenario.receipt(corpus, rules, 1).abandoned, 10, "the old version's receipt is unchanged");
    assert_eq!(scenario.receipt(corpus, rules, 2).clean, 10);
}

#[test]
fn failures_of_an_old_version_do_not_count_against_a_new_one() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    for _ in 1..FAILED_ATTEMPTS_LIMIT {
        scenario.wait_ms(60_000);
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &failed());
    }
    scenario.push("rules", &["fixed"]);

    let job = scenario.grant_to("a").expect("a new version resets the backoff");
    scenario.settle(&job, &failed());

    assert_eq!(scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0)).failed, 1);
    assert_eq!(scenario.receipt(corpus, rules, 2).abandoned, 0);
}

#[test]
fn transient_failures_do_not_count_toward_the_limit() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    for attempt in 1..=50 {
        scenario.wait_ms(64_000);
        let job = scenario.grant_to("a").expect("the backoff is bounded");
        assert_eq!(job.attempt, attempt);
        scenario.settle(&job, &transient_failure());
    }
    let attempts = scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0));
    assert_eq!((attempts.acquired, attempts.failed, attempts.lost), (50, 0, 0));
    assert_eq!(attempts.last_error.as_deref(), Some("storage unavailable"));
    assert_eq!(scenario.receipt(corpus, rules, 1).total(), 0);
}

#[test]
fn transient_failures_back_off_exponentially() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    for backoff_ms in [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000, 64_000] {
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &transient_failure());
        scenario.wait_ms(backoff_ms - 1);
        assert_eq!(scenario.grant_to("a"), None);
        scenario.wait_ms(1);
    }
}

#[test]
fn backoff_doubles_after_each_failure() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    for backoff_ms in [1_000, 2_000] {
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &failed());
        assert_eq!(scenario.grant_to("a"), None);
        scenario.wait_ms(backoff_ms - 1);
        assert_eq!(scenario.grant_to("a"), None);
        scenario.wait_ms(1);
    }
    assert_eq!(scenario.grant_to("a").unwrap().attempt, 3);
}

#[test]
fn backoff_of_one_ruleset_does_not_delay_another() {
    let (mut scenario, _, first) = Scenario::with_segments(1);
    let second = scenario.push("more", &["b"]);
    let job = scenario.grant_to("a").unwrap();
    let outcomes = [(first, failed()), (second, AttemptResult::Done(Default::default()))];
    let results = outcomes.map(|(ruleset, outcome)| RulesetResult { ruleset, to: job.targets()[0].to, outcome });
    scenario.submit(Command::SettleAttempt { lease: job.lease, results: results.into() });
    scenario.push("more", &["c"]);
    assert_eq!(scenario.grant_to("a").unwrap().targets(), [target(second, Some(1), 2)]);
}

#[test]
fn ten_lost_sessions_abandon_a_segment() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    for attempt in 1..=LOST_ATTEMPTS_LIMIT {
        assert_eq!(scenario.receipt(corpus, rules, 1).total(), 0);
        assert_eq!(scenario.grant_to("a").unwrap().attempt, attempt);
        scenario.lose("a");
    }
    assert_eq!(scenario.receipt(corpus, rules, 1).abandoned, 10);
    assert_eq!(scenario.grant_to("a"), None);
}

#[test]
fn returned_work_is_pending_immediately_and_not_a_failure() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    for attempt in 1..=20 {
        let job = scenario.grant_to("a").unwrap();
        assert_eq!(job.attempt, attempt);
        scenario.submit(Command::SettleAttempt { lease: job.lease, results: Vec::new() });
        scenario.expect([Event::LeaseEnded { lease: job.lease, session: job.session }]);
    }
    let attempts = scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0));
    assert_eq!((attempts.failed, attempts.lost), (0, 0));
}

#[test]
fn failures_and_losses_are_counted_separately_and_reset_when_done() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &failed());
    scenario.wait_ms(1_000);
    scenario.grant_to("a").unwrap();
    scenario.lose("a");
    let attempts = scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0));
    assert_eq!((attempts.acquired, attempts.failed, attempts.lost), (2, 1, 1));
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &clean());
    assert_eq!(scenario.coverage(corpus, rules).attempts().count(), 0);
}

#[test]
fn stored_errors_are_truncated() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &AttemptResult::Failed { reason: "ä".repeat(100_000) });
    let kept = scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0)).last_error.unwrap();
    assert_eq!(kept.chars().count(), 500);
}
