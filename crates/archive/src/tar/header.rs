//! Parses tar headers in the V7, ustar, GNU and PAX formats.

use memchr::memchr;

use crate::{error::Fault, names};

pub(crate) const BLOCK_BYTES: usize = 512;
pub(super) type Block = [u8; BLOCK_BYTES];

/// A tar header block whose checksum has been verified.
pub(super) struct Header<'a> {
    pub(super) block: &'a Block,
    pub(super) size: u64,
}

impl<'a> Header<'a> {
    pub(super) fn parse(block: &'a Block) -> Option<Self> {
        let field = &block[148..156];
        let expected = number(field).filter(|sum| *sum > 0)?;
        let sum = |value: fn(u8) -> i32| {
            let total = |bytes: &[u8]| bytes.iter().map(|byte| value(*byte)).sum::<i32>();
            u64::try_from(total(block) - total(field) + 8 * i32::from(b' ')).ok()
        };
        // Some old programs add up signed bytes.
        if sum(i32::from) != Some(expected) && sum(|byte| i32::from(byte.cast_signed())) != Some(expected) {
            return None;
        }
        Some(Self { block, size: number(&block[124..136])? })
    }

    pub(super) fn kind(&self) -> u8 {
        self.block[156]
    }

    /// Returns the modification time in seconds since 1970.
    pub(super) fn modified(&self) -> Option<u64> {
        number(&self.block[136..148])
    }

    pub(super) fn name(&self) -> String {
        let (prefix, name) = (until_nul(&self.block[345..500]), until_nul(&self.block[..100]));
        if self.block[257..].starts_with(b"ustar\0") && !prefix.is_empty() {
            names::unix(&[prefix, b"/", name].concat())
        } else {
            names::unix(name)
        }
    }
}

pub(super) fn has_signature(block: &Block) -> bool {
    matches!(&block[257..265], b"ustar\x0000" | b"ustar  \0")
}

/// Parses a numeric field, which is octal, or big-endian binary if its first byte is 0x80.
pub(super) fn number(field: &[u8]) -> Option<u64> {
    match field {
        [0x80, rest @ ..] => digits(rest.iter().copied(), 256),
        _ => digits(until_nul(field).trim_ascii().iter().map(|digit| digit.wrapping_sub(b'0')), 8),
    }
}

pub(super) fn decimal(text: &[u8]) -> Option<u64> {
    digits(text.iter().map(|digit| digit.wrapping_sub(b'0')), 10)
}

fn digits(digits: impl Iterator<Item = u8>, base: u64) -> Option<u64> {
    digits.map(u64::from).try_fold(
        0_u64,
        |value, digit| {
            if digit < base { value.checked_mul(base)?.checked_add(digit) } else { None }
        },
    )
}

pub(super) fn until_nul(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr(0, bytes).unwrap_or(bytes.len())]
}

/// The attributes that extended headers set for the next entry.
#[derive(Default)]
pub(super) struct Extensions {
    pub(super) name: Option<String>,
    pub(super) size: Option<u64>,
    /// The modification time in seconds since 1970.
    pub(super) modified: Option<u64>,
    /// The real name of a sparse file.
    pub(super) sparse_name: Option<String>,
    /// The size of a sparse file with its holes.
    pub(super) sparse_size: Option<u64>,
    /// Alternating offsets and lengths of a sparse file's data.
    pub(super) sparse_map: Vec<u64>,
    /// Whether the sparse map is stored before the file's data instead of in the extended header.
    pub(super) has_inline_map: bool,
}

impl Extensions {
    /// Applies PAX records, which have the form `LENGTH KEY=VALUE\n`.
    pub(super) fn apply(&mut self, mut records: &[u8]) -> Result<(), Fault> {
        while records.first().is_some_and(|byte| *byte != 0) {
            records = self.apply_first(records).ok_or_else(|| Fault::damaged("invalid extended header"))?;
        }
        Ok(())
    }

    fn apply_first<'a>(&mut self, records: &'a [u8]) -> Option<&'a [u8]> {
        let space = memchr(b' ', records)?;
        let (record, rest) = records.split_at_checked(usize::try_from(decimal(&records[..space])?).ok()?)?;
        let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = memchr(b'=', pair)?;
        let value = &pair[equals + 1..];
        match &pair[..equals] {
            _ if value.is_empty() => {}
            b"path" => self.name = Some(names::unix(value)),
            b"mtime" => self.modified = value.split(|byte| *byte == b'.').next().and_then(decimal),
            b"size" => self.size = Some(decimal(value)?),
            b"GNU.sparse.name" => self.sparse_name = Some(names::unix(value)),
            b"GNU.sparse.size" | b"GNU.sparse.realsize" => self.sparse_size = Some(decimal(value)?),
            b"GNU.sparse.major" => self.has_inline_map = value == b"1",
            b"GNU.sparse.offset" | b"GNU.sparse.numbytes" | b"GNU.sparse.map" => {
                for text in value.split(|byte| *byte == b',') {
                    super::sparse::push(&mut self.sparse_map, decimal(text)).ok()?;
                }
            }
            _ => {}
        }
        Some(rest)
    }
}
