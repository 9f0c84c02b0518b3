//! The access ledger: merging facts, removing users, last roles and dead tokens.

use types::{Digest, Tenant, Timestamp};

use crate::{
    AccessCommand, Command, Fact, FactKind, Rejection, State, Token, exact_subject, tests::harness::Scenario, user_key,
};

fn tenant(name: &str) -> Tenant {
    name.parse().unwrap()
}

/// Returns a fact that never expires. An empty `scope` stands for all tenants.
fn fact(kind: FactKind, scope: &str, subject: &str, at: u64) -> Fact {
    let (tenant, subject) = (scope.parse().ok(), subject.to_owned());
    Fact { kind, tenant, subject, at: Timestamp(at), expires_at: None, detail: String::new() }
}

fn role(scope: &str, at: u64, name: &str) -> Fact {
    Fact { detail: name.to_owned(), ..fact(FactKind::Role, scope, "ada", at) }
}

fn merge(facts: &[Fact]) -> Command {
    Command::Access(AccessCommand::Merge { facts: facts.to_vec() })
}

fn with_facts(facts: &[Fact]) -> Scenario {
    let mut scenario = Scenario::new();
    assert_eq!(scenario.commit(merge(facts)), []);
    scenario
}

fn stored(scenario: &Scenario) -> Vec<Fact> {
    scenario.state.access().facts().cloned().collect()
}

#[test]
fn user_key_is_the_digest_at_the_end_of_a_name() {
    for name in ["ada-3f2a9c81d07e", "a-b.example-3f2a9c81d07e", "3f2a9c81d07e"] {
        assert_eq!(user_key(name), "3f2a9c81d07e");
    }
    for name in ["", "ada", "ada-", "ada3f2a9c81d07e", "ada-3f2a9c81d07", "ada-3f2a9c81d07g", "é-éééééé"] {
        assert_eq!(user_key(name), name);
    }
}

#[test]
fn kinds_have_one_name_in_text_and_in_storage() {
    for kind in FactKind::ALL {
        assert_eq!(kind.as_str().parse(), Ok(kind));
        assert_eq!(rmp_serde::to_vec_named(&kind).unwrap(), rmp_serde::to_vec_named(kind.as_str()).unwrap());
    }
    assert!("Removed".parse::<FactKind>().is_err());
}

#[test]
fn removal_holds_in_its_scope_until_a_later_restoration() {
    let mut scenario = Scenario::new();
    for (kind, at, is_removed) in [
        (FactKind::Restored, 5, false),
        (FactKind::Removed, 10, true),
        (FactKind::Restored, 10, true),
        (FactKind::Restored, 11, false),
        (FactKind::Removed, 10, false),
        (FactKind::Removed, 12, true),
    ] {
        scenario.accept(merge(&[fact(kind, "red", "ada-3f2a9c81d07e", at)]));
        let scopes = [Some(tenant("red")), Some(tenant("blue")), None];
        let removed = scopes.map(|scope| scenario.state.access().is_removed(scope.as_ref(), "renamed-3f2a9c81d07e"));
        assert_eq!(removed, [is_removed, false, false], "{kind:?} at {at}");
    }
}

#[test]
fn exact_subject_affects_one_name_and_a_key_all_names() {
    let names = ["export-123456789012", "oncall-123456789012", "123456789012"];
    let [export, oncall, bare] = names.map(exact_subject);
    let mut scenario = Scenario::new();
    for (kind, subject, at, expected) in [
        (FactKind::Removed, export.as_str(), 1, [true, false, false]),
        (FactKind::Removed, bare.as_str(), 2, [true, false, true]),
        (FactKind::Removed, "123456789012", 3, [true, true, true]),
        (FactKind::Restored, oncall.as_str(), 4, [true, false, true]),
        (FactKind::Restored, "123456789012", 5, [false, false, false]),
    ] {
        scenario.accept(merge(&[fact(kind, "", subject, at)]));
        assert_eq!(names.map(|name| scenario.state.access().is_removed(None, name)), expected, "at {at}");
    }
    assert_eq!(scenario.state.access().subject_of(names[0]), export);
    scenario.accept(merge(&[fact(FactKind::Role, "red", "123456789012", 6)]));
    assert_eq!(scenario.state.access().subject_of(names[0]), "123456789012");
}

#[test]
fn last_role_is_the_newest_and_then_the_narrowest_and_lowest() {
    for (facts, expected) in [
        (vec![role("blue", 1, "admin")], None),
        (vec![role("red", 2, "admin"), role("red", 1, "viewer")], Some("admin")),
        (vec![role("red", 1, "admin"), role("", 2, "none")], Some("none")),
        (vec![role("red", 2, "admin"), role("", 2, "none")], Some("admin")),
        (vec![role("red", 1, "curator"), role("red", 1, "analyst")], Some("analyst")),
        (vec![role("", 1, "none"), role("", 1, "viewer")], Some("none")),
    ] {
        assert_eq!(with_facts(&facts).state.access().last_role(&tenant("red"), "ada"), expected, "{facts:?}");
    }
}

#[test]
fn token_is_dead_if_it_is_revoked_or_its_owner_was_removed() {
    let (digest, name, owner) = (Digest::of(b"token"), "siem".to_owned(), "ada".to_owned());
    let (created_at, expires_at) = (Timestamp(10), Timestamp(u64::MAX));
    let token = Token {
        name,
        owner,
        role: "viewer".parse().unwrap(),
        created_at,
        expires_at,
        ingest_only: false,
        verdict_only: false,
    };
    let removed = |scope, at| fact(FactKind::Removed, scope, "ada", at);
    let restored = |scope, at| fact(FactKind::Restored, scope, "ada", at);
    for (facts, is_dead) in [
        (vec![fact(FactKind::Token, "red", &Token::id(&digest), 1)], true),
        (vec![fact(FactKind::Token, "blue", &Token::id(&digest), 1)], false),
        (vec![removed("red", 10), restored("red", 11)], true),
        (vec![removed("", 10), restored("", 11)], true),
        (vec![removed("", 8)], true),
        (vec![removed("", 8), restored("", 9)], false),
        (vec![removed("blue", 10), fact(FactKind::Removed, "", "bo", 10)], false),
    ] {
        assert_eq!(with_facts(&facts).state.is_token_dead(&tenant("red"), &digest, &token), is_dead, "{facts:?}");
    }
}

#[test]
fn first_claim_of_a_link_holds_until_it_expires() {
    let mut scenario = Scenario::new();
    let expires_at = Some(scenario.now().plus_ms(1_000));
    let claim = |at, nonce: &str| Fact { expires_at, detail: nonce.to_owned(), ..fact(FactKind::Login, "", "id", at) };
    for fact in [claim(1, "first"), claim(2, "second")] {
        scenario.accept(Command::Access(AccessCommand::ClaimLink { fact }));
    }
    assert_eq!(stored(&scenario), [claim(1, "first")]);
    assert!(!scenario.state.access().has_expired(scenario.now()));

    scenario.wait_ms(1_000);
    assert!(scenario.state.access().has_expired(scenario.now()));
    scenario.accept(merge(&[claim(3, "late")]));
    assert_eq!(stored(&scenario), []);
}

#[test]
fn older_fact_can_only_extend_the_expiry() {
    let expiring = |at, name, expiry: u64| Fact { expires_at: Some(Timestamp(expiry << 32)), ..role("", at, name) };
    let scenario = with_facts(&[expiring(2, "viewer", 1), expiring(1, "admin", 2)]);
    assert_eq!(stored(&scenario), [expiring(2, "viewer", 2)]);
    let offered = [expiring(1, "none", 2), expiring(3, "admin", 1), role("", 1, "admin"), role("red", 1, "admin")];
    assert_eq!(offered.map(|fact| scenario.state.access().would_change(&fact)), [false, true, true, true]);
}

#[test]
fn digest_covers_only_the_facts() {
    let mut scenario = with_facts(&[role("", 1, "admin")]);
    let digest = scenario.state.access().digest();
    assert!(!scenario.state.access().is_imported());
    scenario.accept(Command::Access(AccessCommand::MarkImported));
    assert_eq!((scenario.state.access().is_imported(), scenario.state.access().digest()), (true, digest));
    scenario.accept(merge(&[role("", 2, "admin")]));
    assert_ne!(scenario.state.access().digest(), digest);
}

#[test]
fn oversized_fact_is_rejected() {
    let long = |bytes| fact(FactKind::Location, "red", &"a".repeat(bytes), 1);
    let what = "a fact's subject and detail have at most 4096 bytes each".to_owned();
    let rejection = with_facts(&[long(4_096)]).rejection(merge(&[role("", 1, "admin"), long(4_097)]));
    assert_eq!(rejection, Rejection::Malformed { what });
}

#[test]
fn ledger_is_stored_only_in_format_12() {
    let has_field = |state: &State| rmp_serde::to_vec_named(state).unwrap().windows(7).any(|it| it == b"\xa6access");
    assert!(!has_field(&State::default()));
    let state = with_facts(&[role("", 1, "admin")]).state;
    assert_eq!((has_field(&state), state.format()), (true, 12));
}

#[test]
fn rewind_keeps_the_order_of_facts_and_lets_new_ones_win() {
    let (removed, restored) = (fact(FactKind::Removed, "", "ada", 7_000), fact(FactKind::Restored, "", "ada", 8_000));
    let mut scenario = with_facts(&[removed, restored, role("", 9_000, "admin"), role("red", 50, "viewer")]);
    scenario.accept(Command::Rewind { from: Timestamp(9_000), to: Timestamp(100) });
    assert_eq!(stored(&scenario).iter().map(|fact| fact.at.0).collect::<Vec<_>>(), [100, 101, 102, 50]);
    scenario.accept(merge(&[role("", 200, "none")]));
    assert_eq!(scenario.state.access().last_role(&tenant("red"), "ada"), Some("none"));
}
