//! External merge sort of rows by shard, key and source order.
//!
//! ```text
//! rows ──► arena ──full──► sorted ──► run on disk ┐
//!          arena ──full──► sorted ──► run on disk ├──► merge, one shard at a time ──► rows in order
//!          arena ──rest──► sorted, stays in memory ┘
//! ```
//! The arenas are double-buffered: one is filled while the other is sorted and written.

mod arena;
mod merge;
mod run;

use std::{
    path::Path,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
};

use super::{Build, Error, MIN_MEMORY, ProgressFn, RowError, RowLocation, source, source::Content};
use crate::{ContentDigest, MAX_SHARDS, SlotHasher, SlotRange};
use arena::Arena;
pub(super) use merge::Row;
use run::Run;

/// Maximum number of sorted runs that are merged at once. This bounds the number of read buffers, because every shard
/// that is being written needs one per run.
const MAX_FAN_IN: usize = 128;

/// All rows of the source, in order.
#[derive(Debug)]
pub(super) struct Sorted {
    runs: Vec<Run>,
    /// Total memory budget for buffers, in bytes.
    memory: usize,
    /// Number of rows in the runs.
    pub(super) rows: u64,
    /// Digest of all source rows. Computed only when a single shard is built from an unpartitioned source.
    pub(super) source: Option<ContentDigest>,
    /// Total size of the source files that were read.
    pub(super) source_bytes_read: u64,
    pub(super) content: Content,
    /// For each source file, the number of rows in all earlier source files.
    first_rows: Vec<u64>,
}

/// Reads and sorts the rows, and spills runs to `dir`. If `only` is set, keeps only the rows of that shard.
pub(super) fn sort(
    build: &Build,
    only: Option<u16>,
    dir: &Path,
    on_progress: &ProgressFn,
    stop: &AtomicBool,
) -> Result<Sorted, Error> {
    let memory = build.memory.max(MIN_MEMORY);
    // Each of the two arenas gets 45%. The rest is for reading sources and writing runs.
    let arena_bytes = memory / 20 * 9;
    thread::scope(|scope| {
        let (full, to_sort) = sync_channel::<Arena>(0);
        let (empty, to_fill) = sync_channel(2);
        for _ in 0..2 {
            empty.send(Arena::new(arena_bytes)).expect("the receiver is still in scope");
        }
        let sorter = scope.spawn(move || sort_runs(&to_sort, &empty, dir));
        let read = fill(build, only, dir, on_progress, stop, &full, &to_fill);
        drop(full); // tells the sorter to exit
        let sorted = sorter.join().map_err(|_| Error::Panicked)?;
        // Report the sorter's error first. A failed sorter closes its channels, which makes the reader stop too.
        let mut runs = sorted?;
        let Filled { rest, rows, read, source, source_bytes_read, content, first_rows } =
            read?.ok_or(Error::Panicked)?;
        // An empty source is an error, but an empty shard is not. Therefore check the rows read, not the rows kept. A
        // single-shard build of a partitioned source is exempt, because it reads only that shard's rows.
        if read == 0 && !(build.partitioned && only.is_some()) {
            return Err(Error::NoRows);
        }
        if !rest.is_empty() {
            let mut rest = rest;
            rest.sort();
            runs.push(Run::in_memory(rest));
        }
        let mut sorted = Sorted { runs, memory, rows, source, source_bytes_read, content, first_rows };
        sorted.reduce(dir)?;
        Ok(sorted)
    })
}

struct Filled {
    rest: Arena,
    /// Number of rows that were kept for sorting. Unlike `read`, this excludes discarded rows.
    rows: u64,
    read: u64,
    source: Option<ContentDigest>,
    source_bytes_read: u64,
    content: Content,
    first_rows: Vec<u64>,
}

/// Reads the source files into in-memory sort buffers (arenas). Returns `None` if the sorter thread has exited.
fn fill(
    build: &Build,
    only: Option<u16>,
    dir: &Path,
    on_progress: &ProgressFn,
    stop: &AtomicBool,
    full: &SyncSender<Arena>,
    to_fill: &Receiver<Arena>,
) -> Result<Option<Filled>, Error> {
    let mut slots = SlotHasher::new(&build.key_prefix);
    let shard_of_slot = shard_of_slot(build.shards);
    let Ok(mut arena) = to_fill.recv() else { return Ok(None) };
    // Blank lines leave gaps in the row numbers, so rows are counted separately.
    let (mut rows, mut all_rows, mut number) = (0, 0, 0);
    let mut first_rows = Vec::with_capacity(build.sources.len());
    let mut digest = (only.is_some() && !build.partitioned).then(ContentDigest::default);
    let mut sorter_exited = false;
    let read = source::read(build, only, dir, &**on_progress, |source, row, key, value| {
        while first_rows.len() <= source {
            first_rows.push(number);
        }
        if stop.load(Ordering::Relaxed) {
            return Err(Error::Cancelled);
        }
        all_rows += 1;
        if let Some(digest) = &mut digest {
            digest.add(key, value); // to check that all machines read the same source
        }
        number = first_rows[source] + row;
        let shard = shard_of_slot[usize::from(slots.slot(key))];
        let file = &build.sources[source];
        if let Some(found) = file.shard.filter(|found| *found != shard) {
            let (shards, prefix) = (build.shards, build.key_prefix.as_str().into());
            let error = RowError::WrongPartition { key: key.into(), found, expected: shard, shards, prefix };
            return Err(Error::Row { location: RowLocation { file: file.path.clone(), row }, error });
        }
        if only.is_some_and(|only| only != shard) {
            return Ok(());
        }
        if !arena.has_room(key, value) {
            let Ok(next) = swap(&mut arena, full, to_fill) else {
                sorter_exited = true;
                return Err(Error::Panicked);
            };
            arena = next;
        }
        rows += 1;
        arena.push(shard, key, value, number);
        Ok(())
    });
    if sorter_exited {
        return Ok(None);
    }
    let (source_bytes_read, content) = read?;
    Ok(Some(Filled { rest: arena, rows, read: all_rows, source: digest, source_bytes_read, content, first_rows }))
}

fn swap(arena: &mut Arena, full: &SyncSender<Arena>, to_fill: &Receiver<Arena>) -> Result<Arena, ()> {
    full.send(std::mem::take(arena)).map_err(|_| ())?;
    to_fill.recv().map_err(|_| ())
}

fn sort_runs(to_sort: &Receiver<Arena>, empty: &SyncSender<Arena>, dir: &Path) -> Result<Vec<Run>, Error> {
    let mut runs = Vec::new();
    for mut arena in to_sort {
        arena.sort();
        runs.push(Run::write_arena(&arena, dir)?);
        arena.clear();
        if empty.send(arena).is_err() {
            break; // the reader failed
        }
    }
    Ok(runs)
}

fn shard_of_slot(shards: u16) -> Vec<u16> {
    assert!((1..=MAX_SHARDS).contains(&shards), "invalid number of shards: {shards}");
    (0..shards)
        .flat_map(|shard| {
            let SlotRange { first, last } = SlotRange::for_shard(shard, shards);
            (first..=last).map(move |_| shard)
        })
        .collect()
}

impl Sorted {
    /// Merges sorted runs until at most `MAX_FAN_IN` remain, so that the final merge can read all of them at once.
    fn reduce(&mut self, dir: &Path) -> Result<(), Error> {
        while self.runs.len() > MAX_FAN_IN {
            let batch: Vec<Run> = self.runs.drain(..MAX_FAN_IN).collect();
            let merged = Run::write_merged(&batch, self.memory, dir)?;
            self.runs.push(merged);
        }
        Ok(())
    }

    /// Visits the rows of one shard, ordered by key and then by source order.
    ///
    /// `threads` is the maximum number of concurrent calls. They share half of the memory budget: 25% for read buffers
    /// and 25% for writing the shards.
    pub(super) fn shard_rows(
        &self,
        shard: u16,
        threads: usize,
        visit: impl FnMut(Row<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        merge::merge(&self.runs, shard, self.memory / 2 / threads.max(1), visit)
    }

    /// Returns the source file and position of a row.
    pub(super) fn locate(&self, build: &Build, row: u64) -> RowLocation {
        let source = self.first_rows.partition_point(|first| *first < row).max(1) - 1;
        RowLocation { file: build.sources[source].path.clone(), row: row - self.first_rows[source] }
    }
}

#[cfg(test)]
mod tests;
