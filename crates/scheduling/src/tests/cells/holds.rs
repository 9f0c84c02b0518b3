//! Tests of tenants that are on hold after a restore.

use types::{CorpusSelection, Digest, Tenant};

use super::harness::join;
use crate::{
    CellCommand, Command, Event, HOLD_FORMAT, Rejection, Stamp, State, TokenCommand,
    model::Model,
    tests::harness::{Scenario, create_token, push},
};

fn set_held(is_held: bool) -> Command {
    Command::Cell(CellCommand::SetHeld { tenant: Tenant::default(), is_held })
}

fn held() -> Rejection {
    Rejection::TenantHeld { tenant: Tenant::default() }
}

#[track_caller]
fn assert_model_agrees(scenario: &Scenario) {
    let mut state = State::default();
    let mut model = Model::default();
    for (stamp, command) in &scenario.log {
        assert_eq!(model.apply(*stamp, command.clone()), state.apply(*stamp, command.clone()));
        assert_eq!(model.differences(&state), [""; 0]);
    }
}

#[test]
fn held_tenant_is_read_only_and_continues_after_confirmation() {
    let ((mut scenario, ..), own) = (Scenario::with_segments(3), Tenant::default());
    scenario.accept(Command::EnableFormat15);
    assert!(scenario.grant_to("a").is_some());
    scenario.accept(set_held(true));
    assert_eq!(scenario.accept(set_held(true)), []);
    assert_eq!((scenario.state.leases().count(), scenario.plan("a", 3)), (0, vec![]));
    assert_eq!(scenario.rejection(push("rules", &["b"], CorpusSelection::All)), held());
    assert_eq!((scenario.state.check_read(&own), scenario.state.check_write(&own)), (Ok(()), Err(held())));

    let other = scenario.put_corpus("blue/files");
    scenario.list(other, &[10]);
    scenario.push("blue/rules", &["a"]);
    assert_eq!(scenario.finish_all(), 1, "other tenants keep working");

    assert_eq!(scenario.accept(set_held(false)), [Event::TenancyChanged { tenant: own }]);
    assert_eq!(scenario.accept(set_held(false)), []);
    assert_eq!(scenario.finish_all(), 3);
    assert_model_agrees(&scenario);
}

#[test]
fn hold_is_stored_only_while_it_lasts() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let stores_hold = |state: &State| rmp_serde::to_vec_named(state).unwrap().windows(5).any(|key| key == b"\xa4held");
    assert!(!stores_hold(&scenario.state));
    scenario.accept(set_held(true));
    assert!(stores_hold(&scenario.state));

    let mut reread: State = rmp_serde::from_slice(&rmp_serde::to_vec_named(&scenario.state).unwrap()).unwrap();
    assert_eq!((&reread, reread.format()), (&scenario.state, HOLD_FORMAT));
    reread.apply_to_restored(Stamp { index: 900, at: scenario.now(), first_slot: 0 }, create_token(false));
    assert_eq!((reread.tokens(&Tenant::default()).count(), reread.is_held(&Tenant::default())), (1, true));
}

#[test]
fn tokens_of_a_held_tenant_can_be_revoked_but_not_created() {
    let mut scenario = Scenario::new();
    scenario.accept(create_token(false));
    scenario.accept(set_held(true));
    scenario.accept(Command::Tokens(TokenCommand::Revoke { tenant: Tenant::default(), digest: Digest::of(b"token") }));
    assert_eq!(scenario.state.tokens(&Tenant::default()).count(), 0);
    assert_eq!(scenario.rejection(create_token(false)), held());
    assert_model_agrees(&scenario);
}

#[test]
fn cluster_joins_a_site_only_without_held_tenants() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.accept(set_held(true));
    assert_eq!(scenario.rejection(join("east")), held());
    scenario.accept(set_held(false));
    scenario.accept(join("east"));
    assert!(matches!(scenario.rejection(set_held(true)), Rejection::TenancyConflict { .. }));
    assert_model_agrees(&scenario);
}
