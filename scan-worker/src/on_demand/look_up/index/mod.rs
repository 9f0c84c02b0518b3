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
use tokio::{sync::Semaphore, task::JoinError};
use types::CorpusKey;

use super::Budget;
use crate::job::Corpus;

/// Number of concurrent reads in one order. With [`MAX_READ_BYTES`], they take about 256 MiB at most, and usually 10.
const CONCURRENT_READS: usize = 256;
/// Two ranges are read together if at most this many bytes lie between them. They take 3 ms at 80 MB/s, a tenth of a
/// request's latency.
const MAX_GAP_BYTES: u64 = 256 << 10;
const MAX_READ_BYTES: u64 = 1 << 20;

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
    reads: Semaphore,
    budget: Budget,
}

impl Index {
    /// Reads a part of an object of the run or pack `id`. Returns fewer bytes if the object ends earlier.
    async fn read(&self, id: u64, key: &str, range: Range<u64>) -> Result<Bytes, Failure> {
        let (start, _permit) = (range.start, self.reads.acquire().await);
        let _shared = self.budget.reserve(range.end.saturating_sub(start)).await;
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

/// Returns whether a request that reads `range` of an object should also read `next`.
fn is_near(range: &Range<u64>, next: &Range<u64>) -> bool {
    (range.start..=range.end + MAX_GAP_BYTES).contains(&next.start)
        && range.start / MAX_READ_BYTES == next.start / MAX_READ_BYTES
}

/// Returns whether an order writes the index. Such an order replaces the previous one.
pub(in crate::on_demand) fn is_background(order: &v1::HashIndexOrder) -> bool {
    matches!(order.task, Some(Task::Build(_) | Task::Merge(_)))
}

pub(in crate::on_demand) async fn execute(
    store: Store,
    shared: Budget,
    order: v1::HashIndexOrder,
) -> v1::HashIndexReport {
    // A background order uses one core, and must not delay look-ups.
    let budget = if is_background(&order) { Budget::with_decoders(1) } else { shared };
    let report = Box::pin(run_task(store, budget, order)).await;
    report.unwrap_or_else(|Failure { reason, damaged }| v1::HashIndexReport {
        error: reason,
        damaged,
        ..Default::default()
    })
}

async fn run_task(store: Store, budget: Budget, order: v1::HashIndexOrder) -> Result<v1::HashIndexReport, Failure> {
    let corpus = Corpus::from_wire(order.corpus.unwrap_or_default()).map_err(|error| Failure::other(chain(&error)))?;
    let index = Index { store, corpus: corpus.key.clone(), reads: Semaphore::new(CONCURRENT_READS), budget };
    match order.task {
        Some(Task::Build(task)) => Box::pin(build::run(&index, &corpus, task)).await,
        Some(Task::Merge(task)) => Box::pin(runs::merge(&index, task)).await,
        Some(Task::Find(task)) => Box::pin(runs::find(&index, task)).await,
        Some(Task::Read(task)) => Box::pin(places::read(&index, &corpus, task)).await,
        None => Err(Failure::other("the order has an unknown task; upgrade the workers".to_owned())),
    }
}
