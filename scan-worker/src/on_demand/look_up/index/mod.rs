//! Writes and reads the objects of a corpus's hash index.
//!
//! The worker keeps nothing between orders. The leader knows which rows are valid and which files are gone.

mod build;
mod places;
mod runs;

use std::ops::Range;

use bytes::Bytes;
use protocol::v1::{self, hash_index_order::Task};
use store::Store;
use telemetry::chain;
use tokio::task::JoinError;
use types::CorpusKey;

use crate::job::Corpus;

/// The reason why a task failed.
#[derive(Debug)]
struct Failure {
    reason: String,
    /// The ID of the run or pack whose object is missing or corrupt.
    damaged: Option<u64>,
}

impl Failure {
    fn other(reason: String) -> Self {
        Self { reason, damaged: None }
    }

    fn corrupt(id: u64, key: &str, error: &corpus::Error) -> Self {
        Self { reason: format!("failed to decode {key}: {error}"), damaged: Some(id) }
    }
}

impl From<store::Error> for Failure {
    fn from(error: store::Error) -> Self {
        Self::other(error.summary())
    }
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        Self::other(chain(&error))
    }
}

/// The objects of one corpus's index.
struct Index {
    store: Store,
    corpus: CorpusKey,
}

impl Index {
    /// Reads a part of an object of the run or pack `id`. Returns fewer bytes if the object ends earlier.
    async fn read(&self, id: u64, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        let start = range.start;
        match Box::pin(self.store.get_range(key, range)).await {
            Ok(bytes) => Ok(bytes),
            Err(error @ store::Error::NotFound { .. }) => Err(Failure { reason: error.summary(), damaged: Some(id) }),
            // Servers reject a range that starts beyond the end.
            Err(error) => match Box::pin(self.store.size(key)).await {
                Ok(Some(size)) if size <= start => Ok(Bytes::new()),
                Ok(_) | Err(_) => Err(error.into()),
            },
        }
    }
}

/// Returns whether an order runs beside the worker's other orders.
pub(in crate::on_demand) fn is_background(order: &v1::HashIndexOrder) -> bool {
    matches!(order.task, Some(Task::Build(_) | Task::Merge(_)))
}

pub(in crate::on_demand) async fn execute(store: Store, order: v1::HashIndexOrder) -> v1::HashIndexReport {
    let report = Box::pin(run_task(store, order)).await;
    report.unwrap_or_else(|Failure { reason, damaged }| v1::HashIndexReport {
        error: reason,
        damaged,
        ..Default::default()
    })
}

async fn run_task(store: Store, order: v1::HashIndexOrder) -> Result<v1::HashIndexReport, Failure> {
    let corpus = Corpus::from_wire(order.corpus.unwrap_or_default()).map_err(|error| Failure::other(chain(&error)))?;
    let index = Index { store, corpus: corpus.key.clone() };
    match order.task {
        Some(Task::Build(task)) => Box::pin(build::run(&index, &corpus, task)).await,
        Some(Task::Merge(task)) => Box::pin(runs::merge(&index, task)).await,
        Some(Task::Find(task)) => Box::pin(runs::find(&index, task)).await,
        Some(Task::Read(task)) => Box::pin(places::read(&index, &corpus, task)).await,
        None => Err(Failure::other("the order has an unknown task; upgrade the workers".to_owned())),
    }
}
