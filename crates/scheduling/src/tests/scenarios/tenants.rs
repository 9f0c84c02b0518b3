//! Tests for tenant isolation.

use crate::{
    Command, FreeSlots, Grant, ListingResult, Rejection, Reservations, RulesetState, Work,
    tests::harness::{Job, Scenario, ruleset_key, scan, target},
};

#[test]
fn a_ruleset_never_hunts_in_a_corpus_of_another_tenant() {
    let mut scenario = Scenario::new();
    let (theirs, ours) = (scenario.put_corpus("b/files"), scenario.put_corpus("a/files"));
    scenario.list(theirs, &[1]);
    let rules = scenario.push("a/rules", &["x"]);
    scenario.list(ours, &[1]);
    assert_eq!(scenario.state.hunts().count(), 1);
    let job = scenario.grant_to("w").unwrap();
    assert_eq!(job.corpus(), ours);
    assert_eq!(scenario.grant_to("w"), None);

    let session = scenario.session("w");
    let grants = vec![Grant { session, work: scan(theirs, 0, &[target(rules, None, 1)]) }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending);
}

#[test]
fn dedicated_worker_gets_only_the_listings_and_scans_of_its_tenant() {
    let mut scenario = Scenario::new();
    let (theirs, ours) = (scenario.put_corpus("b/files"), scenario.put_corpus("a/files"));
    for (corpus, rules) in [(theirs, "b/rules"), (ours, "a/rules")] {
        scenario.list(corpus, &[1, 1]);
        scenario.push(rules, &["x"]);
    }
    let (their_new, our_new) = (scenario.put_corpus("b/new"), scenario.put_corpus("a/new"));
    let session = scenario.session("a-only");
    scenario.planner.dedicate(session, Some("a".parse().unwrap()));

    let corpora = |jobs: Vec<Job>| jobs.iter().map(Job::corpus).collect::<Vec<_>>();
    assert_eq!(corpora(scenario.grant_many("a-only", 9)), [our_new, ours, ours]);
    assert_eq!(scenario.grant_to("a-only"), None);
    assert_eq!(corpora(scenario.grant_many("shared", 9)), [their_new, theirs, theirs]);
}

#[test]
fn idle_dedicated_workers_do_not_hold_up_shared_ones() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let (idle, shared) = (scenario.session("idle"), scenario.session("shared"));
    scenario.planner.dedicate(idle, Some("other".parse().unwrap()));
    let free = [FreeSlots { session: idle, slots: 5_000 }, FreeSlots { session: shared, slots: 1 }];
    let now = scenario.now();
    let grants = scenario.planner.plan(&scenario.state, &Reservations::default(), now, &free);
    let [Grant { session, work: Work::Scan { corpus: granted, .. } }] = grants[..] else { panic!("{grants:?}") };
    assert_eq!((session, granted), (shared, corpus));
}

#[test]
fn worker_that_failed_does_not_yield_to_a_worker_of_another_tenant() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("a/files");
    let Job { lease, session: shared, .. } = scenario.grant_to("shared").unwrap();
    let failure = Command::SettleListing { lease, result: ListingResult::Failed { reason: "unmounted".to_owned() } };
    scenario.planner.observe(&scenario.state, lease, &failure);
    scenario.commit(failure);
    let idle = scenario.session("b-only");
    scenario.planner.dedicate(idle, Some("b".parse().unwrap()));
    scenario.wait_ms(600_000);

    let (free, now) = ([idle, shared].map(|session| FreeSlots { session, slots: 1 }), scenario.now());
    let grants = scenario.planner.plan(&scenario.state, &Reservations::default(), now, &free);
    assert_eq!(grants, [Grant { session: shared, work: Work::List { corpus } }]);
}

#[test]
fn names_are_scoped_to_their_tenant() {
    let mut scenario = Scenario::new();
    assert_ne!(scenario.put_corpus("a/files"), scenario.put_corpus("b/files"));
    assert_ne!(scenario.push("a/rules", &["x"]), scenario.push("b/rules", &["x"]));
    scenario.set_state("a/rules", RulesetState::Retired);
    let other = scenario.state.ruleset_id(&ruleset_key("b/rules")).unwrap();
    assert_eq!(scenario.state.ruleset(other).unwrap().state, RulesetState::Active);
    let command = Command::SetRulesetState { key: ruleset_key("c/rules"), state: RulesetState::Paused };
    assert_eq!(scenario.rejection(command), Rejection::UnknownRuleset);
}
