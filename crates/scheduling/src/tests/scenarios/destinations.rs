//! Destinations: approval, progress, and the limits of the outbox.

use types::{DestinationSpec, Sealed, Tenant};

use crate::{
    AlertCommand, Command, Cursor, Event, Lane, Progress, Rejection, State,
    tests::harness::{Scenario, destination_key, destination_spec, found, put_destination, spec_with_header},
};

/// Returns a scenario with the destinations `hook` and `chat`, and `count` queued results with 2 findings each.
fn with_entries(count: usize) -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(10);
    scenario.accept(put_destination("hook", destination_spec(), true));
    scenario.accept(put_destination("chat", destination_spec(), true));
    (0..count).for_each(|_| scenario.scan_next(&found(1, 2, &[])));
    scenario
}

fn progress(scenario: &Scenario, name: &str, to: Cursor, delivered: u64) -> Progress {
    let (key, destination) = (destination_key(name), scenario.destination(name));
    let (generation, from) = (destination.generation, destination.cursor);
    Progress { key, generation, lane: Lane::Retroactive, from, to, delivered, held_back: 0, failed: 0, tallies: None }
}

fn record(progress: Progress) -> Command {
    Command::Alerts(AlertCommand::Progress(progress))
}

fn advance(scenario: &mut Scenario, name: &str, to: Cursor, delivered: u64) {
    let command = record(progress(scenario, name, to, delivered));
    scenario.accept(command);
}

fn sequences(scenario: &Scenario) -> Vec<u64> {
    scenario.entries().iter().map(|entry| entry.sequence).collect()
}

fn delete(name: &str) -> Command {
    Command::Alerts(AlertCommand::Delete { key: destination_key(name) })
}

fn replay(name: &str) -> Command {
    Command::Alerts(AlertCommand::Replay { key: destination_key(name) })
}

#[test]
fn only_sensitive_changes_withdraw_an_approval() {
    let (spec, sealed) = (destination_spec(), Sealed::new([2]));
    let ca_pem = Some("-----BEGIN CERTIFICATE-----".to_owned());
    for (changed, is_approved) in [
        (DestinationSpec { paused: true, unscanned: true, sealed: sealed.clone(), ..spec.clone() }, true),
        (DestinationSpec { origin: "https://b.test".to_owned(), sealed, ..spec.clone() }, false),
        (DestinationSpec { include_matches: true, ..spec.clone() }, false),
        (DestinationSpec { ca_pem, ..spec.clone() }, false),
        (spec_with_header(), false),
    ] {
        let mut scenario = with_entries(0);
        scenario.accept(put_destination("hook", changed.clone(), false));
        assert_eq!(scenario.destination("hook").is_approved(), is_approved, "{changed:?}");
    }
}

#[test]
fn approval_names_the_current_origin() {
    let mut scenario = Scenario::new();
    scenario.accept(put_destination("hook", destination_spec(), false));
    let approve = |origin: &str| {
        let (key, by) = (destination_key("hook"), "admin".to_owned());
        Command::Alerts(AlertCommand::Approve { key, origin: origin.to_owned(), by })
    };
    let current = destination_spec().origin;
    assert_eq!(scenario.rejection(approve("https://b.test")), Rejection::ApprovalMismatch { current: current.clone() });
    assert!(!scenario.destination("hook").is_active());
    scenario.accept(approve(&current));
    assert!(scenario.destination("hook").is_active());
}

#[test]
fn new_origin_cannot_keep_the_secrets() {
    let moved = DestinationSpec { origin: "https://b.test".to_owned(), ..destination_spec() };
    assert!(matches!(with_entries(0).rejection(put_destination("hook", moved, true)), Rejection::Malformed { .. }));
}

#[test]
fn repeated_progress_is_counted_once() {
    let mut scenario = with_entries(2);
    let first = record(progress(&scenario, "hook", Cursor { sequence: 1, offset: 1 }, 3));
    scenario.accept(put_destination("hook", DestinationSpec { paused: true, ..destination_spec() }, false));
    scenario.accept(first.clone());
    assert_eq!(scenario.rejection(first), Rejection::StaleProgress);
    let past_the_end = record(progress(&scenario, "hook", Cursor { sequence: 2, offset: 1 }, 1));
    assert_eq!(scenario.rejection(past_the_end), Rejection::StaleProgress);
    let destination = scenario.destination("hook");
    assert_eq!((destination.delivered, destination.last_delivered_at), (3, Some(scenario.now())));
}

#[test]
fn recreated_destination_starts_at_the_end_and_rejects_earlier_progress() {
    let mut scenario = with_entries(1);
    advance(&mut scenario, "hook", Cursor::at(1), 2);
    let late = record(progress(&scenario, "hook", Cursor::at(1), 9));
    scenario.accept(delete("hook"));
    scenario.accept(put_destination("hook", destination_spec(), true));
    assert_eq!(scenario.rejection(late), Rejection::StaleProgress);
    assert_eq!((scenario.destination("hook").cursor, scenario.destination("hook").delivered), (Cursor::at(1), 0));
}

#[test]
fn entry_is_kept_until_every_destination_has_passed_it() {
    let mut scenario = with_entries(3);
    advance(&mut scenario, "hook", Cursor::at(3), 6);
    advance(&mut scenario, "chat", Cursor { sequence: 1, offset: 1 }, 3);
    assert_eq!(sequences(&scenario), [1, 2]);
    scenario.accept(delete("chat"));
    assert_eq!(sequences(&scenario), [0; 0]);
}

#[test]
fn full_outbox_fails_only_the_alerts_of_the_slowest_destination() {
    let mut scenario = with_entries(6);
    advance(&mut scenario, "hook", Cursor::at(2), 4);
    advance(&mut scenario, "chat", Cursor { sequence: 0, offset: 1 }, 1);
    (0..2).for_each(|_| scenario.scan_next(&found(1, 2, &[])));
    assert_eq!(sequences(&scenario), [2, 3, 4, 5, 6, 7]);
    let receipts = ["hook", "chat"].map(|name| scenario.destination(name));
    let receipts = receipts.map(|it| (it.cursor, it.delivered, it.failed, it.overflowed));
    assert_eq!(receipts, [(Cursor::at(2), 4, 0, 0), (Cursor::at(2), 1, 3, 3)]);
}

#[test]
fn overflow_of_a_retrohunt_drops_no_live_alert() {
    let mut scenario = with_entries(0);
    scenario.accept(Command::EnableFormat13);
    let corpus = scenario.put_corpus("inbox");
    scenario.list(corpus, &[]);
    scenario.list(corpus, &[10]);
    (0..11).for_each(|_| scenario.scan_next(&found(1, 2, &[])));
    let queued = |scenario: &Scenario, lane| scenario.state.outbox(&Tenant::default(), lane).unwrap().len();
    assert_eq!(Lane::ALL.map(|lane| queued(&scenario, lane)), [6, 1]);

    for name in ["hook", "chat"] {
        let live = Progress { lane: Lane::Live, from: Cursor::at(0), ..progress(&scenario, name, Cursor::at(1), 2) };
        assert_eq!(record(live.clone()).format(), 13);
        scenario.accept(record(live));
    }
    assert_eq!(Lane::ALL.map(|lane| queued(&scenario, lane)), [6, 0]);
    let hook = scenario.destination("hook");
    assert_eq!((hook.delivered, hook.overflowed, Lane::ALL.map(|lane| hook.handled_in(lane))), (2, 8, [8, 2]));
}

#[test]
fn replay_is_queued_once_for_one_destination_and_only_if_it_fits() {
    let mut scenario = with_entries(3);
    for _ in 0..2 {
        assert_eq!(scenario.accept(replay("chat")), [Event::ReplayQueued { findings: 6 }]);
    }
    let is_for = |name: &str| -> Vec<_> {
        let (entries, spec) = (scenario.entries(), destination_spec());
        entries.iter().map(|entry| entry.is_for(&name.parse().unwrap(), &spec)).collect()
    };
    assert_eq!((is_for("chat"), is_for("hook")), (vec![true; 6], vec![true, true, true, false, false, false]));
    assert_eq!(scenario.rejection(replay("hook")), Rejection::OutboxFull);
}

#[test]
fn number_of_destinations_is_limited() {
    let third = put_destination("siem", destination_spec(), true);
    assert_eq!(with_entries(0).rejection(third), Rejection::TooManyDestinations);
}

#[test]
fn state_without_destinations_has_no_new_fields() {
    let has_field = |state: &State| rmp_serde::to_vec_named(state).unwrap().windows(7).any(|it| it == b"\xa6alerts");
    let mut scenario = with_entries(1);
    assert!(has_field(&scenario.state));
    scenario.accept(delete("hook"));
    scenario.accept(delete("chat"));
    assert!(!has_field(&scenario.state));
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, 8);
    assert_eq!(scenario.rejection(delete("chat")), Rejection::UnknownDestination);
}

#[test]
fn gone_destination_keeps_its_alerts_until_any_put_resumes_it() {
    let status = |scenario: &Scenario| {
        let destination = scenario.destination("hook");
        (destination.gone_at, destination.is_active(), destination.revision)
    };
    for spec in [destination_spec(), DestinationSpec { unscanned: true, ..destination_spec() }] {
        let mut scenario = with_entries(1);
        let gone = scenario.report_gone("hook");
        scenario.accept(gone.clone());
        assert_eq!(status(&scenario), (Some(scenario.now()), false, 3));
        scenario.scan_next(&found(1, 2, &[]));
        advance(&mut scenario, "chat", Cursor::at(2), 4);
        assert_eq!(sequences(&scenario), [0, 1]);

        scenario.accept(put_destination("hook", spec, false));
        assert_eq!(status(&scenario), (None, true, 4));
        assert_eq!(scenario.rejection(gone), Rejection::StaleProgress);
    }
}

#[test]
fn recreated_destination_is_not_gone() {
    let mut scenario = with_entries(0);
    let late = scenario.report_gone("hook");
    scenario.accept(delete("hook"));
    assert_eq!(scenario.rejection(late.clone()), Rejection::UnknownDestination);
    scenario.accept(put_destination("hook", destination_spec(), true));
    assert_eq!(scenario.rejection(late), Rejection::StaleProgress);
}

#[test]
fn headers_and_gone_destinations_need_format_12() {
    let formats = |scenario: &Scenario| (scenario.state.format(), scenario.state.export(&Tenant::default()).0.format);
    for command in [with_entries(0).report_gone("hook"), put_destination("hook", spec_with_header(), true)] {
        let mut scenario = with_entries(0);
        assert_eq!(formats(&scenario), (10, 10));
        assert!(!rmp_serde::to_vec_named(&scenario.state).unwrap().windows(7).any(|it| it == b"gone_at"));
        scenario.accept(command);
        assert_eq!(formats(&scenario), (12, 12));
    }
}
