//! Maps keys to shards by dividing the hash slots into equal, contiguous ranges.

use resp::HASH_SLOTS;
use serde::{Deserialize, Serialize};

/// Maximum number of shards. At this limit each shard has 4 hash slots.
pub const MAX_SHARDS: u16 = 4096;

/// An inclusive range of hash slots. Serialized as `[first, last]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "(u16, u16)", into = "(u16, u16)")]
pub struct SlotRange {
    pub first: u16,
    pub last: u16,
}

impl SlotRange {
    pub const ALL: Self = Self { first: 0, last: HASH_SLOTS - 1 };

    /// Returns the slots of shard `index` out of `shards`. They start at `index * 16384 / shards`.
    pub fn for_shard(index: u16, shards: u16) -> Self {
        assert!(index < shards && shards <= MAX_SHARDS, "invalid shard {index} of {shards}");
        let start = |index: u16| {
            let slot = u32::from(index) * u32::from(HASH_SLOTS) / u32::from(shards);
            u16::try_from(slot).expect("index <= shards, so at most 16,384")
        };
        Self { first: start(index), last: start(index + 1) - 1 }
    }

    pub fn contains(self, slot: u16) -> bool {
        (self.first..=self.last).contains(&slot)
    }
}

impl From<(u16, u16)> for SlotRange {
    fn from((first, last): (u16, u16)) -> Self {
        Self { first, last }
    }
}

impl From<SlotRange> for (u16, u16) {
    fn from(range: SlotRange) -> Self {
        (range.first, range.last)
    }
}

/// Computes the hash slots of stored keys. Prepends the dataset's prefix to each key, so that the slot is the same one
/// that clients compute.
#[derive(Clone, Debug)]
pub struct SlotHasher {
    /// A buffer that holds the prefix followed by the current key.
    prefixed_key: Vec<u8>,
    prefix_len: usize,
}

impl SlotHasher {
    pub fn new(key_prefix: &str) -> Self {
        Self { prefixed_key: key_prefix.as_bytes().to_vec(), prefix_len: key_prefix.len() }
    }

    /// Returns the slot of a stored key. `key` excludes the prefix.
    pub fn slot(&mut self, key: &[u8]) -> u16 {
        if self.prefix_len == 0 {
            return resp::hash_slot(key);
        }
        self.prefixed_key.truncate(self.prefix_len);
        self.prefixed_key.extend_from_slice(key);
        resp::hash_slot(&self.prefixed_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_cover_all_slots_once() {
        for shards in [1, 2, 3, 7, 16, 1000, MAX_SHARDS] {
            let ranges: Vec<_> = (0..shards).map(|index| SlotRange::for_shard(index, shards)).collect();
            assert_eq!((ranges[0].first, ranges[ranges.len() - 1].last), (0, HASH_SLOTS - 1));
            assert!(ranges.windows(2).all(|pair| pair[0].last + 1 == pair[1].first), "{shards}");
            let sizes: Vec<_> = ranges.iter().map(|range| range.last - range.first).collect();
            assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{shards}: {sizes:?}");
        }
    }

    #[test]
    fn slot_includes_the_prefix_and_its_hash_tag() {
        assert_eq!(SlotHasher::new("").slot(b"123456789"), 12_739);
        assert_eq!(SlotHasher::new("1234").slot(b"56789"), 12_739);
        let mut tagged = SlotHasher::new("{files}:");
        assert_eq!(tagged.slot(b"a"), tagged.slot(b"b"));
    }

    #[test]
    fn published_vectors_match_the_shard_function() {
        #[derive(Debug, Deserialize)]
        struct Vector {
            prefix: String,
            key_hex: String,
            slot: u16,
            shards: u16,
            shard: u16,
        }
        let vectors: Vec<Vector> = serde_json::from_str(include_str!("../testdata/shard-vectors.json")).unwrap();
        assert!(!vectors.is_empty());
        for vector in vectors {
            let slot = SlotHasher::new(&vector.prefix).slot(&hex::decode(&vector.key_hex).unwrap());
            assert_eq!(slot, vector.slot, "{vector:?}");
            assert!(SlotRange::for_shard(vector.shard, vector.shards).contains(slot), "{vector:?}");
        }
    }

    #[test]
    fn published_formula_matches_the_slot_ranges() {
        for shards in 1..=MAX_SHARDS {
            let formula = |slot: u16| ((u32::from(slot) + 1) * u32::from(shards) - 1) / u32::from(HASH_SLOTS);
            for index in 0..shards {
                let SlotRange { first, last } = SlotRange::for_shard(index, shards);
                assert_eq!([formula(first), formula(last)], [u32::from(index); 2], "{shards} shards");
            }
        }
    }
}
