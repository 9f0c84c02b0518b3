//! Tests for ruleset versions and states, and the work that they make pending.

use types::{CorpusSelection, Name, RulesetVersion, SegmentOrdinal};

use crate::{
    Command, Event, Grant, HuntState, Rejection, RulesetState,
    tests::harness::{Scenario, clean, push, ruleset_key, scan, target},
};

#[test]
fn one_job_covers_all_pending_rulesets() {
    let (mut scenario, _, first) = Scenario::with_segments(1);
    let second = scenario.push("more", &["b"]);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.targets(), [target(first, None, 1), target(second, None, 1)]);
    scenario.settle(&job, &clean());
    let done = |ruleset| Event::SegmentDone {
        corpus: job.corpus(),
        segment: job.segment(),
        ruleset,
        version: RulesetVersion(1),
    };
    scenario.expect([Event::LeaseEnded { lease: job.lease, session: job.session }, done(first), done(second)]);
    assert_eq!(scenario.grant_to("a"), None);
}

#[test]
fn a_new_version_makes_a_delta_job() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.finish_all();
    scenario.push("rules", &["a", "b"]);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.targets(), [target(rules, Some(1), 2)]);
    assert_eq!(job.attempt, 1, "attempts restart for a new version");
    scenario.finish(&job);
    assert_eq!(scenario.coverage(corpus, rules).done_version(SegmentOrdinal(0)), Some(RulesetVersion(2)));

    let versions = &scenario.state.ruleset(rules).unwrap().versions;
    assert_eq!((versions[0].units_new, versions[0].units_carried), (1, 0));
    assert_eq!((versions[1].units_new, versions[1].units_carried), (1, 1));
}

#[test]
fn a_skipped_version_is_never_scanned() {
    let (mut scenario, _, rules) = Scenario::with_segments(1);
    scenario.finish_all();
    scenario.push("rules", &["a", "b"]);
    scenario.push("rules", &["a", "b", "c"]);
    assert_eq!(scenario.grant_to("a").unwrap().targets(), [target(rules, Some(1), 3)]);
}

#[test]
fn version_pushed_during_a_lease_is_pending_afterwards() {
    let (mut scenario, _, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    scenario.push("rules", &["b"]);
    assert_eq!(scenario.grant_to("b"), None, "its segment is leased");
    scenario.finish(&job);
    assert_eq!(scenario.grant_to("b").unwrap().targets(), [target(rules, Some(1), 2)]);
}

#[test]
fn rejects_grant_planned_before_a_push() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let grants = scenario.plan("a", 1);
    scenario.push("rules", &["b"]);
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending);

    let job = scenario.grant_to("a").unwrap();
    scenario.finish(&job);
    let session = scenario.session("a");
    let mut refused = |from, to| {
        let work = scan(corpus, 0, &[target(rules, from, to)]);
        assert_eq!(
            scenario.rejection(Command::GrantLeases { grants: vec![Grant { session, work }] }),
            Rejection::NotPending
        );
    };
    refused(Some(2), 2);
    refused(None, 2);
    refused(Some(2), 3);
    refused(Some(2), 1);
    refused(Some(1), 2);
}

#[test]
fn identical_sources_create_no_new_version() {
    let (mut scenario, _, rules) = Scenario::with_segments(1);
    let put = |version, created| Event::RulesetPut { ruleset: rules, version: RulesetVersion(version), created };
    scenario.submit(push("rules", &["a"], CorpusSelection::All));
    scenario.submit(push("rules", &["b"], CorpusSelection::All));
    scenario.submit(push("rules", &["a"], CorpusSelection::All));
    scenario.expect([put(1, false), put(2, true), put(3, true)]);
    assert_eq!(scenario.state.ruleset(rules).unwrap().versions.len(), 3);
}

#[test]
fn paused_ruleset_has_no_pending_work() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let running = scenario.grant_to("a").unwrap();
    scenario.set_state("rules", RulesetState::Paused);
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::Paused);
    assert_eq!(scenario.grant_to("a"), None);
    assert_eq!(scenario.state.backlog().pending_segments, 0);

    scenario.finish(&running); // a running job can still commit
    assert_eq!(scenario.receipt(corpus, rules, 1).clean, 10);
    let session = scenario.session("a");
    let grants = vec![Grant { session, work: scan(corpus, 1, &[target(rules, None, 1)]) }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending);

    scenario.set_state("rules", RulesetState::Active);
    assert_eq!(scenario.finish_all(), 1);
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::CaughtUp);
}

#[test]
fn resumed_ruleset_hunts_in_corpora_added_while_paused() {
    let (mut scenario, _, rules) = Scenario::with_segments(0);
    scenario.set_state("rules", RulesetState::Paused);
    let later = scenario.put_corpus("later");
    scenario.list(later, &[10]);
    assert!(scenario.state.coverage(later, rules).is_none());
    scenario.set_state("rules", RulesetState::Active);
    assert_eq!(scenario.finish_all(), 1);
    assert_eq!(scenario.hunt(later, rules, 1).state, HuntState::CaughtUp);
}

#[test]
fn a_retired_ruleset_keeps_its_receipt_and_hunts_again_when_pushed() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let job = scenario.grant_to("a").unwrap();
    scenario.finish(&job);
    scenario.set_state("rules", RulesetState::Retired);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.outcomes.clean, hunt.pending_files), (HuntState::Retired, 10, 10));
    assert_eq!(scenario.grant_to("a"), None);

    scenario.submit(push("rules", &["a"], CorpusSelection::All));
    scenario.expect([Event::RulesetPut { ruleset: rules, version: RulesetVersion(1), created: false }]);
    assert_eq!(scenario.finish_all(), 1);
}

#[test]
fn ruleset_hunts_only_in_selected_corpora() {
    let mut scenario = Scenario::new();
    let (here, there) = (scenario.put_corpus("here"), scenario.put_corpus("there"));
    scenario.list(here, &[1]);
    scenario.list(there, &[1]);
    let only = |name: &str| CorpusSelection::Named([Name::new(name).unwrap()].into());
    let rules = scenario.push_for("rules", &["a"], only("here"));
    let session = scenario.session("a");
    let grants = vec![Grant { session, work: scan(there, 0, &[target(rules, None, 1)]) }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.corpus(), here);

    scenario.push_for("rules", &["a"], only("there"));
    scenario.finish(&job);
    assert_eq!(scenario.hunt(here, rules, 1).state, HuntState::Retired, "the corpus is no longer selected");
    assert_eq!(scenario.grant_to("a").unwrap().corpus(), there);
}

#[test]
fn rejects_state_change_of_unknown_ruleset() {
    let mut scenario = Scenario::new();
    let command = Command::SetRulesetState { key: ruleset_key("nobody"), state: RulesetState::Paused };
    assert_eq!(scenario.rejection(command), Rejection::UnknownRuleset);
}
