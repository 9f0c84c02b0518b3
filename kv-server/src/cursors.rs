//! A bounded table that maps each `SCAN` cursor to the position at which the scan resumes.
//!
//! A cursor is a hash of its position, so repeated scans use no extra memory and all threads compute the same cursor.
//!
//! Eviction is LRU, except that cursors that a scan may still need go last. Using an evicted or unknown cursor is an
//! error, because an empty reply would look like the end of the scan.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Mutex,
};

use dataset::SlotRange;
use types::Lock as _;

/// Memory limit for all cursors. Enough for about 40,000 concurrent scans with 256-byte keys.
const MAX_BYTES: usize = 16 << 20;
/// Memory in bytes for one stored `SCAN` position, excluding the key.
const OVERHEAD: usize = 160;

/// The position of a scan: the last key returned and its location.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Position {
    pub(crate) dataset: usize,
    /// Hash slot range of the shard that holds the key. A shard index would not work, because the server may switch to
    /// a dataset version with a different shard count during the scan.
    pub(crate) slots: SlotRange,
    /// The last key, without the dataset's prefix.
    pub(crate) after: Box<[u8]>,
}

#[derive(Default)]
pub struct Cursors(Mutex<Table>);

#[derive(Default)]
struct Table {
    positions: HashMap<u64, Entry>,
    /// Cursors in eviction order.
    order: BTreeMap<Rank, u64>,
    /// Counter of cursor uses, which serves as the LRU clock.
    clock: u64,
    bytes: usize,
}

struct Entry {
    position: Position,
    /// Number of scans that received this cursor and have not used it yet.
    pending_scans: u32,
    rank: Rank,
}

/// Sort key for evicting cursors, lowest first: `(a scan may still need the cursor, time of last use)`.
type Rank = (bool, u64);

impl Cursors {
    /// Stores `position` and returns its cursor. Never returns 0, which marks the start and end of a scan.
    pub(crate) fn put(&self, position: Position) -> u64 {
        let mut hasher = DefaultHasher::new();
        position.hash(&mut hasher);
        let cursor = (hasher.finish() >> 1).max(1); // 63 bits, because some clients lack unsigned integers
        let mut table = self.0.locked();
        let table = &mut *table;
        let entry = table.positions.entry(cursor).or_insert_with(|| {
            table.bytes += cost(&position);
            Entry { position, pending_scans: 0, rank: (false, 0) }
        });
        entry.pending_scans = entry.pending_scans.saturating_add(1);
        table.touch(cursor);
        while table.bytes > MAX_BYTES {
            let Some((_, first)) = table.order.pop_first() else { break };
            let evicted = table.positions.remove(&first);
            table.bytes -= evicted.map_or(0, |evicted| cost(&evicted.position));
        }
        cursor
    }

    /// Returns the position at which a scan with `cursor` resumes.
    pub(crate) fn get(&self, cursor: u64) -> Option<Position> {
        let mut table = self.0.locked();
        let entry = table.positions.get_mut(&cursor)?;
        entry.pending_scans = entry.pending_scans.saturating_sub(1);
        let position = entry.position.clone();
        table.touch(cursor);
        Some(position)
    }
}

impl Table {
    /// Marks a cursor as recently used, and updates its eviction rank. The rank also reflects whether a scan may still
    /// need the cursor.
    fn touch(&mut self, cursor: u64) {
        let Some(entry) = self.positions.get_mut(&cursor) else { return };
        self.clock += 1;
        self.order.remove(&entry.rank);
        entry.rank = (entry.pending_scans > 0, self.clock);
        self.order.insert(entry.rank, cursor);
    }
}

fn cost(position: &Position) -> usize {
    position.after.len() + OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(key: &[u8]) -> Position {
        Position { dataset: 0, slots: SlotRange::ALL, after: key.into() }
    }

    #[test]
    fn cursor_resolves_to_its_position() {
        let cursors = Cursors::default();
        let cursor = cursors.put(position(b"key"));
        assert_eq!(cursors.get(cursor), Some(position(b"key")));
        assert_eq!(cursors.put(position(b"key")), cursor);
        assert_eq!(cursors.get(cursor ^ 1), None);
        assert_eq!(cursors.get(0), None);
    }

    /// Returns a position so large that 250 of them fill the table.
    fn large(number: u32) -> Position {
        position(&[&vec![b'x'; MAX_BYTES / 250][..], &number.to_be_bytes()].concat())
    }

    #[test]
    fn evicts_the_oldest_unused_cursors_first() {
        let cursors = Cursors::default();
        let all: Vec<u64> = (0..400).map(|number| cursors.put(large(number))).collect();
        assert_eq!(cursors.get(all[0]), None);
        assert!(all[200..].iter().all(|cursor| cursors.get(*cursor).is_some()));
        assert!(cursors.0.lock().unwrap().bytes <= MAX_BYTES);
    }

    #[test]
    fn fast_scans_do_not_evict_a_slow_scan() {
        let cursors = Cursors::default();
        let slow = cursors.put(large(0));
        for number in 0..1000 {
            // The first of these fast scans uses the same cursor as the slow scan, which still needs it afterwards.
            let quick = cursors.put(large(number));
            assert_eq!(cursors.get(quick), Some(large(number)));
        }
        assert_eq!(cursors.get(slow), Some(large(0)));
    }
}
