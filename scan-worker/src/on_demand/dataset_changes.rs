//! Asks a dataset's servers for the hashes whose values differ between two versions. Reads no file.

use enrichment::Datasets;
use protocol::v1;
use telemetry::chain;
use types::Name;

pub(super) async fn execute(datasets: &Datasets, order: v1::DatasetChangesOrder) -> v1::DatasetChangesReport {
    let unknown = |unknown_reason| v1::DatasetChangesReport { hashes: Vec::new(), unknown_reason };
    let name = match order.dataset.parse::<Name>() {
        Ok(name) => name,
        Err(error) => return unknown(chain(&error)),
    };
    match Box::pin(datasets.changes(&name, &order.from, &order.to)).await {
        Ok(hashes) => {
            let hashes = hashes.iter().map(|hash| hash.as_bytes().to_vec()).collect();
            v1::DatasetChangesReport { hashes, unknown_reason: String::new() }
        }
        Err(error) => unknown(chain(&error)),
    }
}
