//! Builds the locator (a hash table of record positions) for a new SST file by parsing the file's blocks.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write as _},
    path::Path,
};

use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{
    EXTENSION, Header, Slot, home_slot,
    record::{self, KEY_SUFFIX, MAX_HEADER_BYTES},
};

/// Size of a block's trailer: compression type and checksum.
const TRAILER_BYTES: usize = 5;
/// Flag in a block's footer that indicates a hash index.
const HASH_INDEX_FLAG: u32 = 1 << 31;
/// Maximum size in bytes of a block's hash index, which limits the search for the footer that follows it. The index is
/// always small, because RocksDB omits it from blocks with more than about 250 records.
const MAX_HASH_INDEX_BYTES: usize = 1024;
/// Number of hash table slots for every 3 keys, giving a load factor of 75%. A lookup takes about 2 probes if the key
/// exists and 6 if not, and touches 1 or 2 cache lines.
const SLOTS_PER_3_KEYS: u64 = 4;

/// Writes the locator (a hash table of record positions) next to the SST file `file`. `keys` is the number of records
/// in the file.
///
/// Returns `false` and writes nothing if the file's layout is unexpected. Lookups then use RocksDB. Reads the file once
/// and uses about 11 bytes of memory per key.
pub(crate) fn build(file: &Path, keys: u64) -> io::Result<bool> {
    let Some(table) = Builder::new(file, keys)?.index_blocks()? else {
        tracing::warn!(file = %file.display(), "unexpected block layout; skipping the locator, so lookups will be slower");
        return Ok(false);
    };
    let mut checksum = Xxh3::new();
    table.slots.iter().for_each(|slot| checksum.update(&slot.0.to_le_bytes()));
    let header = Header {
        file_bytes: table.reader.bytes,
        keys,
        slots: table.slots.len() as u64,
        checksum: checksum.digest(),
        smallest_key: table.smallest_key,
    };
    let Some(header) = header.write() else { return Ok(false) };
    let mut out = BufWriter::with_capacity(1 << 20, File::create(file.with_extension(EXTENSION))?);
    out.write_all(&header)?;
    for slot in &table.slots {
        out.write_all(&slot.0.to_le_bytes())?;
    }
    out.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
    Ok(true)
}

struct Builder {
    reader: PeekReader,
    keys: u64,
    indexed: u64,
    smallest_key: Vec<u8>,
    last_key: Vec<u8>,
    slots: Vec<Slot>,
}

impl Builder {
    fn new(file: &Path, keys: u64) -> io::Result<Self> {
        let slots = usize::try_from(keys * SLOTS_PER_3_KEYS / 3 + 1).map_err(io::Error::other)?;
        let reader = PeekReader::open(file)?;
        Ok(Self {
            reader,
            keys,
            indexed: 0,
            smallest_key: Vec::new(),
            last_key: Vec::new(),
            slots: vec![Slot::EMPTY; slots],
        })
    }

    /// Adds the records of all blocks to the hash table. Returns `None` if the file's block layout is unexpected.
    fn index_blocks(mut self) -> io::Result<Option<Self>> {
        while self.indexed < self.keys {
            if self.index_block()?.is_none() {
                return Ok(None);
            }
        }
        Ok((self.indexed == self.keys).then_some(self))
    }

    fn index_block(&mut self) -> io::Result<Option<()>> {
        let block_start = self.reader.position;
        let mut restarts: Vec<u32> = Vec::new();
        // The restart array follows a block's records. Its first entry is 4 zero bytes, which do not parse as a record.
        while let Some(head) = record::parse_header(self.reader.peek(MAX_HEADER_BYTES)?) {
            let Ok(restart) = u32::try_from(self.reader.position - block_start) else { return Ok(None) };
            restarts.push(restart);
            let range = self.reader.position..self.reader.position + head.record_bytes() as u64;
            let start = self.reader.peek(head.bytes + head.key)?;
            let Some(key) = start.get(head.bytes..).and_then(|key| key.strip_suffix(&KEY_SUFFIX)) else {
                return Ok(None);
            };
            if self.indexed == 0 {
                key.clone_into(&mut self.smallest_key);
            } else if key <= self.last_key.as_slice() {
                return Ok(None);
            }
            key.clone_into(&mut self.last_key);
            self.indexed += 1;
            if self.indexed > self.keys {
                return Ok(None);
            }
            let hash = xxh3_64(key);
            let Some(slot) = Slot::new(hash, range.clone()) else { return Ok(None) };
            self.insert(hash, slot);
            self.reader.position = range.end;
        }
        self.skip_block_footer(&restarts)
    }

    fn skip_block_footer(&mut self, restarts: &[u32]) -> io::Result<Option<()>> {
        let expected: Vec<u8> = restarts.iter().flat_map(|restart| restart.to_le_bytes()).collect();
        if restarts.is_empty() || self.reader.peek(expected.len())? != expected {
            return Ok(None);
        }
        self.reader.position += expected.len() as u64;
        let Ok(count) = u32::try_from(restarts.len()) else { return Ok(None) };
        let rest = self.reader.peek(MAX_HASH_INDEX_BYTES + TRAILER_BYTES + 6)?;
        let Some(footer) = footer_end(rest, count) else { return Ok(None) };
        if rest.get(footer) != Some(&0) {
            return Ok(None); // compressed
        }
        self.reader.position += (footer + TRAILER_BYTES) as u64;
        Ok(Some(()))
    }

    fn insert(&mut self, hash: u64, slot: Slot) {
        let mut index = home_slot(hash, self.slots.len());
        while !self.slots[index].is_empty() {
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
        self.slots[index] = slot;
    }
}

/// Returns the end of a block's footer, relative to the end of the restart array.
fn footer_end(rest: &[u8], count: u32) -> Option<usize> {
    let number = |at: usize| Some(u32::from_le_bytes(rest.get(at..at + 4)?.try_into().ok()?));
    if number(0)? == count {
        return Some(4);
    }
    (1..=MAX_HASH_INDEX_BYTES).find_map(|hashes| {
        let declared = u16::from_le_bytes(rest.get(hashes..hashes + 2)?.try_into().ok()?);
        (usize::from(declared) == hashes && number(hashes + 2)? == count | HASH_INDEX_FLAG).then_some(hashes + 6)
    })
}

/// A buffered sequential file reader with lookahead.
pub(super) struct PeekReader {
    file: File,
    bytes: u64,
    /// Current file offset.
    position: u64,
    buffer: Vec<u8>,
    /// File offset of the start of `buffer`.
    buffer_start: u64,
}

impl PeekReader {
    const READ_BYTES: usize = 1 << 20;

    pub(super) fn open(file: &Path) -> io::Result<Self> {
        let bytes = fs::metadata(file)?.len();
        Ok(Self { file: File::open(file)?, bytes, position: 0, buffer: Vec::new(), buffer_start: 0 })
    }

    /// Moves to `offset`. Short forward seeks reuse the buffer.
    pub(super) fn seek(&mut self, offset: u64) {
        if offset < self.buffer_start || offset > self.buffer_start + self.buffer.len() as u64 {
            self.buffer.clear();
            self.buffer_start = offset;
        }
        self.position = offset;
    }

    /// Returns the next `count` bytes without advancing, or fewer at the end of the file.
    pub(super) fn peek(&mut self, count: usize) -> io::Result<&[u8]> {
        let offset = self.position - self.buffer_start;
        let buffered = (self.buffer.len() as u64).saturating_sub(offset);
        if buffered < count as u64 {
            let remaining = self.bytes.saturating_sub(self.position).min(count.max(Self::READ_BYTES) as u64);
            self.buffer.resize(usize::try_from(remaining).map_err(io::Error::other)?, 0);
            std::os::unix::fs::FileExt::read_exact_at(&self.file, &mut self.buffer, self.position)?;
            self.buffer_start = self.position;
        }
        let offset = usize::try_from(self.position - self.buffer_start).map_err(io::Error::other)?;
        let end = self.buffer.len().min(offset + count);
        Ok(&self.buffer[offset..end])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_block_footer_with_and_without_hash_index() {
        let plain = [&3_u32.to_le_bytes()[..], &[0; 5]].concat();
        assert_eq!(footer_end(&plain, 3), Some(4));
        let hashed =
            [&[255, 0, 1, 2, 255][..], &5_u16.to_le_bytes(), &(3 | HASH_INDEX_FLAG).to_le_bytes(), &[0; 5]].concat();
        assert_eq!(footer_end(&hashed, 3), Some(11));
        assert_eq!(footer_end(&hashed, 4), None);
        assert_eq!(footer_end(&[], 4), None);
    }
}
