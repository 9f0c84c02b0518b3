//! Parses the local header and the central record of a ZIP entry.

use std::iter;

use sniff::zip::LOCAL_SIGNATURE;
use types::Timestamp;

use crate::{
    long_pass::{self, Poll},
    names,
    source::{clamp, le16, le32, le64},
    time,
};

pub(super) const CENTRAL_SIGNATURE: &[u8] = b"PK\x01\x02";
const DESCRIPTOR_SIGNATURE: &[u8] = b"PK\x07\x08";

const ZIP64_FIELD: u16 = 0x0001;
const NTFS_FIELD: u16 = 0x000a;
const TIMESTAMP_FIELD: u16 = 0x5455;
const UNICODE_PATH_FIELD: u16 = 0x7075;

pub(super) struct Entry<'a> {
    version_needed: u8,
    pub(super) flags: u16,
    pub(super) method: u16,
    pub(super) time: u16,
    /// The DOS date and time.
    modified: u32,
    pub(super) crc: u32,
    pub(super) compressed_size: u64,
    pub(super) size: u64,
    raw_name: &'a [u8],
    extra: &'a [u8],
    /// The declared offset of the local header. Only the central record has it.
    pub(super) offset: u64,
}

impl<'a> Entry<'a> {
    /// Parses a local header, and returns its length too.
    pub(super) fn local(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let mut entry = Self::parse(bytes.strip_prefix(LOCAL_SIGNATURE)?, bytes.get(30..)?)?;
        entry.apply_zip64();
        let length = 30 + entry.raw_name.len() + entry.extra.len();
        Some((entry, length))
    }

    /// Parses a central record, and returns its length too.
    pub(super) fn central(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let mut entry = Self::parse(bytes.strip_prefix(CENTRAL_SIGNATURE)?.get(2..)?, bytes.get(46..)?)?;
        entry.offset = le32(bytes, 42)?.into();
        entry.apply_zip64();
        let length = 46 + entry.raw_name.len() + entry.extra.len() + usize::from(le16(bytes, 32)?);
        Some((entry, length))
    }

    /// Parses the part that local headers and central records have in common. `fields` holds the fixed fields, and
    /// `rest` holds the name and the extra fields.
    fn parse(fields: &[u8], rest: &'a [u8]) -> Option<Self> {
        let (raw_name, rest) = rest.split_at_checked(le16(fields, 22)?.into())?;
        Some(Self {
            version_needed: *fields.first()?,
            flags: le16(fields, 2)?,
            method: le16(fields, 4)?,
            time: le16(fields, 6)?,
            modified: le32(fields, 6)?,
            crc: le32(fields, 10)?,
            compressed_size: le32(fields, 14)?.into(),
            size: le32(fields, 18)?.into(),
            raw_name,
            extra: rest.get(..le16(fields, 24)?.into())?,
            offset: 0,
        })
    }

    fn apply_zip64(&mut self) {
        if ![self.size, self.compressed_size, self.offset].contains(&u32::MAX.into()) {
            return;
        }
        let values = self.field(ZIP64_FIELD).unwrap_or_default().as_chunks().0;
        let fields = [&mut self.size, &mut self.compressed_size, &mut self.offset];
        for (field, value) in fields.into_iter().filter(|field| **field == u64::from(u32::MAX)).zip(values) {
            *field = u64::from_le_bytes(*value);
        }
    }

    /// Returns the data of an extra field.
    pub(super) fn field(&self, id: u16) -> Option<&'a [u8]> {
        let mut rest = self.extra;
        let mut fields = iter::from_fn(|| {
            let (id, length) = (le16(rest, 0)?, le16(rest, 2)?);
            let data;
            (data, rest) = rest[4..].split_at_checked(length.into())?;
            Some((id, data))
        });
        fields.find_map(|(found, data)| (found == id).then_some(data))
    }

    pub(super) fn name(&self) -> String {
        // The Unicode name field holds a checksum of the plain name. A mismatch means that a program renamed the entry
        // without updating the field.
        let unicode =
            self.field(UNICODE_PATH_FIELD).filter(|data| le32(data, 1) == Some(crc32fast::hash(self.raw_name)));
        // Try UTF-8 even if the UTF-8 flag is not set, because many programs omit the flag.
        names::dos(unicode.map(|data| &data[5..]).filter(|name| !name.is_empty()).unwrap_or(self.raw_name))
    }

    /// Returns the modification time. The extra fields take precedence, because they are in UTC.
    pub(super) fn modified_at(&self) -> Option<Timestamp> {
        let unix = self.field(TIMESTAMP_FIELD).filter(|data| data.first().is_some_and(|flags| flags & 1 != 0));
        if let Some(seconds) = unix.and_then(|data| le32(data, 1)) {
            return time::unix(seconds.into());
        }
        let ticks = self.field(NTFS_FIELD).filter(|data| le16(data, 4) == Some(1)).and_then(|data| le64(data, 8));
        ticks.map_or_else(|| time::dos(self.modified), time::windows)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.flags & 1 != 0
    }

    /// Returns whether the specification defines the compression method.
    pub(super) fn has_assigned_method(&self) -> bool {
        matches!(self.method, 0..=20 | 93..=99)
    }

    /// Returns true if the checksum and the sizes follow the data.
    pub(super) fn has_descriptor(&self) -> bool {
        self.flags & 8 != 0
    }

    /// Returns whether the entry is a directory without content, the only kind of entry that is skipped.
    ///
    /// Even links are scanned, because programs on Windows extract them as files.
    pub(super) fn has_nothing_to_scan(&self, content: &[u8]) -> bool {
        content.is_empty() && matches!(self.raw_name.last(), Some(b'/' | b'\\'))
    }

    /// Returns whether this local header may describe content that its central directory record hides. A program that
    /// trusts local headers would extract that content, while others would miss it.
    pub(super) fn contradicts(&self, central: &Self) -> bool {
        let is_decoded_alike = self.method == central.method && self.is_encrypted() == central.is_encrypted();
        self.compressed_size > central.compressed_size || (self.compressed_size > 0 && !is_decoded_alike)
    }

    /// Returns true if this local header looks real, as opposed to a chance occurrence of the signature bytes. Used for
    /// headers that the central directory does not list.
    pub(super) fn is_plausible(&self) -> bool {
        self.version_needed <= 63
            && self.has_assigned_method()
            && !self.raw_name.is_empty()
            && self.raw_name.iter().all(|byte| *byte >= b' ')
    }

    /// Returns whether the data descriptor after the entry's content confirms its checksum and compressed size. Also
    /// returns `true` if nothing follows the content in `data`.
    pub(super) fn has_descriptor_in(&self, data: &[u8]) -> bool {
        let rest = clamp(data, self.compressed_size, u64::MAX);
        let fields = rest.strip_prefix(DESCRIPTOR_SIGNATURE).unwrap_or(rest);
        let has_size = le32(fields, 4).map(u64::from) == Some(self.compressed_size & u64::from(u32::MAX));
        rest.is_empty() || (le32(fields, 0) == Some(self.crc) && has_size)
    }

    /// Sets the checksum and compressed size from the data descriptor, the record that follows the entry's content.
    /// `data` starts at the content.
    ///
    /// The content's length is unknown, so this searches for a descriptor whose size field equals the number of bytes
    /// before it. If there is none, the size becomes `u64::MAX`.
    pub(super) fn apply_descriptor(&mut self, data: &[u8], poll: Poll<'_>) {
        let end = long_pass::find(data, b"PK", poll, |at| {
            let states = |end: usize, fields: usize| {
                (le32(data, fields + 4).map(u64::from) == Some(end as u64)
                    || le64(data, fields + 4) == Some(end as u64))
                .then_some((end, fields))
            };
            match data.get(at..at + 4)? {
                DESCRIPTOR_SIGNATURE => states(at, at + 4),
                // The descriptor's signature is optional.
                LOCAL_SIGNATURE | CENTRAL_SIGNATURE => states(at.checked_sub(12)?, at - 12),
                _ => None,
            }
        });
        self.compressed_size = end.map_or(u64::MAX, |(end, _)| end as u64);
        self.crc = end.and_then(|(_, fields)| le32(data, fields)).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zip64_sizes_and_offsets_exceed_4_gib() {
        let values = [7_u64 << 30, 6 << 30, 5 << 30];
        let mut record = [CENTRAL_SIGNATURE, &[0; 42], &[1, 0, 24, 0]].concat();
        record.extend(values.into_iter().flat_map(u64::to_le_bytes));
        record[20..28].fill(0xff);
        record[30] = 28;
        record[42..46].fill(0xff);
        let (entry, _) = Entry::central(&record).unwrap();
        assert_eq!([entry.size, entry.compressed_size, entry.offset], values);
    }
}
