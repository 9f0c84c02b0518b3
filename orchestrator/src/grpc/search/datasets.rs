//! Asks a worker for the current dataset values of a hash that a look-up has found in a corpus.

use std::time::Duration;

use protocol::{
    look_up::Query,
    v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part},
};
use tokio::time::timeout;
use tonic::Status;
use types::{Digest, FileHash, Tenant};

use crate::leader::{on_demand::Dispatcher, orders};

/// Timeout for finding a free worker and receiving its report. A worker waits for a dataset for 3 s.
const TIMEOUT: Duration = Duration::from_secs(5);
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

/// Returns one result for each of `datasets`. If no worker answers, each is unavailable, with the reason.
pub(super) async fn look_up(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    datasets: &[String],
    sha256: Digest,
) -> Result<Vec<v1::FileFact>, Status> {
    if datasets.is_empty() {
        return Ok(Vec::new());
    }
    admission::reserve(datasets.len() * MAX_VALUE_BYTES).await?;
    let order = v1::LookUpDatasetsOrder { sha256: sha256.as_bytes().to_vec(), datasets: datasets.to_vec() };
    let facts = run(dispatcher, tenant, order).await.unwrap_or_else(|status| {
        datasets.iter().map(|dataset| v1::FileFact::unavailable(dataset, status.message())).collect()
    });
    Ok(facts)
}

async fn run(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    order: v1::LookUpDatasetsOrder,
) -> Result<Vec<v1::FileFact>, Status> {
    let kind = OrderKind::LookUpDatasets;
    // A worker has just answered the look-up, so there is no reason to wait for one to connect.
    if dispatcher.has_workers(tenant) && !dispatcher.supports(tenant, kind) {
        return Err(orders::lacks(kind));
    }
    let report = orders::run(dispatcher, tenant, kind, Part::LookUpDatasets(order), TIMEOUT);
    let timed_out = |_| Status::deadline_exceeded(format!("no worker answered within {TIMEOUT:?}"));
    match timeout(TIMEOUT, report).await.map_err(timed_out)?? {
        (_, Report::DatasetValues(report)) => Ok(report.facts),
        (worker, _) => Err(orders::unexpected_result(&worker)),
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1::file_fact::Knowledge;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn datasets_are_unavailable_with_an_older_worker() {
        let dispatcher = Dispatcher::default();
        let (orders, mut received) = mpsc::channel(1);
        let ready = v1::ScanReady { kinds: vec![OrderKind::LookUpFiles.into()], ..Default::default() };
        let _worker = dispatcher.register(ready, None, orders);
        let facts = look_up(&dispatcher, &Tenant::default(), &["known".to_owned()], Digest::of(b"")).await.unwrap();
        let [v1::FileFact { knowledge: Some(Knowledge::Unavailable(reason)), .. }] = facts.as_slice() else {
            panic!("{facts:?}")
        };
        assert!(reason.ends_with("upgrade the workers"), "{reason}");
        assert!(received.try_recv().is_err());
    }
}
