//! Pushes that name only the units that they change.

use types::CorpusSelection;

use crate::{
    Command, Event, Rejection, Stamp, UNIT_CHANGES_FORMAT,
    model::Model,
    tests::harness::{Scenario, push},
};

/// Returns a push of one unit for each of `numbers`.
fn list(numbers: std::ops::Range<u32>) -> Command {
    let units: Vec<_> = numbers.map(|number| number.to_string()).collect();
    push("rules", &units.iter().map(String::as_str).collect::<Vec<_>>(), CorpusSelection::All)
}

#[test]
fn compact_push_is_small_and_has_the_effect_of_the_full_one() {
    let (mut scenario, _, id) = Scenario::with_segments(1);
    scenario.commit(list(0..1_000));
    let compact = list(2..1_003).compact_push(&scenario.state).unwrap();
    let bytes = compact.encoded_size();
    assert!(bytes < 500, "{bytes}");

    let stamp = Stamp { index: 1_000, at: scenario.now(), first_slot: 0 };
    let (mut expected, mut model) = (scenario.state.clone(), Model::from_state(&scenario.state));
    let events = expected.apply(stamp, list(2..1_003));
    expected.apply(stamp, Command::EnableFormat13);
    assert_eq!(scenario.state.apply(stamp, compact.clone()), events);
    assert_eq!(model.apply(stamp, compact), events);
    assert_eq!((&scenario.state, scenario.state.format()), (&expected, UNIT_CHANGES_FORMAT));
    assert_eq!(model.differences(&scenario.state), Vec::<String>::new());
    let version = scenario.state.ruleset(id).unwrap().current();
    assert_eq!((version.units_new, version.units_carried), (3, 998));
}

#[test]
fn compact_push_is_rejected_after_another_push() {
    let mut scenario = Scenario::new();
    scenario.commit(list(0..10));
    let compact = list(0..11).compact_push(&scenario.state).unwrap();
    scenario.commit(list(1..10));
    let stamp = Stamp { index: 1_000, at: scenario.now(), first_slot: 0 };
    let events = Model::from_state(&scenario.state).apply(stamp, compact.clone());
    assert_eq!(events, [Event::Rejected { rejection: Rejection::StaleUnits }]);
    assert_eq!(scenario.rejection(compact), Rejection::StaleUnits);
}

#[test]
fn first_push_and_large_change_have_no_compact_form() {
    let mut scenario = Scenario::new();
    assert_eq!(list(0..10).compact_push(&scenario.state), None);
    scenario.commit(list(0..10));
    assert_eq!(list(5..15).compact_push(&scenario.state), None);
}
