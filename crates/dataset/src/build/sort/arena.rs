//! The in-memory sort buffer.

use std::cmp::Ordering;

/// Number of leading key bytes that the radix sort handles, 8 at a time. Keys that are still tied after that are
/// compared in full.
const MAX_RADIX_BYTES: usize = 128;

/// A buffer of rows: one allocation for keys and values, and a separate array of entries to sort.
#[derive(Debug, Default)]
pub(super) struct Arena {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    limit: usize,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// A copy of the 8 key bytes that the sort is currently comparing. The copy avoids the CPU cache miss of reading
    /// the key itself.
    word: u64,
    offset: usize,
    row: u64,
    key_bytes: u32,
    value_bytes: u32,
    shard: u16,
}

/// A row in the in-memory sort buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct ArenaRow<'a> {
    pub(super) shard: u16,
    pub(super) row: u64,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

impl Arena {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns whether another row fits within the buffer's size limit. An empty buffer accepts any row.
    pub(super) fn has_room(&self, key: &[u8], value: &[u8]) -> bool {
        let entries = (self.entries.len() + 1) * size_of::<Entry>();
        self.is_empty() || self.bytes.len() + key.len() + value.len() + entries <= self.limit
    }

    pub(super) fn push(&mut self, shard: u16, key: &[u8], value: &[u8], row: u64) {
        if self.bytes.capacity() == 0 {
            // This reserves only address space until pages are touched. Growing later would briefly need two copies.
            self.bytes.reserve(self.limit);
        }
        let offset = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("values are at most 512 MiB");
        let (key_bytes, value_bytes) = (length(key), length(value));
        self.entries.push(Entry { word: 0, offset, row, key_bytes, value_bytes, shard });
    }

    /// Sorts by shard, key and row number.
    pub(super) fn sort(&mut self) {
        sort_from(&mut self.entries, &self.bytes, 0);
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = ArenaRow<'_>> {
        self.entries.iter().map(|entry| entry.row(&self.bytes))
    }

    /// Returns the rows of one shard. The arena must be sorted.
    pub(super) fn shard_rows(&self, shard: u16) -> impl Iterator<Item = ArenaRow<'_>> {
        let start = self.entries.partition_point(|entry| entry.shard.cmp(&shard) == Ordering::Less);
        let end = self.entries.partition_point(|entry| entry.shard <= shard);
        self.entries[start..end].iter().map(|entry| entry.row(&self.bytes))
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
    }
}

/// Sorts entries whose keys share their first `start` bytes. Shorter keys are treated as zero-padded.
///
/// Keys often share a long prefix, so this is a radix sort on 8-byte words. It sorts by one word, and reads the next
/// word only for keys that are still tied.
fn sort_from(entries: &mut [Entry], bytes: &[u8], start: usize) {
    let has_more = entries.iter().any(|entry| entry.key_bytes as usize > start);
    if start >= MAX_RADIX_BYTES || !has_more {
        return entries.sort_unstable_by_key(|entry| (entry.shard, entry.key(bytes), entry.row));
    }
    for entry in entries.iter_mut() {
        entry.word = prefix(entry.key(bytes).get(start..).unwrap_or_default());
    }
    entries.sort_unstable_by_key(|entry| (entry.shard, entry.word));
    let ties = entries.chunk_by_mut(|left, right| (left.shard, left.word) == (right.shard, right.word));
    for tied in ties.filter(|tied| tied.len() > 1) {
        sort_from(tied, bytes, start + size_of::<u64>());
    }
}

impl Entry {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.offset..self.offset + self.key_bytes as usize]
    }

    fn row<'a>(&self, bytes: &'a [u8]) -> ArenaRow<'a> {
        let value = self.offset + self.key_bytes as usize;
        let value = &bytes[value..value + self.value_bytes as usize];
        ArenaRow { shard: self.shard, row: self.row, key: self.key(bytes), value }
    }
}

/// Returns the first 8 bytes of a key, zero-padded, as an integer with the same sort order.
pub(super) fn prefix(key: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    let length = key.len().min(8);
    bytes[..length].copy_from_slice(&key[..length]);
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use testkit::Rng;

    use super::*;

    #[test]
    fn sorts_keys_with_shared_prefixes_zeros_and_duplicates() {
        let (mut rng, mut arena, mut expected) = (Rng::new(32), Arena::new(1 << 20), Vec::new());
        for row in 0..5_000 {
            let mut key = vec![b'k'; rng.pick(&[0, 7, 8, 20, MAX_RADIX_BYTES + 5])];
            key.extend((0..rng.index(12)).map(|_| rng.pick(&[0, 0, 1, 255])));
            let shard = rng.pick(&[0, 3]);
            arena.push(shard, &key, b"value", row);
            expected.push((shard, key, row));
        }
        arena.sort();
        expected.sort();
        assert_eq!(Vec::from_iter(arena.rows().map(|row| (row.shard, row.key.to_vec(), row.row))), expected);
    }
}
