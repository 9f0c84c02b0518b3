//! Allowed corpus prefixes.

use types::{CorpusSpec, Tenant};

use super::harness::restrict;
use crate::{
    ApprovalCommand, Author, Command, Event, Rejection,
    tests::harness::{Scenario, corpus_key},
};

#[test]
fn no_role_adds_a_corpus_outside_the_prefixes() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    let (tenant, spec) = (Tenant::default(), scenario.state.corpus(corpus).unwrap().spec.clone());
    let approve = ApprovalCommand::Approve { tenant: tenant.clone(), url: "s3://samples".into(), by: "cora".into() };
    scenario.accept(Command::Approvals(approve));
    scenario.accept(restrict(&tenant, Some(&["s3://samples/red/", "s3://samples/red/inner"])));
    let put = |key, url: &str, by| {
        let (key, spec) = (corpus_key(key), CorpusSpec { url: url.to_owned(), ..spec.clone() });
        match by {
            Some(by) => Command::Approvals(ApprovalCommand::PutCorpus { key, spec, by }),
            None => Command::PutCorpus { key, spec },
        }
    };
    let curator = || Some(Author::Curator { name: "cora".to_owned() });
    for (url, by) in [
        ("s3://samples/blue", None),
        ("s3://samples/blue", Some(Author::Analyst)),
        ("s3://samples", curator()),
        ("s3://samples/redder", curator()),
        ("s3://samples/red/../blue", curator()),
        ("s3://samples/red/%2e%2E/blue", None),
    ] {
        assert_eq!(scenario.rejection(put("new", url, by)), Rejection::OutsideAllowedPrefixes { url: url.to_owned() });
    }
    scenario.accept(put("other/new", "s3://samples/blue", None));
    scenario.accept(put("new", "s3://samples/red/inner/2026", curator()));
    let added = scenario.state.corpus_id(&corpus_key("new")).unwrap();
    assert_eq!(scenario.state.allowed_prefix_of(added), Some("s3://samples/red"));
}

#[test]
fn excluded_corpus_is_suspended_and_keeps_its_results() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(3);
    let jobs = scenario.grant_many("a", 2);
    scenario.finish(&jobs[0]);
    let ended = Event::LeaseEnded { lease: jobs[1].lease, session: jobs[1].session };
    assert_eq!(scenario.accept(restrict(&Tenant::default(), Some(&[]))), [ended, Event::CorpusSuspended { corpus }]);
    assert_eq!((scenario.plan("a", 1), scenario.receipt(corpus, rules, 1).clean), (vec![], 10));
    assert!(scenario.hunt(corpus, rules, 1).listing_error.unwrap().contains("dragnet tenant restrict"));

    assert_eq!(scenario.accept(restrict(&Tenant::default(), None)), [Event::CorpusResumed { corpus }]);
    scenario.list(corpus, &[]);
    assert_eq!(scenario.finish_all(), 2);
}

#[test]
fn prefix_must_be_a_plain_url() {
    for prefix in ["", "/data", "s3://", "s3://samples/red/.."] {
        let rejection = Scenario::new().rejection(restrict(&Tenant::default(), Some(&[prefix])));
        assert!(matches!(rejection, Rejection::Malformed { .. }), "{prefix:?}: {rejection:?}");
    }
}
