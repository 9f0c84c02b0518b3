//! Sorted runs of rows, on disk or in memory.
//!
//! On disk, a row consists of the key length (u32), value length (u32) and row number (u64), all little-endian,
//! followed by the key and the value. Each shard's rows are contiguous, so shards can be merged concurrently.

use std::{
    fs::File,
    io::{self, BufWriter, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use super::{
    arena::{Arena, ArenaRow},
    merge::{self, Row},
};
use crate::build::Error;

const WRITE_BUFFER: usize = 1 << 20;
pub(super) const HEADER_BYTES: usize = 16;

#[derive(Debug)]
pub(super) enum Run {
    Memory(Arena),
    Disk(DiskRun),
}

#[derive(Debug)]
pub(super) struct DiskRun {
    /// An unlinked temporary file, so its space is freed even after a crash.
    file: File,
    dir: PathBuf,
    /// The start offset of each shard in ascending order, followed by a sentinel with the end offset.
    offsets: Vec<(u16, u64)>,
}

impl Run {
    pub(super) fn in_memory(arena: Arena) -> Self {
        Self::Memory(arena)
    }

    pub(super) fn write_arena(arena: &Arena, dir: &Path) -> Result<Self, Error> {
        let mut writer = RunWriter::create(dir)?;
        for ArenaRow { shard, row, key, value } in arena.rows() {
            writer.push(shard, Row { key, value, row })?;
        }
        writer.finish()
    }

    pub(super) fn write_merged(runs: &[Self], memory: usize, dir: &Path) -> Result<Self, Error> {
        let mut shards: Vec<u16> = runs.iter().flat_map(Self::shards).collect();
        shards.sort_unstable();
        shards.dedup();
        let mut writer = RunWriter::create(dir)?;
        for shard in shards {
            merge::merge(runs, shard, memory, |row| writer.push(shard, row))?;
        }
        writer.finish()
    }

    fn shards(&self) -> Vec<u16> {
        match self {
            Self::Memory(arena) => {
                let mut shards: Vec<u16> = arena.rows().map(|row| row.shard).collect();
                shards.dedup();
                shards
            }
            Self::Disk(run) => run.offsets[..run.offsets.len() - 1].iter().map(|(shard, _)| *shard).collect(),
        }
    }
}

impl DiskRun {
    /// Returns the byte range of a shard's rows.
    pub(super) fn range(&self, shard: u16) -> std::ops::Range<u64> {
        let rows = &self.offsets[..self.offsets.len() - 1];
        match rows.binary_search_by_key(&shard, |(shard, _)| *shard) {
            Ok(index) => self.offsets[index].1..self.offsets[index + 1].1,
            Err(_) => 0..0,
        }
    }

    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), Error> {
        let to_error = |source| Error::Temp { path: self.dir.clone(), source };
        self.file.read_exact_at(buffer, offset).map_err(to_error)
    }
}

struct RunWriter {
    file: BufWriter<File>,
    dir: PathBuf,
    offsets: Vec<(u16, u64)>,
    bytes: u64,
}

impl RunWriter {
    fn create(dir: &Path) -> Result<Self, Error> {
        let file = tempfile::tempfile_in(dir);
        let file = file.map_err(|source| Error::Temp { path: dir.to_owned(), source })?;
        let file = BufWriter::with_capacity(WRITE_BUFFER, file);
        Ok(Self { file, dir: dir.to_owned(), offsets: Vec::new(), bytes: 0 })
    }

    fn push(&mut self, shard: u16, row: Row<'_>) -> Result<(), Error> {
        if self.offsets.last().is_none_or(|(last, _)| *last != shard) {
            self.offsets.push((shard, self.bytes));
        }
        let mut header = [0; HEADER_BYTES];
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("values are at most 512 MiB").to_le_bytes();
        header[..4].copy_from_slice(&length(row.key));
        header[4..8].copy_from_slice(&length(row.value));
        header[8..].copy_from_slice(&row.row.to_le_bytes());
        let mut write = || {
            self.file.write_all(&header)?;
            self.file.write_all(row.key)?;
            self.file.write_all(row.value)
        };
        write().map_err(|source: io::Error| Error::Temp { path: self.dir.clone(), source })?;
        self.bytes += (HEADER_BYTES + row.key.len() + row.value.len()) as u64;
        Ok(())
    }

    fn finish(mut self) -> Result<Run, Error> {
        self.offsets.push((u16::MAX, self.bytes));
        let to_error = |source: io::Error| Error::Temp { path: self.dir.clone(), source };
        let file = self.file.into_inner().map_err(|error| to_error(error.into_error()))?;
        Ok(Run::Disk(DiskRun { file, dir: self.dir.clone(), offsets: self.offsets }))
    }
}
