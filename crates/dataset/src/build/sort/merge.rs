//! K-way merge of sorted runs.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, binary_heap::PeekMut},
};

use super::{
    arena::{ArenaRow, prefix},
    run::{DiskRun, HEADER_BYTES, Run},
};
use crate::build::Error;

/// Minimum read buffer size. Smaller buffers cost too many system calls for the memory they save.
const MIN_BUFFER: usize = 16 << 10;
const MAX_BUFFER: usize = 1 << 20;

/// A row produced by the merge.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// The row number across all source files, starting at 1.
    pub(crate) row: u64,
}

/// Visits the rows of one shard, ordered by key and row number. Buffers use at most about half of `memory`.
pub(super) fn merge(
    runs: &[Run],
    shard: u16,
    memory: usize,
    mut visit: impl FnMut(Row<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    if let [Run::Memory(arena)] = runs {
        return arena.shard_rows(shard).try_for_each(|ArenaRow { row, key, value, .. }| visit(Row { key, value, row }));
    }
    let buffer = (memory / 2 / runs.len().max(1)).clamp(MIN_BUFFER, MAX_BUFFER);
    let mut heads = BinaryHeap::with_capacity(runs.len());
    for run in runs {
        let mut head = Head { cursor: Cursor::new(run, shard, buffer), prefix: 0, row: 0, key: 0..0, value: 0..0 };
        if head.advance()? {
            heads.push(Reverse(head));
        }
    }
    while let Some(mut first) = heads.peek_mut() {
        visit(first.0.current())?;
        if !first.0.advance()? {
            PeekMut::pop(first);
        }
    }
    Ok(())
}

/// The current row of one sorted run in the merge. The key and value are borrowed from the run's buffer.
struct Head<'a> {
    cursor: Cursor<'a>,
    prefix: u64,
    row: u64,
    key: std::ops::Range<usize>,
    value: std::ops::Range<usize>,
}

enum Cursor<'a> {
    Memory { rows: Box<dyn Iterator<Item = ArenaRow<'a>> + 'a>, current: Option<ArenaRow<'a>> },
    Disk { run: &'a DiskRun, buffer: Vec<u8>, at: usize, filled: usize, next: u64, end: u64, capacity: usize },
}

impl<'a> Cursor<'a> {
    fn new(run: &'a Run, shard: u16, buffer: usize) -> Self {
        match run {
            Run::Memory(arena) => Self::Memory { rows: Box::new(arena.shard_rows(shard)), current: None },
            Run::Disk(run) => {
                let range = run.range(shard);
                let (next, end) = (range.start, range.end);
                Self::Disk { run, buffer: Vec::new(), at: 0, filled: 0, next, end, capacity: buffer }
            }
        }
    }
}

impl Head<'_> {
    fn key(&self) -> &[u8] {
        match &self.cursor {
            Cursor::Memory { current, .. } => current.as_ref().map_or(&[], |row| row.key),
            Cursor::Disk { buffer, .. } => &buffer[self.key.clone()],
        }
    }

    fn current(&self) -> Row<'_> {
        let value = match &self.cursor {
            Cursor::Memory { current, .. } => current.as_ref().map_or(&[][..], |row| row.value),
            Cursor::Disk { buffer, .. } => &buffer[self.value.clone()],
        };
        Row { key: self.key(), value, row: self.row }
    }

    /// Advances to the next row. Returns `false` at the end of the run.
    fn advance(&mut self) -> Result<bool, Error> {
        match &mut self.cursor {
            Cursor::Memory { rows, current } => {
                *current = rows.next();
                let Some(stored) = current else { return Ok(false) };
                (self.row, self.prefix) = (stored.row, prefix(stored.key));
            }
            Cursor::Disk { run, buffer, at, filled, next, end, capacity } => {
                let mut window = ReadWindow { run, buffer, at, filled, next, end: *end, capacity: *capacity };
                if !window.ensure(HEADER_BYTES)? {
                    return Ok(false);
                }
                let header = &window.buffer[*window.at..*window.at + HEADER_BYTES];
                let number = |bytes: &[u8]| u32::from_le_bytes(bytes.try_into().expect("four bytes")) as usize;
                let (key_bytes, value_bytes) = (number(&header[..4]), number(&header[4..8]));
                self.row = u64::from_le_bytes(header[8..].try_into().expect("eight bytes"));
                window.ensure(HEADER_BYTES + key_bytes + value_bytes)?;
                let start = *window.at + HEADER_BYTES;
                self.key = start..start + key_bytes;
                self.value = self.key.end..self.key.end + value_bytes;
                *window.at = self.value.end;
                self.prefix = prefix(&buffer[self.key.clone()]);
            }
        }
        Ok(true)
    }
}

/// A sliding read window over a run's file.
struct ReadWindow<'r, 'a> {
    run: &'r &'a DiskRun,
    buffer: &'r mut Vec<u8>,
    at: &'r mut usize,
    filled: &'r mut usize,
    next: &'r mut u64,
    end: u64,
    capacity: usize,
}

impl ReadWindow<'_, '_> {
    /// Buffers at least `needed` bytes starting at `at`. Returns `false` if the run ends first.
    fn ensure(&mut self, needed: usize) -> Result<bool, Error> {
        let buffered = *self.filled - *self.at;
        if buffered >= needed {
            return Ok(true);
        }
        self.buffer.copy_within(*self.at..*self.filled, 0);
        (*self.at, *self.filled) = (0, buffered);
        let remaining = usize::try_from(self.end - *self.next).unwrap_or(usize::MAX);
        let size = needed.max(self.capacity).min(buffered.saturating_add(remaining));
        if self.buffer.len() < size {
            self.buffer.resize(size, 0);
        }
        let to_read = (self.buffer.len() - buffered).min(remaining);
        self.run.read_at(&mut self.buffer[buffered..buffered + to_read], *self.next)?;
        *self.next += to_read as u64;
        *self.filled += to_read;
        Ok(*self.filled >= needed)
    }
}

impl Ord for Head<'_> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let by_prefix = self.prefix.cmp(&other.prefix);
        by_prefix.then_with(|| self.key().cmp(other.key())).then(self.row.cmp(&other.row))
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head<'_> {}
