//! Parses the entries of a FAT directory, with their long names.

use std::io::Read;

use types::Timestamp;

use crate::{
    disk::utf16,
    error::{Fault, Result},
    names, time,
    walker::Walker,
};

pub(super) const ENTRY_BYTES: usize = 32;
const END: u8 = 0x00;
const DELETED: u8 = 0xe5;
/// Replaces the first byte of a short name that would otherwise mark the entry as deleted.
const ESCAPED_DELETED: u8 = 0x05;
const IS_LABEL: u8 = 0x08;
const IS_DIRECTORY: u8 = 0x10;
const LONG_NAME_MASK: u8 = 0x3f;
const LONG_NAME: u8 = 0x0f;
const IS_LAST_PART: u8 = 0x40;
const MAX_LONG_NAME_PARTS: usize = 20;
const IS_ENCRYPTED: u8 = 0x01;
const HAS_LOWER_CASE_STEM: u8 = 0x08;
const HAS_LOWER_CASE_EXTENSION: u8 = 0x10;

type RawEntry = [u8; ENTRY_BYTES];

pub(super) struct Entry {
    pub(super) name: String,
    pub(super) cluster: u32,
    pub(super) size: u32,
    pub(super) modified_at: Option<Timestamp>,
    pub(super) is_directory: bool,
    pub(super) is_encrypted: bool,
}

pub(super) struct Directory<'a>(Box<dyn Read + 'a>);

impl<'a> Directory<'a> {
    pub(super) fn new(content: impl Read + 'a) -> Self {
        Self(Box::new(content))
    }

    /// Returns the next file or subdirectory.
    pub(super) fn next(&mut self, walker: &mut Walker<'_>) -> Result<Option<Entry>> {
        let mut long_parts = Vec::new();
        loop {
            let mut raw = [END; ENTRY_BYTES];
            match self.0.read(&mut raw)? {
                _ if raw[0] == END => return Ok(None),
                ENTRY_BYTES => walker.count(ENTRY_BYTES as u64)?,
                _ => return Err(Fault::truncated().into()),
            }
            if raw[0] != DELETED && raw[11] & LONG_NAME_MASK == LONG_NAME {
                if raw[0] & IS_LAST_PART != 0 || long_parts.len() == MAX_LONG_NAME_PARTS {
                    long_parts.clear();
                }
                long_parts.push(raw);
            } else if let Some(entry) = Entry::parse(&raw, &long_parts) {
                return Ok(Some(entry));
            } else {
                long_parts.clear();
            }
        }
    }
}

impl Entry {
    /// Returns `None` for a deleted file, the volume label, `.` and `..`.
    fn parse(raw: &RawEntry, long_parts: &[RawEntry]) -> Option<Self> {
        let size = u32::from_le_bytes([raw[28], raw[29], raw[30], raw[31]]);
        let is_directory = raw[11] & IS_DIRECTORY != 0;
        let is_label = raw[11] & IS_LABEL != 0 && !is_directory && size == 0;
        if raw[0] == DELETED || is_label || (is_directory && matches!(raw[..11].trim_ascii_end(), b"." | b"..")) {
            return None;
        }
        let name = long_name(raw, long_parts).unwrap_or_else(|| short_name(raw));
        // EFS adds this extension. Other systems have used the flag for their own purposes.
        let is_encrypted = raw[12] & IS_ENCRYPTED != 0 && !is_directory && name.ends_with(".PFILE");
        let cluster = u32::from_le_bytes([raw[26], raw[27], raw[20], raw[21]]);
        let modified_at = time::dos(u32::from_le_bytes([raw[22], raw[23], raw[24], raw[25]]));
        Some(Self { name, cluster, size, modified_at, is_directory, is_encrypted })
    }
}

/// Joins the parts of a long name, which are stored in reverse order, if they belong to the entry `raw`.
fn long_name(raw: &RawEntry, parts: &[RawEntry]) -> Option<String> {
    let checksum = raw[..11].iter().fold(0_u8, |sum, byte| sum.rotate_right(1).wrapping_add(*byte));
    if parts.iter().any(|part| part[13] != checksum) {
        return None;
    }
    let pieces: Vec<_> = parts.iter().rev().flat_map(|part| [&part[1..11], &part[14..26], &part[28..]]).collect();
    utf16(&pieces.concat()).split('\0').next().filter(|name| !name.is_empty()).map(str::to_owned)
}

fn short_name(raw: &RawEntry) -> String {
    let mut raw = *raw;
    if raw[0] == ESCAPED_DELETED {
        raw[0] = DELETED;
    }
    let decode = |part: &[u8], lower_case: u8| {
        let part = names::dos(part.trim_ascii_end());
        if raw[12] & lower_case == 0 { part } else { part.to_lowercase() }
    };
    let (stem, extension) = (decode(&raw[..8], HAS_LOWER_CASE_STEM), decode(&raw[8..11], HAS_LOWER_CASE_EXTENSION));
    if extension.is_empty() { stem } else { format!("{stem}.{extension}") }
}
