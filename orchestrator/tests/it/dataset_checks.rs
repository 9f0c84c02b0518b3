//! Tests how the leader follows the versions of datasets, with a worker that each test drives step by step.

use protocol::{
    Channel,
    v1::{
        self, CheckDelay, HuntState, grant::Job, scan_client::ScanClient, settle_listing::Result as Listed,
        worker_message::Message,
    },
};

use crate::{
    cluster::{Cluster, eventually, key},
    discovery::{Worker, start},
};

const KEY_LOSS: v1::KeyLoss = v1::KeyLoss { previous_keys: 20_025, keys: 50 };

/// A corpus of one segment of 3 files with the dataset `nsrl`, whose rulesets are caught up with its version 1.
///
/// The ruleset `uses` needs `known_good` and `prevalence`. The ruleset `plain` needs no variable.
struct Fixture {
    cluster: Cluster,
    channel: Channel,
    worker: Worker,
}

impl Fixture {
    async fn new() -> Self {
        let (cluster, channel) = start().await;
        let corpus = v1::PutCorpusRequest {
            key: Some(key("files")),
            url: "file:///in".to_owned(),
            datasets: vec!["nsrl".to_owned()],
            archives: Some(v1::ArchiveSetting::default()),
            ..Default::default()
        };
        ScanClient::new(channel.clone()).put_corpus(corpus).await.unwrap();
        cluster.put_ruleset("uses", "rule uses { condition: not known_good and prevalence < 3 }").await;
        cluster.put_ruleset("plain", "rule plain { condition: true } // known_good").await;
        let capabilities = Some(v1::Capabilities { dataset_values: true, ..Default::default() });
        let hello = v1::Hello { worker: "new".to_owned(), capabilities, ..Default::default() };
        let worker = Worker::open(&cluster, hello).await;
        let mut fixture = Self { cluster, channel, worker };
        fixture.serve("1", None).await;
        fixture.wait_for_version("1").await;

        let (lease, Job::List(_)) = fixture.worker.next_job().await else { panic!("not a listing") };
        let segments = vec![v1::Segment { ordinal: 0, manifest: vec![1; 32], files: 3, bytes: 3 }];
        let append = v1::AppendSegments { request: 2, lease, segments, ..Default::default() };
        fixture.worker.send(Message::AppendSegments(append)).await;
        fixture.worker.settle(lease, Listed::Done(v1::Skipped::default())).await;
        let (lease, job) = fixture.next_scan().await;
        assert_eq!(requests(&job), [("uses", false), ("plain", false)]);
        fixture.finish(lease, &job, v1::ValuesResult::default()).await;
        assert_eq!(fixture.hunt("uses").await, (HuntState::CaughtUp, None));
        fixture
    }

    async fn serve(&self, version: &str, key_loss: Option<v1::KeyLoss>) {
        self.worker.send(Message::SurveyedDatasets(report(version, key_loss))).await;
    }

    async fn datasets(&self) -> v1::CorpusDatasets {
        self.cluster.corpora().await.remove(0).dataset_state.unwrap()
    }

    async fn wait_for_version(&self, version: &str) {
        let is_recorded = async || (self.datasets().await.datasets[0].version == version).then_some(());
        eventually("the version is recorded", is_recorded).await;
    }

    async fn hunt(&self, ruleset: &str) -> (HuntState, Option<v1::DatasetCheck>) {
        let hunt = self.cluster.hunts().await.into_iter().find(|hunt| hunt.ruleset == Some(key(ruleset))).unwrap();
        (hunt.state(), hunt.dataset_check)
    }

    async fn wait_for_hunt(&self, ruleset: &str, state: HuntState, check: Option<v1::DatasetCheck>) {
        let expected = (state, check);
        eventually("the hunt has the expected state", async || (self.hunt(ruleset).await == expected).then_some(()))
            .await;
    }

    async fn next_scan(&mut self) -> (Option<v1::LeaseId>, v1::ScanJob) {
        let (lease, Job::Scan(job)) = self.worker.next_job().await else { panic!("not a scan") };
        (lease, job)
    }

    /// Reports a complete result without findings, with the counts of `values`.
    async fn finish(&mut self, lease: Option<v1::LeaseId>, job: &v1::ScanJob, values: v1::ValuesResult) {
        let result = |target: &v1::ScanTarget| {
            let values = v1::ValuesResult {
                object: v1::ValuesObject::None.into(),
                revision: Some(job.recorded_datasets.as_ref().unwrap().revision),
                is_checked: target.values.unwrap().is_check,
                ..values
            };
            let done = v1::ScanDone { values: Some(values), ..Default::default() };
            let verdict = Some(v1::ruleset_result::Verdict::Done(done));
            v1::RulesetResult { ruleset_id: target.ruleset_id, to: target.to.as_ref().unwrap().number, verdict }
        };
        let results = job.targets.iter().map(result).collect();
        self.worker.send(Message::Settle(v1::Settle { request: 3, lease, results, ..Default::default() })).await;
        assert_eq!(self.worker.answer(3).await, "");
    }

    async fn request_check(&self, ruleset: &str) -> v1::HuntAgainResponse {
        let ruleset = Some(key(ruleset));
        let request =
            v1::HuntAgainRequest { ruleset, exceptions_only: true, datasets_only: true, ..Default::default() };
        ScanClient::new(self.channel.clone()).hunt_again(request).await.unwrap().into_inner()
    }
}

/// Returns the report of a worker whose dataset `nsrl` sets only `known_good`.
fn report(version: &str, key_loss: Option<v1::KeyLoss>) -> v1::SurveyedDatasets {
    let served = v1::ServedDataset {
        dataset: "nsrl".to_owned(),
        versions: vec![version.to_owned()],
        version: version.to_owned(),
        is_unversioned: false,
        key_loss,
        sampled: Some(v1::SampledVariables { variables: vec!["known_good".to_owned()] }),
    };
    v1::SurveyedDatasets { datasets: vec!["nsrl".to_owned()], served: vec![served], ..Default::default() }
}

/// Returns each target's ruleset, and whether it is a check.
fn requests(job: &v1::ScanJob) -> Vec<(&str, bool)> {
    let targets = job.targets.iter();
    targets.map(|target| (&*target.ruleset.as_ref().unwrap().name, target.values.unwrap().is_check)).collect()
}

fn unchecked(unchecked_files: u64, delay: CheckDelay, datasets: &[&str]) -> Option<v1::DatasetCheck> {
    let delaying_datasets = datasets.iter().map(ToString::to_string).collect();
    Some(v1::DatasetCheck { unchecked_files, delay: delay.into(), delaying_datasets, has_assumed_values: false })
}

#[tokio::test]
async fn new_version_checks_only_the_rulesets_that_use_variables() {
    let mut fixture = Fixture::new().await;
    let state = fixture.datasets().await;
    let unset = v1::UnsetVariable { variable: "prevalence".to_owned(), rulesets: vec!["uses".to_owned()] };
    assert_eq!((state.last_change, state.unset_variables), (None, vec![unset]));

    fixture.serve("2", None).await;
    let (lease, job) = fixture.next_scan().await;
    assert_eq!(requests(&job), [("uses", true)]);
    let recorded = v1::RecordedDataset { dataset: "nsrl".to_owned(), version: "2".to_owned() };
    assert_eq!(job.recorded_datasets.as_ref().unwrap().datasets, [recorded]);
    assert_eq!(fixture.hunt("uses").await, (HuntState::Running, unchecked(3, CheckDelay::Unspecified, &[])));
    assert_eq!(fixture.hunt("plain").await, (HuntState::CaughtUp, None));
    assert!(fixture.datasets().await.last_change.unwrap().is_running);

    fixture.finish(lease, &job, v1::ValuesResult { changed_files: 2, ended_findings: 1, ..Default::default() }).await;
    assert_eq!(fixture.hunt("uses").await, (HuntState::CaughtUp, None));
    let change = fixture.datasets().await.last_change.unwrap();
    let versions = vec![v1::VersionChange { dataset: "nsrl".to_owned(), from: "1".to_owned(), to: "2".to_owned() }];
    let expected = v1::DatasetChange {
        versions,
        changed_files: 2,
        started_findings: 0,
        ended_findings: 1,
        is_running: false,
        ..change
    };
    assert_eq!(change, expected);
}

#[tokio::test]
async fn key_loss_needs_attention_and_is_followed_only_after_its_confirmation() {
    let mut fixture = Fixture::new().await;
    let metric = async |cluster: &Cluster| {
        let (_, text) = cluster.wait_for_page(0, "/metrics").await;
        testkit::metrics::assert_documented("orchestrator", &text);
        let series = r#"dragnet_orchestrator_dataset_key_loss{tenant="default",corpus="files"} "#;
        text.lines().find_map(|line| line.strip_prefix(series)).unwrap().to_owned()
    };
    fixture.serve("2", Some(KEY_LOSS)).await;
    fixture.wait_for_hunt("uses", HuntState::CaughtUp, unchecked(0, CheckDelay::KeyLoss, &["nsrl"])).await;
    assert_eq!(fixture.hunt("plain").await, (HuntState::CaughtUp, None));
    assert_eq!(metric(&fixture.cluster).await, "1");

    // Not even a requested check compares with that version.
    assert_eq!(fixture.request_check("uses").await, v1::HuntAgainResponse { segments: 1, checks_datasets: true });
    fixture.request_check("plain").await;
    fixture.wait_for_hunt("plain", HuntState::CaughtUp, None).await;
    assert_eq!(fixture.hunt("uses").await, (HuntState::Running, unchecked(3, CheckDelay::KeyLoss, &["nsrl"])));
    assert_eq!(fixture.cluster.wait_for_status(0).await.owed_segments, 0);
    let dataset = fixture.datasets().await.datasets.remove(0);
    assert_eq!((&*dataset.version, dataset.served_versions, dataset.key_loss), ("1", vec!["2".into()], Some(KEY_LOSS)));

    fixture.serve("2", None).await;
    let (_, job) = fixture.next_scan().await;
    assert_eq!(requests(&job), [("uses", true)]);
    assert_eq!(job.recorded_datasets.unwrap().datasets[0].version, "2");
    assert_eq!(metric(&fixture.cluster).await, "0");
}

#[tokio::test]
async fn checks_wait_for_the_end_of_an_outage() {
    let mut fixture = Fixture::new().await;
    let notes = vec![v1::DatasetNote { dataset: "nsrl".to_owned(), note: "down".to_owned(), passing: true }];
    fixture.worker.send(Message::SurveyedDatasets(v1::SurveyedDatasets { notes, ..report("1", None) })).await;
    eventually("the outage is known", async || fixture.cluster.corpora().await.remove(0).dataset_notes.pop()).await;
    assert_eq!(fixture.hunt("uses").await, (HuntState::CaughtUp, None), "an outage is no change");
    fixture.request_check("uses").await;
    assert_eq!(fixture.hunt("uses").await, (HuntState::Running, unchecked(3, CheckDelay::Unavailable, &["nsrl"])));

    fixture.serve("1", None).await;
    assert_eq!(requests(&fixture.next_scan().await.1), [("uses", true)]);
}

#[tokio::test]
async fn checks_are_a_backlog_without_workers_and_wait_while_all_are_older() {
    let fixture = Fixture::new().await;
    fixture.request_check("uses").await;
    fixture.worker.send(Message::Goodbye(v1::Goodbye {})).await;
    let Fixture { cluster, worker, .. } = fixture;
    drop(worker);
    let wait_for_backlog = async |segments| {
        let has_backlog = async || (cluster.status(0).await?.owed_segments == segments).then_some(());
        eventually("the backlog has the expected size", has_backlog).await;
    };
    wait_for_backlog(1).await;

    let older = Worker::open(&cluster, v1::Hello { worker: "old".to_owned(), ..Default::default() }).await;
    older.send(Message::SurveyedDatasets(report("2", None))).await;
    wait_for_backlog(0).await;
    let hunt = cluster.hunts().await.into_iter().find(|hunt| hunt.ruleset == Some(key("uses"))).unwrap();
    assert_eq!(hunt.dataset_check, unchecked(3, CheckDelay::OlderWorkers, &[]));
    assert!(hunt.needs_newer_workers && hunt.needs_dataset_values);
    drop(older);
    wait_for_backlog(1).await;
}

#[tokio::test]
async fn new_leader_finds_the_unset_variables_of_a_corpus_without_datasets() {
    let (mut cluster, _) = start().await;
    cluster.put_corpus("files").await;
    assert_eq!(cluster.corpora().await[0].dataset_state, None);
    cluster.put_ruleset("uses", "rule uses { condition: not known_good }").await;
    let unset = v1::UnsetVariable { variable: "known_good".to_owned(), rulesets: vec!["uses".to_owned()] };
    let expected = Some(v1::CorpusDatasets { unset_variables: vec![unset], ..Default::default() });
    assert_eq!(cluster.corpora().await[0].dataset_state, expected);
    cluster.kill(0);
    cluster.restart(0);
    eventually("the sources are read", async || (cluster.corpora().await[0].dataset_state == expected).then_some(()))
        .await;
}
