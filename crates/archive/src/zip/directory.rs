//! Locates the central directory of a ZIP file through its end record.

use std::{ops::Range, sync::LazyLock};

use memchr::memmem::Finder;
use sniff::zip::END_SIGNATURE;

use super::entry::{CENTRAL_SIGNATURE, Entry};
use crate::{
    error::Fault,
    long_pass::{self, Poll},
    source::{clamp, le16, le32, le64, to_usize},
};

const END_BYTES: usize = 22;
const LOCATOR_BYTES: usize = 20;
const END64_BYTES: usize = 56;
/// Number of bytes at the end of a file that are searched for the end record. This fits a record with the longest
/// possible comment. Other ZIP programs search the same range.
const TAIL_BYTES: usize = END_BYTES + 0xffff;

/// Returns true if an end record near the end of the file points to a central directory.
pub(crate) fn has_directory(bytes: &[u8]) -> bool {
    // Search forwards, because only a forward search uses vector instructions. Speed matters, since this runs on every
    // file.
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(END_SIGNATURE));
    let tail = bytes.len().saturating_sub(TAIL_BYTES);
    FINDER.find_iter(&bytes[tail..]).any(|offset| Directory::parse(bytes, (tail + offset) as u64).is_some())
}

/// Returns the ZIP file that is appended to `bytes`, if any. The ZIP file's end record and comment must be at the very
/// end of `bytes`.
pub(crate) fn appended(bytes: &[u8]) -> Option<&[u8]> {
    let directory = if has_directory(bytes) { Directory::find(bytes, &|| false)? } else { return None };
    let end = clamp(bytes, directory.end_record, u64::MAX);
    let (first, _) = *directory.list(bytes).0.first()?;
    (end.len() == END_BYTES + usize::from(le16(end, 20)?)).then(|| clamp(bytes, first, u64::MAX))
}

/// Returns the position of the ZIP file whose end record is at `end_record`, from its first listed entry on.
pub(crate) fn ending_at(bytes: &[u8], end_record: usize) -> Option<Range<usize>> {
    let directory = Directory::parse(bytes, end_record as u64)?;
    let (first, _) = Entry::central(clamp(bytes, directory.start, u64::MAX))?;
    let start = to_usize(first.offset.wrapping_add(directory.shift));
    Entry::local(bytes.get(start..end_record)?)?;
    Some(start..bytes.len() - after_end(bytes, directory.end_record).len())
}

/// Returns the data that follows the end record at `end_record` and its comment.
pub(super) fn after_end(bytes: &[u8], end_record: u64) -> &[u8] {
    let end = clamp(bytes, end_record, u64::MAX);
    le16(end, 20).and_then(|comment| end.get(END_BYTES + usize::from(comment)..)).unwrap_or_default()
}

/// Returns the comment of the end record at `end_record`.
pub(super) fn comment(bytes: &[u8], end_record: u64) -> &[u8] {
    let length = le16(clamp(bytes, end_record, u64::MAX), 20).unwrap_or(0);
    clamp(bytes, end_record + END_BYTES as u64, u64::from(length))
}

pub(super) struct Directory {
    /// The position of the end record.
    pub(super) end_record: u64,
    /// The position of the first record.
    pub(super) start: u64,
    size: u64,
    entries: u64,
    /// The amount to add to each stored offset, using wrapping arithmetic. This corrects the offsets if data was
    /// prepended to the ZIP file without updating them.
    shift: u64,
    /// Whether the file is the last part of a split archive.
    pub(super) is_split: bool,
}

/// The fields that the classic end record and the ZIP64 end record have in common.
struct End {
    position: u64,
    disk: u32,
    entries: u64,
    size: u64,
    offset: u64,
}

impl Directory {
    /// Finds the last non-empty central directory in `bytes`. Any amount of data may follow the directory.
    pub(super) fn find(bytes: &[u8], poll: Poll<'_>) -> Option<Self> {
        long_pass::rfind(bytes, END_SIGNATURE, poll, |position| Self::parse(bytes, position as u64))
    }

    fn parse(bytes: &[u8], end_record: u64) -> Option<Self> {
        let end = End::parse(bytes, end_record)?;
        let End { position, disk, entries, size, offset } = End::parse_zip64(bytes, end_record).unwrap_or(end);
        let mut candidates = [position.checked_sub(size)?, offset].into_iter();
        let start = candidates.find(|start| *start < position && clamp(bytes, *start, 4) == CENTRAL_SIGNATURE)?;
        let shift = start.wrapping_sub(offset);
        (size > 0).then_some(Self { end_record, start, size, entries, shift, is_split: disk != 0 })
    }

    /// Returns the positions of each entry's local header and central record, in file order.
    ///
    /// Also returns a fault if the list is incomplete.
    pub(super) fn list(&self, bytes: &[u8]) -> (Vec<(u64, u64)>, Option<Fault>) {
        let (mut positions, mut record) = (Vec::new(), self.start);
        while record < self.start + self.size
            && let Some((entry, length)) = Entry::central(clamp(bytes, record, u64::MAX))
        {
            if positions.try_reserve(1).is_err() {
                return (Vec::new(), Some(Fault::out_of_memory()));
            }
            positions.push((entry.offset.wrapping_add(self.shift), record));
            record += length as u64;
        }
        positions.sort_unstable();
        // Finding more entries than declared is not an error. Programs without ZIP64 support let the count overflow or
        // saturate.
        let fault = ((positions.len() as u64) < self.entries).then(|| Fault::damaged("invalid central directory"));
        (positions, fault)
    }
}

impl End {
    fn parse(bytes: &[u8], position: u64) -> Option<Self> {
        let record = clamp(bytes, position, END_BYTES as u64);
        le16(record, 20)?;
        Some(Self {
            position,
            disk: le16(record, 4)?.into(),
            entries: le16(record, 10)?.into(),
            size: le32(record, 12)?.into(),
            offset: le32(record, 16)?.into(),
        })
    }

    fn parse_zip64(bytes: &[u8], end_record: u64) -> Option<Self> {
        let locator = end_record.checked_sub(LOCATOR_BYTES as u64)?;
        let declared = le64(clamp(bytes, locator, LOCATOR_BYTES as u64).strip_prefix(b"PK\x06\x07")?, 4)?;
        // First look directly before the locator, where the record nearly always is. The declared position is wrong if
        // data was prepended to the file.
        [locator.checked_sub(END64_BYTES as u64)?, declared].into_iter().find_map(|position| {
            let record =
                Some(clamp(bytes, position, END64_BYTES as u64)).filter(|record| record.starts_with(b"PK\x06\x06"))?;
            let (disk, entries) = (le32(record, 16)?, le64(record, 32)?);
            Some(Self { position, disk, entries, size: le64(record, 40)?, offset: le64(record, 48)? })
        })
    }
}
