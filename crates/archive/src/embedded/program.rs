//! Reads the headers of PE, ELF and Mach-O programs, to find their end and their resources.

use std::ops::Range;

use memchr::memmem;

use crate::source::{clamp, le16, le32, to_usize};

/// Maximum number of bytes to skip between a self-extracting program and its archive. These bytes hold padding and the
/// extractor's configuration.
const PREAMBLE_BYTES: u64 = 32 << 10;
/// Maximum number of bytes to read from an ELF file's table of program headers. Later headers are ignored.
const MAX_TABLE_BYTES: u64 = 16 << 10;
/// Maximum number of PE sections in which resources are looked up.
const MAX_SECTIONS: usize = 96;
const SEVEN_ZIP_CONFIG: &[u8] = b";!@Install@!";
const SEVEN_ZIP_SIGNATURE: &[u8] = b"7z\xbc\xaf\x27\x1c";

/// The parts of a program. All positions are within the file.
#[derive(Default)]
pub(crate) struct Program {
    /// The end of the code and data that are loaded. Self-extracting programs store their archive after it.
    pub(crate) end: usize,
    /// The position of a PE file's resource section, from its root directory on.
    pub(super) resources: Option<Range<usize>>,
    /// The ends of a PE file's symbol table and signature, which follow its sections.
    table_ends: [Option<u64>; 2],
    /// The relative virtual address and the position of each section of a PE file.
    sections: Vec<(u32, Range<usize>)>,
}

impl Program {
    /// Returns `None` if the file is not a program, or is shorter than its headers declare.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let end = match bytes.first_chunk::<4>()? {
            [b'M', b'Z', ..] => return Self::parse_pe(bytes),
            b"\x7fELF" => elf_end(bytes.first_chunk()?, bytes)?,
            [0xce | 0xcf, 0xfa, 0xed, 0xfe] | [0xfe, 0xed, 0xfa, 0xce | 0xcf] => mach_o_end(bytes)?,
            b"\xca\xfe\xba\xbe" => universal_end(bytes)?,
            _ => return None,
        };
        (end <= bytes.len() as u64).then(|| Self { end: to_usize(end), ..Self::default() })
    }

    /// Returns the offsets at which data that was appended to the program may start.
    pub(crate) fn payload_starts(&self, bytes: &[u8]) -> impl Iterator<Item = usize> {
        let later = self.table_ends.into_iter().flatten().filter(|end| *end > self.end as u64);
        [self.end as u64].into_iter().chain(later).filter_map(|end| skip_preamble(bytes, end))
    }

    /// Returns the file's bytes from a relative virtual address to the end of its section.
    pub(super) fn locate(&self, address: u32) -> Option<Range<usize>> {
        self.sections.iter().find_map(|(start, position)| {
            let offset = address.checked_sub(*start)? as usize;
            (offset < position.len()).then(|| position.start + offset..position.end)
        })
    }

    fn parse_pe(bytes: &[u8]) -> Option<Self> {
        const HEADER_BYTES: u64 = 24;
        const SECTION_BYTES: usize = 40;
        const PE32_PLUS: u16 = 0x20b;
        let header = Some(clamp(bytes, le32(bytes, 60)?.into(), u64::MAX)).filter(|it| it.starts_with(b"PE\0\0"))?;
        let (count, optional_bytes) = (u64::from(le16(header, 6)?), u64::from(le16(header, 20)?));
        let table = clamp(header, HEADER_BYTES + optional_bytes, count * SECTION_BYTES as u64);
        let sections = table.as_chunks::<SECTION_BYTES>().0.iter().filter_map(|section| {
            let (size, start) = (le32(section, 16).filter(|size| *size > 0)? as usize, le32(section, 20)? as usize);
            Some((le32(section, 12)?, start..start + size))
        });
        let end = sections.clone().map(|(_, position)| position.end).max().filter(|end| *end <= bytes.len())?;

        let optional = clamp(header, HEADER_BYTES, optional_bytes);
        let directories = if le16(optional, 0) == Some(PE32_PLUS) { 112 } else { 96 };
        let directory =
            |index: usize| le32(optional, directories + 8 * index).zip(le32(optional, directories + 8 * index + 4));
        let signature_end = directory(4).map(|(offset, size)| u64::from(offset) + u64::from(size));
        let table_ends = [symbols_end(bytes, header), signature_end];
        let program = Self { end, resources: None, table_ends, sections: sections.take(MAX_SECTIONS).collect() };
        let root = directory(2).filter(|(address, _)| *address > 0);
        Some(Self { resources: root.and_then(|(address, _)| program.locate(address)), ..program })
    }
}

/// Returns the offset of the first byte from `end` on that is neither padding nor a 7-Zip extractor's configuration.
fn skip_preamble(bytes: &[u8], end: u64) -> Option<usize> {
    let overlay = clamp(bytes, end, PREAMBLE_BYTES);
    let mut start = overlay.iter().position(|byte| *byte != 0)?;
    let text = &overlay[start..];
    if text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).starts_with(SEVEN_ZIP_CONFIG) {
        start += memmem::find(text, SEVEN_ZIP_SIGNATURE)?;
    }
    Some(to_usize(end) + start)
}

/// Returns the end of a PE file's symbols and of their names, which start with their total size.
fn symbols_end(bytes: &[u8], header: &[u8]) -> Option<u64> {
    const SYMBOL_BYTES: u64 = 18;
    let start = le32(header, 12).filter(|start| *start > 0)?;
    let names = u64::from(start) + SYMBOL_BYTES * u64::from(le32(header, 16)?);
    Some(names + u64::from(le32(bytes, to_usize(names))?))
}

fn integer(bytes: &[u8], offset: usize, width: usize, is_big_endian: bool) -> Option<u64> {
    let field = bytes.get(offset..offset + width)?.iter();
    let append = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
    Some(if is_big_endian { field.fold(0, append) } else { field.rev().fold(0, append) })
}

/// Returns the end of the section table or of the last segment, whichever is later.
fn elf_end(header: &[u8; 64], bytes: &[u8]) -> Option<u64> {
    let word = if header[4] == 2 { 8 } else { 4 };
    let number = |bytes: &[u8], offset, width| integer(bytes, offset, width, header[5] == 2);
    let half = |index: usize| number(header, 30 + 3 * word + 2 * index, 2);
    let (segments, sections) = (number(header, 24 + word, word)?, number(header, 24 + 2 * word, word)?);
    let sections_end = sections.checked_add(half(2)? * half(3)?)?;
    let table = clamp(bytes, segments, MAX_TABLE_BYTES.min(half(0)? * half(1)?));
    let end = |segment: &[u8]| number(segment, word, word)?.checked_add(number(segment, 4 * word, word)?);
    Some(table.chunks_exact(to_usize(half(0)?).max(1)).filter_map(end).fold(sections_end, u64::max))
}

/// Returns the end of the last segment, which includes the symbols and the signature.
fn mach_o_end(bytes: &[u8]) -> Option<u64> {
    const SEGMENT: u64 = 1;
    const SEGMENT_64: u64 = 0x19;
    let number = |offset, width| integer(bytes, offset, width, bytes[0] == 0xfe);
    let mut at = if number(0, 4)? == 0xfeed_facf { 32 } else { 28 };
    let mut end = 0;
    for _ in 0..number(16, 4)? {
        end = end.max(match number(at, 4)? {
            SEGMENT => number(at + 32, 4)? + number(at + 36, 4)?,
            SEGMENT_64 => number(at + 40, 8)?.checked_add(number(at + 48, 8)?)?,
            _ => 0,
        });
        at += to_usize(number(at + 4, 4).filter(|size| *size >= 8)?);
    }
    Some(end)
}

/// Returns the end of the last program in a Mach-O file for several architectures.
fn universal_end(bytes: &[u8]) -> Option<u64> {
    // A Java class has the same signature, followed by a version of at least 45.
    const MAX_ARCHITECTURES: u64 = 44;
    let number = |offset| integer(bytes, offset, 4, true);
    let count = to_usize(number(4).filter(|count| *count <= MAX_ARCHITECTURES)?);
    (0..count).filter_map(|index| Some(number(16 + 20 * index)? + number(20 + 20 * index)?)).max()
}
