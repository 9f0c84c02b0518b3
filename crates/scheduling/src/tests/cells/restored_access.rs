//! A restore revives no API token and no approved location.

use types::{CorpusSpec, Digest, Tenant};

use super::harness::{advance, join, name};
use crate::{
    ApprovalCommand, Author, CellCommand, Clearance, Command, MoveStep, RECOVERY_FORMAT, State, TokenCommand,
    approval::SUSPENDED,
    tests::harness::{Scenario, corpus_key},
};

fn approve() -> Command {
    let (url, by) = ("file:///shared".to_owned(), "curator".to_owned());
    Command::Approvals(ApprovalCommand::Approve { tenant: Tenant::default(), url, by })
}

/// Returns a cluster with a token, an approved location, a curator's corpus, and an analyst's corpus in each location.
fn cluster_with_access() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.accept(Command::Tokens(TokenCommand::Create {
        tenant: Tenant::default(),
        digest: Digest::of(b"secret"),
        name: "export".to_owned(),
        owner: "analyst".to_owned(),
        role: name("viewer"),
        lifetime_ms: 60_000,
    }));
    scenario.accept(approve());
    for (corpus, path, by) in [
        ("mail", "mail", Author::Curator { name: "curator".to_owned() }),
        ("spam", "mail/spam", Author::Analyst),
        ("samples", "shared/samples", Author::Analyst),
    ] {
        let url = format!("file:///{path}");
        let spec = CorpusSpec { url, max_file_bytes: 1 << 30, listing_interval_ms: 60_000, ..CorpusSpec::default() };
        scenario.accept(Command::Approvals(ApprovalCommand::PutCorpus { key: corpus_key(corpus), spec, by }));
    }
    scenario
}

#[track_caller]
fn assert_revoked(state: &State) {
    assert_eq!((state.tokens(&Tenant::default()).count(), state.approvals().count()), (0, 0));
    let corpora = state.corpora().map(|(id, corpus)| (state.clearance(id), corpus.listing.last_error.as_deref()));
    let suspended = (Some(&Clearance::Suspended), Some(SUSPENDED));
    assert_eq!(corpora.collect::<Vec<_>>(), [(Some(&Clearance::Curated), None), suspended, suspended]);
}

#[test]
fn restore_revokes_tokens_and_suspends_corpora_until_they_are_approved_again() {
    let mut scenario = cluster_with_access();
    let format = scenario.state.format();
    scenario.state.revoke_restored_access();
    assert_revoked(&scenario.state);
    assert_eq!(scenario.state.format(), format);

    scenario.accept(approve());
    let suspended: Vec<_> = scenario.state.corpora().map(|(id, _)| scenario.state.is_suspended(id)).collect();
    assert_eq!(suspended, [false, true, false]);
}

#[test]
fn restored_copy_of_an_incoming_tenant_is_activated_without_access() {
    let (mut source, mut target, tenant) = (cluster_with_access(), Scenario::cell("west"), Tenant::default());
    source.accept(join("east"));
    source.freeze_for(&mut target, &tenant, 2);
    let digest = source.prepare_in(&mut target, &tenant, 2);

    target.accept(Command::Cell(CellCommand::SuspendTenants));
    target.state.revoke_restored_access();
    target.state = rmp_serde::from_slice(&rmp_serde::to_vec_named(&target.state).unwrap()).unwrap();
    assert_eq!(target.state.format(), RECOVERY_FORMAT);
    target.accept(advance(&tenant, 0, MoveStep::Confirm));
    target.accept(advance(&tenant, 2, MoveStep::Activate { digest, lease_floor: 0 }));
    assert_revoked(&target.state);
}
