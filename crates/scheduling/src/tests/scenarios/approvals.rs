//! Analysts' corpora depend on approvals.

use types::{CorpusId, CorpusSpec, Tenant};

use crate::{
    ApprovalCommand, Author, Clearance, Command, Event, Grant, Rejection, Work,
    tests::harness::{Scenario, corpus_key},
};

fn curator() -> Author {
    Author::Curator { name: "cora".to_owned() }
}

fn put(key: &str, path: &str, by: Author) -> Command {
    let spec = CorpusSpec {
        url: format!("file://{path}"),
        max_file_bytes: 1 << 30,
        listing_interval_ms: 60_000,
        ..CorpusSpec::default()
    };
    Command::Approvals(ApprovalCommand::PutCorpus { key: corpus_key(key), spec, by })
}

fn add(scenario: &mut Scenario, key: &str, path: &str, by: Author) -> CorpusId {
    let events = scenario.commit(put(key, path, by));
    let Some(Event::CorpusPut { corpus, .. }) = events.first() else { panic!("{events:?}") };
    *corpus
}

fn tenant() -> Tenant {
    corpus_key("any").tenant
}

fn approve(path: &str) -> Command {
    let url = format!("file://{path}");
    Command::Approvals(ApprovalCommand::Approve { tenant: tenant(), url, by: "cora".to_owned() })
}

fn revoke(path: &str) -> Command {
    Command::Approvals(ApprovalCommand::Revoke { tenant: tenant(), url: format!("file://{path}") })
}

fn within(path: &str) -> Clearance {
    Clearance::Within { url: format!("file://{path}") }
}

#[test]
fn analyst_needs_an_approval_in_the_same_tenant() {
    let mut scenario = Scenario::new();
    add(&mut scenario, "other/official", "/data", curator());
    let rejection = scenario.rejection(put("mine", "/data/mine", Author::Analyst));
    assert_eq!(rejection, Rejection::NotApproved { url: "file:///data/mine".to_owned() });
    scenario.commit(approve("/data/"));
    let mine = add(&mut scenario, "mine", "/data/mine", Author::Analyst);
    assert_eq!(scenario.state.clearance(mine), Some(&within("/data")));
}

#[test]
fn analysts_corpus_is_not_an_approval() {
    let mut scenario = Scenario::new();
    let official = add(&mut scenario, "official", "/data", curator());
    let twin = add(&mut scenario, "twin", "/data", Author::Analyst);
    let key = corpus_key("official");
    let curated = Rejection::Curated { corpus: key.name.clone() };
    assert_eq!(
        scenario.rejection(Command::Approvals(ApprovalCommand::DeleteAnalystCorpus { key: key.clone() })),
        curated
    );
    assert_eq!(scenario.rejection(put("official", "/data", Author::Analyst)), curated);

    let events = scenario.commit(Command::DeleteCorpus { key });
    assert_eq!(events, [Event::CorpusDeleted { corpus: official }, Event::CorpusSuspended { corpus: twin }]);
    assert!(matches!(scenario.rejection(put("more", "/data/more", Author::Analyst)), Rejection::NotApproved { .. }));
    let events = scenario.commit(Command::Approvals(ApprovalCommand::DeleteAnalystCorpus { key: corpus_key("twin") }));
    assert_eq!(events, [Event::CorpusDeleted { corpus: twin }]);
}

#[test]
fn revoking_stops_jobs_until_the_location_is_approved_again() {
    let mut scenario = Scenario::new();
    scenario.commit(approve("/data"));
    let corpus = add(&mut scenario, "mine", "/data/mine", Author::Analyst);
    scenario.list(corpus, &[1, 1]);
    scenario.push("rules", &["x"]);
    let job = scenario.grant_to("w").unwrap();
    let planned = scenario.plan("w", 1);

    let ended = Event::LeaseEnded { lease: job.lease, session: job.session };
    assert_eq!(scenario.commit(revoke("/data")), [ended, Event::CorpusSuspended { corpus }]);
    assert_eq!(scenario.rejection(Command::GrantLeases { grants: planned }), Rejection::NotPending);
    let grants = vec![Grant { session: job.session, work: Work::List { corpus } }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending);
    scenario.wait_ms(3_600_000);
    assert_eq!(scenario.plan("w", 9), []);
    assert_eq!(scenario.state.listings_due(scenario.now()), 0);
    assert!(scenario.state.hunts().next().unwrap().listing_error.unwrap().starts_with("suspended"));

    assert_eq!(scenario.commit(approve("/data/mine")), [Event::CorpusResumed { corpus }]);
    assert_eq!(scenario.grant_many("w", 9).len(), 3, "a listing and both segments");
}

#[test]
fn outermost_approval_confines_the_corpus() {
    let mut scenario = Scenario::new();
    scenario.commit(approve("/data/mine"));
    let mine = add(&mut scenario, "mine", "/data/mine", Author::Analyst);
    scenario.commit(approve("/data"));
    assert_eq!(scenario.state.clearance(mine), Some(&within("/data")));
    assert_eq!(scenario.commit(revoke("/data")), []);
    assert_eq!(scenario.state.clearance(mine), Some(&within("/data/mine")));
    assert!(matches!(scenario.rejection(revoke("/data")), Rejection::UnknownApproval { .. }));
}

#[test]
fn updating_a_corpus_does_not_restore_a_revoked_approval() {
    let mut scenario = Scenario::new();
    let official = add(&mut scenario, "official", "/data", curator());
    assert_eq!(scenario.commit(revoke("/data")), []);
    add(&mut scenario, "official", "/data", curator());
    assert_eq!(scenario.state.approvals().count(), 0);
    assert_eq!(scenario.grant_to("w").unwrap().corpus(), official);
}

#[test]
fn curator_takes_over_an_analysts_corpus_only_while_it_is_suspended() {
    let mut scenario = Scenario::new();
    scenario.commit(approve("/data"));
    let mine = add(&mut scenario, "mine", "/data/mine", Author::Analyst);
    add(&mut scenario, "mine", "/data/mine", curator());
    assert_eq!(scenario.state.clearance(mine), Some(&within("/data")));
    scenario.commit(revoke("/data"));
    add(&mut scenario, "mine", "/data/mine", curator());
    assert_eq!(scenario.state.clearance(mine), Some(&Clearance::Curated));
}
