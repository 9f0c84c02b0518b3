//! Tests the calls that the CLI does not make, with a client that never retries.

use std::time::Duration;

use protocol::{
    Channel,
    v1::{
        self, batch_client::BatchClient, batch_result, batch_write::Write, receipts_client::ReceiptsClient,
        scan_client::ScanClient,
    },
};
use tokio::{runtime::Runtime, time::timeout};
use tonic::{Code, Streaming};

use super::{add_tenant, hunt, move_tenant, placement, start_site};
use crate::cluster::Cluster;

pub(super) fn connect(runtime: &Runtime, site: &Cluster) -> Channel {
    let _context = runtime.enter();
    protocol::client::channel(&format!("127.0.0.1:{}", site.port)).unwrap()
}

fn key(tenant: &str, name: &str) -> Option<v1::Key> {
    Some(v1::Key { tenant: tenant.to_owned(), name: name.to_owned() })
}

pub(super) fn put_corpus(site: &Cluster, tenant: &str, name: &str) -> v1::BatchWrite {
    let url = format!("file://{}", site.write_dir("empty", &[]).display());
    let request = v1::PutCorpusRequest { key: key(tenant, name), url, ..Default::default() };
    v1::BatchWrite { write: Some(Write::PutCorpus(request)) }
}

fn delete_corpus(tenant: &str, name: &str) -> v1::BatchWrite {
    v1::BatchWrite {
        write: Some(Write::DeleteCorpus(v1::DeleteCorpusRequest { key: key(tenant, name), ..Default::default() })),
    }
}

/// Sends a batch and describes each result.
pub(super) async fn write(channel: &Channel, writes: Vec<v1::BatchWrite>) -> Vec<String> {
    let response = BatchClient::new(channel.clone()).write(v1::BatchWriteRequest { writes }).await.unwrap();
    let describe = |result: v1::BatchResult| match result.result.unwrap() {
        batch_result::Result::PutCorpus(put) => format!("created {}", put.created),
        batch_result::Result::DeleteCorpus(delete) => format!("deleted {}", delete.deleted),
        batch_result::Result::Error(error) => format!("{:?}", Code::from(error.code)),
        other => format!("{other:?}"),
    };
    response.into_inner().results.into_iter().map(describe).collect()
}

async fn collect<T>(mut messages: Streaming<T>) -> Vec<T> {
    let mut all = Vec::new();
    while let Some(message) = messages.message().await.unwrap() {
        all.push(message);
    }
    all
}

/// Reads a watch until it reports hunts in this number of corpora.
async fn wait_for_hunts(watch: &mut Streaming<v1::ListHuntsResponse>, count: usize) {
    let seen = async { while watch.message().await.unwrap().unwrap().hunts.len() != count {} };
    timeout(Duration::from_secs(120), seen).await.unwrap();
}

#[test]
fn batches_and_reads_of_all_tenants_span_cells() {
    let (site, runtime) = (start_site(), Runtime::new().unwrap());
    add_tenant(&site, "red", "a");
    add_tenant(&site, "blue", "b");
    let channel = connect(&runtime, &site);
    let mut scan = ScanClient::new(channel.clone());
    runtime.block_on(async {
        let findings =
            collect(scan.list_findings(v1::ListFindingsRequest::default()).await.unwrap().into_inner()).await;
        let tenants: Vec<_> = findings.iter().map(|object| &*object.corpus.as_ref().unwrap().tenant).collect();
        assert_eq!(tenants, ["blue", "red"]);
        let exceptions =
            ReceiptsClient::new(channel.clone()).read_exceptions(v1::ReadExceptionsRequest::default()).await;
        assert_eq!(collect(exceptions.unwrap().into_inner()).await.len(), 1, "the stream has a single header");

        // The first corpus has the same ID in both cells.
        let by_id = v1::ListSegmentsRequest { corpus_id: findings[0].corpus_id, ..Default::default() };
        assert_eq!(scan.list_segments(by_id.clone()).await.unwrap_err().code(), Code::InvalidArgument);
        let of_red = scan.list_segments(v1::ListSegmentsRequest { tenant: "red".to_owned(), ..by_id }).await;
        assert_eq!(collect(of_red.unwrap().into_inner()).await[0].segments[0], findings[1].segment.clone().unwrap());

        let (writes, expected): (Vec<_>, Vec<_>) = [
            (put_corpus(&site, "red", "one"), "created true"),
            (put_corpus(&site, "green", "one"), "created true"),
            (delete_corpus("blue", "files"), "deleted true"),
            (put_corpus(&site, "Not A Name", "one"), "InvalidArgument"),
            (put_corpus(&site, "red", "one"), "created false"),
            (delete_corpus("typo", "one"), "deleted false"),
            (v1::BatchWrite::default(), "InvalidArgument"),
        ]
        .into_iter()
        .unzip();
        assert_eq!(write(&channel, writes).await, expected);
        let corpora = scan.list_corpora(v1::ListCorporaRequest::default()).await.unwrap().into_inner().corpora;
        let keys: Vec<_> = corpora.into_iter().map(|corpus| corpus.key).collect();
        assert_eq!(keys, [key("green", "one"), key("red", "files"), key("red", "one")]);
    });
    assert!(placement(&site).keys().eq(["blue", "green", "red"]));
}

#[test]
fn watches_and_writes_continue_across_moves() {
    let (site, runtime) = (start_site(), Runtime::new().unwrap());
    let channel = connect(&runtime, &site);
    // These watches start before the tenant exists.
    let mut watches = ["red", ""].map(|tenant| {
        let request = v1::WatchHuntsRequest { tenant: tenant.to_owned(), ..Default::default() };
        runtime.block_on(ScanClient::new(channel.clone()).watch_hunts(request)).unwrap().into_inner()
    });
    hunt(&site, "red");

    let mut corpora = 1;
    for _ in 0..2 {
        let other = if placement(&site)["red"] == "a" { "b" } else { "a" };
        std::thread::scope(|scope| {
            let moving = scope.spawn(|| move_tenant(&site, "red", other));
            while !moving.is_finished() {
                let writes = vec![put_corpus(&site, "red", "brief"), delete_corpus("red", "brief")];
                assert_eq!(runtime.block_on(write(&channel, writes)), ["created true", "deleted true"]);
            }
        });
        for name in ["first", "second"] {
            runtime.block_on(write(&channel, vec![put_corpus(&site, "red", &format!("{name}-in-{other}"))]));
            corpora += 1;
        }
        watches.iter_mut().for_each(|watch| runtime.block_on(wait_for_hunts(watch, corpora)));
    }
}
