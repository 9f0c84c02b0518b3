//! Tests for granting leases and for losing workers.

use types::{LeaseId, SegmentOrdinal, SessionId};

use crate::{
    Command, Event, FreeSlots, Grant, Planner, Rejection, Reservations, Work,
    tests::harness::{Scenario, clean, scan, target},
};

#[test]
fn lost_worker_returns_its_segment() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let first = scenario.grant_to("a").unwrap();
    assert_eq!((first.segment(), first.attempt), (SegmentOrdinal(0), 1));
    assert_eq!(scenario.grant_to("b"), None);

    scenario.lose("a");
    scenario.expect([
        Event::LeaseEnded { lease: first.lease, session: first.session },
        Event::SessionEnded { session: first.session },
    ]);

    let second = scenario.grant_to("b").unwrap();
    assert_eq!((second.segment(), second.attempt), (first.segment(), 2));
    assert!(second.lease > first.lease, "lease IDs increase");
    scenario.expect_no_events();
}

#[test]
fn rejects_results_of_an_ended_lease() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let lost = scenario.grant_to("a").unwrap();
    scenario.lose("a");
    let again = scenario.grant_to("b").unwrap();

    let late = Command::SettleAttempt { lease: lost.lease, results: lost.results(&clean()) };
    assert_eq!(scenario.rejection(late.clone()), Rejection::LeaseNotLive);
    scenario.finish(&again);
    assert_eq!(scenario.rejection(late), Rejection::LeaseNotLive);
    let twice = Command::SettleAttempt { lease: again.lease, results: again.results(&clean()) };
    assert_eq!(scenario.rejection(twice), Rejection::LeaseNotLive);
}

#[test]
fn segment_is_never_leased_twice() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let one = scenario.grant_to("a").unwrap();
    let other = scenario.grant_to("b").unwrap();
    assert_ne!(one.segment(), other.segment());

    let session = scenario.session("b");
    let taken = scan(corpus, one.segment().0, &[target(rules, None, 1)]);
    let grants = vec![Grant { session, work: taken }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending);
}

#[test]
fn rejects_duplicate_grant_in_one_command() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let (a, b) = (scenario.session("a"), scenario.session("b"));
    let work = scan(corpus, 0, &[target(rules, None, 1)]);
    let grants = vec![Grant { session: a, work: work.clone() }, Grant { session: b, work }];
    let events = scenario.commit(Command::GrantLeases { grants });
    let [Event::LeaseGranted { session, .. }, Event::Rejected { rejection: Rejection::NotPending }] = events.as_slice()
    else {
        panic!("{events:?}");
    };
    assert_eq!(*session, a);
    assert_eq!(scenario.state.leases().count(), 1);
}

#[test]
fn rejects_grant_to_an_ended_session() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let session = scenario.session("a");
    let grants = scenario.plan("a", 1);
    scenario.lose("a");
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::SessionNotLive);
    assert!(scenario.state.leases().next().is_none() && scenario.state.session(session).is_none());
    assert!(scenario.coverage(corpus, rules).attempts().next().is_none(), "no attempt was recorded");
}

#[test]
fn ending_a_session_is_idempotent() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let session = scenario.session("a");
    scenario.submit(Command::EndSessions { sessions: vec![session, session] });
    scenario.expect([Event::SessionEnded { session }]);
    scenario.submit(Command::EndSessions { sessions: vec![session, SessionId { index: 999, slot: 9 }] });
    scenario.expect_no_events();
}

#[test]
fn ending_a_session_ends_only_its_leases() {
    let (mut scenario, ..) = Scenario::with_segments(3);
    let lost = scenario.grant_many("a", 2);
    let kept = scenario.grant_to("b").unwrap();
    scenario.lose("a");
    scenario.expect([
        Event::LeaseEnded { lease: lost[0].lease, session: lost[0].session },
        Event::LeaseEnded { lease: lost[1].lease, session: lost[1].session },
        Event::SessionEnded { session: lost[0].session },
    ]);
    let left: Vec<_> = scenario.state.leases().map(|(id, _)| id).collect();
    assert_eq!(left, [kept.lease]);
    assert_eq!(scenario.state.backlog().leased_segments, 1);
    assert_eq!(scenario.state.backlog().pending_segments, 2);
    scenario.finish(&kept);
    assert!(
        scenario.state.session(kept.session).unwrap().leases.is_empty(),
        "finished leases are removed from the session"
    );
}

#[test]
fn leases_of_one_entry_have_ids_in_slot_order() {
    let (mut scenario, ..) = Scenario::with_segments(2);
    let jobs = scenario.grant_many("a", 2);
    let index = jobs[0].lease.index;
    assert_eq!([jobs[0].lease, jobs[1].lease], [0, 1].map(|slot| LeaseId { index, slot }));
}

#[test]
fn planner_skips_reserved_work() {
    let (mut scenario, ..) = Scenario::with_segments(2);
    let session = scenario.session("a");
    let free = [FreeSlots { session, slots: 5 }];
    let (mut planner, mut reservations) = (Planner::default(), Reservations::default());
    let planned = planner.plan(&scenario.state, &reservations, scenario.now(), &free);
    assert_eq!(planned.len(), 2);
    for grant in &planned {
        reservations.reserve(&grant.work);
    }
    assert_eq!(planner.plan(&scenario.state, &reservations, scenario.now(), &free), []);
    reservations.release(&planned[1].work);
    assert_eq!(planner.plan(&scenario.state, &reservations, scenario.now(), &free), planned[1..]);

    scenario.put_corpus("new");
    let listing = planner.plan(&scenario.state, &reservations, scenario.now(), &free[..]);
    assert!(matches!(listing[0].work, Work::List { .. }));
    reservations.reserve(&listing[0].work);
    assert_eq!(planner.plan(&scenario.state, &reservations, scenario.now(), &free), planned[1..]);
    reservations.release(&listing[0].work);
    assert_eq!(planner.plan(&scenario.state, &reservations, scenario.now(), &free)[0].work, listing[0].work);
}

#[test]
fn few_jobs_spread_over_many_workers() {
    let (mut scenario, ..) = Scenario::with_segments(3);
    let [a, b, c] = ["a", "b", "c"].map(|worker| scenario.session(worker));
    let free = [(a, 2), (b, 0), (c, 9)].map(|(session, slots)| FreeSlots { session, slots });
    let grants = Planner::default().plan(&scenario.state, &Reservations::default(), scenario.now(), &free);
    let sessions: Vec<_> = grants.iter().map(|grant| grant.session).collect();
    assert_eq!(sessions, [a, c, a]);
}

#[test]
fn planner_skips_ended_sessions() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let [gone, live] = ["a", "b"].map(|worker| scenario.session(worker));
    scenario.lose("a");
    let free = [gone, live].map(|session| FreeSlots { session, slots: 1 });
    let grants = Planner::default().plan(&scenario.state, &Reservations::default(), scenario.now(), &free);
    assert_eq!(grants.iter().map(|grant| grant.session).collect::<Vec<_>>(), [live]);
}
