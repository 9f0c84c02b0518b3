//! Hunts and their receipts.

use crate::{
    Command, HuntState, ListingResult,
    tests::harness::{INTERVAL_MS, Scenario},
};

#[test]
fn a_hunt_catches_up_and_falls_behind_when_files_arrive() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::Running);
    scenario.wait_ms(5);
    let caught_up = scenario.now();
    scenario.finish_all();
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.caught_up_at), (HuntState::CaughtUp, Some(caught_up)));

    scenario.wait_ms(5);
    scenario.list(corpus, &[]);
    assert_eq!(
        scenario.hunt(corpus, rules, 1).caught_up_at,
        Some(caught_up),
        "a listing without new files changes nothing"
    );

    let listing = scenario.start_listing(corpus);
    scenario.append_segments(&listing, &[4]);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.caught_up_at, hunt.pending_files), (HuntState::Running, None, 4));
    scenario.finish_listing(&listing);
    scenario.wait_ms(5);
    scenario.finish_all();
    assert_eq!(scenario.hunt(corpus, rules, 1).caught_up_at, Some(scenario.now()));
}

#[test]
fn a_hunt_has_not_caught_up_before_the_first_listing_ended() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let rules = scenario.push("rules", &["a"]);
    let listing = scenario.start_listing(corpus);
    scenario.append_segments(&listing, &[1]);
    scenario.finish_all();
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.caught_up_at, hunt.pending_files), (HuntState::Running, None, 0));
    assert!(!hunt.listed_once);

    scenario.append_segments(&listing, &[1]);
    assert_eq!(scenario.hunt(corpus, rules, 1).caught_up_at, None);
    scenario.finish_all();
    scenario.wait_ms(3);
    scenario.finish_listing(&listing);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.caught_up_at), (HuntState::CaughtUp, Some(scenario.now())));
    assert!(hunt.listed_once);
}

#[test]
fn empty_corpus_is_caught_up_once_listed() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let before = scenario.push("before", &["a"]);
    assert_eq!(scenario.hunt(corpus, before, 1).state, HuntState::Running);
    scenario.list(corpus, &[]);
    let after = scenario.push("after", &["a"]);
    for rules in [before, after] {
        assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::CaughtUp);
    }
    scenario.push("after", &["b"]);
    assert_eq!(scenario.hunt(corpus, after, 2).state, HuntState::CaughtUp);
}

#[test]
fn a_superseded_hunt_keeps_its_receipt() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(3);
    let job = scenario.grant_to("a").unwrap();
    let late = scenario.grant_to("b").unwrap();
    scenario.finish(&job);
    scenario.push("rules", &["b"]);
    scenario.finish(&late);
    scenario.finish_all();
    let old = scenario.hunt(corpus, rules, 1);
    assert_eq!((old.state, old.outcomes.clean, old.pending_files), (HuntState::Superseded, 20, 10));
    let new = scenario.hunt(corpus, rules, 2);
    assert_eq!((new.state, new.outcomes.clean, new.pending_files), (HuntState::CaughtUp, 30, 0));
}

#[test]
fn superseded_hunt_keeps_its_caught_up_time() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    scenario.wait_ms(3);
    scenario.push("rules", &["b"]);
    scenario.finish(&job); // the last file of version 1, committed after version 2 was pushed
    let when = Some(scenario.now());
    assert_eq!(scenario.hunt(corpus, rules, 1).caught_up_at, when);
    scenario.wait_ms(3);
    scenario.list(corpus, &[1]);
    let old = scenario.hunt(corpus, rules, 1);
    assert_eq!((old.state, old.caught_up_at, old.pending_files), (HuntState::Superseded, when, 1));
    assert_eq!(scenario.hunt(corpus, rules, 2).caught_up_at, None);
}

#[test]
fn a_hunt_has_not_caught_up_while_its_corpus_cannot_be_listed() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.finish_all();
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::CaughtUp);

    scenario.wait_ms(INTERVAL_MS);
    let listing = scenario.start_listing(corpus);
    let result = ListingResult::Failed { reason: "directory not found".to_owned() };
    scenario.submit(Command::SettleListing { lease: listing.lease, result });
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.listing_error.as_deref()), (HuntState::Running, Some("directory not found")));

    scenario.wait_ms(INTERVAL_MS);
    let listing = scenario.start_listing(corpus);
    scenario.finish_listing(&listing);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.state, hunt.listing_error), (HuntState::CaughtUp, None));
}
