//! Finds data appended to a PE or ELF program. Self-extracting programs store their archive there.

use memchr::memmem;

use crate::source::{Source, array, le16, le32};

/// Maximum number of bytes to skip between a self-extracting program and its archive. These bytes hold padding and the
/// extractor's configuration.
const PREAMBLE_BYTES: usize = 32 << 10;
/// Maximum number of bytes to read from an executable's table of program headers. Later headers are ignored.
const MAX_TABLE_BYTES: u64 = 16 << 10;
const SEVEN_ZIP_CONFIG: &[u8] = b";!@Install@!";
const SEVEN_ZIP_SIGNATURE: &[u8] = b"7z\xbc\xaf\x27\x1c";

/// Returns the offset of the data appended to a PE or ELF program. The data may be an archive. Returns `None` if the
/// file is not such a program or has no appended data.
pub(crate) fn find(file: &mut impl Source) -> Option<u64> {
    let header: [u8; 64] = array(file.read(0, 64), 0)?;
    let end = match header {
        [b'M', b'Z', ..] => pe_end(file, &header)?,
        [0x7f, b'E', b'L', b'F', ..] => elf_end(file, &header)?,
        _ => return None,
    };
    let overlay = file.read(end, PREAMBLE_BYTES);
    let mut start = overlay.iter().position(|byte| *byte != 0)?;
    let text = &overlay[start..];
    if text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).starts_with(SEVEN_ZIP_CONFIG) {
        start += memmem::find(text, SEVEN_ZIP_SIGNATURE)?;
    }
    Some(end + start as u64)
}

/// Returns the end of the last section.
fn pe_end(file: &mut impl Source, dos_header: &[u8]) -> Option<u64> {
    const HEADER_BYTES: usize = 24;
    const SECTION_BYTES: usize = 40;
    let offset = u64::from(le32(dos_header, 60)?);
    let header = Some(file.read(offset, HEADER_BYTES)).filter(|header| header.starts_with(b"PE\0\0"))?;
    let (count, optional_bytes) = (le16(header, 6)?, le16(header, 20)?);
    let table = file.read(offset + HEADER_BYTES as u64 + u64::from(optional_bytes), usize::from(count) * SECTION_BYTES);
    let end = |section: &[u8; SECTION_BYTES]| {
        let size = le32(section, 16).filter(|size| *size > 0)?;
        Some(u64::from(le32(section, 20)?) + u64::from(size))
    };
    table.as_chunks().0.iter().filter_map(end).max()
}

/// Returns the end of the section table or of the last segment, whichever is later.
fn elf_end(file: &mut impl Source, header: &[u8; 64]) -> Option<u64> {
    let word = if header[4] == 2 { 8 } else { 4 };
    let is_big_endian = header[5] == 2;
    let number = |bytes: &[u8], offset: usize, width: usize| {
        let field = bytes.get(offset..offset + width)?.iter();
        let append = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
        Some(if is_big_endian { field.fold(0, append) } else { field.rev().fold(0, append) })
    };
    let half = |index: usize| number(header, 30 + 3 * word + 2 * index, 2);
    let (segments, sections) = (number(header, 24 + word, word)?, number(header, 24 + 2 * word, word)?);
    let sections_end = sections.checked_add(half(2)? * half(3)?)?;
    if sections_end >= file.size() {
        return None;
    }
    let segment_bytes = usize::try_from(half(0)?).ok().filter(|bytes| *bytes > 0)?;
    let table = file.read(segments, usize::try_from(MAX_TABLE_BYTES.min(half(0)? * half(1)?)).ok()?);
    let end = |segment: &[u8]| number(segment, word, word)?.checked_add(number(segment, 4 * word, word)?);
    Some(table.chunks_exact(segment_bytes).filter_map(end).max()?.max(sections_end))
}
