//! Evaluates queries against a stored content index. Fetches only the index rows that the queries need.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::Bytes;
use content_index::{FORMAT, Fetch, Index, Query, ROWS, Selection};
use engine::FileVars;
use futures::{StreamExt as _, stream};
use store::{Store, keys};
use tokio::task::spawn_blocking;
use types::{Digest, FileOrdinal};

use super::{Error, trust};
use crate::pool::SegmentFiles;

/// Maximum distance between two index rows that are fetched in one request. Beyond it, transferring the unneeded bytes
/// between them costs more than a second request.
const MAX_GAP_BYTES: u64 = 64 << 10;
/// Minimum size of the first read of a content index. For a small segment, this read covers the whole index.
const FIRST_READ_BYTES: usize = 256 << 10;
/// Number of concurrent requests. A round needs at most `ROWS / 8`, which together are smaller than the index.
const CONCURRENT_READS: usize = 64;
/// The number of index rows to fetch in each round of a query. Most queries rule out all files within 2 rounds.
const ROUNDS: [Fetch; 3] = [Fetch::Few, Fetch::Few, Fetch::All];

/// Returns, for each query, the files that the scan cannot skip.
///
/// A file is kept if it may match or if its index entry cannot be trusted. Missing and oversized files are also kept,
/// so that the scan reports them. `files` must hold the whole segment, with the hashes from earlier scans.
pub(crate) async fn candidates(
    store: &Store,
    manifest: &Digest,
    files: &SegmentFiles,
    queries: Vec<Query>,
) -> Result<Vec<BTreeSet<FileOrdinal>>, Error> {
    let object = Object { store, key: keys::index(FORMAT, manifest) };
    let entries = &files.manifest.files;
    let sizes: Vec<_> = entries.iter().map(|entry| entry.size).collect();
    let start = object.read(0..Index::header_bytes(sizes.len()).max(FIRST_READ_BYTES) as u64).await?;
    let mut index = Index::open(&start, manifest, &sizes)?;

    let variables = entries.iter().map(|entry| FileVars::new(&files.source.path_of(entry), entry.size)).collect();
    let inputs = Arc::new(QueryInputs { queries, variables });
    let mut rounds = ROUNDS.into_iter();
    let selections = loop {
        let (inputs, round) = (Arc::clone(&inputs), rounds.next());
        let selections;
        (selections, index) = spawn_blocking(move || (inputs.select(&index, round), index)).await?;
        let missing: BTreeSet<_> = selections.iter().flat_map(|it| &it.missing_rows).copied().collect();
        if missing.is_empty() || round.is_none() {
            break selections;
        }
        object.load(&mut index, &missing).await?;
    };

    let untrusted = trust::untrusted_files(store, manifest, files, &index).await?;
    let to_read = |selection: Selection| {
        let candidates = selection.candidates.into_iter().filter_map(|file| u32::try_from(file).ok());
        candidates.map(FileOrdinal).chain(untrusted.iter().copied()).collect()
    };
    Ok(selections.into_iter().map(to_read).collect())
}

struct QueryInputs {
    queries: Vec<Query>,
    /// The external variables of each file.
    variables: Vec<FileVars>,
}

impl QueryInputs {
    fn select(&self, index: &Index, round: Option<Fetch>) -> Vec<Selection> {
        let texts: Vec<_> = self.variables.iter().map(FileVars::texts).collect();
        self.queries.iter().map(|query| index.select(query, &texts, round.unwrap_or(Fetch::Few))).collect()
    }
}

/// A stored index.
struct Object<'s> {
    store: &'s Store,
    key: String,
}

impl Object<'_> {
    async fn load(&self, index: &mut Index, rows: &BTreeSet<usize>) -> Result<(), Error> {
        let row_bytes = index.byte_range(&(0..1));
        let runs = runs(rows, row_bytes.end - row_bytes.start);
        let reads: Vec<_> = runs.iter().map(|run| self.read(index.byte_range(run))).collect();
        let fetched: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS).collect().await;
        runs.into_iter().zip(fetched).try_for_each(|(run, bytes)| Ok(index.load(run, &bytes?)?))
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes, Error> {
        match self.store.get_range(&self.key, range.clone()).await {
            Ok(bytes) => Ok(bytes),
            Err(error @ store::Error::NotFound { .. }) => Err(error.into()),
            // The storage rejects a range that starts past the end of the object.
            Err(error) => match self.store.size(&self.key).await {
                Ok(Some(size)) if size <= range.start => Err(content_index::Error::Truncated.into()),
                Ok(_) | Err(_) => Err(error.into()),
            },
        }
    }
}

/// Groups rows into runs that are each fetched with one request.
fn runs(rows: &BTreeSet<usize>, row_bytes: u64) -> Vec<Range<usize>> {
    // If many rows are needed, fetch them in one request. Merging only nearby rows would still read most of the object,
    // but in many requests.
    let join_all = rows.len() > ROWS / 8;
    let mut runs: Vec<Range<usize>> = Vec::new();
    for &row in rows {
        match runs.last_mut() {
            Some(run) if join_all || (row - run.end) as u64 * row_bytes <= MAX_GAP_BYTES => run.end = row + 1,
            Some(_) | None => runs.push(row..row + 1),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_rows_share_a_request() {
        assert_eq!(runs(&[3, 4, 11, 19, 900].into(), 10_000), [3..12, 19..20, 900..901]);
        assert_eq!(runs(&(0..ROWS).step_by(7).collect(), 100_000).len(), 1);
    }
}
