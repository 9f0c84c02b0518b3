//! Triage changes in the outbox. In tests, an outbox holds 6 small entries.

use types::{DestinationSpec, Tenant, Timestamp};

use crate::{
    AlertCommand, Command, Cursor, Decision, Lane, Progress, Rejection, TriageChange, TriageEntry,
    TriageState::{self, InProgress, New, Resolved},
    UpdateTriage,
    tests::harness::{Scenario, destination_key, destination_spec, found, put_destination},
};

fn tickets() -> DestinationSpec {
    DestinationSpec { triage: true, ..destination_spec() }
}

/// Returns a scenario in which the destination `tickets` receives triage changes, and `plain` does not.
fn start() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.accept(put_destination("tickets", tickets(), true));
    scenario.accept(put_destination("plain", destination_spec(), true));
    scenario
}

fn update(findings: &[u128]) -> UpdateTriage {
    let (tenant, findings, user) = (Tenant::default(), findings.to_vec(), "ada".to_owned());
    UpdateTriage { tenant, findings, state: None, note: None, assignee: None, forget: false, user }
}

fn set(findings: &[u128], state: TriageState) -> Command {
    Command::UpdateTriage(UpdateTriage { state: Some(state), ..update(findings) })
}

fn replay() -> Command {
    Command::Alerts(AlertCommand::Replay { key: destination_key("tickets") })
}

fn entries(scenario: &Scenario) -> Vec<TriageEntry> {
    let outbox = scenario.state.outbox(&Tenant::default(), Lane::Retroactive).unwrap();
    outbox.triage_entries().map(|(_, entry)| entry.clone()).collect()
}

fn changes(scenario: &Scenario) -> Vec<(u64, TriageState, Vec<u128>)> {
    let changes = entries(scenario).into_iter().flat_map(|entry| entry.changes);
    changes.map(|change| (change.revision, change.decision.state, change.findings)).collect()
}

#[test]
fn every_change_is_queued_even_if_a_later_one_replaces_it() {
    let mut scenario = start();
    for command in [set(&[2, 1], InProgress), set(&[1], Resolved), set(&[1], New)] {
        scenario.accept(command);
    }
    assert_eq!(changes(&scenario), [(1, InProgress, vec![1, 2]), (2, Resolved, vec![1]), (3, New, vec![1])]);
}

#[test]
fn repeating_rejecting_and_forgetting_queue_nothing() {
    let mut scenario = start();
    for command in [set(&[1], Resolved), set(&[1], Resolved), set(&[1, 2], Resolved)] {
        scenario.accept(command);
    }
    assert_eq!(scenario.rejection(set(&Vec::from_iter(10..30), Resolved)), Rejection::TriageFull);
    scenario.accept(Command::UpdateTriage(UpdateTriage { forget: true, ..update(&[1]) }));
    assert_eq!(changes(&scenario), [(1, Resolved, vec![1]), (2, Resolved, vec![2])]);
}

#[test]
fn only_a_destination_that_opts_in_needs_format_13() {
    let mut scenario = Scenario::new();
    scenario.accept(put_destination("tickets", destination_spec(), true));
    scenario.accept(set(&[1], Resolved));
    let export_format = |scenario: &Scenario| scenario.state.export(&Tenant::default()).0.format;
    assert_eq!((changes(&scenario), scenario.state.format(), export_format(&scenario)), (vec![], 12, 10));

    scenario.accept(put_destination("tickets", tickets(), true));
    assert_eq!((scenario.state.format(), export_format(&scenario)), (13, 13));
    scenario.accept(set(&[1], New));
    scenario.accept(put_destination("tickets", destination_spec(), true));
    assert_eq!(export_format(&scenario), 13, "a change is still queued");
}

#[test]
fn entries_of_both_kinds_leave_once_every_destination_has_passed_them() {
    let mut scenario = start();
    scenario.accept(set(&[1], InProgress));
    scenario.scan_next(&found(1, 2, &[]));
    scenario.accept(set(&[1], Resolved));
    for (name, left) in [("tickets", 3), ("plain", 1)] {
        scenario.accept(Command::Alerts(AlertCommand::Progress(Progress {
            key: destination_key(name),
            generation: scenario.destination(name).generation,
            lane: Lane::Retroactive,
            from: Cursor::at(0),
            to: Cursor::at(2),
            delivered: 0,
            held_back: 0,
            failed: 0,
            tallies: None,
        })));
        assert_eq!(scenario.state.outbox(&Tenant::default(), Lane::Retroactive).unwrap().len(), left);
    }
    assert_eq!(changes(&scenario), [(2, Resolved, vec![1])]);
}

#[test]
fn overflow_counts_the_dropped_changes_as_failed() {
    let mut scenario = start();
    for state in [InProgress, Resolved].into_iter().cycle().take(7) {
        scenario.accept(set(&[1, 2], state));
    }
    let receipts = ["tickets", "plain"].map(|name| scenario.destination(name)).map(|it| (it.failed, it.overflowed));
    assert_eq!((receipts, changes(&scenario)[0].0), ([(2, 2), (0, 0)], 2));
    assert_eq!(scenario.rejection(replay()), Rejection::OutboxFull);
}

#[test]
fn replay_repeats_the_current_decisions_with_their_revisions_and_times() {
    let mut scenario = start();
    for command in [set(&[1, 2, 3], InProgress), set(&[2], Resolved), set(&[3], New)] {
        scenario.accept(command);
        scenario.wait_ms(1_000);
    }
    scenario.accept(replay());
    let [first, second, _, replayed] = entries(&scenario).try_into().unwrap();
    let expected = [TriageChange { findings: vec![1], ..first.changes[0].clone() }, second.changes[0].clone()];
    assert_eq!(replayed.changes, expected);
    assert_eq!(["tickets", "other"].map(|name| replayed.is_for(&name.parse().unwrap(), &tickets())), [true, false]);
}

#[test]
fn replay_is_split_into_entries_of_at_most_10000_findings() {
    let (note, user, assignee) = Default::default();
    let decision =
        Decision { state: Resolved, note, user, at: Timestamp(1), assignee, is_exact: false, resolved_since: None };
    let change = |findings| TriageChange {
        revision: 1,
        decision: decision.clone(),
        findings: vec![0; findings],
        alerts: Vec::new(),
    };
    let changes = [6_000, 4_000, 1, 10_000].map(change).into();
    let entries = TriageEntry::replay(changes, Timestamp(2), &"tickets".parse().unwrap());
    assert_eq!(entries.iter().map(TriageEntry::max_alerts).collect::<Vec<_>>(), [10_000, 1, 10_000]);
}
