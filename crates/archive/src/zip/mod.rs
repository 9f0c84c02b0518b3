//! Reads ZIP files and ZIP-based formats such as JAR, APK and Office documents.
//!
//! ZIP programs can find different members in an unusual file, because some read the central directory and others read
//! the local headers. This module scans the entries in the central directory, and also searches the gaps between them
//! for unlisted entries. The same search handles truncated and concatenated files.
//!
//! The bytes of an oversized file are not scanned, so its comment and the other data in its gaps become members.

mod crypto;
mod directory;
mod entry;
mod extract;

use std::ops::Range;

pub(crate) use sniff::zip::detect;
use sniff::zip::{LOCAL_SIGNATURE, is_empty_archive};

pub(crate) use self::directory::{appended, ending_at, has_directory};
use self::{directory::Directory, entry::Entry, extract::Extractor};
use crate::{
    error::{Fault, Result},
    long_pass,
    source::clamp,
    walker::Walker,
};

/// Maximum size of a data descriptor, which is the only ordinary content of a gap.
const MAX_DESCRIPTOR_BYTES: usize = 24;
const COMMENT: &str = "[comment]";

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let size = bytes.len() as u64;
    let mut reader =
        Reader { bytes, walker, extractor: Extractor::new(), position: 0, overlap_left: size, entries_end: size };
    let end_record = match Directory::find(bytes, reader.walker.deadline()) {
        Some(directory) if directory.is_split => {
            reader.walker.problem(Fault::unsupported("split archive"));
            Some(directory.end_record)
        }
        Some(directory) => reader.read_listed(&directory)?.then_some(directory.end_record),
        None => is_empty_archive(bytes).then_some(0),
    };
    reader.read_unlisted(size)?;
    let Some(end_record) = end_record else {
        walker.mark_truncated();
        return Err(Fault::damaged("no central directory").into());
    };
    let comment = directory::comment(bytes, end_record);
    if walker.is_oversized(bytes) && !comment.is_empty() {
        walker.member(COMMENT, comment)?;
    }
    walker.trailing(directory::after_end(bytes, end_record))
}

struct Reader<'w, 'a> {
    bytes: &'w [u8],
    walker: &'w mut Walker<'a>,
    extractor: Extractor,
    /// The file offset up to which entries have been read.
    position: u64,
    /// Remaining budget, in bytes, for reading entries that overlap earlier ones. It keeps the work linear in the
    /// file's size.
    overlap_left: u64,
    /// The offset of the central directory, or the file's size if it has none.
    entries_end: u64,
}

impl Reader<'_, '_> {
    /// Reads the entries in the central directory, and any unlisted entries in the gaps before them.
    ///
    /// Returns `false` if `directory` turns out to belong to a nested ZIP file, as can happen if the outer file is
    /// truncated.
    fn read_listed(&mut self, directory: &Directory) -> Result<bool> {
        let (positions, fault) = directory.list(self.bytes);
        if let Some(fault) = fault {
            self.walker.problem(fault);
        }
        self.entries_end = directory.start;
        for (index, &(offset, record)) in positions.iter().enumerate() {
            self.read_unlisted(offset.min(directory.end_record))?;
            // If the file is truncated, its last end record may belong to a nested, uncompressed ZIP file.
            if index == 0 && self.position > directory.end_record {
                self.entries_end = self.bytes.len() as u64;
                return Ok(false);
            }
            let next = positions.get(index + 1).map_or(directory.end_record, |(offset, _)| *offset);
            self.read_record(record, offset..next)?;
        }
        Ok(true)
    }

    /// Reads the entry described by the central directory record at offset `record`. `space` is the byte range from
    /// this entry's local header to the next entry's local header.
    fn read_record(&mut self, record: u64, space: Range<u64>) -> Result {
        let Some((mut entry, _)) = Entry::central(clamp(self.bytes, record, u64::MAX)) else { return Ok(()) };
        let Some((mut local, header_bytes)) = Entry::local(clamp(self.bytes, space.start, u64::MAX)) else {
            return self.walker.unreadable(&entry.name(), Fault::damaged("no local header"));
        };
        // Decryption needs the entry's original timestamp, which is in the local header.
        entry.time = local.time;
        let start = space.start + header_bytes as u64;
        self.read_bounded(&entry, &space, start)?;

        if local.has_descriptor() {
            (local.compressed_size, local.crc) = (entry.compressed_size, entry.crc);
            let data = clamp(self.bytes, start, space.end.saturating_sub(start));
            if !entry.has_descriptor_in(data) {
                local.apply_descriptor(data, self.walker.deadline());
            }
        }
        // Programs that read the file as a stream see only the local header.
        if local.contradicts(&entry) {
            self.walker.problem(Fault::damaged("local header contradicts the central directory"));
            self.read_bounded(&local, &space, start)?;
        }
        Ok(())
    }

    /// Reads the entry whose header is at the start of `space`, and whose data is at `start`. Skips an overlapping
    /// entry that exceeds the `overlap_left` budget.
    fn read_bounded(&mut self, entry: &Entry<'_>, space: &Range<u64>, start: u64) -> Result {
        let end = start + clamp(self.bytes, start, entry.compressed_size).len() as u64;
        if self.may_read(space.start..end) { self.read(entry, start, space.end) } else { Ok(()) }
    }

    /// Reads the entries whose local headers start between the current position and `end`.
    fn read_unlisted(&mut self, end: u64) -> Result {
        let mut gap_start = self.position;
        while self.position + LOCAL_SIGNATURE.len() as u64 <= end {
            let gap = clamp(self.bytes, self.position, end - self.position);
            let Some(distance) = long_pass::find(gap, LOCAL_SIGNATURE, self.walker.deadline(), Some) else {
                self.position = end;
                break;
            };
            self.position += distance as u64;
            let rest = clamp(self.bytes, self.position, u64::MAX);
            let Some((mut entry, header_bytes)) = Entry::local(rest).filter(|(entry, _)| entry.is_plausible()) else {
                self.position += LOCAL_SIGNATURE.len() as u64;
                continue;
            };
            if entry.has_descriptor() {
                entry.apply_descriptor(&rest[header_bytes..], self.walker.deadline());
            }
            self.read_gap(gap_start..self.position)?;
            self.read(&entry, self.position + header_bytes as u64, 0)?;
            gap_start = self.position;
        }
        self.read_gap(gap_start..end)
    }

    /// Scans bytes of an oversized file that belong to no entry, unless they are all zeros.
    fn read_gap(&mut self, range: Range<u64>) -> Result {
        let gap = clamp(self.bytes, range.start, range.end.min(self.entries_end).saturating_sub(range.start));
        let is_needed = gap.len() > MAX_DESCRIPTOR_BYTES && self.walker.is_oversized(self.bytes);
        if !is_needed || long_pass::is_zero(gap, self.walker.deadline()) {
            return Ok(());
        }
        self.walker.member(&format!("[offset {}]", range.start), gap)
    }

    /// Returns whether the entry at `range` may be read. An entry that overlaps earlier ones is reported as damage, but
    /// is still allowed while the `overlap_left` budget lasts.
    fn may_read(&mut self, range: Range<u64>) -> bool {
        if range.start >= self.position {
            return true;
        }
        self.walker.problem(Fault::damaged("overlapping entries"));
        let left = self.overlap_left.checked_sub(range.end - range.start);
        self.overlap_left = left.unwrap_or(self.overlap_left);
        left.is_some()
    }

    /// Reads the entry whose data is at `start`. `next` is the offset of the next entry, or 0 if that is unknown.
    fn read(&mut self, entry: &Entry<'_>, start: u64, next: u64) -> Result {
        self.walker.check_deadline()?;
        let data = clamp(self.bytes, start, entry.compressed_size);
        self.position = self.position.max(start + data.len() as u64);
        let space = clamp(self.bytes, start, entry.compressed_size.max(next.saturating_sub(start)));
        self.walker.reach(data);
        self.walker.dated(entry.modified_at(), |walker| self.extractor.extract(entry, data, space, walker))
    }
}
