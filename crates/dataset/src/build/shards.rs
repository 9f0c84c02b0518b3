//! Writes sorted rows to shards, resolves duplicate keys and hashes the files.

use std::{
    path::Path,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering},
    },
    thread,
};

use shard::{Layout, WriteOptions, Writer};
use types::Lock as _;

use super::{
    Build, BuildProgress, Error, MIN_MEMORY, OnDuplicate, ProgressFn,
    sort::{Row, Sorted},
    source::Content,
};
use crate::{
    ContentDigest, SlotRange, hash_file,
    manifest::{ShardEntry, shard_dir_name},
};

/// Number of rows between progress reports.
const PROGRESS_INTERVAL_ROWS: u64 = 16_384;
/// Limits the shard writers to 25% of [`Build::memory`] in total. The rest is needed for rows held in memory (almost
/// 50%) and for reading sorted rows from disk (25%).
const WRITER_MEMORY_DIVISOR: u64 = 4;
/// Number of keys that a shard file may hold, however small the memory budget is.
///
/// Smaller files are not worthwhile. They would save at most about 1.3 MB per build thread, and the server would need
/// more than that to open the extra files.
const MIN_FILE_KEYS: u64 = 64 << 10;
const MIN_FILE_BYTES: u64 = 64 << 20;
/// Approximate ratio of a shard file's size to that of its index, which takes about 100 bytes per 4 KiB block. Used to
/// limit the file size so that the index fits in the writer's memory.
const FILE_TO_INDEX_RATIO: u64 = 32;

/// The manifest data for shards that have been written to the local disk.
#[derive(Debug)]
pub(super) struct WrittenShards {
    pub(super) shards: Vec<ShardEntry>,
    pub(super) rows: u64,
    /// Digest of all source rows, if it was computed. See [`Sorted::source`].
    pub(super) source: Option<ContentDigest>,
    pub(super) source_bytes_read: u64,
}

/// Writes the shards under `dir`, using up to one thread per core. If `only` is set, writes only that shard.
pub(super) fn write(
    build: &Build,
    only: Option<u16>,
    sorted: Sorted,
    dir: &Path,
    on_progress: &ProgressFn,
    stop: &AtomicBool,
) -> Result<WrittenShards, Error> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let (first, end) = only.map_or((0, build.shards), |only| (only, only + 1));
    let threads = cores.min(usize::from(end - first));
    let next = AtomicU16::new(first);
    let progress = Progress { written: AtomicU64::new(0), total: sorted.rows, on_progress, stop };
    let results: Mutex<Vec<Result<ShardEntry, Error>>> = Mutex::default();
    let options = WriteOptions::new(WriterBudget { threads, memory: build.memory.max(MIN_MEMORY) }.layout());
    let work = || {
        loop {
            let shard = next.fetch_add(1, Ordering::Relaxed);
            if shard >= end {
                return;
            }
            let written = write_shard(build, &sorted, shard, dir, threads, &options, &progress);
            if written.is_err() {
                next.store(end, Ordering::Relaxed); // stop other threads from starting new shards
            }
            results.locked().push(written);
        }
    };
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let Sorted { rows, source, source_bytes_read, .. } = sorted;
    drop(sorted); // frees the runs' disk space
    let results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    let mut shards = results.into_iter().collect::<Result<Vec<_>, _>>()?;
    shards.sort_unstable_by_key(|shard| shard.index);
    hash_files(&mut shards, dir, threads, on_progress)?;
    Ok(WrittenShards { shards, rows, source, source_bytes_read })
}

/// The number of concurrent shard writers and the build's total memory budget.
struct WriterBudget {
    threads: usize,
    memory: usize,
}

impl WriterBudget {
    /// Returns the limits on keys and bytes per shard file. The limits are as high as each writer's share of the memory
    /// allows.
    fn layout(&self) -> Layout {
        let number = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        let per_writer = number(self.memory) / WRITER_MEMORY_DIVISOR / number(self.threads).max(1);
        let max = Layout::default();
        Layout {
            file_keys: (per_writer / Writer::BYTES_PER_KEY).clamp(MIN_FILE_KEYS, max.file_keys),
            file_bytes: per_writer.saturating_mul(FILE_TO_INDEX_RATIO).clamp(MIN_FILE_BYTES, max.file_bytes),
            ..max
        }
    }
}

struct Progress<'a> {
    written: AtomicU64,
    total: u64,
    on_progress: &'a ProgressFn,
    stop: &'a AtomicBool,
}

impl Progress<'_> {
    fn add(&self, rows: u64) -> Result<(), Error> {
        let done = self.written.fetch_add(rows, Ordering::Relaxed) + rows;
        (self.on_progress)(BuildProgress::Write { done, total: self.total });
        if self.stop.load(Ordering::Relaxed) { Err(Error::Cancelled) } else { Ok(()) }
    }
}

/// A row that is held back in case the next row has the same key.
#[derive(Default)]
struct PendingRow {
    key: Vec<u8>,
    value: Vec<u8>,
    row: u64,
}

fn write_shard(
    build: &Build,
    sorted: &Sorted,
    index: u16,
    dir: &Path,
    threads: usize,
    options: &WriteOptions,
    progress: &Progress<'_>,
) -> Result<ShardEntry, Error> {
    let mut writer = Writer::create(&dir.join(shard_dir_name(index)), options)?;
    let mut content_digest = ContentDigest::default();
    let mut pending = PendingRow::default();
    let mut rows = 0_u64;
    // Keeping the smallest value is like keeping the last, except that a larger value replaces nothing.
    let keeps_smallest =
        build.on_duplicate == OnDuplicate::Auto && sorted.content == Content::HashSet && !build.partitioned;
    let on_duplicate = if keeps_smallest { OnDuplicate::Last } else { build.on_duplicate };
    let mut put = |key: &[u8], value: &[u8]| {
        content_digest.add(key, value);
        writer.put(key, value)
    };
    sorted.shard_rows(index, threads, |Row { key, value, row }| {
        rows += 1;
        if rows.is_multiple_of(PROGRESS_INTERVAL_ROWS) {
            progress.add(PROGRESS_INTERVAL_ROWS)?;
        }
        let is_same = pending.row > 0 && pending.key == key;
        match (is_same, on_duplicate) {
            (true, OnDuplicate::Auto | OnDuplicate::Error) => {
                let (first, second) = (sorted.locate(build, pending.row), sorted.locate(build, row));
                return Err(match build.partitioned {
                    true => Error::DuplicateInPartition { key: key.to_vec(), first, second },
                    false => Error::Duplicate { key: key.to_vec(), first, second },
                });
            }
            (true, OnDuplicate::First) => {}
            (true, OnDuplicate::Last) if keeps_smallest && value >= pending.value.as_slice() => {}
            (true, OnDuplicate::Last) => replace(&mut pending.value, value),
            (false, on_duplicate) => {
                if on_duplicate == OnDuplicate::Last && pending.row > 0 {
                    put(&pending.key, &pending.value)?;
                }
                replace(&mut pending.key, key);
                pending.row = row;
                match on_duplicate {
                    // Only `Last` needs to buffer the value. The other policies write it immediately, without a copy.
                    OnDuplicate::Last => replace(&mut pending.value, value),
                    OnDuplicate::Auto | OnDuplicate::Error | OnDuplicate::First => put(key, value)?,
                }
            }
        }
        Ok(())
    })?;
    if on_duplicate == OnDuplicate::Last && pending.row > 0 {
        put(&pending.key, &pending.value)?;
    }
    let written = writer.finish()?;
    progress.add(rows % PROGRESS_INTERVAL_ROWS)?;
    Ok(ShardEntry {
        index,
        slots: SlotRange::for_shard(index, build.shards),
        keys: written.keys,
        bytes: written.bytes,
        content_digest,
        files: Vec::new(),
    })
}

fn replace(pending: &mut Vec<u8>, bytes: &[u8]) {
    pending.clear();
    pending.extend_from_slice(bytes);
}

/// Hashes the shards' files in parallel, one file per thread, and records them in `shards`.
fn hash_files(shards: &mut [ShardEntry], dir: &Path, threads: usize, on_progress: &ProgressFn) -> Result<(), Error> {
    let unreadable = |path: &Path| {
        let path = path.to_owned();
        move |source| Error::Temp { path, source }
    };
    let mut files = Vec::new();
    for (index, shard) in shards.iter().enumerate() {
        let dir = dir.join(shard.dir_name());
        for entry in dir.read_dir().map_err(unreadable(&dir))? {
            let entry = entry.map_err(unreadable(&dir))?;
            let bytes = entry.metadata().map_err(unreadable(&dir))?.len();
            files.push((index, entry.path(), bytes));
        }
    }
    files.sort_unstable();
    let total = files.iter().map(|(.., bytes)| bytes).sum();
    let (next, done) = (Mutex::new(files.iter()), AtomicU64::new(0));
    let hashed = Mutex::new(Vec::new());
    let work = || {
        loop {
            let file = next.locked().next();
            let Some((index, path, bytes)) = file else { return };
            let entry = hash_file(path).map_err(unreadable(path));
            let done = done.fetch_add(*bytes, Ordering::Relaxed) + bytes;
            on_progress(BuildProgress::Hash { done, total });
            hashed.locked().push((*index, entry));
        }
    };
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    for (index, entry) in hashed.into_inner().unwrap_or_else(PoisonError::into_inner) {
        shards[index].files.push(entry?);
    }
    for shard in shards {
        shard.files.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(memory: usize, threads: usize) -> Layout {
        WriterBudget { threads, memory }.layout()
    }

    #[test]
    fn file_limits_follow_memory_and_writer_count() {
        for (memory, threads) in [(64 << 20, 2), (256 << 20, 16), (512 << 20, 2), (2 << 30, 8)] {
            let Layout { file_keys, file_bytes, .. } = layout(memory, threads);
            let part = u64::try_from(memory / threads / 4).unwrap();
            let pending = file_keys * Writer::BYTES_PER_KEY;
            assert!(pending <= part && pending + Writer::BYTES_PER_KEY > part, "{memory} {threads}: {file_keys}");
            assert!(file_bytes / FILE_TO_INDEX_RATIO <= part, "{memory} {threads}: {file_bytes}");
        }
        assert_eq!(layout(16 << 30, 1), Layout::default(), "files never exceed the default size");
    }

    #[test]
    fn file_limits_have_a_lower_bound() {
        let Layout { file_keys, file_bytes, .. } = layout(MIN_MEMORY, 64);
        assert_eq!((file_keys, file_bytes), (MIN_FILE_KEYS, MIN_FILE_BYTES));
    }
}
