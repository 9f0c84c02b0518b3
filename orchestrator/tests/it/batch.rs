//! Tests batch writes, against real processes.

use protocol::v1::{self, batch_client::BatchClient, batch_result::Result as Outcome, batch_write::Write};
use tonic::Code;

use crate::{
    access::TestCa,
    cluster::{Cluster, artifact, eventually},
    forwarding::{audit_records, on_behalf_of},
};

fn key(tenant: &str) -> Option<v1::Key> {
    Some(v1::Key { tenant: tenant.to_owned(), name: "things".to_owned() })
}

pub(crate) fn put_corpus(tenant: &str) -> Write {
    Write::PutCorpus(v1::PutCorpusRequest { key: key(tenant), url: "file:///data".to_owned(), ..Default::default() })
}

pub(crate) fn put_ruleset(tenant: &str) -> Write {
    let artifact = artifact("rule r { condition: true }");
    Write::PutRuleset(v1::PutRulesetRequest { key: key(tenant), artifact, ..Default::default() })
}

fn pause(tenant: &str) -> Write {
    Write::SetRulesetState(v1::SetRulesetStateRequest { key: key(tenant), state: v1::RulesetState::Paused.into() })
}

pub(crate) fn batch(writes: impl IntoIterator<Item = Write>) -> v1::BatchWriteRequest {
    v1::BatchWriteRequest { writes: writes.into_iter().map(|write| v1::BatchWrite { write: Some(write) }).collect() }
}

/// Returns each write's error, if it has one.
pub(crate) fn errors(response: v1::BatchWriteResponse) -> Vec<Option<v1::BatchError>> {
    let error = |result: v1::BatchResult| match result.result.unwrap() {
        Outcome::Error(error) => Some(error),
        Outcome::PutCorpus(_) | Outcome::DeleteCorpus(_) | Outcome::PutRuleset(_) | Outcome::SetRulesetState(_) => None,
    };
    response.results.into_iter().map(error).collect()
}

fn codes(response: v1::BatchWriteResponse) -> Vec<Code> {
    errors(response).into_iter().map(|error| error.map_or(Code::Ok, |error| error.code.into())).collect()
}

#[tokio::test]
async fn writes_run_in_order_and_fail_one_by_one() {
    let cluster = Cluster::start(1).await;
    let mut client = BatchClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    let delete = Write::DeleteCorpus(v1::DeleteCorpusRequest { key: key("blue"), ..Default::default() });
    let mut request =
        batch([pause("red"), put_ruleset("red"), put_corpus("red"), pause("red"), put_corpus("blue"), delete]);
    request.writes.insert(1, v1::BatchWrite::default());
    let response = client.write(request).await.unwrap().into_inner();
    assert!(matches!(&response.results[6].result, Some(Outcome::DeleteCorpus(response)) if response.deleted));
    assert_eq!(codes(response), [&[Code::NotFound, Code::InvalidArgument][..], &[Code::Ok; 5]].concat());
    let hunts: Vec<_> = cluster.hunts().await.into_iter().map(|hunt| (hunt.state(), hunt.corpus)).collect();
    assert_eq!(hunts, [(v1::HuntState::Paused, key("red"))]);

    let too_many = client.write(batch(vec![put_corpus("green"); 1_001])).await.unwrap_err();
    assert!(too_many.message().contains("at most 1000"), "{too_many:?}");
    assert_eq!(cluster.corpora().await.len(), 1);
}

#[tokio::test]
async fn each_write_is_authorized_and_audited_as_its_own_call() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let client = |path: &str| BatchClient::new(ca.dialer(path).channel(cluster.address(0)).unwrap());
    // The corpus is in no approved location.
    let writes = || batch([put_ruleset(""), put_ruleset("blue"), put_corpus("red")]);
    let direct = client("ns/red/analyst/ada").write(writes()).await;
    let forwarded = client("router/front").write(on_behalf_of("spiffe://test.local/ns/red/analyst/bo", writes())).await;
    for response in [direct, forwarded] {
        assert_eq!(codes(response.unwrap().into_inner()), [Code::Ok, Code::PermissionDenied, Code::PermissionDenied]);
    }

    let records = eventually("the denials are audited", async || {
        Some(audit_records(&cluster).await).filter(|records| records.len() == 6)
    });
    let records = records.await;
    for caller in ["/ada", "/bo via spiffe://test.local/router/front"] {
        let own = records.iter().filter(|record| record.caller.ends_with(caller) && record.tenant == "red");
        let mut calls: Vec<_> = own.map(|record| (&*record.call, record.refused.is_empty())).collect();
        calls.sort_unstable();
        assert_eq!(calls, [("Scan/PutCorpus", false), ("Scan/PutRuleset", false), ("Scan/PutRuleset", true)]);
    }
}
