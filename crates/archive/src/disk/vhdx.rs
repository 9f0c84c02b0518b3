//! Maps VHDX images, as specified in MS-VHDX.

use super::device::Disk;
use crate::{
    error::{Fault, Result},
    source::{array, clamp, le16, le32, le64, to_usize},
    walker::Walker,
};

const HEADERS: [u64; 2] = [64 << 10, 128 << 10];
const HEADER_BYTES: u64 = 4 << 10;
const REGION_TABLES: [u64; 2] = [192 << 10, 256 << 10];
const REGION_TABLE_BYTES: u64 = 64 << 10;
const TABLE_ENTRY_BYTES: usize = 32;
const LOG_SECTOR_BYTES: usize = 4 << 10;
const SECTORS_PER_BITMAP: u64 = 1 << 23;
const HAS_PARENT: u32 = 0x02;
const STATE_MASK: u64 = 0x07;
const FULLY_PRESENT: u64 = 6;
const PARTIALLY_PRESENT: u64 = 7;
const OFFSET_MASK: u64 = !0 << 20;
const CRC32C_POLYNOMIAL: u32 = 0x82f6_3b78;

type Guid = [u8; 16];
const BLOCK_TABLE: Guid = *b"\x66\x77\xc2\x2d\x23\xf6\x00\x42\x9d\x64\x11\x5e\x9b\xfd\x4a\x08";
const METADATA: Guid = *b"\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e";
const FILE_PARAMETERS: Guid = *b"\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b";
const DISK_SIZE: Guid = *b"\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8";
const SECTOR_SIZE: Guid = *b"\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f";

struct Layout<'a> {
    block_table: &'a [u8],
    block_bytes: u32,
    /// The number of data blocks in the table before each entry for a sector bitmap.
    chunk_ratio: usize,
    disk_bytes: u64,
    has_parent: bool,
}

pub(super) fn detect(image: &[u8]) -> bool {
    image.starts_with(b"vhdxfile") && HEADERS.iter().any(|offset| clamp(image, *offset, 4) == b"head")
}

pub(super) fn open<'a>(image: &'a [u8], walker: &mut Walker<'_>) -> Result<Disk<'a>> {
    if needs_replay(image).unwrap_or(false) {
        walker.problem(Fault::unsupported("VHDX log that needs replaying"));
    }
    let layout = Layout::parse(image).ok_or_else(|| Fault::damaged("invalid VHDX metadata"))?;
    if layout.has_parent {
        walker.problem(Fault::unsupported("differencing disk"));
    }
    let chunks = layout.block_table.as_chunks().0.chunks(layout.chunk_ratio + 1);
    let blocks = chunks.flat_map(|chunk| chunk.iter().take(layout.chunk_ratio)).map(|entry| {
        let entry = u64::from_le_bytes(*entry);
        matches!(entry & STATE_MASK, FULLY_PRESENT | PARTIALLY_PRESENT).then_some(entry & OFFSET_MASK)
    });
    Disk::dynamic(image, layout.disk_bytes, layout.block_bytes, blocks, walker)
}

/// Returns whether the log has an entry that belongs to the current header.
fn needs_replay(image: &[u8]) -> Option<bool> {
    let headers = HEADERS.map(|offset| clamp(image, offset, HEADER_BYTES));
    let header = headers.into_iter().max_by_key(|header| (is_intact(header, b"head"), le64(header, 8)))?;
    let guid: Guid = array(header, 48).filter(|guid| *guid != [0; 16])?;
    let log = clamp(image, le64(header, 72)?, le32(header, 68)?.into());
    Some(log.chunks(LOG_SECTOR_BYTES).any(|entry| entry.starts_with(b"loge") && array(entry, 32) == Some(guid)))
}

impl<'a> Layout<'a> {
    fn parse(image: &'a [u8]) -> Option<Self> {
        let tables = REGION_TABLES.map(|offset| clamp(image, offset, REGION_TABLE_BYTES));
        let regions = tables.into_iter().find(|table| is_intact(table, b"regi")).unwrap_or(tables[0]);
        let region = |guid| {
            let entry = find(regions.get(16..)?, le32(regions, 8)?, guid)?;
            Some(clamp(image, le64(entry, 16)?, le32(entry, 24)?.into()))
        };
        let metadata = region(METADATA)?;
        let item = |guid| {
            let entry = find(metadata.get(32..)?, le16(metadata, 10)?.into(), guid)?;
            metadata.get(to_usize(le32(entry, 16)?.into())..)
        };
        let parameters = item(FILE_PARAMETERS)?;
        let block_bytes = le32(parameters, 0)?;
        let chunk_bytes = SECTORS_PER_BITMAP * u64::from(le32(item(SECTOR_SIZE)?, 0)?);
        Some(Self {
            block_table: region(BLOCK_TABLE)?,
            block_bytes,
            chunk_ratio: to_usize(chunk_bytes.checked_div(block_bytes.into())?),
            disk_bytes: le64(item(DISK_SIZE)?, 0)?,
            has_parent: le32(parameters, 4)? & HAS_PARENT != 0,
        })
    }
}

/// Returns an entry of the region table or the metadata table.
fn find(entries: &[u8], count: u32, guid: Guid) -> Option<&[u8]> {
    let (entries, _) = entries.as_chunks::<TABLE_ENTRY_BYTES>();
    let entry = entries.iter().take(to_usize(count.into())).find(|entry| entry.starts_with(&guid))?;
    Some(entry)
}

/// Checks the signature of a structure and the CRC-32C that follows it.
fn is_intact(structure: &[u8], signature: &[u8; 4]) -> bool {
    let Some(rest) = structure.get(8..).filter(|_| structure.starts_with(signature)) else { return false };
    let mut crc = u32::MAX;
    for byte in signature.iter().chain(&[0; 4]).chain(rest) {
        crc = (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ ((crc & 1) * CRC32C_POLYNOMIAL));
    }
    le32(structure, 4) == Some(!crc)
}
