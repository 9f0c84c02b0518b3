//! Reads cpio archives with ASCII or binary headers, from memory or from a decompressor.

use std::io::Read;

use crate::{
    error::{Fault, Result},
    names,
    source::{array, clamp},
    time,
    walker::Walker,
};

const MAGIC_BYTES: usize = 6;
const NEWC_HEADER_BYTES: usize = 110;
const ODC_HEADER_BYTES: usize = 76;
const BINARY_HEADER_BYTES: usize = 26;
const BINARY_MAGIC: u16 = 0o070_707;
const MAX_PATH_BYTES: u64 = 64 << 10;
const LAST_NAME: &[u8] = b"TRAILER!!!";
const TYPE_MASK: u64 = 0o170_000;
const TYPE_SYMLINK: u64 = 0o120_000;
const TYPE_FILE: u64 = 0o100_000;

struct Header {
    mode: u64,
    links: u64,
    /// The modification time in seconds since 1970.
    modified: Option<u64>,
    size: u64,
    name_size: u64,
    name_padding: u64,
    content_padding: u64,
}

pub(crate) fn detect(head: &[u8]) -> bool {
    Header::parse(head).is_some_and(|header| byte_order(head).is_none() || is_binary_entry(head, &header))
}

/// Confirms a binary header, whose signature has only 2 bytes, by its name or by the next header.
fn is_binary_entry(bytes: &[u8], header: &Header) -> bool {
    let name = clamp(bytes, BINARY_HEADER_BYTES as u64, header.name_size);
    let length = header.name_size + header.name_padding + header.size + header.content_padding;
    memchr::memchr(0, name).is_some_and(|end| {
        (end > 0 && end as u64 + 1 == header.name_size)
            || byte_order(clamp(bytes, BINARY_HEADER_BYTES as u64 + length, 2)).is_some()
    })
}

/// Returns the function that reads the 16-bit words of a binary header, or `None` if `bytes` does not start with one.
fn byte_order(bytes: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    let magic = array(bytes, 0)?;
    [u16::from_le_bytes, u16::from_be_bytes].into_iter().find(|read| read(magic) == BINARY_MAGIC)
}

pub(crate) fn unpack(mut bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    unpack_stream(&mut bytes, walker)?;
    // An initramfs continues with another archive after the padding.
    let padding = bytes.iter().take_while(|&&byte| byte == 0).count();
    walker.trailing(&bytes[padding..])
}

/// Reads members up to and including the entry that ends the archive.
pub(crate) fn unpack_stream(reader: &mut dyn Read, walker: &mut Walker<'_>) -> Result {
    loop {
        let header = Header::read(reader)?;
        let mut name = Vec::new();
        reader.take(header.name_size + header.name_padding).read_to_end(&mut name)?;
        walker.count((NEWC_HEADER_BYTES + name.len()) as u64)?;
        name.truncate(memchr::memchr(0, &name).ok_or_else(Fault::truncated)?);
        if name == LAST_NAME {
            return Ok(());
        }
        let mut content = reader.take(header.size);
        if header.has_content() {
            let modified_at = header.modified.and_then(time::unix);
            walker.dated(modified_at, |walker| walker.stream(&names::unix(&name), &mut content))?;
        }
        walker.skip(&mut content)?;
        if content.limit() > 0 {
            return Err(Fault::truncated().into());
        }
        walker.skip(&mut reader.take(header.content_padding))?;
    }
}

impl Header {
    fn read(reader: &mut dyn Read) -> Result<Self> {
        let mut bytes = [0; NEWC_HEADER_BYTES];
        reader.read_exact(&mut bytes[..MAGIC_BYTES])?;
        let length = match &bytes[..MAGIC_BYTES] {
            b"070707" => ODC_HEADER_BYTES,
            b"07070X" => return Err(Fault::unsupported("RPM payload without file names").into()),
            magic if byte_order(magic).is_some() => BINARY_HEADER_BYTES,
            _ => NEWC_HEADER_BYTES,
        };
        reader.read_exact(&mut bytes[MAGIC_BYTES..length])?;
        Ok(Self::parse(&bytes).ok_or_else(|| Fault::damaged("invalid cpio header"))?)
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let header = match bytes.get(..MAGIC_BYTES)? {
            b"070701" | b"070702" => {
                let field = |index: usize| number(bytes, MAGIC_BYTES + 8 * index, 8, 16);
                let (size, name_size) = (field(6)?, field(11)?);
                let padding = |length: u64| length.next_multiple_of(4) - length;
                Self {
                    mode: field(1)?,
                    links: field(4)?,
                    modified: field(5),
                    size,
                    name_size,
                    name_padding: padding(NEWC_HEADER_BYTES as u64 + name_size),
                    content_padding: padding(size),
                }
            }
            b"070707" => Self {
                mode: number(bytes, 18, 6, 8)?,
                links: number(bytes, 36, 6, 8)?,
                modified: number(bytes, 48, 11, 8),
                size: number(bytes, 65, 11, 8)?,
                name_size: number(bytes, 59, 6, 8)?,
                name_padding: 0,
                content_padding: 0,
            },
            _ => {
                let read = byte_order(bytes)?;
                let word = |index: usize| array(bytes, 2 * index).map(read).map(u64::from);
                // The more significant half of the size comes first in both byte orders.
                let (size, name_size) = (word(11)? << 16 | word(12)?, word(10)?);
                Self {
                    mode: word(3)?,
                    links: word(6)?,
                    modified: Some(word(8)? << 16 | word(9)?),
                    size,
                    name_size,
                    name_padding: name_size % 2,
                    content_padding: size % 2,
                }
            }
        };
        (1..=MAX_PATH_BYTES).contains(&header.name_size).then_some(header)
    }

    /// Returns whether the entry has content to extract. Directories and symbolic links normally have none. A hard link
    /// has none if its content is stored under another name.
    fn has_content(&self) -> bool {
        match self.mode & TYPE_MASK {
            TYPE_FILE => self.size > 0 || self.links < 2,
            TYPE_SYMLINK => self.size > MAX_PATH_BYTES,
            _ => self.size > 0,
        }
    }
}

fn number(bytes: &[u8], offset: usize, digits: usize, radix: u32) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(bytes.get(offset..offset + digits)?).ok()?, radix).ok()
}
