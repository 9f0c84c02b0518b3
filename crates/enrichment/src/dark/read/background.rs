//! The background task for one dataset's dark reads. For each queued answer, the task reads the same key from the
//! dataset's other source and compares the two answers.

use std::{collections::HashMap, sync::atomic::Ordering, time::Duration};

use futures::future::join;
use tokio::{task::yield_now, time::sleep};
use tracing::{Instrument as _, info_span};

use super::{BatchSize, Comparer, DarkRead};
use crate::{
    Lookup, Reason, Variants,
    dark::{
        Side,
        comparison::{Outcome, Reply},
        queue::Chunk,
    },
    dataset::Dataset,
};

/// Delay before comparisons start when a lookup result arrives in an idle queue.
///
/// The delay lets small lookups accumulate into batches. It also lets the original lookup finish before the comparison
/// starts.
const BATCH_DELAY: Duration = Duration::from_millis(10);

/// A queued comparison. Holds a key, its reply, and the function that generates the key's alternative spellings.
type Queued<'a> = (&'a [u8], Reply<'a>, Variants);

impl DarkRead {
    /// Runs the queued comparisons. Each source has its own queue, so that a slow one does not hold up the other.
    pub(in crate::dark) async fn run_comparisons(&self) -> ! {
        let comparisons = join(self.compare_with(Side::Current), self.compare_with(Side::Candidate));
        comparisons.instrument(info_span!("dark_read_comparison")).await.0
    }

    async fn compare_with(&self, side: Side) -> ! {
        let Comparer { queue, client, is_down } = &self.comparers[side as usize];
        let mut size = self.initial_batch;
        loop {
            let chunks = queue.take(size.keys());
            if chunks.is_empty() {
                queue.wait().await;
                sleep(BATCH_DELAY).await;
                continue;
            }
            self.compare_chunks(side, client.as_ref(), &chunks, &mut size).await;
            queue.release(chunks);
            if is_down.load(Ordering::Relaxed) {
                let waiting = queue.take(usize::MAX);
                self.count(Outcome::Unavailable, waiting.iter().map(Chunk::keys).sum());
                queue.release(waiting);
            }
        }
    }

    async fn compare_chunks(&self, side: Side, client: Option<&Dataset>, chunks: &[Chunk], size: &mut BatchSize) {
        let mut answers = Vec::new();
        for chunk in chunks {
            answers.extend(chunk.answers().map(|(key, reply)| (key, reply, chunk.variants)));
        }
        let Some(client) = client else { return self.count(Outcome::Unavailable, answers.len()) };
        let mut rest = answers.as_slice();
        while !rest.is_empty() {
            let batch;
            (batch, rest) = rest.split_at(size.keys().min(rest.len()));
            let (distinct, positions) = deduplicate(batch);
            let keys: Vec<&[u8]> = distinct.iter().map(|(key, ..)| *key).collect();
            let results = self.read(side, client, &keys, |index| distinct[index].2(keys[index])).await.results;
            size.update(&results);
            self.comparers[side as usize].is_down.store(results.iter().all(is_server_failure), Ordering::Relaxed);
            let results: Vec<&Lookup> = positions.into_iter().map(|position| &results[position]).collect();
            let reread = match side {
                Side::Candidate => self.reread_unversioned(batch, &results).await,
                Side::Current => Vec::new(),
            };
            let mut replies: Vec<_> = batch.iter().map(|(_, reply, _)| *reply).collect();
            for (index, later) in &reread {
                replies[*index] = with_version_of(replies[*index], later);
            }
            for (((key, ..), reply), result) in batch.iter().zip(replies).zip(results) {
                self.record(key, reply, side, result);
            }
            // Yield explicitly so as not to starve the lookups on this thread. While the circuit breaker is open, reads
            // fail without yielding.
            yield_now().await;
        }
    }

    /// Rereads mismatched keys from the current source to learn their dataset version. Returns each new result with its
    /// index in `batch`.
    ///
    /// A mismatch may only mean that the sources serve different versions, but the answer to a proxied `GET` has no
    /// version to compare. Keys for which the candidate source reported no version either are not reread.
    async fn reread_unversioned(&self, batch: &[Queued<'_>], candidate: &[&Lookup]) -> Vec<(usize, Lookup)> {
        let client = self.comparers[Side::Current as usize].client.as_ref();
        let Some(client) = client.filter(|client| client.may_report_versions()) else { return Vec::new() };
        let needs_version = |index: &usize| {
            let (current, candidate) = (batch[*index].1, Reply::of(candidate[*index]));
            current.version.is_none()
                && candidate.is_some_and(|other| other.version.is_some() && other.value != current.value)
        };
        let indexes: Vec<usize> = (0..batch.len()).filter(needs_version).collect();
        let keys: Vec<&[u8]> = indexes.iter().map(|index| batch[*index].0).collect();
        let results = self.read(Side::Current, client, &keys, |key| batch[indexes[key]].2(keys[key])).await.results;
        indexes.into_iter().zip(results).collect()
    }
}

fn is_server_failure(result: &Lookup) -> bool {
    matches!(
        result,
        Lookup::Unavailable(Reason::CircuitOpen { .. } | Reason::TimedOut { .. } | Reason::Disconnected { .. })
    )
}

/// Removes duplicate lookups from `batch`. Returns the distinct lookups and, for each element of `batch`, its index in
/// that list.
fn deduplicate<'a>(batch: &[Queued<'a>]) -> (Vec<Queued<'a>>, Vec<usize>) {
    let (mut distinct, mut seen) = (Vec::new(), HashMap::with_capacity(batch.len()));
    let positions = batch.iter().map(|queued| {
        *seen.entry((queued.0, queued.2)).or_insert_with(|| {
            distinct.push(*queued);
            distinct.len() - 1
        })
    });
    let positions = positions.collect();
    (distinct, positions)
}

/// Infers the dataset version of `reply` from `later`, a second lookup of the same key in the same source.
///
/// If the value is unchanged, `reply` gets the version of `later`. Otherwise the dataset has changed in between, and
/// `reply` gets the placeholder version `"earlier"`.
fn with_version_of<'a>(reply: Reply<'a>, later: &'a Lookup) -> Reply<'a> {
    match Reply::of(later).filter(|later| later.version.is_some()) {
        Some(later) if later.value == reply.value => later,
        Some(_) => Reply { version: Some("earlier"), ..reply },
        None => reply,
    }
}
