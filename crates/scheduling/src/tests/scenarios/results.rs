//! Tests that inconsistent results fail the attempt, without panicking or corrupting the totals.

use types::{Exception, FileOrdinal, RuleFailures, RulesetId, RulesetVersion, SegmentOrdinal};

use crate::{
    AttemptResult, Command, Rejection, RescanScope, RulesetResult, ScanDone,
    tests::harness::{Scenario, found},
};

#[test]
fn outcomes_are_counted_by_kind() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &found(3, 7, &[(0, Exception::TimedOut), (4, Exception::Gone), (9, Exception::Gone)]));
    let hunt = scenario.hunt(corpus, rules, 1);
    let outcomes = hunt.outcomes;
    assert_eq!((outcomes.matched, outcomes.clean, outcomes.timed_out, outcomes.gone), (3, 4, 1, 2));
    assert_eq!((hunt.stored_files, hunt.pending_files, hunt.findings), (20, 10, 7));
    assert_eq!((hunt.done_bytes, hunt.scanned_bytes), (1_000, 1_000));
    let object = scenario.coverage(corpus, rules).findings_of(job.segment()).unwrap();
    assert_eq!((object.lease, object.version, object.files, object.findings), (job.lease, RulesetVersion(1), 3, 7));
    let excepted: Vec<_> = scenario.coverage(corpus, rules).excepted_of(job.segment()).collect();
    assert_eq!(excepted[1], (FileOrdinal(4), Exception::Gone));
}

#[test]
fn rule_failures_are_reported_until_a_rescan_succeeds() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let rule_failures =
        |files| RuleFailures { files, rules: [("slow".to_owned(), "takes too long".to_owned())].into() };
    let partial = |files| {
        let excepted = vec![(FileOrdinal(0), Exception::TimedOut)];
        AttemptResult::Done(ScanDone {
            matched: 2,
            findings: 2,
            excepted,
            rule_failures: rule_failures(files),
            ..ScanDone::default()
        })
    };
    for files in [2, 3] {
        let job = scenario.grant_to("a").unwrap();
        let results = job.results(&partial(files));
        let settled = Command::SettleAttempt { lease: job.lease, results };
        assert_eq!(settled.format(), 2, "rule failures need format 2");
        scenario.submit(settled);
    }
    assert_eq!(scenario.hunt(corpus, rules, 1).rule_failures, rule_failures(5));

    let scope = RescanScope::Exceptions { kinds: vec![Exception::TimedOut], automatic: false };
    scenario.submit(Command::Rescan { hunts: vec![(corpus, rules)], scope });
    assert_eq!(
        scenario.hunt(corpus, rules, 1).rule_failures,
        RuleFailures::default(),
        "segments pending a rescan are not counted"
    );
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &partial(1));
    assert_eq!(scenario.hunt(corpus, rules, 1).rule_failures, rule_failures(1));
    scenario.finish_all();
    assert_eq!(scenario.hunt(corpus, rules, 1).rule_failures, rule_failures(1));
    assert_eq!(Command::SettleAttempt { lease: job.lease, results: job.results(&found(1, 1, &[])) }.format(), 0);
}

#[test]
fn clean_result_of_a_new_version_clears_findings_and_exceptions() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    scenario.settle(&job, &found(1, 1, &[(0, Exception::Crashed)]));
    scenario.push("rules", &["b"]);
    scenario.finish_all();
    let coverage = scenario.coverage(corpus, rules);
    assert_eq!((coverage.findings().count(), coverage.excepted().count()), (0, 0));
}

#[test]
fn inconsistent_outcome_counts_fail_the_attempt() {
    let full: Vec<_> = (0..10).map(|file| (file, Exception::Unreadable)).collect();
    for (outcome, fits) in [
        (found(10, 10, &[]), true),
        (found(0, 0, &full), true),
        (found(9, 9, &full[..1]), true),
        (found(0, 4, &full), true), // findings in files that then timed out
        (found(11, 11, &[]), false),
        (found(10, 10, &full[..1]), false),
        (found(1, 1, &full), false),
        (found(2, 1, &[]), false),
        (found(u32::MAX, u32::MAX, &full), false),
        (found(0, 0, &[(10, Exception::Gone)]), false),
        (found(0, 0, &[(u32::MAX, Exception::Gone)]), false),
        (found(0, 0, &[(2, Exception::Gone), (1, Exception::Gone)]), false),
        (found(0, 0, &[(1, Exception::Gone), (1, Exception::Crashed)]), false),
    ] {
        let (mut scenario, corpus, rules) = Scenario::with_segments(1);
        let job = scenario.grant_to("a").unwrap();
        scenario.settle(&job, &outcome);
        let attempts = scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0));
        assert_eq!(scenario.receipt(corpus, rules, 1).total(), if fits { 10 } else { 0 }, "{outcome:?}");
        assert_eq!(attempts.failed, u32::from(!fits), "{outcome:?}");
        assert_eq!(attempts.last_error.is_some_and(|error| error.contains("does not add up")), !fits);
    }
}

#[test]
fn duplicate_result_for_a_ruleset_fails_the_attempt() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    let results = [job.results(&found(1, 1, &[])), job.results(&found(0, 0, &[]))].concat();
    scenario.submit(Command::SettleAttempt { lease: job.lease, results });
    assert_eq!(scenario.receipt(corpus, rules, 1).total(), 0);
    assert_eq!(scenario.coverage(corpus, rules).attempts_of(SegmentOrdinal(0)).failed, 1);
}

#[test]
fn ignores_results_for_other_rulesets_and_versions() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let other = scenario.push("other", &["b"]);
    scenario.set_state("other", crate::RulesetState::Paused);
    let job = scenario.grant_to("a").unwrap();
    let outcome = AttemptResult::Done(ScanDone::default());
    let result = |ruleset, to| RulesetResult { ruleset, to: RulesetVersion(to), outcome: outcome.clone() };
    let results = vec![result(other, 1), result(RulesetId(u32::MAX), 1), result(rules, 2), result(rules, 0)];
    scenario.submit(Command::SettleAttempt { lease: job.lease, results });
    for ruleset in [rules, other] {
        assert_eq!(scenario.receipt(corpus, ruleset, 1).total(), 0);
        assert_eq!(scenario.coverage(corpus, ruleset).attempts_of(SegmentOrdinal(0)).failed, 0);
    }
    assert_eq!(scenario.state.leases().count(), 0);
}

#[test]
fn rejects_results_for_the_wrong_kind_of_work() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let scan = scenario.grant_to("a").unwrap();
    let listing = scenario.start_listing(corpus);
    let settle = Command::SettleAttempt { lease: listing.lease, results: Vec::new() };
    assert_eq!(scenario.rejection(settle), Rejection::WrongWork);
    let append = Command::AppendSegments { lease: scan.lease, segments: Vec::new(), gone: Vec::new() };
    assert_eq!(scenario.rejection(append), Rejection::WrongWork);
    let result = crate::ListingResult::Failed { reason: String::new() };
    assert_eq!(scenario.rejection(Command::SettleListing { lease: scan.lease, result }), Rejection::WrongWork);
}
