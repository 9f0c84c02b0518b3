//! A run: sorted rows in buckets, which divide the keys evenly. Each part of 4,096 buckets is one object.
//!
//! ```text
//! part   = offset of each bucket and of the end, u32 | buckets
//! bucket = rows | checksum, u64
//! row    = key, 5 bytes | segment, 4 bytes | block, 3 bytes
//! ```
//!
//! Rows are big-endian, and other integers little-endian. The checksum is an XXH3 that is seeded with the run's ID and
//! the bucket's number, so it also detects a corrupt offset.

use std::ops::Range;

use bytes::Bytes;
use types::FileHash;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::Error;

/// Maximum number of rows that a run keeps for one key. Those of the newest segments are kept.
pub const MAX_ROWS_PER_KEY: usize = 1_000;

/// With 40 bits, 0.3% of absent hashes cost an extra read in a corpus of a billion files.
const KEY_BITS: u32 = 40;
const ROW_BYTES: usize = 12;
const OFFSET_BYTES: usize = size_of::<u32>();
/// Average number of rows in a bucket, which then takes 3 KiB.
const ROWS_PER_BUCKET: u64 = 256;
/// A part has about a million rows, and takes 12 MiB.
const BUCKETS_PER_PART: u32 = 4_096;
/// Maximum size of a part. It bounds the read that a corrupt offset can cause.
const MAX_PART_BYTES: u64 = 256 << 20;
const INVALID: Error = Error::Corrupt { reason: "invalid bucket of a hash index" };

/// Returns the key under which a run stores a hash of any kind.
pub fn key_of(hash: &FileHash) -> u64 {
    hash.as_bytes().iter().take(KEY_BITS as usize / 8).fold(0, |key, byte| (key << 8) | u64::from(*byte))
}

/// A record that a block of places has a hash with this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub key: u64,
    pub segment: u32,
    /// See [`super::Block::number`].
    pub block: u32,
}

impl Row {
    /// Returns whether this row only records that other rows with its key were left out.
    pub fn is_overflow(self) -> bool {
        self.segment == u32::MAX
    }

    /// Appends the row's 12 bytes to `bytes`.
    pub fn encode(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.key.to_be_bytes()[3..]);
        bytes.extend_from_slice(&self.segment.to_be_bytes());
        bytes.extend_from_slice(&self.block.to_be_bytes()[1..]);
    }

    /// Decodes consecutive rows, and ignores any bytes that remain.
    pub fn decode_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks::<ROW_BYTES>().0.iter().map(|&[k0, k1, k2, k3, k4, s0, s1, s2, s3, b0, b1, b2]| Self {
            key: u64::from_be_bytes([0, 0, 0, k0, k1, k2, k3, k4]),
            segment: u32::from_be_bytes([s0, s1, s2, s3]),
            block: u32::from_be_bytes([0, b0, b1, b2]),
        })
    }
}

/// The ID and layout of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub id: u64,
    /// At least 1.
    pub buckets: u32,
}

impl Run {
    /// Returns the layout for a run of about `rows` rows.
    pub fn new(id: u64, rows: u64) -> Self {
        Self { id, buckets: u32::try_from(rows / ROWS_PER_BUCKET + 1).unwrap_or(u32::MAX) }
    }

    pub fn parts(self) -> u32 {
        self.buckets.div_ceil(BUCKETS_PER_PART)
    }

    /// Returns the part that holds a bucket.
    pub fn part_of(bucket: u32) -> u32 {
        bucket / BUCKETS_PER_PART
    }

    pub fn bucket_of(self, key: u64) -> u32 {
        u32::try_from((u128::from(key) * u128::from(self.buckets)) >> KEY_BITS).unwrap_or(u32::MAX)
    }

    /// Returns the keys that belong in a part.
    pub fn keys_of(self, part: u32) -> Range<u64> {
        let first_key = |bucket: u32| {
            u64::try_from((u128::from(bucket) << KEY_BITS).div_ceil(self.buckets.into())).unwrap_or(u64::MAX)
        };
        let buckets = self.buckets_of(part);
        first_key(buckets.start)..first_key(buckets.end)
    }

    fn buckets_of(self, part: u32) -> Range<u32> {
        let first = |part: u32| part.saturating_mul(BUCKETS_PER_PART).min(self.buckets);
        first(part)..first(part.saturating_add(1))
    }

    /// Encodes a part from those of the sorted `rows` that belong in it.
    pub fn encode_part(self, part: u32, rows: &[Row]) -> Bytes {
        let (buckets, keys) = (self.buckets_of(part), self.keys_of(part));
        let position = |key| rows.partition_point(|row| row.key < key);
        let rows = &rows[position(keys.start)..position(keys.end)];
        let mut groups = rows.chunk_by(|a, b| a.key == b.key).peekable();
        let mut object = vec![0; (buckets.len() + 1) * OFFSET_BYTES];
        object.reserve(rows.len() * ROW_BYTES + buckets.len() * size_of::<u64>());
        let mut offsets = vec![object.len()];
        for bucket in buckets {
            let start = object.len();
            while let Some(group) = groups.next_if(|group| self.bucket_of(group[0].key) == bucket) {
                encode_group(group, &mut object);
            }
            let checksum = self.checksum(bucket, &object[start..]);
            object.extend_from_slice(&checksum);
            offsets.push(object.len());
        }
        for (field, offset) in object.chunks_mut(OFFSET_BYTES).zip(offsets) {
            field.copy_from_slice(&u32::try_from(offset).unwrap_or(u32::MAX).to_le_bytes());
        }
        object.into()
    }

    /// Returns the bytes of a part that [`Self::locate`] needs for the buckets from `first` to `last`.
    pub fn offsets_range(first: u32, last: u32) -> Range<u64> {
        let position = |bucket: u32| u64::from(bucket % BUCKETS_PER_PART) * OFFSET_BYTES as u64;
        position(first)..position(last) + 2 * OFFSET_BYTES as u64
    }

    /// Returns the bytes of a part that hold `bucket`, given the `offsets` that start with that of the bucket `first`.
    pub fn locate(offsets: &[u8], first: u32, bucket: u32) -> Result<Range<u64>, Error> {
        let offsets = offsets.as_chunks::<OFFSET_BYTES>().0.iter().skip(bucket.saturating_sub(first) as usize);
        let mut offsets = offsets.map(|offset| u64::from(u32::from_le_bytes(*offset)));
        match (offsets.next(), offsets.next()) {
            (Some(start), Some(end)) if start < end && end <= MAX_PART_BYTES => Ok(start..end),
            _ => Err(INVALID),
        }
    }

    /// Verifies a bucket and returns its rows.
    pub fn decode_bucket(self, bucket: u32, bytes: &[u8]) -> Result<impl Iterator<Item = Row>, Error> {
        match bytes.split_last_chunk::<8>() {
            Some((rows, checksum)) if *checksum == self.checksum(bucket, rows) => Ok(Row::decode_all(rows)),
            _ => Err(INVALID),
        }
    }

    fn checksum(self, bucket: u32, rows: &[u8]) -> [u8; 8] {
        xxh3_64_with_seed(rows, self.id ^ u64::from(bucket)).to_le_bytes()
    }
}

/// Encodes the sorted rows of one key, up to the limit.
fn encode_group(group: &[Row], object: &mut Vec<u8>) {
    let end = group.partition_point(|row| !row.is_overflow());
    let kept = &group[end.saturating_sub(MAX_ROWS_PER_KEY)..end];
    kept.iter().for_each(|row| row.encode(object));
    if kept.len() < group.len() {
        Row { key: group[0].key, segment: u32::MAX, block: 0 }.encode(object);
    }
}
