//! Evaluates queries against a stored content index. Fetches only the index rows that the queries need.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::Bytes;
use content_index::{FORMAT, Fetch, Index, Query, ROWS, Selection, Signature};
use engine::FileVars;
use futures::{StreamExt as _, stream};
use store::{Store, keys};
use tokio::task::spawn_blocking;
use types::{Digest, FileOrdinal};

use super::{Error, rows::RowPlanner, trust};
use crate::pool::{FILE_BYTES_PER_INDEX_BYTE, SegmentFiles, SegmentMemory};

/// Minimum size of the first read of a content index. For a small segment, this read covers the whole index.
const FIRST_READ_BYTES: usize = 256 << 10;
/// The first read allows 1 byte for the header's archive list per this many bytes of files. That is usually enough if
/// 10% of the bytes are archives.
const BYTES_PER_ARCHIVE_LIST_BYTE: u64 = 8 << 10;
/// Maximum number of concurrent requests.
const CONCURRENT_READS: usize = 64;
/// Maximum size of the concurrent requests together.
const CONCURRENT_BYTES: u64 = 64 << 20;
/// The number of index rows to fetch in each round of a query. Most queries rule out all files within 2 rounds.
const ROUNDS: [Fetch; 3] = [Fetch::Few, Fetch::Few, Fetch::All];

/// Returns, for each query, the files that the scan cannot skip.
///
/// A file is kept if it may match or if its index entry cannot be trusted. Missing and oversized files are also kept,
/// so that the scan reports them. `files` must hold the whole segment, with the hashes from earlier scans.
///
/// Uses the newest format in which the segment has an index.
pub(crate) async fn candidates(
    store: &Store,
    manifest: &Digest,
    files: &SegmentFiles,
    queries: Vec<Query>,
) -> Result<Vec<BTreeSet<FileOrdinal>>, Error> {
    let mut format = FORMAT;
    loop {
        match query(store, manifest, format, files, queries.clone(), None).await {
            Err(error) if error.is_not_found() && format > 1 => format -= 1,
            queried => return queried.map(|(candidates, _)| candidates),
        }
    }
}

/// Reads the header of the index in `format`. The result has only the members that a scan of `files` would find.
pub(super) async fn open(store: &Store, manifest: &Digest, format: u32, files: &SegmentFiles) -> Result<Index, Error> {
    let (object, sizes) = (Object { store, key: keys::index(format, manifest) }, files.sizes());
    let expected = Index::header_bytes(sizes.len()) as u64 + total_bytes(files) / BYTES_PER_ARCHIVE_LIST_BYTE;
    let mut start = object.read(0..expected.max(FIRST_READ_BYTES as u64)).await?;
    let header_len = Index::header_len(&start, sizes.len());
    if header_len > start.len() {
        let rest = object.read(start.len() as u64..header_len as u64).await?;
        start = [start, rest].concat().into();
    }
    let mut index = Index::open_as(format, &start, manifest, &sizes)?;
    index.retain_members(files.unpacking());
    Ok(index)
}

/// Returns the size of the segment, with each file counted up to the size limit.
fn total_bytes(files: &SegmentFiles) -> u64 {
    files.manifest.files.iter().map(|entry| entry.size.min(files.max_file_bytes)).fold(0, u64::saturating_add)
}

/// Reads the whole index in `format`, and returns each file's signature. `sizes` holds the sizes in the manifest.
pub(crate) async fn signatures(
    store: &Store,
    manifest: Digest,
    format: u32,
    sizes: Vec<u64>,
) -> Result<Vec<Option<Signature>>, Error> {
    let bytes = store.get(&keys::index(format, &manifest)).await?;
    let decode = move || {
        let index = Index::open_as(format, &bytes, &manifest, &sizes)?;
        drop(bytes);
        if !index.is_complete() {
            return Err(content_index::Error::Truncated);
        }
        Ok((0..sizes.len()).map(|file| index.signature(file)).collect())
    };
    Ok(spawn_blocking(decode).await??)
}

/// Like [`candidates`], for the index in `format`. Also returns the index.
///
/// A query that needs many rows first waits for room in `memory`, because its job may share a slot with many others.
pub(super) async fn query(
    store: &Store,
    manifest: &Digest,
    format: u32,
    files: &SegmentFiles,
    queries: Vec<Query>,
    memory: Option<&SegmentMemory>,
) -> Result<(Vec<BTreeSet<FileOrdinal>>, Index), Error> {
    let (object, entries) = (Object { store, key: keys::index(format, manifest) }, &files.manifest.files);
    let mut index = open(store, manifest, format, files).await?;

    let variables = entries.iter().map(|entry| FileVars::new(&files.source.path_of(entry), entry.size)).collect();
    let inputs = Arc::new(QueryInputs { queries, variables });
    let untrusted = trust::untrusted_files(store, manifest, files, &index).await?;
    let (sizes, row) = (files.sizes(), index.byte_range(&(0..1)));
    let large_bytes = (files.scale() > 1).then(|| total_bytes(files));
    let (mut planner, mut rounds) = (RowPlanner::new(row.end - row.start, large_bytes), ROUNDS.into_iter());
    let unreserved_bytes = total_bytes(files) / FILE_BYTES_PER_INDEX_BYTE;
    let mut fetched_bytes = 0;
    let mut permit = None;
    let selections = loop {
        let (inputs, round) = (Arc::clone(&inputs), rounds.next());
        let selections;
        (selections, index) = spawn_blocking(move || (inputs.select(&index, round), index)).await?;
        let missing: BTreeSet<_> = selections.iter().flat_map(|it| &it.missing_rows).copied().collect();
        if missing.is_empty() || round.is_none() {
            break selections;
        }
        let candidates: BTreeSet<_> = selections.iter().flat_map(|it| &it.candidates).copied().collect();
        let is_trusted = |file: &usize| u32::try_from(*file).is_ok_and(|file| !untrusted.contains(&FileOrdinal(file)));
        let excludable: Vec<_> = candidates.into_iter().filter(is_trusted).map(|file| sizes[file]).collect();
        let runs = planner.runs(&missing);
        if !planner.is_worthwhile(&runs, &excludable) {
            break selections;
        }
        fetched_bytes += runs.iter().map(|run| planner.bytes(run)).sum::<u64>();
        if let Some(memory) = memory
            && fetched_bytes > unreserved_bytes
            && permit.is_none()
        {
            permit = Some(memory.reserve_index(planner.bytes(&(0..ROWS))).await);
        }
        let largest = runs.iter().map(|run| planner.bytes(run)).max().unwrap_or(1);
        object.load(&mut index, runs, usize::try_from(CONCURRENT_BYTES / largest).unwrap_or(usize::MAX)).await?;
    };

    let to_read = |selection: Selection| {
        let candidates = selection.candidates.into_iter().filter_map(|file| u32::try_from(file).ok());
        candidates.map(FileOrdinal).chain(untrusted.iter().copied()).collect()
    };
    Ok((selections.into_iter().map(to_read).collect(), index))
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
    async fn load(&self, index: &mut Index, runs: Vec<Range<usize>>, concurrency: usize) -> Result<(), Error> {
        let reads: Vec<_> = runs.iter().map(|run| self.read(index.byte_range(run))).collect();
        let (mut fetched, mut runs) =
            (stream::iter(reads).buffered(concurrency.clamp(1, CONCURRENT_READS)), runs.into_iter());
        while let Some((bytes, run)) = fetched.next().await.zip(runs.next()) {
            index.load(run, &bytes?)?;
        }
        Ok(())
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
