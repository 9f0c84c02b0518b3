//! The places of a segment: its hashed files and their members, in small compressed blocks. A pack is the
//! concatenation of the places of several segments.
//!
//! ```text
//! block = length of the frames, u32 | checksum, u64 | places as zstd | times, if any | padding to 32 bytes
//! times = magic, 4 bytes | length, u32 | Unix milliseconds or 0, u64, per member
//! place = ordinal, u32 | length | key | size, u64 | hashes | optional(first seen, u64) | flags, u8
//!       | modified, u64, if flagged | (1 | member) per member | 0
//! ```
//!
//! The fields are encoded as in an identities object. The checksum is an XXH3 that is seeded with the block's address.
//! The members' times are a zstd skippable frame, which release 0.5 ignores.

use types::{ContentHashes, Timestamp};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Row, key_of};
use crate::{
    Error, FileEntry, Identities, Identity, Manifest, MemberIdentity,
    frame::FieldReader,
    identities::{
        encoding::{
            push_hashes, push_len, push_member, push_optional, read_hashes, read_len, read_member, read_optional,
            read_u64,
        },
        member_times::{self, MemberTimes},
    },
};

/// Size of the first read of a block. Few blocks are larger.
pub const BLOCK_READ_BYTES: u64 = 4 << 10;

/// Uncompressed size at which a block is full. It then holds about 30 places.
const FULL_BLOCK_BYTES: usize = 4 << 10;
/// Maximum size of a block, compressed or not. Only a member with a very long path comes near it.
const MAX_BLOCK_BYTES: usize = 16 << 20;
const ALIGNMENT: usize = 32;
/// Limit on block numbers, for which a row has 3 bytes. It allows 512 MiB per segment.
const MAX_BLOCKS: u32 = 1 << 24;
const HEADER_BYTES: usize = size_of::<u32>() + size_of::<u64>();
const TIMES_HEADER_BYTES: usize = 2 * size_of::<u32>();
const LEVEL: i32 = 1;
/// The flags of a place.
const IS_CONTINUED: u8 = 1;
const HAS_MODIFIED_AT: u8 = 2;
const INVALID: Error = Error::Corrupt { reason: "invalid block of a hash index" };

/// A stored file, with those of its members that are in the same block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The file's index in its manifest.
    pub ordinal: u32,
    pub key: Vec<u8>,
    pub size: u64,
    pub hashes: ContentHashes,
    pub first_seen: Option<Timestamp>,
    pub modified_at: Option<Timestamp>,
    /// Whether an earlier block lists the file, and this one only adds members.
    pub is_continued: bool,
    pub members: Vec<MemberIdentity>,
}

/// The address of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    pub pack: u64,
    pub segment: u32,
    /// The block's offset in the segment's places, in units of 32 bytes.
    pub number: u32,
}

impl Block {
    /// Returns the block's offset in the segment's places, in bytes.
    pub fn offset(self) -> u64 {
        u64::from(self.number) * ALIGNMENT as u64
    }

    /// Returns the number of bytes that [`Self::decode`] needs, given the block's first bytes.
    pub fn encoded_len(start: &[u8]) -> Result<usize, Error> {
        let length = read_len(&mut FieldReader(start)).filter(|length| *length <= MAX_BLOCK_BYTES);
        length.map(|length| HEADER_BYTES + length).ok_or(INVALID)
    }

    /// Verifies and decodes the block at the start of `bytes`.
    pub fn decode(self, bytes: &[u8]) -> Result<Vec<Place>, Error> {
        let block = bytes.get(size_of::<u32>()..Self::encoded_len(bytes)?).and_then(<[u8]>::split_first_chunk::<8>);
        let (_, frame) = block.filter(|(checksum, frame)| **checksum == self.checksum(frame)).ok_or(INVALID)?;
        let size = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten();
        let size = size.and_then(|size| usize::try_from(size).ok()).filter(|size| *size <= MAX_BLOCK_BYTES);
        let payload = size.and_then(|size| zstd::bulk::decompress(frame, size).ok()).ok_or(INVALID)?;
        let (mut fields, mut places) = (FieldReader(&payload), Vec::new());
        while !fields.is_empty() {
            places.push(read_place(&mut fields).ok_or(INVALID)?);
        }
        let places_end = zstd::zstd_safe::find_frame_compressed_size(frame).ok().ok_or(INVALID)?;
        let times = frame.get(places_end + TIMES_HEADER_BYTES..).unwrap_or_default();
        member_times::assign(places.iter_mut().flat_map(|place| &mut place.members), times);
        Ok(places)
    }

    fn checksum(self, frame: &[u8]) -> [u8; 8] {
        xxh3_64_with_seed(frame, self.pack ^ ((u64::from(self.segment) << 32) | u64::from(self.number))).to_le_bytes()
    }
}

fn read_place(fields: &mut FieldReader<'_>) -> Option<Place> {
    let ordinal = u32::from_le_bytes(fields.array()?);
    let key_bytes = read_len(fields)?;
    let (key, size, hashes) = (fields.take(key_bytes)?.to_vec(), read_u64(fields)?, read_hashes(fields)?);
    let first_seen = read_optional(fields, read_u64)?.map(Timestamp);
    let [flags] = fields.array::<1>().filter(|[flags]| *flags <= IS_CONTINUED | HAS_MODIFIED_AT)?;
    let modified_at = if flags & HAS_MODIFIED_AT == 0 { None } else { Some(Timestamp(read_u64(fields)?)) };
    let is_continued = flags & IS_CONTINUED != 0;
    let mut place = Place { ordinal, key, size, hashes, first_seen, modified_at, is_continued, members: Vec::new() };
    while let Some(member) = read_optional(fields, read_member)? {
        place.members.push(member);
    }
    Some(place)
}

/// The encoded places of one segment.
#[derive(Debug, Default)]
pub struct SegmentPlaces {
    pub bytes: Vec<u8>,
    /// The rows that point to the places, sorted and distinct.
    pub rows: Vec<Row>,
}

impl SegmentPlaces {
    /// Encodes the places of a segment for the pack with the ID `pack`. Returns `None` if they exceed 512 MiB.
    pub fn encode(pack: u64, segment: u32, manifest: &Manifest, identities: &Identities) -> Option<Self> {
        let mut writer = Writer {
            block: Block { pack, segment, number: 0 },
            compressor: zstd::bulk::Compressor::new(LEVEL).ok()?,
            payload: Vec::new(),
            times: MemberTimes::default(),
            written: Self::default(),
        };
        for (ordinal, (entry, identity)) in (0..).zip(manifest.files.iter().zip(&identities.files)) {
            if let Some(identity) = identity {
                writer.add_file(ordinal, entry, identity)?;
            }
        }
        writer.end_block()?;
        writer.written.rows.sort_unstable();
        writer.written.rows.dedup();
        Some(writer.written)
    }
}

struct Writer {
    /// The block that `payload` will become.
    block: Block,
    compressor: zstd::bulk::Compressor<'static>,
    payload: Vec<u8>,
    /// The times of the members in `payload`.
    times: MemberTimes,
    written: SegmentPlaces,
}

impl Writer {
    fn add_file(&mut self, ordinal: u32, entry: &FileEntry, identity: &Identity) -> Option<()> {
        if self.payload.len() >= FULL_BLOCK_BYTES {
            self.end_block()?;
        }
        self.start_place(ordinal, entry, identity, false);
        self.add_rows(identity.hashes);
        let mut first_member = self.payload.len();
        for member in identity.contents.members() {
            // Only members count here, so that a long key is not repeated for each of them.
            if self.payload.len() - first_member >= FULL_BLOCK_BYTES {
                self.payload.push(0);
                self.end_block()?;
                self.start_place(ordinal, entry, identity, true);
                first_member = self.payload.len();
            }
            self.payload.push(1);
            push_member(&mut self.payload, member);
            self.times.push(member);
            self.add_rows(member.hashes);
        }
        self.payload.push(0);
        Some(())
    }

    fn start_place(&mut self, ordinal: u32, entry: &FileEntry, identity: &Identity, is_continued: bool) {
        self.payload.extend_from_slice(&ordinal.to_le_bytes());
        push_len(&mut self.payload, entry.key.len());
        self.payload.extend_from_slice(&entry.key);
        self.payload.extend_from_slice(&entry.size.to_le_bytes());
        push_hashes(&mut self.payload, &identity.hashes);
        push_optional(&mut self.payload, identity.first_seen.map(|time| time.0.to_le_bytes()));
        let modified_at = entry.modified_at().or(identity.modified_at);
        self.payload.push((u8::from(is_continued) * IS_CONTINUED) | modified_at.map_or(0, |_| HAS_MODIFIED_AT));
        self.payload.extend(modified_at.into_iter().flat_map(|time| time.0.to_le_bytes()));
    }

    fn add_rows(&mut self, hashes: ContentHashes) {
        let Block { segment, number: block, .. } = self.block;
        self.written.rows.extend(hashes.known().map(|hash| Row { key: key_of(&hash), segment, block }));
    }

    fn end_block(&mut self) -> Option<()> {
        if self.payload.is_empty() {
            return Some(());
        }
        let mut frame = self.compressor.compress(&self.payload).ok()?;
        if let Some(times) = std::mem::take(&mut self.times).finish() {
            frame.extend(member_times::SKIPPABLE_MAGIC.to_le_bytes());
            push_len(&mut frame, times.len());
            frame.extend(times);
        }
        if frame.len().max(self.payload.len()) > MAX_BLOCK_BYTES {
            return None;
        }
        let bytes = &mut self.written.bytes;
        push_len(bytes, frame.len());
        bytes.extend_from_slice(&self.block.checksum(&frame));
        bytes.extend_from_slice(&frame);
        bytes.resize(bytes.len().next_multiple_of(ALIGNMENT), 0);
        self.block.number = u32::try_from(bytes.len() / ALIGNMENT).ok().filter(|number| *number < MAX_BLOCKS)?;
        self.payload.clear();
        Some(())
    }
}
