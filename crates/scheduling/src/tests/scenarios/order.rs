//! Tests for scheduling order.

use types::{CorpusId, CorpusSelection, Name};

use crate::{
    Command, Planner, Priority, RulesetState, Work, WorkClass,
    tests::harness::{Job, Scenario, push},
};

#[test]
fn a_corpus_added_after_the_ruleset_is_fresh_and_goes_before_the_sweep() {
    let mut scenario = Scenario::new();
    let old = scenario.put_corpus("old");
    scenario.list(old, &[1; 3]);
    scenario.push("rules", &["a"]);
    let new = scenario.put_corpus("new");
    scenario.list(new, &[1; 3]);
    let order: Vec<_> = scenario.grant_many("a", 6).iter().map(Job::corpus).collect();
    assert_eq!(order, [new, new, new, old, old, old]);
}

#[test]
fn new_files_precede_existing_files_of_the_same_corpus() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.list(corpus, &[1, 1]);
    let order: Vec<_> = scenario.grant_many("a", 4).iter().map(|job| job.segment().0).collect();
    assert_eq!(order, [2, 3, 0, 1]);
}

#[test]
fn sweep_gets_one_in_eight_grants() {
    let (mut scenario, corpus, _) = Scenario::with_segments(5);
    scenario.list(corpus, &[1; 40]);
    let mut swept = Vec::new();
    for grant in 1..=24 {
        let job = scenario.grant_to("a").unwrap(); // one at a time: the floor holds across calls
        if job.segment().0 < 5 {
            swept.push(grant);
        }
    }
    assert_eq!(swept, [8, 16, 24]);
}

/// Pushes a ruleset with `priority` that selects only `corpus`.
fn push_with(scenario: &mut Scenario, key: &str, corpus: &str, priority: Priority) {
    let corpora = CorpusSelection::Named([Name::new(corpus).unwrap()].into());
    let Command::PutRuleset { key, digest, units, corpora, source_bytes, engine, conventions, .. } =
        push(key, &["a"], corpora)
    else {
        panic!("expected PutRuleset");
    };
    scenario.commit(Command::PutRuleset {
        key,
        digest,
        units,
        corpora,
        source_bytes,
        priority,
        engine,
        conventions,
        uses_known_bad: false,
        by: None,
    });
}

#[test]
fn work_classes_are_prioritized_without_starvation() {
    let mut scenario = Scenario::new();
    let corpora = ["urgent", "fresh", "sweep", "background"].map(|corpus| scenario.put_corpus(corpus));
    let [urgent, fresh, sweep, background] = corpora;
    push_with(&mut scenario, "f", "fresh", Priority::Sweep);
    for corpus in corpora {
        scenario.list(corpus, &[1; 40]);
    }
    push_with(&mut scenario, "u", "urgent", Priority::Urgent);
    push_with(&mut scenario, "s", "sweep", Priority::Sweep);
    push_with(&mut scenario, "b", "background", Priority::Background);
    let order: Vec<_> = scenario.grant_many("w", 48).iter().map(Job::corpus).collect();
    let of = |corpus| order.iter().filter(|granted| **granted == corpus).count();
    assert_eq!(order[..7], [urgent; 7], "urgent work comes first until another class is due");
    assert_eq!((of(fresh), of(sweep), of(background)), (5, 5, 1), "each class gets its minimum share: {order:?}");
    assert_eq!(of(urgent), 37, "the remaining grants are urgent");
}

#[test]
fn latest_push_sets_the_priority() {
    let (mut scenario, corpus, ruleset) = Scenario::with_segments(2);
    assert_eq!(scenario.state.ruleset(ruleset).unwrap().priority, Priority::Sweep);
    push_with(&mut scenario, "rules", "files", Priority::Background);
    assert_eq!(scenario.state.ruleset(ruleset).unwrap().priority, Priority::Background);
    assert_eq!(scenario.state.ruleset(ruleset).unwrap().versions.len(), 1, "the same sources make no new version");
    let pending: Vec<_> = scenario.state.pending_work().into_keys().map(|(_, class)| class).collect();
    assert_eq!(pending, [WorkClass::Background]);
    assert_eq!(scenario.grant_many("a", 2).iter().map(Job::corpus).collect::<Vec<_>>(), [corpus; 2]);
}

#[test]
fn new_sweep_starts_immediately_after_fresh_work() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    let stored = scenario.put_corpus("stored");
    scenario.set_state("rules", RulesetState::Paused);
    scenario.list(stored, &[1; 2]);
    push_with(&mut scenario, "arriving", "files", Priority::Sweep);
    scenario.list(corpus, &[1; 40]);
    scenario.grant_many("a", 20);
    push_with(&mut scenario, "late", "stored", Priority::Sweep);
    let order = scenario.grant_many("a", 9);
    let swept: Vec<_> = (0..9).filter(|at| order[*at].corpus() == stored).collect();
    assert_eq!(swept, [0, 8]);
}

#[test]
fn new_version_keeps_fresh_segments_ahead_of_the_sweep() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    scenario.list(corpus, &[1; 3]);
    let first = scenario.grant_to("a").unwrap();
    assert_eq!(first.segment().0, 3);
    scenario.finish(&first);
    scenario.push("rules", &["b"]);
    let order: Vec<_> = scenario.grant_many("a", 6).iter().map(|job| job.segment().0).collect();
    assert_eq!(order, [4, 5, 0, 1, 2, 3], "only the segment that was already scanned joins the sweep");
}

#[test]
fn a_sweep_ends_with_the_smallest_segments() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, &[1, 1, 2, 4, 4, 3]);
    scenario.push("rules", &["a"]);
    let order: Vec<_> = (0..6).map(|_| scenario.grant_to("a").unwrap().segment().0).collect();
    assert_eq!(order, [3, 4, 5, 2, 0, 1]);
}

#[test]
fn a_segment_fresh_for_one_ruleset_is_not_swept_for_another() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    scenario.list(corpus, &[1; 2]);
    scenario.push("late", &["b"]); // all three segments are a sweep for this ruleset
    let jobs = scenario.grant_many("a", 9);
    let order: Vec<_> = jobs.iter().map(|job| (job.segment().0, job.targets().len())).collect();
    assert_eq!(order, [(1, 2), (2, 2), (0, 2)]);
}

#[test]
fn corpora_are_served_round_robin_across_calls() {
    let mut scenario = Scenario::new();
    let corpora = ["x", "y", "z"].map(|name| scenario.put_corpus(name));
    for corpus in corpora {
        scenario.list(corpus, &[1; 4]);
    }
    scenario.push("rules", &["a"]);
    let order: Vec<_> = (0..6).map(|_| scenario.grant_to("a").unwrap().corpus()).collect();
    assert_eq!(order, [corpora, corpora].concat());
    let at_once: Vec<_> = scenario.grant_many("a", 6).iter().map(Job::corpus).collect();
    assert_eq!(at_once, [corpora, corpora].concat());
}

#[test]
fn listings_go_first_in_order_of_due_time() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let early = scenario.put_corpus("early");
    scenario.wait_ms(10);
    let late = scenario.put_corpus("late");
    let order: Vec<_> = scenario.grant_many("a", 3).iter().map(|job| job.work.clone()).collect();
    assert_eq!(order[..2], [Work::List { corpus: early }, Work::List { corpus: late }]);
    assert!(matches!(order[2], Work::Scan { .. }));
}

#[test]
fn zero_listing_interval_starves_no_other_work() {
    let (mut scenario, files, _) = Scenario::with_segments(3);
    let busy = scenario.put_corpus_listed_every("restless", 0);
    let also_busy = scenario.put_corpus_listed_every("restless-too", 0);
    let mut order: Vec<(bool, CorpusId)> = Vec::new();
    for _ in 0..16 {
        scenario.wait_ms(1);
        let job = scenario.grant_to("a").unwrap();
        let listing = matches!(job.work, Work::List { .. });
        order.push((listing, job.corpus()));
        if listing {
            scenario.finish_listing(&job);
        } else {
            scenario.finish(&job);
        }
    }
    let scans: Vec<_> = (0..16).filter(|at| !order[*at].0).collect();
    assert_eq!(scans, [7, 15]);
    assert!(scans.iter().all(|at| order[*at].1 == files));
    for corpus in [busy, also_busy] {
        assert_eq!(order.iter().filter(|job| **job == (true, corpus)).count(), 7);
    }
}

#[test]
fn plan_is_empty_without_free_slots() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    assert_eq!(scenario.plan("a", 0), []);
    let state = &scenario.state;
    assert_eq!(Planner::default().plan(state, &Default::default(), scenario.now(), &[]), []);
}
