//! The ruleset versions that disabling and enabling rules cause.

use types::{CorpusSelection, RulesetId, RulesetVersion};

use crate::{
    Command, DISABLED_RULES_FORMAT, Event, HuntState, RulesetState, Stamp,
    model::Model,
    tests::harness::{Scenario, disable_only, push, ruleset_key, target},
};

/// Commits a command, and checks that the reference model agrees.
pub(super) fn commit(scenario: &mut Scenario, command: Command) -> Vec<Event> {
    let mut model = Model::from_state(&scenario.state);
    let expected = model.apply(Stamp { index: 0, at: scenario.now(), first_slot: 0 }, command.clone());
    let events = scenario.accept(command);
    assert_eq!((&events, model.differences(&scenario.state)), (&expected, Vec::new()));
    events
}

/// Returns the rules that each version skips.
fn skipped(scenario: &Scenario, id: RulesetId) -> Vec<String> {
    let ruleset = scenario.state.ruleset(id).unwrap();
    let names = |number| ruleset.disabled_rules(number).entries().map(|entry| entry.rule).collect::<String>();
    ruleset.versions.iter().map(|version| names(version.number)).collect()
}

#[test]
fn override_from_an_older_format_takes_effect_with_a_command() {
    let (mut scenario, _, rules) = Scenario::with_segments(1);
    assert_eq!(commit(&mut scenario, disable_only(&["a"])), []);
    let [skip] = scenario.state.skips_due().try_into().unwrap();
    let created = Event::RulesetPut { ruleset: rules, version: RulesetVersion(2), created: true };
    assert_eq!(commit(&mut scenario, skip.clone()), [created]);
    assert_eq!((scenario.state.format(), scenario.state.skips_due()), (DISABLED_RULES_FORMAT, Vec::new()));
    assert_eq!(commit(&mut scenario, skip), []);
    assert_eq!(skipped(&scenario, rules), ["", "a"]);
}

#[test]
fn pushes_keep_the_rules_disabled_from_the_first_version() {
    let mut scenario = Scenario::new();
    commit(&mut scenario, disable_only(&["a"]));
    let [skip] = scenario.state.skips_due().try_into().unwrap();
    commit(&mut scenario, skip);
    for unit in ["first", "first", "second"] {
        commit(&mut scenario, push("rules", &[unit], CorpusSelection::All));
    }
    commit(&mut scenario, disable_only(&["b"]));
    commit(&mut scenario, disable_only(&["a", "b"]));
    assert_eq!(skipped(&scenario, RulesetId(1)), ["a", "a", "b", "ab"]);
}

#[test]
fn disabling_cancels_scans_and_enabling_reopens_the_hunt() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.accept(Command::EnableFormat13);
    scenario.grant_to("worker").unwrap();
    commit(&mut scenario, disable_only(&["slow"]));
    assert_eq!(scenario.state.leases().count(), 0);
    scenario.finish_all();
    assert_eq!(scenario.hunt(corpus, rules, 2).state, HuntState::CaughtUp);

    commit(&mut scenario, disable_only(&[]));
    assert_eq!(scenario.hunt(corpus, rules, 3).state, HuntState::Running);
    assert_eq!(scenario.grant_to("worker").unwrap().targets(), [target(rules, Some(2), 3)]);
}

#[test]
fn paused_ruleset_gets_its_version_when_it_is_resumed() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.accept(Command::EnableFormat13);
    commit(&mut scenario, disable_only(&["a"]));
    scenario.finish_all();
    scenario.set_state("rules", RulesetState::Paused);
    assert_eq!(commit(&mut scenario, disable_only(&[])), []);
    commit(&mut scenario, Command::SetRulesetState { key: ruleset_key("rules"), state: RulesetState::Active });
    assert_eq!(skipped(&scenario, rules), ["", "a", ""]);
    assert_eq!(scenario.hunt(corpus, rules, 3).state, HuntState::Running);
}
