//! Looks up hashes in an index for a background job.

use std::time::Duration;

use protocol::v1::{self, OrderKind, hash_index_order::Task, scan_done_report::Result as Report};
use roaring::RoaringBitmap;
use scheduling::{ADVANCE_TIMEOUT_MS, Corpus};
use store::Store;
use tonic::Status;
use types::CorpusId;

use super::exclusion::{self, WantedHashes};
use crate::{
    leader::{on_demand::Dispatcher, orders},
    low_priority::decoding,
    proposer::Proposer,
};

const TIMEOUT: Duration = Duration::from_millis(ADVANCE_TIMEOUT_MS);
/// Maximum number of hashes in one order, so that users' look-ups run in between.
const KEYS_PER_ORDER: usize = 10_000;

/// Returns those of the covered `segments` in which the index has no row of a wanted hash.
pub(crate) async fn segments_without(
    store: &Store,
    proposer: &Proposer,
    dispatcher: &Dispatcher,
    corpus: &Corpus,
    reference: v1::CorpusRef,
    wanted: &WantedHashes,
    mut segments: RoaringBitmap,
) -> Result<RoaringBitmap, Status> {
    let mut keys = wanted.keys.as_slice();
    while !keys.is_empty() && !segments.is_empty() {
        let page = &keys[..keys.len().min(KEYS_PER_ORDER)];
        let report = find_rows(store, proposer, dispatcher, corpus, reference.clone(), page).await?;
        keys = &keys[report.keys_done as usize..];
        let bytes = report.rows.iter().map(Vec::len).sum::<usize>();
        let index = corpus.hash_index.clone();
        let remove = move || {
            exclusion::remove_found(&mut segments, &index, &report.rows);
            segments
        };
        segments = decoding(bytes, remove).await?;
    }
    Ok(segments)
}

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
