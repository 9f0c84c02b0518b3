//! Tests the progress of running jobs, with workers that each test drives step by step.

use protocol::{
    Channel,
    v1::{self, grant::Job, scan_client::ScanClient, settle_listing::Result as Listed, worker_message::Message},
};
use tokio::time::timeout;

use crate::{
    cluster::{Cluster, TIMEOUT, artifact, eventually},
    discovery::{Worker, start},
};

type Lease = Option<v1::LeaseId>;

async fn connect(cluster: &Cluster, name: &str) -> Worker {
    Worker::open(cluster, v1::Hello { worker: name.to_owned(), ..Default::default() }).await
}

async fn push(channel: &Channel, tenant: &str, name: &str, condition: &str) {
    let key = Some(v1::Key { tenant: tenant.to_owned(), name: name.to_owned() });
    let artifact = artifact(&format!("rule {name} {{ condition: {condition} }}"));
    let request = v1::PutRulesetRequest { key, artifact, ..Default::default() };
    ScanClient::new(channel.clone()).put_ruleset(request).await.unwrap();
}

/// Gives a tenant 2 rulesets and a corpus of 2 segments, each with 100 files and 1,000 bytes. Returns the leases under
/// which `worker` scans the segments.
async fn start_hunts(channel: &Channel, worker: &mut Worker, tenant: &str) -> [Lease; 2] {
    let corpus = v1::PutCorpusRequest {
        key: Some(v1::Key { tenant: tenant.to_owned(), name: "files".to_owned() }),
        url: format!("file:///{tenant}"),
        listing_interval_ms: 3_600_000,
        archives: Some(v1::ArchiveSetting::default()),
        ..Default::default()
    };
    ScanClient::new(channel.clone()).put_corpus(corpus).await.unwrap();
    push(channel, tenant, "one", "true").await;
    push(channel, tenant, "two", "true").await;
    let (lease, Job::List(_)) = worker.next_job().await else { panic!("not a listing") };
    let segment = |byte| v1::Segment { ordinal: 0, manifest: vec![byte; 32], files: 100, bytes: 1_000 };
    let append = v1::AppendSegments { request: 2, lease, segments: [1, 2].map(segment).into(), ..Default::default() };
    worker.send(Message::AppendSegments(append)).await;
    worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
    [worker.next_job().await.0, worker.next_job().await.0]
}

/// Reports a number of files for each job, and 10 bytes per file.
async fn report(worker: &Worker, jobs: &[(Lease, u32)]) {
    let job = |&(lease, files): &(Lease, u32)| v1::JobProgress { lease, files, bytes: u64::from(files) * 10 };
    worker.send(Message::Progress(v1::Progress { jobs: jobs.iter().map(job).collect() })).await;
}

/// Returns the pending files, uncommitted files and uncommitted bytes of each hunt.
fn counts(hunts: &[v1::Hunt]) -> Vec<[u64; 3]> {
    hunts.iter().map(|hunt| [hunt.pending_files, hunt.uncommitted_files, hunt.uncommitted_bytes]).collect()
}

async fn wait_for_counts(cluster: &Cluster, expected: &[[u64; 3]]) {
    let is_reached = async || (counts(&cluster.hunts().await) == expected).then_some(());
    eventually(&format!("the hunts have the counts {expected:?}"), is_reached).await;
}

#[tokio::test]
async fn running_jobs_count_for_each_ruleset_until_their_leases_end() {
    let (cluster, channel) = start().await;
    let mut worker = connect(&cluster, "w").await;
    let [first, second] = start_hunts(&channel, &mut worker, "default").await;
    assert_eq!(counts(&cluster.hunts().await), [[200, 0, 0]; 2], "older workers report nothing");

    report(&worker, &[(first, 30), (second, 5)]).await;
    wait_for_counts(&cluster, &[[200, 35, 350]; 2]).await;
    report(&worker, &[(first, 7_000), (first, 7_000), (second, 6)]).await;
    wait_for_counts(&cluster, &[[200, 106, 1_060]; 2]).await;
    report(&worker, &[(first, 100), (second, 100)]).await;
    wait_for_counts(&cluster, &[[200, 199, 1_999]; 2]).await;

    // The job has a result for one ruleset, and releases the segment for the other.
    let (ruleset_id, verdict) = (cluster.hunts().await[0].ruleset_id, v1::ScanDone::default());
    let verdict = Some(v1::ruleset_result::Verdict::Done(verdict));
    let results = vec![v1::RulesetResult { ruleset_id, to: 1, verdict }];
    worker.send(Message::Settle(v1::Settle { request: 3, lease: first, results, ..Default::default() })).await;
    wait_for_counts(&cluster, &[[100, 99, 999], [200, 100, 1_000]]).await;

    worker.send(Message::Goodbye(v1::Goodbye {})).await;
    wait_for_counts(&cluster, &[[100, 0, 0], [200, 0, 0]]).await;
}

#[tokio::test]
async fn running_job_does_not_count_for_a_newer_version() {
    let (cluster, channel) = start().await;
    let mut worker = connect(&cluster, "w").await;
    let [lease, _] = start_hunts(&channel, &mut worker, "default").await;
    push(&channel, "default", "two", "false").await;
    report(&worker, &[(lease, 30)]).await;
    wait_for_counts(&cluster, &[[200, 30, 300], [200, 0, 0], [200, 0, 0]]).await;
}

#[tokio::test]
async fn watch_receives_the_progress_of_its_own_tenant() {
    let (cluster, channel) = start().await;
    let (mut red_worker, mut blue_worker) = (connect(&cluster, "r").await, connect(&cluster, "b").await);
    let [red, _] = start_hunts(&channel, &mut red_worker, "red").await;
    let [blue, _] = start_hunts(&channel, &mut blue_worker, "blue").await;
    let request = v1::WatchHuntsRequest { tenant: "red".to_owned(), ..Default::default() };
    let mut watch = ScanClient::new(channel).watch_hunts(request).await.unwrap().into_inner();
    let mut next = async || counts(&timeout(TIMEOUT, watch.message()).await.unwrap().unwrap().unwrap().hunts);
    assert_eq!(next().await, [[200, 0, 0]; 2]);

    report(&blue_worker, &[(blue, 40), (red, 50)]).await;
    wait_for_counts(&cluster, &[[200, 0, 0], [200, 0, 0], [200, 40, 400], [200, 40, 400]]).await;
    report(&red_worker, &[(red, 3)]).await;
    let mut received = next().await;
    while received == [[200, 0, 0]; 2] {
        received = next().await; // any log entry also causes a message
    }
    assert_eq!(received, [[200, 3, 30]; 2]);
}

#[tokio::test]
async fn progress_is_not_logged_and_returns_after_a_change_of_leader() {
    let (mut cluster, channel) = start().await;
    let mut worker = connect(&cluster, "w").await;
    let leases = start_hunts(&channel, &mut worker, "default").await;
    report(&worker, &[(leases[0], 30)]).await;
    wait_for_counts(&cluster, &[[200, 30, 300]; 2]).await;
    let resume = worker.session().await;

    cluster.kill(0);
    cluster.restart(0);
    assert_eq!(counts(&cluster.hunts().await), [[200, 0, 0]; 2]);
    let holding = leases.into_iter().flatten().collect();
    let hello = v1::Hello { worker: "w".to_owned(), resume, holding, ..Default::default() };
    let worker = Worker::open(&cluster, hello).await;
    report(&worker, &[(leases[0], 31)]).await;
    wait_for_counts(&cluster, &[[200, 31, 310]; 2]).await;
}

#[tokio::test]
async fn watch_reports_a_caught_up_hunt_before_its_interval_ends() {
    let (cluster, channel) = start().await;
    let mut worker = connect(&cluster, "w").await;
    let leases = start_hunts(&channel, &mut worker, "default").await;
    let request = v1::WatchHuntsRequest { interval_ms: 3_600_000, expedite_caught_up: true, ..Default::default() };
    let mut watch = ScanClient::new(channel).watch_hunts(request).await.unwrap().into_inner();
    let mut next = async || timeout(TIMEOUT, watch.message()).await.unwrap().unwrap().unwrap().hunts;
    let ruleset_id = next().await[0].ruleset_id;

    for (lease, request, pending) in [(leases[0], 3, 100), (leases[1], 4, 0)] {
        let verdict = Some(v1::ruleset_result::Verdict::Done(v1::ScanDone::default()));
        let results = vec![v1::RulesetResult { ruleset_id, to: 1, verdict }];
        worker.send(Message::Settle(v1::Settle { request, lease, results, ..Default::default() })).await;
        wait_for_counts(&cluster, &[[pending, 0, 0], [200, 0, 0]]).await;
    }
    assert_eq!(counts(&next().await), [[0, 0, 0], [200, 0, 0]], "other progress waits for the interval");
}
