//! Tests that rules with THOR's conventions are kept from the workers of release 0.6, and say why they wait.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use protocol::v1::{
    self, on_demand_client::OnDemandClient, queries_client::QueriesClient, rules_client::RulesClient,
    scan_report::Report,
};
use types::{Conventions, RulesetSource};

use crate::{
    cluster::{Cluster, eventually, key},
    faults::script,
    rescans::TEXT,
    worker::FakeWorker,
};

#[tokio::test]
async fn query_and_its_estimate_name_the_outdated_workers() {
    let (cluster, ledger) = (Cluster::start(1).await, Arc::default());
    let channel = cluster.dialer.channel(cluster.address(0)).unwrap();
    cluster.put_plain_corpus("files").await;
    let _scans = FakeWorker::start(script(&cluster, "older", &ledger));
    let kinds = vec![v1::OrderKind::EstimateReads.into(), v1::OrderKind::Preview.into()];
    let ready = Report::Ready(v1::ScanReady { worker: "older".to_owned(), kinds, ..Default::default() });
    let reports = stream::iter([v1::ScanReport { report: Some(ready) }]).chain(stream::pending());
    let _orders = OnDemandClient::new(channel.clone()).serve_scans(reports).await.unwrap();

    let source = RulesetSource { namespace: "rules".to_owned(), text: TEXT.to_owned() };
    let artifact = serde_json::to_vec(&rules::with_conventions(rules::split(vec![source]), Conventions::Thor)).unwrap();
    let (tenant, name) = ("default".to_owned(), "thor".to_owned());
    let request = v1::StartQueryRequest { tenant, name, artifact, ..Default::default() };
    let mut queries = QueriesClient::new(channel.clone());
    queries.start_query(request).await.unwrap();

    let gap = eventually("the query says why it waits", async || {
        let query = queries.get_query(v1::GetQueryRequest { key: Some(key("thor")) }).await.unwrap().into_inner();
        query.gaps.unwrap().gaps.into_iter().find(|gap| gap.kind() == v1::CoverageGapKind::NotSearched)
    })
    .await;
    assert_eq!(gap.detail, "the workers are too old for THOR's conventions; upgrade them");

    let error = eventually("the estimate fails", async || {
        let request = v1::EstimateReadsRequest { key: Some(key("thor")), wait_ms: 0 };
        let mut response = RulesClient::new(channel.clone()).estimate_reads(request).await.unwrap().into_inner();
        response.corpora.pop().and_then(|corpus| corpus.plan).map(|plan| plan.error).filter(|error| !error.is_empty())
    })
    .await;
    assert_eq!(error, "the connected workers run an older release that lacks THOR's conventions; upgrade the workers");
}
