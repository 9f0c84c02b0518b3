//! Looks up one hash in datasets, as a scan would. Reads no file.

use std::{slice, sync::Arc, time::Duration};

use enrichment::Datasets;
use futures::future::join_all;
use protocol::v1::{self, scan_done_report::Result as Outcome};
use telemetry::chain;
use tokio::time::timeout;
use types::{Digest, Name};

use crate::job::lookups;

/// Timeout for one dataset, whatever its own deadline and retries. It is shorter than the leader's timeout, so that a
/// slow dataset does not hide the values of the others.
const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn execute(datasets: Arc<Datasets>, order: v1::LookUpDatasetsOrder) -> Result<Outcome, String> {
    let sha256 = Digest::try_from(order.sha256.as_slice()).map_err(|error| chain(&error))?;
    let names = order.datasets.iter().map(|name| name.parse::<Name>());
    let names = names.collect::<Result<Vec<_>, _>>().map_err(|error| chain(&error))?;
    let facts = join_all(names.iter().map(|name| look_up(&datasets, name, sha256))).await;
    Ok(Outcome::DatasetValues(v1::LookUpDatasetsReport { facts: facts.concat() }))
}

async fn look_up(datasets: &Datasets, name: &Name, sha256: Digest) -> Vec<v1::FileFact> {
    match timeout(TIMEOUT, lookups::fetch(datasets, slice::from_ref(name), &[sha256])).await {
        Ok(results) => results.into_iter().flatten().map(lookups::to_wire).collect(),
        Err(_) => {
            let reason = format!("its servers did not answer within {TIMEOUT:?}");
            vec![v1::FileFact::unavailable(name.as_str(), &reason)]
        }
    }
}
