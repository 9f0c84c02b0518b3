//! Asks workers for the current dataset values of a hash that a look-up has found in a corpus.

use std::time::Duration;

use protocol::{
    look_up::Query,
    v1::{self, OrderKind, file_fact::Knowledge, scan_done_report::Result as Report, scan_order::Part},
};
use tokio::time::{Instant, timeout};
use tonic::Status;
use types::{Digest, FileHash, Tenant};

use crate::leader::{on_demand::Dispatcher, orders};

const KIND: OrderKind = OrderKind::LookUpDatasets;
/// Timeout for finding a free worker and receiving its report. A worker waits for a dataset for 3 s.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which no further worker is asked. A worker without a dataset answers at once, and a slow dataset is
/// probably slow for all workers.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// Size of the largest value that a worker reports.
const MAX_VALUE_BYTES: usize = 64 << 10;

/// Returns the hash to look up in datasets. Fails unless `query` is one SHA-256.
pub(super) fn key_of(query: &Query) -> Result<Digest, Status> {
    if let Query::Hashes(hashes) = query
        && hashes.len() == 1
        && let Some(FileHash::Sha256(sha256)) = hashes.first()
    {
        return Ok(*sha256);
    }
    Err(Status::invalid_argument("with_datasets requires a query of exactly one SHA-256"))
}

/// Returns one result for each dataset of `corpus`. `places` are where that corpus has the content.
///
/// If no worker answers, each result is unavailable, with the reason.
pub(super) async fn look_up(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    corpus: &v1::CorpusRef,
    sha256: Digest,
    places: &[v1::FilePlace],
) -> Result<Vec<v1::FileFact>, Status> {
    let datasets = &corpus.datasets;
    if datasets.is_empty() {
        return Ok(Vec::new());
    }
    admission::reserve(datasets.len() * MAX_VALUE_BYTES).await?;
    let mut order = v1::LookUpDatasetsOrder {
        sha256: sha256.as_bytes().to_vec(),
        datasets: datasets.clone(),
        dataset_roles: corpus.dataset_roles.clone(),
        ..Default::default()
    };
    if let Some(place) = places.iter().find(|place| !place.sha1.is_empty() && !place.md5.is_empty()) {
        order.sha1.clone_from(&place.sha1);
        order.md5.clone_from(&place.md5);
    }
    let started = Instant::now();
    match run(dispatcher, tenant, order.clone()).await {
        Ok((worker, facts)) => Ok(ask_others(dispatcher, tenant, order, worker, facts, started).await),
        Err(status) => Ok(datasets.iter().map(|name| v1::FileFact::unavailable(name, status.message())).collect()),
    }
}

/// Returns the name of the worker that answered, and its results.
async fn run(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    order: v1::LookUpDatasetsOrder,
) -> Result<(String, Vec<v1::FileFact>), Status> {
    // A worker has just answered the look-up, so there is no reason to wait for one to connect.
    if dispatcher.has_workers(tenant) && !dispatcher.supports(tenant, KIND) {
        return Err(orders::lacks(KIND));
    }
    let report = orders::run(dispatcher, tenant, KIND, Part::LookUpDatasets(order), TIMEOUT);
    let timed_out = |_| Status::deadline_exceeded(format!("no worker answered within {TIMEOUT:?}"));
    match timeout(TIMEOUT, report).await.map_err(timed_out)?? {
        (worker, Report::DatasetValues(report)) => Ok((worker, report.facts)),
        (worker, _) => Err(orders::unexpected_result(&worker)),
    }
}

/// Replaces the unavailable `facts` of `worker` with the answers of other workers, which may have other datasets.
async fn ask_others(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    mut order: v1::LookUpDatasetsOrder,
    worker: String,
    mut facts: Vec<v1::FileFact>,
    started: Instant,
) -> Vec<v1::FileFact> {
    let is_unavailable = |fact: &v1::FileFact| matches!(fact.knowledge, Some(Knowledge::Unavailable(_)));
    let mut tried = vec![worker];
    while facts.iter().any(is_unavailable) && started.elapsed() < RETRY_PERIOD {
        order.datasets = facts.iter().filter(|fact| is_unavailable(fact)).map(|fact| fact.dataset.clone()).collect();
        let part = Part::LookUpDatasets(order.clone());
        let asked = orders::run_elsewhere(dispatcher, tenant, KIND, part, &tried, TIMEOUT - RETRY_PERIOD).await;
        let Some((worker, report)) = asked else { break };
        tried.push(worker);
        // After another failure, the first worker's reason remains.
        let Ok(Report::DatasetValues(report)) = report else { continue };
        for answer in report.facts.into_iter().filter(|answer| !is_unavailable(answer)) {
            if let Some(fact) = facts.iter_mut().find(|fact| fact.dataset == answer.dataset) {
                *fact = answer;
            }
        }
    }
    facts
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    async fn facts_of(dispatcher: &Dispatcher, datasets: &[&str]) -> Vec<v1::FileFact> {
        let corpus =
            v1::CorpusRef { datasets: datasets.iter().map(ToString::to_string).collect(), ..Default::default() };
        look_up(dispatcher, &Tenant::default(), &corpus, Digest::of(b""), &[]).await.unwrap()
    }

    /// Runs a worker that has only `dataset`, and is named after it.
    async fn serve(dispatcher: &Dispatcher, dataset: &str) {
        let (orders, mut received) = mpsc::channel(4);
        let ready = v1::ScanReady { worker: dataset.to_owned(), kinds: vec![KIND.into()], ..Default::default() };
        let worker = dispatcher.register(ready, None, orders);
        while let Some(v1::ScanOrder { order, part }) = received.recv().await {
            let Some(Part::LookUpDatasets(request)) = part else { continue };
            let answer = |name: &String| match name == dataset {
                true => v1::FileFact { dataset: name.clone(), ..Default::default() },
                false => v1::FileFact::unavailable(name, "not configured"),
            };
            let report = v1::LookUpDatasetsReport { facts: request.datasets.iter().map(answer).collect() };
            worker.complete(v1::ScanDoneReport { order, result: Some(Report::DatasetValues(report)) });
        }
    }

    #[tokio::test]
    async fn each_dataset_is_answered_by_a_worker_that_has_it() {
        let dispatcher = Dispatcher::default();
        let facts = tokio::select! {
            biased;
            () = serve(&dispatcher, "a") => unreachable!("the worker stays connected"),
            () = serve(&dispatcher, "b") => unreachable!("the worker stays connected"),
            facts = facts_of(&dispatcher, &["a", "b", "c"]) => facts,
        };
        let results: Vec<_> = facts.into_iter().map(|fact| fact.knowledge).collect();
        assert_eq!(results, [None, None, Some(Knowledge::Unavailable("not configured".to_owned()))]);
    }

    #[tokio::test]
    async fn datasets_are_unavailable_with_an_older_worker() {
        let dispatcher = Dispatcher::default();
        let (orders, mut received) = mpsc::channel(1);
        let ready = v1::ScanReady { kinds: vec![OrderKind::LookUpFiles.into()], ..Default::default() };
        let _worker = dispatcher.register(ready, None, orders);
        let facts = facts_of(&dispatcher, &["known"]).await;
        let [v1::FileFact { knowledge: Some(Knowledge::Unavailable(reason)), .. }] = facts.as_slice() else {
            panic!("{facts:?}")
        };
        assert!(reason.ends_with("upgrade the workers"), "{reason}");
        assert!(received.try_recv().is_err());
    }
}
