//! Recognizes PE, ELF and Mach-O programs that UPX has packed. They are counted, but not unpacked.
//!
//! UPX writes a 32-byte *pack header* with a checksum, which `upx -d` needs. Only the places where UPX puts it are
//! searched, so a file that is not a program costs one comparison, and an ordinary program a search of a few KiB.

use std::borrow::Cow;

use memchr::memmem;

const MAGIC: &[u8] = b"UPX!";
const HEADER_BYTES: usize = 32;
/// UPX's numbers for the PE formats: i386, Windows CE, x86-64, ARM64 and ARM64EC.
const PE_FORMATS: [u8; 5] = [9, 21, 36, 43, 44];
/// Number of bytes in which a program's own headers are expected.
const HEAD_BYTES: usize = 4 << 10;
/// Size of the end of an ELF or Mach-O file that is searched. Zeros may follow the pack header.
const TAIL_BYTES: usize = 9 << 10;
/// Like [`TAIL_BYTES`], for an ELF file that starts like a packed one. Data may have been appended to it.
const LONG_TAIL_BYTES: usize = 1 << 20;
/// Size of the largest page of a Mach-O file, plus room for a header.
const MACHO_PAGE_BYTES: usize = 17 << 10;
/// Maximum number of architectures in a universal binary. A Java class has its version, 45 or more, in that field.
const MAX_ARCHITECTURES: u32 = 8;

/// Returns whether `bytes` is a program that UPX has packed.
pub fn is_packed(bytes: &[u8]) -> bool {
    let read = |offset: u64, length: usize| {
        let rest = usize::try_from(offset).ok().and_then(|offset| bytes.get(offset..)).unwrap_or_default();
        Cow::Borrowed(&rest[..length.min(rest.len())])
    };
    is_packed_with(bytes.len() as u64, &read)
}

/// Like [`is_packed`], for a file of `size` bytes that is not in memory.
///
/// `read` takes an offset and a length of at most 1 MiB. It returns fewer bytes at the end of the file.
pub fn is_packed_with<'b>(size: u64, read: &dyn Fn(u64, usize) -> Cow<'b, [u8]>) -> bool {
    let program = Program { read, start: 0, size };
    let head = program.bytes(0, HEAD_BYTES);
    let is_packed = match &*head {
        [b'M', b'Z', ..] => program.is_packed_pe(&head),
        [0x7f, b'E', b'L', b'F', ..] => program.is_packed_elf(&head),
        [0xca, 0xfe, 0xba, 0xbe, ..] => program.is_packed_universal(&head),
        _ => program.is_packed_macho(&head),
    };
    is_packed == Some(true)
}

/// A file, or one architecture of a universal binary. The checks return `None` if its headers are invalid.
struct Program<'r, 'b> {
    read: &'r dyn Fn(u64, usize) -> Cow<'b, [u8]>,
    start: u64,
    size: u64,
}

impl<'b> Program<'_, 'b> {
    fn bytes(&self, offset: u64, length: usize) -> Cow<'b, [u8]> {
        let available = usize::try_from(self.size.saturating_sub(offset)).unwrap_or(usize::MAX);
        match length.min(available) {
            0 => Cow::Borrowed(&[]),
            length => (self.read)(self.start + offset, length),
        }
    }

    /// The pack header is at the start of the second section or, in old releases, of the third. Names are ignored.
    fn is_packed_pe(&self, head: &[u8]) -> Option<bool> {
        const SECTION_BYTES: usize = 40;
        let order = ByteOrder::Little;
        let pe_offset = u64::from(order.u32(head, 0x3c)?);
        let header = self.bytes(pe_offset, 24);
        if !header.starts_with(b"PE\0\0") {
            return None;
        }
        let count = usize::from(order.u16(&header, 6)?).min(3);
        let sections = self.bytes(pe_offset + 24 + u64::from(order.u16(&header, 20)?), count * SECTION_BYTES);
        // The first section is the space to unpack into. This excludes programs that only embed a packed one.
        if order.u32(&sections, 16)? != 0 {
            return Some(false);
        }
        let mut starts = (1..count).filter_map(|index| order.u32(&sections, index * SECTION_BYTES + 20));
        Some(starts.any(|start| {
            let window = self.bytes(u64::from(start.saturating_sub(64)), 1024 + 64);
            formats(&window).any(|format| PE_FORMATS.contains(&format))
        }))
    }

    /// The pack header is at the end of the file.
    fn is_packed_elf(&self, head: &[u8]) -> Option<bool> {
        let order = if *head.get(5)? == 2 { ByteOrder::Big } else { ByteOrder::Little };
        let is_64_bit = head[4] == 2;
        let headers_end = if is_64_bit {
            64 + 56 * usize::from(order.u16(head, 56)?)
        } else {
            52 + 32 * usize::from(order.u16(head, 44)?)
        };
        // In an executable, a checksum and the magic follow the program headers.
        let has_magic = head.get(headers_end + 4..).is_some_and(|rest| rest.starts_with(MAGIC));
        Some(self.has_header_before(self.size, if has_magic { LONG_TAIL_BYTES } else { TAIL_BYTES }))
    }

    /// The pack header is just before or after the start of `__LINKEDIT`, or at the end of the file.
    fn is_packed_macho(&self, head: &[u8]) -> Option<bool> {
        let order = match head {
            [0xfe, 0xed, 0xfa, 0xce | 0xcf, ..] => ByteOrder::Big,
            [0xce | 0xcf, 0xfa, 0xed, 0xfe, ..] => ByteOrder::Little,
            _ => return None,
        };
        let is_near_link_edit = link_edit_offset(head, order).is_some_and(|offset| {
            self.has_header_before(offset.saturating_add(TAIL_BYTES as u64), MACHO_PAGE_BYTES + TAIL_BYTES)
        });
        Some(is_near_link_edit || self.has_header_before(self.size, TAIL_BYTES))
    }

    fn is_packed_universal(&self, head: &[u8]) -> Option<bool> {
        let order = ByteOrder::Big;
        let count = order.u32(head, 4)?;
        if count > MAX_ARCHITECTURES {
            return None;
        }
        for index in 0..count as usize {
            let start = u64::from(order.u32(head, 16 + 20 * index)?);
            let size = u64::from(order.u32(head, 20 + 20 * index)?).min(self.size.saturating_sub(start));
            let program = Program { read: self.read, start, size };
            if program.is_packed_macho(&program.bytes(0, HEAD_BYTES)) == Some(true) {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Returns whether the `length` bytes before `end` have the pack header of an ELF or Mach-O program.
    fn has_header_before(&self, end: u64, length: usize) -> bool {
        let window = self.bytes(end.saturating_sub(length as u64), length);
        formats(&window).any(|format| !PE_FORMATS.contains(&format))
    }
}

/// Returns the file offset of a Mach-O file's `__LINKEDIT` segment.
fn link_edit_offset(head: &[u8], order: ByteOrder) -> Option<u64> {
    const SEGMENT: u32 = 0x01;
    const SEGMENT_64: u32 = 0x19;
    let is_64_bit = order.u32(head, 0)? == 0xfeed_facf;
    let mut command = head.get(if is_64_bit { 32 } else { 28 }..)?;
    for _ in 0..order.u32(head, 16)? {
        if command.get(8..)?.starts_with(b"__LINKEDIT\0") {
            match order.u32(command, 0)? {
                SEGMENT => return order.u32(command, 32).map(u64::from),
                SEGMENT_64 => return order.u64(command, 40),
                _ => {}
            }
        }
        // A size of 0 must not repeat the command.
        command = command.get(order.u32(command, 4)?.max(8) as usize..)?;
    }
    None
}

/// Returns the format number of each valid pack header in `window`.
fn formats(window: &[u8]) -> impl Iterator<Item = u8> {
    let headers = memmem::find_iter(window, MAGIC).filter_map(move |at| window[at..].first_chunk::<HEADER_BYTES>());
    headers.filter(|header| is_valid(header)).map(|header| header[5])
}

/// Checks a pack header. The last byte is the sum of those between the magic and itself, modulo 251.
fn is_valid(header: &[u8; HEADER_BYTES]) -> bool {
    let [_, _, _, _, version, format, method, level, .., checksum] = *header;
    let sum: u32 = header[MAGIC.len()..HEADER_BYTES - 1].iter().copied().map(u32::from).sum();
    // Version 10 introduced the checksum. The upper bounds leave room for later releases, but exclude text.
    (10..32).contains(&version)
        && format != 0
        && (2..32).contains(&method)
        && (1..=10).contains(&level)
        && sum % 251 == u32::from(checksum)
}

#[derive(Clone, Copy)]
enum ByteOrder {
    Little,
    Big,
}

impl ByteOrder {
    fn u16(self, bytes: &[u8], offset: usize) -> Option<u16> {
        self.little_endian(bytes, offset).map(u16::from_le_bytes)
    }

    fn u32(self, bytes: &[u8], offset: usize) -> Option<u32> {
        self.little_endian(bytes, offset).map(u32::from_le_bytes)
    }

    fn u64(self, bytes: &[u8], offset: usize) -> Option<u64> {
        self.little_endian(bytes, offset).map(u64::from_le_bytes)
    }

    fn little_endian<const N: usize>(self, bytes: &[u8], offset: usize) -> Option<[u8; N]> {
        let mut field = *bytes.get(offset..)?.first_chunk::<N>()?;
        if matches!(self, Self::Big) {
            field.reverse();
        }
        Some(field)
    }
}

#[cfg(test)]
mod tests {
    use testkit::{Rng, upx};

    use super::*;

    fn put(bytes: &mut [u8], offset: usize, field: &[u8]) {
        bytes[offset..offset + field.len()].copy_from_slice(field);
    }

    /// Returns a PE file with three unnamed sections, of which the second starts at 0x400.
    fn pe() -> Vec<u8> {
        let mut bytes = vec![0; 0x1000];
        put(&mut bytes, 0, b"MZ");
        put(&mut bytes, 0x3c, &[0x80]);
        put(&mut bytes, 0x80, b"PE\0\0\x4c\x01\x03\0");
        put(&mut bytes, 0x80 + 20, &[0xe0]);
        put(&mut bytes, 0x178 + 40 + 20, &0x400_u32.to_le_bytes());
        put(&mut bytes, 0x178 + 80 + 20, &0xc00_u32.to_le_bytes());
        put(&mut bytes, 0x3e0, &upx::pack_header(9));
        bytes
    }

    /// Returns a Mach-O file whose `__LINKEDIT` starts at 0x8000, and is followed by 32 KiB of signature.
    fn macho(header_offset: usize) -> Vec<u8> {
        let mut bytes = vec![0; 0x10000];
        put(&mut bytes, 0, b"\xcf\xfa\xed\xfe");
        put(&mut bytes, 16, &[2]);
        put(&mut bytes, 32, b"\x19\0\0\0\x48\0\0\0__TEXT");
        put(&mut bytes, 104, b"\x19\0\0\0\x48\0\0\0__LINKEDIT");
        put(&mut bytes, 104 + 40, &0x8000_u64.to_le_bytes());
        put(&mut bytes, header_offset, &upx::pack_header(34));
        bytes
    }

    fn universal() -> Vec<u8> {
        let mut bytes = vec![0; 0x1000];
        put(&mut bytes, 0, b"\xca\xfe\xba\xbe\0\0\0\x01");
        put(&mut bytes, 16, b"\0\0\x10\0\0\x01\0\0");
        bytes.extend(macho(0x7f00));
        bytes
    }

    fn samples() -> [Vec<u8>; 6] {
        let with_appended_data = [upx::elf(2_000), vec![b'x'; 20_000]].concat();
        [pe(), upx::elf(2_000), with_appended_data, macho(0x4100), macho(0x8800), universal()]
    }

    #[test]
    fn program_is_packed_only_if_its_checksum_is_right() {
        for (index, mut bytes) in samples().into_iter().enumerate() {
            assert!(is_packed(&bytes), "sample {index}");
            let header = memmem::rfind(&bytes, MAGIC).unwrap();
            bytes[header + HEADER_BYTES - 1] ^= 1;
            assert!(!is_packed(&bytes), "sample {index}");
        }
    }

    #[test]
    fn headers_that_upx_wrote_are_valid() {
        // From UPX's own programs: for Windows, for x86-64 Linux and for big-endian ARM Linux.
        let headers = [
            b"UPX!\x0d\x09\x08\x07\x93\x67\xb1\x51\xa2\x03\x76\xb2\x8b\xf6\
              \x1c\x00\x65\x5c\x06\x00\x00\x5e\x1c\x00\x26\x15\x00\x2a",
            b"UPX!\x0d\x16\x0e\x0a\x81\xac\xeb\xcb\x7e\xa9\x89\xec\x60\x07\
              \x00\x00\xd5\x01\x00\x00\xf8\x79\x1d\x00\x49\x17\x00\x12",
            b"UPX!\x0d\x85\x0e\x0a\x00\x00\x02\x9c\x00\x00\x00\xef\x1b\x24\
              \x30\xba\x07\xa2\xd5\xf9\x00\x1c\x82\x64\x00\x00\x00\xf7",
        ];
        for (header, format) in headers.into_iter().zip([9_u8, 22, 133]) {
            assert_eq!(formats(header).next(), Some(format));
        }
    }

    #[test]
    fn header_of_another_program_does_not_count() {
        let document = [&b"a dump: "[..], &upx::pack_header(22)].concat();
        let with_appended_pe = [&upx::elf(2_000)[..64], &pe()].concat();
        let mut with_resource = pe();
        put(&mut with_resource, 0x178 + 16, &[1]);
        for bytes in [document, with_appended_pe, with_resource] {
            assert!(!is_packed(&bytes));
        }
    }

    #[test]
    fn damaged_programs_cause_no_panic() {
        let mut rng = Rng::new(testkit::seed());
        for sample in samples() {
            for _ in 0..200 {
                let mut bytes = sample.clone();
                for _ in 0..40 {
                    let offset = 4 + rng.index(500);
                    bytes[offset] = rng.pick(&[0, 1, 2, 0x80, 0xff]);
                }
                is_packed(&bytes);
                is_packed(&bytes[..rng.index(600)]);
            }
        }
    }
}
