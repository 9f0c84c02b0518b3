//! Parses tar headers in the V7, ustar, GNU and PAX formats.

use memchr::memchr;
use sniff::tar::{Block, decimal, entry_size, number, until_nul};

use crate::{error::Fault, names};

/// A tar header block whose checksum has been verified.
pub(super) struct Header<'a> {
    pub(super) block: &'a Block,
    pub(super) size: u64,
}

impl<'a> Header<'a> {
    pub(super) fn parse(block: &'a Block) -> Option<Self> {
        Some(Self { block, size: entry_size(block)? })
    }

    pub(super) fn kind(&self) -> u8 {
        self.block[156]
    }

    /// Returns the modification time in seconds since 1970.
    pub(super) fn modified(&self) -> Option<u64> {
        number(&self.block[136..148])
    }

    /// Returns the name of the owner, or else the numeric user ID.
    pub(super) fn owner(&self) -> Option<String> {
        let name = until_nul(&self.block[265..297]);
        if self.block[257..].starts_with(b"ustar") && !name.is_empty() {
            return Some(names::unix(name));
        }
        number(&self.block[108..116]).map(|id| id.to_string())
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

/// The attributes that extended headers set for the next entry.
#[derive(Default)]
pub(super) struct Extensions {
    pub(super) name: Option<String>,
    pub(super) size: Option<u64>,
    /// The modification time in seconds since 1970.
    pub(super) modified: Option<u64>,
    pub(super) owner: Option<String>,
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
            b"uname" => self.owner = Some(names::unix(value)),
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
