//! Reads the rows of some hashes for a background job.

use std::time::Duration;

use protocol::v1::{self, OrderKind, hash_index_order::Task, scan_done_report::Result as Report};
use scheduling::{ADVANCE_TIMEOUT_MS, Corpus};
use store::Store;
use tonic::Status;
use types::CorpusId;

use crate::{
    leader::{on_demand::Dispatcher, orders},
    proposer::Proposer,
};

const TIMEOUT: Duration = Duration::from_millis(ADVANCE_TIMEOUT_MS);

/// Has a worker read the rows of the leading `keys`, at least one, from every run.
pub(crate) async fn find_rows(
    store: &Store,
    proposer: &Proposer,
    dispatcher: &Dispatcher,
    corpus: &Corpus,
    reference: v1::CorpusRef,
    keys: &[u64],
) -> Result<v1::HashIndexReport, Status> {
    let (id, runs) = (CorpusId(reference.id), corpus.hash_index.runs());
    let task = Task::Find(v1::FindHashRows {
        runs: runs
            .iter()
            .map(|(id, run)| v1::HashRun { id: *id, buckets: run.buckets, segments: Vec::new() })
            .collect(),
        keys: keys.to_vec(),
    });
    let order = super::order(store, reference, task);
    let (worker, report) =
        Box::pin(orders::run(dispatcher, &corpus.key.tenant, OrderKind::HashIndex, order, TIMEOUT)).await?;
    let Report::HashIndex(report) = report else { return Err(orders::unexpected_result(&worker)) };
    if let Some(damaged) = report.damaged {
        super::discard(proposer, id, damaged).await?;
    }
    if !report.error.is_empty() {
        return Err(Status::unavailable(format!("worker {worker}: {}", report.error)));
    }
    let is_valid = report.rows.len() == runs.len() && (1..=keys.len()).contains(&(report.keys_done as usize));
    if is_valid { Ok(report) } else { Err(orders::unexpected_result(&worker)) }
}
