//! Tests how the leader divides a look-up into pages, with a scripted worker.

use protocol::{
    look_up::Query,
    v1::{self, scan_done_report::Result as Outcome, scan_order::Part, search_client::SearchClient},
};
use tonic::{Code, Status};
use types::FileHash;

use crate::{
    cluster::Cluster,
    files::{Worker, audit_records},
    worker::JobHolder,
};

async fn look_up(cluster: &Cluster, query: &Query, cursor: &str) -> Result<v1::LookUpFilesResponse, Status> {
    let (tenant, cursor) = ("default".to_owned(), cursor.to_owned());
    let request = v1::LookUpFilesRequest { tenant, query: Some(query.into()), cursor, ..Default::default() };
    let mut client = SearchClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    Ok(client.look_up(request).await?.into_inner())
}

/// Answers the next order with one place, and returns the ordinal and first file of each of its segments.
async fn answer(worker: &mut Worker, query: &Query, (next_segment, next_file): (u32, u32)) -> Vec<(u32, u32)> {
    let Part::LookUpFiles(order) = worker.next().await else { panic!("not a look-up") };
    assert_eq!(&order.query.unwrap().parse().unwrap(), query);
    let page = Some(v1::LookUpFilesResponse { places: vec![v1::FilePlace::default()], ..Default::default() });
    worker.finish(Outcome::LookedUp(v1::LookUpFilesReport { page, next_segment, next_file })).await;
    order.segments.iter().map(|it| (it.segment.as_ref().unwrap().ordinal, it.first_file)).collect()
}

#[tokio::test]
async fn unlisted_corpus_is_a_gap_and_an_error_for_clients_that_read_no_gaps() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let page = look_up(&cluster, &Query::Path(b"name".to_vec()), "").await.unwrap();
    assert_eq!(page.gaps.unwrap().gaps, [v1::CoverageGap::new(v1::CoverageGapKind::Unlisted, "files", 0)]);
    assert_eq!(page.errors, ["corpus files was not searched completely (unlisted); upgrade the client for details"]);
}

#[tokio::test]
async fn pages_of_a_look_up_continue_where_the_worker_stopped_and_share_an_audit_record() {
    let cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    let segments = [1, 2].map(|byte| v1::Segment { ordinal: 0, manifest: vec![byte; 32], files: 10, bytes: 100 });
    JobHolder::start(cluster.address(0)).await.complete_listing(segments.to_vec()).await;
    let _older = Worker::connect(&cluster, vec![v1::OrderKind::Search.into()]).await;
    let mut worker = Worker::connect(&cluster, vec![v1::OrderKind::LookUpFiles.into()]).await;
    let too_short = look_up(&cluster, &Query::Path(b"a".to_vec()), "").await;
    assert_eq!(too_short.unwrap_err().code(), Code::InvalidArgument);

    let query = Query::Hashes(vec![FileHash::Md5([1; 16]), FileHash::Sha1([2; 20])]);
    let (first, ordered) = tokio::join!(look_up(&cluster, &query, ""), answer(&mut worker, &query, (1, 3)));
    let first = first.unwrap();
    assert_eq!((ordered, first.places.len(), first.remaining_files), (vec![(0, 0), (1, 0)], 1, 7));

    let (stuck, _) = tokio::join!(look_up(&cluster, &query, &first.cursor), answer(&mut worker, &query, (1, 3)));
    assert_eq!(stuck.unwrap_err().code(), Code::Internal);

    let (last, ordered) = tokio::join!(look_up(&cluster, &query, &first.cursor), answer(&mut worker, &query, (2, 0)));
    let last = last.unwrap();
    assert_eq!((ordered, last.cursor.as_str(), last.remaining_files), (vec![(1, 3)], "", 0));

    let mut records = audit_records(&cluster, "Search/LookUp").await;
    records.retain(|record| record.refused.is_empty());
    let records: Vec<_> = records.iter().map(|record| (record.about.as_str(), record.digest.clone())).collect();
    assert_eq!(records, [("2 hashes in every corpus", query.digest().as_bytes().to_vec())]);
}
