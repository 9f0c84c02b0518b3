//! API tokens. In tests, a tenant can have 3 tokens and a user 2.

use types::{Digest, Tenant};

use crate::{
    Command, Rejection, TokenCommand,
    tests::harness::{Scenario, create_token},
};

fn create(digest: Digest, owner: &str, lifetime_ms: u64) -> Command {
    let (name, owner, role) = ("export".to_owned(), owner.to_owned(), "viewer".parse().unwrap());
    Command::Tokens(TokenCommand::Create {
        tenant: Tenant::default(),
        digest,
        name,
        owner,
        role,
        lifetime_ms,
        ingest_only: false,
        verdict_only: false,
    })
}

fn digest(number: u8) -> Digest {
    Digest::from_bytes([number; 32])
}

#[test]
fn limits_count_only_tokens_that_have_not_expired() {
    let mut scenario = Scenario::new();
    scenario.submit(create(digest(1), "analyst", 1_000));
    scenario.submit(create(digest(2), "analyst", 2_000));
    assert_eq!(scenario.rejection(create(digest(3), "analyst", 1)), Rejection::TooManyTokens);
    scenario.submit(create(digest(3), "viewer", 2_000));
    assert_eq!(scenario.rejection(create(digest(4), "viewer", 1)), Rejection::TooManyTokens);

    scenario.wait_ms(1_000);
    scenario.submit(create(digest(4), "analyst", 1));
    scenario.expect_no_events();
    let stored: Vec<_> = scenario.state.tokens(&Tenant::default()).map(|(digest, _)| *digest).collect();
    assert_eq!(stored, [2, 3, 4].map(digest));
}

#[test]
fn repeated_creation_has_no_effect_and_ids_are_unique() {
    let mut scenario = Scenario::new();
    scenario.submit(create(digest(1), "analyst", 1_000));
    let token = scenario.state.token(&Tenant::default(), &digest(1)).cloned();
    scenario.wait_ms(10);
    scenario.submit(create(digest(1), "analyst", 1_000));
    scenario.expect_no_events();
    assert_eq!(scenario.state.token(&Tenant::default(), &digest(1)), token.as_ref());

    let mut same_id = [1; 32];
    same_id[8] = 0;
    for digest in [digest(1), Digest::from_bytes(same_id)] {
        assert!(matches!(scenario.rejection(create(digest, "viewer", 1_000)), Rejection::Malformed { .. }));
    }
}

#[test]
fn revoking_the_last_token_leaves_nothing() {
    let mut scenario = Scenario::new();
    let revoke = Command::Tokens(TokenCommand::Revoke { tenant: Tenant::default(), digest: digest(1) });
    scenario.submit(create(digest(1), "analyst", 1_000));
    scenario.submit(revoke.clone());
    assert!(scenario.state.tenants().is_empty());
    assert_eq!(scenario.rejection(revoke), Rejection::UnknownToken);
}

#[test]
fn only_ingest_only_tokens_store_the_flag_and_need_format_12() {
    let has_flag = |bytes: Vec<u8>| bytes.windows(11).any(|it| it == b"ingest_only");
    for (ingest_only, format) in [(false, 9), (true, 12)] {
        let (mut scenario, command) = (Scenario::new(), create_token(ingest_only));
        assert_eq!(has_flag(rmp_serde::to_vec_named(&command).unwrap()), ingest_only);
        scenario.accept(command);
        assert_eq!(has_flag(rmp_serde::to_vec_named(&scenario.state).unwrap()), ingest_only);
        assert_eq!((scenario.state.format(), scenario.state.export(&Tenant::default()).0.format), (format, format));
        let what = "another token has the same ID".to_owned();
        assert_eq!(scenario.rejection(create_token(!ingest_only)), Rejection::Malformed { what });
    }
}
