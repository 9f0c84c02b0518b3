//! Tracks how much of a container has been read. The limits grow with that position, and callers show it as progress.

use std::{cell::Cell, ops::Range};

/// The limits always grow for 1/32 of a container, which covers the data between its entries.
const MIN_CONSUMED_RATIO: u64 = 32;

/// The position in the stored file, or in an oversized container inside it.
pub(crate) struct Position {
    /// The length of the container's path.
    pub(crate) depth: usize,
    address: usize,
    size: u64,
    /// The offsets of the current entry's start and end. `None` if the format is not read from start to end.
    entry: Cell<Option<(u64, u64)>>,
    /// The number of bytes that were unpacked before this container was opened.
    expanded_before: u64,
    /// The part of the stored file that holds the container.
    stored: Range<u64>,
}

impl Position {
    /// Starts at the beginning of `bytes`, which is the current entry of `outer` if there is one. `expanded` is the
    /// number of bytes unpacked so far.
    pub(crate) fn new(bytes: &[u8], depth: usize, outer: Option<&Self>, expanded: u64) -> Self {
        let (address, size) = (bytes.as_ptr().addr(), bytes.len() as u64);
        let stored = outer.map_or(0..size, |outer| outer.in_stored_file(expanded));
        Self { depth, address, size, entry: Cell::new(None), expanded_before: expanded, stored }
    }

    /// Moves on to `entry`. Does nothing unless it is a part of the container.
    pub(crate) fn reach(&self, entry: &[u8]) {
        let start = entry.as_ptr().addr().wrapping_sub(self.address) as u64;
        let end = start.saturating_add(entry.len() as u64);
        if end <= self.size && self.entry.get().is_none_or(|(_, reached)| reached <= end) {
            self.entry.set(Some((start, end)));
        }
    }

    /// Returns the number of bytes for which the limits grow.
    pub(crate) fn consumed(&self) -> u64 {
        self.entry.get().map_or(self.size, |(_, end)| end.max(self.size / MIN_CONSUMED_RATIO))
    }

    /// Estimates the part of the stored file that holds the current entry.
    pub(crate) fn in_stored_file(&self, expanded: u64) -> Range<u64> {
        let emitted = expanded.saturating_sub(self.expanded_before).min(self.size);
        let (start, end) = self.entry.get().unwrap_or((emitted, emitted));
        let length = self.stored.end - self.stored.start;
        let scale = |offset: u64| {
            let scaled = u128::from(offset) * u128::from(length) / u128::from(self.size.max(1));
            self.stored.start + u64::try_from(scaled).unwrap_or(length)
        };
        scale(start)..scale(end)
    }
}
