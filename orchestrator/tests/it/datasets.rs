//! Tests that scans wait for the datasets of their corpus.

use protocol::v1::{
    self, grant::Job, scan_client::ScanClient, settle_listing::Result as Listed, worker_message::Message,
};

use crate::{
    cluster::{eventually, key},
    discovery::{Worker, start},
};

#[tokio::test]
async fn worker_lists_but_does_not_scan_until_its_dataset_is_ready() {
    let (cluster, channel) = start().await;
    let known = || vec!["known".to_owned()];
    let corpus = v1::PutCorpusRequest {
        key: Some(key("files")),
        url: "file:///in".to_owned(),
        datasets: known(),
        archives: Some(v1::ArchiveSetting::default()),
        ..Default::default()
    };
    ScanClient::new(channel).put_corpus(corpus).await.unwrap();
    cluster.put_ruleset("one", "rule one { condition: true }").await;

    let datasets = Some(v1::DatasetStates { ready: Vec::new(), starting: known() });
    let mut new = Worker::open(&cluster, v1::Hello { worker: "new".to_owned(), datasets, ..Default::default() }).await;
    let (lease, Job::List(_)) = new.next_job().await else { panic!("not a listing") };
    let segments = [1, 2].map(|byte| v1::Segment { ordinal: 0, manifest: vec![byte; 32], files: 1, bytes: 1 }).into();
    new.send(Message::Ask(v1::Ask { jobs: 1 })).await;
    new.send(Message::AppendSegments(v1::AppendSegments { request: 2, lease, segments, ..Default::default() })).await;
    new.settle(lease, Listed::Done(v1::Skipped::default())).await;
    let awaited = async || cluster.hunts().await.remove(0).awaited_datasets;
    eventually("the hunt names the dataset", async || (awaited().await == known()).then_some(())).await;

    let mut old = Worker::open(&cluster, v1::Hello { worker: "old".to_owned(), ..Default::default() }).await;
    assert!(matches!(old.next_job().await.1, Job::Scan(_)));
    assert_eq!(cluster.wait_for_status(0).await.leased_segments, 1);
    assert_eq!(awaited().await, [""; 0]);

    let states = Some(v1::DatasetStates { ready: known(), starting: Vec::new() });
    new.send(Message::SurveyedDatasets(v1::SurveyedDatasets { datasets: known(), states, ..Default::default() })).await;
    assert!(matches!(new.next_job().await.1, Job::Scan(_)));
}
